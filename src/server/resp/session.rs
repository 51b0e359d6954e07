//! [`Session`]: the state of a connection between commands.

use super::blocking::Blocking;
use super::context::Resume;
use super::parse::Limits;
use super::transaction::Transaction;
use crate::access::{Access, User};
use crate::clients::Client;
use crate::database::{Levels, Lookups};
use crate::server::Server;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

/// Which replies are sent; see `CLIENT REPLY`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replies {
    /// Every reply is sent.
    On,
    /// No reply is sent.
    Off,
    /// The reply to the next command is skipped.
    SkipNext,
    /// The reply to the current command is skipped.
    Skip,
}

/// The state of a connection between commands.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) client: Arc<Client>,
    /// The number of the selected database.
    pub(crate) database: usize,
    /// `None` until the client has authenticated, if that is needed.
    pub(crate) user: Option<Arc<User>>,
    /// The value of [`Access::changes`] when `user` was last refreshed.
    known_changes: u64,
    pub(crate) resp3: bool,
    pub(crate) replies: Replies,
    /// The consistency levels.
    pub(crate) levels: Levels,
    /// How many replicas acknowledged the last write.
    pub(crate) acks: Arc<AtomicU32>,
    /// The values that a suspended command has waited for. The command takes them when it runs again.
    pub(crate) resume: Resume,
    pub(crate) transaction: Transaction,
    pub(crate) blocking: Blocking,
    /// Hits and misses that are not in the server's counters yet.
    pub(crate) lookups: Lookups,
    /// How long scripts have run since they last let other connections go first.
    pub(crate) script_time: Duration,
}

impl Session {
    pub(crate) fn new(server: &Server, client: Arc<Client>) -> Session {
        let levels = Levels { read: server.config.level, write: server.config.level };
        let mut session = Session {
            client,
            database: 0,
            user: None,
            known_changes: server.access.changes(),
            resp3: false,
            replies: Replies::On,
            levels,
            acks: Arc::default(),
            resume: Resume::Again,
            transaction: Transaction::default(),
            blocking: Blocking::default(),
            lookups: Lookups::default(),
            script_time: Duration::ZERO,
        };
        session.reset(server);
        session
    }

    /// Returns a session with the same client, user and settings, for commands that run on another thread.
    pub(crate) fn fork(&self) -> Session {
        Session {
            client: self.client.clone(),
            user: self.user.clone(),
            acks: self.acks.clone(),
            resume: Resume::Again,
            transaction: Transaction::default(),
            blocking: Blocking::default(),
            lookups: Lookups::default(),
            ..*self
        }
    }

    /// Resets the state to that of a new connection.
    pub(crate) fn reset(&mut self, server: &Server) {
        self.speak_resp3(false);
        self.select(0);
        self.transaction = Transaction::default();
        self.replies = Replies::On;
        self.levels = Levels { read: server.config.level, write: server.config.level };
        self.become_user(server.access.unauthenticated_user());
        self.client.info().name.clear();
    }

    /// Sets the user, or removes it.
    pub(crate) fn become_user(&mut self, user: Option<Arc<User>>) {
        self.client.info().user = user.as_ref().map(|user| user.name.clone()).unwrap_or_default();
        self.user = user;
    }

    /// Refreshes `user` if the server's users have changed since the last call.
    pub(crate) fn update_user(&mut self, access: &Access) {
        let changes = access.changes();
        if self.known_changes != changes {
            self.known_changes = changes;
            self.become_user(access.current(self.user.as_deref()));
        }
    }

    pub(crate) fn select(&mut self, database: usize) {
        self.database = database;
        self.client.database.store(database, std::sync::atomic::Ordering::Relaxed);
    }

    pub(crate) fn speak_resp3(&mut self, yes: bool) {
        self.resp3 = yes;
        self.client.protocol.store(if yes { 3 } else { 2 }, std::sync::atomic::Ordering::Relaxed);
    }

    /// Returns the size limits for this connection's requests. They are lower before authentication.
    pub(crate) fn limits<'a>(&self, server: &'a Server) -> &'a Limits {
        if self.user.is_some() { &server.limits } else { &Limits::UNAUTHENTICATED }
    }
}
