//! [`Arguments`]: what a script passes to a function in Rust. Conversions and errors are those of Lua's own
//! functions.

use super::failure::{position_of_caller, type_name};
use super::limits::Running;
use mlua::{Function, IntoLuaMulti, Lua, LuaString, MultiValue, Value};
use std::rc::Rc;

/// The arguments of a call. Positions count from 0.
pub(super) struct Arguments<'a> {
    pub(super) lua: &'a Lua,
    pub(super) running: &'a Rc<Running>,
    pub(super) values: MultiValue,
}

/// Creates a function for scripts. Its errors begin with the position of the call.
pub(super) fn function<R: IntoLuaMulti>(
    lua: &Lua,
    running: &Rc<Running>,
    work: impl Fn(&Arguments<'_>) -> mlua::Result<R> + 'static,
) -> mlua::Result<Function> {
    let running = running.clone();
    lua.create_function(move |lua, values| {
        work(&Arguments { lua, running: &running, values }).map_err(|error| match error {
            mlua::Error::RuntimeError(text) => {
                mlua::Error::RuntimeError(position_of_caller(lua, &running) + &text)
            }
            other => other,
        })
    })
}

impl Arguments<'_> {
    pub(super) fn len(&self) -> usize {
        self.values.len()
    }

    /// The argument at a position, unless it is missing or nil.
    pub(super) fn given(&self, at: usize) -> Option<&Value> {
        self.values.get(at).filter(|value| !value.is_nil())
    }

    /// The error for the argument at a position.
    pub(super) fn bad(&self, at: usize, why: &str) -> mlua::Error {
        let called = self.lua.inspect_stack(0, |frame| {
            let names = frame.names();
            (names.name.as_deref().unwrap_or("?").to_owned(), names.name_what == Some("method"))
        });
        let (name, is_method) = called.unwrap_or_default();
        mlua::Error::RuntimeError(format!(
            "bad argument #{} to '{name}' ({why})",
            at + usize::from(!is_method)
        ))
    }

    fn wrong_type(&self, at: usize, wanted: &str) -> mlua::Error {
        self.bad(at, &format!("{wanted} expected, got {}", self.values.get(at).map_or("no value", type_name)))
    }

    /// A number, or a string that holds one.
    pub(super) fn number(&self, at: usize) -> mlua::Result<f64> {
        let number = match self.given(at) {
            Some(Value::Integer(number)) => Some(*number as f64),
            Some(Value::Number(number)) => Some(*number),
            // The string may be long, and a call may pass it thousands of times.
            Some(text @ Value::String(_)) => {
                self.running.check().and_then(|()| self.lua.coerce_number(text.clone()))?
            }
            _ => None,
        };
        number.ok_or_else(|| self.wrong_type(at, "number"))
    }

    pub(super) fn optional_number(&self, at: usize) -> mlua::Result<Option<f64>> {
        self.given(at).map(|_| self.number(at)).transpose()
    }

    /// A number, cut to an `int` of C.
    pub(super) fn int(&self, at: usize) -> mlua::Result<i32> {
        Ok(self.number(at)? as i64 as i32)
    }

    pub(super) fn optional_int(&self, at: usize) -> mlua::Result<Option<i32>> {
        self.given(at).map(|_| self.int(at)).transpose()
    }

    /// A string, or a number as a string.
    pub(super) fn text(&self, at: usize) -> mlua::Result<LuaString> {
        let text = self.given(at).map(|value| self.lua.coerce_string(value.clone())).transpose()?;
        text.flatten().ok_or_else(|| self.wrong_type(at, "string"))
    }
}
