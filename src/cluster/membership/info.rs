//! [`MemberInfo`]: a node's description of itself.
//!
//! Only the node itself changes its description. Other nodes pass it on unchanged. The incarnation and the
//! peer address never change within one generation, so two descriptions that differ in them come from
//! different nodes.

use crate::NodeId;

/// A node's description of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberInfo {
    /// The node.
    pub id: NodeId,
    /// The generation. It grows with each start of the node, and with some changes of its identity.
    pub generation: u64,
    /// The actor of its store: the part of each write's id that names the store. It changes when the store
    /// may have lost writes.
    pub incarnation: u64,
    /// Its address for other nodes.
    pub peer: String,
    /// Its address for RESP clients.
    pub resp: String,
    /// Its HTTP address.
    pub http: String,
    /// Its zone.
    pub zone: String,
    /// Its data centre.
    pub dc: String,
    /// Its share of the ring, relative to the weights of the others.
    pub weight: u32,
    /// The fields that change while the node runs.
    pub status: Status,
    /// Its wall clock when it sent this description, in milliseconds since 1970.
    pub wall_ms: u64,
}

/// The part of a node's description that changes while it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    /// False while its store is rebuilt, and while it stops. Other nodes then send it no reads.
    pub ready: bool,
    /// False while its store is read-only, and while it stops.
    pub writable: bool,
    /// Whether it knows that the ring is sealed: that the keys are assigned to nodes.
    pub sealed: bool,
    /// The epoch of its cluster state.
    pub ring_epoch: u64,
    /// The digest of that state. Equal epochs with different digests are different states.
    pub ring_digest: u64,
    /// The number of hints that it stores for absent replicas.
    pub hints_waiting: u64,
}

impl Default for Status {
    fn default() -> Status {
        Status { ready: true, writable: true, sealed: false, ring_epoch: 0, ring_digest: 0, hints_waiting: 0 }
    }
}

impl MemberInfo {
    /// Whether `other` can come from the same generation of the same node.
    pub(crate) fn same_life(&self, other: &MemberInfo) -> bool {
        self.id == other.id
            && self.generation == other.generation
            && self.incarnation == other.incarnation
            && self.peer == other.peer
    }

    /// Whether `other` equals this description, ignoring `wall_ms`.
    pub(super) fn has_same_content(&self, other: &MemberInfo) -> bool {
        self.same_life(other)
            && self.status == other.status
            && self.weight == other.weight
            && self.resp == other.resp
            && self.http == other.http
            && self.zone == other.zone
            && self.dc == other.dc
    }
}
