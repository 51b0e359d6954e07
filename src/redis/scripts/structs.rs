//! The library `struct`: values to and from the bytes that a format describes. Sizes are those of C on a
//! 64-bit machine.

use super::arguments::{Arguments, function};
use super::limits::Running;
use mlua::{Lua, LuaString, MultiValue, Table, Value};
use std::rc::Rc;

/// The most bytes of an integer. Only the lowest eight hold its value.
const MAX_INTEGER: usize = 32;

pub(super) fn library(lua: &Lua, running: &Rc<Running>) -> mlua::Result<Table> {
    lua.create_table_from([
        ("pack", function(lua, running, pack)?),
        ("unpack", function(lua, running, unpack)?),
        ("size", function(lua, running, size)?),
    ])
}

/// What a letter of a format stands for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Item {
    Integer {
        is_signed: bool,
    },
    Float,
    Padding,
    /// A string of a given size. With the size 0, the whole string is packed, and the value before it says
    /// how much to unpack.
    Chars,
    /// A string that ends with a zero.
    Terminated,
    /// Any other letter. It may change the byte order or the alignment.
    Setting(u8),
}

/// The part of a format that has not been read, and the settings from the part before.
struct Format<'a> {
    rest: &'a [u8],
    is_big_endian: bool,
    alignment: usize,
}

impl Format<'_> {
    fn new(text: &[u8]) -> Format<'_> {
        let rest = &text[..memchr::memchr(0, text).unwrap_or(text.len())];
        Format { rest, is_big_endian: false, alignment: 1 }
    }

    /// Reads the number behind a letter, if there is one.
    fn number(&mut self, default: usize) -> mlua::Result<usize> {
        let (digits, rest) = self.rest.split_at(self.rest.iter().take_while(|c| c.is_ascii_digit()).count());
        self.rest = rest;
        let add = |number: i32, digit: &u8| number.checked_mul(10)?.checked_add((digit - b'0').into());
        let number =
            digits.iter().try_fold(0, add).ok_or_else(|| mlua::Error::runtime("integral size overflow"))?;
        Ok(if digits.is_empty() { default } else { number as usize })
    }

    /// Reads the next item. Returns it, its size, and the padding that it needs if it follows `offset` bytes.
    fn next(&mut self, running: &Running, offset: usize) -> mlua::Result<Option<(Item, usize, usize)>> {
        running.check()?;
        let Some(&letter) = self.rest.split_off_first() else { return Ok(None) };
        let integer = Item::Integer { is_signed: letter.is_ascii_lowercase() };
        let (item, size) = match letter {
            b'b' | b'B' => (integer, 1),
            b'h' | b'H' => (integer, 2),
            b'l' | b'L' | b'T' => (integer, 8),
            b'i' | b'I' => (integer, self.number(4)?),
            b'f' => (Item::Float, 4),
            b'd' => (Item::Float, 8),
            b'x' => (Item::Padding, 1),
            b'c' => (Item::Chars, self.number(1)?),
            b's' => (Item::Terminated, 0),
            other => (Item::Setting(other), 0),
        };
        if item == integer && size > MAX_INTEGER {
            let why = format!("integral size {size} is larger than limit of {MAX_INTEGER}");
            return Err(mlua::Error::RuntimeError(why));
        }
        let unit = if item == Item::Chars { 1 } else { size.clamp(1, self.alignment) };
        Ok(Some((item, size, (unit - (offset & (unit - 1))) & (unit - 1))))
    }

    fn set(&mut self, args: &Arguments<'_>, letter: u8) -> mlua::Result<()> {
        match letter {
            b' ' => {}
            b'<' | b'>' => self.is_big_endian = letter == b'>',
            b'!' => match self.number(8)? {
                alignment if alignment.is_power_of_two() => self.alignment = alignment,
                other => return Err(mlua::Error::runtime(format!("alignment {other} is not a power of 2"))),
            },
            other => return Err(args.bad(0, &format!("invalid format option '{}'", char::from(other)))),
        }
        Ok(())
    }

    /// Appends `bits` as a number of `size` bytes.
    fn write(&self, out: &mut Vec<u8>, bits: u64, size: usize) {
        let start = out.len();
        out.extend(bits.to_le_bytes().into_iter().chain(std::iter::repeat(0)).take(size));
        if self.is_big_endian {
            out[start..].reverse();
        }
    }

    /// The lowest 64 bits of a number.
    fn read(&self, bytes: &[u8]) -> u64 {
        let add = |bits: u64, byte: &u8| bits << 8 | u64::from(*byte);
        if self.is_big_endian { bytes.iter().fold(0, add) } else { bytes.iter().rev().fold(0, add) }
    }
}

/// Converts a number as C does on x86-64, where the result is not defined if the number does not fit.
fn whole(number: f64) -> u64 {
    match number {
        _ if number.is_nan() => 1 << 63,
        ..0.0 => number as i64 as u64,
        _ if number >= u64::MAX as f64 => 0,
        _ => number as u64,
    }
}

fn pack(args: &Arguments<'_>) -> mlua::Result<LuaString> {
    let text = args.text(0)?.as_bytes();
    let (mut format, mut out, mut at) = (Format::new(&text), Vec::new(), 0);
    while let Some((item, size, padding)) = format.next(args.running, out.len())? {
        // Lua's memory limit does not count `out`.
        args.running.check_size(out.len())?;
        out.resize(out.len() + padding, 0);
        if let Item::Integer { .. } | Item::Float | Item::Chars | Item::Terminated = item {
            at += 1;
            // Redis calls a missing argument nil here.
            if at == args.len() {
                let wanted = if matches!(item, Item::Chars | Item::Terminated) { "string" } else { "number" };
                return Err(args.bad(at, &format!("{wanted} expected, got nil")));
            }
        }
        match item {
            Item::Integer { .. } => format.write(&mut out, whole(args.number(at)?), size),
            Item::Float if size == 4 => format.write(&mut out, (args.number(at)? as f32).to_bits().into(), 4),
            Item::Float => format.write(&mut out, args.number(at)?.to_bits(), 8),
            Item::Padding => out.push(0),
            Item::Chars | Item::Terminated => {
                let string = args.text(at)?.as_bytes();
                let part = string.get(..if size == 0 { string.len() } else { size });
                // Redis blames the argument after it.
                out.extend_from_slice(part.ok_or_else(|| args.bad(at + 1, "string too short"))?);
                if item == Item::Terminated {
                    out.push(0);
                }
            }
            Item::Setting(letter) => format.set(args, letter)?,
        }
    }
    args.lua.create_string(out)
}

/// Returns the values, and the position behind them. Positions count from 1.
fn unpack(args: &Arguments<'_>) -> mlua::Result<MultiValue> {
    let (text, data) = (args.text(0)?.as_bytes(), args.text(1)?.as_bytes());
    let mut at = match args.optional_number(2)?.map_or(1, |position| position as i64) {
        0 => return Err(args.bad(2, "offset must be 1 or greater")),
        position => position as usize - 1,
    };
    let part = |at: usize, size: usize| {
        data.get(at..).and_then(|rest| rest.get(..size)).ok_or_else(|| args.bad(1, "data string too short"))
    };
    let (mut format, mut values) = (Format::new(&text), MultiValue::new());
    while let Some((item, mut size, padding)) = format.next(args.running, at)? {
        args.running.check_results(values.len())?;
        at = at.saturating_add(padding);
        let bytes = part(at, size)?;
        match item {
            Item::Integer { .. } | Item::Float => {
                values.push_back(Value::Number(number(item, format.read(bytes), size)))
            }
            Item::Chars => {
                if size == 0 {
                    let last = args.lua.coerce_number(values.pop_back().unwrap_or(Value::Nil))?;
                    let last =
                        last.ok_or_else(|| mlua::Error::runtime("format 'c0' needs a previous size"))?;
                    size = whole(last) as usize;
                }
                values.push_back(Value::String(args.lua.create_string(part(at, size)?)?));
            }
            Item::Terminated => {
                let len = memchr::memchr(0, &data[at..]);
                let len = len.ok_or_else(|| mlua::Error::runtime("unfinished string in data"))?;
                values.push_back(Value::String(args.lua.create_string(part(at, len)?)?));
                size = len + 1;
            }
            Item::Padding => {}
            Item::Setting(letter) => format.set(args, letter)?,
        }
        at += size;
    }
    values.push_back(Value::Integer(at.wrapping_add(1) as i64));
    Ok(values)
}

/// The value of a number of `size` bytes.
fn number(item: Item, bits: u64, size: usize) -> f64 {
    match item {
        Item::Float if size == 4 => f32::from_bits(bits as u32).into(),
        Item::Float => f64::from_bits(bits),
        Item::Integer { is_signed: true } => {
            // As in Redis, the sign of an integer of more than eight bytes is at its size modulo eight.
            let unused = 8 * (size.wrapping_neg() % 8);
            let is_negative = bits >> (63 - unused) != 0;
            (if is_negative { bits | u64::MAX << (63 - unused) } else { bits }) as i64 as f64
        }
        _ => bits as f64,
    }
}

fn size(args: &Arguments<'_>) -> mlua::Result<f64> {
    let text = args.text(0)?.as_bytes();
    let (mut format, mut total) = (Format::new(&text), 0);
    while let Some((item, size, padding)) = format.next(args.running, total)? {
        match item {
            Item::Terminated => return Err(args.bad(0, "option 's' has no fixed size")),
            Item::Chars if size == 0 => return Err(args.bad(0, "option 'c0' has no fixed size")),
            Item::Setting(letter) if !letter.is_ascii_alphanumeric() => format.set(args, letter)?,
            _ => total += padding + size,
        }
    }
    Ok(total as f64)
}
