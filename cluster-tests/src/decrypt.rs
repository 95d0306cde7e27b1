//! Stands in the middle of a sidecar's link, so that a test can read its frames. A sidecar with `--link-cert-file` refuses that.

use std::{
    io::{self, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    sync::Arc,
    thread,
};

use carillon_client::Tls;
use carillon_traffic::command;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{
    TlsAcceptor, TlsConnector,
    rustls::{ServerConfig, crypto::ring, pki_types::PrivatePkcs8KeyDer},
};

/// If the client begins a link, this completes both handshakes, and returns the two ends without encryption.
pub(crate) fn decrypt(mut client: TcpStream, mut server: TcpStream) -> io::Result<(TcpStream, TcpStream)> {
    let (begin, mut start) = (command(&["CARILLON", "LINK"]), [0; 64]);
    let len = client.peek(&mut start)?;
    if start[..len] != begin {
        return Ok((client, server));
    }
    client.read_exact(&mut start[..len])?;
    server.write_all(&begin)?;
    let len = server.read(&mut start)?;
    client.write_all(&start[..len])?;

    let own = rcgen::generate_simple_self_signed(["carillon".to_owned()]).map_err(io::Error::other)?;
    let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
    #[allow(deprecated, reason = "ring has no post-quantum key exchange, but builds everywhere")]
    let config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .and_then(|builder| {
            builder.with_no_client_auth().with_single_cert(vec![own.cert.into()], key.into())
        });
    let acceptor = TlsAcceptor::from(Arc::new(config.map_err(io::Error::other)?));
    let connector = TlsConnector::from(Tls::for_link(None).map_err(io::Error::other)?.rustls_config());
    let name = "carillon".try_into().map_err(io::Error::other)?;
    Ok((
        without_tls(client, move |stream| acceptor.accept(stream))?,
        without_tls(server, move |stream| connector.connect(name, stream))?,
    ))
}

/// A connection on loopback that has the content of this one.
fn without_tls<F, S>(
    encrypted: TcpStream,
    handshake: impl FnOnce(tokio::net::TcpStream) -> F + Send + 'static,
) -> io::Result<TcpStream>
where
    F: Future<Output = io::Result<S>>,
    S: AsyncRead + AsyncWrite + Unpin,
{
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let (outer, (inner, _)) = (TcpStream::connect(listener.local_addr()?)?, listener.accept()?);
    let adopt = |stream: TcpStream| {
        stream.set_nonblocking(true)?;
        stream.set_nodelay(true)?;
        tokio::net::TcpStream::from_std(stream)
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    thread::spawn(move || {
        runtime.block_on(async {
            tokio::io::copy_bidirectional(&mut handshake(adopt(encrypted)?).await?, &mut adopt(inner)?).await
        })
    });
    Ok(outer)
}
