//! A namespace with Pod Security `restricted`. Changes go through the real `kubectl`.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpStream},
    path::{Path, PathBuf},
    process::Command,
    sync::{
        Arc, Mutex,
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::{Duration, Instant},
};

use carillon_cluster_tests::http;
use rustix::process::{Signal, kill_process};
use serde_json::{Value, json};

use crate::{pod::Pod, program::run};

/// `kubectl proxy`.
const API: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 8001));

/// For a whole rollout on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(240);

const POLL_INTERVAL: Duration = Duration::from_millis(700);

/// A text in an object; empty if it is missing.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The folder with the disks of the hosts.
pub(crate) fn state() -> PathBuf {
    std::env::var_os("STATE").expect("run.sh sets it").into()
}

/// Reads from the API server.
pub(crate) fn api(path: &str) -> Option<String> {
    http::get_with(API, path, None, PATIENCE).and_then(|(code, body)| (code == 200).then_some(body))
}

/// Calls `found` until it returns something.
#[track_caller]
pub(crate) fn wait<T>(what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(found) = found() {
            return found;
        }
        assert!(start.elapsed() < PATIENCE, "not within {PATIENCE:?}: {what}");
        thread::sleep(POLL_INTERVAL);
    }
}

#[track_caller]
pub(crate) fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) {
    wait(what, || is_so().then_some(()));
}

/// Its pods end when it is dropped.
pub(crate) struct Namespace {
    pub(crate) name: String,
    gone: Arc<Mutex<Vec<Pod>>>,
}

impl Namespace {
    pub(crate) fn create() -> Self {
        // Anywhere else, these addresses and `kubectl` would lead to somebody's real cluster.
        let is_inside = Path::new("/run/carillon-kubernetes").exists();
        assert!(is_inside, "run the scenarios with cluster-tests/kubernetes/run.sh");
        let namespace = Self { name: format!("test-{:08x}", fastrand::u32(..)), gone: Arc::default() };
        let labels = json!({"pod-security.kubernetes.io/enforce": "restricted"});
        let metadata = json!({"name": namespace.name, "labels": labels});
        namespace.apply(&[json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})]);
        namespace.record_deleted_pods();
        namespace
    }

    fn record_deleted_pods(&self) {
        let mut watch = TcpStream::connect(API).expect("kubectl proxy listens");
        let path = format!("/api/v1/namespaces/{}/pods?watch=true&resourceVersion=0", self.name);
        write!(watch, "GET {path} HTTP/1.0\r\nHost: {API}\r\n\r\n").expect("sends");
        let gone = Arc::clone(&self.gone);
        thread::spawn(move || {
            let lines = BufReader::new(watch).lines().map_while(Result::ok);
            for line in lines.filter(|line| line.starts_with(r#"{"type":"DELETED""#)) {
                let mut event: Value = serde_json::from_str(&line).expect("JSON");
                gone.lock().expect("not poisoned").push(Pod(event["object"].take()));
            }
        });
    }

    /// `kubectl` or `helm` for this namespace. No argument contains a space.
    pub(crate) fn command(&self, program: &str, args: &str) -> Command {
        let mut command = Command::new(program);
        command.args(["--namespace", &self.name]).args(args.split_whitespace());
        command
    }

    pub(crate) fn try_kubectl(&self, args: &str, input: &str) -> Result<String, String> {
        run(&mut self.command("kubectl", args), input)
    }

    #[track_caller]
    pub(crate) fn kubectl(&self, args: &str) -> String {
        self.try_kubectl(args, "").expect("kubectl succeeds")
    }

    #[track_caller]
    pub(crate) fn apply(&self, objects: &[Value]) {
        let documents: Vec<String> = objects.iter().map(Value::to_string).collect();
        self.try_kubectl("apply --filename -", &documents.join("\n")).expect("the objects are accepted");
    }

    /// Reads an object or a list, such as `services/carillon`; `null` if it does not exist.
    pub(crate) fn get(&self, what: &str) -> Value {
        let is_workload = what.starts_with("statefulsets") || what.starts_with("deployments");
        let group = if is_workload { "apis/apps" } else { "api" };
        let body = api(&format!("/{group}/v1/namespaces/{}/{what}", self.name));
        body.map_or_default(|body| serde_json::from_str(&body).expect("JSON"))
    }

    /// The pods of a `StatefulSet` or a Deployment, sorted by name.
    pub(crate) fn pods(&self, owner: &str) -> Vec<Pod> {
        let Value::Array(pods) = self.get("pods")["items"].take() else {
            panic!("the API server has failed")
        };
        let is_owned = |pod: &Pod| {
            let (metadata, prefix) = (&pod.0["metadata"], format!("{owner}-"));
            let hash = text(&metadata["labels"]["pod-template-hash"]);
            text(&metadata["generateName"])
                .strip_prefix(&prefix)
                .is_some_and(|rest| rest.trim_matches('-') == hash)
        };
        pods.into_iter().map(Pod).filter(is_owned).collect()
    }

    pub(crate) fn pod(&self, name: &str) -> Option<Pod> {
        Some(Pod(self.get(&format!("pods/{name}")))).filter(|pod| !pod.0.is_null())
    }

    /// The last state of each deleted pod, in the order of their ends.
    pub(crate) fn gone(&self) -> Vec<Pod> {
        self.gone.lock().expect("not poisoned").clone()
    }

    /// Waits until a pod is deleted, and returns its last state.
    #[track_caller]
    pub(crate) fn end_of(&self, pod: &Pod) -> Pod {
        wait("the pod is gone", || self.gone().into_iter().find(|gone| gone.uid() == pod.uid()))
    }

    /// Deletes pods without a grace period. `--force` would still give them SIGTERM and two seconds.
    pub(crate) fn kill(&self, pods: &[Pod]) {
        let names: Vec<&str> = pods.iter().map(Pod::name).collect();
        // The search for a process can be slow, and a deleted pod gets SIGTERM after three seconds.
        let processes: Vec<_> = pods.iter().map(Pod::pid).collect();
        self.kubectl(&format!("delete pod {} --wait=false", names.join(" ")));
        let (killed, all_killed) = mpsc::channel::<()>();
        let remaining = processes.clone();
        // On a busy machine, the kubelet can answer later than that. A frozen process cannot end in order meanwhile.
        thread::spawn(move || {
            if all_killed.recv_timeout(Duration::from_secs(2)) == Err(RecvTimeoutError::Timeout) {
                for process in remaining {
                    // The first ones may be gone.
                    let _ = kill_process(process, Signal::STOP);
                }
            }
        });
        for (pod, process) in pods.iter().zip(processes) {
            // Until then, it would restart the container.
            wait_until("the kubelet knows of the deletion", || {
                pod.at_kubelet().is_some_and(|pod| pod.is_terminating())
            });
            kill_process(process, Signal::KILL).expect("the pod waits in preStop, or is frozen");
        }
        drop(killed);
        for pod in pods {
            assert_eq!(self.end_of(pod).exit_code(), Some(137), "{} was killed", pod.name());
        }
    }

    /// Runs `act` while no pod can be created. Cordoning all hosts would affect other scenarios.
    pub(crate) fn without_new_pods(&self, act: impl FnOnce()) {
        self.kubectl("create quota none --hard pods=0");
        wait_until("the quota applies", || self.get("resourcequotas/none")["status"]["hard"].is_object());
        act();
        self.kubectl("delete quota none");
        self.touch("statefulsets");
    }

    /// Makes Kubernetes look at these objects now. Otherwise pods see a changed Secret after a minute or two.
    pub(crate) fn touch(&self, kind: &str) {
        self.kubectl(&format!("annotate {kind} --all --overwrite touched={}", fastrand::u32(..)));
    }

    /// Waits until `statefulsets/NAME` or `deployments/NAME` has only current and ready pods.
    #[track_caller]
    pub(crate) fn wait_for_rollout(&self, what: &str) -> Vec<Pod> {
        let (_, name) = what.split_once('/').expect("a kind and a name");
        wait(&format!("{what} is rolled out"), || {
            let object = self.get(what);
            let (status, wanted) = (&object["status"], &object["spec"]["replicas"]);
            let is_current = status["observedGeneration"] == object["metadata"]["generation"]
                && status["updatedReplicas"] == *wanted
                && status["readyReplicas"] == *wanted;
            let pods = is_current.then(|| self.pods(name));
            pods.filter(|pods| *wanted == pods.len() && pods.iter().all(Pod::is_ready))
        })
    }

    /// The address of a Service, as soon as it accepts connections.
    #[track_caller]
    pub(crate) fn service(&self, name: &str, port: u16) -> SocketAddr {
        let ip = text(&self.get(&format!("services/{name}"))["spec"]["clusterIP"]).parse();
        let addr = SocketAddr::new(ip.expect("the Service has an address"), port);
        wait_until("the Service accepts connections", || accepts(addr));
        addr
    }

    /// Creates a volume for each claim, in this folder or a new one. Like a network disk, it fits every host.
    pub(crate) fn provide(&self, claims: impl IntoIterator<Item = (String, Option<PathBuf>)>) {
        let any_host = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]});
        let volume = |(claim, folder): (String, Option<PathBuf>)| {
            let name = format!("volume-{:016x}", fastrand::u64(..));
            let folder = folder.unwrap_or_else(|| state().join("volumes").join(&name));
            fs::create_dir_all(&folder).expect("a folder");
            json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": {
                "storageClassName": "standard",
                "capacity": {"storage": "2Gi"},
                "accessModes": ["ReadWriteOnce"],
                "claimRef": {"namespace": self.name, "name": claim},
                "local": {"path": folder},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [any_host]}},
            }})
        };
        self.apply(&claims.into_iter().map(volume).collect::<Vec<_>>());
    }

    /// The folder of a claim's volume.
    pub(crate) fn folder_of(&self, claim: &str) -> PathBuf {
        let claim = self.get(&format!("persistentvolumeclaims/{claim}"));
        state().join("volumes").join(text(&claim["spec"]["volumeName"]))
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        if thread::panicking() {
            let logs = "logs --selector !none --all-containers --prefix --tail 15 --ignore-errors";
            for args in ["get pods,pvc --output wide", "events --types Warning", logs] {
                eprintln!("{}", self.try_kubectl(args, "").unwrap_or_else(|error| error));
            }
        }
        // Deleting the namespace would list every kind of object several times.
        let _ = self.try_kubectl(
            "delete statefulsets,deployments,daemonsets,services,pods --all --now --wait=false",
            "",
        );
    }
}

/// Whether something accepts connections at this address.
pub(crate) fn accepts(addr: SocketAddr) -> bool {
    TcpStream::connect_timeout(&addr, Duration::from_secs(1)).is_ok()
}
