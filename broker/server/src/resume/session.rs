//! The connection of a client with a session, whose commands run once although it sends them to several nodes. See `docs/RESUME.md`.

use std::{
    collections::HashSet,
    rc::Rc,
    time::{Duration, Instant},
};

use carillon_keys::Numbering;
use carillon_proto::{
    command::{self, CommandId as Id, Flags},
    position::Publication,
    session::SessionStart,
};
use carillon_script::Script;
use carillon_system::clock;

use super::{joins::Joins, relay};
use crate::{
    CloseReason, Shard, command::dispatch::Call, connection::Connection,
    shard::memory_account::AccountedBytes,
};

/// A client that lacks replies for this long has left the connection.
const CONFIRMATION_TIME: Duration = Duration::from_secs(5);

/// After this many scripts, the node tells the relay again which ones its client uses.
const TOLD_SCRIPTS_MAX: usize = 64;

/// The bits that count the messages of one script. The number of its command gets the rest of the 53 bits that JavaScript has.
const MESSAGE_BITS: u32 = 20;
const COMMAND_BITS: u32 = 53 - MESSAGE_BITS;

/// The messages of a client's scripts have a publisher of their own, which differs in this bit.
const OF_SCRIPTS: u64 = 1;

/// The state of a connection after CARILLON SESSION.
#[derive(Debug)]
pub(crate) struct Movable {
    pub(crate) numbering: Numbering,
    /// The client has lost another connection.
    pub(crate) has_moved: bool,
    /// The client, as subscribers know it.
    pub(crate) publisher: u64,
    /// When the node has got CARILLON SESSION. The times of CARILLON JOINED count back from it.
    pub(crate) began_ns: u64,
    /// For the next replay.
    pub(crate) joins: Option<Box<Joins>>,
    /// A replay has begun to send it messages, and is not over.
    pub(crate) is_catching_up: bool,
    told_scripts: HashSet<String>,
    kept: AccountedBytes,
}

impl Movable {
    /// Begins the session of a connection, and closes the client's earlier connection at this shard.
    pub(crate) fn begin(
        shard: &Shard,
        connection: &Connection,
        publisher: u64,
        start: SessionStart,
        has_moved: bool,
    ) {
        shard.close_replaced_here(publisher, start.generation);
        shard.connections.register_publisher(publisher | OF_SCRIPTS, start.generation, connection);
        shard.hub.borrow_mut().send_batches(connection.seat);
        connection.state.borrow_mut().movable = Some(Box::new(Self {
            numbering: Numbering::new(start),
            has_moved,
            publisher,
            began_ns: clock::now_ns(),
            joins: None,
            is_catching_up: false,
            told_scripts: HashSet::new(),
            kept: shard.memory_account.part(),
        }));
    }

    /// Counts the replies that it keeps. They are dropped before they cost a client its connection.
    pub(crate) fn account(&mut self, shard: &Shard) {
        if self.numbering.kept_bytes() > 0 && shard.are_requests_at_their_share() {
            self.numbering.drop_replies();
        }
        self.kept.set(self.numbering.kept_bytes());
    }

    /// The number of a message of the present script, which is the same at the next node.
    pub(crate) fn script_publication(&self, index: u64) -> Option<Publication> {
        let number = (self.numbering.running() % (1 << COMMAND_BITS)) << MESSAGE_BITS | index;
        (index < 1 << MESSAGE_BITS).then_some(Publication { publisher: self.publisher ^ OF_SCRIPTS, number })
    }
}

impl Shard {
    /// A publisher has repeated a message on a connection of this generation. Its earlier connections must run no further commands.
    pub(crate) fn close_replaced_everywhere(self: &Rc<Self>, publisher: u64, generation: u64) {
        for shard in 0..self.node.settings.shards {
            self.run_on(shard, move |shard| shard.close_replaced_here(publisher, generation));
        }
    }

    fn close_replaced_here(&self, publisher: u64, generation: u64) {
        for connection in self.connections.of_publisher_before(publisher | OF_SCRIPTS, generation) {
            connection.drop_held_publishes();
            connection.close(CloseReason::Replaced);
        }
    }
}

/// Tells a relay the period, and how much input has arrived if the node waits for more. Called once a second.
pub(crate) fn tick(shard: &Shard, connection: &Connection, now: Instant) {
    let Some(relay) = connection.relay.get().filter(|relay| relay.has_session) else { return };
    let state = &mut *connection.state.borrow_mut();
    if let Some(movable) = state.movable.as_mut().filter(|_| now >= state.last_active + CONFIRMATION_TIME) {
        movable.numbering.drop_replies();
        movable.account(shard);
    }
    let period = shard.node.keys.period();
    // A link reports the input of all its lanes.
    if connection.stream.lane().is_some() && relay.told_period == period {
        return;
    }
    connection.relay.set(Some(relay.with_period(period)));
    // Behind much output, the number would be outdated when the relay reads it.
    let is_current = connection.waiting.is_listening() && !connection.outflow.is_blocked();
    relay::notify(shard, connection, |push| {
        push.push(2 + usize::from(is_current));
        push.bulk("carillon-session");
        push.integer(period);
        if is_current {
            push.integer(connection.inflow.bytes());
        }
    });
}

/// Gives a relay the text of a script that its client knows only by the digest. The next node may lack it.
pub(crate) fn tell_script(shard: &Shard, connection: &Connection, script: &Script) {
    {
        let Some(movable) = &mut connection.state.borrow_mut().movable else { return };
        if movable.told_scripts.contains(&script.digest) {
            return;
        }
        if movable.told_scripts.len() >= TOLD_SCRIPTS_MAX {
            movable.told_scripts.clear();
        }
        movable.told_scripts.insert(script.digest.clone());
    }
    if may_load_scripts(connection) {
        relay::notify(shard, connection, |push| {
            push.push(2);
            push.bulk("carillon-script");
            push.bulk(&script.source);
        });
    }
}

/// Whether the connection's user has a command that takes the text of a script.
pub(crate) fn may_load_scripts(connection: &Connection) -> bool {
    let user = &connection.state.borrow().user;
    let mut commands = [&b"eval"[..], b"eval_ro", b"script|load"].into_iter().filter_map(command::find_full);
    connection.is_unchecked.get() || commands.any(|spec| user.check(spec, 3, |_| b"0").is_ok())
}

/// Whether a command is an operator's, and may have run at another node. Nothing records that.
pub(crate) fn may_have_run_unrecorded(call: &Call<'_>) -> bool {
    call.spec.flags.contains(Flags::ADMIN)
        && !matches!(call.spec.id, Id::ConfigGet | Id::ClientList | Id::Monitor)
        && call.connection.state.borrow().repeated_by() > 0
}
