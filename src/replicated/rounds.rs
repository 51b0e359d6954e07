//! [`Round`]: the commands of this node's clients that share one compare-and-set on a *group* of a
//! linearizable keyspace. A group is all keys with the same hash tag, or one key without a tag.
//!
//! A round is behind a fair lock. Each command takes it, runs on the changes of those before it, adds its
//! own, and waits for the verdict. The first also queues a sender, which holds the lock until the cluster has
//! answered. So all commands that arrive during one round of consensus share the next.
//!
//! The lock is held while other nodes are asked. So it cannot be that of a local store, which blocks a
//! thread, and cannot be striped: a group that is unavailable would hold up others.

use crate::carried::{Carrier, found_done, lost};
use crate::env::Env;
use crate::receipt::{Receipts, was_done};
use esker::Slice;
use esker_cluster::TimeOfDay;
use esker_cluster::consensus::{Group, MAX_KEYS};
use esker_cluster::request::{AtomicKey, Condition, Operation, Rejection, Response, Version};
use esker_cluster::store::{Change, KeyspaceId};
use esker_redis::value::{Receipted, is_collection};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::sync::{Mutex as FairLock, OwnedMutexGuard, oneshot};

/// Commands share a round only up to this many bytes of new values.
const SHARED_BYTES: usize = 1 << 20;

/// What the replicas have said that some keys hold.
pub(crate) type Known = Arc<BTreeMap<Slice, Option<Version>>>;

/// The lock of a round, held.
pub(crate) type HeldRound = OwnedMutexGuard<Round>;

/// A place in the queue for the lock of a round.
pub(crate) type QueuedLock = Pin<Box<dyn Future<Output = HeldRound> + Send>>;

/// A key of a round.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) condition: Condition,
    /// The value that the condition names.
    pub(crate) held: Option<Version>,
    pub(crate) change: Option<Change>,
}

impl Entry {
    /// The old and the new value, as far as there are any.
    pub(crate) fn values(&self) -> impl Iterator<Item = &Slice> {
        let new = if let Some(Change::Put { value, .. }) = &self.change { Some(value) } else { None };
        self.held.iter().map(|held| &held.value).chain(new)
    }

    /// Whether the change gives the key an expiry that it did not have.
    fn sets_expiry(&self) -> bool {
        let Some(Change::Put { expires_at: Some(new), .. }) = &self.change else { return false };
        self.held.as_ref().and_then(|held| held.expires_at) != Some(*new)
    }
}

/// What has become of the commands of a round.
pub(crate) enum Verdict {
    /// The keys held what was assumed. If there were changes, this many replicas have them.
    Held(Option<u32>),
    /// They did not, and nothing was done. The command runs again, in the very next round.
    Lost(Known, QueuedLock),
    /// The round was refused, perhaps for another command. Nothing was done.
    Refused,
    Failed(Response),
}

/// Where the [receipt](crate::receipt) of a round is.
pub(crate) enum RoundReceipt {
    /// It is the entry with this key.
    Key(Slice),
    /// The value of the only entry will [carry](crate::carried) it.
    Carried,
}

/// The commands that wait to be sent, and their net changes.
#[derive(Default)]
pub(crate) struct Round {
    pub(crate) entries: BTreeMap<Slice, Entry>,
    /// The answer to the last round, if that was lost.
    pub(crate) known: Option<Known>,
    pub(crate) receipt: Option<RoundReceipt>,
    /// Whether its lock is not that of its group.
    pub(crate) is_private: bool,
    members: Vec<oneshot::Sender<Verdict>>,
    /// The most losses that a member claims.
    losses: u8,
}

impl std::fmt::Debug for Round {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Round").field("entries", &self.entries).finish_non_exhaustive()
    }
}

impl Round {
    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether a command with these entries may join.
    pub(crate) fn has_room(&self, entries: &BTreeMap<Slice, Entry>) -> bool {
        let others = self.entries.iter().filter(|(key, _)| !entries.contains_key(*key));
        let size = |(key, entry): (&Slice, &Entry)| match &entry.change {
            Some(Change::Put { value, .. }) => key.len() + value.len(),
            _ => key.len(),
        };
        let (keys, bytes) =
            others.chain(entries).fold((0, 0), |(keys, bytes), entry| (keys + 1, bytes + size(entry)));
        self.is_empty() || keys <= MAX_KEYS && bytes <= SHARED_BYTES
    }

    /// Adds a command that has seen the changes of those before it.
    pub(crate) fn join(&mut self, entries: BTreeMap<Slice, Entry>, losses: u8) -> oneshot::Receiver<Verdict> {
        for (key, Entry { condition, held, change }) in entries {
            let entry = self.entries.entry(key).or_insert(Entry { condition, held, change: None });
            entry.change = change.or(entry.change.take());
        }
        let (member, verdict) = oneshot::channel();
        // Several commands claim a loss at once, because they have waited for a round already.
        self.losses = self.losses.max(losses).max(u8::from(!self.is_empty()));
        self.members.push(member);
        verdict
    }
}

/// Takes a place in the queue at once, and not when it is first awaited.
pub(crate) fn queue_for(lock: Arc<FairLock<Round>>) -> QueuedLock {
    let mut place: QueuedLock = Box::pin(tokio::task::unconstrained(lock.lock_owned()));
    match place.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(round) => Box::pin(async { round }),
        Poll::Pending => place,
    }
}

/// Asks the cluster to make the changes of a round. If the answer is lost, its receipt may tell the outcome.
async fn outcome_of(
    entries: &BTreeMap<Slice, Entry>,
    receipt: Option<RoundReceipt>,
    losses: u8,
    env: &impl Env,
    receipts: Option<&Receipts>,
    keyspace: KeyspaceId,
) -> Response {
    let gets_receipt = matches!(receipt, Some(RoundReceipt::Carried));
    if let Some((key, Entry { held: Some(held), change: Some(change), .. })) = entries.first_key_value()
        && entries.len() == 1
        && is_collection(&held.value)
        && (gets_receipt || !Receipted::of(&held.value).receipts.is_empty())
    {
        let own = receipts.filter(|_| gets_receipt).map(Receipts::next);
        let writer = receipts.map(|receipts| receipts.writer);
        return Carrier::new(env, writer, keyspace, key).write(held, change.clone(), own, losses).await;
    }
    let key = |(key, entry): (&Slice, &Entry)| AtomicKey {
        key: key.clone(),
        condition: entry.condition,
        change: entry.change.clone(),
    };
    let operation = Operation::Atomic { keys: entries.iter().map(key).collect(), losses };
    let response = env.ask(keyspace, operation, env.timeout()).await;
    if let (Response::Unknown { .. }, Some(RoundReceipt::Key(receipt))) = (&response, receipt)
        && let Some(receipt) = entries.get_key_value(&receipt)
        && let earlier = receipt.1.held.as_ref().map(|held| &held.value)
        && let Some(is_done) = was_done(key(receipt), earlier, env, keyspace).await
    {
        return if is_done { found_done() } else { lost() };
    }
    response
}

/// The node's time may gain this much on its monotonic clock during a round. More shows that it was behind.
const LEAP: Duration = Duration::from_secs(3);

/// Awaits the `outcome` of a round that sets an expiry. If the node's time turns out to have been behind, the
/// node does not acknowledge the write. A receipt must not turn that into a success.
async fn unless_early<E: Env>(env: &E, outcome: impl Future<Output = Response>) -> Response {
    let began = E::now();
    let began_ms = env.now_ms();
    let response = outcome.await;
    let passed = Duration::from_millis(env.now_ms().saturating_sub(began_ms));
    match response {
        Response::Written { acks, .. } if passed > E::now() - began + LEAP => {
            Response::Unknown { acks, why: TimeOfDay::WAS_BEHIND.to_owned() }
        }
        response => response,
    }
}

/// Sends a round, and tells its members the verdict.
pub(crate) async fn send_round(
    round: &mut HeldRound,
    env: &impl Env,
    receipts: &Receipts,
    keyspace: KeyspaceId,
) {
    if round.is_empty() {
        return;
    }
    let Round { entries, receipt, is_private, members, losses, .. } = std::mem::take(&mut **round);
    let writes = entries.values().any(|entry| entry.change.is_some());
    let losses = if writes { losses } else { 0 };
    let receipts = (!is_private).then_some(receipts);
    let may_end_early = receipt.is_some() && entries.values().any(Entry::sets_expiry);
    let outcome = outcome_of(&entries, receipt, losses, env, receipts, keyspace);
    let response = if may_end_early { unless_early(env, outcome).await } else { outcome.await };
    let is_shared = members.len() > 1;
    if let Response::Scanned { pairs, .. } = &response {
        let known: Known =
            Arc::new(pairs.iter().map(|(key, versions)| (key.clone(), versions.last().cloned())).collect());
        let condition = |key| Condition::Holds(known.get(key).and_then(|held| Some(held.as_ref()?.dot)));
        round.known =
            (writes || entries.iter().any(|(key, entry)| entry.condition != condition(key))).then_some(known);
    }
    for member in members {
        drop(member.send(match (&response, &round.known) {
            (_, Some(known)) => {
                Verdict::Lost(known.clone(), queue_for(OwnedMutexGuard::mutex(round).clone()))
            }
            (Response::Scanned { .. }, _) => Verdict::Held(None),
            (Response::Written { acks, .. }, _) => Verdict::Held(Some(*acks)),
            (Response::Rejected(Rejection::Invalid(_)), _) if is_shared => Verdict::Refused,
            _ => Verdict::Failed(response.clone()),
        }));
    }
}

/// A round for each group that is in use.
#[derive(Debug, Default)]
pub struct Rounds(Mutex<Table>);

#[derive(Debug, Default)]
struct Table {
    locks: BTreeMap<Group, Weak<FairLock<Round>>>,
    /// When `locks` reaches this length, its unused locks are removed.
    sweep_at: usize,
}

impl Rounds {
    fn table(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The round of a group. The group is in use while somebody has it.
    pub(crate) fn of(&self, group: Group) -> Arc<FairLock<Round>> {
        let mut table = self.table();
        if table.locks.len() >= table.sweep_at {
            table.locks.retain(|_, lock| lock.strong_count() > 0);
            table.sweep_at = 2 * table.locks.len() + 16;
        }
        let entry = table.locks.entry(group).or_default();
        let lock = entry.upgrade().unwrap_or_default();
        *entry = Arc::downgrade(&lock);
        lock
    }

    /// Keeps a group in use until the result is dropped.
    pub fn keep_in_use(&self, group: Group) -> impl Send + use<> {
        self.of(group)
    }

    /// Whether no write is under way.
    pub fn is_idle(&self) -> bool {
        self.table().locks.values().all(|lock| lock.strong_count() == 0)
    }

    /// Whether a write of the group is under way, so that another could share a round.
    pub fn is_in_use(&self, group: &Group) -> bool {
        self.table().locks.get(group).is_some_and(|lock| lock.strong_count() > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use esker_cluster::store::Store;
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Instant;

    /// A node of which only the time is used.
    struct Clock(AtomicU64);

    #[rustfmt::skip]
    #[allow(unreachable_code, reason = "the cast names the type")]
    impl Env for Clock {
        fn now_ms(&self) -> u64 { self.0.load(Ordering::Relaxed) }
        fn now() -> Instant { Instant::now() }
        fn store(&self) -> impl std::ops::Deref<Target = Store> { unreachable!() as &Store }
        fn timeout(&self) -> Duration { unreachable!() }
        async fn ask(&self, _: KeyspaceId, _: Operation, _: Duration) -> Response { unreachable!() }
        async fn sleep_until(_: Instant) { unreachable!() }
        fn spawn(_: impl Future<Output = ()> + Send + 'static) { unreachable!() }
    }

    #[test]
    fn a_receipt_confirms_no_expiry_that_was_set_by_a_time_that_was_behind() {
        for (leap_millis, is_confirmed) in [(2_000, true), (3_600_000, false)] {
            let clock = Clock(AtomicU64::new(1_000_000));
            let found_by_receipt = async {
                clock.0.fetch_add(leap_millis, Ordering::Relaxed);
                found_done()
            };
            let response = std::pin::pin!(unless_early(&clock, found_by_receipt))
                .poll(&mut Context::from_waker(Waker::noop()));
            match response {
                Poll::Ready(Response::Written { .. }) => assert!(is_confirmed),
                Poll::Ready(Response::Unknown { .. }) => assert!(!is_confirmed),
                other => panic!("{other:?}"),
            }
        }
    }
}
