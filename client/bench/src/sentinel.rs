//! Finds the current primary with Redis Sentinel.

use std::{
    collections::HashMap,
    io::{self, Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    sync::{PoisonError, atomic::Ordering::Relaxed},
    thread,
    time::Duration,
};

use carillon_proto::resp::{Value, ValueDecoder};

use super::{control::Control, link::ServerAddress, plan::request};

/// Timeout for a Sentinel.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(100);

/// Interval of the questions while clients wait for a primary.
const ASK_AGAIN: Duration = Duration::from_millis(20);

/// Limit for an answer, in bytes.
const ANSWER_BYTES_MAX: usize = 4096;

/// The Sentinels of one primary.
#[derive(Clone, Debug)]
pub(super) struct Sentinels {
    pub(super) addresses: Vec<SocketAddr>,
    /// The name of the primary.
    pub(super) name: String,
}

impl Sentinels {
    /// The primary according to most of the Sentinels that answer.
    pub(super) fn primary(&self) -> Option<SocketAddr> {
        let mut votes: HashMap<SocketAddr, usize> = HashMap::new();
        for primary in self.addresses.iter().filter_map(|address| self.ask(*address).ok()) {
            *votes.entry(primary).or_default() += 1;
        }
        votes.into_iter().max_by_key(|(_, votes)| *votes).map(|(primary, _)| primary)
    }

    /// While clients have no connection, updates the primary's address, until the run ends.
    pub(super) fn watch(&self, control: &Control) {
        while !control.stop.load(Relaxed) {
            if control.down() > 0
                && let Some(primary) = self.primary()
            {
                let address = ServerAddress { addr: primary.into(), tls: None };
                *control.addresses.write().unwrap_or_else(PoisonError::into_inner) = vec![address];
            }
            thread::sleep(ASK_AGAIN);
        }
    }

    fn ask(&self, address: SocketAddr) -> io::Result<SocketAddr> {
        let mut socket = TcpStream::connect_timeout(&address, ANSWER_TIME_MAX)?;
        socket.set_read_timeout(Some(ANSWER_TIME_MAX))?;
        let mut bytes = Vec::new();
        request(&[b"SENTINEL", b"get-master-addr-by-name", self.name.as_bytes()], &mut bytes);
        socket.write_all(&bytes)?;
        let (mut answer, mut buffer) = (Vec::new(), [0; 512]);
        while answer.len() < ANSWER_BYTES_MAX {
            let count = socket.read(&mut buffer)?;
            answer.extend_from_slice(&buffer[..count]);
            match ValueDecoder::new(ANSWER_BYTES_MAX).decode(&answer).map_err(io::Error::other)? {
                Some((value, _)) => return primary_of(&value).ok_or_else(|| io::ErrorKind::NotFound.into()),
                None if count == 0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                None => {}
            }
        }
        Err(io::ErrorKind::InvalidData.into())
    }
}

/// Parses an array of an IP address and a port.
fn primary_of(value: &Value) -> Option<SocketAddr> {
    let Value::Array(parts) = value else { return None };
    let [Value::Bulk(host), Value::Bulk(port)] = parts.as_slice() else { return None };
    let host = std::str::from_utf8(host).ok()?.parse().ok()?;
    Some(SocketAddr::new(host, std::str::from_utf8(port).ok()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sentinel_reply_contains_host_and_port() {
        let bulk = |text: &str| Value::Bulk(text.as_bytes().to_vec());
        let primary = primary_of(&Value::Array(vec![bulk("127.0.0.1"), bulk("7000")]));
        assert_eq!(primary, Some(SocketAddr::from(([127, 0, 0, 1], 7000))));
        assert_eq!(primary_of(&Value::Null), None);
        assert_eq!(primary_of(&Value::Array(vec![bulk("127.0.0.1"), bulk("many")])), None);
    }
}
