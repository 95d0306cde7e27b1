//! The user of a connection, and changes of users.

use std::{
    collections::HashMap,
    error::Error,
    fmt,
    rc::Rc,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use carillon_acl::{
    AclLog, Change, ChangeError, Changed, Context, DEFAULT, Denied, LogEntry, Reason, User, Users, from_text,
};
use carillon_hub::SubscriptionKind;
use carillon_proto::command::CommandSpec;
use carillon_proto::incident::Incident;
use carillon_system::lock::lock;

use crate::{
    CloseReason, FutureAnswer, Node, Shard,
    command::{dispatch::Call, handlers},
    connection::Connection,
    observe::shown::Shown,
};

/// The store of users. A change is complete when it is durable, and the connections of every serving node have applied it.
pub trait UserStore: fmt::Debug + Send + Sync {
    /// Applies a change.
    fn change(&self, change: Change) -> FutureAnswer<Result<Changed, StoreError>>;

    /// ACL LOAD: replaces the users by those of the ACL file.
    fn load(&self) -> FutureAnswer<Result<(), StoreError>>;

    /// ACL SAVE: writes the users to the ACL file.
    fn save(&self) -> FutureAnswer<Result<(), StoreError>>;
}

/// Why users could not be changed, loaded or saved.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StoreError {
    /// The change is invalid.
    #[error(transparent)]
    Change(#[from] ChangeError),
    /// The node has no ACL file.
    #[error(
        "This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER \
         command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store \
         users in the Redis configuration."
    )]
    NoFile,
    /// The ACL file is unreadable or invalid.
    #[error("{0} WARNING: ACL errors detected, no change to the previously active ACL rules was performed")]
    Unreadable(String),
    /// The ACL file could not be written. The log has the reason.
    #[error("There was an error trying to save the ACLs. Please check the server logs for more information")]
    NotSaved,
    /// Each member of a cluster reads its own ACL file.
    #[error(
        "the users of this cluster come from --acl-file, and a change would reach only this node; \
         change that file at each node, or start the nodes without it"
    )]
    FileOfMember,
    /// The node has not read its users yet.
    #[error("the node is starting")]
    Starting,
    /// The cluster has the users, and the node is not in one.
    #[error("this node is not in a cluster now")]
    NoCluster,
    /// The store rejects the change, or cannot keep it, or does not know whether it was made.
    #[error(transparent)]
    Store(Arc<dyn Error + Send + Sync>),
}

impl StoreError {
    /// The error for the client.
    pub(crate) fn text(&self) -> Vec<u8> {
        match self {
            Self::Change(error @ ChangeError::Rule { .. }) => {
                [b"ERR ".to_vec(), from_text(&error.to_string())].concat()
            }
            error => format!("ERR {error}").into_bytes(),
        }
    }
}

/// The users of a node, and the log of denied requests.
#[derive(Debug)]
pub(crate) struct Access {
    users: Mutex<Arc<Users>>,
    log: Mutex<AclLog>,
    store: OnceLock<Arc<dyn UserStore>>,
    /// Number of failed logins.
    wrong_passwords: AtomicU64,
}

impl Default for Access {
    fn default() -> Self {
        Self {
            users: Mutex::new(Arc::new(Users::open())),
            log: Mutex::default(),
            store: OnceLock::new(),
            wrong_passwords: AtomicU64::new(0),
        }
    }
}

impl Access {
    pub(crate) fn users(&self) -> Arc<Users> {
        Arc::clone(&lock(&self.users))
    }

    pub(crate) fn log(&self) -> MutexGuard<'_, AclLog> {
        lock(&self.log)
    }

    /// The store of users; `None` before the node has started.
    pub(crate) fn store(&self) -> Option<&Arc<dyn UserStore>> {
        self.store.get()
    }
}

impl Node {
    /// Sets the store of users. Only the first call has an effect.
    pub fn set_user_store(&self, store: Arc<dyn UserStore>) {
        let _ = self.access.store.set(store);
    }

    /// The current users.
    pub fn users(&self) -> Arc<Users> {
        self.access.users()
    }

    /// Installs users. The returned future ends when every connection has applied them.
    pub fn install_users(&self, users: Users) -> impl Future<Output = ()> + Send + use<> {
        let users = Arc::new(users);
        // Locked until all shards have the message, so that all get two changes in the same order.
        let mut current = lock(&self.access.users);
        warn_of_unknown_rules(&current, &users);
        *current = Arc::clone(&users);
        let installed = self.ask_shards(None, move |shard| shard.install_users(&users));
        drop(current);
        async move {
            for wait in installed {
                // A shard that has ended has no connections.
                let _ = wait.await;
            }
        }
    }
}

/// Limit for the rules in a warning.
const SHOWN_RULES_MAX: usize = 32;

/// A misspelled rule denies nothing, so the operator must hear of it.
fn warn_of_unknown_rules(before: &Users, users: &Users) {
    let new = &users.unknown_rules() - &before.unknown_rules();
    if !new.is_empty() {
        let rules: Vec<_> = new.iter().take(SHOWN_RULES_MAX).map(|rule| Shown(rule).to_string()).collect();
        let (rules, count) = (rules.join(" "), new.len());
        tracing::warn!(%rules, count, "ACL rules name unknown commands or categories, and have no effect; check their spelling");
    }
}

impl Shard {
    /// Installs these users on every connection. As in Redis, this closes connections of removed users, and
    /// of subscribers without the right to one of their channels. Connections of users that are disabled or
    /// have a new password stay open.
    fn install_users(&self, users: &Arc<Users>) {
        *self.users.borrow_mut() = Arc::clone(users);
        let is_owner = |connection: &Rc<Connection>| connection.state.borrow().is_owner;
        // Found out once for each user: it may have thousands of connections.
        let mut narrowed = HashMap::new();
        for connection in self.connections.all().into_iter().filter(|connection| !is_owner(connection)) {
            let old = Arc::clone(&connection.state.borrow().user);
            let is_same = |user: &&Arc<User>| user.created == old.created || *user.name == *DEFAULT;
            if let Some(user) = users.get(&old.name).filter(is_same) {
                connection.state.borrow_mut().user = Arc::clone(user);
                let is_narrowed =
                    *narrowed.entry(Arc::as_ptr(user)).or_insert_with(|| !user.may_hear_all_of(&old));
                if is_narrowed && self.hears_what_it_may_not(&connection) {
                    self.revoke(&connection, CloseReason::AccessRevoked);
                }
            } else {
                let mut state = connection.state.borrow_mut();
                state.user = Arc::clone(users.default_user());
                state.is_authenticated = false;
                drop(state);
                self.revoke(&connection, CloseReason::UserRemoved);
            }
            check_rights_again(self, &connection);
        }
    }

    fn hears_what_it_may_not(&self, connection: &Connection) -> bool {
        let (hub, state) = (self.hub.borrow(), connection.state.borrow());
        SubscriptionKind::ALL.into_iter().any(|kind| {
            hub.subscriptions(connection.seat, kind)
                .any(|name| !state.user.may_hear(name, kind == SubscriptionKind::Pattern))
        })
    }

    /// Stops deliveries to the connection at once, although it closes a little later.
    pub(crate) fn revoke(&self, connection: &Connection, reason: CloseReason) {
        // The connection's task ends the subscriptions, in turns: there may be hundreds of thousands.
        self.hub.borrow_mut().silence(connection.seat);
        connection.close(reason);
    }
}

/// Whether the connection must authenticate first.
pub(crate) fn needs_auth(shard: &Shard, connection: &Connection) -> bool {
    let is_exempt = connection.is_sentinel && shard.node.settings.discovery.allows_anonymous;
    !is_exempt && is_unauthenticated(shard, connection)
}

/// Whether the client has not authenticated, though the node has passwords.
pub(crate) fn is_unauthenticated(shard: &Shard, connection: &Connection) -> bool {
    !connection.is_unchecked.get()
        && !connection.state.borrow().is_authenticated
        && !shard.users.borrow().default_user().is_open()
}

/// Updates whether the connection's commands need checks. Must be called when its user changes, or the users.
pub(crate) fn check_rights_again(shard: &Shard, connection: &Connection) {
    let state = connection.state.borrow();
    let is_known = state.is_authenticated || shard.users.borrow().default_user().is_open();
    connection.is_unchecked.set(is_known && state.user.is_unrestricted());
    if is_known {
        crate::resume::relay::tell_rights(shard, connection, &state.user);
    }
}

/// Marks it as a connection of the embedding program, which has all rights until it logs in as a user.
pub(crate) fn make_owner(connection: &Connection) {
    let mut state = connection.state.borrow_mut();
    state.user = Arc::clone(Users::open().default_user());
    (state.is_authenticated, state.is_owner) = (true, true);
    connection.is_unchecked.set(true);
}

/// Stands for a name that no user has, in the log and in ACL LOG.
const UNKNOWN_USER: &[u8] = b"(unknown)";

/// Logs in, if the password is correct. Returns whether it is.
pub(crate) fn log_in(call: &Call<'_>, user: &[u8], password: &[u8]) -> bool {
    let (shard, connection) = (call.shard, call.connection);
    let found = shard.users.borrow().authenticate(user, password).cloned();
    if let Some(user) = found {
        let mut state = connection.state.borrow_mut();
        state.user = user;
        (state.is_authenticated, state.is_owner) = (true, false);
        drop(state);
        check_rights_again(shard, connection);
        return true;
    }
    // With `redis://PASSWORD@host`, libraries send the password as the user's name.
    let user = if shard.users.borrow().get(user).is_some() { user } else { UNKNOWN_USER };
    let is_in_transaction = connection.state.borrow().transaction.is_some();
    let count = shard.node.access.wrong_passwords.fetch_add(1, Ordering::Relaxed) + 1;
    if count.is_power_of_two() {
        // Strangers can cause this at will, so the log gets only some of them; ACL LOG has all.
        let (client, addr) = (connection.id, &connection.peer);
        tracing::warn!(client, addr, user = %Shown(user), count, "wrong password or unknown user");
    }
    shard.node.incidents.note(Incident::Login, connection, "wrong password or unknown user");
    note(shard, connection, context(is_in_transaction), Reason::Auth, call.arg(0), user);
    false
}

/// Notes a client that wants to work without a login. Health checks send PING or HELLO without one, and accept the error.
pub(crate) fn note_missing_login(call: &Call<'_>) {
    let spec = call.spec;
    if is_for_messages(spec) || spec.name == "info" {
        call.shard.node.incidents.note(Incident::Login, call.connection, "no password");
    }
}

fn is_for_messages(spec: &CommandSpec) -> bool {
    matches!(spec.group, "pubsub" | "stream") && !spec.name.starts_with("carillon")
}

/// Adds a denied command to ACL LOG.
pub(crate) fn note_denied(call: &Call<'_>, denied: Denied) {
    let spec = call.spec;
    let (reason, object) = match denied {
        Denied::Command => (Reason::Command, spec.name.as_bytes()),
        Denied::Key(at) => (Reason::Key, call.arg(at)),
        Denied::Channel(at) => (Reason::Channel, call.arg(at)),
    };
    let connection = call.connection;
    // Libraries try other commands, such as INFO, and do without them.
    if is_for_messages(spec) {
        call.shard.node.incidents.note(Incident::Denied, connection, spec.name);
    }
    connection.state.borrow_mut().last_command = spec.name;
    let user = Arc::clone(&connection.state.borrow().user);
    let is_in_transaction = call.is_queued || connection.state.borrow().transaction.is_some();
    note(call.shard, connection, context(is_in_transaction), reason, object, &user.name);
}

/// Adds a denied command of a script to ACL LOG.
pub(crate) fn note_denied_in_script(
    shard: &Shard,
    connection: &Connection,
    spec: &CommandSpec,
    denied: Denied,
    channel: &[u8],
) {
    let (reason, object) = match denied {
        Denied::Command => (Reason::Command, spec.name.as_bytes()),
        Denied::Key(_) | Denied::Channel(_) => (Reason::Channel, channel),
    };
    let user = Arc::clone(&connection.state.borrow().user);
    note(shard, connection, Context::Lua, reason, object, &user.name);
}

fn context(is_in_transaction: bool) -> Context {
    if is_in_transaction { Context::Multi } else { Context::Toplevel }
}

fn note(
    shard: &Shard,
    connection: &Connection,
    context: Context,
    reason: Reason,
    object: &[u8],
    user: &[u8],
) {
    let client = handlers::describe_client(shard, connection);
    shard.node.access.log().add(LogEntry {
        count: 1,
        reason,
        context,
        object: object.to_vec(),
        username: user.to_vec(),
        client: client.trim_ascii_end().to_vec(),
        at: shard.node.started.elapsed(),
        created: std::time::Duration::ZERO,
        id: 0,
    });
}
