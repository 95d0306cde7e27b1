//! A node whose standard error is not read.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    net::TcpStream,
};

use carillon_cluster_tests::Server;

use crate::Siege;

/// Each connection makes the node log a line: together more than a pipe and the node's own buffer hold.
const STRANGERS: usize = 8_000;

#[test]
fn an_unread_log_blocks_no_client() {
    carillon_cluster_tests::raise_open_files_limit();
    let (server, log) = Server::carillon_with_log_pipe(&[]);
    let siege = Siege::of(server);
    for _ in 0..STRANGERS {
        let mut socket = TcpStream::connect(siege.server.addr).expect("the node accepts");
        let _ = socket.write_all(b"*garbage\r\n");
        crate::last_words(&socket);
    }
    let mut lines = BufReader::new(log).lines().map(|line| line.expect("the log is text"));
    assert!(lines.any(|line| line.contains("dropped log lines")), "it is told that there was more");
    siege.end(100);
}
