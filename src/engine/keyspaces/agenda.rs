//! [`Agenda`]: the keyspaces that the next round of background work looks at.
//!
//! Whatever may make a compaction due *marks* its keyspace. A [sweep](Sweep) finds the rest: what has expired
//! or gone idle, and what reads have paid for.

use super::state::KeyspaceState;
use crate::manifest::KeyspaceId;
use crate::sync::std_lock;
use crate::workers::Sweep;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The sweeps visit a thousand keyspaces a second.
const PERIOD: Duration = Duration::from_millis(1);

/// A round takes at most so many marked keyspaces, because it compacts only a few of them.
const MARKED_AT_ONCE: usize = 64;

type ById = BTreeMap<KeyspaceId, Arc<KeyspaceState>>;

/// See the head of this file. No other lock is taken under its own.
#[derive(Debug, Default)]
pub(crate) struct Agenda(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    marked: BTreeSet<KeyspaceId>,
    /// The marked keyspace that a round has taken last.
    last: KeyspaceId,
    /// Those whose writers wait.
    urgent: BTreeSet<KeyspaceId>,
    /// The one whose memtable was the last to be full. Each round has it.
    busiest: KeyspaceId,
    for_compactions: Sweep<KeyspaceId>,
    for_flushes: Sweep<KeyspaceId>,
}

impl Agenda {
    /// Marks the keyspaces of an opening that have several runs. The rounds begin at a keyspace that depends
    /// on the time, so that short runs of a program do not always visit the same ones.
    pub(super) fn begin(&self, all: &ById, now_millis: u64) {
        let has_runs = |keyspace: &&Arc<KeyspaceState>| keyspace.version().runs().nth(1).is_some();
        let marked = all.values().filter(has_runs).map(|keyspace| keyspace.id).collect();
        let first = all.keys().nth((now_millis % all.len().max(1) as u64) as usize).copied().unwrap_or(0);
        let (for_compactions, for_flushes) = (Sweep::starting_at(first), Sweep::starting_at(first));
        *std_lock(&self.0) = State { marked, last: first, for_compactions, for_flushes, ..State::default() };
    }

    /// Takes note that a keyspace may need a compaction.
    pub(crate) fn mark(&self, id: KeyspaceId) {
        std_lock(&self.0).marked.insert(id);
    }

    /// Puts a keyspace into the very next round.
    pub(crate) fn hurry(&self, id: KeyspaceId) {
        std_lock(&self.0).urgent.insert(id);
    }

    /// Takes note that the memtable of a keyspace was full.
    pub(crate) fn note_filled(&self, id: KeyspaceId) {
        std_lock(&self.0).busiest = id;
    }

    /// How many keyspaces are marked.
    pub(crate) fn len(&self) -> usize {
        std_lock(&self.0).marked.len()
    }

    /// The keyspaces whose tables a round looks at. They are no longer marked.
    pub(super) fn for_compactions(&self, all: &ById, now: Duration) -> Vec<Arc<KeyspaceState>> {
        let State { marked, last, urgent, busiest, for_compactions, .. } = &mut *std_lock(&self.0);
        let mut ids = std::mem::take(urgent);
        for _ in 0..MARKED_AT_ONCE {
            let Some(&id) = marked.range(last.saturating_add(1)..).next().or(marked.first()) else { break };
            marked.remove(&id);
            ids.insert(id);
            *last = id;
        }
        ids.insert(*busiest);
        with_sweep(ids, for_compactions, all, now)
    }

    /// The keyspaces whose memtables a round looks at.
    pub(super) fn for_flushes(&self, all: &ById, now: Duration) -> Vec<Arc<KeyspaceState>> {
        let State { busiest, for_flushes, .. } = &mut *std_lock(&self.0);
        with_sweep([*busiest].into(), for_flushes, all, now)
    }
}

fn with_sweep(
    mut ids: BTreeSet<KeyspaceId>,
    sweep: &mut Sweep<KeyspaceId>,
    all: &ById,
    now: Duration,
) -> Vec<Arc<KeyspaceState>> {
    ids.extend(sweep.advance(all, now, PERIOD).iter().map(|keyspace| keyspace.id));
    ids.iter().filter_map(|id| all.get(id)).inspect(|_| crate::metrics::step()).cloned().collect()
}
