//! Every kind of file in the forms in which people save it: the same result as the clean file, or a message that names the cause.

use std::{fs, path::Path};

use carillon_cluster_tests::{Authority, Cluster, ClusterSettings, Running, Wire, free_addr, run};
use carillon_proto::resp::Value;

type Form = fn(&str) -> Vec<u8>;

const MARKED: Form = |text| format!("\u{feff}{text}").into();
const POWERSHELL: Form = |text| utf16(&format!("\u{feff}{text}").replace('\n', "\r\n"), u16::to_le_bytes);
const WINDOWS_1252: Form = |text| text.chars().map(|letter| letter as u8).collect();

/// Forms that change nothing.
const FORMS: [(&str, Form); 9] = [
    ("byte-order mark", MARKED),
    ("UTF-16 of PowerShell", POWERSHELL),
    ("UTF-16, big-endian", |text| utf16(&format!("\u{feff}{text}"), u16::to_be_bytes)),
    ("UTF-16 without a mark", |text| utf16(text, u16::to_le_bytes)),
    ("CRLF", |text| text.replace('\n', "\r\n").into()),
    ("tabs", |text| format!("\t{}", text.replace('\n', "\t\n\t")).into()),
    ("spaces at the end", |text| text.replace('\n', "  \n").into()),
    ("empty lines", |text| format!("\n{}", text.replace('\n', "\n\n")).into()),
    ("no end of line", |text| text.trim_end().into()),
];

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

/// Returns the path.
fn save(path: &Path, text: &str, form: Form) -> String {
    fs::write(path, form(text)).expect("writes");
    path.display().to_string()
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).expect("reads")
}

/// A node with these flags, a client of it, and its log so far.
fn serve(folder: &Path, flags: &[&str]) -> (Running, Wire, String) {
    let addr = free_addr();
    let (client, data) = (addr.to_string(), folder.join(addr.port().to_string()).display().to_string());
    let own = ["serve", "--client-addr", &client, "--admin-addr", "127.0.0.1:0", "--data-dir", &data];
    let mut node = Running::start(&[&own, flags].concat());
    let log = node.errors_until(&["ready for clients"]);
    (node, Wire::connect(addr), log)
}

fn ok() -> Value {
    Value::Simple("OK".to_owned())
}

#[test]
fn all_forms_of_all_files_give_the_same_node() {
    let (authority, other) = (Authority::new(), Authority::new());
    let (cert, key) = authority.sign("node", &["localhost", "carillon"]);
    let ca = read(&authority.path("ca.pem"));
    for (name, form) in FORMS {
        eprintln!("{name}");
        let saved = |file: &str, text: &str| save(&other.path(file), text, form);
        // The first block of both is the one that matters.
        let chain = saved("chain", &(read(&cert) + &ca));
        let bundle = saved("bundle", &(ca.clone() + &read(&other.path("ca.pem"))));
        let (key, token, tls) = (saved("key", &read(&key)), saved("token", "a-token\n"), free_addr());
        let settings = [
            ("password-file", saved("password", "grün\n")),
            ("acl-file", saved("users", "user ann ON >weiß +@ALL\n# A comment.\n")),
            ("admin-token-file", token.clone()),
            ("tls-addr", tls.to_string()),
            ("tls-cert-file", chain.clone()),
            ("tls-key-file", key.clone()),
            ("peer-cert-file", chain),
            ("peer-key-file", key),
            ("peer-ca-file", bundle.clone()),
        ];
        let config = settings.map(|(setting, value)| format!("{setting} = '{value}'\n")).concat();
        let mut cluster = Cluster::prepare(ClusterSettings { has_secret: true, ..ClusterSettings::of(1) });
        let node = &mut cluster.nodes[0];
        node.remove_flag("--cluster-secret-file");
        node.add_flag("--config", &saved("carillon.toml", &config));
        node.start();
        let (addr, admin) = (node.client, node.admin.to_string());
        let mut client = cluster.wait("it serves", || Wire::try_connect(addr).ok());
        assert_eq!(client.ask(&["auth", "grün"]), ok());
        assert_eq!(client.ask(&["auth", "ann", "weiß"]), ok());
        for wrong in ["", " ", "\t", "\u{feff}"] {
            assert_ne!(client.ask(&["auth", wrong]), ok());
        }
        let server = format!("rediss://localhost:{}", tls.port());
        let clean = save(&other.path("clean"), "a-token", |text| text.into());
        for command in [
            &["pub", "--server", &server, "--ca-file", &bundle, "--password", "grün", "news", "hello"][..],
            &["status", "--admin-addr", &admin, "--admin-token-file", &token],
            &["status", "--admin-addr", &admin, "--admin-token-file", &clean],
        ] {
            let ended = run(command, &[], b"");
            assert_eq!(ended.code, Some(0), "{command:?}: {}", ended.errors);
        }
    }
}

#[test]
fn an_application_may_send_the_password_as_it_was_saved() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = save(&folder.path().join("password"), "secret \n", MARKED);
    let (_node, mut client, _) = serve(folder.path(), &["--password-file", &file]);
    assert_eq!(client.ask(&["auth", "\u{feff}secret "]), ok());
}

#[test]
fn a_file_that_cannot_be_used_is_refused_with_the_cause() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    for (flag, text, cause) in [
        ("--config", "shards = 1\n# grün\n", ":2: this line is not UTF-8"),
        ("--config", "# Redis\nbind 127.0.0.1\nport 6379\n", "looks like a redis.conf"),
        ("--config", "SHARDS = 1\n", "did you mean 'shards'?"),
        ("--acl-file", "USER ann on\n", "must start with 'user'"),
        ("--password-file", " \r\n", "is empty"),
    ] {
        let ended = run(&["check", flag, &save(&folder.path().join("file"), text, WINDOWS_1252)], &[], b"");
        assert!(ended.code == Some(64) && ended.errors.contains(cause), "{text:?}: {ended:?}");
    }
}

#[test]
fn an_invisible_character_is_named_with_its_place() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    for (flag, text, cause) in [
        ("--config", "shards\u{a0}= 1", "column 7 has a no-break space (U+00A0); replace"),
        ("--config", "shards =\u{a0}1", "column 9 has a no-break space"),
        ("--config", "name = 'a'\n\u{a0}\n", "column 1 has a no-break space"),
        ("--config", "shards = 1\u{200b}", "column 11 has an invisible character"),
        ("--acl-file", " user ann on\u{a0}>secret", "line 1: column 13 has a no-break space"),
    ] {
        let file = save(&folder.path().join("file"), text, MARKED);
        let errors = run(&["check", flag, &file], &[], b"").errors;
        assert!(errors.contains(&file) && errors.contains(cause) && !errors.contains("secret"), "{errors}");
    }
}

#[test]
fn a_secret_whose_bytes_differ_from_its_text_is_reported() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path = folder.path().join("file");
    for (flag, text) in [("--password-file", "grün"), ("--acl-file", "user ann on >grün")] {
        let (.., log) = serve(folder.path(), &[flag, &save(&path, text, WINDOWS_1252)]);
        assert!(log.contains("is not UTF-8"), "{log}");
    }
    for form in [MARKED, POWERSHELL] {
        let mut cluster = Cluster::prepare(ClusterSettings { has_secret: true, ..ClusterSettings::of(1) });
        let secret = cluster.folder().join("secret");
        save(&secret, &read(&secret), form);
        cluster.start();
        assert!(cluster.nodes[0].log().contains("is UTF-16 or has a byte-order mark"));
    }
}

/// A node on loopback then accepted everybody.
#[test]
fn an_acl_file_that_becomes_empty_changes_nothing() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = save(&folder.path().join("users"), "user default on >secret +@all\n", MARKED);
    let (mut node, mut client, _) = serve(folder.path(), &["--acl-file", &file]);
    fs::write(file, "").expect("writes");
    node.errors_until(&["has no users"]);
    assert_ne!(client.ask(&["auth", "default", "wrong"]), ok());
    assert_eq!(client.ask(&["auth", "secret"]), ok());
}
