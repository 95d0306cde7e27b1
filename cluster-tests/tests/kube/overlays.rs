//! Overlays that depend on other projects' operators. The tests take the role of those operators.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    process::Command,
    sync::Arc,
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use carillon_cluster_tests::{command, http};
use carillon_proto::resp;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    pki_types::{CertificateDer, ServerName},
};
use serde_json::{Value, json};

use crate::{
    namespace::{wait, wait_until},
    program::Program,
    stage::{NAME, PORT, Stage},
};

/// How long a client waits for a reply.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);

/// Removes and returns the object of one kind.
fn take(objects: &mut Vec<Value>, kind: &str) -> Value {
    objects.remove(objects.iter().position(|object| object["kind"] == kind).expect(kind))
}

/// cert-manager with its own issuer.
pub(crate) struct Certifier {
    issuer: Issuer<'static, KeyPair>,
    ca: String,
    root: CertificateDer<'static>,
    request: Value,
}

impl Certifier {
    /// `request` is the Certificate.
    pub(crate) fn new(request: Value) -> Self {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new(Vec::new()).expect("parameters");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        // OpenSSL treats a certificate whose issuer has the same name as self-signed.
        params.distinguished_name.push(DnType::CommonName, "an authority");
        let own = params.self_signed(&key).expect("a certificate");
        Self { ca: own.pem(), root: own.der().clone(), issuer: Issuer::new(params, key), request }
    }

    /// Issues a new certificate: the Secret, and the certificate in it.
    pub(crate) fn issue(&self) -> (Value, Vec<u8>) {
        let names = self.request["spec"]["dnsNames"].as_array().expect("names").iter();
        let names: Vec<String> = names.map(|name| name.as_str().expect("a name").to_owned()).collect();
        let key = KeyPair::generate().expect("a key");
        let params = CertificateParams::new(names).expect("parameters");
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate");
        let secret = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "type": "kubernetes.io/tls",
            "metadata": {"name": self.request["spec"]["secretName"]},
            "data": {
                "tls.crt": STANDARD.encode(certificate.pem()),
                "tls.key": STANDARD.encode(key.serialize_pem()),
                "ca.crt": STANDARD.encode(&self.ca),
            },
        });
        (secret, certificate.der().to_vec())
    }
}

/// The overlay `tls`, with the first certificate of this issuer.
pub(crate) fn tls_stage() -> (Stage, Certifier, Vec<u8>) {
    let stage = Stage::with_volumes(3);
    let (certifier, first) = stage.apply("tls", |objects| {
        let certifier = Certifier::new(take(objects, "Certificate"));
        let (secret, certificate) = certifier.issue();
        objects.insert(0, secret);
        (certifier, certificate)
    });
    stage.wait_for_rollout();
    (stage, certifier, first)
}

/// A TLS client.
struct Client(StreamOwned<ClientConnection, TcpStream>);

impl Client {
    #[allow(deprecated, reason = "ring has no post-quantum key exchange, but builds everywhere")]
    fn connect(addr: SocketAddr, root: &CertificateDer<'static>, name: &'static str) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add(root.clone()).expect("an authority");
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_root_certificates(roots)
            .with_no_client_auth();
        let socket = TcpStream::connect_timeout(&addr, ANSWER_TIME_MAX).expect("it accepts");
        socket.set_read_timeout(Some(ANSWER_TIME_MAX)).expect("a time limit");
        let name = ServerName::try_from(name).expect("a name");
        let session = ClientConnection::new(Arc::new(config), name).expect("settings");
        Self(StreamOwned::new(session, socket))
    }

    fn expect(&mut self, request: &[&str], answer: &str) {
        self.0.write_all(&command(request)).expect("is sent");
        self.receive(answer);
    }

    fn receive(&mut self, wanted: &str) {
        let mut told = vec![0; wanted.len()];
        self.0.read_exact(&mut told).expect("an answer");
        assert_eq!(String::from_utf8_lossy(&told), wanted);
    }

    /// The certificate that the node presented.
    fn certificate(&self) -> Vec<u8> {
        self.0.conn.peer_certificates().expect("after the handshake")[0].to_vec()
    }
}

#[test]
#[ignore = "./test.sh release runs it"]
fn clients_use_tls_and_a_renewed_certificate_needs_no_restart() {
    let (stage, certifier, first) = tls_stage();
    let (service, password) = (stage.service(), stage.secret("password"));
    let connect = |addr, name| {
        let mut client = Client::connect(addr, &certifier.root, name);
        client.expect(&["auth", &password], "+OK\r\n");
        client
    };
    let mut subscriber = connect(service, "carillon");
    assert_eq!(subscriber.certificate(), first);
    subscriber.expect(&["subscribe", "c"], "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n");
    let mut publisher = connect(service, "carillon.default.svc");
    publisher.expect(&["publish", "c", "1"], ":1\r\n");
    subscriber.receive("*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\n1\r\n");

    let (secret, renewed) = certifier.issue();
    stage.kube.apply(&[secret]);
    stage.kube.touch("pods");
    for pod in stage.pods() {
        wait_until("it shows the new certificate", || {
            connect(pod.addr(PORT), "carillon").certificate() == renewed
        });
    }
    publisher.expect(&["publish", "c", "2"], ":1\r\n");
    subscriber.receive("*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\n2\r\n");
    stage.finish(0);
}

/// Prometheus with the configuration that its operator would generate; killed when dropped.
struct Prometheus {
    _program: Program,
    _folder: tempfile::TempDir,
}

impl Prometheus {
    /// Applies a `ServiceMonitor` and a `PrometheusRule`.
    fn start(stage: &Stage, monitor: &Value, rule: &Value) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let write = |name: &str, text: String| fs::write(folder.path().join(name), text).expect("writes");
        let [endpoint] = &monitor["spec"]["endpoints"].as_array().expect("endpoints")[..] else {
            panic!("one endpoint is followed here")
        };
        // The selected Services, their ports with the given name, and all pods behind them.
        let wanted = monitor["spec"]["selector"]["matchLabels"].as_object().expect("labels");
        let services = stage.kube.get("services");
        let mut targets = Vec::new();
        for service in services["items"].as_array().expect("Services") {
            let labels = &service["metadata"]["labels"];
            let ports = service["spec"]["ports"].as_array().expect("ports");
            if wanted.iter().any(|(name, value)| labels[name] != *value) {
                continue;
            }
            let job = monitor["spec"]["jobLabel"].as_str().expect("a label");
            for port in ports.iter().filter(|port| port["name"] == endpoint["port"]) {
                targets.extend(stage.pods().iter().map(|pod| {
                    json!({
                        "targets": [format!("{}:{}", pod.addr(PORT).ip(), port["port"])],
                        "labels": {"job": labels[job], "namespace": stage.kube.name, "pod": pod.name()},
                    })
                }));
            }
        }
        assert_eq!(targets.len(), 3, "{targets:?}");
        assert!(endpoint["authorization"].is_null(), "Prometheus gets no token");
        write("rules.json", rule["spec"].to_string());
        let config = json!({
            // The interval in the ServiceMonitor is 15 seconds.
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": ["rules.json"],
            "scrape_configs": [{
                "job_name": "operator",
                "static_configs": targets,
            }],
        });
        write("prometheus.json", config.to_string());
        let mut command = Command::new("prometheus");
        command
            .current_dir(folder.path())
            .args(["--config.file=prometheus.json", "--storage.tsdb.path=data"]);
        command.args(["--web.listen-address=127.0.0.1:9090", "--log.level=error"]);
        Self { _program: Program::start(&mut command), _folder: folder }
    }
}

/// Sends a query to Prometheus.
fn ask(path: &str) -> Option<Value> {
    let (_, body) = http::get_with(SocketAddr::from(([127, 0, 0, 1], 9090)), path, None, ANSWER_TIME_MAX)?;
    serde_json::from_str::<Value>(&body).ok().filter(|answer| answer["status"] == "success")
}

#[test]
#[ignore = "./test.sh release runs it"]
fn the_monitoring_overlay_scrapes_all_nodes_and_its_alerts_work() {
    let stage = Stage::with_volumes(3);
    let [monitor, rule, _] = stage.apply("monitoring", |objects| {
        ["ServiceMonitor", "PrometheusRule", "PodMonitor"].map(|kind| take(objects, kind))
    });
    stage.wait_for_rollout();
    let _prometheus = Prometheus::start(&stage, &monitor, &rule);
    let count = |query: &str| {
        let answer = ask(&format!("/api/v1/query?query={query}"))?;
        answer["data"]["result"][0]["value"][1].as_str()?.parse::<u64>().ok()
    };
    wait("all three are scraped and in the view", || {
        (count("sum(up%7Bjob%3D%22carillon%22%7D)")? == 3 && count("sum(carillon_in_view)")? == 3)
            .then_some(())
    });
    let rules = ask("/api/v1/rules").expect("answers");
    let rules = rules["data"]["groups"][0]["rules"].as_array().expect("rules").clone();
    assert_eq!(rules.len(), rule["spec"]["groups"][0]["rules"].as_array().expect("rules").len());

    // A deleted pod makes the alert about unreachable nodes pending.
    let alert = |name: &str| {
        let alerts = ask("/api/v1/alerts")?;
        let alerts = alerts["data"]["alerts"].as_array()?.clone();
        alerts.into_iter().find(|alert| alert["labels"]["alertname"] == name)
    };
    stage.kube.without_new_pods(|| {
        stage.kube.kill(&[stage.pod(2)]);
        let down = wait("an alert is pending", || alert("CarillonNodeDown"));
        assert_eq!(down["labels"]["pod"], "carillon-2");
        wait("so is the one that nobody more may be lost", || alert("CarillonNoSpareNode"));
        assert!(alert("CarillonNoMajority").is_none());
    });
}

/// The port for Sentinel clients.
const SENTINEL_PORT: u16 = 26_379;

#[test]
#[ignore = "./test.sh release runs it"]
fn sentinel_and_cluster_clients_are_sent_to_the_service() {
    let stage = Stage::install("discovery");
    let connect = |port| stage.connect(stage.kube.service(NAME, port));
    let asked = connect(SENTINEL_PORT).ask(&["sentinel", "get-master-addr-by-name", "mymaster"]);
    let text = |text: &str| resp::Value::Bulk(text.into());
    assert_eq!(
        asked,
        resp::Value::Array(vec![text(&format!("carillon.{}.svc", stage.kube.name)), text("6379")])
    );
    let slots = format!("{:?}", connect(PORT).ask(&["cluster", "slots"]));
    assert!(slots.contains("Integer(6379)"), "{slots}");
    stage.finish(0);
}
