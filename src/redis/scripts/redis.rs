//! The library `redis`, except the functions that need the commands of a run: `call`, `pcall` and
//! `acl_check_cmd`.

use super::cache::Scripts;
use crate::error_reply::ErrorReply;
use mlua::{Lua, MultiValue, Table, Value};
use std::cell::Cell;
use std::rc::Rc;

/// The version of Redis that scripts see.
const VERSION: (&str, i64) = ("7.0.0", 0x0007_0000);

/// `redis.log` cuts its message off after this many bytes.
const MAX_LOGGED: usize = 64 << 10;

const CONSTANTS: [(&str, i64); 10] = [
    ("LOG_DEBUG", 0),
    ("LOG_VERBOSE", 1),
    ("LOG_NOTICE", 2),
    ("LOG_WARNING", 3),
    ("REDIS_VERSION_NUM", VERSION.1),
    ("REPL_NONE", 0),
    ("REPL_AOF", 1),
    ("REPL_SLAVE", 2),
    ("REPL_REPLICA", 2),
    ("REPL_ALL", 3),
];

/// Creates a Lua error that reaches the client unchanged.
pub(super) fn raise(error: ErrorReply) -> mlua::Error {
    mlua::Error::external(Raised(error))
}

/// Like [`raise`], for a fixed text.
pub(super) fn error(text: &'static str) -> mlua::Error {
    raise(ErrorReply::fixed(text))
}

/// Wraps a command's error reply, so that it can travel inside a Lua error.
#[derive(Debug)]
pub(super) struct Raised(ErrorReply);

impl std::fmt::Display for Raised {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for Raised {}

/// Creates the library. `redis.setresp` sets `resp3`.
pub(super) fn library(lua: &Lua, resp3: &Rc<Cell<bool>>) -> mlua::Result<Table> {
    let (table, resp3) = (lua.create_table_from(CONSTANTS)?, resp3.clone());
    table.set("REDIS_VERSION", VERSION.0)?;
    let setresp =
        move |lua: &Lua, args| match only_number(lua, args, "ERR redis.setresp() requires one argument.")? {
            version @ (2 | 3) => {
                resp3.set(version == 3);
                Ok(())
            }
            _ => Err(error("ERR RESP version must be 2 or 3.")),
        };
    table.set("setresp", lua.create_function(setresp)?)?;
    // Every write is stored and replicated, whatever a script chooses.
    let set_repl =
        |lua: &Lua, args| match only_number(lua, args, "ERR redis.set_repl() requires two arguments.")? {
            0..=3 => Ok(()),
            _ => Err(error(
                "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
            )),
        };
    table.set("set_repl", lua.create_function(set_repl)?)?;
    // Redis answers like this unless a debugger is attached.
    table.set("breakpoint", lua.create_function(|_, ()| Ok(false))?)?;
    table.set("debug", lua.create_function(|_, ()| Ok(()))?)?;
    table.set("log", lua.create_function(log)?)?;
    table.set("sha1hex", lua.create_function(sha1hex)?)?;
    table.set("status_reply", lua.create_function(|lua, args| reply(lua, "ok", args))?)?;
    table.set("error_reply", lua.create_function(|lua, args| reply(lua, "err", args))?)?;
    // This function has had no effect since Redis 5, but older scripts still call it.
    table.set("replicate_commands", lua.create_function(|_, ()| Ok(true))?)?;
    Ok(table)
}

/// Returns the only argument as an integer. What is not a number counts as 0.
fn only_number(lua: &Lua, args: MultiValue, otherwise: &'static str) -> mlua::Result<i64> {
    let (1, Some(value)) = (args.len(), args.front()) else { return Err(error(otherwise)) };
    Ok(lua.coerce_number(value.clone())?.unwrap_or(0.0) as i64)
}

/// Implements `redis.status_reply` and `redis.error_reply`: returns a table with the text in `field`, which
/// is `ok` or `err`.
fn reply(lua: &Lua, field: &str, args: MultiValue) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    let text = match (args.len(), args.front()) {
        (1, Some(Value::String(text))) => text.as_bytes().to_vec(),
        _ => {
            table.set("err", "ERR wrong number or type of arguments")?;
            return Ok(table);
        }
    };
    let text = match text.strip_prefix(b"-").unwrap_or(&text) {
        _ if field == "ok" => text.clone(),
        sentence if sentence.contains(&b' ') => sentence.trim_ascii_end().to_vec(),
        word => [b"ERR ", word.trim_ascii_end()].concat(),
    };
    table.set(field, lua.create_string(text)?)?;
    Ok(table)
}

fn sha1hex(lua: &Lua, args: MultiValue) -> mlua::Result<String> {
    let (1, Some(value)) = (args.len(), args.front()) else {
        return Err(error("ERR wrong number of arguments"));
    };
    let text = lua.coerce_string(value.clone())?;
    Ok(Scripts::digest(&text.map_or_else(Vec::new, |text| text.as_bytes().to_vec())))
}

fn log(lua: &Lua, mut args: MultiValue) -> mlua::Result<()> {
    if args.len() < 2 {
        return Err(error("ERR redis.log() requires two arguments or more."));
    }
    let level = lua.coerce_number(args.pop_front().unwrap_or(Value::Nil))?;
    let level = level.ok_or_else(|| error("ERR First argument must be a number (log level)."))? as i64;
    let mut bytes = Vec::new();
    for value in args {
        if let Some(word) = lua.coerce_string(value)? {
            let room = MAX_LOGGED.saturating_sub(bytes.len());
            bytes.extend(word.as_bytes().iter().chain(b" ").take(room));
        }
    }
    // A line end would let a script forge lines of the log.
    let message = String::from_utf8_lossy(bytes.trim_ascii_end()).replace(char::is_control, " ");
    match level {
        0 => tracing::trace!("a script says: {message}"),
        1 => tracing::debug!("a script says: {message}"),
        2 => tracing::info!("a script says: {message}"),
        3 => tracing::warn!("a script says: {message}"),
        _ => return Err(error("ERR Invalid debug level.")),
    }
    Ok(())
}
