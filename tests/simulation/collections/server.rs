//! [`Requester`]: a linearizable keyspace on a simulated node.
//!
//! The server's files for attempts, rounds and pages are compiled into this package as they are. They find the stand-ins of this
//! file under the names of the server's modules, and [`runtime`](super::runtime) under the name `tokio`.

#![allow(dead_code, reason = "the server uses more of its files than the simulation does")]

#[path = "../../../src/server/keyspaces/assumed.rs"]
mod assumed;
#[path = "../../../src/server/database/rounds.rs"]
pub(crate) mod database;
#[path = "../../../src/server/keyspaces/fetched.rs"]
mod fetched;
#[path = "../../../src/server/keyspaces/linearizable.rs"]
mod linearizable;
#[path = "../../../src/server/keyspaces/pages.rs"]
mod pages;
#[path = "../../../src/server/database/receipt.rs"]
pub(super) mod receipt;
#[path = "../../../src/server/keyspaces/responses.rs"]
mod responses;

pub(crate) mod config {
    #[derive(PartialEq)]
    pub(crate) enum Siblings {
        Error,
    }
}

pub(crate) mod node {
    pub(crate) use super::NodeHandle;
}

mod requester {
    pub(super) use super::Requester;
}

use super::order::Headers;
use super::runtime::{blocking, time::Instant};
use crate::workload::KEYSPACE;
use esker::{Durability, Slice};
use esker_cluster::consensus::is_bookkeeping;
use esker_cluster::request::{AtomicKey, Condition, Level, Operation, Request, Response};
use esker_cluster::store::{Change, KeyspaceId, Store};
use esker_redis::keyspace::*;
use esker_redis::value::StoredValue;
use esker_redis::{Args, ErrorReply};
use real_tokio::sync::oneshot;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

/// A safeguard that a test takes away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    /// Headers are written whatever their keys hold.
    NoConditions,
    /// The collector only reads the header. So it may remove pages before the commit that names them.
    NoFence,
    /// A receipt is overwritten whatever it holds. So a round that was done runs again.
    UnreadReceipts,
}

/// What the servers of a schedule tell the simulation.
#[derive(Default)]
pub(super) struct Notes {
    /// The requests of the server that has just run.
    pub(super) requests: Vec<(Request, oneshot::Sender<Response>)>,
    pub(super) counts: BTreeMap<&'static str, u64>,
    /// The headers that were acknowledged.
    headers: Vec<Slice>,
}

/// The way of a server to its node.
pub(crate) struct NodeHandle {
    pub(super) store: Weak<Store>,
    pub(super) notes: Arc<Mutex<Notes>>,
    pub(super) flaw: Option<Flaw>,
    /// How many attempts have added changes since the last round was sent.
    pub(super) joined: Mutex<usize>,
}

impl NodeHandle {
    fn store(&self) -> Arc<Store> {
        self.store.upgrade().unwrap()
    }

    fn notes(&self) -> MutexGuard<'_, Notes> {
        self.notes.lock().unwrap()
    }

    pub(super) fn count(&self, what: &'static str, more: usize) {
        if more > 0 {
            *self.notes().counts.entry(what).or_default() += more as u64;
        }
    }

    pub(crate) async fn request(&self, mut request: Request) -> Response {
        let (mut headers, mut voids_receipt) = (Vec::new(), false);
        if let Operation::Atomic { keys, .. } = &mut request.operation
            && let [AtomicKey { key, condition, .. }] = &mut keys[..]
            && is_bookkeeping(key)
        {
            voids_receipt = true;
            *condition = if self.flaw == Some(Flaw::UnreadReceipts) { Condition::Any } else { *condition };
        } else if let Operation::Atomic { keys, .. } = &mut request.operation
            && keys.iter().any(|key| key.change.is_some() && !is_page(&key.key))
        {
            self.count("rounds shared", usize::from(std::mem::take(&mut *self.joined.lock().unwrap()) > 1));
            for AtomicKey { condition, change, .. } in keys {
                headers.extend(if let Some(Change::Put { value, .. }) = change {
                    Some(value.clone())
                } else {
                    None
                });
                *condition = if self.flaw == Some(Flaw::NoConditions) { Condition::Any } else { *condition };
            }
        }
        let (answer, answered) = oneshot::channel();
        self.notes().requests.push((request, answer));
        let response = blocking(answered).await.unwrap();
        match response {
            Response::Written { .. } if voids_receipt => self.count("receipts voided", 1),
            Response::Scanned { .. } if voids_receipt => self.count("receipts read", 1),
            Response::Written { .. } => self.notes().headers.append(&mut headers),
            _ => {}
        }
        response
    }
}

/// The keyspace, as all clients of a server share it.
pub(super) struct ReplicatedKeyspace {
    pub(super) node: NodeHandle,
    pub(super) timeout: Duration,
    pub(super) rounds: database::Rounds,
    pub(super) receipts: receipt::Receipts,
}

impl ReplicatedKeyspace {
    fn request(&self, keyspace: KeyspaceId, operation: Operation, level: Level) -> Request {
        Request {
            keyspace,
            operation,
            level,
            sloppy: false,
            durability: Durability::Synced,
            timeout: self.timeout,
        }
    }

    /// Only pages are read this way.
    async fn get(&self, keyspace: KeyspaceId, key: Slice, level: Level) -> Response {
        self.node.count("pages fetched", 1);
        self.node.request(self.request(keyspace, Operation::Get { key, context: None }, level)).await
    }
}

/// The keyspace, as one client uses it.
#[derive(Clone)]
pub(super) struct Requester {
    pub(super) keyspace: Arc<ReplicatedKeyspace>,
    id: Option<KeyspaceId>,
    acks: Arc<AtomicU32>,
    pub(super) headers: Arc<Mutex<Headers>>,
}

impl Requester {
    pub(super) fn new(keyspace: ReplicatedKeyspace) -> Requester {
        Requester {
            keyspace: Arc::new(keyspace),
            id: Some(KEYSPACE),
            acks: Arc::default(),
            headers: Arc::default(),
        }
    }

    fn has_old_nodes(&self) -> bool {
        false
    }

    fn id(&self) -> Result<KeyspaceId, ErrorReply> {
        Ok(KEYSPACE)
    }
}

impl PageSource for Requester {
    fn read_page(&self, key: &[u8]) -> Result<Option<Slice>, ErrorReply> {
        pages::read(self, key, false)
            .inspect(|page| self.keyspace.node.count("pages not found", page.is_none().into()))
    }
}

impl Pages for Requester {
    fn write_pages(&self, pages: &[(Vec<u8>, Slice)]) -> Result<(), ErrorReply> {
        self.keyspace.node.count("pages written", pages.len());
        let puts =
            pages.iter().map(|(key, page)| (key, Change::Put { value: page.clone(), expires_at: None }));
        wait_for(pages::change(self, puts))
    }

    fn remove_pages(&self, keys: &[Vec<u8>]) -> Result<(), ErrorReply> {
        wait_for(pages::change(self, keys.iter().map(pages::deletion)))
    }

    /// The collector of a simulation does not wait for the lease. Only that protects a tree whose key was absent, so a tree is
    /// listed once a header has named it.
    fn list_pages(&self, from: &[u8]) -> Result<PageList, ErrorReply> {
        let (mut list, notes) = (pages::list(self, from)?, self.keyspace.node.notes());
        let tree = |key: &[u8]| key[key.len() - 26..][..8].to_vec();
        let mut trees: BTreeSet<_> = list.keys.iter().map(|key| tree(key)).collect();
        trees.retain(|tree| notes.headers.iter().rev().any(|header| header.windows(8).any(|id| id == tree)));
        list.keys.retain(|key| trees.contains(&tree(key)));
        Ok(list)
    }
}

/// An attempt whose time is simulated, since the commands measure it by the real clock. It records its [`Headers`].
struct Timed {
    attempt: Box<dyn Attempt>,
    requester: Requester,
    began: Instant,
    is_skipped: bool,
}

/// The index of one of the two keys.
fn index(key: &[u8]) -> usize {
    usize::from(key.ends_with(b"1"))
}

impl Transaction for Timed {
    fn get(&mut self, key: &[u8]) -> Result<Option<StoredValue>, ErrorReply> {
        let stored = self.attempt.transaction().get(key)?;
        let hash = stored.as_ref().map_or(0, |stored| xxh3_64(&stored.value));
        self.requester.headers.lock().unwrap().read[index(key)] = Some(hash);
        Ok(stored)
    }

    fn put(&mut self, key: &[u8], value: Cow<'_, [u8]>, expires_at: Option<u64>) {
        self.requester.headers.lock().unwrap().written[index(key)] = Some(xxh3_64(&value));
        self.attempt.transaction().put(key, value, expires_at);
    }

    fn delete(&mut self, key: &[u8]) {
        self.requester.headers.lock().unwrap().written[index(key)] = Some(0);
        self.attempt.transaction().delete(key);
    }

    fn has_changes(&self) -> bool {
        self.requester.headers.lock().unwrap().written != [None; 2]
    }

    fn add_pages(&mut self, pages: PageChanges) {
        self.attempt.transaction().add_pages(pages);
    }
}

impl Attempt for Timed {
    fn transaction(&mut self) -> &mut dyn Transaction {
        self
    }

    fn commit(self: Box<Self>) -> Later<Option<Box<dyn Attempt>>> {
        let Timed { mut attempt, requester, began, is_skipped } = *self;
        Box::pin(blocking(async move {
            if is_skipped {
                return Ok(None);
            }
            Some(began.elapsed())
                .filter(|took| took.as_millis() > 10)
                .inspect(|took| attempt.allow_for(*took));
            *requester.keyspace.node.joined.lock().unwrap() +=
                usize::from(attempt.transaction().has_changes());
            let Some(attempt) = attempt.commit().await? else { return Ok(None) };
            requester.keyspace.node.count("attempts lost", 1);
            *requester.headers.lock().unwrap() = Headers::default();
            Ok(Some(Box::new(Timed { attempt, requester, began: Instant::now(), is_skipped }) as _))
        }))
    }

    fn is_confirmed(&self) -> bool {
        self.attempt.is_confirmed()
    }
}

const UNUSED: ErrorReply = ErrorReply::fixed("ERR commands on collections do not use this");

#[rustfmt::skip]
impl Remote for Requester {
    fn begin(&self, keys: &[&[u8]], access: KeyAccess, command: &str) -> Result<Later<Box<dyn Attempt>>, ErrorReply> {
        let (requester, keys) = (self.clone(), keys.iter().map(|key| Slice::copy_from(key)).collect());
        let pops = linearizable::may_pop(command);
        // Clients send `DEL` only in transactions.
        let is_skipped = command == "del" && self.keyspace.node.flaw == Some(Flaw::NoFence);
        Ok(Box::pin(blocking(async move {
            let attempt = linearizable::begin(requester.clone(), keys, access.writes() && !is_skipped, pops).await?;
            Ok(Box::new(Timed { attempt, requester, began: Instant::now(), is_skipped }) as _)
        })))
    }

    fn can_join(&self, _: &mut dyn Iterator<Item = &[u8]>) -> bool { true }
    fn get(&self, _: Outbox<'_>, _: &[u8], _: bool, _: Answer) -> Result<Sent, ErrorReply> { Err(UNUSED) }
    fn get_all(&self, _: Outbox<'_>, _: Args<'_>, _: bool, _: AnswerAll) -> Result<Sent, ErrorReply> { Err(UNUSED) }
    fn put_all(&self, _: Outbox<'_>, _: &[Put<'_>]) -> Result<Sent, ErrorReply> { Err(UNUSED) }
    fn delete_all(&self, _: Outbox<'_>, _: Args<'_>) -> Result<Sent, ErrorReply> { Err(UNUSED) }
}

#[rustfmt::skip]
impl Keyspace for Requester {
    fn reach(&self) -> Reach<'_> { Reach::Remote(self) }
    fn is_shared(&self) -> bool { true }
    fn scan(self: Arc<Self>, _: Scan) -> Later<ScanPage> { Box::pin(async { Err(UNUSED) }) }
    fn keys(self: Arc<Self>, _: Matches) -> Later<Matches> { Box::pin(async { Err(UNUSED) }) }
    fn random_key(self: Arc<Self>, _: u64) -> Later<Option<Vec<u8>>> { Box::pin(async { Err(UNUSED) }) }
    fn count(self: Arc<Self>) -> Later<KeyCounts> { Box::pin(async { Err(UNUSED) }) }
    fn clear(self: Arc<Self>) -> Result<Cleared, ErrorReply> { Err(UNUSED) }
}
