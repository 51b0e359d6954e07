//! The library `cmsgpack`: MessagePack without its binary and extension types, which Redis refuses too.

use super::arguments::{Arguments, function};
use super::limits::{MAX_DEPTH, Running};
use mlua::{Lua, LuaString, MultiValue, Table, Value};
use std::rc::Rc;

/// A table within this many others is packed as nil. So a table may contain itself.
const PACKED_DEPTH: i32 = 16;

const NIL: u8 = 0xc0;

pub(super) fn library(lua: &Lua, running: &Rc<Running>) -> mlua::Result<Table> {
    let table = lua.create_table_from([
        ("_NAME", "cmsgpack"),
        ("_VERSION", "lua-cmsgpack 0.4.0"),
        ("_DESCRIPTION", "MessagePack for Lua"),
        ("_COPYRIGHT", "The authors of Esker"),
    ])?;
    table.set("pack", function(lua, running, pack)?)?;
    type Unpack = fn(&Arguments<'_>) -> mlua::Result<MultiValue>;
    let unpackers: [(&str, Unpack); 3] = [
        ("unpack", |args| unpack(args, &args.text(0)?, 0, 0)),
        ("unpack_one", |args| {
            let offset = args.optional_int(1)?.unwrap_or(0);
            unpack(args, &args.text(0)?, 1, offset)
        }),
        ("unpack_limit", |args| {
            let (limit, offset) = (args.int(1)?, args.optional_int(2)?.unwrap_or(0));
            unpack(args, &args.text(0)?, limit, offset)
        }),
    ];
    for (name, unpack) in unpackers {
        table.set(name, function(lua, running, unpack)?)?;
    }
    Ok(table)
}

fn pack(args: &Arguments<'_>) -> mlua::Result<LuaString> {
    if args.len() == 0 {
        return Err(mlua::Error::runtime("bad argument #0 to 'pack' (MessagePack pack needs input.)"));
    }
    let mut writer = Writer { out: Vec::new(), running: args.running };
    args.values.iter().try_for_each(|value| writer.write(value, 0))?;
    args.lua.create_string(writer.out)
}

struct Writer<'a> {
    out: Vec<u8>,
    running: &'a Running,
}

impl Writer<'_> {
    fn write(&mut self, value: &Value, depth: i32) -> mlua::Result<()> {
        // Lua's memory limit does not count `out`.
        self.running.check_size(self.out.len())?;
        match value {
            Value::Boolean(yes) => self.out.push(0xc2 + u8::from(*yes)),
            Value::Integer(number) => self.number(*number as f64),
            Value::Number(number) => self.number(*number),
            Value::String(text) => {
                let text = text.as_bytes();
                match text.len() {
                    len @ ..32 => self.out.push(0xa0 + len as u8),
                    len => self.shortest(0xd9, 1, len as u64),
                }
                self.out.extend_from_slice(&text);
            }
            Value::Table(table) if depth < PACKED_DEPTH => self.table(table, depth + 1)?,
            _ => self.out.push(NIL),
        }
        Ok(())
    }

    /// Writes a mark, and the lowest `width` bytes of `number`.
    fn marked(&mut self, mark: u8, width: usize, number: u64) {
        self.out.push(mark);
        self.out.extend_from_slice(&number.to_be_bytes()[8 - width..]);
    }

    /// Writes `number` in the first form that holds it. `mark` has `width` bytes, and each following mark has
    /// twice as many.
    fn shortest(&mut self, mark: u8, width: usize, number: u64) {
        if width < 8 && number >> (8 * width) != 0 {
            self.shortest(mark + 1, 2 * width, number)
        } else {
            self.marked(mark, width, number)
        }
    }

    fn number(&mut self, number: f64) {
        let is_whole = number.fract() == 0.0 && (i64::MIN as f64..i64::MAX as f64).contains(&number);
        match is_whole.then_some(number as i64) {
            Some(whole @ -32..128) => self.out.push(whole as u8),
            Some(whole @ 0..) => self.shortest(0xcc, 1, whole as u64),
            Some(whole) => {
                let step = (0..3).find(|step| whole >> ((8 << step) - 1) == -1).unwrap_or(3);
                self.marked(0xd0 + step, 1 << step, whole as u64);
            }
            None if f64::from(number as f32) == number => {
                self.marked(0xca, 4, (number as f32).to_bits().into())
            }
            None => self.marked(0xcb, 8, number.to_bits()),
        }
    }

    /// A table is an array if its keys are the numbers from 1 on, without a gap. Any other is a map.
    fn table(&mut self, table: &Table, depth: i32) -> mlua::Result<()> {
        let (mut largest, mut count) = (0, 0);
        for pair in table.pairs::<Value, Value>() {
            self.running.check()?;
            let index = if let Value::Integer(index @ 1..) = pair?.0 { index } else { i64::MAX };
            (largest, count) = (largest.max(index), count + 1);
        }
        let is_array = largest == count;
        match count {
            ..16 => self.out.push(if is_array { 0x90 } else { 0x80 } + count as u8),
            _ => self.shortest(if is_array { 0xdc } else { 0xde }, 2, count as u64),
        }
        if is_array {
            return (1..=count).try_for_each(|index| self.write(&table.raw_get(index)?, depth));
        }
        table.pairs::<Value, Value>().try_for_each(|pair| {
            let (key, value) = pair?;
            self.write(&key, depth).and_then(|()| self.write(&value, depth))
        })
    }
}

/// Returns the offset of the rest (-1 at the end), and up to `limit` values from `offset` on. If both are 0,
/// returns only all values.
fn unpack(args: &Arguments<'_>, text: &LuaString, limit: i32, offset: i32) -> mlua::Result<MultiValue> {
    let (text, is_all) = (text.as_bytes(), limit == 0 && offset == 0);
    let len = text.len();
    if offset < 0 || limit < 0 {
        // Redis names the length as the limit.
        let why = format!("Invalid request to unpack with offset of {offset} and limit of {len}.");
        return Err(mlua::Error::RuntimeError(why));
    }
    let Some(rest) = text.get(offset as usize..) else {
        return Err(mlua::Error::runtime(format!("Start offset {offset} greater than input length {len}.")));
    };
    let mut reader = Reader { lua: args.lua, running: args.running, rest };
    let mut values = MultiValue::new();
    while !reader.rest.is_empty() && (is_all || values.len() < limit as usize) {
        args.running.check_results(values.len())?;
        values.push_back(reader.value(0)?);
    }
    if !is_all {
        let next = if reader.rest.is_empty() { -1 } else { (len - reader.rest.len()) as i64 };
        values.push_front(Value::Integer(next));
    }
    Ok(values)
}

struct Reader<'a> {
    lua: &'a Lua,
    running: &'a Running,
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    fn take(&mut self, len: u64) -> mlua::Result<&'a [u8]> {
        self.rest.split_off(..len as usize).ok_or_else(|| mlua::Error::runtime("Missing bytes in input."))
    }

    fn unsigned(&mut self, width: u64) -> mlua::Result<u64> {
        Ok(self.take(width)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    /// The size that is in the lowest bits of a short form's mark, or that follows the mark of a long form.
    fn size(&mut self, mark: u8) -> mlua::Result<u64> {
        match mark {
            ..0xa0 => Ok((mark & 15).into()),
            0xa0..0xc0 => Ok((mark & 31).into()),
            0xd9 => self.unsigned(1),
            _ => self.unsigned(2 << (mark & 1)),
        }
    }

    fn value(&mut self, depth: i32) -> mlua::Result<Value> {
        self.running.check()?;
        match self.unsigned(1)? as u8 {
            mark @ (0x80..0x90 | 0xde | 0xdf) => self.table(mark, true, depth),
            mark @ (0x90..0xa0 | 0xdc | 0xdd) => self.table(mark, false, depth),
            mark => self.scalar(mark),
        }
    }

    fn scalar(&mut self, mark: u8) -> mlua::Result<Value> {
        let width = 1 << (mark & 3);
        Ok(match mark {
            ..0x80 | 0xe0.. => Value::Number((mark as i8).into()),
            NIL => Value::Nil,
            0xc2 | 0xc3 => Value::Boolean(mark == 0xc3),
            0xca => Value::Number(f32::from_bits(self.unsigned(4)? as u32).into()),
            0xcb => Value::Number(f64::from_bits(self.unsigned(8)?)),
            // As in Redis, numbers from 2⁶³ on become negative.
            0xcc..0xd0 => Value::Number(self.unsigned(width)? as i64 as f64),
            0xd0..0xd4 => {
                let unused = 64 - 8 * width;
                Value::Number(((self.unsigned(width)? << unused) as i64 >> unused) as f64)
            }
            0xa0..0xc0 | 0xd9..0xdc => {
                let len = self.size(mark)?;
                Value::String(self.lua.create_string(self.take(len)?)?)
            }
            _ => return Err(mlua::Error::runtime("Bad data format in input.")),
        })
    }

    fn table(&mut self, mark: u8, is_map: bool, depth: i32) -> mlua::Result<Value> {
        if depth == MAX_DEPTH {
            return Err(self.running.refuse(format!("the input has more than {MAX_DEPTH} levels of tables")));
        }
        // The size may be a lie, so no room is reserved.
        let table = self.lua.create_table()?;
        for index in 1..=self.size(mark)? {
            let key = if is_map { self.value(depth + 1)? } else { Value::Number(index as f64) };
            let value = self.value(depth + 1)?;
            // In Redis, these errors come from Lua itself, and have no position.
            match key {
                Value::Nil => return Err(mlua::Error::external("table index is nil")),
                Value::Number(key) if key.is_nan() => {
                    return Err(mlua::Error::external("table index is NaN"));
                }
                key => table.raw_set(key, value)?,
            }
        }
        Ok(Value::Table(table))
    }
}
