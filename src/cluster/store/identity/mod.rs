//! [`Identity`]: the identity of a store, and whether it may keep its actor.
//!
//! A dot, an actor with a counter, identifies one write for ever. So a store must never use a dot twice. It
//! must also never write under an actor whose earlier writes it has lost: the clock of the new write would
//! cover the lost ones, and other replicas would drop them as replaced. The last writes may be lost if a
//! process or a machine ended without closing the store. More are lost if a copy or a backup replaces the
//! data directory. In all these cases the store continues under a new actor.
//!
//! A backup that was restored in place looks like the original directory. The store detects this case by its
//! *mark*, a number that grows with every write. The node announces the mark to the other members once all
//! writes up to the mark are durable, and the members remember it. The mark that a store has when it is
//! opened is its *claim*. If other members remember a mark above the claim, the store is an older copy. A
//! [repair](esker::tools::repair) is detected in another way; see `directory_info.rs`.
//!
//! ```text
//! ┌─────────┬────────┬────────────┬─────────┬──────────────┬─────────┬───────────────┬────────┬─────────┬─────────┬────────┐
//! │ version │ node 8 │ cluster 16 │ actor 8 │ generation 8 │ flags 1 │ fingerprint 8 │ boot 8 │ lease 8 │ claim 8 │ base 8 │
//! └─────────┴────────┴────────────┴─────────┴──────────────┴─────────┴───────────────┴────────┴─────────┴─────────┴────────┘
//! flags: 1 ready, 2 clean, 4 alone, 8 vouched; numbers are little-endian
//! ```

mod author;
mod directory_info;
pub(crate) mod left;
mod marks;

pub(crate) use author::Author;
pub(crate) use directory_info::{CONDITION_KEY, DirectoryInfo};
pub(crate) use marks::Marks;

use crate::bytes::Reader;
use crate::causality::Actor;
use crate::id::NodeId;
use crate::random::Random;

/// Identifies the data directory and the current boot of the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Continuity {
    /// A value that differs between a directory and a copy of it.
    pub fingerprint: u64,
    /// Identifies the current boot of the machine.
    pub boot: u64,
}

/// The identity of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The id of its node.
    pub node: NodeId,
    /// The cluster that it belongs to, or 0.
    pub cluster: u128,
    /// The actor of its writes.
    pub actor: Actor,
    /// A number that grows each time the store is opened. The node may also raise it while it runs, for
    /// example when it takes a new actor.
    pub generation: u64,
    /// Whether the store has all its data. A store that was copied, restored or repaired may lack data, and
    /// must be rebuilt before it answers reads.
    pub ready: bool,
    /// Whether it is the only member of its cluster. Then no other node can have data that it lacks. Without
    /// a cluster: whether it never was a member beside others. Only such a node starts a cluster.
    pub alone: bool,
    /// The store's mark (a number that grows with each write) when it was opened. If other members remember a
    /// higher mark, the directory is an older copy. If
    /// [`StoreOperation::Adopt`](super::StoreOperation::Adopt) raises the claim, the store's marks continue
    /// above the new claim.
    pub claim: u64,
    /// Whether the node has verified this identity since the store was opened. That happens when the other
    /// members report the marks that they remember, or when the store takes a new actor without waiting for
    /// their reports. If the store is reopened while this is false, it keeps its old `claim`.
    pub vouched: bool,
    /// The fingerprint of its data directory. [`StoreOperation::Adopt`](super::StoreOperation::Adopt) does
    /// not change this field, `boot` or `clean`.
    pub fingerprint: u64,
    /// The boot of the machine during which the store was opened.
    pub boot: u64,
    /// Whether it was closed properly. Always false for an open store.
    pub clean: bool,
    /// The offset that is added to the engine's sequence number to get the store's mark. Only the store
    /// changes it.
    pub base: u64,
    /// Whether the node had an empty directory when it joined a cluster that has data, and is not rebuilt
    /// yet. The cluster may then have lost data that only this node had. Also set for a copy of a directory
    /// from before the node gained partitions.
    pub empty: bool,
}

const VERSION: u8 = 1;
const READY: u8 = 1;
const CLEAN: u8 = 2;
const ALONE: u8 = 4;
const VOUCHED: u8 = 8;

impl Identity {
    /// Encodes the identity and the lease of its clock.
    pub(crate) fn encode(&self, lease: u64) -> Vec<u8> {
        let mut out = vec![VERSION];
        out.extend_from_slice(&self.node.0.to_le_bytes());
        out.extend_from_slice(&self.cluster.to_le_bytes());
        out.extend_from_slice(&self.actor.0.to_le_bytes());
        out.extend_from_slice(&self.generation.to_le_bytes());
        let flags = [(self.ready, READY), (self.clean, CLEAN), (self.alone, ALONE), (self.vouched, VOUCHED)];
        out.push(flags.iter().filter(|(set, _)| *set).map(|(_, flag)| flag).sum());
        for number in [self.fingerprint, self.boot, lease, self.claim, self.base] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out
    }

    /// Decodes the identity and the lease. Returns `None` if the bytes are damaged.
    pub(crate) fn decode(bytes: &[u8]) -> Option<(Identity, u64)> {
        let mut reader = Reader::new(bytes.strip_prefix(&[VERSION])?);
        let (node, cluster) = (NodeId(reader.u64()?), reader.u128()?);
        let (actor, generation) = (Actor(reader.u64()?), reader.u64()?);
        let flags = reader.u8().filter(|flags| flags & !(READY | CLEAN | ALONE | VOUCHED) == 0)?;
        let (fingerprint, boot, lease) = (reader.u64()?, reader.u64()?, reader.u64()?);
        let (claim, base) = (reader.u64()?, reader.u64()?);
        let identity = Identity {
            node,
            cluster,
            actor,
            generation,
            ready: flags & READY != 0,
            alone: flags & ALONE != 0,
            fingerprint,
            boot,
            clean: flags & CLEAN != 0,
            claim,
            vouched: flags & VOUCHED != 0,
            base,
            empty: false,
        };
        (reader.left() == 0).then_some((identity, lease))
    }

    /// The identity of a new store.
    fn fresh(continuity: Continuity, ids: &mut Random) -> Identity {
        Identity {
            node: NodeId(next_id(ids)),
            cluster: 0,
            actor: Actor(next_id(ids)),
            generation: 1,
            ready: true,
            alone: true,
            fingerprint: continuity.fingerprint,
            boot: continuity.boot,
            clean: false,
            claim: 0,
            vouched: false,
            base: 0,
            empty: false,
        }
    }

    /// Returns the identity for a store that is reopened. `seqno` is the sequence number of its last write.
    /// `is_whole` is true if the directory shows no sign of a copy or a repair.
    fn reopened(mut self, continuity: Continuity, is_whole: bool, seqno: u64, ids: &mut Random) -> Identity {
        let same_directory = is_whole && self.fingerprint == continuity.fingerprint;
        // After an unclean stop the store needs a new actor, even if the machine did not restart. Other nodes
        // may receive a write before this store has passed it to the operating system. If the process died at
        // that point, this store has lost the write.
        if !(same_directory && self.clean) {
            self.actor = Actor(next_id(ids));
        }
        // A copy or a backup may lack writes that were acknowledged as synced, so the store must be rebuilt.
        // Even if it was alone then, the cluster may have grown since. A crash loses no synced writes, so it
        // needs no rebuild.
        self.ready &= same_directory;
        if self.vouched {
            self.claim = self.base.saturating_add(seqno);
        }
        self.generation += 1;
        (self.clean, self.vouched) = (false, false);
        (self.fingerprint, self.boot) = (continuity.fingerprint, continuity.boot);
        self
    }
}

/// Generates an id or an actor, which is never 0. They are unique if the seed of `ids` is unique.
fn next_id(ids: &mut Random) -> u64 {
    match ids.next_u64() {
        0 => next_id(ids),
        id => id,
    }
}
