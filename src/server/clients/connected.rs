//! [`Clients`]: the connected clients, for `CLIENT LIST`, and a way to disconnect each.

use super::mailbox::Mailbox;
use crate::access::User;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Instant;
use tokio::sync::Notify;

/// The part of a connection's state that other connections can see, for example in `CLIENT LIST`.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) id: u64,
    pub(crate) address: SocketAddr,
    pub(crate) local: SocketAddr,
    pub(crate) since: Instant,
    /// What the client says about itself.
    pub(crate) info: Mutex<ClientInfo>,
    pub(crate) database: AtomicUsize,
    /// The index in `COMMANDS` of the client's last command.
    pub(crate) last_command: AtomicUsize,
    /// When that command ran, in milliseconds after `since`.
    pub(crate) last_active: AtomicU64,
    pub(crate) commands: AtomicU64,
    pub(crate) protocol: AtomicU8,
    /// Bytes of requests and replies that the connection buffers while it waits for the client.
    pub(crate) held: AtomicU64,
    pub(super) mailbox: Mutex<Mailbox>,
    /// Bytes in the mailbox. They change only under its lock.
    pub(super) mail_bytes: AtomicU64,
    killed: AtomicBool,
    /// The reason, if the server disconnected the client on its own initiative. `CLIENT KILL` sets none.
    why: OnceLock<String>,
    wake: Notify,
}

/// What a client says about itself.
#[derive(Debug, Default, Clone)]
pub(crate) struct ClientInfo {
    pub(crate) name: String,
    pub(crate) user: Option<Arc<User>>,
    pub(crate) library: String,
    pub(crate) library_version: String,
}

impl ClientInfo {
    pub(crate) fn user_name(&self) -> &str {
        self.user.as_ref().map_or("", |user| &user.name)
    }
}

impl Client {
    pub(crate) fn speaks_resp3(&self) -> bool {
        self.protocol.load(Ordering::Relaxed) == 3
    }

    /// Bytes of the messages that wait in the mailbox.
    pub(crate) fn mail_bytes(&self) -> u64 {
        self.mail_bytes.load(Ordering::Acquire)
    }

    pub(super) fn mailbox(&self) -> MutexGuard<'_, Mailbox> {
        self.mailbox.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// All memory of this client that counts against the limit for all clients.
    pub(super) fn total_bytes(&self) -> u64 {
        self.held.load(Ordering::Relaxed) + self.mail_bytes()
    }

    /// Disconnects the client once its running command has finished.
    pub(crate) fn kill(&self) {
        self.killed.store(true, Ordering::Release);
        self.wake.notify_one();
    }

    /// Disconnects the client. `why` is logged and sent to the client.
    pub(crate) fn disconnect(&self, why: String) {
        let _ = self.why.set(why);
        self.kill();
    }

    /// Whether the connection has recorded that it holds memory.
    pub(crate) fn holds_memory(&self) -> bool {
        self.held.load(Ordering::Relaxed) != 0
    }

    /// Returns the reason that was passed to `disconnect`, if any.
    pub(crate) fn disconnect_reason(&self) -> Option<&str> {
        self.why.get().map(String::as_str)
    }

    /// Whether `kill` or `disconnect` was called.
    pub(crate) fn is_killed(&self) -> bool {
        self.killed.load(Ordering::Acquire)
    }

    /// Waits until the client is killed, gets mail, or the server stops. Another wait may have consumed the
    /// notification, so check for these first.
    pub(crate) async fn notified(&self) {
        self.wake.notified().await;
    }

    /// Ends the current or the next call of `notified`.
    pub(crate) fn notify(&self) {
        self.wake.notify_one();
    }

    pub(crate) fn info(&self) -> MutexGuard<'_, ClientInfo> {
        self.info.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The connected clients.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    last_id: AtomicU64,
    connected: Mutex<BTreeMap<u64, Arc<Client>>>,
    count: AtomicUsize,
    stopping: AtomicBool,
    gone: Notify,
}

impl Clients {
    fn connected(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<Client>>> {
        self.connected.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a client.
    pub(crate) fn add(&self, address: SocketAddr, local: SocketAddr) -> Arc<Client> {
        let client = Arc::new(Client {
            id: self.last_id.fetch_add(1, Ordering::Relaxed) + 1,
            address,
            local,
            since: Instant::now(),
            info: Mutex::default(),
            database: AtomicUsize::new(0),
            last_command: AtomicUsize::new(usize::MAX),
            last_active: AtomicU64::new(0),
            commands: AtomicU64::new(0),
            protocol: AtomicU8::new(2),
            held: AtomicU64::new(0),
            mailbox: Mutex::default(),
            mail_bytes: AtomicU64::new(0),
            killed: AtomicBool::new(false),
            why: OnceLock::new(),
            wake: Notify::new(),
        });
        self.connected().insert(client.id, client.clone());
        self.count.fetch_add(1, Ordering::Relaxed);
        client
    }

    /// Removes a client.
    pub(crate) fn remove(&self, id: u64) {
        if self.connected().remove(&id).is_some() && self.count.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.gone.notify_one();
        }
    }

    pub(crate) fn get(&self, id: u64) -> Option<Arc<Client>> {
        self.connected().get(&id).cloned()
    }

    /// Returns the number of connected clients.
    pub(crate) fn count(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }

    /// All clients, oldest first.
    pub(crate) fn all(&self) -> Vec<Arc<Client>> {
        self.connected().values().cloned().collect()
    }

    /// The client that holds the most memory.
    pub(crate) fn largest(&self) -> Option<Arc<Client>> {
        let held = |client: &Arc<Client>| client.total_bytes();
        let connected = self.connected();
        connected.values().filter(|client| held(client) > 0).max_by_key(|client| held(client)).cloned()
    }

    /// Whether the server is stopping.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Tells every connection to answer what it has received, and then to close.
    pub(crate) fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
        self.all().iter().for_each(|client| client.wake.notify_one());
    }

    /// Waits until no client is connected.
    pub(crate) async fn all_gone(&self) {
        while self.count.load(Ordering::Acquire) > 0 {
            self.gone.notified().await;
        }
    }
}
