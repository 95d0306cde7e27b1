//! A Carillon node inside a Node.js process. `client/node/src/broker.ts` is the only caller, and documents it.

mod logging;
mod pipe;

use std::sync::{Arc, Mutex, PoisonError};

use carillon_broker::{Broker, Contents};
use carillon_config::{Given, Sources};
use napi::bindgen_prelude::{Buffer, Either3, Error, Function, Result, create_custom_tokio_runtime};
use napi_derive::napi;

use crate::pipe::Pipe;

/// All nodes of the process share a thread for their cluster; their shards have their own.
#[napi_derive::module_init]
fn init() {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("carillon")
        .enable_all()
        .build();
    // Without it, napi creates its own.
    if let Ok(runtime) = runtime {
        create_custom_tokio_runtime(runtime);
    }
}

fn failed(error: impl std::fmt::Display) -> Error {
    Error::from_reason(error.to_string())
}

/// A setting by the name of its flag.
#[napi(object)]
pub struct Setting {
    /// Without `--`.
    pub name: String,
    /// The contents of a file, a text, or a list.
    pub value: Either3<Buffer, String, Vec<String>>,
}

/// A node. It is released at its end, because JavaScript may keep the object.
#[napi]
pub struct Node(Mutex<Option<Arc<Broker>>>);

/// Starts a node that listens only on the given addresses. They are bound when this returns. With a `ban`, changes of keys get that error.
#[napi]
pub async fn start(settings: Vec<Setting>, ban: Option<String>) -> Result<Node> {
    let mut sources = Sources::default();
    for Setting { name, value } in settings {
        let given = match value {
            Either3::A(contents) => Given::Contents(Contents::new(contents.to_vec())),
            Either3::B(text) => Given::Text(text),
            Either3::C(texts) => Given::List(texts),
        };
        if !sources.add_flag(&name, given) {
            return Err(failed(format!("there is no setting --{name}")));
        }
    }
    let configuration = sources.load().map_err(failed)?;
    let [has_client_port, has_admin_port] =
        ["client-addr", "admin-addr"].map(|name| configuration.is_given(name));
    let mut settings = configuration.settings;
    if !has_client_port {
        settings.client_addr.clear();
    }
    let log = logging::start(&settings.log_level);
    let broker = Broker::start_with_ports(settings, has_admin_port, log).await.map_err(failed)?;
    if let Some(reason) = ban {
        broker.ban_changes(reason);
    }
    Ok(Node(Mutex::new(Some(Arc::new(broker)))))
}

impl Node {
    fn broker(&self) -> Result<Arc<Broker>> {
        let broker = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        broker.clone().ok_or_else(|| failed("the node has ended"))
    }
}

#[napi]
impl Node {
    /// The address for clients without TLS.
    #[napi]
    pub fn client_addr(&self) -> Result<Option<String>> {
        Ok(self.broker()?.client_addr().map(|addr| addr.to_string()))
    }

    /// The address of the admin port.
    #[napi]
    pub fn admin_addr(&self) -> Result<String> {
        Ok(self.broker()?.admin_addr().to_string())
    }

    /// Why the node does not accept clients now.
    #[napi]
    pub fn why_not_ready(&self) -> Option<String> {
        match self.broker() {
            Ok(broker) => broker.readiness().err(),
            Err(ended) => Some(ended.reason.clone()),
        }
    }

    /// Waits until the node accepts clients.
    #[napi]
    pub async fn ready(&self) -> Result<()> {
        self.broker()?.ready().await.map_err(failed)
    }

    /// The status as in `/status`.
    #[napi]
    pub async fn status(&self) -> Result<serde_json::Value> {
        Ok(self.broker()?.status().await)
    }

    /// Connects a client to this node, or to another one of the cluster. `on_wake` is called when it should read and flush again.
    #[napi]
    pub fn connect(&self, is_elsewhere: bool, on_wake: Function<'_, (), ()>) -> Result<Pipe> {
        let transport = self.broker()?.transport();
        let end = if is_elsewhere { transport.open_pipe_elsewhere() } else { transport.open_pipe() };
        Pipe::open(end.map_err(failed)?, &on_wake)
    }

    /// Tells the node to stop.
    #[napi]
    pub fn stop(&self) {
        if let Ok(broker) = self.broker() {
            broker.stop();
        }
    }

    /// Waits until the node has ended, and its files are closed. Fails if it could not continue.
    #[napi]
    pub async fn ended(&self) -> Result<()> {
        let broker = self.broker()?;
        let ended = broker.ended().await.map_err(failed);
        let kept = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        // Closing the files can take as long as a write to the disk.
        let _ = tokio::task::spawn_blocking(|| drop((broker, kept))).await;
        ended
    }
}
