//! Compiles and runs a script as a part of a [`Run`].

use super::run::Run;
use crate::args::Args;
use crate::error_reply::ErrorReply;
use crate::execution::command::{Command, Flag, key_count};
use crate::reply::Reply;
use crate::scripts::{self, Called, Invocation, Script};
use std::sync::Arc;

/// Compiles a script, and adds it to the cache.
fn keep(run: &Run<'_>, script: &Arc<Script>) -> Called<()> {
    if !run.redis.scripts.has(&script.digest) {
        if let Err(error) = scripts::compile(script, run.limits)? {
            return Ok(Err(error));
        }
        run.redis.scripts.add(script);
    }
    Ok(Ok(()))
}

/// Runs `SCRIPT LOAD`.
pub(super) fn load(run: &Run<'_>, text: &[u8], out: &mut Vec<u8>) -> Called<()> {
    let script = match run.redis.scripts.of_text(text) {
        Ok(script) => script,
        Err(error) => return Ok(Err(error)),
    };
    Ok(keep(run, &script)?.map(|()| Reply::new(out, false).bulk(script.digest.as_bytes())))
}

/// Returns the script that a variant of `EVAL` names.
fn find(run: &Run<'_>, command: &Command, args: Args<'_>) -> Result<Arc<Script>, ErrorReply> {
    const NO_SCRIPT: ErrorReply = ErrorReply::fixed("NOSCRIPT No matching script. Please use EVAL.");
    let is_digest = command.has(Flag::ByDigest);
    if is_digest && args.get(1).len() != 40 {
        return Err(NO_SCRIPT);
    }
    key_count(args)?;
    if is_digest {
        run.redis.scripts.get(args.get(1)).ok_or(NO_SCRIPT)
    } else {
        run.redis.scripts.of_text(args.get(1))
    }
}

/// Runs a variant of `EVAL`, and appends its reply to `out`.
pub(super) fn evaluate(
    run: &mut Run<'_>,
    command: &Command,
    args: Args<'_>,
    out: &mut Vec<u8>,
) -> Called<()> {
    let script = match find(run, command, args) {
        Ok(script) => script,
        Err(error) => return Ok(Err(error)),
    };
    let (script, is_ro, is_shared) = (&script, command.has(Flag::ReadOnlyScript), run.keyspace.is_shared());
    if let Err(error) = keep(run, script)?.and_then(|()| script.header.check(is_ro, is_shared)) {
        return Ok(Err(error));
    }
    let (keys, arguments) = args.from(3).split_at(key_count(args).unwrap_or(0));
    let invocation = Invocation { script, keys, arguments, resp3: run.session.resp3 };
    let (limits, read_only) = (run.limits, is_ro || script.header.only_reads());
    out.extend(scripts::run(&invocation, limits, &mut Caller { run, read_only, declared: Some(keys) })?);
    Ok(Ok(()))
}

/// Runs the commands that a script calls.
struct Caller<'r, 'a> {
    run: &'r mut Run<'a>,
    read_only: bool,
    /// The keys of the script, until it has read anything.
    declared: Option<Args<'r>>,
}

impl scripts::Commands for Caller<'_, '_> {
    fn call(&mut self, args: Args<'_>, resp3: bool) -> Called<Vec<u8>> {
        self.run.call(args, resp3, self.read_only, &mut self.declared)
    }

    fn may_call(&self, name: &[u8]) -> Option<bool> {
        let (_, command) = self.run.redis.table.find(name)?;
        Some(self.run.host.check_rights(command, self.run.session.database).is_ok())
    }
}
