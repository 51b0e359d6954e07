//! What clients hear without asking: published messages, keyspace notifications, and invalidations of near
//! caches.
//!
//! ```text
//!   connections ──events──┐            ┌─► channels, tracking ──► post ──► mailboxes of this node's clients
//!   other nodes ──batches─┤► Events ───┼─► timers ──► expiry, which reads the key ──► `expired`
//!                         ┘            └─► peers ──batches──► other nodes
//! ```
//!
//! Each node knows only its own subscribers. So the node of a writer sends the event to all others, and each
//! delivers it at most once. An expiry has no writer: each node finds it for itself.

mod batch;
mod census;
mod channels;
mod expiry;
mod hub;
mod peers;
mod post;
mod timers;
mod tracking;

pub(crate) use channels::{Counts, Family, Wanted};
pub(crate) use expiry::{Keyspaces, watch_expiries};
pub(crate) use hub::{Events, RestorePart};
pub(crate) use post::Post;
pub(crate) use tracking::{Mode, Tracker};
