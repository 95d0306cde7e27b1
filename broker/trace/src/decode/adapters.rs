//! The messages of each adapter. An emitter uses those of its adapter.

use serde_json::Value;

use super::{Call, Dialect, Envelope, Role, tree::Format};

/// A message, as far as it could be read.
pub(super) struct Document<'a> {
    pub(super) root: Value,
    format: Format,
    /// If `root` is incomplete, the last bytes. In all adapters the rooms follow the arguments, so the last such field is the adapter's.
    end: Option<&'a [u8]>,
}

impl<'a> Document<'a> {
    pub(super) fn read(start: &'a [u8], end: Option<&'a [u8]>) -> Option<Self> {
        let format = Format::of(start)?;
        let (root, is_complete) = format.read(start);
        Some(Self { root, format, end: (!is_complete).then(|| end.unwrap_or(start)) })
    }

    /// `@socket.io/redis-adapter`: `[uid, packet, opts]`.
    pub(super) fn of_classic_event(&self) -> Option<Call> {
        let packet = &self.root[1];
        (self.root[0].is_string() && packet["type"].is_u64() && packet["data"].is_array()).then(|| Call {
            namespace: text(&packet["nsp"]),
            envelope: classic(&self.root[0], Role::OneWay),
            ..self.emit(packet, &self.root[2])
        })
    }

    /// The classic adapter's other calls, by `RequestType`.
    pub(super) fn of_classic_request(&self) -> Option<Call> {
        let request = &self.root;
        let kind = request["type"].as_u64()?;
        let call = match kind {
            0 => Call { rooms: Some(list(&request["rooms"])), ..plain("allSockets") },
            1 => plain("allRooms"),
            2 => self.for_users("socketsJoin", request),
            3 => self.for_users("socketsLeave", request),
            4 => self.for_users("disconnectSockets", request),
            5 => self.for_users("fetchSockets", request),
            6 => self.with_event("serverSideEmit", &request["data"]),
            7 => self.emit(&request["packet"], &request["opts"]),
            _ => return None,
        };
        // In socket.io-redis, only the server of a user answers a command for them.
        let id = text(&request["requestId"]).filter(|_| !matches!(kind, 2..=4));
        Some(Call { envelope: classic(&request["uid"], id.map_or(Role::OneWay, Role::Request)), ..call })
    }

    pub(super) fn of_classic_response(&self) -> Option<Call> {
        let id = text(&self.root["requestId"])?;
        // Type 9 is the acknowledgement of one user.
        let role = if self.root["type"] == 9 { Role::OneWay } else { Role::Response(Some(id)) };
        Some(Call { envelope: classic(&Value::Null, role), ..plain("response") })
    }

    /// The sharded adapter, the Streams adapter and ours, by `MessageType` of `socket.io-adapter`.
    pub(super) fn of_cluster_adapter(&self) -> Option<Call> {
        if self.end.is_none() && !self.root["uid"].is_string() {
            return None;
        }
        let data = &self.root["data"];
        let kind = self.root["type"].as_u64()?;
        let call = match kind {
            1 | 2 => plain("heartbeat"),
            3 => self.emit(&data["packet"], &data["opts"]),
            4 => self.for_users("socketsJoin", data),
            5 => self.for_users("socketsLeave", data),
            6 => self.for_users("disconnectSockets", data),
            7 => self.for_users("fetchSockets", data),
            9 => self.with_event("serverSideEmit", &data["packet"]),
            8 | 10..=12 | 106 => plain("response"),
            13 => plain("goodbye"),
            101..=108 => plain("recovery"),
            _ => return None,
        };
        // Arguments can have a field `requestId`, too, so it counts only in its place.
        let role = match (kind, text(&data["requestId"])) {
            (3 | 7 | 9, Some(id)) => Role::Request(id),
            (8 | 10 | 11, id) => Role::Response(id),
            _ => Role::OneWay,
        };
        let uid = self.root.get("uid").cloned().or_else(|| self.late(&self.root, "uid"));
        let uid = uid.filter(|_| self.late(&self.root, "emitter") != Some(true.into()));
        let envelope = Envelope { dialect: Dialect::Cluster, uid: uid.as_ref().and_then(server_id), role };
        Some(Call { namespace: text(&self.root["nsp"]), envelope, ..call })
    }

    /// python-socketio, by `method`.
    pub(super) fn of_python(&self) -> Option<Call> {
        let (message, method) = (&self.root, self.root["method"].as_str()?);
        // Other programs have a field `method`, too.
        self.late(message, "host_id").filter(Value::is_string)?;
        let rooms = |key| self.late(message, key).as_ref().map(list);
        let for_user =
            |method| Call { rooms: rooms("sid"), changed_rooms: list(&message["room"]), ..plain(method) };
        let call = match method {
            "emit" => Call {
                rooms: rooms("room"),
                except: rooms("skip_sid").unwrap_or_default(),
                event: message["event"].clone(),
                arguments: self.end.is_none().then(|| list(&message["data"])),
                ..plain("emit")
            },
            "enter_room" => for_user("enter_room"),
            "leave_room" => for_user("leave_room"),
            "close_room" => for_user("close_room"),
            "disconnect" => for_user("disconnect"),
            "callback" => plain("response"),
            _ => return None,
        };
        Some(Call { namespace: self.late(message, "namespace").as_ref().and_then(text), ..call })
    }

    /// A field of `parent` that follows the arguments; `None` if the node has not kept it.
    fn late(&self, parent: &Value, key: &str) -> Option<Value> {
        self.end.map_or_else(|| Some(parent[key].clone()), |end| self.format.last_field(end, key))
    }

    fn emit(&self, packet: &Value, opts: &Value) -> Call {
        let rooms = |key| self.late(opts, key).filter(Value::is_array).as_ref().map(list);
        // With a long list of exceptions, the rooms are complete at the start.
        let early = opts.get("except").map(|_| list(&opts["rooms"]));
        Call {
            rooms: early.or_else(|| rooms("rooms")),
            except: rooms("except").unwrap_or_default(),
            ..self.with_event("emit", &packet["data"])
        }
    }

    /// `words` are the event and its arguments. What is no name can be data, and must not show without `--payloads`.
    fn with_event(&self, method: &'static str, words: &Value) -> Call {
        let mut words = list(words).into_iter().peekable();
        let event = words.next_if(|event| event.is_string() || event.is_number()).unwrap_or_default();
        Call { event, arguments: self.end.is_none().then(|| words.collect()), ..plain(method) }
    }

    fn for_users(&self, method: &'static str, request: &Value) -> Call {
        match request.get("opts") {
            _ if self.end.is_some() => Call { rooms: None, ..plain(method) },
            Some(opts) => Call {
                rooms: Some(list(&opts["rooms"])),
                except: list(&opts["except"]),
                changed_rooms: list(&request["rooms"]),
                ..plain(method)
            },
            // The form of socket.io-redis, for one user.
            None => Call {
                rooms: Some(list(&request["sid"])),
                changed_rooms: list(&request["room"]),
                ..plain(method)
            },
        }
    }
}

fn classic(uid: &Value, role: Role) -> Envelope {
    Envelope { dialect: Dialect::Classic, uid: server_id(uid), role }
}

fn server_id(uid: &Value) -> Option<String> {
    text(uid).filter(|uid| uid != "emitter")
}

fn plain(method: &'static str) -> Call {
    Call { method, rooms: Some(Vec::new()), arguments: Some(Vec::new()), ..Call::default() }
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}

/// None, one or several values.
fn list(value: &Value) -> Vec<Value> {
    match value {
        Value::Null => Vec::new(),
        Value::Array(values) => values.clone(),
        one => vec![one.clone()],
    }
}
