//! [`Known`]: this store's digests of the leaves that it requests next. The source sends only the leaves
//! whose digests differ. So after a restart, or when it reads a second member, the store does not copy the
//! same data again.
//!
//! The store reads fresh digests for each page. With stale digests, it would copy every range again that
//! clients have written to in the meantime.

use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::event::Ticket;
use crate::outbox::Outbox;
use crate::store::{
    CopiedLeaves, DigestRange, FANOUT, KeyspaceId, LAST_DEPTH, LEAVES, StoreOperation, StoreOutcome,
    first_key,
};
use std::ops::Range;

/// The number of leaves that share one digest in a request.
const WIDTH: u32 = FANOUT as u32;

/// The ranges of leaves to request next, each with this store's digest of it.
#[derive(Debug)]
pub(super) struct Known {
    /// The ranges and their digests. A digest is 0 if it is not known.
    pub(super) leaves: Vec<CopiedLeaves>,
    /// The epoch in which they were chosen.
    pub(super) epoch: u64,
    /// The store operation that reads the digests. `None` once it has ended.
    ticket: Option<Ticket>,
}

impl Known {
    /// Asks the store for the digests of these leaves, which are in ascending order.
    pub(super) fn ask(
        keyspace: KeyspaceId,
        leaves: impl Iterator<Item = Range<u32>>,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) -> Known {
        let leaves: Vec<CopiedLeaves> = leaves.map(|leaves| CopiedLeaves { leaves, digest: 0 }).collect();
        let range = |index| DigestRange { depth: LAST_DEPTH, index: index as u16 };
        let ranges = digest_ranges(&leaves).into_iter().map(range).collect();
        let (shared, settled) = (std::iter::once(0..LEAVES).collect(), view.settled);
        let ticket =
            out.store(Component::Rebuild, StoreOperation::Digests { keyspace, ranges, shared, settled });
        Known { leaves, epoch: view.epoch, ticket: Some(ticket) }
    }

    pub(super) fn is_ready(&self) -> bool {
        self.ticket.is_none()
    }

    /// Stores the digests from `outcome`. Returns `false` if `ticket` belongs to another store operation.
    pub(super) fn on_store_outcome(&mut self, ticket: Ticket, outcome: &StoreOutcome) -> bool {
        if self.ticket.take_if(|asked| *asked == ticket).is_none() {
            return false;
        }
        if let StoreOutcome::Digests(Some(parts)) = outcome {
            let ranges = digest_ranges(&self.leaves);
            let of = |leaf: u32| {
                Some(parts.get(ranges.binary_search(&(leaf / WIDTH)).ok()?)?[(leaf % WIDTH) as usize])
            };
            for CopiedLeaves { leaves, digest } in &mut self.leaves {
                *digest = leaves.clone().filter_map(of).fold(0, u64::wrapping_add);
            }
        }
        true
    }
}

/// Returns the indexes of the smallest [`DigestRange`]s that contain `leaves`. Each element of `leaves`
/// overlaps one or two of them.
fn digest_ranges(leaves: &[CopiedLeaves]) -> Vec<u32> {
    let ends = leaves.iter().flat_map(|copied| [copied.leaves.start, copied.leaves.end - 1]);
    let mut indexes: Vec<u32> = ends.map(|leaf| leaf / WIDTH).collect();
    indexes.dedup();
    indexes
}

/// Returns the `wanted` leaves, starting at the storage key `from`, in ranges of at most `WIDTH` leaves.
pub(super) fn next_leaves(wanted: &[Range<u32>], from: &[u8]) -> impl Iterator<Item = Range<u32>> {
    let small = |leaves: &Range<u32>| {
        let end = leaves.end;
        (leaves.start..end).step_by(WIDTH as usize).map(move |start| start..end.min(start + WIDTH))
    };
    // `first_key(LEAVES)` would wrap around to 0, so handle a range that ends with the last leaf separately.
    let is_next = |leaves: &Range<u32>| leaves.end == LEAVES || first_key(leaves.end)[..] > *from;
    wanted[wanted.partition_point(|leaves| !is_next(leaves))..].iter().flat_map(small).filter(is_next)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_range_gets_the_sum_of_its_leaves() {
        let leaves = [8..24, 24..26, 160..176].map(|leaves| CopiedLeaves { leaves, digest: 0 }).to_vec();
        let of_range = |index: u32| std::array::from_fn(|part| u64::from(index * WIDTH) + part as u64);
        let outcome = StoreOutcome::Digests(Some(digest_ranges(&leaves).into_iter().map(of_range).collect()));
        let mut known = Known { leaves, epoch: 1, ticket: Some(Ticket(3)) };
        assert!(!known.on_store_outcome(Ticket(4), &outcome) && !known.is_ready());
        assert!(known.on_store_outcome(Ticket(3), &outcome) && known.is_ready());
        for CopiedLeaves { leaves, digest } in known.leaves {
            assert_eq!(digest, leaves.map(u64::from).sum::<u64>());
        }
    }
}
