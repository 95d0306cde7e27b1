//! Executes `deploy/` on a real Kubernetes, each scenario in its own namespace. `cluster-tests/kubernetes/run.sh`
//! starts the cluster and runs them in it.

mod applications;
mod disasters;
mod helm;
mod hosts;
mod in_memory;
mod install;
mod limits;
mod load;
mod local;
mod mistakes;
mod namespace;
mod overlays;
mod pod;
mod program;
mod rollouts;
mod runbooks;
mod scaling;
mod stage;
mod tutorial;
mod unchanged;
mod users;
