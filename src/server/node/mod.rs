//! A running node: the state machine of `esker_cluster`, with a task, a store, timers and connections.
//!
//! ```text
//!   NodeHandle ──requests──┐                       ┌── responses ──► callers
//!   rpc::peer ───messages──┤► Inbox ──► Driver ────┤── messages ───► Transport ──► other nodes
//!   the engine ──durable───┤           owns Node   └── operations ─► StoreQueue ──► Store
//!   Transport ──lost/found─┘
//! ```
//!
//! Only the driver uses the [`Node`](esker_cluster::Node). The driver never waits for another node. It waits
//! for the device only in upkeep, for single hints, for the old separate values that a write needs, in the
//! rare synced writes of [`Store::execute`](esker_cluster::store::Store::execute), and before writes while
//! the store stalls.

mod admission;
mod beside;
mod clock;
mod driver;
mod handle;
mod identity;
mod inbox;
mod notices;
mod pending_commits;
mod responders;
mod store_queue;
mod traffic;
mod transport;
mod upkeep;
mod view;

pub(crate) use admission::{Admission, Challenge, Visitor, new_challenge};
pub(crate) use driver::start_with;
pub use driver::{StartError, Started, start};
pub(crate) use handle::Listener;
pub use handle::{FrameFault, NodeHandle};
pub(crate) use identity::wall_millis;
pub use identity::{Opened, open};
pub(crate) use responders::ResponseSink;
pub use traffic::{Traffic, TrafficCounts};
pub(crate) use transport::{EARLIER_RELEASE, FOUND_AFTER, FRAME_MAX};
pub use view::View;
