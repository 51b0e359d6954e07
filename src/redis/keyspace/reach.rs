//! [`Keyspace`]: the keys of a database, and the two ways to reach them: [`Local`] and [`Remote`].

use super::pages::Pages;
use super::scan::{KeyCounts, Matches, Scan, ScanPage};
use super::transaction::{Attempt, Later, Watch, Work};
use crate::args::Args;
use crate::error_reply::ErrorReply;
use crate::reply::Reply;
use crate::value::StoredValue;
use esker::Commit;
use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

/// How a command accesses keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyAccess {
    /// The command accesses no keys.
    None,
    /// The command only reads.
    Read,
    /// A blind write: the written value does not depend on stored values.
    Write,
    /// The write depends on a read, and does no harm if another client writes in between.
    Update,
    /// The write depends on a read, and the result would be wrong if another client wrote in between.
    Atomic,
}

impl KeyAccess {
    /// Whether the command may write keys.
    pub fn writes(self) -> bool {
        !matches!(self, KeyAccess::None | KeyAccess::Read)
    }
}

/// The keys of a database.
pub trait Keyspace: Any + Pages {
    /// How commands reach the keys.
    fn reach(&self) -> Reach<'_>;

    /// The time by which its keys expire, in milliseconds since 1970. Commands read no other wall clock.
    fn now_ms(&self) -> u64 {
        crate::value::now_ms()
    }

    /// The same time, for a command that sets an expiry or gives the time away. Fails if it is only a guess.
    fn known_ms(&self) -> Result<u64, ErrorReply> {
        Ok(self.now_ms())
    }

    /// What such a command should wait for, if the time will be known soon.
    fn search_for_time(&self) -> Option<Later<()>> {
        None
    }

    /// What must happen before the first write, such as the creation of the keyspace. The command then runs
    /// again, on the keyspace that its host has by then.
    fn preparation(&self) -> Option<Later<()>> {
        None
    }

    /// Refuses `command` if several commands cannot run atomically here. `instead` is the alternative that
    /// the error suggests.
    fn check_atomic(&self, _command: &str, _instead: &str) -> Result<(), ErrorReply> {
        Ok(())
    }

    /// Whether transactions run on several nodes.
    fn is_shared(&self) -> bool {
        false
    }

    /// Whether pairs may vanish, as they do in a cache.
    fn evicts(&self) -> bool {
        false
    }

    /// Whether this is a cache whose policy may evict a key that holds `stored`.
    fn may_evict(&self, _stored: &StoredValue) -> bool {
        false
    }

    /// If this is a cache: the same keyspace, but its writes succeed even if it is full.
    fn without_limit(&self) -> Option<Arc<dyn Keyspace>> {
        None
    }

    /// Returns a page of `SCAN`.
    fn scan(self: Arc<Self>, scan: Scan) -> Later<ScanPage>;

    /// Offers the keys to `matches` until it is full.
    fn keys(self: Arc<Self>, matches: Matches) -> Later<Matches>;

    /// Returns the key that a random number leads to.
    fn random_key(self: Arc<Self>, random: u64) -> Later<Option<Vec<u8>>>;

    /// Counts the keys.
    fn count(self: Arc<Self>) -> Later<KeyCounts>;

    /// Deletes every key.
    fn clear(self: Arc<Self>) -> Result<Cleared, ErrorReply>;
}

/// Reads a key of any keyspace, outside a command.
pub fn read(keyspace: Arc<dyn Keyspace>, key: Vec<u8>) -> Later<Option<StoredValue>> {
    Box::pin(async move {
        let attempt = match keyspace.reach() {
            Reach::Local(local) => return local.get(&key),
            Reach::Remote(remote) => remote.begin(&[&key], KeyAccess::Read, "get")?,
        };
        attempt.await?.transaction().get(&key)
    })
}

/// When the keys of a keyspace are gone.
pub enum Cleared {
    /// They are gone now. The commit, if there is one, tells when that is durable.
    Now(Option<Commit>),
    /// This future deletes them, durably.
    Later(Later<()>),
}

/// Where the keys of a keyspace are.
#[derive(Clone, Copy)]
pub enum Reach<'a> {
    /// The only copy is in this process.
    Local(&'a dyn Local),
    /// Other processes take part in each request.
    Remote(&'a dyn Remote),
}

/// A blind write.
#[derive(Clone, Copy, Debug)]
pub struct Put<'a> {
    /// The key.
    pub key: &'a [u8],
    /// A string.
    pub value: &'a [u8],
    /// In milliseconds since 1970.
    pub expires_at: Option<u64>,
}

/// A keyspace that answers at once. A write is visible when its call returns, and its [`Commit`] tells when
/// it is durable.
pub trait Local {
    /// Reads a key.
    fn get(&self, key: &[u8]) -> Result<Option<StoredValue>, ErrorReply>;

    /// Reads several keys from one state of the store.
    fn get_all(&self, keys: Args<'_>) -> Result<Vec<Option<StoredValue>>, ErrorReply> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    /// Returns the sync that the reply to a read of `key` must wait for, because it may show a write that is
    /// not durable yet. `None` for `key` stands for any keys.
    fn pending_sync(&self, _key: Option<&[u8]>) -> Option<Commit> {
        None
    }

    /// Whether its own commits are synced, and so cover all earlier writes.
    fn syncs_writes(&self) -> bool {
        false
    }

    /// Writes pairs atomically, without a read.
    fn put_all(&self, puts: &[Put<'_>]) -> Result<Option<Commit>, ErrorReply>;

    /// Removes a key if it has expired, so that a clock that goes back cannot show it again. That is durable
    /// no later than the next write. Returns whether the key is gone.
    fn remove_expired(&self, _key: &[u8]) -> Result<bool, ErrorReply> {
        Ok(true)
    }

    /// Starts to watch a key, as [`Transaction::watch`](super::Transaction::watch) does on a remote keyspace.
    fn watch(&self, key: &[u8]) -> Result<Watch, ErrorReply>;

    /// Runs `work` in a transaction on `keys`, which are sorted and distinct, and commits it. Nobody else
    /// writes them meanwhile.
    fn transact(&self, keys: &[&[u8]], work: Work<'_>) -> Result<Option<Commit>, ErrorReply>;

    /// Like [`transact`](Local::transact), for a single command. It uses no watches, so there may be a
    /// quicker way.
    fn update(&self, keys: &[&[u8]], work: Work<'_>) -> Result<Option<Commit>, ErrorReply> {
        self.transact(keys, work)
    }
}

/// Writes the reply to a command from what its key holds.
pub type Answer = Box<dyn FnOnce(Option<&StoredValue>, &mut Reply<'_>) -> Result<(), ErrorReply> + Send>;

/// Writes the reply to a command from what its keys hold.
pub type AnswerAll = Box<dyn FnOnce(&[Option<StoredValue>], &mut Reply<'_>) -> Result<(), ErrorReply> + Send>;

/// Where the requests of a command go, and where its reply belongs.
#[derive(Debug)]
pub struct Outbox<'a> {
    /// The requests of the pipeline so far, as [`Host::requests`](crate::Host::requests) gives them.
    pub requests: &'a mut dyn Any,
    /// The offset in the output at which the reply is to be inserted.
    pub offset: usize,
    /// Whether the client speaks RESP3.
    pub resp3: bool,
}

/// What has become of the requests of a command.
pub enum Sent {
    /// They have joined those of the pipeline.
    Together,
    /// They must wait until those of the pipeline are answered.
    NotYet,
    /// This future sends them, and returns the encoded reply.
    Alone(Later<Vec<u8>>),
}

/// A keyspace that answers later. Outside a transaction, each key is a request of its own.
pub trait Remote {
    /// Reads a key. Counts a hit or a miss if `counts` is set.
    fn get(&self, outbox: Outbox<'_>, key: &[u8], counts: bool, answer: Answer) -> Result<Sent, ErrorReply>;

    /// Reads keys, and counts hits and misses. With `ignores_content`, any of a key's concurrent values will
    /// do.
    fn get_all(
        &self,
        outbox: Outbox<'_>,
        keys: Args<'_>,
        ignores_content: bool,
        answer: AnswerAll,
    ) -> Result<Sent, ErrorReply>;

    /// Writes pairs without a read, and replies OK.
    fn put_all(&self, outbox: Outbox<'_>, puts: &[Put<'_>]) -> Result<Sent, ErrorReply>;

    /// Deletes keys, and replies how many existed.
    fn delete_all(&self, outbox: Outbox<'_>, keys: Args<'_>) -> Result<Sent, ErrorReply>;

    /// Whether these keys can change atomically. If so, a command on several of them runs in a transaction.
    fn can_join(&self, keys: &mut dyn Iterator<Item = &[u8]>) -> bool;

    /// Whether a blind write of this key should run in a transaction too, because it can then share a commit
    /// with others.
    fn is_busy(&self, _key: &[u8]) -> bool {
        false
    }

    /// How long an attempt may wait for a thread. After that its command fails with `OVERLOADED`, and has
    /// done nothing.
    fn patience(&self) -> Duration {
        Duration::from_secs(5)
    }

    /// Begins a transaction of `command` on `keys`, which are sorted and distinct. Unless `access` writes, it
    /// is confirmed.
    fn begin(
        &self,
        keys: &[&[u8]],
        access: KeyAccess,
        command: &str,
    ) -> Result<Later<Box<dyn Attempt>>, ErrorReply>;
}
