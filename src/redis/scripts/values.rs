//! Conversions between the values of Lua and the replies of the protocol.
//!
//! | reply | Lua | reply |
//! |---|---|---|
//! | integer | number | integer; a fraction is cut off |
//! | bulk string | string | bulk string |
//! | array | table | array, up to the first nil |
//! | simple string | table with `ok` | simple string |
//! | error | table with `err` | error |
//! | null | false; nil after `redis.setresp(3)` | null |
//! | map, set, verbatim string | table with `map`, `set` or `verbatim_string` | the same |
//! | double | table with `double` | double |
//! | | table with `big_number` | big number |
//! | | true | 1; after `redis.setresp(3)`, true and false are booleans |

use super::limits::Running;
use crate::numbers::general;
use crate::reply::Reply;
use mlua::{Lua, Table, Value};

/// How deeply the tables of a reply may be nested. Redis is limited only by the Lua stack, and gives the same
/// error message at its limit.
const MAX_DEPTH: usize = 1000;

/// Converts the RESP reply at the beginning of `rest` to a Lua value, and advances `rest` past it.
pub(super) fn from_reply(lua: &Lua, rest: &mut &[u8]) -> mlua::Result<Value> {
    let end = rest.iter().position(|byte| *byte == b'\r').unwrap_or(rest.len());
    let (line, after) = rest.split_at(end);
    *rest = after.get(2..).unwrap_or_default();
    let (kind, text) = line.split_first().unwrap_or((&b'_', &[]));
    let number = || std::str::from_utf8(text).ok().and_then(|text| text.parse::<i64>().ok()).unwrap_or(-1);
    let count = || usize::try_from(number()).ok();
    let single = |field: &str, value: Value| {
        let table = lua.create_table_with_capacity(0, 1)?;
        table.raw_set(field, value)?;
        Ok(Value::Table(table))
    };
    match kind {
        b':' => Ok(Value::Number(number() as f64)),
        b',' => {
            let number = std::str::from_utf8(text).ok().and_then(|text| text.parse().ok());
            single("double", Value::Number(number.unwrap_or(f64::NAN)))
        }
        b'+' => single("ok", Value::String(lua.create_string(text)?)),
        b'-' => single("err", Value::String(lua.create_string(text)?)),
        b'$' | b'=' => {
            let Some(len) = count() else { return Ok(Value::Boolean(false)) };
            let (bytes, after) = rest.split_at(len.min(rest.len()));
            *rest = after.get(2..).unwrap_or_default();
            let (b'=', Some((format, [b':', text @ ..]))) = (kind, bytes.split_at_checked(3)) else {
                return Ok(Value::String(lua.create_string(bytes)?));
            };
            let fields = [("format", lua.create_string(format)?), ("string", lua.create_string(text)?)];
            single("verbatim_string", Value::Table(lua.create_table_from(fields)?))
        }
        b'~' => {
            let table = lua.create_table()?;
            for _ in 0..count().unwrap_or(0) {
                table.raw_set(from_reply(lua, rest)?, true)?;
            }
            single("set", Value::Table(table))
        }
        b'*' => {
            let Some(count) = count() else { return Ok(Value::Boolean(false)) };
            let table = lua.create_table_with_capacity(count, 0)?;
            for index in 1..=count {
                table.raw_set(index, from_reply(lua, rest)?)?;
            }
            Ok(Value::Table(table))
        }
        b'%' => {
            let table = lua.create_table()?;
            for _ in 0..count().unwrap_or(0) {
                let key = from_reply(lua, rest)?;
                table.raw_set(key, from_reply(lua, rest)?)?;
            }
            single("map", Value::Table(table))
        }
        _ => Ok(Value::Nil),
    }
}

/// Encodes a script's return value as a RESP reply.
pub(super) struct Writer<'w, 'r> {
    pub(super) reply: &'w mut Reply<'r>,
    pub(super) running: &'w Running,
    /// Whether the script has chosen the types of RESP3, which has booleans.
    pub(super) typed: bool,
}

impl Writer<'_, '_> {
    /// Writes a value. `depth` is how many tables it is in.
    pub(super) fn write(&mut self, value: &Value, depth: usize) -> mlua::Result<()> {
        self.running.check_reply(self.reply.len())?;
        match value {
            Value::String(text) => self.reply.bulk(&text.as_bytes()),
            Value::Integer(number) => self.reply.integer(*number),
            Value::Number(number) => self.reply.integer(truncated(*number)),
            Value::Boolean(yes) if self.typed => self.reply.boolean(*yes),
            Value::Boolean(true) => self.reply.integer(1),
            Value::Table(_) if depth == MAX_DEPTH => self.reply.error("ERR reached lua stack limit"),
            Value::Table(table) => self.write_table(table, depth + 1)?,
            _ => self.reply.null(),
        }
        Ok(())
    }

    fn write_table(&mut self, table: &Table, depth: usize) -> mlua::Result<()> {
        // Metamethods are not used, so that no code of the script runs here.
        if let Value::String(text) = table.raw_get("err")? {
            self.reply.line(b'-', before_nul(&text.as_bytes()));
        } else if let Value::String(text) = table.raw_get("ok")? {
            self.reply.line(b'+', before_nul(&text.as_bytes()));
        } else if let Value::Number(number) = as_number(table.raw_get("double")?) {
            self.reply.double(&general(number, 17));
        } else if let Value::String(digits) = table.raw_get("big_number")? {
            self.reply.big_number(&digits.as_bytes());
        } else if let Value::Table(verbatim) = table.raw_get("verbatim_string")?
            && let (Value::String(format), Value::String(text)) =
                (verbatim.raw_get("format")?, verbatim.raw_get("string")?)
        {
            self.reply.verbatim_in(before_nul(&format.as_bytes()), &text.as_bytes());
        } else if let Value::Table(map) = table.raw_get("map")? {
            self.reply.map(self.count(&map)?);
            for pair in map.pairs::<Value, Value>() {
                let (key, value) = pair?;
                self.write(&key, depth)?;
                self.write(&value, depth)?;
            }
        } else if let Value::Table(set) = table.raw_get("set")? {
            self.reply.set(self.count(&set)?);
            for pair in set.pairs::<Value, Value>() {
                self.write(&pair?.0, depth)?;
            }
        } else {
            self.write_array(table, depth)?;
        }
        Ok(())
    }

    fn count(&self, table: &Table) -> mlua::Result<usize> {
        table
            .pairs::<Value, Value>()
            .try_fold(0, |count, pair| pair.and(self.running.check()).map(|()| count + 1))
    }

    /// Writes the elements up to the first nil. They are read twice, because `mlua` can hold only some
    /// thousand values at the same time.
    fn write_array(&mut self, table: &Table, depth: usize) -> mlua::Result<()> {
        let mut count = 0;
        while !matches!(table.raw_get(count + 1)?, Value::Nil) {
            self.running.check()?;
            count += 1;
        }
        self.reply.array(count);
        (1..=count).try_for_each(|index| self.write(&table.raw_get(index)?, depth))
    }
}

/// Redis reads some texts as strings of C.
fn before_nul(text: &[u8]) -> &[u8] {
    &text[..memchr::memchr(0, text).unwrap_or(text.len())]
}

/// Cuts off the fraction. A number outside of the range of `i64` becomes the least `i64`, as in C on x86.
fn truncated(number: f64) -> i64 {
    if number >= -(2f64.powi(63)) && number < 2f64.powi(63) { number as i64 } else { i64::MIN }
}

/// Converts an integer to a float. `mlua` distinguishes them, but Lua 5.1 has only floats.
fn as_number(value: Value) -> Value {
    if let Value::Integer(number) = value { Value::Number(number as f64) } else { value }
}
