//! Rules about several settings.

use std::net::SocketAddr;

use super::{Settings, TABLE, TlsClientAuth, error::told_again};

/// Contradictory settings. The text names them as flags.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct SettingsError {
    text: String,
    /// The names of these settings.
    pub settings: &'static [&'static str],
}

/// Limit for the eviction time in milliseconds: clients give up after 5 seconds.
const EVICTION_MS_MAX: u64 = 5_000;

/// A shorter lease expires in the ordinary pauses of a busy machine.
const LEASE_MS_MIN: u64 = 250;

/// Possible difference between the speeds of two clocks, as a fraction of the lease, with a minimum of some
/// milliseconds.
const CLOCK_MARGIN_PART: u64 = 10;
const CLOCK_MARGIN_MS: u64 = 200;

/// Whether an entry of `--peers` is the name of a service, which can stand for any number of nodes.
fn is_service(peer: &str) -> bool {
    peer.starts_with('_')
}

fn is_name(peer: &str) -> bool {
    peer.parse::<SocketAddr>().is_err()
}

fn needs_expect(name: &str) -> String {
    format!(
        "--peers '{}' is a name and may stand for several nodes: set --expect to the \
         number of nodes that form the cluster (--expect 3, the same on each)",
        told_again(name)
    )
}

fn wrong<T>(settings: &'static [&'static str], text: String) -> Result<T, SettingsError> {
    Err(SettingsError { text, settings })
}

impl Settings {
    /// Interval of the requests for a lease, in milliseconds.
    pub fn renewal_ms(&self) -> u64 {
        (self.lease_ms / 17).clamp(20, 150)
    }

    /// `--peer-addr`, if it stands for all addresses and the route to a peer must select the one for other nodes.
    pub fn advertises_by_route(&self) -> Option<SocketAddr> {
        let is_open = self.advertise_addr.is_none() && !self.peers.is_empty();
        self.peer_addr.filter(|addr| is_open && addr.ip().is_unspecified() && addr.port() != 0)
    }

    /// The address for other nodes, if the settings contain it.
    pub fn advertise(&self) -> Result<String, SettingsError> {
        if let Some(addr) = &self.advertise_addr {
            return Ok(addr.clone());
        }
        match self.peer_addr {
            Some(addr) if addr.ip().is_unspecified() || addr.port() == 0 => {
                let text = format!(
                    "other nodes cannot connect to --peer-addr {addr}; set \
                     --advertise-addr to an address that they can reach"
                );
                wrong(&["peer-addr"], text)
            }
            Some(addr) => Ok(addr.to_string()),
            None => wrong(&["peer-addr"], "there is no --peer-addr".to_owned()),
        }
    }

    /// The number of nodes that form a cluster. Without `--expect`, it is the number of entries in `--peers`
    /// and this node. This requires that each entry is one node: a name can stand for several, and nodes that
    /// get different ones could form several clusters. An IP address is one node, and so is each name in a
    /// list that contains this node's own name.
    pub fn expected(&self) -> Result<u32, SettingsError> {
        if let Some(expect) = self.expect {
            return Ok(expect);
        }
        let advertise = self.advertise()?;
        let is_listed = is_name(&advertise)
            && self.peers.contains(&advertise)
            && !self.peers.iter().any(|peer| is_service(peer));
        if let Some(name) = self.peers.iter().find(|peer| !is_listed && is_name(peer)) {
            let text = format!(
                "{}, or list every node in --peers, with this node's own --advertise-addr '{}' among them",
                needs_expect(name),
                told_again(&advertise)
            );
            return wrong(&["peers", "expect"], text);
        }
        let others = self.peers.iter().filter(|peer| **peer != advertise).count();
        Ok(others as u32 + 1)
    }

    /// Checks each setting, and rules about several ones.
    pub fn check(&self) -> Result<(), SettingsError> {
        for row in TABLE {
            let value = row.get(self);
            if !row.allows(&value) || row.objection_to_secret(&row.kind.show(&value)).is_some() {
                let (name, given) = (row.name, row.kind.show(&value));
                let text =
                    format!("--{name} '{}' is invalid; use {}", row.told_again(&given), row.advice(&given));
                return wrong(std::slice::from_ref(&row.name), text);
            }
        }
        self.check_certificates()?;
        self.check_tls()?;
        self.check_admin()?;
        if self.peer_addr.is_none() {
            if !self.peers.is_empty() || self.expect.is_some_and(|expect| expect > 1) {
                let text = "--peers and --expect need --peer-addr, the address of this node for other nodes";
                return wrong(&["peers", "expect"], text.to_owned());
            }
            return Ok(());
        }
        if self.cluster_secret_file.is_none() && self.peer_ca_file.is_none() {
            let text = "--peer-addr needs --cluster-secret-file (openssl rand -hex 32 makes a secret), or \
                        --peer-ca-file, --peer-cert-file and --peer-key-file";
            return wrong(&["peer-addr"], text.to_owned());
        }
        self.check_times()?;
        if self.advertises_by_route().is_none() {
            return self.advertise().and_then(|_| self.expected()).map(drop);
        }
        let Some(name) = self.peers.iter().find(|peer| self.expect.is_none() && is_name(peer)) else {
            return Ok(());
        };
        wrong(&["peers", "expect"], needs_expect(name))
    }

    fn check_certificates(&self) -> Result<(), SettingsError> {
        if self.cluster_secret_file.is_some() && self.peer_ca_file.is_some() {
            let text = "--cluster-secret-file and --peer-ca-file cannot be used together";
            return wrong(&["cluster-secret-file", "peer-ca-file"], text.to_owned());
        }
        let files = [&self.peer_ca_file, &self.peer_cert_file, &self.peer_key_file];
        let given = files.iter().filter(|file| file.is_some()).count();
        if given == 0 || given == files.len() {
            return Ok(());
        }
        let text = "--peer-ca-file, --peer-cert-file and --peer-key-file need each other";
        wrong(&["peer-ca-file", "peer-cert-file", "peer-key-file"], text.to_owned())
    }

    fn check_tls(&self) -> Result<(), SettingsError> {
        let given = [self.tls_addr.is_some(), self.tls_cert_file.is_some(), self.tls_key_file.is_some()];
        if given.contains(&true) && given.contains(&false) {
            let text = "--tls-addr, --tls-cert-file and --tls-key-file need each other";
            return wrong(&["tls-addr", "tls-cert-file", "tls-key-file"], text.to_owned());
        }
        if self.tls_only && self.tls_addr.is_none() {
            let text = "--tls-only needs --tls-addr: otherwise no client can connect";
            return wrong(&["tls-only"], text.to_owned());
        }
        if self.tls_client_auth != TlsClientAuth::No && self.tls_ca_file.is_none() {
            let text = "--tls-client-auth needs --tls-ca-file: the authority of clients' certificates";
            return wrong(&["tls-client-auth"], text.to_owned());
        }
        Ok(())
    }

    fn check_admin(&self) -> Result<(), SettingsError> {
        let addr = self.admin_addr;
        let is_open = !addr.ip().to_canonical().is_loopback() && self.admin_token_file.is_none();
        if !is_open || self.admin_allow_anonymous || self.metrics_allow_anonymous {
            return Ok(());
        }
        let text = format!(
            "--admin-addr {addr} listens beyond loopback without a token; set \
             --admin-token-file (openssl rand -hex 32 makes a token), --metrics-allow-anonymous \
             for probes and metrics only, or --admin-allow-anonymous"
        );
        wrong(&["admin-addr", "admin-token-file"], text)
    }

    fn check_times(&self) -> Result<(), SettingsError> {
        let Self { lease_ms, eviction_ms, election_ms, link_idle_ms, .. } = self;
        // For twice the longest election time there is no candidate, and one election may fail. `RaftTimes`
        // adds the measured times of disk and network.
        let slowest_election = 3 * 2 * election_ms + self.renewal_ms();
        if *lease_ms <= slowest_election {
            let text = format!(
                "--lease-ms {lease_ms} is too short for --election-ms {election_ms}: it must \
                 be above {slowest_election}, or the leader's death would fence every node"
            );
            return wrong(&["lease-ms", "election-ms"], text);
        }
        if *lease_ms < LEASE_MS_MIN {
            let text = format!(
                "--lease-ms {lease_ms} must be at least {LEASE_MS_MIN}, or healthy nodes would be fenced"
            );
            return wrong(&["lease-ms"], text);
        }
        let margin = CLOCK_MARGIN_MS.max(lease_ms / CLOCK_MARGIN_PART);
        if *eviction_ms < lease_ms + margin {
            let text = format!(
                "--eviction-ms {eviction_ms} is too short for --lease-ms {lease_ms}: it must be at least {}",
                lease_ms + margin
            );
            return wrong(&["eviction-ms", "lease-ms"], text);
        }
        if *eviction_ms >= EVICTION_MS_MAX {
            let text = format!(
                "--eviction-ms {eviction_ms} must be below \
                 {EVICTION_MS_MAX}: clients stop waiting after that time"
            );
            return wrong(&["eviction-ms"], text);
        }
        if link_idle_ms >= lease_ms {
            let text = format!("--link-idle-ms {link_idle_ms} must be below --lease-ms {lease_ms}");
            return wrong(&["link-idle-ms", "lease-ms"], text);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Kind, Value};

    fn check(change: impl FnOnce(&mut Settings)) -> Result<(), String> {
        let mut settings =
            Settings::default().peer_addr(([127, 0, 0, 1], 7379)).cluster_secret_file("secret");
        change(&mut settings);
        settings.check().map_err(|error| error.to_string())
    }

    #[test]
    fn timeouts_are_checked_for_consistency() {
        assert_eq!(check(|_| ()), Ok(()));
        assert_eq!(
            check(|settings| {
                settings.lease_ms = 1_200;
                settings.eviction_ms = 1_700;
            }),
            Ok(())
        );
        assert!(check(|settings| settings.lease_ms = 900).unwrap_err().contains("--election-ms 150"));
        assert!(check(|settings| settings.eviction_ms = 2_600).unwrap_err().contains("at least 2750"));
        assert!(check(|settings| settings.eviction_ms = 5_000).unwrap_err().contains("below 5000"));
    }

    #[test]
    fn the_documented_longest_times_are_the_real_ones() {
        let is_valid = |times| check(|settings| (settings.lease_ms, settings.eviction_ms) = times).is_ok();
        assert!(is_valid((4545, 4999)) && !is_valid((4546, 4999)) && !is_valid((4545, 5000)));
        for (name, longest) in [("lease-ms", "up to 4545"), ("eviction-ms", "up to 4999")] {
            assert!(crate::row(name).unwrap().allowed().contains(longest), "{name}");
        }
    }

    #[test]
    fn embedded_settings_have_the_same_limits_as_flags() {
        let wrong = |change: fn(Settings) -> Settings, says: &str| {
            let error = change(Settings::default()).check().expect_err(says).to_string();
            assert!(error.contains(says), "{error}");
        };
        wrong(|settings| settings.shards(0), "--shards '0' is invalid; use a whole number from 1 to 64");
        wrong(|settings| settings.shards(255), "--shards '255'");
        wrong(|settings| settings.election_ms(u64::MAX), "--election-ms");
        wrong(|settings| settings.payload_bytes_max(0_u64), "--payload-bytes-max '0'");
        wrong(|settings| settings.clients_max(0_usize), "--clients-max");
        wrong(|settings| settings.name(""), "--name");
        wrong(|settings| settings.name("two lines\n"), "--name");
        wrong(|settings| settings.log_level("bogus!!"), "--log-level");
        wrong(|settings| settings.peers(["not an address"]), "--peers");
        wrong(|settings| settings.advertise_addr("x"), "--advertise-addr");
        wrong(|settings| settings.data_dir(""), "--data-dir");
        wrong(|settings| settings.recent_ms(0_u64), "--recent-ms");
        wrong(|settings| settings.expect(0_u32), "--expect");
        for row in TABLE {
            let (Kind::Number { min, max } | Kind::Bytes { min, max }) = row.kind else { continue };
            for number in [min.wrapping_sub(1), max.wrapping_add(1)] {
                let mut settings = Settings::default();
                // Values outside of the field's type cannot be set.
                if row.set(&mut settings, Value::Number(number)) {
                    let error = settings.check().expect_err(row.name).to_string();
                    assert!(error.starts_with(&format!("--{} ", row.name)), "{error}");
                }
            }
        }
    }

    #[test]
    fn advertised_addresses_must_be_reachable() {
        let any = |settings: &mut Settings| settings.peer_addr = Some(([0, 0, 0, 0], 7379).into());
        assert!(check(any).unwrap_err().contains("--advertise-addr"));
        let replica = Settings::default().peer_addr(([0, 0, 0, 0], 7379)).cluster_secret_file("secret");
        let replica = replica.peers(["nodes:7379"]);
        assert!(replica.check().unwrap_err().to_string().contains("--expect 3"));
        assert_eq!(replica.expect(3).check(), Ok(()));
        assert_eq!(
            check(|settings| {
                any(settings);
                settings.advertise_addr = Some("host:7379".into());
            }),
            Ok(())
        );
    }

    #[test]
    fn a_public_admin_port_needs_a_token() {
        let open = |settings: &mut Settings| settings.admin_addr = ([0, 0, 0, 0], 9379).into();
        let error = check(open).unwrap_err();
        assert!(error.contains("0.0.0.0:9379") && error.contains("--admin-allow-anonymous"), "{error}");
        let allowed = [
            |settings: Settings| settings.admin_token_file("token"),
            |settings: Settings| settings.admin_allow_anonymous(true),
            |settings: Settings| settings.metrics_allow_anonymous(true),
            |settings: Settings| settings.admin_addr(([127, 0, 0, 2], 9379)),
        ];
        for change in allowed {
            assert_eq!(change(Settings::default().admin_addr(([0, 0, 0, 0], 9379))).check(), Ok(()));
        }
    }

    #[test]
    fn a_host_name_in_peers_requires_expect() {
        let expected = |peers: &[&str], advertise: &str, expect: Option<u32>| {
            let mut settings =
                Settings::default().peer_addr(([127, 0, 0, 1], 7379)).cluster_secret_file("secret");
            settings.peers = peers.iter().map(|peer| (*peer).to_owned()).collect();
            settings.advertise_addr = Some(advertise.to_owned());
            settings.expect = expect;
            settings.check().and_then(|()| settings.expected()).map_err(|error| error.to_string())
        };
        for name in ["carillon-peers:7379", "_peer._udp.example.org"] {
            let error = expected(&[name], "pod-0.peers:7379", None).unwrap_err();
            assert!(error.contains(name) && error.contains("--expect 3"), "{error}");
            assert_eq!(expected(&[name], "pod-0.peers:7379", Some(3)), Ok(3));
        }
        let zones = ["10.0.0.1:7379", "zone-a:7379", "zone-b:7379"];
        assert!(expected(&zones, "10.0.0.1:7379", None).unwrap_err().contains("zone-a:7379"));
        let with_service = ["n1:7379", "_peer._udp.example.org"];
        assert!(expected(&with_service, "n1:7379", None).unwrap_err().contains("n1:7379"));
        let listed = ["node-a:7379", "node-b:7379", "node-c:7379"];
        assert_eq!(expected(&listed, "node-b:7379", None), Ok(3));
        assert_eq!(expected(&["10.0.0.1:7379", "[::1]:7379"], "10.0.0.9:7379", None), Ok(3));
        assert_eq!(expected(&[], "host:7379", None), Ok(1));
    }

    #[test]
    fn a_node_needs_a_secret_or_certificates() {
        assert!(
            check(|settings| settings.peer_ca_file = Some("ca".into())).unwrap_err().contains("together")
        );
        let half = |settings: &mut Settings| {
            settings.cluster_secret_file = None;
            settings.peer_ca_file = Some("ca".into());
            settings.peer_cert_file = Some("cert".into());
        };
        assert!(check(half).unwrap_err().contains("need each other"));
        assert_eq!(
            check(|settings| {
                half(settings);
                settings.peer_key_file = Some("key".into());
            }),
            Ok(())
        );
    }
}
