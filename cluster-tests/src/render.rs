//! Renders `deploy/` with the tools that users have.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::conda_forge;

fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

/// Installs `kubectl` and `helm`, which the rest of this module needs. Records a skip where that is impossible.
pub fn has_tools() -> bool {
    conda_forge("kubectl-helm").is_some()
}

fn tool(name: &str) -> PathBuf {
    root().join("target/tools/kubectl-helm/bin").join(name)
}

/// The objects in a YAML file.
pub fn parse(yaml: &str) -> Vec<Value> {
    let objects: Vec<Value> = serde_saphyr::from_multiple(yaml).expect("YAML as kubectl and helm write it");
    objects.into_iter().filter(|object| !object.is_null()).collect()
}

fn output(command: &mut Command) -> String {
    let output = command.output().expect("the tool runs");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a folder");
    for entry in fs::read_dir(from).expect("a folder of the project") {
        let entry = entry.expect("an entry");
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), &target).expect("a copy");
        }
    }
}

/// A copy of the kustomize files, with a Secret as `secrets.sh` creates it, and room for a user's own overlay
/// next to it.
#[derive(Debug)]
pub struct Kustomize {
    folder: TempDir,
}

impl Default for Kustomize {
    fn default() -> Self {
        let kustomize = Self { folder: tempfile::tempdir().expect("a temporary folder") };
        for part in ["kustomize", "examples/kubernetes-chat"] {
            copy(
                &root().join("deploy").join(part),
                &kustomize.folder.path().join("carillon/deploy").join(part),
            );
        }
        // The developer may have created secrets.
        let _ = fs::remove_dir_all(kustomize.folder().join("base/secrets"));
        // Not directly: a child of another thread may still have the copy open for writing, and then Linux refuses to run it.
        output(Command::new("sh").arg(kustomize.folder().join("secrets.sh")));
        kustomize
    }
}

impl Kustomize {
    /// Where `deploy/kustomize` is.
    pub fn folder(&self) -> PathBuf {
        self.folder.path().join("carillon/deploy/kustomize")
    }

    /// The objects of an overlay.
    pub fn overlay(&self, name: &str) -> Vec<Value> {
        kustomize(&self.folder().join("overlays").join(name))
    }

    /// The objects of a user's own overlay, which is next to the repository and refers to it as
    /// `../carillon`.
    pub fn own(&self, kustomization: &str) -> Vec<Value> {
        let folder = self.folder.path().join("mine");
        fs::create_dir_all(&folder).expect("a folder");
        fs::write(folder.join("kustomization.yaml"), kustomization).expect("writes");
        kustomize(&folder)
    }

    /// Like [`own`](Self::own), with this workload as the only resource.
    pub fn application(&self, workload: &Value, mut kustomization: Value) -> Vec<Value> {
        let folder = self.folder.path().join("mine");
        fs::create_dir_all(&folder).expect("a folder");
        fs::write(folder.join("workload.yaml"), workload.to_string()).expect("writes");
        kustomization["resources"] = json!(["workload.yaml"]);
        self.own(&kustomization.to_string())
    }
}

fn kustomize(folder: &Path) -> Vec<Value> {
    parse(&output(Command::new(tool("kubectl")).arg("kustomize").arg(folder)))
}

/// The objects that the chart renders, with additional arguments for `helm template`.
pub fn helm(release: &str, args: &[&str]) -> Vec<Value> {
    let chart = root().join("deploy/helm/carillon");
    parse(&output(
        Command::new(tool("helm")).args(["template", "--skip-tests", release]).arg(chart).args(args),
    ))
}

/// The objects of a parent chart with this `Chart.yaml`, which has the chart as a dependency.
pub fn helm_parent(release: &str, chart_yaml: &str, args: &[&str]) -> Vec<Value> {
    let parent = tempfile::tempdir().expect("a temporary folder");
    copy(&root().join("deploy/helm/carillon"), &parent.path().join("charts/carillon"));
    fs::write(parent.path().join("Chart.yaml"), chart_yaml).expect("writes");
    parse(&output(
        Command::new(tool("helm")).args(["template", "--skip-tests", release]).arg(parent.path()).args(args),
    ))
}

/// The objects of an application's chart with one template, which depends on the sidecar's chart.
///
/// # Errors
///
/// Helm's message, if it rejects the values.
pub fn helm_application(template: &str, values: &Value) -> Result<Vec<Value>, String> {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path = folder.path();
    copy(&root().join("deploy/helm/carillon-sidecar"), &path.join("charts/carillon-sidecar"));
    let dependency = json!({"name": "carillon-sidecar", "version": env!("CARGO_PKG_VERSION")});
    let chart = json!({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]});
    fs::create_dir(path.join("templates")).expect("a folder");
    fs::write(path.join("templates/workload.yaml"), template).expect("writes");
    fs::write(path.join("Chart.yaml"), chart.to_string()).expect("writes");
    fs::write(path.join("values.yaml"), values.to_string()).expect("writes");
    let output = Command::new(tool("helm")).arg("template").arg(path).output().expect("helm runs");
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    if output.status.success() { Ok(parse(&stdout)) } else { Err(stderr.into()) }
}

/// The chart's error message if it rejects these arguments.
pub fn helm_refuses(args: &[&str]) -> Option<String> {
    helm_refused("carillon", args)
}

/// Like [`helm_refuses`], for a release with any name.
pub fn helm_refused(release: &str, args: &[&str]) -> Option<String> {
    let chart = root().join("deploy/helm/carillon");
    let output =
        Command::new(tool("helm")).args(["template", "--skip-tests", release]).arg(chart).args(args).output();
    let output = output.expect("helm runs");
    (!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).into_owned())
}
