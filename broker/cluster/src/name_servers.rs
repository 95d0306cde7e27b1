//! Asks the system's name servers for SRV records (RFC 2782). The C library offers no safe function for them.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use futures_util::{FutureExt as _, future::select_ok};
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE, header_buffer, rdata::RData};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpStream, UdpSocket},
    time::{sleep, timeout},
};

const CONFIGURATION: &str = "/etc/resolv.conf";

const PORT: u16 = 53;

/// The next server is asked after this time, so that a dead one delays a lookup only a little.
const NEXT_SERVER_AFTER: Duration = Duration::from_millis(200);

/// Longest answer over UDP (RFC 1035, section 4.2.1). A longer one needs TCP.
const DATAGRAM_BYTES_MAX: usize = 512;

/// Limit for aliases in a row, which can form a circle.
const ALIASES_MAX: usize = 8;

/// What a server knows about a name.
#[derive(Debug)]
enum Records {
    /// As `host:port`; empty if it has none.
    Targets(Vec<String>),
    /// The records belong to this name, and the server has not sent them.
    Alias(String),
}

/// The settings of resolv.conf(5).
#[derive(Debug)]
pub(super) struct NameServers {
    addrs: Vec<SocketAddr>,
    config: resolv_conf::Config,
}

impl NameServers {
    /// With the system's current settings.
    pub(super) fn of_system() -> Result<Self, String> {
        let text = std::fs::read(CONFIGURATION).map_err(|error| format!("{CONFIGURATION}: {error}"))?;
        Ok(Self::parse(&text))
    }

    /// Skips lines that it does not understand, as the C library does.
    fn parse(text: &[u8]) -> Self {
        let (config, _) = resolv_conf::Config::parse_with_errors(text);
        let addrs = config.get_nameservers_or_local().into_iter().map(|ip| SocketAddr::new(ip.into(), PORT));
        Self { addrs: addrs.collect(), config }
    }

    /// The targets of a service, as `host:port`.
    pub(super) async fn services(&self, name: &str) -> Result<Vec<String>, String> {
        let mut failure = None;
        for full_name in self.full_names(name) {
            match self.follow(&full_name).await {
                Ok(targets) if targets.is_empty() => {}
                Ok(targets) => return Ok(targets),
                // A pod also gets the search domains of its host, for which the servers may fail.
                Err(error) => failure = Some(format!("{full_name}: {error}")),
            }
        }
        Err(failure.unwrap_or_else(|| "it has no SRV record".to_owned()))
    }

    /// The names to try, in order.
    fn full_names(&self, name: &str) -> Vec<String> {
        if name.ends_with('.') {
            return vec![name.to_owned()];
        }
        let domains = self.config.get_last_search_or_domain();
        let mut names: Vec<String> = domains.map(|domain| format!("{name}.{domain}")).collect();
        let is_first = name.matches('.').count() >= self.config.ndots as usize;
        names.insert(if is_first { 0 } else { names.len() }, name.to_owned());
        names
    }

    /// The targets of a full name, or of the name for which it is an alias.
    async fn follow(&self, name: &str) -> Result<Vec<String>, String> {
        let mut name = name.to_owned();
        for _ in 0..=ALIASES_MAX {
            match self.ask_all(&name).await? {
                Records::Targets(targets) => return Ok(targets),
                Records::Alias(next) => name = next,
            }
        }
        Err(format!("more than {ALIASES_MAX} CNAME records follow each other"))
    }

    /// The answer of the first server that has one.
    async fn ask_all(&self, name: &str) -> Result<Records, String> {
        let mut query = Packet::new_query(rand::random());
        query.set_flags(PacketFlag::RECURSION_DESIRED);
        let invalid = |error| format!("it is not a name for DNS: {error}");
        let name = Name::new(name).map_err(invalid)?;
        query.questions.push(Question::new(name, TYPE::SRV.into(), CLASS::IN.into(), false));
        let query = &query.build_bytes_vec().map_err(invalid)?;
        let asked = self.addrs.iter().zip(0..).map(|(server, place)| {
            async move {
                sleep(NEXT_SERVER_AFTER * place).await;
                self.ask(*server, query).await.map_err(|error| format!("name server {server}: {error}"))
            }
            .boxed()
        });
        select_ok(asked).await.map(|(records, _)| records)
    }

    async fn ask(&self, server: SocketAddr, query: &[u8]) -> io::Result<Records> {
        let time_max = Duration::from_secs(self.config.timeout.max(1).into());
        for _ in 0..self.config.attempts.max(1) {
            if let Ok(answer) = timeout(time_max, exchange(server, query)).await {
                return records(&answer?);
            }
        }
        Err(io::ErrorKind::TimedOut.into())
    }
}

/// Sends a query over UDP, and again over TCP if the answer does not fit.
async fn exchange(server: SocketAddr, query: &[u8]) -> io::Result<Vec<u8>> {
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind(SocketAddr::new(any, 0)).await?;
    socket.connect(server).await?;
    socket.send(query).await?;
    let mut datagram = [0; DATAGRAM_BYTES_MAX];
    let answer = loop {
        let len = socket.recv(&mut datagram).await?;
        // The first two bytes are the query's random id.
        if datagram[..len].starts_with(&query[..2]) {
            break &datagram[..len];
        }
    };
    if header_buffer::has_flags(answer, PacketFlag::TRUNCATION) != Ok(true) {
        return Ok(answer.to_vec());
    }
    let mut stream = TcpStream::connect(server)
        .await
        .map_err(|error| io::Error::other(format!("its answer needs TCP: {error}")))?;
    stream.write_all(&[&(query.len() as u16).to_be_bytes(), query].concat()).await?;
    let mut answer = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut answer).await?;
    Ok(answer)
}

fn records(answer: &[u8]) -> io::Result<Records> {
    let answer = Packet::parse(answer).map_err(io::Error::other)?;
    if !matches!(answer.rcode(), RCODE::NoError | RCODE::NameError) {
        return Err(io::Error::other(format!("it answers {:?}", answer.rcode())));
    }
    let (mut targets, mut alias) = (Vec::new(), None);
    for record in &answer.answers {
        match &record.rdata {
            // The target "." says that nobody offers the service.
            RData::SRV(service) if !service.target.get_labels().is_empty() => {
                targets.push(format!("{}:{}", service.target, service.port));
            }
            RData::CNAME(name) => alias = Some(name.0.to_string()),
            _ => {}
        }
    }
    Ok(alias.filter(|_| targets.is_empty()).map_or(Records::Targets(targets), Records::Alias))
}

#[cfg(test)]
mod tests {
    use std::{
        io::{Read as _, Write as _},
        net, thread,
    };

    use super::*;

    const SERVICE: &str = "_peer._udp.peers.example";

    /// The answer of a server that knows only [`SERVICE`], with this many targets. Written without the library under test.
    fn answer(query: &[u8], count: u16) -> Vec<u8> {
        let is_known = query[12..].starts_with(b"\x05_peer\x04_udp\x05peers\x07example\0\0\x21");
        let (code, count) = if is_known { (0, count) } else { (3, 0) };
        let mut answer =
            [&query[..2], &[0x81, 0x80 | code, 0, 1, 0, count as u8, 0, 0, 0, 0], &query[12..]].concat();
        for number in 0..count {
            // The target is a label, and a pointer to "peers.example" in the question.
            answer.extend([0xc0, 12, 0, 33, 0, 1, 0, 0, 0, 5, 0, 12, 0, 0, 0, 0]);
            answer.extend((7379 + number).to_be_bytes());
            answer.extend(format!("\x03n{number:02}").bytes().chain([0xc0, 23]));
        }
        answer
    }

    fn failure(query: &[u8]) -> Vec<u8> {
        [&query[..2], &[0x81, 0x82], &query[4..]].concat()
    }

    /// Listens on one port for UDP and TCP.
    fn name_server(answer: impl Fn(&[u8]) -> Vec<u8> + Copy + Send + 'static) -> SocketAddr {
        let both = || {
            let listener = net::TcpListener::bind("127.0.0.1:0").unwrap();
            Some((net::UdpSocket::bind(listener.local_addr().unwrap()).ok()?, listener))
        };
        let (socket, listener) = std::iter::repeat_with(both).flatten().next().unwrap();
        let addr = socket.local_addr().unwrap();
        thread::spawn(move || {
            let mut query = [0; DATAGRAM_BYTES_MAX];
            while let Ok((len, client)) = socket.recv_from(&mut query) {
                let mut answer = answer(&query[..len]);
                if answer.len() > DATAGRAM_BYTES_MAX {
                    answer.truncate(DATAGRAM_BYTES_MAX);
                    answer[2] |= 2;
                }
                socket.send_to(&[!query[0], query[1]], client).unwrap();
                socket.send_to(&answer, client).unwrap();
            }
        });
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let mut query = [0; DATAGRAM_BYTES_MAX];
                let len = stream.read(&mut query).unwrap();
                let answer = answer(&query[2..len]);
                stream.write_all(&[&(answer.len() as u16).to_be_bytes(), &answer[..]].concat()).unwrap();
            }
        });
        addr
    }

    fn servers(addrs: &[SocketAddr], settings: &str) -> NameServers {
        NameServers { addrs: addrs.to_vec(), ..NameServers::parse(settings.as_bytes()) }
    }

    #[tokio::test]
    async fn a_service_name_resolves_to_targets_and_ports() {
        let servers = servers(&[name_server(|query| answer(query, 2))], "search other example");
        for name in ["_peer._udp.peers.example.", SERVICE, "_peer._udp.peers"] {
            let targets = servers.services(name).await.unwrap();
            assert_eq!(targets, ["n00.peers.example:7379", "n01.peers.example:7380"], "{name}");
        }
        assert_eq!(servers.services("_peer._udp.peers.").await.unwrap_err(), "it has no SRV record");
    }

    #[tokio::test]
    async fn a_long_answer_arrives_whole() {
        let targets = servers(&[name_server(|query| answer(query, 40))], "").services(SERVICE).await;
        assert_eq!(targets.unwrap().len(), 40);
    }

    #[tokio::test]
    async fn a_failed_server_is_skipped_or_named() {
        let silent = net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let failing = name_server(failure);
        let addrs = [silent.local_addr().unwrap(), failing, name_server(|query| answer(query, 1))];
        assert_eq!(servers(&addrs, "options timeout:30").services(SERVICE).await.unwrap().len(), 1);
        for (addr, problem) in addrs.into_iter().zip(["timed out", "it answers ServerFailure"]) {
            let error = servers(&[addr], "options timeout:1 attempts:1").services(SERVICE).await;
            assert_eq!(error.unwrap_err(), format!("{SERVICE}: name server {addr}: {problem}"));
        }
    }

    #[tokio::test]
    async fn a_failing_search_domain_hides_no_record() {
        let has_domain = |query: &[u8]| query.windows(6).any(|label| label == b"broken");
        let addr =
            name_server(move |query| if has_domain(query) { failure(query) } else { answer(query, 1) });
        let targets = servers(&[addr], "search broken\noptions ndots:5").services(SERVICE).await;
        assert_eq!(targets.unwrap().len(), 1);
    }

    #[tokio::test]
    async fn an_alias_is_followed_but_not_for_ever() {
        fn alias(query: &[u8]) -> Vec<u8> {
            let record = b"\xc0\x0c\0\x05\0\x01\0\0\0\x05\0\x1a\x05_peer\x04_udp\x05peers\x07example\0";
            [&query[..2], &[0x81, 0x80, 0, 1, 0, 1, 0, 0, 0, 0], &query[12..], record].concat()
        }
        let addr =
            name_server(
                |query| if query[13..].starts_with(b"_old") { alias(query) } else { answer(query, 1) },
            );
        assert_eq!(servers(&[addr], "").services("_old.").await.unwrap(), ["n00.peers.example:7379"]);
        let error = servers(&[name_server(alias)], "").services("_old.").await.unwrap_err();
        assert_eq!(error, "_old.: more than 8 CNAME records follow each other");
    }

    #[test]
    fn the_settings_of_a_pod_are_followed() {
        let servers =
            NameServers::parse(b"nameserver 127.0.0.53\nsearch a.svc svc\noptions ndots:3 unknown\n");
        assert_eq!(servers.addrs, ["127.0.0.53:53".parse().unwrap()]);
        assert_eq!(servers.full_names("_p._udp.x"), ["_p._udp.x.a.svc", "_p._udp.x.svc", "_p._udp.x"]);
        assert_eq!(servers.full_names("_p._udp.x.a")[0], "_p._udp.x.a");
    }
}
