//! Requests to a node's admin port.

use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

/// Time limit for an answer: a paused process never answers.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(500);

/// Sends a GET request: the status code and the body; `None` when there is no answer.
pub fn get(addr: SocketAddr, path: &str) -> Option<(u16, String)> {
    get_with(addr, path, None, ANSWER_TIME_MAX)
}

/// Like [`get`], with an operator's token and another time limit.
pub fn get_with(
    addr: SocketAddr,
    path: &str,
    token: Option<&str>,
    within: Duration,
) -> Option<(u16, String)> {
    let mut socket = TcpStream::connect_timeout(&addr, within).ok()?;
    socket.set_read_timeout(Some(within)).ok()?;
    let token = token.map_or_default(|token| format!("Authorization: Bearer {token}\r\n"));
    let request = format!("GET {path} HTTP/1.0\r\nHost: {addr}\r\n{token}Connection: close\r\n\r\n");
    socket.write_all(request.as_bytes()).ok()?;
    let mut answer = String::new();
    socket.read_to_string(&mut answer).ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
}

/// The value of a metric in a node's `/metrics`, by name and labels as printed; `None` when there is no
/// answer.
pub fn metric(addr: SocketAddr, name: &str) -> Option<f64> {
    let (_, text) = get(addr, "/metrics")?;
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    Some(line.and_then(|value| value.parse().ok()).unwrap_or_else(|| panic!("no {name} in {text}")))
}

/// How many connections a node has closed or refused for a reason; `None` when there is no answer.
pub fn closed(addr: SocketAddr, reason: &str) -> Option<f64> {
    metric(addr, &format!("carillon_connections_closed_total{{reason=\"{reason}\"}}"))
}
