//! [`NodeView`]: what reports may read of a node.

use crate::cluster_view::ClusterView;
use crate::node::cluster::Cluster;
use crate::node::data::Data;
use crate::node::departure::Departure;
use crate::node::stalls::Stalls;
use crate::node::strangers::Strangers;
use crate::outbox::Sender;
use std::time::Duration;

/// The parts of a node that reports describe.
pub(in crate::node) struct NodeView<'a> {
    pub(in crate::node) cluster: &'a Cluster,
    /// The view of `cluster`, which most reports need.
    pub(in crate::node) view: &'a ClusterView,
    pub(in crate::node) data: &'a Data,
    pub(in crate::node) departure: &'a Departure,
    pub(in crate::node) strangers: &'a Strangers,
    pub(in crate::node) sender: &'a Sender,
    pub(in crate::node) stalls: &'a Stalls,
    /// Whether the node is ready for the next step of the current ring change.
    pub(in crate::node) has_done_its_part: bool,
    /// The deadline for verifying the node's identity after its start.
    pub(in crate::node) verify_until: Duration,
    /// When the node last checked its timers.
    pub(in crate::node) now: Duration,
}
