//! A small implementation of Kubernetes that executes the manifests in `deploy/`.
//!
//! Each pod is a process in its own namespaces (network, host name, mounts, processes), with the image's file
//! system and the user and privileges that its manifest sets. Services, network policies, DNS, probes,
//! updates, evictions and volumes behave as in a real cluster. A field that is not executed is an error when
//! the manifest is read, or has the type [`NotExecuted`](manifest::NotExecuted).
//!
//! It needs root. Everything is in namespaces: the machine's own network does not change, and tests do not
//! affect each other.

#![allow(clippy::missing_panics_doc, reason = "a failed expectation is a failed test")]

mod app;
mod controllers;
mod deployment;
mod dns;
mod dockerfile;
mod image;
mod kubelet;
pub mod manifest;
mod namespaces;
mod network;
mod pod;
pub mod pod_spec;
mod probe;
pub mod render;
mod rules;
mod sandbox;
mod scheduler;
mod stateful_set;
mod volume;
mod world;

use std::{
    collections::BTreeMap,
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

use serde_json::Value;
use tempfile::TempDir;

pub use app::App;
pub use pod::{Pod, PodStatus};
pub use scheduler::Host;

use controllers::{control, mount_files, secret};
use image::Image;
use manifest::{FileKind, Manifests};
use network::{NAME_SERVER, Network};
use world::World;

/// Time limit for everything that is waited for.
pub const PATIENCE: Duration = Duration::from_secs(90);

/// Time between two checks of what is waited for.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The cluster; dropping it stops everything in it.
#[derive(Debug)]
pub struct Kube {
    shared: Arc<Shared>,
    controllers: Option<JoinHandle<()>>,
    _folder: TempDir,
}

#[derive(Debug)]
struct Shared {
    network: Network,
    /// Carillon's binary, for its image.
    binary: PathBuf,
    images: Mutex<BTreeMap<String, Arc<Image>>>,
    folder: PathBuf,
    world: Mutex<World>,
    known: dns::Known,
    is_over: AtomicBool,
    /// Threads of pods; each ends with its pod.
    pods: Mutex<Vec<JoinHandle<()>>>,
}

impl Kube {
    /// Starts one with three hosts in three zones. Carillon's image contains `binary`. `None`, with a message
    /// on standard error, where that is not permitted.
    pub fn start(binary: &Path) -> Option<Self> {
        let network = match Network::new() {
            Ok(network) => network,
            Err(error) => {
                eprintln!("NOT CHECKED: the cluster needs root and nft: {error}");
                return None;
            }
        };
        let folder = tempfile::tempdir().expect("a temporary folder");
        // Processes in pods are not root, and have to reach their volumes.
        let open = std::os::unix::fs::PermissionsExt::from_mode(0o755);
        fs::set_permissions(folder.path(), open).expect("its own folder");
        let mut world = World::new(folder.path().to_owned());
        world.hosts =
            ["a", "b", "c"].map(|zone| host(&format!("host-{zone}"), &format!("zone-{zone}"))).into();
        let known = dns::Known::default();
        let (pid, of_server) = (network.router.pid, Arc::clone(&known));
        let name_server = std::thread::spawn(move || {
            namespaces::enter_network_of(pid);
            dns::serve(NAME_SERVER, &of_server);
        });
        name_server.join().expect("the name server starts");
        let shared = Arc::new(Shared {
            network,
            binary: binary.to_owned(),
            images: Mutex::default(),
            folder: folder.path().to_owned(),
            world: Mutex::new(world),
            known,
            is_over: AtomicBool::new(false),
            pods: Mutex::default(),
        });
        let of_controllers = Arc::clone(&shared);
        let controllers = std::thread::spawn(move || control(&of_controllers));
        Some(Self { shared, controllers: Some(controllers), _folder: folder })
    }

    /// Applies rendered objects like `kubectl apply`: files that pods mount are replaced, and a changed
    /// template is rolled out.
    pub fn apply(&self, objects: &[Value]) {
        let manifests = Manifests::read(objects);
        let mut world = self.shared.world();
        let is_changed =
            |key: &(FileKind, String)| world.manifests.files.get(key) != manifests.files.get(key);
        let changed: Vec<(FileKind, String)> =
            manifests.files.keys().filter(|key| is_changed(key)).cloned().collect();
        world.manifests = manifests;
        world.address_services();
        let pods = world.pods.clone();
        for pod in pods {
            mount_files(&mut world, &pod.volumes, &pod.spec, Some(&changed));
        }
    }

    /// Sets the number of replicas of a `StatefulSet`.
    pub fn scale(&self, name: &str, replicas: usize) {
        self.shared.world().manifests.stateful_sets.get_mut(name).expect("there is one").replicas = replicas;
    }

    /// Changes an annotation of the template, like `kubectl rollout restart`.
    pub fn restart(&self, name: &str) {
        let mut world = self.shared.world();
        world.count += 1;
        let count = world.count;
        world.manifests.stateful_sets.get_mut(name).expect("there is one").revision =
            format!("restart {count}");
    }

    /// The pods of all controllers, including terminating ones.
    pub fn pods(&self) -> Vec<Arc<Pod>> {
        self.shared.world().pods.clone()
    }

    /// Pods that have been deleted.
    pub fn gone(&self) -> Vec<Arc<Pod>> {
        self.shared.world().gone.clone()
    }

    /// The pod with this name that is not terminating.
    pub fn pod(&self, name: &str) -> Option<Arc<Pod>> {
        self.pods().into_iter().find(|pod| pod.name == name && !pod.status().is_terminating())
    }

    /// Deletes a pod with this grace period.
    pub fn delete(&self, name: &str, grace: Duration) {
        self.pod(name).expect("it is there").delete(grace);
    }

    /// Evicts a pod if the disruption budgets allow it.
    pub fn evict(&self, name: &str) -> Result<(), String> {
        self.shared.world().evict(name)
    }

    /// Drains a host: it is cordoned, and its pods are evicted as budgets allow. Waits until all are gone.
    pub fn drain(&self, host: &str) {
        self.cordon(host, true);
        self.wait(&format!("{host} is drained"), || {
            let pods: Vec<Arc<Pod>> = self.pods().into_iter().filter(|pod| pod.host == host).collect();
            let waiting = pods.iter().filter(|pod| !pod.status().is_terminating());
            waiting.for_each(|pod| drop(self.evict(&pod.name)));
            pods.is_empty().then_some(())
        });
    }

    /// Cordons or uncordons a host.
    pub fn cordon(&self, name: &str, is_cordoned: bool) {
        let mut world = self.shared.world();
        let host = world.hosts.iter_mut().find(|host| host.name == name);
        host.expect("there is such a host").is_cordoned = is_cordoned;
    }

    /// Cordons or uncordons all hosts: pods that are deleted meanwhile have no successor until then.
    pub fn cordon_all(&self, is_cordoned: bool) {
        self.shared.world().hosts.iter_mut().for_each(|host| host.is_cordoned = is_cordoned);
    }

    /// Makes the DNS server stop answering, or answer again.
    pub fn silence_names(&self, is_silent: bool) {
        self.shared.world().has_no_names = is_silent;
    }

    /// Makes the DNS server give the first host of a name only two addresses, and the others all but the
    /// first; or all addresses again.
    pub fn split_names(&self, is_partial: bool) {
        self.shared.world().has_partial_names = is_partial;
    }

    /// The folder of a volume claim: the next pod with this name gets the same one.
    pub fn claim(&self, claim: &str, pod: &str) -> PathBuf {
        self.shared.world().folder.join("claims").join(format!("{claim}-{pod}"))
    }

    /// The address of a Service for clients in the cluster.
    pub fn service(&self, name: &str, port: u16) -> SocketAddr {
        SocketAddr::from((*self.shared.world().service_addrs.get(name).expect("it has an address"), port))
    }

    /// Runs a command in a pod, like `kubectl exec`: its output, or its error.
    pub fn exec(&self, pod: &Pod, command: &[&str]) -> Result<String, String> {
        let command: Vec<String> = command.iter().map(|&word| word.to_owned()).collect();
        let mut command = sandbox::exec(pod, &command).ok_or("it does not run")?;
        let secret = |name: &str, key: &str| secret(&self.shared.world(), name, key);
        command.env_clear().envs(sandbox::environment(pod, secret));
        let output = command.output().map_err(|error| error.to_string())?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    /// Waits until `found` returns something; panics with all pods' states and logs after the time limit.
    pub fn wait<T>(&self, what: &str, mut found: impl FnMut() -> Option<T>) -> T {
        let deadline = Instant::now() + PATIENCE;
        loop {
            if let Some(found) = found() {
                return found;
            }
            let is_over = Instant::now() >= deadline;
            assert!(!is_over, "after {PATIENCE:?} it is not so that {what}\n{}", self.report());
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits until a `StatefulSet` or `Deployment` has exactly its replicas, all available and with the
    /// newest template.
    pub fn wait_for_rollout(&self, name: &str) {
        self.wait(&format!("{name} is rolled out"), || {
            let world = self.shared.world();
            let (sets, deployments) = (&world.manifests.stateful_sets, &world.manifests.deployments);
            let (replicas, states) = if let Some(set) = sets.get(name) {
                (set.replicas, world.states(name, &set.revision, set.min_ready_seconds))
            } else {
                let wanted = &deployments[name];
                (wanted.replicas, world.states(name, &wanted.revision, wanted.min_ready_seconds))
            };
            let is_done = states.len() == replicas
                && states.iter().all(|pod| pod.is_current && pod.is_available && !pod.is_terminating);
            is_done.then_some(())
        });
    }

    /// All pods, their states, and the ends of their logs.
    pub fn report(&self) -> String {
        let line = |pod: &Arc<Pod>| {
            let log = pod.log();
            let lines: Vec<&str> = log.lines().collect();
            let last = lines[lines.len().saturating_sub(25)..].join("\n  ");
            format!("{} {} on {}: {:?}\n  {last}", pod.name, pod.ip, pod.host, pod.status())
        };
        self.pods().iter().map(line).collect::<Vec<_>>().join("\n")
    }
}

impl Drop for Kube {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.report());
        }
        self.shared.is_over.store(true, SeqCst);
        if let Some(controllers) = self.controllers.take() {
            let _ = controllers.join();
        }
        for pod in self.pods() {
            pod.delete(Duration::ZERO);
        }
        let pods =
            std::mem::take(&mut *self.shared.pods.lock().unwrap_or_else(std::sync::PoisonError::into_inner));
        for pod in pods {
            let _ = pod.join();
        }
    }
}

impl Shared {
    fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// The image with this name, built on first use.
    fn image(&self, reference: &str) -> Arc<Image> {
        let mut images = self.images.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        let made = images.entry(reference.to_owned());
        Arc::clone(made.or_insert_with(|| Arc::new(Image::named(reference, &self.folder, &self.binary))))
    }
}

fn host(name: &str, zone: &str) -> Host {
    Host { name: name.to_owned(), zone: zone.to_owned(), is_cordoned: false }
}
