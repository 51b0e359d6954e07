//! Which page a [`Rebuild`] asks of each source next.

use super::known::{Known, next_leaves};
use super::page_request::PageRequest;
use super::{Rebuild, SourceProgress};
use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::id::NodeId;
use crate::message::Message;
use crate::message::RANGES_MAX;
use crate::outbox::Outbox;
use crate::store::{COPIED_RECORDS, KeyspaceId, PAGE_BYTES, leaf_of};
use crate::window::Window;
use std::ops::Range;

/// The largest number of leaves (small ranges of keys) in one request for a page. If there is little data,
/// one page holds the records of many leaves.
const ASKED_LEAVES: usize = 4096;
/// The number of records in a page that is stored record by record, while there are clients. Their requests
/// wait meanwhile.
const RECORDS_IN_USE: usize = 64;
/// A source fills its buffer with at least so many pages.
const PAGES_OF_A_LOAD: usize = 2;

/// The index of a keyspace, and a leaf in it.
type Place = (usize, u32);
const END: Place = (usize::MAX, 0);

impl Rebuild {
    /// Requests the next page from every idle source.
    pub(super) fn ask_sources(&mut self, view: &ClusterView, out: &mut Outbox<'_>) {
        let mut nodes = Vec::from_iter(self.sources.keys().copied());
        nodes.sort_by_key(|node| view.dc_of(*node) != view.my_dc());
        // The nearer sources have delivered all that lies before this.
        let mut delivered = END;
        for node in nodes {
            if let Some(keyspace) = self.next_keyspace(node, view, out) {
                self.ask(node, keyspace, delivered, view, out);
            }
            let source = &self.sources[&node];
            if !source.done && source.gained.is_none() && compares_with(node, view) {
                let from = source.gathered.first().unwrap_or_else(|| source.from.clone());
                delivered = delivered.min((source.keyspace, leaf_of(&from).into()));
            }
        }
    }

    /// The keyspace of which a page is due from `node`, if any. Passes those in which it has nothing left to
    /// send.
    fn next_keyspace(
        &mut self,
        node: NodeId,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) -> Option<KeyspaceId> {
        let is_full = self.is_full(&self.sources[&node]);
        let source = self.sources.get_mut(&node)?;
        source.is_held_back = is_full;
        if source.done || is_full || out.now.monotonic < source.next_try {
            return None;
        }
        self.has_failed |= source.asked.is_some();
        let address = view.address(node).filter(|_| view.is_in_step(node))?;
        let is_open = |request: &&mut PageRequest| source.asked == Some(request.question);
        if let Some(request) = source.request.as_mut().filter(is_open)
            && request.epoch == view.epoch
        {
            source.window = Window::default();
            source.next_try = request.send(address, out);
            return None;
        }
        source.asked = None;
        if !self.is_of_gained && source.ask_for_promises(node, view, out) {
            return None;
        }
        while let Some(&keyspace) = self.keyspaces.get(source.keyspace) {
            let has_more = |wanted| next_leaves(wanted, &source.from).next().is_some();
            if !source.is_at_end && source.wanted(node, keyspace, view).is_none_or(has_more) {
                return Some(keyspace);
            }
            (source.known, source.is_at_end) = (None, true);
            if source.gathered.first().is_some() {
                source.is_held_back = true;
                return None;
            }
            (source.keyspace, source.from, source.is_at_end) = (source.keyspace + 1, Vec::new(), false);
        }
        source.done = true;
        None
    }

    fn ask(
        &mut self,
        node: NodeId,
        keyspace: KeyspaceId,
        before: Place,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) {
        let (records, now) = (self.records_of_page(&self.sources[&node]), out.now.monotonic);
        let (Some(source), Some(address)) = (self.sources.get_mut(&node), view.address(node)) else { return };
        let Some(request) = source.next_question(node, keyspace, before, records as u32, view, out) else {
            return;
        };
        source.next_try = source.request.insert(request).send(address, out);
        source.asked_at = now;
    }

    /// A long page delays the messages behind it. So beside clients, a page has only what the limit needs in
    /// a round trip.
    fn records_of_page(&self, source: &SourceProgress) -> usize {
        let needed = match self.throttle.limit {
            Some(_) if self.buffer_bytes == 0 => return RECORDS_IN_USE,
            Some(limit) => (limit * source.window.fastest().as_secs_f64()) as usize,
            None => usize::MAX,
        };
        let by_memory = self.buffer_of_a_source() / PAGES_OF_A_LOAD / PAGE_BYTES;
        source
            .window
            .records()
            .min(by_memory.min(needed / source.usual_page_bytes.max(1)).max(1) * COPIED_RECORDS)
    }
}

/// The first of these ranges of leaves. Scattered leaves form short ranges, so a request takes more of those.
fn of_one_request(ranges: impl Iterator<Item = Range<u32>>) -> impl Iterator<Item = Range<u32>> {
    let mut leaves = 0;
    ranges.take(RANGES_MAX).take_while(move |range| {
        leaves += range.len();
        leaves <= ASKED_LEAVES
    })
}

/// Whether the rebuild of this whole store may skip the leaves for which `node` has the same digests. Only a
/// member with all its data answers such a request. While a ring changes, the shared leaves
/// are not all that both store.
fn compares_with(node: NodeId, view: &ClusterView) -> bool {
    let is_steady =
        view.other_ring.is_none() && view.resize.is_none() && !view.is_copying && view.former_ring.is_none();
    is_steady && view.members.get(&view.me).is_some_and(|me| me.empty) && view.is_readable(node)
}

impl SourceProgress {
    /// The leaves of `keyspace` to copy from this source, which is `node`. `None` if it is read in full.
    fn wanted<'a>(
        &'a self,
        node: NodeId,
        keyspace: KeyspaceId,
        view: &'a ClusterView,
    ) -> Option<&'a [Range<u32>]> {
        match &self.gained {
            Some(gained) => Some(gained.get(&keyspace).map_or(&[], Vec::as_slice)),
            None => compares_with(node, view).then(|| view.shared_leaves(keyspace, node)),
        }
    }

    /// Returns the request for the next page. Selected leaves must lie `before` a place. It first asks the
    /// store for its digests of them, and returns `None` until they have arrived.
    fn next_question(
        &mut self,
        node: NodeId,
        keyspace: KeyspaceId,
        before: Place,
        records: u32,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) -> Option<PageRequest> {
        let known = self.known.take().filter(|known| known.epoch == view.epoch);
        let leaves = match (self.wanted(node, keyspace, view), known) {
            (None, _) => None,
            (Some(_), Some(known)) if known.is_ready() => Some(known.leaves),
            (Some(wanted), known) => {
                let is_due = |leaves: &Range<u32>| (self.keyspace, leaves.end) <= before;
                self.known = known.or_else(|| {
                    let mut leaves =
                        of_one_request(next_leaves(wanted, &self.from).take_while(is_due)).peekable();
                    leaves.peek().is_some().then(|| Known::ask(keyspace, leaves, view, out))
                });
                self.is_held_back = self.known.is_none();
                return None;
            }
        };
        let (question, from) = (out.question(Component::Rebuild), self.from.clone());
        self.asked = Some(question);
        let message = match leaves {
            Some(leaves) => Message::CopyLeaves { question, keyspace, leaves, from, records },
            None => Message::Page { question, keyspace, from, records, bodies: true, replica: Some(view.me) },
        };
        Some(PageRequest::new(question, view.epoch, keyspace, message))
    }
}
