//! The id of a cluster. That of a rescued cluster names the cluster from which it descends, so nodes and sidecars need only two ids to
//! know which one may serve.
//!
//! A new cluster has 32 random hex digits. A rescued one has `TIME_AND_RANDOM-RESCUES-FIRST_ID`.

/// The id of a new cluster.
pub fn first(random: u128) -> String {
    format!("{random:032x}")
}

/// The id of a cluster that is rescued from this one, at this time since 1970.
pub fn after_rescue(id: &str, now_ms: u64, random: u64) -> String {
    let (first, rescues) = descent(id);
    format!("{now_ms:012x}{random:016x}-{}-{first}", rescues.saturating_add(1))
}

/// Whether the cluster `id` has taken the place of `other`: both descend from the same one, and `id` by more rescues or by a later one.
pub fn replaces(id: &str, other: &str) -> bool {
    let ((first, rescues), (first_of_other, rescues_of_other)) = (descent(id), descent(other));
    first == first_of_other && (rescues, id) > (rescues_of_other, other)
}

/// The id of the first cluster, and the number of rescues since.
fn descent(id: &str) -> (&str, u64) {
    let rescued = || {
        let (rescues, first) = id.split_once('-')?.1.split_once('-')?;
        Some((first, rescues.parse().ok()?))
    };
    rescued().unwrap_or((id, 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_related_clusters_exactly_one_replaces_the_other() {
        let origin = first(u128::MAX);
        let (early, late) = (after_rescue(&origin, 1000, 9), after_rescue(&origin, 2000, 1));
        // The clock has gone back.
        let again = after_rescue(&early, 5, 0);
        let (order, stranger) = ([origin, early, late, again], first(7));
        for (place, id) in order.iter().enumerate() {
            for (place_of_other, other) in order.iter().enumerate() {
                assert_eq!(replaces(id, other), place > place_of_other, "{id} and {other}");
            }
            assert!([&stranger[..], ""].iter().all(|other| !replaces(id, other) && !replaces(other, id)));
        }
    }
}
