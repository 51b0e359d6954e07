//! How a [`Rebuild`] stores the pages that arrive. It gathers those of each source, and lets the store ingest them as tables. A few
//! records are joined one by one instead.

use super::{PAGE_WORK, RETRY_DELAY, Rebuild, SourceProgress};
use crate::component::Component;
use crate::event::Ticket;
use crate::id::NodeId;
use crate::message::{QuestionId, Refusal};
use crate::outbox::Outbox;
use crate::store::{
    CopiedRecords, Copy, PAGE_BYTES, Page, Record, StoreFailure, StoreOperation, StoreOutcome,
};
use esker::Durability;
use std::time::Duration;

/// The longest pause after a page. A page may have been slow for other reasons than load.
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// Records are worth a table if they fill 1/`TABLE_SHARE` of the buffer.
const TABLE_SHARE: usize = 32;
/// A restart loses what is gathered. That is at most 1/`RISKED_SHARE` of all that has arrived, or a page from each source.
const RISKED_SHARE: usize = 32;
/// About how much memory a record takes beside its key and its values, in bytes.
const RECORD_BYTES: usize = 256;

/// The records from one source that are not stored yet. All are of its current keyspace.
#[derive(Debug, Default)]
pub(super) struct Gathered {
    /// The storage key at which their first page begins. `None` if there are none.
    pub(super) from: Option<Vec<u8>>,
    records: Vec<Record>,
    bytes: usize,
    /// From this size on they become tables. `None` if the node gathered nothing when the first arrived.
    table_bytes: Option<usize>,
}

impl Rebuild {
    /// How many bytes each source may gather.
    pub(super) fn buffer_of_a_source(&self) -> usize {
        let sources = self.unread_sources().clamp(1, TABLE_SHARE);
        let at_risk = (self.received_bytes / RISKED_SHARE / sources).max(PAGE_BYTES);
        self.buffer_bytes.div_ceil(sources).min(at_risk)
    }

    /// Handles a page: gathers or stores its records.
    pub(crate) fn on_page(
        &mut self,
        question: QuestionId,
        ready: bool,
        result: Result<Page, Refusal>,
        out: &mut Outbox<'_>,
    ) {
        let (buffer_bytes, now) = (self.buffer_of_a_source(), out.now.monotonic);
        let found = self.sources.iter_mut().find(|(_, source)| source.asked == Some(question));
        let Some((&node, source)) = found else { return };
        source.asked = None;
        // Accept gained leaves only from a source that has all its data. A full rebuild also accepts pages from sources that lack
        // data.
        let Some(page) = result.ok().filter(|_| ready || source.gained.is_none()) else {
            source.next_try = now + RETRY_DELAY;
            return;
        };
        source.next_try = now;
        // Records that this source cannot read come from the other replicas.
        source.incomplete |= !ready || !page.is_whole();
        source.was_rebuilding |= !ready;
        let Some(&keyspace) = self.keyspaces.get(source.keyspace) else { return };
        self.damage.note(node, source, keyspace, &page);
        let Page { mut records, next, .. } = page;
        if self.is_of_gained {
            // Skip records without siblings. They hold only a clock, which the other replicas have anyway.
            records.retain(|record| !record.set.siblings().is_empty());
        }
        if !records.is_empty() {
            source.window.note_answer(source.window.records(), now.saturating_sub(source.requested.0));
            self.received_bytes =
                self.received_bytes.saturating_add(source.gather(records, self.buffer_bytes));
        }
        if buffer_bytes > 0 {
            // Only the source has clients to spare, and its work is done.
            source.give_way(self.served, now);
        }
        match next {
            Some(next) if source.gathered.bytes < buffer_bytes => source.from = next,
            _ => {
                source.after_page =
                    Some(next.map_or((source.keyspace + 1, Vec::new()), |next| (source.keyspace, next)));
                self.store_gathered(node, out);
            }
        }
    }

    /// Begins to store what `node` has sent. Its `after_page` must be set.
    pub(super) fn store_gathered(&mut self, node: NodeId, out: &mut Outbox<'_>) {
        let Some(source) = self.sources.get_mut(&node) else { return };
        let Some(&keyspace) = self.keyspaces.get(source.keyspace) else { return };
        let (records, wall_millis) = (std::mem::take(&mut source.gathered.records), out.write_millis());
        if source.gathered.table_bytes.is_some_and(|least| source.gathered.bytes >= least) {
            let ticket = out.ticket(Component::Rebuild);
            source.tickets_left = 1;
            self.tickets.insert(ticket, (node, records.len() as u64));
            return self.copied.push_back((ticket, CopiedRecords { keyspace, records, wall_millis }));
        }
        source.tickets_left = records.len();
        for Record { key, set } in records {
            let (copy, durability) = (Copy::Own, Durability::Synced);
            let operation = StoreOperation::Join { keyspace, key, set, copy, durability, wall_millis };
            self.tickets.insert(out.store(Component::Rebuild, operation), (node, 1));
        }
        source.advance(self.served, out.now.monotonic);
    }

    pub(crate) fn has_copied(&self) -> bool {
        !self.copied.is_empty()
    }

    pub(crate) fn take_copied(&mut self) -> Option<(Ticket, CopiedRecords)> {
        self.copied.pop_front()
    }

    /// Handles the outcome of storing records. After a failure their pages are requested again, unless this store's own
    /// record is damaged.
    pub(crate) fn on_store_outcome(&mut self, ticket: Ticket, outcome: &StoreOutcome, now: Duration) {
        let mut known = self.sources.values_mut().filter_map(|source| source.known.as_mut());
        let is_of_digests = known.any(|known| known.on_store_outcome(ticket, outcome));
        match outcome {
            _ if is_of_digests => {}
            StoreOutcome::Done => self.on_durable(ticket, true, now),
            StoreOutcome::Promised(_) => self.on_promise_stored(ticket, now),
            // An ingest never fails like this.
            StoreOutcome::Failed(StoreFailure::Unreadable(_)) => self.ticket_done(ticket, now),
            StoreOutcome::Failed(_) => self.ticket_failed(ticket, now),
            _ => {}
        }
    }

    /// Handles the report that the records with `ticket` became durable, or failed to.
    pub(crate) fn on_durable(&mut self, ticket: Ticket, is_durable: bool, now: Duration) {
        if !is_durable {
            return self.ticket_failed(ticket, now);
        }
        self.records += self.tickets.get(&ticket).map_or(0, |(_, records)| *records);
        self.ticket_done(ticket, now);
    }

    /// Returns whether `ticket` belongs to a record of a page that has other records still being stored.
    pub(crate) fn is_within_page(&self, ticket: Ticket) -> bool {
        let source = self.tickets.get(&ticket).and_then(|(node, _)| self.sources.get(node));
        source.is_some_and(|source| source.tickets_left > 1)
    }

    fn ticket_done(&mut self, ticket: Ticket, now: Duration) {
        let Some((node, _)) = self.tickets.remove(&ticket) else { return };
        if let Some(source) = self.sources.get_mut(&node) {
            source.tickets_left = source.tickets_left.saturating_sub(1);
            source.advance(self.served, now);
        }
    }

    fn ticket_failed(&mut self, ticket: Ticket, now: Duration) {
        let Some((node, _)) = self.tickets.remove(&ticket) else { return };
        self.tickets.retain(|_, (other, _)| *other != node);
        if let Some(source) = self.sources.get_mut(&node) {
            source.from = std::mem::take(&mut source.gathered).from.unwrap_or_default();
            // Leaves that were chosen for a later page would skip the failed ones.
            source.known = None;
            source.after_page = None;
            source.tickets_left = 0;
            source.next_try = now + RETRY_DELAY;
        }
    }
}

impl SourceProgress {
    /// Returns the size of the records.
    fn gather(&mut self, records: Vec<Record>, buffer_bytes: usize) -> usize {
        let gathered = &mut self.gathered;
        if gathered.from.is_none() {
            gathered.from = Some(self.from.clone());
            gathered.table_bytes = (buffer_bytes > 0).then_some(buffer_bytes / TABLE_SHARE);
        }
        let bytes = |record: &Record| record.key.len() + record.set.value_bytes() + RECORD_BYTES;
        let added = records.iter().map(bytes).sum();
        gathered.bytes += added;
        gathered.records.extend(records);
        added
    }

    /// Moves to the next page once all gathered records are stored.
    fn advance(&mut self, served: u64, now: Duration) {
        let Some(next) = self.after_page.take_if(|_| self.tickets_left == 0) else { return };
        (self.keyspace, self.from) = next;
        self.gathered = Gathered::default();
        self.give_way(served, now);
    }

    /// If the node is serving clients, delays the next request, so that they have the nodes to themselves for a while. Does so once
    /// for each page.
    fn give_way(&mut self, served: u64, now: Duration) {
        let ((requested_at, served_before), pause) = (self.requested, std::mem::take(&mut self.pause));
        if served != served_before && pause > 0 {
            let took = now.saturating_sub(requested_at);
            let fastest = self.fastest.map_or(took, |fastest| fastest.min(took));
            self.fastest = Some(fastest);
            // Subtract the network delay, because both nodes are idle during it. Estimate the delay from the fastest page so far.
            let work = took - fastest.saturating_sub(PAGE_WORK);
            self.next_try = now + work.saturating_mul(pause).min(LONGEST_PAUSE);
        }
    }
}
