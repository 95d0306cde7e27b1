//! Plays `client/session-cases.txt`, and writes out what the state machine does in it. The Node client must do the same.

use std::{
    fmt::{self, Write as _},
    io,
    task::Poll,
    time::Duration,
};

use carillon_proto::resp::RequestDecoder;
use tokio::time::Instant;

use crate::{
    Buffer, Command, Failover, Greeted, MoveCause, NodeLink, NodeNetwork, Numbers, Session, Turn, encode,
};

const PATH: &str = "client/session-cases.txt";

#[derive(Default)]
struct Link(Buffer, Buffer);

impl fmt::Display for Link {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the node of a case")
    }
}

impl NodeLink for Link {
    fn buffers(&mut self) -> (&mut Buffer, &mut Buffer) {
        (&mut self.0, &mut self.1)
    }

    fn finish(&mut self) {}

    fn is_open(&self) -> bool {
        true
    }
}

#[derive(Default)]
struct Node {
    period: u64,
    replies: Buffer,
    is_closed: bool,
    lines: String,
}

impl NodeNetwork for &mut Node {
    type Link = Link;

    fn search(&mut self, _: u32, _: Option<&Link>) -> Poll<Option<Greeted<Link>>> {
        Poll::Ready(Some(Greeted { link: Link::default(), period: Some(self.period), sent_bytes: 0 }))
    }

    fn stop_search(&mut self) {}

    fn read(&mut self, link: &mut Link) -> Poll<io::Result<()>> {
        if self.is_closed {
            return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
        }
        link.0.push(&std::mem::take(&mut self.replies));
        if link.0.is_empty() { Poll::Pending } else { Poll::Ready(Ok(())) }
    }

    fn write(&mut self, link: &mut Link) {
        while let Ok(Some((request, len))) = RequestDecoder::new(1024).decode(&link.1) {
            if request.is(0, "CARILLON") && !request.is(1, "CONFIRM") {
                self.replies.push(b"+OK\r\n");
            }
            let _ = writeln!(
                self.lines,
                "  client {}",
                request.args(0).collect::<Vec<_>>().join(&b' ').escape_ascii()
            );
            link.1.advance(len);
        }
    }

    fn leave(&mut self, _: Link, _: MoveCause) {
        self.is_closed = false;
    }
}

/// Does what a line of a case says.
fn cause(line: &str, session: &mut Session, node: &mut Node) {
    match line.split_once(' ').unwrap_or((line, "")) {
        ("send", commands) => {
            for command in commands.split("; ") {
                let request = encode(&command.split(' ').collect::<Vec<_>>());
                session.push(Command::encoded(request, &mut RequestDecoder::new(1024)));
            }
        }
        ("node", values) => node.replies.push(format!("{}\r\n", values.replace(' ', "\r\n")).as_bytes()),
        ("move", period) => (node.is_closed, node.period) = (true, period.parse().expect("a period")),
        ("case" | "#", _) => {}
        _ => panic!("cannot play '{line}'"),
    }
}

fn play(case: &str) -> String {
    let (mut session, mut failover) = (
        Session::new(Numbers::new(7, 42), usize::MAX, crate::Publications::of_one()),
        Failover::new(Duration::from_secs(30)),
    );
    let (mut node, now) = (Node { period: 1, ..Node::default() }, Instant::now());
    for line in case.lines().filter(|line| !line.starts_with(' ')) {
        let _ = writeln!(node.lines, "{line}");
        cause(line, &mut session, &mut node);
        let mut output = Buffer::default();
        let mut turn = Turn {
            io: &mut node,
            session: &mut session,
            output: &mut output,
            output_bytes_max: usize::MAX,
            has_client_left: false,
            is_last: false,
            now,
            wake_at: None,
            has_progress: true,
            events: Vec::new(),
        };
        while std::mem::take(&mut turn.has_progress) || !turn.io.replies.is_empty() {
            assert_eq!(failover.poll(&mut turn), Ok(()), "{line}");
        }
        if !output.is_empty() {
            let _ = writeln!(
                node.lines,
                "  result {}",
                String::from_utf8_lossy(&output).trim_end().replace("\r\n", " ")
            );
        }
    }
    node.lines
}

#[test]
fn what_is_written_in_the_shared_cases_is_what_a_session_does() {
    let cases = std::fs::read_to_string(carillon_pages::file(PATH)).expect(PATH);
    carillon_pages::assert_is(PATH, &cases.split("\n\n").map(play).collect::<Vec<_>>().join("\n"));
}
