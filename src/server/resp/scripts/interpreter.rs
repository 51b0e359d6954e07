//! [`Interpreter`]: Lua, with limits on time and memory.
//!
//! Creating an interpreter takes about 100 µs, longer than most scripts run. So each thread keeps one and uses it again.
//! `sandbox.lua` says how scripts are kept apart.

use super::failure::{NAME, as_table, describe, seen_by_script};
use super::limits::{Limits, MAX_MEMORY, Running, Stopped};
use super::values::{Writer, from_reply};
use super::{Digest, Invocation, bits, json, numbers, patterns, redis};
use crate::resp::error_reply::ErrorReply;
use crate::resp::parse::{Args, KeptArgs};
use crate::resp::reply::Reply;
use mlua::{Function, HookTriggers, Lua, LuaOptions, MultiValue, StdLib, Table, Value, VmState};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;

/// An interpreter is discarded if it still uses more than this many bytes after a script.
const KEEP_MEMORY: usize = 1 << 20;

/// The most compiled scripts that an interpreter caches.
const KEEP_COMPILED: usize = 64;

/// The limits are checked after this many instructions. The number is low, because a single instruction may copy a long text.
const CHECK_AFTER: u32 = 1000;

thread_local! {
    static IDLE: Cell<Option<Interpreter>> = const { Cell::new(None) };
}

/// An interpreter of Lua, and the functions of `sandbox.lua`.
pub(super) struct Interpreter {
    lua: Lua,
    running: Rc<Running>,
    /// The digest of the script, for its errors.
    digest: Rc<RefCell<Digest>>,
    begin: Function,
    run: Function,
    no_globals: Table,
    compiled: RefCell<HashMap<Digest, Function>>,
}

fn libraries(lua: &Lua, running: &Rc<Running>) -> mlua::Result<Table> {
    let libraries = lua.create_table()?;
    libraries.set("redis", redis::library(lua)?)?;
    libraries.set("cjson", json::library(lua, running)?)?;
    libraries.set("bit", bits::library(lua)?)?;
    Ok(libraries)
}

/// The functions that `sandbox.lua` needs.
fn functions(lua: &Lua, running: &Rc<Running>, digest: &Rc<RefCell<Digest>>) -> mlua::Result<Table> {
    let functions = lua.create_table()?;
    let of_run = running.clone();
    let settle = move |lua: &Lua, error| {
        of_run.check()?;
        seen_by_script(lua, error)
    };
    functions.set("settle", lua.create_function(settle)?)?;
    let of_run = running.clone();
    functions.set("check", lua.create_function(move |_, ()| of_run.check())?)?;
    functions.set("as_table", lua.create_function(as_table)?)?;
    let digest = digest.clone();
    let describe = move |lua: &Lua, error: Value| describe(lua, &error, &digest.borrow());
    functions.set("describe", lua.create_function(describe)?)?;
    let of_run = running.clone();
    functions.set("check_steps", lua.create_function(move |_, steps| of_run.check_steps(steps))?)?;
    Ok(functions)
}

impl Interpreter {
    fn new() -> mlua::Result<Interpreter> {
        let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::default())?;
        let running = Rc::new(Running::default());
        let digest = Rc::new(RefCell::new(Digest::new()));
        let functions = functions(&lua, &running, &digest)?;
        let strings = lua.load(include_str!("strings.lua")).set_name("=strings");
        strings.call::<()>(patterns::functions(&lua, &running)?)?;
        let sandbox = lua.load(include_str!("sandbox.lua")).set_name("=sandbox");
        let (begin, run) = sandbox.call((libraries(&lua, &running)?, functions))?;
        let of_hook = running.clone();
        let triggers = HookTriggers::new().every_nth_instruction(CHECK_AFTER);
        lua.set_global_hook(triggers, move |_, _| of_hook.check().map(|()| VmState::Continue))?;
        lua.set_memory_limit(MAX_MEMORY)?;
        let no_globals = lua.create_table()?;
        let compiled = RefCell::default();
        Ok(Interpreter { lua, running, digest, begin, run, no_globals, compiled })
    }

    /// Compiles a script.
    fn compile(&self, text: &[u8]) -> Result<Function, mlua::Error> {
        // Reject precompiled bytecode, which starts with byte 27. Lua does not verify bytecode, so it could do anything.
        if text.first() == Some(&27) {
            return Err(mlua::Error::runtime(format!("{NAME}: compiled code is not accepted")));
        }
        self.lua.load(text).set_name(format!("@{NAME}")).into_function()
    }

    /// Returns the compiled script from this interpreter's cache, or compiles and caches it.
    fn compile_once(&self, invocation: &Invocation<'_>) -> Result<Function, mlua::Error> {
        let mut compiled = self.compiled.borrow_mut();
        if let Some(script) = compiled.get(invocation.digest) {
            return Ok(script.clone());
        }
        if compiled.len() == KEEP_COMPILED {
            compiled.clear();
        }
        let script = self.compile(invocation.text)?;
        compiled.insert(invocation.digest.clone(), script.clone());
        Ok(script)
    }
}

/// Calls `work` with the interpreter of this thread.
fn with_interpreter<R>(work: impl FnOnce(&Interpreter) -> mlua::Result<R>) -> mlua::Result<R> {
    let interpreter = match IDLE.take() {
        Some(interpreter) => interpreter,
        None => Interpreter::new()?,
    };
    let result = work(&interpreter);
    if interpreter.lua.used_memory() <= KEEP_MEMORY {
        interpreter.lua.set_globals(interpreter.no_globals.clone())?;
        IDLE.set(Some(interpreter));
    }
    result
}

fn syntax_error(error: &mlua::Error) -> ErrorReply {
    let text = match error {
        mlua::Error::SyntaxError { message, .. } | mlua::Error::RuntimeError(message) => message.clone(),
        other => other.to_string(),
    };
    ErrorReply::new(format!("ERR Error compiling script (new function): {text}"))
}

/// Checks that a script can be compiled.
pub(crate) fn check_syntax(text: &[u8]) -> Result<(), ErrorReply> {
    with_interpreter(|interpreter| interpreter.compile(text).map(drop)).map_err(|error| syntax_error(&error))
}

/// Runs a script, and returns the encoded reply. `call` runs a command, and returns its encoded reply. Its second argument tells
/// whether the reply is in RESP3.
pub(super) fn run(
    invocation: &Invocation<'_>,
    limits: Limits,
    resp3: bool,
    call: impl FnMut(Args<'_>, bool) -> Result<Vec<u8>, ErrorReply>,
) -> Result<Vec<u8>, Stopped> {
    let done = with_interpreter(|interpreter| {
        interpreter.running.begin(limits);
        interpreter.digest.borrow_mut().clone_from(invocation.digest);
        let result = interpreter.run(invocation, resp3, call);
        // If the script was stopped, report that, even if the script caught the error and continued.
        Ok(match interpreter.running.end() {
            Some(stopped) => Err(stopped),
            None => result.map_err(|_| Stopped::Memory),
        })
    });
    // The interpreter fails outside of the script only if it gets no memory.
    done.unwrap_or(Err(Stopped::Memory))
}

impl Interpreter {
    fn run(
        &self,
        invocation: &Invocation<'_>,
        resp3: bool,
        call: impl FnMut(Args<'_>, bool) -> Result<Vec<u8>, ErrorReply>,
    ) -> mlua::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let mut reply = Reply::new(&mut bytes, resp3);
        let calls = &Calls { version: Cell::new(2), call: RefCell::new(call) };
        self.lua.scope(|scope| {
            let running = &*self.running;
            let raising = scope.create_function(move |lua, args| {
                running.check()?;
                calls.call(lua, args)?.map_err(raise)
            })?;
            let trying = scope.create_function(move |lua, args| {
                running.check()?;
                match calls.call(lua, args)? {
                    Ok(value) => Ok(value),
                    Err(error) => from_reply(lua, &mut format!("-{error}\r\n").as_bytes()),
                }
            })?;
            let set_version = scope.create_function(move |_, version| calls.set_version(version))?;
            let (keys, arguments) = (self.list(invocation.keys)?, self.list(invocation.arguments)?);
            let globals: Table = self.begin.call((keys, arguments, raising, trying, set_version))?;
            let script = match self.compile_once(invocation) {
                Ok(script) => script,
                Err(error @ mlua::Error::MemoryError(_)) => return Err(error),
                Err(error) => {
                    reply.error(syntax_error(&error).text());
                    return Ok(());
                }
            };
            self.lua.set_globals(globals.clone())?;
            script.set_environment(globals)?;
            let result = self.run.call(&script);
            // The compiled script is kept, but not the globals of this run.
            script.set_environment(self.no_globals.clone())?;
            let (ok, value): (bool, Value) = result?;
            if ok {
                let typed = calls.version.get() == 3;
                return Writer { reply: &mut reply, running: &self.running, typed }.write(&value, 0);
            }
            let text = self.lua.coerce_string(value)?.map_or_else(String::new, |text| text.to_string_lossy());
            // Lua calls no error handler such as `describe` when memory runs out.
            if text == "not enough memory" {
                return Err(mlua::Error::MemoryError(text));
            }
            // If `describe` itself failed, the text is that failure.
            let is_described = text.contains(" script: ");
            reply.error(&if is_described { text } else { format!("ERR {text}") });
            Ok(())
        })?;
        Ok(bytes)
    }

    fn list(&self, args: Args<'_>) -> mlua::Result<Table> {
        let table = self.lua.create_table_with_capacity(args.len(), 0)?;
        for (at, argument) in args.iter().enumerate() {
            table.raw_set(at + 1, self.lua.create_string(argument)?)?;
        }
        Ok(table)
    }
}

fn raise(error: ErrorReply) -> mlua::Error {
    mlua::Error::external(redis::Raised(error))
}

/// Implements `redis.call`, `redis.pcall` and `redis.setresp` for one run of a script.
struct Calls<F> {
    /// The RESP version, 2 or 3, that the script has chosen with `redis.setresp`.
    version: Cell<i64>,
    call: RefCell<F>,
}

impl<F: FnMut(Args<'_>, bool) -> Result<Vec<u8>, ErrorReply>> Calls<F> {
    /// Runs a Redis command. The outer `Result` carries Lua errors, and the inner one carries the command's error reply.
    fn call(&self, lua: &Lua, args: MultiValue) -> mlua::Result<Result<Value, ErrorReply>> {
        let resp3 = self.version.get() == 3;
        let reply = command(args).and_then(|args| (self.call.borrow_mut())(args.args(), resp3));
        match reply {
            Ok(bytes) => from_reply(lua, &mut bytes.as_slice()).map(Ok),
            Err(error) => Ok(Err(error)),
        }
    }

    fn set_version(&self, version: i64) -> mlua::Result<()> {
        if !(2..=3).contains(&version) {
            return Err(redis::error("ERR RESP version must be 2 or 3."));
        }
        self.version.set(version);
        Ok(())
    }
}

/// Converts the Lua arguments of `redis.call` or `redis.pcall` to the arguments of a command.
fn command(args: MultiValue) -> Result<KeptArgs, ErrorReply> {
    if args.is_empty() {
        return Err(ErrorReply::fixed("ERR Please specify at least one argument for this redis lib call"));
    }
    let mut kept = KeptArgs::default();
    for value in &args {
        match value {
            // A script can pass the same text many times, and each time it is copied.
            Value::String(text) if kept.cost() + text.as_bytes().len() > MAX_MEMORY => {
                return Err(ErrorReply::fixed(
                    "ERR the arguments of a command in a script take too much memory",
                ));
            }
            Value::String(text) => kept.push(&text.as_bytes()),
            Value::Integer(number) => kept.push(numbers::general(*number as f64, 17).as_bytes()),
            Value::Number(number) => kept.push(numbers::general(*number, 17).as_bytes()),
            _ => {
                return Err(ErrorReply::fixed(
                    "ERR Lua redis lib command arguments must be strings or integers",
                ));
            }
        }
    }
    Ok(kept)
}
