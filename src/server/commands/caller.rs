//! [`Caller`]: what the server knows about a connection: its client, its user and its settings.

use crate::access::User;
use crate::clients::Client;
use crate::events::Mode;
use crate::keyspaces::{Choice, Kind, Levels, NodeRequests};
use crate::node::View;
use crate::server::Server;
use esker_redis::keyspace::{KeyAccess, Keyspace};
use esker_redis::{ErrorReply, Flag, Host, Role, Row};
use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use tokio::sync::watch;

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

/// For how long `CLIENT CACHING` holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Caching {
    Unset,
    NextCommand,
    /// The next command was `MULTI`.
    Transaction,
}

/// The server's side of a connection.
pub(crate) struct Caller {
    pub(crate) server: Arc<Server>,
    pub(crate) client: Arc<Client>,
    /// `None` until the client has authenticated, if that is needed.
    pub(crate) user: Option<Arc<User>>,
    /// How often the server's users had changed when `user` was last refreshed.
    known_changes: u64,
    pub(crate) replies: Replies,
    pub(super) levels: Levels,
    /// How many replicas acknowledged the last write.
    pub(super) acks: Arc<AtomicU32>,
    /// The requests of the pipeline, which lends them while it runs commands.
    pub(crate) node_requests: Option<Box<NodeRequests>>,
    /// The memory of the client's subscriptions. It is 0 only if there are none.
    pub(crate) subscription_bytes: usize,
    pub(super) tracking: Option<Mode>,
    pub(super) caching: Caching,
    /// The pending command uses no keys, and its connection must send the mail now. The connection resets
    /// this.
    pub(crate) waits_for_events: bool,
    /// `CLIENT TRACKING ON` has waited for the other nodes, and runs again.
    pub(super) has_asked_for_changes: bool,
    /// The keyspace of the last command. A replicated one need not be chosen again until `views` has changed.
    chosen: Option<Choice>,
    views: watch::Receiver<Arc<View>>,
}

impl Caller {
    pub(crate) fn new(server: Arc<Server>, client: Arc<Client>) -> Caller {
        let mut caller = Caller {
            client,
            user: None,
            known_changes: server.access.changes(),
            replies: Replies::On,
            levels: Levels { read: server.config.level, write: server.config.level },
            acks: Arc::default(),
            node_requests: None,
            subscription_bytes: 0,
            tracking: None,
            caching: Caching::Unset,
            waits_for_events: false,
            has_asked_for_changes: false,
            chosen: None,
            views: server.node.views(),
            server,
        };
        caller.become_user(caller.server.access.unauthenticated_user());
        caller
    }

    /// The caller of one of the server's commands.
    pub(super) fn of(host: &mut dyn Host) -> &mut Caller {
        (host as &mut dyn Any).downcast_mut().expect("the server is the host of its commands")
    }

    /// Sets the user, or removes it.
    pub(super) fn become_user(&mut self, user: Option<Arc<User>>) {
        self.client.info().user.clone_from(&user);
        self.user = user;
    }

    /// Whether the client is a subscriber in RESP2, where it cannot tell most replies from messages.
    pub(super) fn only_listens(&self) -> bool {
        self.subscription_bytes > 0 && !self.client.speaks_resp3()
    }

    pub(super) fn stop_tracking(&mut self) {
        if self.tracking.take().is_some() {
            self.server.events.stop_tracking(self.client.id);
        }
        self.caching = Caching::Unset;
    }

    /// Ends the client's subscriptions and its tracking.
    pub(crate) fn stop_listening(&mut self) {
        self.stop_tracking();
        if std::mem::take(&mut self.subscription_bytes) > 0 {
            self.server.events.unsubscribe_all(self.client.id);
        }
    }

    /// Notes that the command with this index in the table has its reply.
    #[inline]
    pub(crate) fn end_command(&mut self, command: usize, has_failed: bool) {
        if self.caching == Caching::Unset {
            return;
        }
        let command = self.server.redis.table.commands().get(command);
        let has = |role| command.is_some_and(|command| command.has_role(role));
        self.caching = if has(Role::RunsTransaction) || has(Role::DiscardsTransaction) {
            Caching::Unset
        } else if self.caching == Caching::Transaction || has(Role::KeepsCaching) {
            self.caching
        } else if has(Role::BeginsTransaction) && !has_failed {
            Caching::Transaction
        } else {
            Caching::Unset
        };
    }

    /// Refreshes `user` if the server's users have changed since the last call.
    pub(crate) fn update_user(&mut self) {
        let changes = self.server.access.changes();
        if self.known_changes != changes {
            self.known_changes = changes;
            self.become_user(self.server.access.current(self.user.as_deref()));
        }
    }

    /// Returns the keyspace for the next command on a database, unless it is that of the last command.
    pub(crate) fn changed_keyspace(&mut self, database: usize) -> Option<Arc<dyn Keyspace>> {
        // The end of an adoption changes no view.
        let is_current = |chosen: Choice| {
            (chosen.database, chosen.levels) == (database, self.levels) && chosen.kind != Kind::Plain
        };
        if self.chosen.is_some_and(is_current) && !self.views.has_changed().unwrap_or(true) {
            return None;
        }
        self.views.mark_unchanged();
        let choice = Choice::of(&self.server, database, self.levels)?;
        (self.chosen.replace(choice) != Some(choice)).then(|| choice.keyspace(&self.server, &self.acks))?
    }

    /// The keyspaces that may have keys, with the numbers of their databases.
    pub(super) fn keyspaces(&self) -> Vec<(usize, Arc<dyn Keyspace>)> {
        let choices = (0..self.server.databases.count())
            .filter_map(|number| Choice::of(&self.server, number, self.levels));
        let existing =
            choices.filter(|choice| !matches!(choice.kind, Kind::Absent | Kind::Replicated(_, None)));
        existing
            .filter_map(|choice| Some((choice.database, choice.keyspace(&self.server, &self.acks)?)))
            .collect()
    }

    /// Refuses users who have no right to the keyspace of a database.
    pub(super) fn check_keyspace(&self, database: usize) -> Result<(), ErrorReply> {
        let name = self.server.databases.get(database).map_or("", |database| &database.name);
        match &self.user {
            Some(user) if !user.may_use(name) => Err(ErrorReply::new(format!(
                "NOPERM User {} has no permissions to access the keyspace '{name}'; SELECT another one",
                user.name
            ))),
            _ => Ok(()),
        }
    }
}

/// The error for a command that a client must not send while it [only listens](Caller::only_listens).
pub(super) fn not_for_subscribers(name: &str) -> ErrorReply {
    ErrorReply::new(format!(
        "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
    ))
}

impl Host for Caller {
    fn keyspace(&self, database: usize) -> Option<Arc<dyn Keyspace>> {
        self.server.databases.get(database).filter(|database| database.is_selectable())?;
        Choice::of(&self.server, database, self.levels)?.keyspace(&self.server, &self.acks)
    }

    fn fork(&self) -> Box<dyn Host> {
        let (server, client, user) = (self.server.clone(), self.client.clone(), self.user.clone());
        Box::new(Caller {
            server,
            client,
            user,
            acks: self.acks.clone(),
            node_requests: None,
            views: self.views.clone(),
            ..*self
        })
    }

    fn note_atomic(&self, database: usize) {
        if let Some(database) = self.server.databases.get(database) {
            database.atomic_use.note();
        }
    }

    fn check_rights(&self, command: &Row, database: usize) -> Result<(), ErrorReply> {
        let Some(user) = &self.user else {
            return if command.has(Flag::NoAuth) {
                Ok(())
            } else {
                Err(ErrorReply::fixed("NOAUTH Authentication required."))
            };
        };
        // `PUBSUB` checks this itself, to name its subcommand.
        if self.only_listens() && !command.has_role(Role::ForSubscribers) {
            return Err(not_for_subscribers(command.name));
        }
        if !self.server.config.scripts && command.has(Flag::Scripting) {
            return Err(ErrorReply::fixed(
                "NOPERM scripts are switched off on this server by the option `scripts`",
            ));
        }
        if user.read_only && (command.access.writes() || command.has_role(Role::Publishes))
            || !user.scripts && command.has(Flag::Scripting)
        {
            return Err(ErrorReply::new(format!(
                "NOPERM User {} has no permissions to run the '{}' command",
                user.name, command.name
            )));
        }
        if command.access == KeyAccess::None {
            return Ok(());
        }
        // An operator may watch a restore, or empty the cluster for another one.
        if self.server.is_restoring.load(Ordering::Relaxed) && !command.has(Flag::Loading) {
            return Err(ErrorReply::refusal(
                "LOADING a restore of a backup has not finished; see `esker cluster status`",
            ));
        }
        self.check_keyspace(database)
    }

    fn will_read(&self, database: usize, key: &[u8]) {
        if let (Some(Mode::Reads), _) | (Some(Mode::OptIn), true) | (Some(Mode::OptOut), false) =
            (self.tracking, self.caching != Caching::Unset)
        {
            self.server.events.track(self.client.id, database, key, &|| self.keyspace(database));
        }
    }

    fn check_unrestricted(&self, what: &str) -> Result<(), ErrorReply> {
        match &self.user {
            Some(user) if !user.is_unrestricted() => Err(ErrorReply::new(format!(
                "NOPERM User {} has no permissions to run '{what}', which is for users who may do everything",
                user.name
            ))),
            _ => Ok(()),
        }
    }

    fn requests(&mut self) -> Option<&mut dyn Any> {
        Some(&mut **self.node_requests.get_or_insert_default())
    }

    fn has_requests(&self) -> bool {
        self.node_requests.as_ref().is_some_and(|requests| !requests.is_empty())
    }

    fn count_calls(&self, command: usize, calls: u64, errors: u64) {
        self.server.metrics.commands.count(command, calls, errors);
    }

    fn is_stopping(&self) -> bool {
        self.server.clients.is_stopping()
    }
}
