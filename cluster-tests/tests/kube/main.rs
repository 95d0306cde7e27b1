//! Executes the manifests in `deploy/`: each scenario runs in its own small Kubernetes. The tests need root;
//! without it they print `NOT CHECKED`.

mod applications;
mod disasters;
mod in_memory;
mod install;
mod leaders;
mod overlays;
mod rollouts;
mod runbooks;
mod scaling;
mod stage;
