//! What the leader writes to the log for the requests of a node about keys.

use carillon_keys::{Batch, Proposal, Rules};
use carillon_proto::peer::{KeysRequest, VERSION_WITH_KEYS, VERSION_WITH_SECOND_RULES};
use carillon_raft::{ClusterState, EncodedBatch};
use prost::Message as _;

use super::versions::all_support;

/// The log entry for a request, or why the leader rejects it. `None` if the node only wants to read.
///
/// `applied` are the rules of the leader's keys, or `None` if the cluster has never had a key. `version_of` returns the peer protocol of
/// a member, if the leader knows it.
pub fn keys_entry(
    request: &KeysRequest,
    now_ms: u64,
    state: &ClusterState,
    applied: Option<Rules>,
    version_of: impl Fn(u64) -> Option<u32>,
) -> Result<Option<EncodedBatch>, String> {
    // This copies no request. An entry that cannot be decoded would stop every node.
    let proposals = Batch::decode(request.batch.clone()).map_err(|error| error.to_string())?.proposals;
    let Some(Proposal { proposer, .. }) = proposals.first() else { return Ok(None) };
    if !state.view.has(proposer.node, proposer.incarnation) {
        // Every node would ignore them, and the sender would repeat them without a pause.
        return Err("the sender is not in the view".to_owned());
    }
    if applied.is_none() {
        all_support(state, &version_of, VERSION_WITH_KEYS, "keys")?;
    }
    let is_second = applied == Some(Rules::Second)
        || all_support(state, &version_of, VERSION_WITH_SECOND_RULES, "counters").is_ok();
    let rules = if is_second { Rules::Second } else { Rules::First };
    // Protobuf reads two messages in a row as one. Senders leave the time and the rules empty.
    let head = Batch { now_ms, proposals: Vec::new(), rules: rules.into() }.encode_to_vec();
    Ok(Some(EncodedBatch([&head[..], &request.batch].concat().into())))
}

#[cfg(test)]
mod tests {
    use carillon_keys::Proposer;
    use carillon_raft::{Command, Member};

    use super::*;

    /// Node 1 is in the view; node 2 has never entered it.
    fn state() -> ClusterState {
        let member = |name: &str| Member { name: name.to_owned(), addr: String::new() };
        let mut state = ClusterState::default();
        state.apply(1, &Command::Found { cluster_id: "c".to_owned(), member: member("a") });
        state.apply(2, &Command::Admit { member: member("b") });
        state.apply(
            3,
            &Command::Enter { node: 1, incarnation: 7, addr: String::new(), durable: 0, version: 0 },
        );
        state
    }

    fn proposals(incarnation: u64) -> Vec<Proposal> {
        let proposer = Proposer { node: 1, incarnation };
        vec![Proposal { proposer, number: 1, requests: "set k v\r\n".into(), ..Proposal::default() }]
    }

    fn entry(
        proposals: Vec<Proposal>,
        applied: Option<Rules>,
        other: Option<u32>,
    ) -> Result<Option<Batch>, String> {
        let request = KeysRequest { batch: Batch { proposals, ..Batch::default() }.encode_to_vec().into() };
        let version_of = |node| if node == 1 { Some(VERSION_WITH_SECOND_RULES) } else { other };
        let entry = keys_entry(&request, 99, &state(), applied, version_of)?;
        Ok(entry.map(|entry| Batch::decode(entry.0).unwrap()))
    }

    #[test]
    fn an_entry_has_the_newest_rules_that_all_members_support() {
        for (applied, other, rules) in [
            (None, Some(VERSION_WITH_KEYS), Rules::First),
            (Some(Rules::First), None, Rules::First),
            (Some(Rules::First), Some(VERSION_WITH_SECOND_RULES), Rules::Second),
            (Some(Rules::Second), None, Rules::Second),
        ] {
            let expected = Batch { now_ms: 99, proposals: proposals(7), rules: rules.into() };
            assert_eq!(entry(proposals(7), applied, other), Ok(Some(expected)));
        }
    }

    #[test]
    fn the_first_key_waits_for_a_member_of_unknown_version() {
        assert!(entry(proposals(7), None, None).unwrap_err().contains("that of 'b' is older"));
        assert_eq!(entry(Vec::new(), None, None), Ok(None), "reads do not");
    }

    #[test]
    fn requests_of_an_earlier_incarnation_are_rejected() {
        assert_eq!(
            entry(proposals(6), Some(Rules::Second), None).unwrap_err(),
            "the sender is not in the view"
        );
    }
}
