//! Errors in scripts: what the script itself sees of them, and what the client gets.

use super::redis::Raised;
use mlua::{Lua, Value};

/// The name of a script in its error messages, as in Redis.
pub(super) const NAME: &str = "user_script";

/// The line of the script that is running.
fn line(lua: &Lua) -> usize {
    let is_script = |debug: &mlua::debug::Debug| {
        let of_script = debug.source().short_src.as_deref() == Some(NAME);
        if of_script { debug.current_line() } else { None }
    };
    (0..).map_while(|level| lua.inspect_stack(level, is_script)).flatten().next().unwrap_or(0)
}

/// Returns the text of the error reply if `error` came from a Redis command.
fn of_command(error: &mlua::Error) -> Option<String> {
    error.downcast_ref::<Raised>().map(|raised| raised.0.text().to_owned())
}

/// Converts `error` to the value that a script catches. A Rust error, or a table with a string in `err`, becomes a string. Any
/// other value is unchanged.
pub(super) fn seen_by_script(lua: &Lua, error: Value) -> mlua::Result<Value> {
    let text = match &error {
        Value::Error(error) => of_command(error).unwrap_or_else(|| innermost(error)),
        Value::Table(table) => match table.raw_get("err")? {
            text @ Value::String(_) => return Ok(text),
            _ => return Ok(error),
        },
        _ => return Ok(error),
    };
    Ok(Value::String(lua.create_string(text)?))
}

/// Converts `error` for an `xpcall` handler. The error of a Redis command becomes a table with the field `err`.
pub(super) fn as_table(lua: &Lua, error: Value) -> mlua::Result<Value> {
    match &error {
        Value::Error(raised) if of_command(raised).is_some() => {
            let table = lua.create_table()?;
            table.raw_set("err", seen_by_script(lua, error)?)?;
            Ok(Value::Table(table))
        }
        _ => Ok(error),
    }
}

/// Builds the error reply for an error that the script did not catch. Call this before the Lua stack unwinds, because it reads
/// the line number there.
pub(super) fn describe(lua: &Lua, error: &Value, digest: &str) -> mlua::Result<String> {
    let line = line(lua);
    let text = match error {
        Value::Error(error) => {
            of_command(error).unwrap_or_else(|| format!("ERR {NAME}:{line}: {}", innermost(error)))
        }
        Value::Table(table) => match table.raw_get("err")? {
            Value::String(text) => text.to_string_lossy(),
            _ => "ERR unknown error".to_owned(),
        },
        other => {
            let text = lua.coerce_string(other.clone())?;
            format!(
                "ERR {}",
                text.map_or_else(|| other.type_name().to_owned(), |text| text.to_string_lossy())
            )
        }
    };
    Ok(format!("{text} script: {digest}, on @{NAME}:{line}."))
}

/// Returns the message of the root cause, without the Lua traceback.
fn innermost(error: &mlua::Error) -> String {
    match error {
        mlua::Error::CallbackError { cause, .. } | mlua::Error::WithContext { cause, .. } => innermost(cause),
        mlua::Error::RuntimeError(text) | mlua::Error::MemoryError(text) => text.clone(),
        other => other.to_string(),
    }
}
