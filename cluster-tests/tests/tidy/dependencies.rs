//! The licences, sources and versions of all dependencies, and the Rust that they need. These tests need only cargo.
//! With micromamba, `./test.sh lint` also runs cargo-deny.

use std::{
    collections::{HashMap, HashSet},
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::Value;
use spdx::{Expression, LicenseItem};

/// Where dependencies may come from.
const REGISTRY: &str = "registry+https://github.com/rust-lang/crates.io-index";

/// Text fields of an object.
fn text<'a>(value: &'a Value, field: &str) -> &'a str {
    value[field].as_str().unwrap_or_default()
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// All packages that the workspace uses, and what each of them depends on.
fn metadata() -> Value {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--format-version", "1", "--locked"])
        .current_dir(root())
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("cargo prints JSON")
}

#[test]
fn dependencies_have_allowed_licences_and_sources() {
    let deny = fs::read_to_string(root().join("deny.toml")).expect("deny.toml is there");
    let allowed = deny.lines().find_map(|line| line.strip_prefix("allow = ")).expect("a list of licences");
    let allowed: Vec<&str> = allowed.split('"').skip(1).step_by(2).collect();
    let is_allowed = |item: &LicenseItem| allowed.contains(&item.to_string().as_str());

    let metadata = metadata();
    let packages = metadata["packages"].as_array().expect("a list of packages");
    let mut wrong = Vec::new();
    for package in packages {
        let (name, source) = (text(package, "name"), text(package, "source"));
        if source.is_empty() {
            let dependencies = package["dependencies"].as_array().into_iter().flatten();
            let any = dependencies.filter(|one| text(one, "req") == "*" && one["path"].is_null());
            wrong.extend(any.map(|one| format!("{name}: any version of {}", text(one, "name"))));
            continue;
        }
        if source != REGISTRY {
            wrong.push(format!("{name} comes from {source}"));
        }
        // Older packages separate alternatives with a slash.
        let licence = text(package, "license").replace('/', " OR ");
        match Expression::parse(&licence) {
            Ok(expression) if expression.evaluate(|needed| is_allowed(&needed.license)) => {}
            _ => wrong.push(format!("{name} has the licence '{licence}'")),
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(packages.len() > 100, "only {} packages were found", packages.len());
}

/// Clippy checks that our own code needs no newer standard library than `rust-version` in `Cargo.toml` promises.
#[test]
fn dependencies_support_the_oldest_rust_that_is_promised() {
    let metadata = metadata();
    let list = |value: &'static str, of: &Value| of[value].as_array().expect("a list").clone();
    let id = |value: &Value| value.as_str().expect("an id").to_owned();
    let oldest_rust: HashMap<String, Vec<u32>> = list("packages", &metadata)
        .iter()
        .map(|package| {
            let version = text(package, "rust_version").split('.').map_while(|number| number.parse().ok());
            (id(&package["id"]), version.take(2).collect())
        })
        .collect();
    let dependencies: HashMap<String, Vec<String>> = list("nodes", &metadata["resolve"])
        .iter()
        .map(|node| (id(&node["id"]), list("dependencies", node).iter().map(id).collect()))
        .collect();
    for member in list("workspace_members", &metadata).iter().map(id) {
        let (mut seen, mut next) = (HashSet::new(), vec![&member]);
        while let Some(package) = next.pop() {
            if seen.insert(package) {
                let (needed, promised) = (&oldest_rust[package], &oldest_rust[&member]);
                assert!(
                    needed <= promised,
                    "{member} promises Rust {promised:?}, and {package} needs {needed:?}"
                );
                next.extend(&dependencies[package]);
            }
        }
    }
}
