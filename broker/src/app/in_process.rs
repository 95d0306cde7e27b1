//! Connects a program to the node inside it, without a socket.

use std::{
    io,
    sync::{Arc, Weak},
};

use carillon_client::{Endpoint, Network, Opening, ServerEnded, Socket, Transport};
use carillon_cluster::ClusterNode;
use carillon_proto::pipe::{ClientEnd, Form};
use carillon_server::{CloseReason, Node};
use tokio::{runtime::Handle, sync::watch};

use super::admin_api::AdminApi;

/// Connects to a node in this process. Other endpoints use the network, so that a client can have both.
///
/// It does not keep the node running: after the node's end, connecting fails.
#[derive(Clone, Debug)]
pub struct InProcess {
    name: String,
    node: Weak<Node>,
    /// The membership, if there is one.
    cluster: Option<watch::Receiver<Option<Arc<ClusterNode>>>>,
    /// The node's.
    runtime: Handle,
    network: Arc<dyn Transport>,
}

impl InProcess {
    pub(super) fn new(admin_api: &AdminApi, runtime: Handle) -> Self {
        Self {
            name: admin_api.name.clone(),
            node: Arc::downgrade(&admin_api.node),
            cluster: admin_api.member.as_ref().map(|member| member.cluster.subscribe()),
            runtime,
            network: Arc::new(Network::default()),
        }
    }

    /// Sets the transport for other endpoints, for example with your own certificates.
    #[must_use]
    pub fn with_network(mut self, network: Arc<dyn Transport>) -> Self {
        self.network = network;
        self
    }

    /// The node's entry in a client's list of addresses.
    pub fn endpoint(&self) -> Endpoint {
        Endpoint::InProcess(self.name.clone())
    }

    /// A connection for clients in another language, which speaks RESP.
    #[doc(hidden)]
    pub fn open_pipe(&self) -> io::Result<ClientEnd> {
        self.connect(Form::Bytes)
    }

    /// A connection to another node of the cluster, through this one. The other node serves while this one cannot, and has the messages
    /// that this one missed.
    #[doc(hidden)]
    pub fn open_pipe_elsewhere(&self) -> io::Result<ClientEnd> {
        if self.node.upgrade().is_none_or(|node| node.is_stopping()) {
            return Err(ServerEnded.into());
        }
        let _runtime = self.runtime.enter();
        let cluster = self.cluster.as_ref().and_then(|cluster| cluster.borrow().clone());
        cluster.and_then(|cluster| cluster.connect_elsewhere()).ok_or_else(|| {
            io::Error::new(io::ErrorKind::NotConnected, "there is no link to another node of the cluster")
        })
    }

    fn connect(&self, form: Form) -> io::Result<ClientEnd> {
        let node = self.node.upgrade().ok_or(ServerEnded)?;
        node.connect(form).map_err(|reason| match reason {
            CloseReason::Shutdown => ServerEnded.into(),
            CloseReason::Fenced => {
                io::Error::new(io::ErrorKind::ConnectionRefused, "the node is not in the view")
            }
            reason => {
                let text =
                    format!("the node rejected the connection: {} ({})", reason.meaning(), reason.label());
                io::Error::new(io::ErrorKind::ConnectionRefused, text)
            }
        })
    }
}

impl Transport for InProcess {
    fn open<'a>(&'a self, endpoint: &'a Endpoint) -> Opening<'a, Socket> {
        match endpoint {
            Endpoint::InProcess(name) if *name == self.name => {
                Box::pin(std::future::ready(self.connect(Form::Values).map(Socket::of_pipe)))
            }
            Endpoint::BeyondProcess(name) if *name == self.name => {
                Box::pin(std::future::ready(self.open_pipe_elsewhere().map(Socket::of_pipe)))
            }
            _ => self.network.open(endpoint),
        }
    }

    fn resolve<'a>(&'a self, endpoint: &'a Endpoint) -> Opening<'a, Vec<Endpoint>> {
        match endpoint {
            Endpoint::InProcess(name) if self.cluster.is_some() => {
                let elsewhere = Endpoint::BeyondProcess(name.clone());
                Box::pin(std::future::ready(Ok(vec![endpoint.clone(), elsewhere])))
            }
            Endpoint::InProcess(_) => Box::pin(std::future::ready(Ok(vec![endpoint.clone()]))),
            _ => self.network.resolve(endpoint),
        }
    }
}
