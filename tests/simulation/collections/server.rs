//! [`Requester`]: a linearizable keyspace on a simulated node.
//!
//! Attempts, rounds, receipts and pages are those of the server, from `esker-replicated`. This file supplies
//! their I/O.

use super::order::Headers;
use super::runtime::{blocking, now, sleep_until, spawn};
use crate::workload::KEYSPACE;
use esker::{Durability, Slice};
use esker_cluster::consensus::is_bookkeeping;
use esker_cluster::request::{AtomicKey, Condition, Level, Operation, Request, Response};
use esker_cluster::store::{Change, KeyspaceId, Store};
use esker_redis::keyspace::*;
use esker_redis::value::{Receipted, StoredValue};
use esker_redis::{Args, COMMANDS, ErrorReply, Table};
use esker_replicated::{Connection, Env, Receipts, Rounds, linearizable, pages};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use xxhash_rust::xxh3::xxh3_64;

/// A safeguard that a test takes away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    /// Headers are written whatever their keys hold.
    NoConditions,
    /// The collector only reads the header. So it may remove pages before the commit that names them.
    NoFence,
    /// The header of a new tree is written without a pin, and without a look at its claim.
    UnreadClaims,
    /// A receipt is overwritten whatever it holds. So a round that was done runs again.
    UnreadReceipts,
}

/// What the servers of a schedule tell the simulation.
#[derive(Default)]
pub(super) struct Notes {
    /// The requests of the server that has just run.
    pub(super) requests: Vec<(Request, oneshot::Sender<Response>)>,
    pub(super) counts: BTreeMap<&'static str, u64>,
    /// Whether a command has begun to stand still between its pages and its header. A collector then runs.
    pub(super) has_stalled: bool,
}

/// The way of a server to its node.
pub(super) struct NodeHandle {
    pub(super) store: Weak<Store>,
    pub(super) notes: Arc<Mutex<Notes>>,
    pub(super) flaw: Option<Flaw>,
    /// How many attempts have added changes since the last round was sent.
    pub(super) joined: Mutex<usize>,
}

impl NodeHandle {
    fn notes(&self) -> MutexGuard<'_, Notes> {
        self.notes.lock().unwrap()
    }

    pub(super) fn count(&self, what: &'static str, more: usize) {
        if more > 0 {
            *self.notes().counts.entry(what).or_default() += more as u64;
        }
    }

    async fn request(&self, mut request: Request) -> Response {
        let mut voids_receipt = false;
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
                if let Some(Change::Put { value, .. }) = change {
                    self.count("headers doomed", Receipted::of(value).is_doomed.into());
                }
                *condition = if self.flaw == Some(Flaw::NoConditions) { Condition::Any } else { *condition };
            }
        }
        let (answer, answered) = oneshot::channel();
        self.notes().requests.push((request, answer));
        let response = blocking(answered).await.unwrap();
        match response {
            Response::Written { .. } if voids_receipt => self.count("receipts voided", 1),
            Response::Scanned { .. } if voids_receipt => self.count("receipts read", 1),
            _ => {}
        }
        response
    }
}

/// After one of so many writes of pages, the command stands still for up to this many milliseconds.
const STALL_EVERY: u64 = 7;
const STALL_MILLIS: u64 = 200;

/// The bit in the third byte of a page that has patches.
const HAS_PATCHES: u8 = 0x80;

/// The keyspace, as all clients of a server share it.
pub(super) struct ReplicatedKeyspace {
    pub(super) node: NodeHandle,
    pub(super) timeout: Duration,
    pub(super) rounds: Rounds,
    pub(super) receipts: Receipts,
}

/// The keyspace, as one client uses it.
#[derive(Clone)]
pub(super) struct Requester {
    pub(super) keyspace: Arc<ReplicatedKeyspace>,
    pub(super) headers: Arc<Mutex<Headers>>,
}

impl Requester {
    pub(super) fn new(keyspace: ReplicatedKeyspace) -> Requester {
        Requester { keyspace: Arc::new(keyspace), headers: Arc::default() }
    }
}

impl Env for Requester {
    fn store(&self) -> impl Deref<Target = Store> {
        self.keyspace.node.store.upgrade().unwrap()
    }

    fn timeout(&self) -> Duration {
        self.keyspace.timeout
    }

    async fn ask(&self, keyspace: KeyspaceId, operation: Operation, timeout: Duration) -> Response {
        let node = &self.keyspace.node;
        if matches!(&operation, Operation::Get { key, .. } if is_page(key)) {
            node.count("pages fetched", 1);
        }
        let (level, durability) = (Level::Quorum, Durability::Synced);
        node.request(Request { keyspace, operation, level, sloppy: false, durability, timeout }).await
    }

    fn now() -> Instant {
        now()
    }

    async fn sleep_until(end: Instant) {
        sleep_until(end).await;
    }

    fn spawn(task: impl Future<Output = ()> + Send + 'static) {
        spawn(task);
    }
}

impl Connection for Requester {
    fn keyspace_id(&self) -> Result<KeyspaceId, ErrorReply> {
        Ok(KEYSPACE)
    }

    fn rounds(&self) -> &Rounds {
        &self.keyspace.rounds
    }

    fn receipts(&self) -> &Receipts {
        &self.keyspace.receipts
    }

    /// No simulated client sends `WAIT`.
    fn record_acks(&self, _: u32) {}
}

impl PageSource for Requester {
    fn read_page(&self, key: &[u8]) -> Result<Option<Slice>, ErrorReply> {
        pages::read(self, key, false)
            .inspect(|page| self.keyspace.node.count("pages not found", page.is_none().into()))
    }

    fn read_pages(&self, keys: &[Vec<u8>]) -> Result<Vec<Option<Slice>>, ErrorReply> {
        let pages = pages::read_all(self, keys)?;
        self.keyspace.node.count("pages not found", pages.iter().filter(|page| page.is_none()).count());
        Ok(pages)
    }
}

impl Pages for Requester {
    fn write_pages(&self, pages: &[(Vec<u8>, Slice)]) -> Result<(), ErrorReply> {
        let with_patches = pages.iter().filter(|(_, page)| page[2] >= HAS_PATCHES);
        self.keyspace.node.count("pages written", pages.len());
        self.keyspace.node.count("pages with patches", with_patches.count());
        pages::write(self, pages)?;
        let random = xxh3_64(&pages[0].0);
        if random.is_multiple_of(STALL_EVERY) {
            self.keyspace.node.notes().has_stalled = true;
            wait_for(blocking(sleep_until(now() + Duration::from_millis(random % STALL_MILLIS))));
        }
        Ok(())
    }

    fn remove_pages(&self, keys: &[Vec<u8>]) -> Result<(), ErrorReply> {
        pages::remove(self, keys)
    }

    fn list_pages(&self, from: &[u8]) -> Result<PageList, ErrorReply> {
        pages::list(self, from)
    }
}

/// An attempt whose time is simulated, since the commands measure it by the real clock. It records its
/// [`Headers`].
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

    fn add_pages(&mut self, mut pages: PageChanges) {
        if self.requester.keyspace.node.flaw == Some(Flaw::UnreadClaims) {
            pages.replaced.retain(|key| !is_claim(key));
        }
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
            let took = now() - began;
            if took.as_millis() > 10 {
                attempt.allow_for(took);
            }
            *requester.keyspace.node.joined.lock().unwrap() +=
                usize::from(attempt.transaction().has_changes());
            let Some(attempt) = attempt.commit().await? else { return Ok(None) };
            requester.keyspace.node.count("attempts lost", 1);
            *requester.headers.lock().unwrap() = Headers::default();
            Ok(Some(Box::new(Timed { attempt, requester, began: now(), is_skipped }) as _))
        }))
    }

    fn missed_page(&mut self) {
        self.attempt.missed_page();
    }

    fn is_confirmed(&self) -> bool {
        self.attempt.is_confirmed()
    }
}

static TABLE: LazyLock<Table> = LazyLock::new(|| Table::new(COMMANDS));

const UNUSED: ErrorReply = ErrorReply::fixed("ERR commands on collections do not use this");

#[rustfmt::skip]
impl Remote for Requester {
    fn begin(&self, keys: &[&[u8]], access: KeyAccess, command: &str) -> Result<Later<Box<dyn Attempt>>, ErrorReply> {
        let (requester, keys) = (self.clone(), keys.iter().map(|key| Slice::copy_from(key)).collect());
        let pops = linearizable::may_pop(&TABLE, command);
        // Clients send `DEL` only in transactions.
        let is_skipped = command == "del" && self.keyspace.node.flaw == Some(Flaw::NoFence);
        Ok(Box::pin(blocking(async move {
            let attempt = linearizable::begin(requester.clone(), keys, access.writes() && !is_skipped, pops).await?;
            Ok(Box::new(Timed { attempt, requester, began: now(), is_skipped }) as _)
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
