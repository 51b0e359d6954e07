//! [`Interpreter`]: Lua, with limits on time and memory.
//!
//! Creating an interpreter takes longer than most scripts run. So each thread keeps one and uses it again.
//! `sandbox.lua` says how scripts are kept apart.

use super::arguments::{Arguments, function};
use super::cache::{Digest, Script};
use super::failure::{NAME, caught, describe};
use super::limits::{Called, Limits, QUICK_MEMORY, Running, Stopped};
use super::values::{Writer, from_reply};
use super::{Commands, Invocation, bits, json, msgpack, patterns, random, redis, structs};
use crate::args::{Args, KeptArgs};
use crate::error_reply::ErrorReply;
use crate::numbers;
use crate::reply::Reply;
use mlua::{Function, HookTriggers, Lua, LuaOptions, MultiValue, StdLib, Table, Value, VmState};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;

/// An interpreter is discarded if it still uses more than this many bytes after a script. The rest is for the
/// next quick run.
const KEEP_MEMORY: usize = QUICK_MEMORY / 2;

/// The most compiled scripts that an interpreter caches. Each takes one of the 8000 values that `mlua` can
/// hold, which the arguments of a call need too.
const KEEP_COMPILED: usize = 64;

/// The limits are checked after this many instructions, in a quick and in a long run. The numbers are low,
/// because a single instruction may compare two long texts.
const CHECK_AFTER: (u32, u32) = (32, 128);

thread_local! {
    static IDLE: Cell<Option<Interpreter>> = const { Cell::new(None) };
}

/// An interpreter of Lua, and the functions of `sandbox.lua`.
struct Interpreter {
    lua: Lua,
    state: State,
    compile: Function,
    run: Function,
    compiled: RefCell<HashMap<Digest, Function>>,
    /// The instructions between two calls of the hook.
    check_after: Cell<u32>,
}

/// What the functions in Rust know about the current run. Each run begins with defaults.
#[derive(Default)]
struct State {
    running: Rc<Running>,
    /// The digest of the script, for its errors.
    digest: Rc<RefCell<Digest>>,
    /// Whether the script has chosen RESP3 with `redis.setresp`.
    resp3: Rc<Cell<bool>>,
    json: Rc<Cell<json::Settings>>,
    generator: Rc<random::Generator>,
}

impl State {
    fn begin(&self, script: &Script, limits: &Limits) {
        self.running.begin(limits.clone());
        self.running.has_one_line.set(memchr::memchr2(b'\n', b'\r', &script.code).is_none());
        self.digest.borrow_mut().clone_from(&script.digest);
        self.resp3.take();
        self.json.take();
        self.generator.take();
    }

    fn libraries(&self, lua: &Lua) -> mlua::Result<Table> {
        lua.create_table_from([
            ("redis", redis::library(lua, &self.resp3)?),
            ("cjson", json::library(lua, &self.running, &self.json)?),
            ("bit", bits::library(lua, &self.running)?),
            ("cmsgpack", msgpack::library(lua, &self.running)?),
            ("struct", structs::library(lua, &self.running)?),
        ])
    }

    /// The functions that `sandbox.lua` needs.
    fn host(&self, lua: &Lua) -> mlua::Result<Table> {
        let (host, running) = (lua.create_table()?, &self.running);
        type Check = fn(&Arguments<'_>) -> mlua::Result<()>;
        let checks: [(&str, Check); 3] = [
            ("check", |args| args.running.check()),
            ("check_size", |args| args.running.check_size(args.number(0)? as usize)),
            ("check_positions", |args| args.running.check_positions(args.number(0)?)),
        ];
        for (name, check) in checks {
            host.set(name, function(lua, running, check)?)?;
        }
        let of_run = running.clone();
        host.set("caught", lua.create_function(move |lua, error| caught(lua, &of_run, error))?)?;
        let (of_run, digest) = (running.clone(), self.digest.clone());
        // An error in a handler would call the handler again.
        let describe = move |lua: &Lua, error| Ok(describe(lua, &of_run, error, &digest.borrow()).ok());
        host.set("describe", lua.create_function(describe)?)?;
        random::add_to(&host, lua, running, &self.generator)?;
        Ok(host)
    }
}

/// Calls `work` with the interpreter of this thread, within `limits`.
fn with_interpreter<R>(
    script: &Script,
    limits: &Limits,
    work: impl FnOnce(&Interpreter) -> mlua::Result<R>,
) -> Result<R, Stopped> {
    // Outside of a script, the interpreter fails only if it gets no memory.
    let interpreter = IDLE.take().map_or_else(Interpreter::new, Ok).map_err(|_| Stopped::Memory)?;
    interpreter.state.begin(script, limits);
    let result = interpreter.set_limits(limits).and_then(|()| work(&interpreter));
    let result = interpreter.state.running.end().map_or(result.map_err(|_| Stopped::Memory), Err);
    if !matches!(result, Err(Stopped::Memory)) && interpreter.is_small() {
        IDLE.set(Some(interpreter));
    }
    result
}

/// Checks that a script can be compiled.
pub(crate) fn compile(script: &Script, limits: &Limits) -> Called<()> {
    with_interpreter(script, limits, |interpreter| Ok(interpreter.compiled(script)?.map(drop)))
}

/// Runs a script, and returns the encoded reply.
pub(crate) fn run(
    invocation: &Invocation<'_>,
    limits: &Limits,
    commands: &mut dyn Commands,
) -> Result<Vec<u8>, Stopped> {
    with_interpreter(invocation.script, limits, |interpreter| {
        let (mut bytes, running) = (Vec::new(), &interpreter.state.running);
        interpreter.run(invocation, commands, &mut Reply::new(&mut bytes, invocation.resp3))?;
        match bytes.strip_prefix(b"-").filter(|_| running.is_refused.get()) {
            Some(error) => {
                Err(running.stop(Stopped::Failed(ErrorReply::new(String::from_utf8_lossy(error).trim_end()))))
            }
            None => (bytes.len() <= limits.reply_bytes)
                .then_some(bytes)
                .ok_or_else(|| running.stop(Stopped::LongReply)),
        }
    })
}

impl Interpreter {
    fn new() -> mlua::Result<Interpreter> {
        let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::default())?;
        let state = State::default();
        let strings = lua.load(include_str!("strings.lua")).set_name("=strings");
        strings.call::<()>(patterns::functions(&lua, &state.running)?)?;
        let sandbox = lua.load(include_str!("sandbox.lua")).set_name("=sandbox");
        let (globals, compile, run) = sandbox.call((state.libraries(&lua)?, state.host(&lua)?))?;
        lua.set_globals(globals)?;
        Ok(Interpreter { lua, state, compile, run, compiled: RefCell::default(), check_after: Cell::new(0) })
    }

    fn set_limits(&self, limits: &Limits) -> mlua::Result<()> {
        let running = self.state.running.clone();
        let check_after = if running.is_quick() { CHECK_AFTER.0 } else { CHECK_AFTER.1 };
        if self.check_after.replace(check_after) != check_after {
            let triggers = HookTriggers::new().every_nth_instruction(check_after);
            self.lua.set_global_hook(triggers, move |_, _| running.check().map(|()| VmState::Continue))?;
        }
        self.lua.set_memory_limit(limits.memory()).map(drop)
    }

    /// Whether the interpreter is small enough to be kept. Collects its garbage if that may help.
    fn is_small(&self) -> bool {
        let used = || self.lua.used_memory();
        used() <= KEEP_MEMORY
            || used() <= QUICK_MEMORY && self.lua.gc_collect().is_ok() && used() <= KEEP_MEMORY
    }

    /// Returns the compiled script from this interpreter's cache, or compiles and caches it.
    fn compiled(&self, script: &Script) -> mlua::Result<Result<Function, ErrorReply>> {
        let mut compiled = self.compiled.borrow_mut();
        if let Some(function) = compiled.get(&script.digest) {
            return Ok(Ok(function.clone()));
        }
        if compiled.len() == KEEP_COMPILED {
            compiled.clear();
        }
        let (function, why): (Option<Function>, Option<mlua::LuaString>) =
            self.compile.call((self.lua.create_string(&script.code)?, format!("@{NAME}")))?;
        compiled.extend(function.clone().map(|function| (script.digest.clone(), function)));
        let why = || why.map(|why| why.to_string_lossy()).unwrap_or_default();
        Ok(function
            .ok_or_else(|| ErrorReply::new(format!("ERR Error compiling script (new function): {}", why()))))
    }

    fn run(
        &self,
        invocation: &Invocation<'_>,
        commands: &mut dyn Commands,
        reply: &mut Reply<'_>,
    ) -> mlua::Result<()> {
        let running = &*self.state.running;
        let script =
            self.compiled(invocation.script)?.map_err(|error| running.stop(Stopped::Failed(error)))?;
        let calls = &Calls { state: &self.state, commands: RefCell::new(commands) };
        let (ok, value): (bool, Value) = self.lua.scope(|scope| {
            let raising =
                scope.create_function(move |lua, args| calls.call(lua, args)?.map_err(redis::raise))?;
            let trying = scope.create_function(move |lua, args| match calls.call(lua, args)? {
                Ok(value) => Ok(value),
                Err(error) => lua.create_table_from([("err", error.text())]).map(Value::Table),
            })?;
            let may_call = scope.create_function(move |_, args| calls.may_call(args))?;
            let (keys, arguments) = (self.list(invocation.keys)?, self.list(invocation.arguments)?);
            self.run.call((script, keys, arguments, raising, trying, may_call))
        })?;
        if ok {
            return Writer { reply, running, typed: self.state.resp3.get() }.write(&value, 0);
        }
        // Lua does not call `describe` if memory or the stack has run out, and `describe` returns nil if
        // memory runs out.
        let Value::String(text) = value else { return Err(running.stop(Stopped::Memory)) };
        match text.to_string_lossy() {
            text if text.contains(" script: ") => reply.error(&text),
            _ => reply.error(&describe(&self.lua, running, Value::String(text), &invocation.script.digest)?),
        }
        Ok(())
    }

    fn list(&self, args: Args<'_>) -> mlua::Result<Table> {
        let table = self.lua.create_table_with_capacity(args.len(), 0)?;
        for (at, argument) in args.iter().enumerate() {
            self.state.running.check()?;
            table.raw_set(at + 1, self.lua.create_string(argument)?)?;
        }
        Ok(table)
    }
}

/// Implements the functions of `redis` that need the commands of one run.
struct Calls<'a, 'c> {
    state: &'a State,
    commands: RefCell<&'a mut (dyn Commands + 'c)>,
}

impl Calls<'_, '_> {
    /// Runs a Redis command. The outer `Result` carries Lua errors, and the inner one carries the command's
    /// error reply.
    fn call(&self, lua: &Lua, args: MultiValue) -> mlua::Result<Result<Value, ErrorReply>> {
        let running = &self.state.running;
        let reply = match self.command(args)? {
            Ok(args) => self.commands.borrow_mut().call(args.args(), self.state.resp3.get()),
            Err(error) => Ok(Err(error)),
        };
        match reply.map_err(|stopped| running.stop(stopped))? {
            Ok(bytes) => from_reply(lua, &mut bytes.as_slice()).map(Ok),
            Err(error) => {
                running.is_refused.set(running.is_refused.get() || error.is_refusal());
                Ok(Err(error))
            }
        }
    }

    fn may_call(&self, args: MultiValue) -> mlua::Result<bool> {
        let args = self.command(args)?.map_err(redis::raise)?;
        let is_allowed = self.commands.borrow().may_call(args.args().get(0));
        is_allowed.ok_or_else(|| redis::error("ERR Invalid command passed to redis.acl_check_cmd()"))
    }

    /// Converts the Lua arguments of a call to the arguments of a command.
    fn command(&self, args: MultiValue) -> mlua::Result<Result<KeptArgs, ErrorReply>> {
        if args.is_empty() {
            return Ok(Err(ErrorReply::fixed(
                "ERR Please specify at least one argument for this redis lib call",
            )));
        }
        // A script can pass the same text many times, and each time it is copied.
        let texts = args.iter().filter_map(Value::as_string);
        self.state.running.check_size(texts.map(|text| text.as_bytes().len()).sum())?;
        let mut kept = KeptArgs::default();
        for value in &args {
            match value {
                Value::String(text) => kept.push(&text.as_bytes()),
                Value::Integer(number) => kept.push(numbers::general(*number as f64, 17).as_bytes()),
                Value::Number(number) => kept.push(numbers::general(*number, 17).as_bytes()),
                _ => {
                    return Ok(Err(ErrorReply::fixed(
                        "ERR Lua redis lib command arguments must be strings or integers",
                    )));
                }
            }
        }
        Ok(Ok(kept))
    }
}
