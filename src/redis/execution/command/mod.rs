//! What a command is, and what it gets.
//!
//! | file | purpose |
//! |---|---|
//! | `event`, `outcome` | what a command tells other clients; all that it leaves behind |
//! | `writes` | the blind writes of a pipeline |
//! | `row`, `table` | the description of a command; finding a command by name |
//! | `host` | what the program around supplies to each connection |
//! | `session`, `multi` | the state of a connection; its queue and watches |
//! | `context` | a command, all that it gets, and what all connections share |
//! | `definition`, `redis` | making a command; making and asking what is shared |

mod context;
mod definition;
mod event;
mod host;
mod multi;
mod outcome;
mod redis;
mod row;
mod session;
mod table;
mod writes;

pub use context::{Command, CommandContext, CommandResult, Completion, Redis, Table};
pub use event::Event;
pub use host::Host;
pub(crate) use multi::{ABORTED, AbortReason, Queue, Queued};
pub use outcome::Lookups;
pub(crate) use outcome::{Effects, Outcome};
pub(crate) use row::key_count;
pub use row::{Flag, KeySpec, Role, Row};
pub(crate) use session::Trial;
pub use session::{Resume, Session};
pub use writes::PipelineWrites;
