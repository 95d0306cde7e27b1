//! Append requests and their answers on the wire: protobuf, or JSON for a node of the last release.

use std::io;

use bytes::Bytes;
use carillon_proto::peer::{
    AppendReply, AppendRequest, AppendedEntry, EntryId, RaftRequest, RaftVote, VERSION_WITH_APPEND,
};
use openraft::{
    EntryPayload,
    raft::{AppendEntriesRequest, AppendError, AppendResult},
    type_config::alias::LeaderIdOf,
};
use prost::Message as _;
use serde::{Deserialize, Serialize};

use crate::{
    Command, EncodedBatch, keys,
    types::{Entry, LogId, TypeConfig, Vote},
};

pub(crate) type Append = AppendEntriesRequest<TypeConfig>;

/// The method of the request in JSON.
pub(crate) const METHOD: &str = "append";

/// The answer to an append request.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum AppendAnswer {
    /// The node has stored all entries.
    Success,
    /// Its log lacks the entry before them.
    Conflict,
    /// It knows a later leader or candidate.
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendAnswer {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

impl AppendAnswer {
    /// What it means for this request.
    pub(crate) fn into_result(self, request: &Append) -> io::Result<AppendResult<TypeConfig>> {
        Ok(match (self, request.prev_log_id) {
            (Self::Success, _) => Ok(request.last_log_id()),
            (Self::Conflict, Some(log_id)) => Err(AppendError::Conflict { log_id, hint: None }),
            (Self::Conflict, None) => return Err(io::Error::other("a conflict before the first entry")),
            (Self::HigherVote(vote), _) => Err(AppendError::HigherVote(vote)),
        })
    }
}

/// How a request and its answer are written.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Encoding {
    Json,
    Protobuf,
}

impl Encoding {
    /// For a link with this version of the peer protocol.
    pub(crate) fn of_version(version: u32) -> Self {
        if version < VERSION_WITH_APPEND { Self::Json } else { Self::Protobuf }
    }

    pub(crate) fn write_request(self, append: &Append) -> io::Result<RaftRequest> {
        let batches = append.entries.iter().filter_map(keys::batch_of).cloned().collect();
        if matches!(self, Self::Json) {
            let body = serde_json::to_vec(append)?.into();
            return Ok(RaftRequest { method: METHOD.to_owned(), body, batches, append: None });
        }
        let append = AppendRequest {
            vote: write_vote(append.vote),
            previous: append.prev_log_id.map(write_id),
            entries: append.entries.iter().map(write_entry).collect::<Result<_, _>>()?,
            committed: append.leader_commit.map(write_id),
        };
        Ok(RaftRequest { batches, append: Some(Box::new(append)), ..RaftRequest::default() })
    }

    pub(crate) fn read_request(request: RaftRequest) -> io::Result<(Append, Self)> {
        let (mut append, encoding) = match request.append {
            None => (serde_json::from_slice(&request.body)?, Self::Json),
            Some(append) => {
                let append = Append {
                    vote: read_vote(append.vote),
                    prev_log_id: append.previous.map(read_id),
                    entries: append.entries.iter().map(read_entry).collect::<Result<_, _>>()?,
                    leader_commit: append.committed.map(read_id),
                };
                (append, Self::Protobuf)
            }
        };
        let missing: Vec<_> = append.entries.iter_mut().filter_map(keys::batch_in).collect();
        if missing.len() != request.batches.len() {
            let (batches, entries) = (request.batches.len(), missing.len());
            return Err(io::Error::other(format!("{batches} batches for {entries} entries about keys")));
        }
        missing.into_iter().zip(request.batches).for_each(|(missing, batch)| *missing = batch);
        Ok((append, encoding))
    }

    pub(crate) fn write_answer(self, answer: &AppendAnswer) -> io::Result<Bytes> {
        let reply = AppendReply::default();
        let reply = match (self, answer) {
            (Self::Json, _) => return Ok(serde_json::to_vec(answer)?.into()),
            (_, AppendAnswer::Success) => reply,
            (_, AppendAnswer::Conflict) => AppendReply { is_conflict: true, ..reply },
            (_, AppendAnswer::HigherVote(vote)) => {
                AppendReply { higher_vote: Some(write_vote(*vote)), ..reply }
            }
        };
        Ok(reply.encode_to_vec().into())
    }

    pub(crate) fn read_answer(self, body: &[u8]) -> io::Result<AppendAnswer> {
        if matches!(self, Self::Json) {
            return Ok(serde_json::from_slice(body)?);
        }
        let reply = AppendReply::decode(body)?;
        Ok(match reply.higher_vote {
            Some(vote) => AppendAnswer::HigherVote(read_vote(vote)),
            None if reply.is_conflict => AppendAnswer::Conflict,
            None => AppendAnswer::Success,
        })
    }
}

fn write_vote(Vote { leader_id, committed }: Vote) -> RaftVote {
    RaftVote { term: leader_id.term, node: leader_id.node_id, is_elected: committed }
}

fn read_vote(RaftVote { term, node, is_elected }: RaftVote) -> Vote {
    Vote { committed: is_elected, ..Vote::new(term, node) }
}

fn write_id(id: LogId) -> EntryId {
    let leader = id.committed_leader_id();
    EntryId { term: leader.term, leader: leader.node_id, index: id.index() }
}

fn read_id(EntryId { term, leader, index }: EntryId) -> LogId {
    LogId::new(LeaderIdOf::<TypeConfig> { term, node_id: leader }, index)
}

fn write_entry(entry: &Entry) -> serde_json::Result<AppendedEntry> {
    let json = if keys::batch_of(entry).is_some() { Vec::new() } else { serde_json::to_vec(&entry.payload)? };
    Ok(AppendedEntry { id: write_id(entry.log_id), json: json.into() })
}

fn read_entry(AppendedEntry { id, json }: &AppendedEntry) -> serde_json::Result<Entry> {
    let payload = if json.is_empty() {
        EntryPayload::Normal(Command::Keys(EncodedBatch::default()))
    } else {
        serde_json::from_slice(json)?
    };
    Ok(Entry { log_id: read_id(*id), payload })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_slice, from_value, json, to_value};

    use super::*;

    fn released() -> Value {
        let leader_id = json!({"term": 3, "node_id": 1});
        let members = json!({"configs": [[1]], "nodes": {"1": {"name": "a"}}});
        let entry =
            |index, payload| json!({"log_id": {"leader_id": leader_id, "index": index}, "payload": payload});
        json!({
            "vote": {"leader_id": leader_id, "committed": true},
            "prev_log_id": {"leader_id": {"term": 2, "node_id": 4}, "index": 8},
            "entries": [
                entry(9, json!({"Membership": members})),
                entry(10, json!({"Normal": {"Keys": ""}})),
                entry(11, json!("Blank")),
            ],
            "leader_commit": {"leader_id": {"term": 2, "node_id": 4}, "index": 7},
        })
    }

    #[test]
    fn an_append_keeps_its_released_json() {
        let request: Append = from_value(released()).unwrap();
        let sent = Encoding::of_version(11).write_request(&request).unwrap();
        assert_eq!((&*sent.method, from_slice::<Value>(&sent.body).unwrap()), ("append", released()));
        let conflict = AppendError::Conflict { log_id: request.prev_log_id.unwrap(), hint: None };
        for (released, result) in [
            (json!("Success"), Ok(Some(request.entries[2].log_id))),
            (json!("Conflict"), Err(conflict)),
            (json!({"HigherVote": released()["vote"]}), Err(AppendError::HigherVote(request.vote))),
        ] {
            assert_eq!(to_value(AppendAnswer::from(result.clone())).unwrap(), released);
            assert_eq!(from_value::<AppendAnswer>(released).unwrap().into_result(&request).unwrap(), result);
        }
    }

    #[test]
    fn both_encodings_carry_the_same() {
        let mut request: Append = from_value(released()).unwrap();
        *keys::batch_in(&mut request.entries[1]).unwrap() = Bytes::from_static(b"\0batch");
        for encoding in [Encoding::Json, Encoding::Protobuf] {
            let sent = encoding.write_request(&request).unwrap();
            assert!(Encoding::read_request(RaftRequest { batches: Vec::new(), ..sent.clone() }).is_err());
            let (read, of_answer) = Encoding::read_request(sent).unwrap();
            assert_eq!(to_value(&read).unwrap(), released());
            assert_eq!(keys::batch_of(&read.entries[1]), keys::batch_of(&request.entries[1]));
            for answer in
                [AppendAnswer::Success, AppendAnswer::Conflict, AppendAnswer::HigherVote(Vote::new(4, 2))]
            {
                let read = encoding.read_answer(&of_answer.write_answer(&answer).unwrap()).unwrap();
                assert_eq!(to_value(read).unwrap(), to_value(answer).unwrap());
            }
        }
    }
}
