//! Runs a script atomically; [`super`] says how.

use super::Invocation;
use super::caller::Caller;
use super::interpreter;
use super::limits::{Limits, MAX_MEMORY, Stopped};
use super::place::{Place, Unwritten};
use crate::resp::command::create_database;
use crate::resp::context::{CommandContext, CommandResult, Completion};
use crate::resp::error_reply::ErrorReply;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// How long a script may run on a thread that serves connections. A slower script is restarted in `block_in_place`, which moves
/// the thread's other tasks to another thread.
const SHORT: Duration = Duration::from_millis(10);

/// How long the scripts of a transaction may run. Its keys are locked meanwhile.
const IN_TRANSACTION: Duration = Duration::from_millis(100);

/// The result of a completed script: its encoded reply, and the commit of its writes.
struct Done {
    reply: Vec<u8>,
    commit: Option<esker::Commit>,
}

/// Why a script did not complete. None of its writes were applied.
enum Undone {
    Stopped(Stopped),
    /// Every run conflicted with other clients' writes to the script's keys.
    Overtaken,
    /// The database must be created first.
    NeedsDatabase,
    Failed(ErrorReply),
}

/// Runs a script, and replies with what it returns.
pub(crate) fn run(context: &mut CommandContext<'_>, invocation: &Invocation<'_>) -> CommandResult {
    if context.has_node_requests() {
        return Ok(Completion::RunAgain);
    }
    context.flush_writes();
    let place = match Place::of(context)? {
        Ok(place) => place,
        Err(wait) => return Ok(wait),
    };
    let began = Instant::now();
    let in_transaction = matches!(place, Place::Transaction);
    // All scripts of a transaction share one deadline.
    let deadline = match &mut context.workspace {
        Some(workspace) => *workspace.scripts_end.get_or_insert(began + IN_TRANSACTION),
        None => began + SHORT,
    };
    if began >= deadline {
        return Err(why(context, Stopped::Time));
    }
    let limits = Limits {
        deadline,
        is_short: !in_transaction,
        is_killed: Rc::new(|| false),
        reply_bytes: reply_bytes(context),
    };
    let mut result = repeat(context, &place, invocation, &limits);
    if let (Err(Undone::Stopped(Stopped::Time) | Undone::Overtaken), false) = (&result, in_transaction) {
        result = run_long(context, &place, invocation, began);
    }
    match result {
        Ok(Done { reply, commit }) => {
            context.reply_after_commit(commit, |out| out.encoded(&reply));
            Ok(Completion::Done)
        }
        Err(Undone::NeedsDatabase) => Ok(create_database(context)),
        Err(Undone::Stopped(stopped)) => Err(why(context, stopped)),
        Err(Undone::Overtaken) => Err(ErrorReply::fixed(
            "ERR nothing of the script was done: other clients kept writing the keys that it uses; try again",
        )),
        Err(Undone::Failed(error)) => Err(error),
    }
}

/// Runs a script again under `script-time-limit`, after it exceeded `SHORT`. Uses `block_in_place`, so that other connections do
/// not wait.
fn run_long(
    context: &mut CommandContext<'_>,
    place: &Place<'_>,
    invocation: &Invocation<'_>,
    began: Instant,
) -> Result<Done, Undone> {
    let (server, client) = (context.server.clone(), context.session.client.clone());
    let _running = context.server.scripts.begin_long().map_err(Undone::Failed)?;
    let kills = server.scripts.kills();
    let deadline = began + server.config.script_time_limit;
    let is_killed = Rc::new(move || {
        server.scripts.kills() != kills || client.is_killed() || server.clients.is_stopping()
    });
    let limits = Limits { deadline, is_short: false, is_killed, reply_bytes: reply_bytes(context) };
    tokio::task::block_in_place(|| repeat(context, place, invocation, &limits))
}

/// Runs a script and writes its changes. If another client changed one of the script's keys meanwhile, retries until the
/// deadline.
fn repeat(
    context: &mut CommandContext<'_>,
    place: &Place<'_>,
    invocation: &Invocation<'_>,
    limits: &Limits,
) -> Result<Done, Undone> {
    let resp3 = context.session.resp3;
    loop {
        let mut caller = Caller::new(context, place, invocation.read_only);
        let reply =
            interpreter::run(invocation, limits.clone(), resp3, |args, resp3| caller.call(args, resp3))
                .map_err(Undone::Stopped)?;
        let (seen, workspace) = caller.finish().map_err(Undone::Failed)?;
        if matches!(place, Place::Absent) && workspace.is_changed() {
            return Err(Undone::NeedsDatabase);
        }
        if let (Place::Transaction, Some(outer)) = (place, &mut context.workspace) {
            seen.keys().for_each(|key| outer.apply(key, workspace.outcome(key)));
        }
        match place.write(&seen, &workspace) {
            Ok(commit) => return Ok(Done { reply, commit }),
            Err(Unwritten::Changed) if Instant::now() >= limits.deadline => {
                return Err(Undone::Overtaken);
            }
            Err(Unwritten::Changed) => {}
            Err(Unwritten::Failed(error)) => return Err(Undone::Failed(error)),
        }
    }
}

fn reply_bytes(context: &CommandContext<'_>) -> usize {
    usize::try_from(context.server.config.client_output_limit).unwrap_or(usize::MAX)
}

fn why(context: &CommandContext<'_>, stopped: Stopped) -> ErrorReply {
    let config = &context.server.config;
    let why = match stopped {
        Stopped::Time if context.workspace.is_some() => {
            format!(
                "in a transaction all scripts together may take {} ms, as may a script on several nodes",
                IN_TRANSACTION.as_millis()
            )
        }
        Stopped::Time => format!(
            "it took longer than the {} ms that script-time-limit allows",
            config.script_time_limit.as_millis()
        ),
        Stopped::Memory => format!("it needs more than {} MiB of memory", MAX_MEMORY >> 20),
        Stopped::Killed => "Script killed by user with SCRIPT KILL.".to_owned(),
        Stopped::LongReply => format!(
            "its answer takes more than the {} bytes that client-output-limit allows",
            config.client_output_limit
        ),
    };
    ErrorReply::new(format!("ERR nothing of the script was done: {why}"))
}
