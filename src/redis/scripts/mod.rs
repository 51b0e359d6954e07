//! Scripts in Lua 5.1: the interpreter, and what scripts can reach in it. A job in `execution` makes a script
//! atomic, and chooses its thread.
//!
//! | file | purpose |
//! |---|---|
//! | [`cache`], [`header`] | scripts by their digest, for `EVALSHA`; the line `#!lua` |
//! | [`interpreter`], `sandbox.lua` | Lua, and the guards around its C functions |
//! | [`patterns`], `strings.lua` | the search for patterns, within limits |
//! | [`limits`] | when a script must stop |
//! | [`failure`], [`arguments`] | the errors of scripts; the arguments of functions in Rust |
//! | [`values`] | conversions between Lua and the protocol |
//! | [`redis`], [`json`], [`bits`], [`random`] | the libraries `redis`, `cjson` and `bit`; `math.random` |
//! | [`msgpack`], [`structs`] | the libraries `cmsgpack` and `struct` |

mod arguments;
mod bits;
mod cache;
mod failure;
mod header;
mod interpreter;
mod json;
mod limits;
mod msgpack;
mod patterns;
mod random;
mod redis;
mod structs;
mod values;

pub(crate) use cache::{Script, Scripts};
pub(crate) use interpreter::{compile, run};
pub(crate) use limits::{Called, Limits, MAX_MEMORY, QUICK_TIME, Stopped};

use crate::args::Args;

/// A script with its arguments.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Invocation<'a> {
    pub(crate) script: &'a Script,
    pub(crate) keys: Args<'a>,
    pub(crate) arguments: Args<'a>,
    /// Whether the client speaks RESP3.
    pub(crate) resp3: bool,
}

/// The Redis commands, as a script sees them.
pub(crate) trait Commands {
    /// Runs a command, and returns its reply, encoded in RESP3 or RESP2.
    fn call(&mut self, args: Args<'_>, resp3: bool) -> Called<Vec<u8>>;

    /// Whether the user may run the command of this name. `None` if there is no such command.
    fn may_call(&self, name: &[u8]) -> Option<bool>;
}
