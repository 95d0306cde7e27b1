//! Whether a node reaches a majority of the voters.

use carillon_mesh::Voters;

use super::Facts;

/// The unreachable voters, if the others are not a majority. Otherwise empty.
fn missing(voters: &Voters, is_reached: impl Fn(u64) -> bool) -> Vec<u64> {
    if voters.have_majority(&is_reached) {
        return Vec::new();
    }
    voters.all().iter().copied().filter(|voter| !is_reached(*voter)).collect()
}

/// A text that names the missing voters, if the node with this id and name reaches no majority.
pub(crate) fn report(me: u64, own_name: &str, facts: &Facts<'_>) -> Option<String> {
    let Facts { role, links, .. } = *facts;
    let missing = missing(&role.voters, |voter| voter == me || links.contains_key(&voter));
    if missing.is_empty() {
        return None;
    }
    Some(format!(
        "no majority of the voters is reachable: {} of {} cannot be reached from '{own_name}': {}; \
         if they run, check the network, because they may serve without '{own_name}'; otherwise start them, \
         or see the runbook \"Lost majority\"",
        missing.len(),
        role.voters.all().len(),
        names(&missing, facts)
    ))
}

/// A warning for the stop of this node, if the majority depends on it because other voters are missing.
pub(crate) fn warning_of_stop(me: u64, facts: &Facts<'_>) -> Option<String> {
    let Facts { state, role, links, .. } = *facts;
    let stays = |voter| voter != me && links.contains_key(&voter) && state.view.members.contains_key(&voter);
    let mut missing = missing(&role.voters, stays);
    missing.retain(|voter| *voter != me);
    (!missing.is_empty() && role.voters.have_majority(|voter| voter == me || stays(voter))).then(|| {
        format!(
            "no node can be spared: with {} missing, the cluster serves nobody after this stop; start this node again soon",
            names(&missing, facts)
        )
    })
}

fn names(nodes: &[u64], facts: &Facts<'_>) -> String {
    let name = |node: &u64| match facts.state.members.get(node) {
        Some(member) => format!("'{}'", member.name),
        None => format!("node {node}"),
    };
    nodes.iter().map(name).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::missing;

    fn of(voters: &[u64], reached: &[u64]) -> Vec<u64> {
        missing(&voters.iter().copied().collect(), |voter| reached.contains(&voter))
    }

    #[test]
    fn missing_members_are_named_without_a_majority() {
        assert!(of(&[1, 2, 3], &[1, 2]).is_empty());
        assert_eq!(of(&[1, 2, 3], &[1]), [2, 3]);
        assert_eq!(of(&[1, 2, 3, 4], &[1, 2]), [3, 4], "half is no majority");
        assert!(of(&[1, 2, 3, 4, 5], &[1, 3, 5]).is_empty());
        assert!(of(&[], &[]).is_empty(), "who votes is not known yet");
    }
}
