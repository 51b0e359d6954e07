//! Reports for operators: the status of a node and its problems. They are functions of a [`NodeView`], and
//! change nothing.

mod change;
mod health;
mod problems;
mod stalls;
mod status;
mod view;

pub(super) use change::join_delay_text;
pub use problems::{Problem, Remedy, Severity};
pub(super) use problems::{ignored_options, notes_of_others, problems};
pub(super) use status::status;
pub use status::{MemberStatus, NodeStatus};
pub(super) use view::NodeView;
