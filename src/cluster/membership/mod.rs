//! Membership: which nodes there are, and which of them are alive. A gossip protocol with heartbeats and a
//! failure detector.
//!
//! Each node keeps a list of members, each with a heartbeat counter and the time at which it last advanced.
//! In each round it sends the list to a few random members. If two entries describe the same member, the one
//! with the higher generation wins, and then the one with the higher heartbeat. There are no pings: a member
//! is alive as long as its heartbeat advances, by whatever route the news arrives.
//!
//! ```text
//!   tick ────► observe ──► declare down ──► remove silent members ──► gossip to random members, once a round
//!   receive ─► merge entries and suspicions ──► declare down ──► answer with what the sender did not know
//! ```
//!
//! | file | holds |
//! |---|---|
//! | `info`, `note`, `progress` | a node's description of itself |
//! | `member` | what this node knows of a member, and how it merges news |
//! | `gossip` | the message |
//! | `detector` | the failure detector |
//! | `conflict` | detects two nodes with one id |
//! | `forgotten` | remembers removed members, so that gossip does not bring them back |
//! | `state`, `round`, `receive` | [`Membership`]: its data, its periodic work, and how it handles a message |
//!
//! Invariants:
//! - A member is declared down only by the reports of two live members, of which this node may be one. This
//!   node's own report suffices only if no other member is alive, or if no news of the member has arrived
//!   since the start.
//! - A report counts only for the heartbeat that it names. A node that knows a newer heartbeat ignores the
//!   report.
//! - A node that was suspended does not count that time as silence of others.
//! - An answer is not answered: a gossip message causes at most one more.
//! - The same seed and the same calls give the same messages.

mod config;
mod conflict;
mod detector;
mod forgotten;
mod gossip;
mod info;
mod member;
mod note;
mod progress;
mod receive;
mod round;
mod skew;
mod state;

#[cfg(test)]
mod tests;

pub use config::{GossipConfig, MEMBERS_MAX, SetupError, TEXT_MAX};
pub use conflict::Conflict;
pub use gossip::{Entry, Gossip, GossipError, OBSERVERS_MAX, Suspicion, Target};
pub use info::{MemberInfo, Status};
pub use member::{Liveness, Member};
pub(crate) use note::Echo;
pub use note::{ClockNote, Note, Vote};
pub use progress::CopyProgress;
pub use state::{Change, Membership};
