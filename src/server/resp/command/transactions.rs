//! `MULTI`, `EXEC`, `DISCARD`, `WATCH` and `UNWATCH`.
//!
//! After `MULTI`, commands are checked and queued. `EXEC` locks all their keys and reads them into a [`Workspace`]. It runs the
//! commands on the workspace and writes the result in one batch, so that others see either all of it or nothing, also after a
//! restart. This works only if no other node has copies of the keys: in a plain keyspace, or on the only node of a cluster. A
//! linearizable keyspace uses a compare-and-set instead. All other keyspaces refuse `MULTI` and every command up to `EXEC` or
//! `DISCARD`. So a client that checks only the reply to `EXEC` learns that nothing was done.

use super::arguments::{integer, is};
use super::subcommands::check;
use super::{Command, KeyAccess, absent_database, client, introspection, object, scripting, server};
use crate::database::{PlainKeyspace, ReplicatedKeyspace, ServedKeyspace, StoredValue, Workspace, now_ms};
use crate::resp::context::{CommandContext, CommandResult, Completion};
use crate::resp::error_reply::ErrorReply;
use crate::resp::linearizable::Linearizable;
use crate::resp::node_requests::NodeRequests;
use crate::resp::parse::Args;
use crate::resp::replicated::{run_after_seal, update_of_outcome};
use crate::resp::reply::Reply;
use crate::resp::session::Session;
use crate::resp::transaction::{AbortReason, Queue, Queued, Watched};
use crate::resp::writes::PipelineWrites;
use crate::server::Server;
use esker::Commit;
use esker_cluster::store::{KeyspaceId, Seen, StoreFailure};
use std::collections::BTreeSet;
use std::sync::Arc;

const ABORTED: ErrorReply = ErrorReply::fixed("EXECABORT Transaction discarded because of previous errors.");

/// The advice in the error message when a keyspace does not support transactions.
const WITHOUT: &str = "send them without it (in most libraries: a pipeline without a transaction)";

/// A transaction with more bytes of commands than this runs in `block_in_place`, so that it does not delay the thread's other
/// tasks.
const BLOCKING_BYTES: usize = 64 << 10;

/// Whether `command` runs immediately after `MULTI`, instead of being queued.
fn is_immediate(command: &Command) -> bool {
    matches!(command.name, "exec" | "discard" | "multi" | "watch" | "quit" | "reset")
}

/// Whether the current command must be queued for `EXEC`.
pub(super) fn queues(context: &CommandContext<'_>) -> bool {
    context.session.transaction.is_open() && !is_immediate(context.command)
}

/// Whether a command can run in a transaction or a script. It must use no keys except those in its arguments, and must not wait.
pub(crate) fn is_allowed(context: &CommandContext<'_>, args: Args<'_>) -> bool {
    let command = context.command;
    match command.name {
        "auth" | "cluster" | "hello" | "info" => false,
        "client" => !is(args.get(1), "REPLY"),
        // Some clients select the current database again, which changes nothing.
        "select" => integer(args.get(1)).is_ok_and(|n| usize::try_from(n) == Ok(context.session.database)),
        _ => {
            let names_keys = command.keys.step > 0 || command.runs_script();
            command.group != "replicated" && (command.access == KeyAccess::None || names_keys)
        }
    }
}

/// Queues a command.
pub(super) fn queue(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let limit = context.server.limits.request;
    let Some(queue) = &context.session.transaction.queue else { return Ok(Completion::Done) };
    if queue.aborted == Some(AbortReason::NotSupported) {
        return Err(ErrorReply::fixed(
            "ERR not done, since MULTI was refused: end the transaction with DISCARD, and send the commands without one",
        ));
    }
    let subcommands = match context.command.name {
        "acl" => server::ACL,
        "client" => client::SUBCOMMANDS,
        "command" if args.len() > 1 => introspection::SUBCOMMANDS,
        "config" => server::CONFIG,
        "latency" => server::LATENCY,
        "memory" => object::MEMORY,
        "module" => server::MODULE,
        "object" => object::OBJECT,
        "script" => scripting::SCRIPT,
        "slowlog" => server::SLOWLOG,
        _ => &[],
    };
    if !subcommands.is_empty() {
        check(context.command.name, args, subcommands)?;
    }
    if !is_allowed(context, args) {
        return Err(ErrorReply::new(format!(
            "ERR Command not allowed inside a transaction: {}",
            context.command.name.to_uppercase()
        )));
    }
    if queue.bytes > limit {
        return Err(ErrorReply::new(format!(
            "ERR the commands since MULTI take more than the {limit} bytes that max-request-bytes allows; split them into several transactions"
        )));
    }
    context.session.transaction.add(context.command, args);
    context.reply.simple("QUEUED");
    Ok(Completion::Done)
}

/// Aborts the open transaction if this error means that a command could not be queued.
pub(crate) fn abort_on_error(
    session: &mut Session,
    command: Option<&Command>,
    error: ErrorReply,
) -> ErrorReply {
    match command {
        Some(command) if command.name == "exec" && error == ErrorReply::arity("exec") => {
            session.transaction = Default::default();
            let why = error.text().split_once(' ').map_or("", |(_, why)| why);
            ErrorReply::new(format!("EXECABORT Transaction discarded because of: {why}"))
        }
        _ if !session.transaction.is_open() => error,
        Some(command) if is_immediate(command) && error != ErrorReply::arity(command.name) => error,
        _ => {
            session.transaction.abort();
            error
        }
    }
}

/// Checks that the selected database supports transactions: it is plain or linearizable, or this is the only node of its cluster.
/// `instead` is the alternative that the error message suggests.
pub(crate) fn check_atomic(
    context: &CommandContext<'_>,
    what: &str,
    instead: &str,
) -> Result<(), ErrorReply> {
    let database = context.database()?;
    match database.keyspace() {
        ServedKeyspace::Plain(_) => Ok(()),
        ServedKeyspace::Replicated(_) if database.is_absent() => Ok(()),
        ServedKeyspace::Replicated(keyspace)
            if keyspace.single_copy().is_some()
                || keyspace.is_unsealed_alone()
                || keyspace.by_consensus().is_some() =>
        {
            Ok(())
        }
        ServedKeyspace::Replicated(keyspace) => {
            CommandContext::replicated_id(keyspace)?;
            Err(ErrorReply::new(format!(
                "ERR {what} is not possible here: the keyspace has copies on several nodes, which cannot run several commands \
                 atomically; {instead}, or run `esker cluster keyspace NAME --conflicts linearizable`"
            )))
        }
    }
}

pub(super) fn multi(context: &mut CommandContext<'_>, _args: Args<'_>) -> CommandResult {
    if context.session.transaction.is_open() {
        return Err(ErrorReply::fixed("ERR MULTI calls can not be nested"));
    }
    let database = context.session.database;
    let elsewhere = context.session.transaction.watched.keys().any(|(of, _)| *of != database);
    let possible = match elsewhere {
        true => Err(ErrorReply::fixed(
            "ERR the keys that are watched are of another database; SELECT that one, or UNWATCH",
        )),
        false => check_atomic(context, "MULTI", WITHOUT),
    };
    let aborted = possible.is_err().then_some(AbortReason::NotSupported);
    context.session.transaction.queue = Some(Box::new(Queue { aborted, ..Queue::default() }));
    possible?;
    context.reply.ok();
    Ok(Completion::Done)
}

pub(super) fn discard(context: &mut CommandContext<'_>, _args: Args<'_>) -> CommandResult {
    if !context.session.transaction.is_open() {
        return Err(ErrorReply::fixed("ERR DISCARD without MULTI"));
    }
    context.session.transaction = Default::default();
    context.reply.ok();
    Ok(Completion::Done)
}

pub(super) fn unwatch(context: &mut CommandContext<'_>, _args: Args<'_>) -> CommandResult {
    (context.session.transaction.watched, context.session.transaction.watched_bytes) = Default::default();
    context.reply.ok();
    Ok(Completion::Done)
}

pub(super) fn watch(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    if context.session.transaction.is_open() {
        return Err(ErrorReply::fixed("ERR WATCH inside MULTI is not allowed"));
    }
    if context.has_node_requests() {
        return Ok(Completion::RunAgain);
    }
    check_atomic(context, "WATCH", WITHOUT)?;
    context.flush_writes();
    let keys = args.from(1);
    if let Some(keyspace) = Linearizable::of(context) {
        return keyspace.run(context, keys.iter(), false, |context, attempt| {
            if attempt.is_confirmed() {
                add_watches(context, keys, |key| Ok(Watched::Linearizable(attempt.dot_of(key))))?;
            }
            Ok((Workspace::default(), b"+OK\r\n".to_vec()))
        });
    }
    let served = context.keyspace()?;
    add_watches(context, keys, |key| match served {
        ServedKeyspace::Plain(keyspace) => Ok(Watched::Plain(crate::database::Watch::new(keyspace, key)?)),
        ServedKeyspace::Replicated(replicated) => {
            let keyspace = replicated.id();
            let seen = keyspace.map(|id| replicated.node.store().see(id, key, now_ms())).transpose()?;
            let was_there = seen.as_ref().is_some_and(|seen| seen.value.is_some());
            let version = seen.map(|seen| seen.version).unwrap_or_default();
            Ok(Watched::Replicated { keyspace, version, was_there })
        }
    })?;
    context.reply.ok();
    Ok(Completion::Done)
}

/// Watches the keys that are not watched yet.
fn add_watches(
    context: &mut CommandContext<'_>,
    keys: Args<'_>,
    watch: impl Fn(&[u8]) -> Result<Watched, ErrorReply>,
) -> Result<(), ErrorReply> {
    let (limit, transaction) = (context.server.limits.request, &mut context.session.transaction);
    for key in keys.iter() {
        let watched_key = (context.session.database, key.to_vec());
        if transaction.watched.contains_key(&watched_key) {
            continue;
        }
        if transaction.bytes() + key.len() > limit {
            return Err(ErrorReply::new(format!(
                "ERR the keys that are watched take more than the {limit} bytes that max-request-bytes allows; UNWATCH some"
            )));
        }
        transaction.watched.insert(watched_key, watch(key)?);
        // 128 bytes are about what the map needs for an entry.
        transaction.watched_bytes += key.len() + 128;
    }
    Ok(())
}

/// Why `EXEC` did not run the commands.
enum ExecError {
    /// A watched key was written.
    WatchedKeyChanged,
    Rejected(ErrorReply),
}

impl From<esker::Error> for ExecError {
    fn from(error: esker::Error) -> ExecError {
        ExecError::Rejected(error.into())
    }
}

impl From<StoreFailure> for ExecError {
    fn from(failure: StoreFailure) -> ExecError {
        ExecError::Rejected(failure.into())
    }
}

pub(super) fn exec(context: &mut CommandContext<'_>, _args: Args<'_>) -> CommandResult {
    let Some(queue) = &context.session.transaction.queue else {
        return Err(ErrorReply::fixed("ERR EXEC without MULTI"));
    };
    if queue.aborted.is_some() {
        context.session.transaction = Default::default();
        return Err(ABORTED);
    }
    if context.has_node_requests() {
        return Ok(Completion::RunAgain);
    }
    context.flush_writes();
    if let Some(keyspace) = Linearizable::of(context) {
        return exec_linearizable(context, keyspace);
    }
    let target = context.keyspace()?;
    if let ServedKeyspace::Replicated(keyspace) = target
        && keyspace.single_copy().is_none()
    {
        if context.database()?.is_absent() {
            return Ok(absent_database::create(context));
        }
        if keyspace.is_unsealed_alone() {
            return Ok(run_after_seal(keyspace));
        }
    }
    let transaction = std::mem::take(&mut context.session.transaction);
    let queue = transaction.queue.unwrap_or_default();
    let watched: Vec<(Vec<u8>, Watched)> =
        transaction.watched.into_iter().map(|((_, key), watched)| (key, watched)).collect();
    let mut answers = Vec::new();
    let mut run = || match target {
        ServedKeyspace::Plain(keyspace) => {
            exec_plain(context, keyspace, &queue.commands, &watched, &mut answers)
        }
        ServedKeyspace::Replicated(keyspace) => match keyspace.single_copy() {
            Some(id) => exec_replicated(context, keyspace, id, &queue.commands, &watched, &mut answers),
            None => Err(ExecError::Rejected(ABORTED)),
        },
    };
    let done = if queue.bytes > BLOCKING_BYTES { tokio::task::block_in_place(run) } else { run() };
    match done {
        Ok(commit) => context.reply_after_commit(commit, |reply| reply.encoded(&answers)),
        Err(ExecError::WatchedKeyChanged) => context.reply.null_array(),
        Err(ExecError::Rejected(error)) => return Err(error),
    }
    Ok(Completion::Done)
}

/// The keys of the commands and the watched keys, without duplicates.
fn keys<'a>(commands: &'a [Queued], watched: &'a [(Vec<u8>, Watched)]) -> Vec<&'a [u8]> {
    let named = commands.iter().flat_map(|queued| queued.command.keys_of(queued.args.args()));
    let keys: BTreeSet<&[u8]> = named.chain(watched.iter().map(|(key, _)| key.as_slice())).collect();
    keys.into_iter().collect()
}

fn exec_plain(
    context: &mut CommandContext<'_>,
    keyspace: &Arc<PlainKeyspace>,
    commands: &[Queued],
    watched: &[(Vec<u8>, Watched)],
    answers: &mut Vec<u8>,
) -> Result<Option<Commit>, ExecError> {
    let keys = keys(commands, watched);
    keyspace.modify_many(keys.iter().copied(), |stored_values: &[Option<StoredValue>]| {
        let mut workspace = Workspace::of(keys.iter().copied().zip(stored_values.iter().cloned()));
        let is_broken = |(key, watched): &(Vec<u8>, Watched)| match watched {
            Watched::Plain(watch) => !watch.is_in(keyspace) || watch.is_broken(workspace.get(key).is_some()),
            Watched::Replicated { .. } | Watched::Linearizable(_) => true,
        };
        if watched.iter().any(is_broken) {
            return Err(ExecError::WatchedKeyChanged);
        }
        run(context, commands, &mut workspace, answers).map_err(ExecError::Rejected)?;
        Ok(keys.iter().map(|key| workspace.outcome(key)).collect())
    })
}

fn exec_replicated(
    context: &mut CommandContext<'_>,
    keyspace: &ReplicatedKeyspace,
    id: KeyspaceId,
    commands: &[Queued],
    watched: &[(Vec<u8>, Watched)],
    answers: &mut Vec<u8>,
) -> Result<Option<Commit>, ExecError> {
    let keys = keys(commands, watched);
    let ((), commit) = keyspace.update_all_here(id, &keys, |seen: &[Seen]| {
        let stored =
            |seen: &Seen| seen.value.clone().map(|(value, expires_at)| StoredValue { value, expires_at });
        let mut workspace = Workspace::of(keys.iter().copied().zip(seen.iter().map(stored)));
        let is_broken = |(key, watched): &(Vec<u8>, Watched)| match watched {
            Watched::Replicated { keyspace, version, was_there } => {
                let now = keys.binary_search(&key.as_slice()).ok().and_then(|at| seen.get(at));
                keyspace.is_some_and(|keyspace| keyspace != id)
                    || now.is_none_or(|now| now.version != *version || *was_there && now.value.is_none())
            }
            Watched::Plain(_) | Watched::Linearizable(_) => true,
        };
        if watched.iter().any(is_broken) {
            return Err(ExecError::WatchedKeyChanged);
        }
        run(context, commands, &mut workspace, answers).map_err(ExecError::Rejected)?;
        Ok((keys.iter().map(|key| update_of_outcome(workspace.outcome(key))).collect(), ()))
    })?;
    Ok(commit)
}

fn exec_linearizable(context: &mut CommandContext<'_>, keyspace: Linearizable) -> CommandResult {
    let transaction = std::mem::take(&mut context.session.transaction);
    let commands = transaction.queue.as_ref().map_or(&[][..], |queue| &queue.commands);
    let named = commands.iter().flat_map(|queued| queued.command.keys_of(queued.args.args()));
    let keys = named.chain(transaction.watched.keys().map(|(_, key)| key.as_slice()));
    let completion = keyspace.run(context, keys, true, |context, attempt| {
let (mut workspace, mut answers) = (attempt.workspace(), Vec::new());
let mut watches = transaction.watched.iter();
match watches.all(|((_, key), watched)| matches!(watched, Watched::Linearizable(dot) if *dot == attempt.dot_of(key))) {
true => run(context, commands, &mut workspace, &mut answers)?,
false => Reply::new(&mut answers, context.session.resp3).null_array(), }
Ok((workspace, answers)) })?;
    if !matches!(completion, Completion::Done) {
        // Put the transaction back, because `EXEC` may run again.
        context.session.transaction = transaction;
    }
    Ok(completion)
}

/// Refuses a transaction whose replies or writes are too large. Nothing has been written at this point.
fn check_size(server: &Server, workspace: &Workspace, answers: &[u8]) -> Result<(), ErrorReply> {
    let (sent, written) = (server.config.client_output_limit, server.served_db().max_batch_bytes());
    let what = if answers.len() as u64 > sent {
        format!("its answers take more than the {sent} bytes that client-output-limit allows")
    } else if workspace.changed_bytes() > written {
        format!("it writes more than the {written} bytes that {}", server.config.batch_limit_source())
    } else {
        return Ok(());
    };
    Err(ErrorReply::new(format!("ERR nothing of the transaction was done: {what}; split it into several")))
}

/// Runs the commands on the workspace. As in Redis, an error is the reply to its command, and the other commands still run.
fn run(
    context: &mut CommandContext<'_>,
    commands: &[Queued],
    workspace: &mut Workspace,
    answers: &mut Vec<u8>,
) -> Result<(), ErrorReply> {
    Reply::new(answers, context.session.resp3).array(commands.len());
    let (mut writes, mut node_requests) = (PipelineWrites::default(), NodeRequests::default());
    for Queued { command, args } in commands {
        let before = answers.len();
        let resp3 = context.session.resp3;
        let result = (command.run)(
            &mut CommandContext {
                server: context.server,
                session: &mut *context.session,
                reply: Reply::new(answers, resp3),
                writes: &mut writes,
                node_requests: &mut node_requests,
                command,
                keeps_ttl: false,
                workspace: Some(&mut *workspace),
            },
            args.args(),
        );
        let error = match result {
            Ok(Completion::Done) => None,
            Ok(_) => Some(ErrorReply::fixed("ERR Command not allowed inside a transaction")),
            Err(error) => Some(error),
        };
        if let Some(index) = super::find(command.name.as_bytes()) {
            context.server.metrics.commands.count(index, 1, u64::from(error.is_some()));
        }
        if let Some(error) = error {
            answers.truncate(before);
            Reply::new(answers, resp3).error(error.text());
        }
        check_size(context.server, workspace, answers)?;
    }
    Ok(())
}
