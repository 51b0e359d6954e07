//! Scripts in Lua 5.1, as `EVAL` runs them.
//!
//! [`atomic`] runs a script on a workspace (an in-memory copy of its keys), as `EXEC` does with its commands. But it takes no
//! locks while the script runs, because a script may use undeclared keys and may take long. Afterwards it locks all keys that the
//! script has used. If they still hold the values that the script read, it writes the changes in one batch. Otherwise the script
//! runs again. So no client waits for a running script, and there is no deadlock. The exception is a script inside a transaction:
//! it runs while the transaction's keys are locked.
//!
//! | file | purpose |
//! |---|---|
//! | [`cache`] | scripts by their digest, for `EVALSHA` |
//! | [`atomic`], [`place`] | runs a script until its changes can be written; reads and writes the keyspace |
//! | [`caller`] | runs the commands that a script calls |
//! | [`interpreter`], `sandbox.lua` | Lua, and what scripts can reach in it |
//! | [`patterns`], `strings.lua` | the search for patterns, within limits |
//! | [`limits`] | when a script must stop |
//! | [`failure`] | the errors of scripts |
//! | [`values`], [`numbers`] | conversions between Lua and the protocol |
//! | [`redis`], [`json`], [`bits`] | the libraries `redis`, `cjson` and `bit` |

mod atomic;
mod bits;
mod cache;
mod caller;
mod failure;
mod interpreter;
mod json;
mod limits;
mod numbers;
mod patterns;
mod place;
mod redis;
mod values;

pub(crate) use atomic::run;
pub(crate) use cache::{Digest, Scripts};
pub(crate) use interpreter::check_syntax;

/// A script with its arguments.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Invocation<'a> {
    pub(crate) text: &'a [u8],
    pub(crate) digest: &'a Digest,
    pub(crate) keys: super::parse::Args<'a>,
    pub(crate) arguments: super::parse::Args<'a>,
    /// Whether the script may only read.
    pub(crate) read_only: bool,
}
