//! Certificates as the usual commands of OpenSSL make them.

use std::{fs, process::Command};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use carillon_cluster_tests::{Authority, Running, Server, free_addr, run};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use tempfile::NamedTempFile;

fn path(file: &NamedTempFile) -> &str {
    file.path().to_str().expect("UTF-8")
}

/// A file with a key and its self-signed certificate, which is marked as an authority.
fn self_signed(more: &str) -> NamedTempFile {
    openssl(&format!("req -x509 -nodes -newkey ed25519 -subj /CN=localhost -keyout - {more}"))
}

/// A file with the output of a command.
fn openssl(line: &str) -> NamedTempFile {
    let file = NamedTempFile::new().expect("a temporary file");
    let made = Command::new("openssl").args(line.split_whitespace()).output().expect("openssl is installed");
    assert!(made.status.success(), "{made:?}");
    fs::write(&file, made.stdout).expect("writes");
    file
}

fn expired() -> NamedTempFile {
    let (file, key) =
        (NamedTempFile::new().expect("a temporary file"), rcgen::KeyPair::generate().expect("a key"));
    let mut params = rcgen::CertificateParams::new(["localhost".to_owned()]).expect("parameters");
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    params.not_after = rcgen::date_time_ymd(2001, 1, 1);
    fs::write(&file, params.self_signed(&key).expect("signs").pem() + &key.serialize_pem()).expect("writes");
    file
}

/// A Redis with this certificate, and its URL.
fn redis(cert: &str, key: &str) -> (Server, String) {
    let port = free_addr().port().to_string();
    let flags =
        ["--tls-port", &port, "--tls-cert-file", cert, "--tls-key-file", key, "--tls-auth-clients", "no"];
    let server = Server::redis_with(&flags);
    carillon_cluster_tests::Wire::connect(server.addr).say("ping");
    (server, format!("rediss://localhost:{port}"))
}

const NAMED: &str = "-addext subjectAltName=DNS:localhost";

#[test]
fn the_bridge_trusts_a_self_signed_certificate_in_its_file() {
    let (own, node) = (self_signed(NAMED), Server::carillon(&[]));
    let (_redis, url) = redis(path(&own), path(&own));
    let mut bridge =
        Running::start(&["bridge", "--from", &url, "--to", &node.addr.to_string(), "--ca-file", path(&own)]);
    let log = bridge.errors_until(&["from"]);
    assert!(log.contains("connected") && !log.contains("TLS"), "{log}");
}

#[test]
fn a_self_signed_certificate_needs_trust_name_and_date() {
    let [own, other, nameless] = [NAMED, NAMED, ""].map(self_signed);
    let expired = expired();
    for (shown, trusted, cause) in [
        (&other, &own, &*format!("is not in {}", path(&own))),
        (&nameless, &nameless, NAMED),
        (&expired, &expired, "expired"),
    ] {
        let (_redis, url) = redis(path(shown), path(shown));
        let ended = run(&["pub", "--server", &url, "--ca-file", path(trusted), "a", "b"], &[], b"");
        assert!(ended.code == Some(1) && ended.errors.contains(cause), "{ended:?}");
    }
}

#[test]
fn a_version_1_certificate_is_named_with_the_cure() {
    let authority = Authority::new();
    let (cert, key) = authority.sign("own", &["localhost", "carillon"]);
    // Newer versions of OpenSSL no longer make one. Remove the field of the version, and shorten the two sequences around it.
    let mut der = CertificateDer::from_pem_file(&cert).expect("reads").to_vec();
    assert_eq!(der.drain(8..13).as_slice(), [0xa0, 3, 2, 1, 2]);
    for at in [2, 6] {
        let length = u16::from_be_bytes([der[at], der[at + 1]]) - 5;
        der[at..at + 2].copy_from_slice(&length.to_be_bytes());
    }
    let pem =
        format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", BASE64_STANDARD.encode(der));
    fs::write(&cert, pem).expect("writes");

    let [cert, key, ca] = [cert, key, authority.path("ca.pem")].map(|path| path.display().to_string());
    let ((_redis, url), addr) = (redis(&cert, &key), free_addr());
    for (line, place) in [
        (format!("check --tls-addr {addr} --tls-cert-file {cert} --tls-key-file {key}"), &*cert),
        (
            format!(
                "check --peer-addr {addr} --peer-ca-file {ca} --peer-cert-file {cert} --peer-key-file {key}"
            ),
            &cert,
        ),
        (format!("redis-cli -u {url} --cacert {ca} --cert {cert} --key {key} ping"), &cert),
        (format!("pub --server {url} --ca-file {ca} a b"), "localhost"),
    ] {
        let errors = run(&line.split(' ').collect::<Vec<_>>(), &[], b"").errors;
        assert!(
            [place, "version 1", "-extfile"].iter().all(|word| errors.contains(word)),
            "{line}: {errors}"
        );
    }
}

#[test]
fn an_unusable_key_or_chain_is_named_with_the_cure() {
    let authority = Authority::new();
    let (cert, key) = authority.sign("own", &["localhost", "carillon"]);
    let [cert, key, ca, reversed] = [cert, key, authority.path("ca.pem"), authority.path("reversed.pem")]
        .map(|path| path.display().to_string());
    fs::write(&reversed, [&ca, &cert].map(|file| fs::read(file).expect("reads")).concat()).expect("writes");
    let locked = openssl(&format!("pkey -in {key} -aes256 -passout pass:hush"));
    let locked_as_before = openssl("genrsa -traditional -aes256 -passout pass:hush 2048");
    let p521 = openssl("ecparam -genkey -name secp521r1");

    let (addr, p521_ca) = (free_addr(), openssl(&format!("req -x509 -subj /CN=ca -key {}", path(&p521))));
    let line = format!(
        "check --peer-addr {addr} --peer-ca-file {} --peer-cert-file {cert} --peer-key-file {key}",
        path(&p521_ca)
    );
    let errors = run(&line.split(' ').collect::<Vec<_>>(), &[], b"").errors;
    assert!(errors.contains("the authority has a key with P-521"), "{errors}");

    for (cert, key, blamed, cure) in [
        (&cert, path(&locked), path(&locked), "has a passphrase; remove it"),
        (&cert, path(&locked_as_before), path(&locked_as_before), "has a passphrase; remove it"),
        (&cert, path(&p521), path(&p521), "P-521; issue the certificate"),
        (&reversed, &key, &reversed, "certificate 2 of 2; put that one first"),
    ] {
        for line in [
            format!("check --tls-addr {addr} --tls-cert-file {cert} --tls-key-file {key}"),
            format!(
                "check --peer-addr {addr} --peer-ca-file {ca} --peer-cert-file {cert} --peer-key-file {key}"
            ),
            format!("sidecar --to rediss://{addr} --ca-file {ca} --cert-file {cert} --key-file {key}"),
        ] {
            let errors = run(&line.split(' ').collect::<Vec<_>>(), &[], b"").errors;
            assert!(errors.contains(blamed) && errors.contains(cure), "{line}: {errors}");
        }
    }
}
