//! Executes `docs/TUTORIAL.md`, and the doctor of `docs/CONNECTING.md`: writes their files, runs their commands, and compares the output.
//! Docker's commands and the values for monitoring are left out.

use std::{fs, os::unix::fs::symlink, process::Command, time::Duration};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    namespace::{wait, wait_until},
    pod::Pod,
    program::{ours, run},
    stage::{CPU_REQUEST, Stage},
    users::Users,
};

/// Has the application and redis-server.
const IMAGE: &str = concat!("carillon-chat:", env!("CARGO_PKG_VERSION"));

/// The only host with that image.
const HOST: &str = "host4";

/// Follows the page in a folder of its own.
struct Reader<'a> {
    stage: &'a Stage,
    folder: TempDir,
    /// The part of the page that is not done yet.
    rest: String,
}

impl<'a> Reader<'a> {
    fn new(stage: &'a Stage) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        symlink(ours(""), folder.path().join("carillon")).expect("links");
        fs::create_dir(folder.path().join("shop")).expect("a folder");
        let rest = steps()
            .replace("registry.example/shop", &format!("{IMAGE}\n          args: [node, unchanged.mjs]"))
            .replace("      containers:", &format!("      nodeName: {HOST}\n      containers:"))
            .replace("registry.example/", "")
            .replace("Key \"socket.io\"", "Key \"unchanged-ioredis\"")
            .replace("helm install", &format!("helm install --set resources.requests.cpu={CPU_REQUEST}"));
        Self { stage, folder, rest }
    }

    /// Does everything before this heading, or the whole rest.
    fn follow_until(&mut self, heading: Option<&str>) {
        let end = heading.map_or(self.rest.len(), |heading| self.rest.find(heading).expect(heading));
        let part: String = self.rest.drain(..end).collect();
        for block in part.split("```").skip(1).step_by(2) {
            let (language, text) = block.split_once('\n').expect("a block has lines");
            match (language, text.strip_prefix("# ").and_then(|text| text.split_once('\n'))) {
                ("yaml", Some((file, text))) => {
                    fs::write(self.folder.path().join(file), text).expect("writes");
                }
                ("diff", Some((file, diff))) => self.edit(file, diff),
                ("console", _) => {
                    text[2..].replace("\\\n", "").split("\n$ ").for_each(|step| self.enter(step));
                }
                _ => {}
            }
        }
    }

    fn edit(&self, file: &str, diff: &str) {
        let path = self.folder.path().join(file);
        for hunk in diff.split("…\n") {
            let [old, new] = ['+', '-'].map(|other| {
                let lines = hunk.split_inclusive('\n').filter(|line| !line.starts_with(other));
                lines.map(|line| &line[1..]).collect::<String>()
            });
            let text = fs::read_to_string(&path).expect("the page has shown this file");
            assert!(text.contains(&old), "{file} lacks {old}");
            fs::write(&path, text.replace(&old, &new)).expect("writes");
        }
    }

    /// Runs the first line, and expects the others in its output. A command that only looks is repeated until then.
    fn enter(&self, step: &str) {
        let (line, shown) = step.split_once('\n').expect("each command has an output");
        let namespace = &self.stage.kube.name;
        let script =
            format!(r#"kubectl() {{ command kubectl --namespace {namespace} "$@"; }}; exec 2>&1; {line}"#);
        let mut shell = Command::new("bash");
        shell
            .args(["-o", "pipefail", "-c", &script])
            .env("HELM_NAMESPACE", namespace)
            .current_dir(&self.folder);
        let only_looks = line.starts_with("kubectl logs") || line.starts_with("kubectl exec");
        wait_until(step, || {
            let output = run(&mut shell, "");
            eprintln!("$ {line}\n{}", output.as_ref().unwrap_or_else(|error| error));
            let is_as_shown = output.is_ok_and(|output| has_lines(&output, shown));
            assert!(is_as_shown || only_looks, "the page shows:\n{shown}");
            is_as_shown
        });
    }
}

/// The tutorial, with the optional part to which it links.
fn steps() -> String {
    let [tutorial, connecting] =
        ["docs/TUTORIAL.md", "docs/CONNECTING.md"].map(|page| fs::read_to_string(ours(page)).expect("reads"));
    let rest = &connecting[connecting.find("```console\n$ kubectl run doctor").expect("the doctor")..];
    let block = rest.split_once("\n```").expect("the block ends").0;
    tutorial.replace("## 2.", &format!("{block}\n```\n## 2."))
}

/// Whether the output has each shown line, with any text for `…`. The width of columns and the choice of the leader do not count.
fn has_lines(output: &str, shown: &str) -> bool {
    let plain = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ").replace("leader", "voter");
    let fits = |line: &str, shown: &str| {
        shown
            .split('…')
            .try_fold(&*plain(line), |rest, part| Some(rest.split_once(&plain(part))?.1))
            .is_some()
    };
    shown.lines().all(|shown| output.lines().any(|line| fits(line, shown)))
}

/// Starts a pod that the tutorial does not touch.
fn start_pod(stage: &Stage, name: &str, args: &Value, port: u16) -> Pod {
    let container = json!({
        "name": name, "image": IMAGE, "args": args,
        "env": [{"name": "REDIS_URL", "value": "redis://redis:6379"}],
        "readinessProbe": {"tcpSocket": {"port": port}, "periodSeconds": 1},
    });
    stage.kube.apply(&[json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}},
        "spec": {"nodeName": HOST, "containers": [container]},
    })]);
    wait("the pod is ready", || stage.kube.pod(name).filter(Pod::is_ready))
}

/// Users at two pods, whose events have begun to cross in both directions.
fn converse(one: &Pod, other: &Pod) -> Users {
    let (one, other) = (one.addr(3000), other.addr(3000));
    let mut users =
        Users::start(&json!([{"there": [one, other], "back": [other, one]}]), Duration::from_millis(50));
    users.count();
    users
}

#[track_caller]
fn assert_nothing_was_lost(mut users: Users) {
    for (name, count) in users.count() {
        assert_eq!((count.lost, count.twice, count.reordered), (0, 0, 0), "{name}: {count:?}");
    }
}

#[test]
#[ignore = "./test.sh release runs it"]
fn the_tutorial_moves_an_application_without_loss() {
    let stage = Stage::with_volumes(3);
    stage.kube.kubectl(&format!("label namespace {} pod-security.kubernetes.io/enforce-", stage.kube.name));
    start_pod(&stage, "redis", &json!(["redis-server", "--protected-mode", "no", "--save", ""]), 6379);
    stage.kube.kubectl("expose pod redis --port 6379");
    stage.kube.service("redis", 6379);
    let old = start_pod(&stage, "old", &json!(["node", "unchanged.mjs"]), 3000);

    // A pod that is still at the Redis hears the new ones.
    let mut reader = Reader::new(&stage);
    reader.follow_until(Some("Give the same address"));
    let pods = stage.kube.wait_for_rollout("deployments/shop");
    assert_nothing_was_lost(converse(&old, &pods[0]));

    // Users notice neither the end of the bridge, nor that of the Redis and of each node.
    let users = converse(&pods[0], &pods[1]);
    stage.kube.kubectl("delete pod old --now");
    reader.follow_until(Some("## 4."));
    stage.kube.kubectl("delete pod redis --wait=false");
    reader.follow_until(None);
    assert_nothing_was_lost(users);
    for pod in &pods {
        assert_eq!(
            stage.kube.kubectl(&format!("logs {} --container shop", pod.name())),
            "",
            "a client has reconnected"
        );
    }
}
