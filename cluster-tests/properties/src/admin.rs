//! Any bytes for the admin port of a running node: memory stays bounded, the node answers the next request, and a client that does not
//! know the token gets nothing but the pages that are open to everyone.

use std::{
    io::{ErrorKind, Read as _, Write as _},
    net::{Shutdown, SocketAddr, TcpStream},
    sync::OnceLock,
    time::Duration,
};

use carillon_broker::{Broker, Contents, Settings};

use crate::allocated_by;

/// Memory for one request and its answer, with what the rest of the node allocates meanwhile.
const BYTES_MAX: usize = 1024 * 1024;

/// A busy machine can delay an answer. One that takes longer never comes.
const PATIENCE: Duration = Duration::from_secs(10);

/// An answer to a complete request takes less. The connection of an incomplete one is closed for sending after this time, so that
/// the node gives up.
const ANSWER_TIME: Duration = Duration::from_millis(20);

/// Paths that need no token. Their answers contain no data about the cluster.
const OPEN: [&str; 6] =
    ["/livez", "/readyz", "/console", "/console/page.css", "/console/page.js", "/console/messages.js"];

/// A node with a token that no input contains, and the answers of the open paths.
struct Node {
    addr: SocketAddr,
    open: Vec<Vec<u8>>,
}

impl Node {
    fn start() -> Self {
        let (sender, started) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Runtime::new().expect("a runtime");
            runtime.block_on(async {
                let folder = tempfile::tempdir().expect("a temporary folder");
                let any_port = ([127, 0, 0, 1], 0);
                let settings = Settings::default()
                    .client_addr(any_port)
                    .admin_addr(any_port)
                    .data_dir(folder.path())
                    .admin_token_file(Contents::new(format!("{:032x}", fastrand::u128(..))));
                let broker = Broker::start(settings).await.expect("starts");
                broker.ready().await.expect("takes clients");
                sender.send(broker.admin_addr()).expect("the property waits for it");
                broker.ended().await
            })
        });
        let addr = started.recv().expect("the node starts");
        let answer = |path| body(&exchange(addr, format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())).to_vec();
        Self { addr, open: OPEN.map(answer).to_vec() }
    }
}

/// Sends a request, and returns everything that comes back.
fn exchange(addr: SocketAddr, request: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(addr).expect("the node accepts operators");
    // The node may reject the request, and close the connection, before it has read everything.
    let _ = stream.write_all(request);
    let mut answer = Vec::new();
    for time in [ANSWER_TIME, PATIENCE] {
        stream.set_read_timeout(Some(time)).expect("a timeout");
        match stream.read_to_end(&mut answer).map_err(|error| error.kind()) {
            Ok(_) | Err(ErrorKind::ConnectionReset) => return answer,
            Err(ErrorKind::WouldBlock) => drop(stream.shutdown(Shutdown::Write)),
            Err(error) => panic!("{error}"),
        }
    }
    panic!("the node neither answers nor closes the connection: {}", answer.escape_ascii());
}

fn body(answer: &[u8]) -> &[u8] {
    let end = answer.windows(4).position(|bytes| bytes == b"\r\n\r\n");
    end.map_or(&[], |end| &answer[end + 4..])
}

/// Checks the module's property.
pub fn check(input: &[u8]) {
    static NODE: OnceLock<Node> = OnceLock::new();
    let node = NODE.get_or_init(Node::start);
    // Few mutations keep the end of a request's head.
    let request = [input, b"\r\n\r\n"].concat();
    let (answer, taken) = allocated_by(|| exchange(node.addr, &request));
    assert!(taken <= BYTES_MAX, "{taken} bytes allocated");
    let text = answer.escape_ascii();
    assert!(answer.is_empty() || answer.starts_with(b"HTTP/1."), "{text}");
    if answer.get(9..12) == Some(b"200") {
        let body = body(&answer).to_vec();
        assert!(body.is_empty() || node.open.contains(&body), "without the token: {text}");
    }
}
