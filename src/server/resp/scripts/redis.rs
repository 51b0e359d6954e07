//! The library `redis`, except `redis.call` and `redis.pcall`, which differ for each run.

use super::cache::Scripts;
use crate::resp::error_reply::ErrorReply;
use mlua::{Lua, MultiValue, Table, Value};

/// The version of Redis that scripts see.
const VERSION: (&str, i64) = ("7.0.0", 0x0007_0000);

/// `redis.log` ignores further arguments once its message is longer than this many bytes.
const MAX_LOGGED: usize = 64 << 10;

const LOG_LEVELS: [(&str, i64); 4] =
    [("LOG_DEBUG", 0), ("LOG_VERBOSE", 1), ("LOG_NOTICE", 2), ("LOG_WARNING", 3)];

/// Creates a Lua error whose `text` reaches the client unchanged.
pub(super) fn error(text: impl Into<String>) -> mlua::Error {
    mlua::Error::external(Raised(ErrorReply::new(text)))
}

/// Wraps a command's error reply, so that it can travel inside a Lua error.
#[derive(Debug)]
pub(super) struct Raised(pub(super) ErrorReply);

impl std::fmt::Display for Raised {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for Raised {}

pub(super) fn library(lua: &Lua) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    for (name, level) in LOG_LEVELS {
        table.set(name, level)?;
    }
    table.set("REDIS_VERSION", VERSION.0)?;
    table.set("REDIS_VERSION_NUM", VERSION.1)?;
    table.set("log", lua.create_function(log)?)?;
    table.set("sha1hex", lua.create_function(sha1hex)?)?;
    table.set("status_reply", lua.create_function(|lua, args| reply(lua, "ok", args))?)?;
    table.set("error_reply", lua.create_function(|lua, args| reply(lua, "err", args))?)?;
    // This function has had no effect since Redis 5, but older scripts still call it.
    table.set("replicate_commands", lua.create_function(|_, ()| Ok(true))?)?;
    Ok(table)
}

/// Implements `redis.status_reply` and `redis.error_reply`: returns a table with the text in `field`, which is `ok` or `err`.
fn reply(lua: &Lua, field: &str, args: MultiValue) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    let text = match (args.len(), args.front()) {
        (1, Some(Value::String(text))) => text.as_bytes().to_vec(),
        _ => {
            table.set("err", "ERR wrong number or type of arguments")?;
            return Ok(table);
        }
    };
    let text = match text.strip_prefix(b"-") {
        Some(sentence) if field == "err" => sentence.to_vec(),
        None if field == "err" && !text.contains(&b' ') => [b"ERR ", text.as_slice()].concat(),
        _ => text,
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
    let level = match args.pop_front() {
        Some(Value::Integer(level)) => level,
        Some(Value::Number(level)) => level as i64,
        _ => return Err(error("ERR First argument must be a number (log level).")),
    };
    let mut words = Vec::new();
    for value in args {
        if words.iter().map(String::len).sum::<usize>() > MAX_LOGGED {
            break;
        }
        words.extend(lua.coerce_string(value)?.map(|word| word.to_string_lossy()));
    }
    let message = words.join(" ");
    match level {
        0 => tracing::trace!("a script says: {message}"),
        1 => tracing::debug!("a script says: {message}"),
        2 => tracing::info!("a script says: {message}"),
        3 => tracing::warn!("a script says: {message}"),
        _ => return Err(error("ERR Invalid debug level.")),
    }
    Ok(())
}
