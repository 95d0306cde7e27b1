//! Turns a new connection into a link.

use std::{future::poll_fn, io, sync::Arc};

use carillon_client::{ConnectError, Endpoint, Tls, Transport, relay::Link};
use carillon_proto::link::{Frame, Kind, LinkError, NodeState, REQUEST};
use carillon_session::shown;

use super::{Shared, Uplink};
use crate::attempt::{ask, open};

const TOO_OLD: &str = "it does not know CARILLON LINK; --to needs nodes of the sidecar's version or newer, so upgrade them first";

const NO_NODE: &str = "it is a Redis or a sidecar, and no node of Carillon; name the nodes in --to, and your Redis in --keys-at";

const UNKNOWN_NODE: &str = "the sidecar does not know this node, because its certificate is not in --link-cert-file; \
    give the nodes that certificate, with --link-cert-file and --link-key-file";

/// `tls` encrypts a link that has no TLS yet.
pub(crate) async fn connect(
    network: &dyn Transport,
    endpoint: Endpoint,
    tls: &Tls,
    shared: &Arc<Shared>,
) -> Result<Uplink, ConnectError> {
    let refused = |reply: &str| ConnectError::Refused { endpoint: endpoint.clone(), reply: reply.to_owned() };
    let ended = |error| ConnectError::Ended { endpoint: endpoint.clone(), error };
    let mut socket = open(network, &endpoint).await?;
    match &ask(&mut socket, &endpoint, REQUEST).await?[..] {
        b"+OK\r\n" => {}
        reply if reply.starts_with(b"-ERR unknown command") => return Err(refused(NO_NODE)),
        reply if reply.starts_with(b"-ERR unknown") => return Err(refused(TOO_OLD)),
        reply => return Err(refused(&shown(reply))),
    }
    if matches!(endpoint, Endpoint::Tcp { .. }) {
        socket = socket
            .encrypt(tls)
            .await
            .map_err(|error| if Tls::is_untrusted(&error) { refused(UNKNOWN_NODE) } else { ended(error) })?;
    }
    let node = first_state(&mut socket).await.map_err(ended)?;
    Ok(Uplink::start(socket, endpoint, node, Arc::clone(shared)))
}

async fn first_state(socket: &mut Link) -> io::Result<NodeState> {
    loop {
        let mut input = socket.input();
        let state = match Frame::take(&mut input).map_err(io::Error::other)? {
            Some(frame) if frame.kind == Kind::State => NodeState::read(frame.content),
            Some(frame) => Err(LinkError::Unexpected(frame.kind)),
            None => {
                poll_fn(|context| socket.poll_read(context)).await?;
                continue;
            }
        };
        socket.consume(socket.input().len() - input.len());
        return state.map_err(io::Error::other);
    }
}

/// Whether a node has refused the link because it is of an earlier version.
pub(crate) fn is_too_old(error: &ConnectError) -> bool {
    matches!(error, ConnectError::Refused { reply, .. } if reply == TOO_OLD)
}
