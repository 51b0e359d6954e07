//! The library `cjson`: `encode`, `decode` and `null`.

use super::limits::Running;
use super::numbers::general;
use mlua::{Lua, Table, Value};
use serde::de::{DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use std::fmt;
use std::rc::Rc;

/// How deeply tables may be nested.
const MAX_DEPTH: usize = 128;

/// The significant digits of encoded numbers.
const DIGITS: usize = 14;

/// A table whose largest index is above this must not be sparse.
const SPARSE_FROM: i64 = 10;

/// A table is sparse if its largest index is more than this times the number of its elements.
const SPARSE_RATIO: i64 = 2;

pub(super) fn library(lua: &Lua, running: &Rc<Running>) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    table.set("null", Value::NULL)?;
    let running = running.clone();
    let encode = move |lua: &Lua, value: Value| {
        let mut text = Vec::new();
        Writer { out: &mut text, running: &running }.write(&value, 0)?;
        lua.create_string(text)
    };
    table.set("encode", lua.create_function(encode)?)?;
    let decode = |lua: &Lua, text: mlua::LuaString| {
        let bytes = text.as_bytes();
        let mut decoder = serde_json::Deserializer::from_slice(&bytes);
        let value = Decoded(lua).deserialize(&mut decoder).and_then(|value| decoder.end().map(|()| value));
        value.map_err(|error| mlua::Error::runtime(format!("the text is not JSON: {error}")))
    };
    table.set("decode", lua.create_function(decode)?)?;
    Ok(table)
}

fn cannot<T>(what: &str, why: &str) -> mlua::Result<T> {
    Err(mlua::Error::runtime(format!("Cannot serialise {what}: {why}")))
}

/// Returns the largest index if all keys of `table` are positive integers. Otherwise, or if the table is empty, returns `None`:
/// the table is then encoded as a JSON object.
fn array_length(table: &Table) -> mlua::Result<Option<i64>> {
    let (mut largest, mut count) = (0, 0);
    for pair in table.pairs::<Value, Value>() {
        let Value::Integer(index @ 1..) = pair?.0 else { return Ok(None) };
        (largest, count) = (largest.max(index), count + 1);
    }
    if largest > SPARSE_FROM && largest > SPARSE_RATIO * count {
        return cannot("table", "excessively sparse array");
    }
    Ok(Some(largest).filter(|largest| *largest > 0))
}

struct Writer<'a> {
    out: &'a mut Vec<u8>,
    running: &'a Running,
}

impl Writer<'_> {
    fn write(&mut self, value: &Value, depth: usize) -> mlua::Result<()> {
        match value {
            Value::Nil | Value::LightUserData(_) => self.out.extend_from_slice(b"null"),
            Value::Boolean(yes) => self.out.extend_from_slice(if *yes { b"true" } else { b"false" }),
            Value::Integer(number) => self.number(*number as f64)?,
            Value::Number(number) => self.number(*number)?,
            Value::String(text) => {
                self.running.check_text(self.out.len() + text.as_bytes().len())?;
                self.text(&text.as_bytes());
            }
            Value::Table(_) if depth == MAX_DEPTH => {
                return Err(mlua::Error::runtime(format!("Cannot serialise, excessive nesting ({depth})")));
            }
            Value::Table(table) => {
                self.running.check_text(self.out.len())?;
                match array_length(table)? {
                    Some(length) => self.array(table, length, depth + 1)?,
                    None => self.object(table, depth + 1)?,
                }
            }
            other => return cannot(other.type_name(), "type not supported"),
        }
        Ok(())
    }

    fn number(&mut self, number: f64) -> mlua::Result<()> {
        if !number.is_finite() {
            return cannot("number", "must not be NaN or Inf");
        }
        self.out.extend_from_slice(general(number, DIGITS).as_bytes());
        Ok(())
    }

    fn text(&mut self, text: &[u8]) {
        self.out.push(b'"');
        for byte in text {
            match byte {
                b'"' | b'\\' | b'/' => self.out.extend_from_slice(&[b'\\', *byte]),
                b'\n' => self.out.extend_from_slice(b"\\n"),
                b'\r' => self.out.extend_from_slice(b"\\r"),
                b'\t' => self.out.extend_from_slice(b"\\t"),
                8 => self.out.extend_from_slice(b"\\b"),
                12 => self.out.extend_from_slice(b"\\f"),
                0..32 | 127 => self.out.extend_from_slice(format!("\\u{byte:04x}").as_bytes()),
                _ => self.out.push(*byte),
            }
        }
        self.out.push(b'"');
    }

    fn array(&mut self, table: &Table, length: i64, depth: usize) -> mlua::Result<()> {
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

    fn object(&mut self, table: &Table, depth: usize) -> mlua::Result<()> {
        self.out.push(b'{');
        let mut first = true;
        for pair in table.pairs::<Value, Value>() {
            let (key, value) = pair?;
            if !std::mem::replace(&mut first, false) {
                self.out.push(b',');
            }
            match &key {
                Value::String(text) => self.text(&text.as_bytes()),
                Value::Integer(number) => self.text(general(*number as f64, DIGITS).as_bytes()),
                Value::Number(number) => self.text(general(*number, DIGITS).as_bytes()),
                other => return cannot(other.type_name(), "table key must be a number or string"),
            }
            self.out.push(b':');
            self.write(&value, depth)?;
        }
        self.out.push(b'}');
        Ok(())
    }
}

/// Builds Lua values from JSON, without a tree in between.
#[derive(Clone, Copy)]
struct Decoded<'a>(&'a Lua);

impl<'de> DeserializeSeed<'de> for Decoded<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, decoder: D) -> Result<Value, D::Error> {
        decoder.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Decoded<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::NULL)
    }

    fn visit_bool<E>(self, yes: bool) -> Result<Value, E> {
        Ok(Value::Boolean(yes))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Value, E> {
        Ok(Value::Number(number as f64))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Value, E> {
        Ok(Value::Number(number as f64))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Value, E> {
        Ok(Value::Number(number))
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<Value, E> {
        self.0.create_string(text).map(Value::String).map_err(E::custom)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Value, A::Error> {
        let table = self.0.create_table().map_err(A::Error::custom)?;
        let mut index = 1;
        while let Some(element) = elements.next_element_seed(self)? {
            table.raw_set(index, element).map_err(A::Error::custom)?;
            index += 1;
        }
        Ok(Value::Table(table))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut pairs: A) -> Result<Value, A::Error> {
        let table = self.0.create_table().map_err(A::Error::custom)?;
        while let Some(key) = pairs.next_key_seed(self)? {
            table.raw_set(key, pairs.next_value_seed(self)?).map_err(A::Error::custom)?;
        }
        Ok(Value::Table(table))
    }
}
