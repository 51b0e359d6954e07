//! How a [`Rebuild`] stores the pages that arrive. It gathers them, and lets the store ingest one *load*
//! while the next one arrives.
//!
//! Sources that send different leaves advance side by side, and a load has their records up to a common key.
//! So its tables overlap no earlier ones, and the engine need not compact them.

use super::gathered::Gathered;
use super::{RETRY_DELAY, Rebuild, SourceProgress};
use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::event::Ticket;
use crate::id::NodeId;
use crate::message::{QuestionId, Refusal};
use crate::outbox::Outbox;
use crate::store::{
    COPIED_RECORDS, CopiedRecords, Copy, PAGE_BYTES, Page, Record, StoreFailure, StoreOperation, StoreOutcome,
};
use esker::Durability;
use std::collections::BTreeSet;
use std::time::Duration;

/// Records are worth a table if they fill 1/`TABLE_SHARE` of the buffer.
const TABLE_SHARE: usize = 64;
/// A restart loses up to two loads. Each has about 1/`RISKED_SHARE` of the whole copy at most, or a page from
/// each source.
const RISKED_SHARE: f64 = 64.0;

/// A load that takes longer than this is stuck.
const LONGEST_LOAD: Duration = Duration::from_secs(30);

/// The records that are being stored.
#[derive(Debug, Default)]
pub(super) struct Load {
    /// The unfinished store operations.
    tickets: BTreeSet<Ticket>,
    /// The records, until the driver takes them.
    copied: Option<(Ticket, CopiedRecords)>,
    records: usize,
    began_at: Option<Duration>,
}

impl Rebuild {
    /// How many bytes each source gathers for a load.
    pub(super) fn buffer_of_a_source(&self) -> usize {
        let sources = self.sources.values().filter(|source| !source.done).count().max(1);
        (self.buffer_bytes / sources).min((self.risked_bytes / sources).max(PAGE_BYTES)).max(1)
    }

    /// Whether a source must wait for the store before it sends more.
    pub(super) fn is_full(&self, source: &SourceProgress) -> bool {
        let buffer = self.buffer_of_a_source();
        let is_at_least_risk = self.buffer_bytes == 0 || buffer == PAGE_BYTES;
        source.gathered.bytes() >= buffer || (is_at_least_risk && source.gathered.storing.is_some())
    }

    /// Handles a page: gathers its records.
    pub(crate) fn on_page(
        &mut self,
        question: QuestionId,
        ready: bool,
        result: Result<Page, Refusal>,
        now: Duration,
    ) {
        for request in self.sources.values_mut().filter_map(|source| source.request.as_mut()) {
            request.on_probe_answer(question);
        }
        let found = self.sources.iter_mut().find(|(_, source)| source.asked == Some(question));
        let Some((&node, source)) = found else { return };
        source.asked = None;
        // Accept gained leaves only from a source that has all its data. A full rebuild also accepts pages
        // from sources that lack data.
        let Some(page) = result.ok().filter(|_| ready || source.gained.is_none()) else {
            (source.next_try, self.has_failed) = (now + RETRY_DELAY, true);
            return;
        };
        source.next_try = now;
        self.steps += u64::from(!self.repeats);
        // Records that this source cannot read come from the other replicas.
        source.incomplete |= !ready || !page.is_whole();
        source.was_rebuilding |= !ready;
        let Some(&keyspace) = self.keyspaces.get(source.keyspace) else { return };
        self.damage.note(node, source, keyspace, &page);
        let Page { mut records, next, lone, .. } = page;
        self.lone = Some(self.lone.map_or(lone, |so_far| so_far.min(lone)));
        match next {
            Some(next) => source.from = next,
            None => source.is_at_end = true,
        }
        if self.is_of_gained {
            // Skip records without siblings. They hold only a clock, which the other replicas have anyway.
            records.retain(|record| !record.set.siblings().is_empty());
        }
        if records.is_empty() {
            return;
        }
        let pair_bytes: usize =
            records.iter().map(|record| record.key.len() + record.set.value_bytes()).sum();
        source.usual_page_bytes = (pair_bytes / records.len()).saturating_mul(COPIED_RECORDS).min(PAGE_BYTES);
        source.window.note_answer(source.window.records(), now.saturating_sub(source.asked_at));
        source.next_try = self.throttle.pay(pair_bytes, source.asked_at);
        self.received_bytes += source.gathered.add(records, pair_bytes) as u64;
        // The first pages say little about the whole.
        let share = self.share_done().max(1.0 / RISKED_SHARE);
        self.risked_bytes = (self.received_bytes as f64 / share / RISKED_SHARE) as usize;
    }

    /// The sources of the next load, if one is due. The first one has come least far.
    fn due_sources(&self, view: &ClusterView) -> Vec<NodeId> {
        // A source that is gone may have had the only copy of what it has sent.
        let rests = |(node, source): &(&NodeId, &SourceProgress)| {
            source.done || source.is_at_end || self.is_full(source) || !view.is_in_step(**node)
        };
        let mut due = Vec::from_iter(self.sources.iter().filter(rests));
        let are_disjoint = !self.reads_rest && self.sources.values().all(|source| source.gained.is_some());
        if are_disjoint && due.len() < self.sources.len() {
            return Vec::new();
        }
        due.retain(|(_, source)| source.gathered.bytes() > 0);
        due.sort_by_key(|&(_, source)| (source.keyspace, source.is_at_end, &source.from));
        let together = due.chunk_by(|a, b| are_disjoint && a.1.keyspace == b.1.keyspace).next();
        together.into_iter().flatten().map(|(node, _)| **node).collect()
    }

    /// Begins to store the next load. Returns whether one was due.
    pub(super) fn begin_load(&mut self, view: &ClusterView, out: &mut Outbox<'_>) -> bool {
        if !self.load.tickets.is_empty() {
            return false;
        }
        let due = self.due_sources(view);
        let Some(slowest) = due.first().map(|node| &self.sources[node]) else { return false };
        let (keyspace, wall_millis) = (self.keyspaces[slowest.keyspace], out.write_millis());
        let end = (!slowest.is_at_end).then(|| slowest.from.clone());
        let sources = self.sources.iter_mut().filter(|(node, _)| due.contains(node));
        let pages = Vec::from_iter(sources.flat_map(|(_, source)| source.gathered.take(end.as_deref())));
        self.load.began_at = Some(out.now.monotonic);
        self.load.records = pages.iter().map(Vec::len).sum();
        if self.buffer_bytes > 0 {
            let (ticket, least_table_bytes) =
                (out.ticket(Component::Rebuild), self.buffer_bytes / TABLE_SHARE);
            self.load.tickets.insert(ticket);
            self.load.copied =
                Some((ticket, CopiedRecords { keyspace, pages, least_table_bytes, wall_millis }));
            return true;
        }
        for Record { key, set } in pages.into_iter().flatten() {
            let (copy, durability) = (Copy::Own, Durability::Synced);
            let operation = StoreOperation::Join { keyspace, key, set, copy, durability, wall_millis };
            self.load.tickets.insert(out.store(Component::Rebuild, operation));
        }
        true
    }

    /// Whether anything has failed, or the store does not get on.
    pub(crate) fn is_in_trouble(&self, now: Duration) -> bool {
        self.has_failed || self.load.began_at.is_some_and(|began| now > began + LONGEST_LOAD)
    }

    /// Whether the store has yet to take a load, or has refused the last one.
    pub(crate) fn waits_for_store(&self) -> bool {
        self.repeats || !self.load.tickets.is_empty()
    }

    pub(crate) fn has_copied(&self) -> bool {
        self.load.copied.is_some()
    }

    pub(crate) fn take_copied(&mut self) -> Option<(Ticket, CopiedRecords)> {
        self.load.copied.take()
    }

    /// Handles the outcome of storing records. After a failure their pages are requested again, unless this
    /// store's own record is damaged.
    pub(crate) fn on_store_outcome(&mut self, ticket: Ticket, outcome: &StoreOutcome, now: Duration) {
        let mut known = self.sources.values_mut().filter_map(|source| source.known.as_mut());
        let is_of_digests = known.any(|known| known.on_store_outcome(ticket, outcome));
        match outcome {
            _ if is_of_digests => {}
            StoreOutcome::Done => self.on_durable(ticket, true, now),
            StoreOutcome::Promised(_) => self.on_promise_stored(ticket, now),
            // An ingest never fails as unreadable.
            StoreOutcome::Failed(failure) => {
                self.on_durable(ticket, matches!(failure, StoreFailure::Unreadable(_)), now)
            }
            _ => {}
        }
    }

    /// Handles the report that the records with `ticket` became durable, or failed to.
    pub(crate) fn on_durable(&mut self, ticket: Ticket, is_durable: bool, now: Duration) {
        if !self.load.tickets.remove(&ticket) || (is_durable && !self.load.tickets.is_empty()) {
            return;
        }
        let load = std::mem::take(&mut self.load);
        self.repeats = !is_durable;
        if is_durable {
            self.records += load.records as u64;
            self.steps += 1;
        } else {
            self.has_failed = true;
        }
        for source in self.sources.values_mut() {
            if let Some(first) = source.gathered.storing.take().filter(|_| !is_durable) {
                source.go_back(first, now);
            }
        }
    }

    /// Returns whether `ticket` belongs to a record of a load that has other records still being stored.
    pub(crate) fn is_within_load(&self, ticket: Ticket) -> bool {
        self.load.tickets.len() > 1 && self.load.tickets.contains(&ticket)
    }
}

impl SourceProgress {
    /// Drops all that it has gathered or asked for, and continues at the storage key `from`.
    fn go_back(&mut self, from: Vec<u8>, now: Duration) {
        (self.from, self.is_at_end, self.gathered) = (from, false, Gathered::default());
        (self.asked, self.known, self.next_try) = (None, None, now + RETRY_DELAY);
    }
}
