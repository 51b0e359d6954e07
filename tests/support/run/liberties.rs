//! Follows the store's background work: flushes, compactions, stalls, and how they changed the entries.

use super::World;
use super::bounds::{TABLE_OVERHEAD, table_bytes};
use super::cost::Cost;
use super::halt::{Check, ok};
use super::keyspaces::Open;
use crate::data::{KEYSPACES, Span};
use crate::held::Liberties;
use crate::model::{Gone, Map, became};
use crate::tally::count;
use esker::stats::{Event, EventListener};
use esker::{Keyspace, Range, Readable, Slice};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

/// Counts background work.
#[derive(Debug, Default)]
pub(super) struct Watch {
    jobs: AtomicU64,
    stalls: AtomicU64,
    pub(super) cost: Mutex<Cost>,
    joins: Mutex<Joins>,
}

/// The joins of small runs in L0. Under FIFO, they alone remove overwritten values.
#[derive(Debug, Default)]
struct Joins {
    /// The input bytes of the running join of each keyspace.
    running: BTreeMap<String, u64>,
    /// The bytes that they have freed, by the name that the keyspace had. A running join counts with all its
    /// input.
    freed: BTreeMap<String, u64>,
}

impl Joins {
    fn follow(&mut self, event: &Event) {
        match event {
            Event::CompactionBegin {
                keyspace, output_level: 0, bytes, reason: "many small tables", ..
            } => {
                self.running.insert(keyspace.clone(), *bytes);
                *self.freed.entry(keyspace.clone()).or_default() += bytes;
            }
            Event::CompactionEnd { keyspace, bytes, .. } => {
                if let (Some(input), Some(freed)) =
                    (self.running.remove(keyspace), self.freed.get_mut(keyspace))
                {
                    *freed -= input.min(*bytes);
                }
            }
            _ => {}
        }
    }
}

impl EventListener for Watch {
    fn on_event(&self, event: &Event) {
        self.joins.lock().expect("no listener panics").follow(event);
        self.cost.lock().expect("no listener panics").follow(event);
        let count = match event {
            Event::FlushEnd { .. } | Event::CompactionEnd { .. } => &self.jobs,
            Event::Stalled { .. } => &self.stalls,
            _ => return,
        };
        count.fetch_add(1, Ordering::Relaxed);
    }
}

impl Watch {
    /// The bytes that joins have freed in the keyspace of these names.
    pub(super) fn freed_in(&self, names: &[Rc<str>]) -> u64 {
        let joins = self.joins.lock().expect("no listener panics");
        names.iter().filter_map(|name| joins.freed.get(&**name)).sum()
    }

    /// The number of flushes and compactions, and the number of stalls.
    pub(super) fn counts(&self) -> (u64, u64) {
        (self.jobs.load(Ordering::Relaxed), self.stalls.load(Ordering::Relaxed))
    }
}

/// The result of a scan.
pub(super) type Entries = Vec<(Slice, Slice)>;

pub(super) fn entries(range: Range) -> Check<Entries> {
    ok("scan", range.collect::<esker::Result<_>>())
}

impl Open {
    /// How the store of `handle` may have changed the entries. A FIFO limit explains a loss only if three
    /// quarters of it are still in use, or were until a join freed them.
    pub(super) fn liberties_in(&self, handle: &Keyspace, watch: &Watch) -> Check<Liberties> {
        let Some(limit) = self.least_limit else { return Ok(self.liberties) };
        // An entry that is too large to go is written anew, after older ones have gone.
        let saved = if self.is_recoded { self.largest_entry } else { 0 };
        let bytes =
            table_bytes(handle)? + watch.freed_in(&self.names).saturating_sub(self.freed_by_namesakes);
        let is_used = bytes + saved + TABLE_OVERHEAD >= limit / 4 * 3;
        Ok(Liberties { evicts: is_used || self.shrinks, ..self.liberties })
    }
}

impl World {
    /// If background work or the clock may have changed entries since the last call, reads the affected
    /// keyspaces and updates the model.
    pub(super) fn look(&mut self) -> Check {
        let (jobs, _) = self.watch.counts();
        if Some(jobs) == self.seen || self.db.is_none() {
            return Ok(());
        }
        self.seen = Some(jobs);
        for number in 0..KEYSPACES {
            self.look_at(number, None)?;
        }
        Ok(())
    }

    /// `dropped` is the range of a `drop_tables` that has just returned.
    pub(super) fn look_at(&mut self, number: usize, dropped: Option<&Span>) -> Check {
        let now = self.state.now;
        let (Some(open @ Open { handle: Some(handle), .. }), Some(tree)) =
            (&self.open[number], &mut self.state.trees[number])
        else {
            return Ok(());
        };
        if open.liberties.none() && dropped.is_none() {
            return Ok(());
        }
        let (liberties, found) = (open.liberties_in(handle, &self.watch)?, entries(handle.range(..))?);
        let what =
            format!("keyspace {number} ({}, with {} bytes)", open.choice.compaction, table_bytes(handle)?);
        let map =
            ok(&what, became(&without(&tree.map, dropped, &found), &found, liberties, &self.gone, now))?;
        count(
            "values that expired, or that hooks, limits or drops took",
            note(&mut self.gone, &tree.map, &map),
        );
        tree.map = without(&tree.map, dropped, &found);
        tree.shrink_to(map);
        let id = tree.id;
        for (snapshot, state) in &mut self.held.snapshots {
            let Some(tree) = state.trees[number].as_mut().filter(|tree| tree.id == id) else { continue };
            let found = entries(snapshot.keyspace(handle).range(..))?;
            // A snapshot may still see what has expired for later readers.
            let map = became(
                &without(&tree.map, dropped, &found),
                &found,
                liberties.at_snapshot(),
                &Gone::new(),
                state.now,
            );
            tree.map = Rc::new(ok(format_args!("a snapshot of {what}"), map)?);
        }
        Ok(())
    }
}

/// The map without the keys of a dropped range that were not found.
fn without(map: &Rc<Map>, dropped: Option<&Span>, found: &Entries) -> Rc<Map> {
    let mut map = map.clone();
    if let Some(span) = dropped {
        Rc::make_mut(&mut map)
            .retain(|key, _| !span.contains(key) || found.binary_search_by(|(k, _)| k[..].cmp(key)).is_ok());
    }
    map
}

/// Records which values were removed for good. Returns how many.
fn note(gone: &mut Gone, before: &Map, now: &Map) -> u64 {
    let lost = before.iter().flat_map(|(key, held)| held.lost_in(now.get(key)));
    lost.filter(|part| gone.insert(part.value.number)).count() as u64
}
