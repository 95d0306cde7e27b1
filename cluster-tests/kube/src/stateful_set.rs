//! The next step of a `StatefulSet`'s controller. Pure.

use super::manifest::StatefulSet;

/// One of its pods.
#[derive(Clone, Debug)]
pub(super) struct PodState {
    pub(super) ordinal: usize,
    pub(super) is_current: bool,
    pub(super) is_terminating: bool,
    /// It has been ready for `minReadySeconds`.
    pub(super) is_available: bool,
}

/// A step of the controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PodChange {
    Create(usize),
    Delete(usize),
}

/// Decides what to do now.
///
/// With the policy `Parallel`, pods are created and scaled down without waiting for each other; an update
/// goes from the last to the first, one at a time, and waits until each is available (Kubernetes,
/// `defaultStatefulSetControl`).
pub(super) fn steps(set: &StatefulSet, pods: &[PodState]) -> Vec<PodChange> {
    let of = |ordinal: usize| pods.iter().find(|pod| pod.ordinal == ordinal);
    let mut steps: Vec<PodChange> =
        (0..set.replicas).filter(|ordinal| of(*ordinal).is_none()).map(PodChange::Create).collect();
    let beyond = pods.iter().filter(|pod| pod.ordinal >= set.replicas && !pod.is_terminating);
    steps.extend(beyond.map(|pod| PodChange::Delete(pod.ordinal)));
    for pod in (0..set.replicas).rev().filter_map(of) {
        if !pod.is_current && !pod.is_terminating {
            steps.push(PodChange::Delete(pod.ordinal));
        }
        if !pod.is_current || pod.is_terminating || !pod.is_available {
            break;
        }
    }
    // A pod that does not exist yet is not available either.
    if steps.iter().any(|step| matches!(step, PodChange::Create(_))) {
        steps.retain(|step| !matches!(step, PodChange::Delete(ordinal) if *ordinal < set.replicas));
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{manifest::Manifests, render::Kustomize};

    fn pod(ordinal: usize, is_current: bool, is_available: bool) -> PodState {
        PodState { ordinal, is_current, is_available, is_terminating: false }
    }

    #[test]
    fn an_update_replaces_pods_from_last_to_first_and_waits_for_each() {
        let set = Manifests::read(&Kustomize::default().overlay("three")).stateful_sets.remove("carillon");
        let set = set.expect("a set");
        assert_eq!(steps(&set, &[]), [PodChange::Create(0), PodChange::Create(1), PodChange::Create(2)]);
        let old = [pod(0, false, true), pod(1, false, true), pod(2, false, true)];
        assert_eq!(steps(&set, &old), [PodChange::Delete(2)]);
        assert_eq!(steps(&set, &old[..2]), [PodChange::Create(2)]);
        assert_eq!(steps(&set, &[pod(0, false, true), pod(1, false, true), pod(2, true, false)]), []);
        assert_eq!(
            steps(&set, &[pod(0, false, true), pod(1, false, true), pod(2, true, true)]),
            [PodChange::Delete(1)]
        );
    }

    #[test]
    fn scaling_does_not_wait_for_pods() {
        let set = Manifests::read(&Kustomize::default().overlay("three")).stateful_sets.remove("carillon");
        let mut set = set.expect("a set");
        let pods: Vec<PodState> = (0..3).map(|ordinal| pod(ordinal, true, ordinal != 1)).collect();
        set.replicas = 5;
        assert_eq!(steps(&set, &pods), [PodChange::Create(3), PodChange::Create(4)]);
        set.replicas = 1;
        assert_eq!(steps(&set, &pods), [PodChange::Delete(1), PodChange::Delete(2)]);
    }
}
