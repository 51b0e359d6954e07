//! The functions of `cjson`: those that change its settings, and `encode`.

use super::reader::decode;
use super::settings::{DIGITS, Settings, Switch};
use crate::numbers::general;
use crate::scripts::arguments::{Arguments, function};
use crate::scripts::failure::type_name;
use crate::scripts::limits::Running;
use mlua::{Lua, MultiValue, Table, Value};
use std::cell::Cell;
use std::rc::Rc;

/// The limits are checked after this many bytes of a string have been encoded.
const CHECK_AFTER: usize = 64 << 10;

/// Changes `setting` if there is an argument at the position `at`, and returns it.
fn set_number(
    args: &Arguments<'_>,
    at: usize,
    setting: &mut i32,
    least: i32,
    most: i32,
) -> mlua::Result<Value> {
    if args.given(at).is_some() {
        let number = Some(args.int(at)?).filter(|number| (least..=most).contains(number));
        *setting =
            number.ok_or_else(|| args.bad(0, &format!("expected integer between {least} and {most}")))?;
    }
    Ok(Value::Integer((*setting).into()))
}

/// Parses the first argument, if there is one.
fn switch(args: &Arguments<'_>, may_be_null: bool) -> mlua::Result<Option<Switch>> {
    match args.given(0) {
        None => Ok(None),
        Some(Value::Boolean(yes)) => Ok(Some(if *yes { Switch::On } else { Switch::Off })),
        Some(_) => match args.text(0)?.to_string_lossy().as_str() {
            "off" => Ok(Some(Switch::Off)),
            "on" => Ok(Some(Switch::On)),
            "null" if may_be_null => Ok(Some(Switch::Null)),
            other => Err(args.bad(0, &format!("invalid option '{other}'"))),
        },
    }
}

fn set_flag(args: &Arguments<'_>, setting: &mut bool) -> mlua::Result<Value> {
    *setting = switch(args, false)?.map_or(*setting, |switch| switch == Switch::On);
    Ok(Value::Boolean(*setting))
}

/// A function that changes settings if it gets arguments, and returns them.
type Setter = fn(&Arguments<'_>, &mut Settings) -> mlua::Result<Vec<Value>>;

/// The name of each setter, and the most arguments that it takes.
const SETTERS: [(&str, usize, Setter); 7] = [
    ("encode_sparse_array", 3, |args, to| {
        let converts = set_flag(args, &mut to.converts_sparse)?;
        let ratio = set_number(args, 1, &mut to.sparse_ratio, 0, i32::MAX)?;
        Ok(vec![converts, ratio, set_number(args, 2, &mut to.sparse_from, 0, i32::MAX)?])
    }),
    ("encode_max_depth", 1, |args, to| Ok(vec![set_number(args, 0, &mut to.encode_depth, 1, i32::MAX)?])),
    ("decode_max_depth", 1, |args, to| Ok(vec![set_number(args, 0, &mut to.decode_depth, 1, i32::MAX)?])),
    ("encode_number_precision", 1, |args, to| Ok(vec![set_number(args, 0, &mut to.digits, 1, DIGITS)?])),
    ("encode_keep_buffer", 1, |args, to| Ok(vec![set_flag(args, &mut to.keeps_buffer)?])),
    ("decode_invalid_numbers", 1, |args, to| Ok(vec![set_flag(args, &mut to.decodes_invalid_numbers)?])),
    ("encode_invalid_numbers", 1, |args, to| {
        to.encodes_invalid_numbers = switch(args, true)?.unwrap_or(to.encodes_invalid_numbers);
        Ok(vec![match to.encodes_invalid_numbers {
            Switch::Null => Value::String(args.lua.create_string("null")?),
            other => Value::Boolean(other == Switch::On),
        }])
    }),
];

fn only_argument<'a>(args: &'a Arguments<'_>) -> mlua::Result<&'a Value> {
    args.values.front().filter(|_| args.len() == 1).ok_or_else(|| args.bad(0, "expected 1 argument"))
}

/// Creates an instance of the library.
pub(in crate::scripts) fn library(
    lua: &Lua,
    running: &Rc<Running>,
    settings: &Rc<Cell<Settings>>,
) -> mlua::Result<Table> {
    let table = lua.create_table_from([("_NAME", "cjson"), ("_VERSION", "2.1.0")])?;
    table.set("null", Value::NULL)?;
    table.set("new", function(lua, running, |args| library(args.lua, args.running, &Rc::default()))?)?;
    let (of_encode, of_decode) = (settings.clone(), settings.clone());
    let encode = move |args: &Arguments<'_>| {
        let mut writer = Writer { out: Vec::new(), running: args.running, settings: of_encode.get() };
        writer.write(only_argument(args)?, 0)?;
        args.lua.create_string(writer.out)
    };
    table.set("encode", function(lua, running, encode)?)?;
    let decode = move |args: &Arguments<'_>| {
        only_argument(args)?;
        decode(args.lua, args.running, of_decode.get(), &args.text(0)?.as_bytes())
    };
    table.set("decode", function(lua, running, decode)?)?;
    for (name, most, set) in SETTERS {
        let settings = settings.clone();
        let setter = move |args: &Arguments<'_>| {
            if args.len() > most {
                return Err(args.bad(most, "found too many arguments"));
            }
            let mut changed = settings.get();
            let shown = set(args, &mut changed)?;
            settings.set(changed);
            Ok(MultiValue::from_vec(shown))
        };
        table.set(name, function(lua, running, setter)?)?;
    }
    Ok(table)
}

fn cannot<T>(what: &str, why: &str) -> mlua::Result<T> {
    Err(mlua::Error::runtime(format!("Cannot serialise {what}: {why}")))
}

struct Writer<'a> {
    out: Vec<u8>,
    running: &'a Running,
    settings: Settings,
}

impl Writer<'_> {
    fn write(&mut self, value: &Value, depth: i32) -> mlua::Result<()> {
        // Lua's memory limit does not count `out`.
        self.running.check_size(self.out.len())?;
        match value {
            Value::Nil | Value::LightUserData(_) => self.out.extend_from_slice(b"null"),
            Value::Boolean(yes) => self.out.extend_from_slice(if *yes { b"true" } else { b"false" }),
            Value::Integer(number) => self.number(*number as f64)?,
            Value::Number(number) => self.number(*number)?,
            Value::String(text) => self.text(&text.as_bytes())?,
            Value::Table(_) if Settings::is_too_deep(depth, self.settings.encode_depth, self.running) => {
                return Err(mlua::Error::runtime(format!(
                    "Cannot serialise, excessive nesting ({})",
                    depth + 1
                )));
            }
            Value::Table(table) => match self.array_length(table)? {
                Some(length) => self.array(table, length, depth + 1)?,
                None => self.object(table, depth + 1)?,
            },
            other => return cannot(other.type_name(), "type not supported"),
        }
        Ok(())
    }

    /// Returns the largest index if all keys of `table` are positive integers. Otherwise, or if the table is
    /// empty, returns `None`: the table is then encoded as a JSON object.
    fn array_length(&self, table: &Table) -> mlua::Result<Option<i64>> {
        let (mut largest, mut count) = (0, 0);
        for pair in table.pairs::<Value, Value>() {
            self.running.check()?;
            let Value::Integer(index @ 1..) = pair?.0 else { return Ok(None) };
            (largest, count) = (largest.max(index), count + 1);
        }
        let Settings { converts_sparse, sparse_ratio, sparse_from, .. } = self.settings;
        if sparse_ratio > 0 && largest > sparse_from.into() && largest > i64::from(sparse_ratio) * count {
            return if converts_sparse { Ok(None) } else { cannot("table", "excessively sparse array") };
        }
        Ok(Some(largest).filter(|largest| *largest > 0))
    }

    fn number(&mut self, number: f64) -> mlua::Result<()> {
        let text = match self.settings.encodes_invalid_numbers {
            Switch::Off if !number.is_finite() => return cannot("number", "must not be NaN or Inf"),
            Switch::Null if !number.is_finite() => "null".to_owned(),
            _ if number.is_nan() => "nan".to_owned(),
            _ => general(number, self.settings.digits as usize),
        };
        self.out.extend_from_slice(text.as_bytes());
        Ok(())
    }

    fn text(&mut self, text: &[u8]) -> mlua::Result<()> {
        self.out.push(b'"');
        for piece in text.chunks(CHECK_AFTER) {
            self.running.check_size(self.out.len())?;
            piece.iter().for_each(|byte| self.escape(*byte));
        }
        self.out.push(b'"');
        Ok(())
    }

    fn escape(&mut self, byte: u8) {
        match byte {
            b'"' | b'\\' | b'/' => self.out.extend_from_slice(&[b'\\', byte]),
            b'\n' => self.out.extend_from_slice(b"\\n"),
            b'\r' => self.out.extend_from_slice(b"\\r"),
            b'\t' => self.out.extend_from_slice(b"\\t"),
            8 => self.out.extend_from_slice(b"\\b"),
            12 => self.out.extend_from_slice(b"\\f"),
            0..32 | 127 => self.out.extend_from_slice(format!("\\u{byte:04x}").as_bytes()),
            _ => self.out.push(byte),
        }
    }

    fn array(&mut self, table: &Table, length: i64, depth: i32) -> mlua::Result<()> {
        self.out.push(b'[');
        for index in 1..=length {
            if index > 1 {
                self.out.push(b',');
            }
            self.write(&table.raw_get(index)?, depth)?;
        }
        self.out.push(b']');
        Ok(())
    }

    fn object(&mut self, table: &Table, depth: i32) -> mlua::Result<()> {
        self.out.push(b'{');
        let mut first = true;
        for pair in table.pairs::<Value, Value>() {
            let (key, value) = pair?;
            if !std::mem::replace(&mut first, false) {
                self.out.push(b',');
            }
            match &key {
                Value::String(text) => self.text(&text.as_bytes())?,
                Value::Integer(_) | Value::Number(_) => {
                    self.out.push(b'"');
                    self.write(&key, depth)?;
                    self.out.push(b'"');
                }
                other => return cannot(type_name(other), "table key must be a number or string"),
            }
            self.out.push(b':');
            self.write(&value, depth)?;
        }
        self.out.push(b'}');
        Ok(())
    }
}
