//! What a platform team does with the chart in a year, with its usual pipeline, and with no value but the image.

use std::{
    os::unix::fs::symlink,
    path::Path,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use carillon_cluster_tests::Wire;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{HOSTS, drains::drain, images, import, on_host};
use crate::{
    local::{apply_application, sidecars_on},
    namespace::{text, wait, wait_until},
    overlays::Certifier,
    pod::Pod,
    program::{ours, run},
    stage::{PORT, Stage, find},
    unchanged::{PAUSE_OF_AN_UPDATE, Unchanged},
};

const ALL_HOSTS: [&str; 4] = ["host1", "host2", "host3", "host4"];

const APPLICATION_HOSTS: [&str; 2] = ["host1", "host4"];

const MINUTE: Duration = Duration::from_mins(1);

/// Runs a command of Helm as a pipeline does, and then asks `kubectl`.
fn helm(stage: &Stage, args: &str, chart: Option<&Path>) -> Result<String, String> {
    let (start, on_failure) = (Instant::now(), chart.map_or_default(|_| "--rollback-on-failure"));
    let output =
        run(stage.kube.command("helm", &format!("{args} --wait {on_failure} --timeout 3m")).args(chart), "");
    eprintln!("helm {args}: {} s", start.elapsed().as_secs());
    for workload in stage.kube.kubectl("get statefulsets,daemonsets --output name").lines() {
        stage.kube.kubectl(&format!("rollout status {workload} --timeout 30s"));
    }
    output
}

fn try_upgrade(stage: &Stage, values: &str) -> Result<String, String> {
    let args = format!("upgrade --install --reset-then-reuse-values --set {values} carillon");
    helm(stage, &args, Some(&ours("deploy/helm/carillon")))
}

#[track_caller]
fn upgrade(stage: &Stage, values: &str) -> String {
    try_upgrade(stage, values).expect("it succeeds")
}

/// Adds tags to the image, on all hosts.
fn tag_image(tags: &[&str]) {
    let name = |tag| format!("docker.io/library/carillon:{tag}");
    for (host, tag) in ALL_HOSTS.iter().flat_map(|host| tags.iter().map(move |tag| (host, tag))) {
        on_host(
            host,
            &[
                "ctr",
                "--namespace",
                "k8s.io",
                "images",
                "tag",
                "--force",
                &name(env!("CARGO_PKG_VERSION")),
                &name(tag),
            ],
        );
    }
}

fn start_application(stage: &Stage) -> Unchanged<'_> {
    import(APPLICATION_HOSTS[0], "carillon-chat");
    apply_application(stage, &APPLICATION_HOSTS);
    Unchanged::in_pods(stage, stage.kube.wait_for_rollout("deployments/unchanged"), &[])
}

fn uids(pods: impl IntoIterator<Item = Pod>) -> Vec<String> {
    pods.into_iter().map(|pod| pod.uid().to_owned()).collect()
}

fn sidecars(stage: &Stage) -> Vec<String> {
    uids(ALL_HOSTS.iter().flat_map(|host| sidecars_on(stage, host)))
}

/// Starts a pod that only requests processor time, on the host for applications.
fn occupy(stage: &Stage, name: &str, millicores: u64, class: Option<&str>) {
    let security = json!({
        "runAsNonRoot": true, "allowPrivilegeEscalation": false,
        "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"},
    });
    let resources = json!({"requests": {"cpu": format!("{millicores}m")}});
    stage.kube.apply(&[json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": {
        "nodeSelector": {"kubernetes.io/hostname": "host4"},
        "tolerations": [{"key": "applications"}],
        "priorityClassName": class,
        "terminationGracePeriodSeconds": 1,
        "containers": [{"name": name, "image": "pause:test", "resources": resources, "securityContext": security}],
    }})]);
    wait("the pod runs", || stage.kube.pod(name).filter(Pod::is_ready));
}

/// Until `change` returns, logs in at each node with the password that a new pod would get.
fn with_logins(stage: &Stage, change: impl FnOnce()) {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            let start = Instant::now();
            while !is_over.load(Relaxed) && start.elapsed() < 4 * MINUTE {
                let login = format!("auth carillon-app {}", stage.secret("app-password"));
                stage
                    .pods()
                    .iter()
                    .for_each(|pod| assert_eq!(Wire::connect(pod.addr(PORT)).say(&login), "OK"));
                thread::sleep(Duration::from_millis(300));
            }
        });
        change();
        is_over.store(true, Relaxed);
    });
}

/// A host of Fargate, which takes no pod of a `DaemonSet`. It goes when dropped.
struct Fargate<'a>(&'a Stage);

impl<'a> Fargate<'a> {
    fn add(stage: &'a Stage) -> Self {
        let key = "eks.amazonaws.com/compute-type";
        let metadata = json!({"name": "fargate", "labels": {key: "fargate", "kubernetes.io/os": "linux"}});
        let taints = json!([{"key": key, "value": "fargate", "effect": "NoSchedule"}]);
        stage.kube.apply(&[
            json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": {"taints": taints}}),
        ]);
        Self(stage)
    }
}

impl Drop for Fargate<'_> {
    fn drop(&mut self) {
        self.0.kube.kubectl("delete node fargate");
    }
}

#[test]
#[ignore = "./test.sh release runs it"]
fn a_year_of_a_team_costs_no_event_and_no_process() {
    let stage = Stage::with_volumes(3);
    let _fargate = Fargate::add(&stage);
    tag_image(&["first", "second", "third"]);
    let notes = upgrade(&stage, "image.tag=first");
    assert!(notes.contains("REDIS_HOST=carillon-local.") && !notes.contains("majority"), "{notes}");
    let mut unchanged = start_application(&stage);

    let first = sidecars(&stage);
    upgrade(&stage, "image.tag=second");
    assert_eq!(sidecars(&stage), first);
    unchanged.judge("an upgrade of the nodes", PAUSE_OF_AN_UPDATE);

    // A DNS server, the application and a sidecar request 100m each. There is room for one more sidecar.
    let cores: Value =
        serde_json::from_str(&stage.kube.kubectl("get node host4 --output json")).expect("JSON");
    let cores: u64 = text(&cores["status"]["allocatable"]["cpu"]).parse().expect("whole cores");
    occupy(&stage, "filler", 1000 * cores - 400, None);
    upgrade(&stage, "image.tag=third,local.followImage=true");
    unchanged.judge("an upgrade of nodes and sidecars", PAUSE_OF_AN_UPDATE);
    assert!(stage.kube.pod("filler").is_some_and(|pod| pod.is_ready()), "a sidecar has evicted a pod");
    wait_until("only hosts with clients keep an old sidecar", || sidecars(&stage).len() == 6);
    let second = sidecars(&stage);

    let _ = stage.kube.try_kubectl("create priorityclass urgent --value 1000000", "");
    occupy(&stage, "urgent", 100, Some("urgent"));
    unchanged.judge("a preemption", PAUSE_OF_AN_UPDATE);

    upgrade(&stage, "settings.shards=2");
    let threads = std::fs::read_dir(format!("/proc/{}/task", stage.pod(0).pid())).expect("it runs").flatten();
    let names: String =
        threads.filter_map(|one| std::fs::read_to_string(one.path().join("comm")).ok()).collect();
    assert_eq!(names.matches("shard").count(), 2, "{names}");
    let nodes = uids(stage.pods());
    let refusal = try_upgrade(&stage, "settings.strings-bytes-max=2GiB").expect_err("above the maximum");
    assert!(refusal.contains("strings-bytes-max"), "{refusal}");
    wait_until("the failed check has gone", || stage.kube.pod("carillon-check-settings").is_none());
    assert_eq!(uids(stage.pods()), nodes);
    unchanged.judge("a new setting, and a wrong one", PAUSE_OF_AN_UPDATE);

    let old = stage.secret("app-password");
    with_logins(&stage, || {
        upgrade(&stage, &format!("secret.appPassword=a-new-password,secret.previousAppPassword={old}"));
        thread::sleep(Duration::from_secs(2));
    });
    assert_eq!(stage.secret("app-password"), "a-new-password");
    assert!(stage.kube.get("secrets/carillon-next-password").is_null());

    stage
        .kube
        .apply(&[Certifier::new(find(&mut stage.kustomize.overlay("tls"), "Certificate").take()).issue().0]);
    upgrade(&stage, "tls.secret=carillon-tls");
    unchanged.judge("a new password, and TLS", PAUSE_OF_AN_UPDATE);

    let drained = drain(&stage, HOSTS[1]);
    wait_until("the evicted node shares no host", || {
        stage.pods().iter().any(|pod| pod.has_condition("PodScheduled", "reason", "Unschedulable"))
    });
    drop(drained);
    stage.wait_for_rollout();
    helm(&stage, "rollback carillon", None).expect("it succeeds");
    unchanged.judge("a drain, and a rollback to no TLS", PAUSE_OF_AN_UPDATE);
    assert_eq!(sidecars(&stage), second);
    drop(unchanged);

    // The kubelet probes only the second one.
    let hung = [
        sidecars_on(&stage, "host4").into_iter().find(Pod::is_terminating),
        sidecars_on(&stage, "host2").pop(),
    ];
    let [old, present] = hung.map(|pod| pod.expect("it runs"));
    let start = Instant::now();
    [&old, &present].iter().for_each(|pod| pod.signal(Signal::STOP));
    stage.kube.end_of(&old);
    wait_until("it restarts", || stage.kube.pod(present.name()).is_some_and(|pod| pod.restarts() > 0));
    eprintln!("hung sidecars: {} s", start.elapsed().as_secs());
    assert!(start.elapsed() < MINUTE);

    // An old sidecar still has clients.
    helm(&stage, "uninstall carillon", None).expect("it succeeds");
    let start = Instant::now();
    wait_until("the sidecars have ended", || sidecars(&stage).is_empty());
    eprintln!("the last sidecar has ended after {} s", start.elapsed().as_secs());
    assert!(stage.kube.pod("carillon-check-settings").is_none());
    upgrade(&stage, "image.tag=first");
    let start = Instant::now();
    stage.kube.kubectl(&format!("delete namespace {} --timeout 60s", stage.kube.name));
    eprintln!("the namespace has gone after {} s", start.elapsed().as_secs());
}

#[test]
#[ignore = "./test.sh release runs it"]
fn with_one_host_it_installs_and_says_what_it_lacks() {
    let stage = Stage::with_volumes(3);
    let notes = upgrade(&stage, r"nodeSelector.kubernetes\.io/hostname=host1");
    assert!(notes.contains("needs three hosts"), "{notes}");
}

fn install_released(stage: &Stage, values: &str) {
    ALL_HOSTS.iter().for_each(|host| import(host, "released"));
    tag_image(&["next"]);
    let chart = images().join("released/deploy/helm/carillon");
    helm(stage, &format!("install --set image.tag=released,{values} carillon"), Some(&chart))
        .expect("it succeeds");
}

#[test]
#[ignore = "./test.sh release runs it"]
fn the_released_chart_with_sidecars_on_the_hosts_upgrades() {
    let stage = Stage::with_volumes(3);
    install_released(&stage, "local.enabled=true");
    let mut unchanged = start_application(&stage);
    upgrade(&stage, "image.tag=next");
    unchanged.judge("an upgrade from the release", PAUSE_OF_AN_UPDATE);

    // The first new sidecars get the clients, and keep them.
    drop(unchanged);
    stage.kube.kubectl("delete deployment unchanged --cascade=foreground");
    let mut unchanged = start_application(&stage);
    stage.kube.kubectl("rollout restart daemonset/carillon-local");
    stage.kube.kubectl("rollout status daemonset/carillon-local --timeout 1m");
    thread::sleep(Duration::from_secs(35));
    unchanged.judge("a restart of the sidecars, and their ordinary grace period", PAUSE_OF_AN_UPDATE);

    // The manual's way to end one.
    drop(unchanged);
    let old = sidecars_on(&stage, "host4").into_iter().find(Pod::is_terminating).expect("it has clients");
    let _ =
        run(stage.kube.command("kubectl", &format!("exec {} -- sh -c", old.name())).arg("kill -INT -1"), "");
    assert_eq!(stage.kube.end_of(&old).exit_code(), Some(0));
}

#[test]
#[ignore = "./test.sh release runs it"]
fn the_released_chart_with_sidecars_in_the_pods_upgrades() {
    let stage = Stage::with_volumes(3);
    install_released(&stage, "local.enabled=false");
    // Kustomize takes only relative paths.
    symlink(images().join("released"), stage.kustomize.folder().join("released")).expect("links");
    let component = "../carillon/deploy/kustomize/released/deploy/kustomize/components/sidecar";
    let mut unchanged = Unchanged::behind(&stage, component, "released", || ());
    upgrade(&stage, "image.tag=next,local.enabled=true");
    unchanged.judge("an upgrade from the release", PAUSE_OF_AN_UPDATE);
}
