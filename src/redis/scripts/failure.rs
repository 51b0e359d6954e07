//! Errors in scripts: what the script itself sees of them, and what the client gets.

use super::limits::{Running, Stopped};
use super::redis::Raised;
use mlua::{Lua, LuaString, Value};

/// The name of a script in its error messages, as in Redis.
pub(super) const NAME: &str = "user_script";

/// The names of the chunks that stand between a script and Lua's functions. A script's errors never name
/// them.
const OWN_CHUNKS: [&str; 3] = ["sandbox", "strings", PCALL];

/// The chunk through which `pcall` calls its function.
const PCALL: &str = "pcall";

/// How many frames are searched for a position. Each tail call counts as a frame, and there may be millions.
const SEARCHED_FRAMES: usize = 32;

/// Parts of the messages with which Lua reports that a stack cannot grow.
const NO_STACK: [&str; 4] =
    ["stack overflow", "too many results", "too many arguments to resume", "error in error handling"];

/// The name of the chunk and the line of the frame at `level`. A C function or a tail call has no line.
fn frame(lua: &Lua, level: usize) -> Option<(String, Option<usize>)> {
    lua.inspect_stack(level, |frame| {
        (frame.source().short_src.unwrap_or_default().into_owned(), frame.current_line())
    })
}

/// The chunk and the line of the innermost frame whose chunk is wanted.
fn innermost_frame(
    lua: &Lua,
    running: &Running,
    is_wanted: impl Fn(&str) -> bool,
) -> Option<(String, usize)> {
    let mut frames = (1..SEARCHED_FRAMES).map_while(|level| frame(lua, level));
    let found = frames.find_map(|(chunk, line)| Some((line.filter(|_| is_wanted(&chunk))?, chunk)));
    found
        .map(|(line, chunk)| (chunk, line))
        .or_else(|| running.has_one_line.get().then(|| (NAME.to_owned(), 1)))
}

/// The position that the script has reached, as the beginning of an error message.
fn position(lua: &Lua, running: &Running) -> String {
    let found = innermost_frame(lua, running, |chunk| !OWN_CHUNKS.contains(&chunk));
    found.map_or_else(String::new, |(chunk, line)| format!("{chunk}:{line}: "))
}

/// The position from which the current function in Rust was called. As in Lua, there is none if the caller is
/// a C function.
pub(super) fn position_of_caller(lua: &Lua, running: &Running) -> String {
    match frame(lua, 1) {
        Some((chunk, Some(_))) if chunk != PCALL => position(lua, running),
        _ => String::new(),
    }
}

/// The name of a value's type in Lua 5.1.
pub(super) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) => "number",
        Value::LightUserData(_) | Value::Error(_) => "userdata",
        other => other.type_name(),
    }
}

/// Returns the root cause of an error, and the bytes of the tracebacks around it.
fn root(error: &mlua::Error) -> (&mlua::Error, usize) {
    match error {
        mlua::Error::CallbackError { cause, traceback } => {
            let (cause, bytes) = root(cause);
            (cause, bytes + traceback.len())
        }
        mlua::Error::WithContext { cause, .. } | mlua::Error::BadArgument { cause, .. } => root(cause),
        other => (other, 0),
    }
}

/// Converts an error to the value that a script catches. Fails if the script must stop instead.
///
/// A lack of memory always stops the script. It may have left Lua's tables half changed, and a quick run
/// would see an error that a long run does not have.
pub(super) fn caught(lua: &Lua, running: &Running, error: Value) -> mlua::Result<Value> {
    running.check()?;
    match error {
        Value::Error(error) => caught_from_rust(lua, running, &error),
        Value::String(text) => caught_text(lua, running, text).map(Value::String),
        other => Ok(other),
    }
}

/// The error of a Redis command becomes a table with the field `err`, and any other a string.
fn caught_from_rust(lua: &Lua, running: &Running, error: &mlua::Error) -> mlua::Result<Value> {
    let (cause, traceback_bytes) = root(error);
    let raised = cause.downcast_ref::<Raised>();
    let text = match cause {
        mlua::Error::MemoryError(_) => return Err(running.stop(Stopped::Memory)),
        mlua::Error::StackError if running.is_quick() => return Err(running.stop(Stopped::Memory)),
        mlua::Error::StackError => {
            running.is_refused.set(true);
            position(lua, running) + "too many arguments; pass at most 7900 in one call"
        }
        mlua::Error::RuntimeError(text) => text.clone(),
        other => raised.map_or_else(|| other.to_string(), Raised::to_string),
    };
    running.check_caught(text.len() + traceback_bytes)?;
    let text = lua.create_string(text)?;
    if raised.is_some() {
        lua.create_table_from([("err", text)]).map(Value::Table)
    } else {
        Ok(Value::String(text))
    }
}

/// Replaces a position in the sandbox by the position in the script.
fn caught_text(lua: &Lua, running: &Running, text: LuaString) -> mlua::Result<LuaString> {
    let bytes = text.as_bytes();
    let has = |part: &&str| memchr::memmem::find(&bytes, part.as_bytes()).is_some();
    if *bytes == *b"not enough memory" || running.is_quick() && NO_STACK.iter().any(has) {
        return Err(running.stop(Stopped::Memory));
    }
    let mut parts = bytes.splitn(3, |byte| *byte == b':');
    let (Some(chunk), Some(line), Some([b' ', message @ ..])) = (parts.next(), parts.next(), parts.next())
    else {
        return Ok(text.clone());
    };
    if !OWN_CHUNKS.iter().any(|own| own.as_bytes() == chunk) || !line.iter().all(u8::is_ascii_digit) {
        return Ok(text.clone());
    }
    let position = if chunk == PCALL.as_bytes() { String::new() } else { position(lua, running) };
    lua.create_string([position.as_bytes(), message].concat())
}

/// Builds the error reply for an error that the script did not catch. Call this before the Lua stack unwinds,
/// because it reads the line number there. It runs no code of the script: the hook that checks the limits may
/// be off.
pub(super) fn describe(lua: &Lua, running: &Running, error: Value, digest: &str) -> mlua::Result<String> {
    let text = match caught(lua, running, error)? {
        Value::Table(table) => match table.raw_get("err")? {
            Value::String(text) => text.to_string_lossy(),
            _ => "ERR unknown error".to_owned(),
        },
        other => {
            let text = lua.coerce_string(other.clone())?;
            format!(
                "ERR {}",
                text.map_or_else(|| type_name(&other).to_owned(), |text| text.to_string_lossy())
            )
        }
    };
    let line = innermost_frame(lua, running, |chunk| chunk == NAME).map_or(0, |(_, line)| line);
    Ok(format!("{text} script: {digest}, on @{NAME}:{line}."))
}
