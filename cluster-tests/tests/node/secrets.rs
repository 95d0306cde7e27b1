//! Secrets in the wrong form, or in the wrong setting, appear in no output.

use std::{fs, process::Command};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use carillon_cluster_tests::{Authority, carillon_binary, free_addr, run};
use carillon_config::{Row, TABLE};

/// A piece of this length does not appear by chance.
const PIECE_CHARS: usize = 12;

/// A new private key and a new password, and files that let each setting come into use.
struct Secrets {
    authority: Authority,
    key: String,
    password: String,
}

impl Secrets {
    fn new() -> Self {
        let authority = Authority::new();
        let key = fs::read_to_string(authority.sign("own", &["carillon"]).1).expect("a key");
        let password =
            (0..3).map(|_| format!("{:06x}!", fastrand::u32(..1 << 24))).collect::<Vec<_>>().concat();
        Self { authority, key, password }
    }

    fn key_without_frame(&self) -> String {
        self.key.lines().filter(|line| !line.starts_with('-')).collect()
    }

    /// A bare password looks like a name or a typing error. It is one only where a file with a secret belongs.
    fn forms_for(&self, setting: &str) -> Vec<String> {
        let Self { key, password, .. } = self;
        let mut forms = vec![
            key.clone(),
            key.replace('\n', "\\n"),
            format!("\"{}\"", key.replace('\n', " ")),
            key.replace('\n', " ")[..150].to_owned(),
            key.replacen("-----\n", "", 1),
            self.key_without_frame(),
            STANDARD.encode(key),
            format!("redis://:{password}@127.0.0.1:x"),
            format!("redis+sentinel://127.0.0.1:x/name?sentinel_password={password}"),
            format!("127.0.0.1:x,password={password}"),
            format!("user default on >{password}"),
        ];
        if setting.ends_with("-file") || setting == "config" {
            forms.extend([password.clone(), format!("/{password}/{password}")]);
        }
        forms
    }

    /// Ends by itself: `check` only reads, and the sidecar cannot create its socket.
    fn command_for(&self, row: &Row) -> Command {
        let mut command = Command::new(carillon_binary());
        command.env_clear().current_dir(self.authority.path(""));
        let addr = free_addr();
        let variables = match row.name.split('-').next() {
            _ if !row.is_of_node() => format!(
                "TO=rediss://{addr} KEYS_AT=rediss://{addr} CLIENT_ADDR=127.0.0.1:0 CLIENT_UNIX=ca.pem/socket CA_FILE=ca.pem \
                 CERT_FILE=own.pem KEY_FILE=own.key KEYS_CA_FILE=ca.pem KEYS_CERT_FILE=own.pem KEYS_KEY_FILE=own.key"
            ),
            Some("tls") => format!(
                "TLS_ADDR={addr} TLS_CA_FILE=ca.pem TLS_CERT_FILE=own.pem TLS_KEY_FILE=own.key TLS_CLIENT_AUTH=required"
            ),
            Some("peer") => {
                format!("PEER_ADDR={addr} PEER_CA_FILE=ca.pem PEER_CERT_FILE=own.pem PEER_KEY_FILE=own.key")
            }
            Some("cluster") => format!("PEER_ADDR={addr}"),
            _ => "PASSWORD_FILE=own.pem".to_owned(),
        };
        for (name, value) in variables.split(' ').filter_map(|pair| pair.split_once('=')) {
            command.env(format!("CARILLON_{name}"), value);
        }
        command.env_remove(row.variable).arg(if row.is_of_node() { "check" } else { "sidecar" });
        command
    }

    fn assert_absent(&self, command: &mut Command) {
        let ended = command.output().expect("it runs");
        let printed = String::from_utf8_lossy(&[ended.stdout, ended.stderr].concat()).into_owned();
        for secret in [self.key_without_frame(), STANDARD.encode(&self.key), self.password.clone()] {
            for piece in secret.as_bytes().as_chunks::<PIECE_CHARS>().0 {
                let (text, numbers) = (String::from_utf8_lossy(piece), format!("{piece:?}"));
                let has_piece =
                    printed.contains(&*text) || printed.contains(numbers.trim_matches(['[', ']']));
                assert!(!has_piece, "{command:?} prints {text}: {printed}");
            }
        }
    }
}

#[test]
fn no_setting_prints_a_misplaced_secret() {
    try_each_setting(2);
}

#[test]
#[ignore = "starts thousands of processes"]
fn no_setting_prints_a_misplaced_secret_of_any_form() {
    try_each_setting(usize::MAX);
}

/// With this many random forms; the key of the client port gets all.
fn try_each_setting(count: usize) {
    let secrets = Secrets::new();
    for row in TABLE {
        let mut forms = secrets.forms_for(row.name);
        fastrand::shuffle(&mut forms);
        for form in forms.into_iter().take(if row.name == "tls-key-file" { usize::MAX } else { count }) {
            let (is_file, command) = (row.name.ends_with("-file"), || secrets.command_for(row));
            let in_file = |text: &str| {
                fs::write(secrets.authority.path("given"), text).expect("writes");
                "given"
            };
            secrets.assert_absent(command().env(row.variable, &form));
            if fastrand::bool() {
                secrets.assert_absent(command().args([&format!("--{}", row.name), &form]));
            } else {
                secrets.assert_absent(
                    command().args(["--config", in_file(&format!("{} = {form:?}", row.name))]),
                );
            }
            if is_file {
                secrets.assert_absent(command().env(row.variable.trim_end_matches("_FILE"), &form));
                secrets.assert_absent(command().env(row.variable, in_file(&form)));
            }
        }
    }
}

#[test]
fn no_command_prints_a_misplaced_secret() {
    let (secrets, addr) = (Secrets::new(), free_addr());
    for (line, setting) in [
        ("check".to_owned(), "config"),
        (format!("status --admin-addr {addr}"), "admin-token-file"),
        (format!("pub --server {addr} a b"), "ca-file"),
        (format!("bridge --from {addr} --to {addr}"), "ca-file"),
        (format!("bridge --from {addr} --to {addr}"), "log-level"),
        ("status".to_owned(), "admin-addr"),
    ] {
        for form in secrets.forms_for(setting) {
            let mut command = Command::new(carillon_binary());
            secrets
                .assert_absent(command.env_clear().args(line.split(' ')).arg(format!("--{setting}={form}")));
        }
    }
}

#[test]
fn a_key_and_its_chain_can_be_on_one_line() {
    let Secrets { authority, key, .. } = Secrets::new();
    let chain =
        ["own.pem", "ca.pem"].map(|name| fs::read_to_string(authority.path(name)).expect("reads")).concat();
    let check = |variables: &[(&str, &str)]| run(&["check", "--tls-addr", "127.0.0.1:0"], variables, b"");
    let pasted = check(&[("CARILLON_TLS_CERT", &chain), ("CARILLON_TLS_KEY_FILE", &key)]);
    assert!(pasted.errors.contains("put its contents into CARILLON_TLS_KEY"), "{pasted:?}");
    for (line_end, quote) in [("\\n", ""), ("\\r\\n", "\""), (" ", "'"), ("", "")] {
        let [chain, key] = [&chain, &key].map(|pem| format!("{quote}{}{quote}", pem.replace('\n', line_end)));
        let ended = check(&[("CARILLON_TLS_CERT", &chain), ("CARILLON_TLS_KEY", &key)]);
        assert_eq!(ended.code, Some(0), "{line_end}: {ended:?}");
    }
}
