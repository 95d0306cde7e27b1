//! The Helm chart renders the same objects as the kustomize base.

mod local;
mod policies;
mod sidecar;

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use carillon_cluster_tests::render::{Kustomize, has_tools, helm, helm_parent, helm_refused, helm_refuses};
use serde_json::{Value, json};

/// The values that correspond to the overlay three-zones.
const ZONES: &str = "spread.zones=DoNotSchedule,spread.hosts=DoNotSchedule,spread.zonesMin=3";

type Objects = BTreeMap<(String, String), Value>;

/// Objects by kind and name; where the same value can be written in two ways, one of them is chosen.
fn by_name(objects: Vec<Value>) -> Objects {
    let key = |object: &Value, field: &str| object[field].as_str().expect("a text").to_owned();
    let entry = |mut object: Value| {
        let (kind, name) = (key(&object, "kind"), key(&object["metadata"], "name"));
        if let Some(data) = object.get_mut("data").and_then(Value::as_object_mut) {
            for value in data.values_mut() {
                let text = value.as_str().expect("a text");
                *value = if kind == "Secret" { decoded(text) } else { without_comments(text) }.into();
            }
        }
        ((kind, name), object)
    };
    objects.into_iter().map(entry).collect()
}

/// Kustomize breaks lines of base64.
fn decoded(text: &str) -> String {
    let text: String = text.split_whitespace().collect();
    String::from_utf8(STANDARD.decode(text).expect("base64")).expect("text")
}

fn without_comments(text: &str) -> String {
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut lines: Vec<&str> = lines.collect();
    lines.sort_unstable();
    lines.join("\n")
}

/// A file of `deploy/`.
fn deployed(name: &str) -> String {
    let path = format!(concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/{}"), name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The examples of the install page that begin with this text.
fn yaml_in_the_readme(start: &str) -> Vec<String> {
    let readme = deployed("README.md");
    let blocks = readme.split("```yaml\n").skip(1).filter_map(|rest| rest.split("```").next());
    blocks.filter(|block| block.starts_with(start)).map(str::to_owned).collect()
}

/// The arguments that give the chart the secrets of the kustomize base.
fn secrets(kustomize: &Kustomize) -> String {
    let read = |name: &str| {
        let path = kustomize.folder().join("base/secrets").join(name);
        std::fs::read_to_string(path).expect("secrets.sh has made it")
    };
    format!(
        "secret.link=carillon-link,secret.password={},secret.appPassword={},secret.clusterSecret={},secret.adminToken={}",
        read("password"),
        read("app-password"),
        read("cluster-secret"),
        read("admin-token")
    )
}

/// An object of the chart, without the parts that only an upgrade with Helm needs.
fn as_of_kustomize(mut object: Value) -> Value {
    let remove_checksum = |metadata: &mut Value| {
        let annotations = metadata.as_object_mut().and_then(|metadata| metadata.remove("annotations"));
        assert!(annotations.is_some_and(|all| all.as_object().is_some_and(|all| all.len() == 1)));
    };
    if object["kind"] == "DaemonSet" {
        remove_checksum(&mut object["metadata"]);
    } else if object["kind"] == "StatefulSet" {
        remove_checksum(&mut object["metadata"]);
        remove_checksum(&mut object["spec"]["template"]["metadata"]);
        let secrets = &mut object["spec"]["template"]["spec"]["volumes"][1];
        let Value::Object(projected) = secrets["projected"].take() else { panic!("{secrets}") };
        let secret = json!({"secretName": projected["sources"][0]["secret"]["name"], "defaultMode": projected["defaultMode"]});
        *secrets = json!({"name": "secrets", "secret": secret});
    }
    serde_json::from_str(&object.to_string().replace("carillon-local.carillon.default", "carillon-local"))
        .expect("JSON")
}

/// Compares the output of kustomize and the chart, with the same secrets.
fn compare(render: impl FnOnce(&Kustomize) -> Vec<Value>, args: &[&str]) {
    if !has_tools() {
        return;
    }
    let kustomize = Kustomize::default();
    let given = secrets(&kustomize);
    // Kustomize can neither count hosts, nor name a class after its namespace.
    let args =
        [&["--set", &given, "--set", "spread.hosts=ScheduleAnyway,local.createPriorityClass=false"], args]
            .concat();
    let charts = helm("carillon", &[&args[..], &["--no-hooks"]].concat());
    let (mut ours, charts) =
        (by_name(render(&kustomize)), by_name(charts.into_iter().map(as_of_kustomize).collect()));
    ours.remove(&("Secret".to_owned(), "carillon-link".to_owned())).expect("the chart only names this one");
    assert_eq!(ours.keys().collect::<Vec<_>>(), charts.keys().collect::<Vec<_>>());
    for (name, object) in &mut ours {
        let labels = &mut object["metadata"]["labels"];
        labels["app.kubernetes.io/managed-by"] = "Helm".into();
        labels["helm.sh/chart"] = concat!("carillon-", env!("CARGO_PKG_VERSION")).into();
        if name.0 == "Secret" {
            object["metadata"]["annotations"]["helm.sh/resource-policy"] = "keep".into();
        }
        let show = |object: &Value| serde_json::to_string_pretty(object).expect("JSON");
        assert_eq!(show(object), show(&charts[name]), "{name:?} of kustomize, and of the chart");
    }
}

#[test]
fn the_chart_renders_what_the_kustomize_base_renders() {
    compare(|kustomize| kustomize.overlay("three"), &[]);
}

#[test]
fn the_chart_renders_what_the_overlay_for_three_zones_renders() {
    compare(|kustomize| kustomize.overlay("three-zones"), &["--set", ZONES]);
}

#[test]
fn the_chart_renders_what_the_overlay_without_volumes_renders() {
    compare(|kustomize| kustomize.overlay("in-memory"), &["--set", "storage.inMemory=true"]);
}

#[test]
fn the_chart_renders_what_all_components_together_render() {
    let tls = "tls.secret=carillon-tls,tls.issuer.name=carillon";
    let args = [
        "--set",
        ZONES,
        "--set",
        tls,
        "--set",
        "monitoring.enabled=true,discovery.enabled=true,spread.hostsMin=3,local.createPriorityClass=true",
    ];
    let components = ["local", "tls", "monitoring", "three-hosts", "three-zones", "discovery"]
        .map(|name| format!("../carillon/deploy/kustomize/components/{name}"));
    let own = json!({"resources": ["../carillon/deploy/kustomize/overlays/three"], "components": components})
        .to_string();
    compare(|kustomize| kustomize.own(&own), &args);
}

#[test]
fn the_overlays_in_the_readme_render() {
    if !has_tools() {
        return;
    }
    let overlays = yaml_in_the_readme("resources:");
    let kustomize = Kustomize::default();
    // With the lines for TLS.
    let complete = |text: &str| text.replace("  # - ", "  - ");
    let rendered = overlays.iter().map(|text| by_name(kustomize.own(&complete(text))));
    let [named, combined, chat] = &rendered.collect::<Vec<_>>()[..] else { panic!("three: {overlays:?}") };
    let find = |objects: &Objects, kind: &str| objects[&(kind.to_owned(), "carillon".to_owned())].clone();
    for set in [named, combined].map(|objects| find(objects, "StatefulSet")) {
        assert_eq!(
            set["spec"]["template"]["spec"]["containers"][0]["image"],
            concat!("registry.example/carillon:", env!("CARGO_PKG_VERSION"))
        );
        assert_eq!(set["metadata"]["namespace"], "app");
    }
    assert_eq!(find(combined, "StatefulSet")["spec"]["replicas"], 5);
    assert_eq!(find(combined, "Certificate")["spec"]["issuerRef"]["name"], "internal");
    assert_eq!(find(combined, "ServiceMonitor")["metadata"]["labels"]["release"], "prometheus");
    let clients = find(combined, "NetworkPolicy")["spec"]["ingress"][0]["from"].clone();
    assert_eq!(clients.as_array().map(Vec::len), Some(2), "{clients}");
    let chat = serde_json::to_string(&chat[&("Deployment".to_owned(), "chat".to_owned())]).expect("JSON");
    for part in [
        concat!("registry.example/carillon-chat:", env!("CARGO_PKG_VERSION")),
        concat!("registry.example/carillon:", env!("CARGO_PKG_VERSION")),
        "rediss://",
        "localhost",
    ] {
        assert!(chat.contains(part), "no {part} in {chat}");
    }
}

#[test]
fn the_charts_monitoring_files_equal_the_components() {
    for name in ["prometheusrule.yaml", "dashboard.json"] {
        let read = |folder: &str| deployed(&format!("{folder}/{name}"));
        let is_same = read("helm/carillon/monitoring") == read("kustomize/components/monitoring");
        assert!(is_same, "{name}: copy that of deploy/kustomize/components/monitoring into the chart");
    }
}

#[test]
fn alerts_of_the_chart_link_to_the_runbooks() {
    if !has_tools() {
        return;
    }
    let address = "https://git.example/carillon/blob/main";
    let objects = helm(
        "bells",
        &["--set", "monitoring.enabled=true", "--set", &format!("monitoring.runbooks={address}/")],
    );
    let mut objects = by_name(objects);
    let rule = objects.remove(&("PrometheusRule".into(), "bells".into())).expect("rules");
    let rules = rule["spec"]["groups"][0]["rules"].as_array().expect("rules");
    let runbooks = deployed("../docs/RUNBOOKS.md");
    let titles = runbooks.lines().filter_map(|line| line.trim_start_matches('#').strip_prefix(' '));
    let anchors: Vec<String> = titles.map(|title| title.to_lowercase().replace(' ', "-")).collect();
    assert!(rules.len() > 10, "{rules:?}");
    for rule in rules {
        let url = rule["annotations"]["runbook_url"].as_str().expect("a link");
        let anchor = url.strip_prefix(&format!("{address}/docs/RUNBOOKS.md#"));
        let anchor = anchor.unwrap_or_else(|| panic!("{url} is elsewhere"));
        assert!(anchors.iter().any(|one| one == anchor), "{url}: there is no such paragraph");
    }
    assert!(rule.to_string().contains("data-bells-.*"), "claims are called after the release");
}

#[test]
fn the_chart_accepts_all_settings_except_its_own() {
    if !has_tools() {
        return;
    }
    let schema: Value = serde_json::from_str(&deployed("helm/carillon/values.schema.json")).expect("JSON");
    let taken = schema["properties"]["settings"]["properties"].as_object().expect("settings");
    let sample = deployed("carillon.toml");
    let lines = sample.lines().filter_map(|line| line.strip_prefix('#')?.split_once(" = "));
    let all = lines.map(|(name, _)| name).filter(|name| !name.starts_with(' '));
    let objects = by_name(helm("carillon", &["--set", "tls.secret=tls,discovery.enabled=true"]));
    let find = |kind: &str| &objects[&(kind.to_owned(), "carillon".to_owned())];
    let file = find("ConfigMap")["data"]["carillon.toml"].as_str().expect("a text");
    let lines = file.lines().map(|line| line.split(' ').next().expect("a name").to_owned());
    let container = &find("StatefulSet")["spec"]["template"]["spec"]["containers"][0];
    let variables = container["env"].as_array().expect("variables").iter().map(|variable| {
        // POD_NAMESPACE is not a setting.
        let name = variable["name"].as_str().expect("a name");
        name.strip_prefix("CARILLON_").unwrap_or_default().to_lowercase().replace('_', "-")
    });
    let said: BTreeSet<String> = lines.chain(variables).collect();
    // These keys cannot be combined with the cluster secret.
    let unused = ["peer-ca-file", "peer-cert-file", "peer-cert-name", "peer-key-file"];
    let mut count = 0;
    for name in all {
        let is_said = said.contains(name) && name != "log-format";
        let is_left_out = is_said || unused.contains(&name);
        assert_eq!(taken.contains_key(name), !is_left_out, "{name}");
        count += 1;
    }
    assert!(taken.len() > 30 && count > taken.len(), "{count}");
}

#[test]
fn the_charts_settings_reach_the_file() {
    if !has_tools() {
        return;
    }
    let objects = helm("bells", &["--set", "settings.shards=2,settings.log-format=text"]);
    let map = by_name(objects).remove(&("ConfigMap".into(), "bells".into())).expect("named as the release");
    let text = map["data"]["carillon.toml"].as_str().expect("a text").to_owned();
    for line in ["shards = 2", "log-format = \"text\"", "peers = [\"bells-peers:7379\"]"] {
        assert!(text.contains(line), "no {line} in {text}");
    }
}

#[test]
fn only_settings_that_are_not_live_restart_the_nodes() {
    if !has_tools() {
        return;
    }
    let pod = |values| {
        by_name(helm("carillon", &["--set", values]))[&("StatefulSet".into(), "carillon".into())]["spec"]["template"].clone()
    };
    assert_eq!(pod("replicas=3"), pod("replicas=5,settings.log-level=debug"));
    assert_ne!(pod("replicas=3"), pod("settings.shards=2"));
}

#[test]
fn without_a_look_at_the_hosts_the_chart_requires_three() {
    if !has_tools() {
        return;
    }
    let rule = |values| {
        let set = &by_name(helm("carillon", &["--set", values]))[&("StatefulSet".into(), "carillon".into())];
        let hosts = &set["spec"]["template"]["spec"]["topologySpreadConstraints"][1];
        json!([hosts["whenUnsatisfiable"], hosts["minDomains"]])
    };
    assert_eq!(rule("replicas=3"), json!(["DoNotSchedule", 3]));
    for values in ["replicas=1,expect=1", "replicas=3,expect=1"] {
        assert_eq!(rule(values), json!(["ScheduleAnyway", null]));
    }
}

#[test]
fn the_chart_creates_a_secret_or_uses_an_existing_one() {
    if !has_tools() {
        return;
    }
    let made = by_name(helm("carillon", &["--set", "secret.previousClusterSecret=the-secret-of-last-year"]));
    let keys = &made[&("Secret".into(), "carillon".into())]["data"];
    assert!(keys["cluster-secret"].is_string());
    assert_eq!(keys["previous-cluster-secret"], "the-secret-of-last-year");
    let given = helm("carillon", &["--set", "secret.existing=ours"]);
    assert!(given.iter().all(|object| object["kind"] != "Secret"));
    let text = serde_json::to_string(&given).expect("JSON");
    assert!(text.contains(r#""secretName":"ours""#), "{text}");
}

#[test]
fn applications_and_prometheus_get_no_secret_of_operators() {
    if !has_tools() {
        return;
    }
    let objects =
        by_name(helm("carillon", &["--set", "monitoring.enabled=true,secret.previousAppPassword=old"]));
    let find = |kind: &str| &objects[&(kind.to_owned(), "carillon".to_owned())];
    assert_eq!(find("ServiceMonitor")["spec"]["endpoints"], json!([{"port": "admin", "interval": "15s"}]));
    let keys = &find("Secret")["data"];
    assert!(keys["app-password"].is_string() && keys["app-password"] != keys["password"]);
    assert_eq!(keys["previous-app-password"], "old");
    for example in ["README.md", "examples/kubernetes-chat/chat.yaml", "../docs/TUTORIAL.md"] {
        assert!(deployed(example).contains("key: app-password"), "{example}");
    }
}

/// A release that was installed with five nodes and scaled down no longer waits for five.
#[test]
fn the_chart_allows_scaling_below_the_initial_size() {
    if !has_tools() {
        return;
    }
    let scaled = ["--set", "replicas=3,expect=5"];
    assert!(helm_refuses(&scaled).is_some());
    let upgraded = by_name(helm("carillon", &[&scaled[..], &["--is-upgrade"]].concat()));
    assert_eq!(upgraded[&("StatefulSet".to_owned(), "carillon".to_owned())]["spec"]["replicas"], 3);
}

#[test]
fn the_charts_names_are_valid_service_names() {
    if !has_tools() {
        return;
    }
    assert!(by_name(helm("my.bells", &[])).contains_key(&("Service".into(), "my-bells".into())));
    let refused = helm_refused("1bell", &[]).expect("a Service's name begins with a letter");
    assert!(refused.contains("must start with a letter"), "{refused}");
}

#[test]
fn the_chart_is_a_conditional_dependency_with_its_own_names() {
    if !has_tools() {
        return;
    }
    let dependencies = ["a", "b"].map(|alias| {
        json!({"name": "carillon", "version": "*", "alias": alias, "condition": format!("{alias}.enabled")})
    });
    let parent =
        json!({"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": dependencies});
    for (values, expected) in [
        ("a.enabled=true,b.enabled=false", &["shop"][..]),
        ("a.nameOverride=carillon,b.fullnameOverride=bells", &["bells", "shop-carillon"]),
    ] {
        let objects = helm_parent("shop", &parent.to_string(), &["--set", values]);
        let (count, objects) = (objects.len(), by_name(objects));
        assert_eq!(objects.len(), count, "names collide with {values}");
        let sets = || objects.iter().filter(|((kind, _), _)| kind == "StatefulSet");
        assert_eq!(sets().map(|((_, name), _)| name).collect::<Vec<_>>(), expected);
        for ((_, name), set) in sets() {
            let selector = json!({"app.kubernetes.io/name": "carillon", "app.kubernetes.io/instance": name});
            assert_eq!(set["spec"]["selector"]["matchLabels"], selector);
        }
    }
}

#[test]
fn the_chart_sets_dashboard_ids_and_listen_addresses() {
    if !has_tools() {
        return;
    }
    let set = "monitoring.enabled=true,listen=[::],podSecurityContext.runAsUser=null";
    let objects = by_name(helm("bells", &["--set", set]));
    let text = serde_json::to_string(&objects[&("ConfigMap".to_owned(), "bells-dashboard".to_owned())]);
    assert!(text.expect("JSON").contains(r#"\"uid\": \"bells\""#));
    let file = &objects[&("ConfigMap".to_owned(), "bells".to_owned())]["data"]["carillon.toml"];
    assert!(file.as_str().expect("a text").contains("client-addr = \"[::]:6379\""), "{file}");
    let pod = &objects[&("StatefulSet".to_owned(), "bells".to_owned())]["spec"]["template"]["spec"];
    assert!(pod["securityContext"].get("runAsUser").is_none(), "{pod}");
}

#[test]
fn the_chart_takes_null_for_an_empty_value() {
    if has_tools() {
        let values =
            "settings.shards=2,podLabels=null,local.podLabels=null,secret.appPassword=null,tolerations=null";
        assert_eq!(helm_refuses(&["--set", values]), None);
    }
}

#[test]
fn the_chart_rejects_invalid_values() {
    if !has_tools() {
        return;
    }
    for (args, says) in [
        ("replicas=0", "minimum"),
        ("replica=3", "additional properties 'replica' not allowed"),
        ("drainMs=30000", "terminationGracePeriodSeconds must be at least"),
        ("fullnameOverride=Bells", "does not match pattern"),
        ("nameOverride=a-name-that-is-too-long-after-that-of-the-release", "more than 50 characters"),
        ("replicas=2", "replicas is below expect"),
        ("secret.clusterSecret=short", "does not match pattern"),
        ("secret.previousClusterSecret=short", "does not match pattern"),
        ("settings.shard=2", "additional properties 'shard' not allowed"),
        ("settings.drain-ms=2", "additional properties 'drain-ms' not allowed"),
        ("settings.shards=100", "64"),
        ("settings.outbox-bytes-max=much", "does not match pattern"),
        ("settings.log-format=xml", "value must be one of"),
        ("settings.outbox-bytes-max=5XB", "does not match pattern"),
        ("tls.issuer.name=ours", "tls.issuer needs tls.secret"),
        ("tls.secret=Foo_Bar", "does not match pattern"),
        ("secret.existing=ours,secret.password=new", "does not change the Secret of secret.existing"),
        ("spread.hostsMin=3", "only with spread.hosts"),
        ("spread.zonesMin=3", "only with spread.zones"),
        ("image.repository=registry.example/carillon:0.1.0", "image.repository has a tag"),
        ("networkPolicy.clients=null", "missing property 'clients'"),
        ("resources.limts.memory=1Gi", "additional properties 'limts' not allowed"),
        ("resources.limits.memory=1gb", "does not match pattern"),
        ("podAnnotations.a=1", "got number, want string"),
        ("extraVolumes[0].name=data", "not"),
    ] {
        let refused = helm_refuses(&["--set", args]).unwrap_or_else(|| panic!("{args} was taken"));
        assert!(refused.contains(says), "{args}: {refused}");
    }
}
