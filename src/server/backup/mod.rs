//! The node's side of `esker cluster backup` and `esker cluster restore`. The commands do the rest, and can
//! run on any machine.
//!
//! For a backup, each node keeps a [checkpoint](Checkpoints) while the command copies its files. For a
//! restore, the command joins the copies, and sends the pairs to one node. That node [prepares](target) its
//! cluster, and [writes](writing) the pairs like a client. Meanwhile every member has a [mark].

mod checkpoints;
mod mark;
mod place;
pub(crate) mod protocol;
mod replay;
pub(crate) mod target;
pub(crate) mod writing;

pub(crate) use checkpoints::{Checkpoints, LEASE, ensure_directory};
pub(crate) use mark::{Mark, unfinished_restore};
pub(crate) use place::{place, scheme_of};
pub(crate) use replay::for_replay;
