//! Runs commands on a workspace: `EXEC`, scripts, commands on collections, and batches of those.
//!
//! | file | purpose |
//! |---|---|
//! | `run`, `evaluate`, `steps` | one run: a command in it; a script; what the client has sent |
//! | `commands`, `long`, `atomic` | a job; a run on a thread of its own; how a job becomes atomic |
//! | `batch` | commands of a pipeline that share a workspace |

mod atomic;
mod batch;
mod commands;
mod evaluate;
mod long;
mod run;
mod steps;

pub use batch::Batch;
pub(crate) use commands::Job;
pub(crate) use run::Run;
