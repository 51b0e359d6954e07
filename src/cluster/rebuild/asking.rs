//! Which page a [`Rebuild`] asks of each source next.

use super::known::{Known, next_leaves};
use super::{PAGE_WORK, Rebuild, SourceProgress};
use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::id::NodeId;
use crate::message::Message;
use crate::outbox::Outbox;
use crate::store::{COPIED_RECORDS, KeyspaceId, PAGE_BYTES, leaf_of};
use crate::window::Window;
use std::ops::Range;
use std::time::Duration;

/// The largest number of ranges of leaves (small ranges of keys) in one request for a page. If there is little data, one page
/// holds the records of many ranges.
const RANGES: usize = 256;
/// The number of records in a page that is stored at once, while this node serves clients. Their requests wait meanwhile.
const RECORDS_IN_USE: usize = 64;
/// How long to wait for a page.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The index of a keyspace, and a leaf in it.
type Place = (usize, u32);
const END: Place = (usize::MAX, 0);

impl Rebuild {
    /// Requests the next page from every idle source.
    pub(super) fn ask_sources(&mut self, copy_pause: u32, view: &ClusterView, out: &mut Outbox<'_>) {
        let mut nodes = Vec::from_iter(self.sources.keys().copied());
        nodes.sort_by_key(|node| view.dc_of(*node) != view.my_dc());
        // The nearer sources have delivered all that lies before this.
        let mut delivered = END;
        for node in nodes {
            if let Some(keyspace) = self.next_keyspace(node, view, out) {
                self.ask(node, keyspace, delivered, copy_pause, view, out);
            }
            let source = &self.sources[&node];
            if !source.done && source.gained.is_none() && compares_with(node, view) {
                let from = source.gathered.from.as_ref().unwrap_or(&source.from);
                delivered = delivered.min((source.keyspace, leaf_of(from).into()));
            }
        }
    }

    /// The keyspace of which a page is due from `node`, if any. Passes those in which it has nothing left to send.
    fn next_keyspace(
        &mut self,
        node: NodeId,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) -> Option<KeyspaceId> {
        let source = self.sources.get_mut(&node)?;
        source.is_held_back = false;
        if source.done || source.after_page.is_some() || out.now.monotonic < source.next_try {
            return None;
        }
        if source.asked.take().is_some() {
            source.window = Window::default();
        }
        if !view.is_in_step(node) {
            // It may have had the only copy of what it has sent.
            if source.gathered.from.is_some() {
                source.after_page = Some((source.keyspace, source.from.clone()));
                self.store_gathered(node, out);
            }
            return None;
        }
        if source.gained.is_none() && compares_with(node, view) && !view.has_heard_from(node) {
            // Only its own gossip tells whether it runs 0.1.0.
            source.is_held_back = true;
            return None;
        }
        if !self.is_of_gained && source.ask_for_promises(node, view, out) {
            return None;
        }
        while let Some(&keyspace) = self.keyspaces.get(source.keyspace) {
            let has_more = |wanted| next_leaves(wanted, &source.from).next().is_some();
            if source.wanted(node, keyspace, view).is_none_or(has_more) {
                return Some(keyspace);
            }
            let next = (source.keyspace + 1, Vec::new());
            source.known = None;
            if source.gathered.from.is_some() {
                source.after_page = Some(next);
                self.store_gathered(node, out);
                return None;
            }
            (source.keyspace, source.from) = next;
        }
        source.done = true;
        None
    }

    fn ask(
        &mut self,
        node: NodeId,
        keyspace: KeyspaceId,
        before: Place,
        copy_pause: u32,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) {
        let (unread, buffer_bytes, now) =
            (self.unread_sources(), self.buffer_of_a_source(), out.now.monotonic);
        let (Some(source), Some(address)) = (self.sources.get_mut(&node), view.address(node)) else { return };
        // A copy is urgent, and is throttled less, if it replaces lost data: the data of this whole store, or of a member that is gone.
        let is_urgent = source.gained.is_none() || view.has_lost;
        let gives_way = source.requested.1 != self.served && copy_pause > 0 && !is_urgent;
        let is_near = source.fastest.is_none_or(|fastest| fastest < PAGE_WORK);
        let records = match (buffer_bytes, gives_way) {
            (0, true) => RECORDS_IN_USE,
            (_, true) if is_near => COPIED_RECORDS,
            _ => source.window.records().min((buffer_bytes / PAGE_BYTES).max(1) * COPIED_RECORDS),
        };
        let Some(message) = source.next_question(node, keyspace, before, records as u32, view, out) else {
            return;
        };
        out.send(address, message);
        source.next_try = now + ANSWER_TIMEOUT;
        source.requested = (now, self.served);
        // Scale the pause by the number of copies that load a serving node. If the source is leaving, all other members copy from it.
        let copies = if is_urgent || buffer_bytes > 0 {
            1
        } else if self.is_of_gained && view.is_copied_from(node) {
            view.members.len() - 1
        } else {
            unread
        };
        // Smaller pages with longer pauses make a change up to four times as long, and do not lower the clients' p99.
        source.pause = copy_pause.saturating_mul(copies as u32);
    }
}

/// Whether the rebuild of this whole store may skip the leaves for which `node` has the same digests. Only a member with all its data
/// answers such a request, and 0.1.0 does not. While a ring changes, the shared leaves are not all that both store.
fn compares_with(node: NodeId, view: &ClusterView) -> bool {
    let is_steady =
        view.other_ring.is_none() && view.resize.is_none() && !view.is_copying && view.former_ring.is_none();
    is_steady
        && view.members.get(&view.me).is_some_and(|me| me.empty)
        && view.is_readable(node)
        && (view.members[&node].periods.is_some() || !view.has_heard_from(node))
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

    /// Returns the request for the next page. Selected leaves must lie `before` a place. It first asks the store for its digests of
    /// them, and returns `None` until they have arrived.
    fn next_question(
        &mut self,
        node: NodeId,
        keyspace: KeyspaceId,
        before: Place,
        records: u32,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) -> Option<Message> {
        let known = self.known.take().filter(|known| known.epoch == view.epoch);
        let leaves = match (self.wanted(node, keyspace, view), known) {
            (None, _) => None,
            (Some(_), Some(known)) if known.is_ready() => Some(known.leaves),
            (Some(wanted), known) => {
                let is_due = |leaves: &Range<u32>| (self.keyspace, leaves.end) <= before;
                self.known = known.or_else(|| {
                    let mut leaves =
                        next_leaves(wanted, &self.from).take_while(is_due).take(RANGES).peekable();
                    leaves.peek().is_some().then(|| Known::ask(keyspace, leaves, view, out))
                });
                self.is_held_back = self.known.is_none();
                return None;
            }
        };
        let (question, from) = (out.question(Component::Rebuild), self.from.clone());
        self.asked = Some(question);
        Some(match leaves {
            Some(leaves) => Message::CopyLeaves { question, keyspace, leaves, from, records },
            None => Message::Page { question, keyspace, from, records, bodies: true, replica: Some(view.me) },
        })
    }
}
