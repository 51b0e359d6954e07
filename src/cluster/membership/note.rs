//! [`Note`]: the status fields that were added after 0.1.0.
//!
//! Nodes of 0.1.0 reject gossip with unknown fields. But they ignore entries of `Gossip::marks` whose id is
//! not a member's. So a note is encoded as marks with pseudo ids, which are hashes of the sender's id. Each
//! node sends only its own note.

use super::CopyProgress;
use crate::NodeId;
use crate::causality::{Period, PeriodReport};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A member's status as a voter on cluster states.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Vote {
    /// The member runs a release in which only the founder decides.
    #[default]
    None,
    /// It may have forgotten what it promised, because its directory was lost or is an older copy.
    Lost,
    /// It promised to accept no state of the current leader.
    Promised,
    /// It accepts the states of the current leader.
    Follows,
}

/// The status fields that were added after 0.1.0. Nodes of 0.1.0 send none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Note {
    /// Whether the node started with an empty directory, joined a cluster with data, and is not rebuilt yet.
    pub empty: bool,
    /// The progress of the node towards settled periods. `None` if it does not support anti-entropy.
    pub periods: Option<PeriodReport>,
    /// Whether the node's release lets members join and leave a cluster with data.
    pub grows: bool,
    /// Whether the node's release lets a member give its partitions to others and leave.
    pub shrinks: bool,
    /// Whether the node's release lets the number of copies of a keyspace change.
    pub resizes: bool,
    /// Whether the node wants to leave the cluster, and its partitions must first move to other members.
    pub leaves: bool,
    /// Whether the node wants to leave the cluster, and all others have its data.
    pub drained: bool,
    /// The current epoch if the node is ready for the next step of a ring change, and 0 otherwise. Depending
    /// on the step, ready means that the node has copied the partitions that it gains, has compared its data
    /// with the other replicas, or wants to leave.
    pub compared: u64,
    /// The node's status as a voter on cluster states.
    pub vote: Vote,
    /// Set while the node copies data from others.
    pub copying: Option<CopyProgress>,
}

/// A flag that is set in every note, so that the value of the note's first mark is never 0.
const SPEAKS: u64 = 1;
const EMPTY: u64 = 2;
const COMPARES: u64 = 8;
const DRAINED: u64 = 32;
const GROWS: u64 = 64;
const SHRINKS: u64 = 128;
const LEAVES: u64 = 256;
const RESIZES: u64 = 512;
/// Two bits hold the vote.
const VOTE_SHIFT: u32 = 10;

impl Note {
    /// Encodes the note of `node` as gossip marks:
    /// 1. the flags in the lower 32 bits, and the prepared period in the upper 32 bits;
    /// 2. the settled period in the lower 32 bits, and the verified period in the upper 32 bits;
    /// 3. `compared`;
    /// 4. `copying`, if it is set.
    pub(super) fn to_marks(self, node: NodeId) -> impl Iterator<Item = (NodeId, u64)> {
        let flag = |set: bool, flag| if set { flag } else { 0 };
        let (empty, compares) = (flag(self.empty, EMPTY), flag(self.periods.is_some(), COMPARES));
        let vote = (self.vote as u64) << VOTE_SHIFT;
        let flags = SPEAKS | empty | compares | flag(self.grows, GROWS) | flag(self.drained, DRAINED) | vote;
        let flags = flags | flag(self.shrinks, SHRINKS) | flag(self.leaves, LEAVES);
        let flags = flags | flag(self.resizes, RESIZES);
        let PeriodReport { prepared, verified, settled } = self.periods.unwrap_or_default();
        let both = |low: u64, high: Period| low | u64::from(high.0) << 32;
        let [first, second, third, fourth] = pseudo_ids(node);
        let settled = both(u64::from(settled.0), verified);
        let always = [(first, both(flags, prepared)), (second, settled), (third, self.compared)];
        always.into_iter().chain(self.copying.map(|progress| (fourth, progress.to_number())))
    }

    /// Decodes the note of `node` from the marks that it sent. Ignores unknown flags, which a later release
    /// may add.
    pub(super) fn among(marks: &[(NodeId, u64)], node: NodeId) -> Option<Note> {
        let [first, second, third, fourth] = pseudo_ids(node);
        let number = |id| marks.iter().find(|(mark, _)| *mark == id).map(|(_, number)| *number);
        let (flags, periods) = (number(first)?, number(second).unwrap_or_default());
        let (low, high) = (|number: u64| Period(number as u32), |number: u64| Period((number >> 32) as u32));
        let report = PeriodReport { prepared: high(flags), verified: high(periods), settled: low(periods) };
        Some(Note {
            empty: flags & EMPTY != 0,
            periods: (flags & COMPARES != 0).then_some(report),
            grows: flags & GROWS != 0,
            shrinks: flags & SHRINKS != 0,
            leaves: flags & LEAVES != 0,
            resizes: flags & RESIZES != 0,
            drained: flags & DRAINED != 0,
            compared: number(third).unwrap_or_default(),
            copying: number(fourth).map(CopyProgress::of_number),
            vote: match flags >> VOTE_SHIFT & 3 {
                0 => Vote::None,
                1 => Vote::Lost,
                2 => Vote::Promised,
                _ => Vote::Follows,
            },
        })
    }
}

/// The pseudo id under which a node sends its [traits](super::Membership::tell_traits).
pub(super) fn id_of_traits(node: NodeId) -> NodeId {
    NodeId(xxh3_64_with_seed(&node.0.to_le_bytes(), 0x006e_6f74_6535))
}

/// The traits of `node` in the marks of its gossip.
pub(crate) fn traits_among(marks: &[(NodeId, u64)], node: NodeId) -> Option<u64> {
    let id = id_of_traits(node);
    marks.iter().find(|(mark, _)| *mark == id).map(|(_, traits)| *traits)
}

/// The pseudo ids under which a node sends its note.
fn pseudo_ids(node: NodeId) -> [NodeId; 4] {
    [0x006e_6f74_6531, 0x006e_6f74_6532, 0x006e_6f74_6533, 0x006e_6f74_6534]
        .map(|seed| NodeId(xxh3_64_with_seed(&node.0.to_le_bytes(), seed)))
}
