//! Chooses how a [`Job`] becomes atomic, and makes one run of it.
//!
//! A transaction on strings names all its keys and is quick, so it runs while they are locked. A script may
//! use any key and may take long, and collections need pages. So such a job runs without those locks, and
//! reads keys as it needs them. Afterwards it locks them. If they still hold the values that it read, it
//! writes its changes in one batch. Otherwise it runs again. On several nodes, all jobs run in
//! [attempts](mod@crate::execution::transact), which do the same.
//!
//! Until then a run has no effect, so it can be given up at any point:
//!
//! - The first run is *quick*: it uses the thread of the connection, and gets little time and memory.
//! - If that is not enough, a *long* run follows on a thread of its own, while the connection waits. At
//!   `script-time-limit` the connection stops waiting, even if the interpreter is in a step that cannot be
//!   interrupted.
//! - A job that other clients' writes have made [run again](crate::execution::retry) takes a reservation on
//!   its keys.

use super::commands::Job;
use super::long::LongJob;
use super::run::Run;
use crate::error_reply::ErrorReply;
use crate::execution::command::{ABORTED, CommandContext, CommandResult, Completion, Flag, Resume};
use crate::execution::retry::{KEPT_LOSING, Stage, after_others};
use crate::execution::storage::{
    Purpose, Terms, Unwritten, WatchedKeys, Workspace, check_all_watches, check_watches, sorted, write,
};
use crate::execution::transact::{Ran, conclude, transact};
use crate::execution::waits::Reservation;
use crate::keyspace::{KeyAccess, Reach, Transaction};
use crate::scripts::{Limits, QUICK_TIME, Stopped};
use std::time::{Duration, Instant};

/// A transaction with more bytes of commands than this runs in `block_in_place`, so that it does not delay
/// the thread's other tasks. If no thread is free for that, it runs like a small one.
const BLOCKING_BYTES: usize = 64 << 10;

impl Job {
    /// Runs the job atomically, and replies.
    pub(crate) fn run(&self, context: &mut CommandContext<'_>, watched: &WatchedKeys) -> CommandResult {
        if context.must_wait() {
            return Ok(Completion::RunAgain);
        }
        // A pipeline of many quick scripts must not keep the thread either.
        if context.session.script_time >= QUICK_TIME && matches!(context.session.resume, Resume::Again) {
            context.session.script_time = Duration::ZERO;
            return Ok(after_others());
        }
        context.note_access();
        let is_compound = self.is_transaction || context.command.has(Flag::Eval);
        if is_compound && let Some(wait) = self.prepare_compound(context)? {
            return Ok(wait);
        }
        // `SCRIPT LOAD` uses no key, so any keyspace will do.
        let uses_keys = is_compound || !self.has_scripts();
        if uses_keys && matches!(context.keyspace.reach(), Reach::Remote(_)) {
            self.run_in_transaction(context, watched)
        } else if self.is_transaction {
            self.run_local_transaction(context, watched)
        } else {
            self.run_unlocked(context, watched)
        }
    }

    /// Checks that the keyspace can run several commands atomically. Returns what the job must wait for
    /// first.
    fn prepare_compound(&self, context: &mut CommandContext<'_>) -> Result<Option<Completion>, ErrorReply> {
        self.commands.iter().for_each(|queued| context.will_read(queued.command, queued.args.args()));
        context.access = KeyAccess::Atomic;
        context.note_access();
        let possible =
            context.keyspace.check_atomic(context.command.name, "use a plain keyspace or a single node");
        possible.map_err(|error| if self.is_transaction { ABORTED } else { error })?;
        let preparation = context.keyspace.preparation().filter(|_| self.is_transaction);
        Ok(preparation.map(|preparation| context.after(preparation)))
    }

    fn run_local_transaction(
        &self,
        context: &mut CommandContext<'_>,
        watched: &WatchedKeys,
    ) -> CommandResult {
        if watched.keys().any(|(number, _)| *number != context.session.database) {
            // No lock covers two keyspaces, but a reservation does.
            return match &context.session.resume {
                Resume::WithTurn(reservation) if reservation.is_taken() => {
                    self.run_unlocked(context, watched)
                }
                _ => Ok(context.reserve(self.keys(watched).collect())),
            };
        }
        if self.has_scripts() {
            return self.run_unlocked(context, watched);
        }
        if let Some(wait) = context.wait_for_reservations(self.keys(watched)) {
            return Ok(wait);
        }
        let bytes: usize = self.commands.iter().map(|queued| queued.args.cost()).sum();
        let permit = if bytes > BLOCKING_BYTES { context.redis.local_writes.try_take() } else { None };
        let mut run = || {
            if self.has(Flag::Collection) {
                self.run_unlocked(context, watched)
            } else {
                self.run_in_transaction(context, watched)
            }
        };
        if permit.is_some() { tokio::task::block_in_place(run) } else { run() }
    }

    /// Runs the job inside a transaction on the keys that it names.
    fn run_in_transaction(&self, context: &mut CommandContext<'_>, watched: &WatchedKeys) -> CommandResult {
        let (keys, database) = (sorted(self.keys(watched)), context.session.database);
        transact(context, &keys, Purpose::Watching, &mut |context, transaction| {
            if watched.keys().any(|(number, _)| *number != database) {
                return Err(Unwritten::WatchBroken);
            }
            // Locks do not stop an expiry or an eviction. With the reads first, one that the commands would
            // see breaks the watch.
            let workspace = workspace_of(context, &keys, transaction)?;
            check_watches(transaction, watched, database)?;
            let Some(mut ran) = self.run_quick(context, workspace)? else {
                let (mut long, workspace) =
                    (LongJob::of(self, context), workspace_of(context, &keys, transaction)?);
                return Ok(Some(Box::pin(async move { long.run(workspace).await })));
            };
            ran.workspace.write_with_pages(context.storage(), transaction)?;
            context.reply.encoded(&ran.outcome.reply);
            context.session.effects = ran.outcome.effects;
            Ok(None)
        })
    }

    /// Makes one run without the keyspace's locks, and writes it if its keys are unchanged.
    fn run_unlocked(&self, context: &mut CommandContext<'_>, watched: &WatchedKeys) -> CommandResult {
        // Some commands, such as `SCRIPT FLUSH`, have effects outside the workspace.
        if let Err(unwritten) = check_all_watches(watched, |number| context.host.keyspace(number)) {
            return conclude(context, context.reply.len(), Err(unwritten));
        }
        let stage = context.begin_run();
        match stage {
            Stage::First | Stage::Repeated => {
                if let Some(completion) = self.write_quick(context, watched, stage)? {
                    return Ok(completion);
                }
                context.skip_quick_runs();
            }
            Stage::Long => {}
            Stage::GivenUp => return Err(self.undone(KEPT_LOSING)),
        }
        Ok(LongJob::of(self, context).complete(watched.clone(), context.take_reservation()))
    }

    /// Makes a quick run, and writes it. Returns `None` if the job needs a long run.
    fn write_quick(
        &self,
        context: &mut CommandContext<'_>,
        watched: &WatchedKeys,
        stage: Stage,
    ) -> Result<Option<Completion>, ErrorReply> {
        let (start, database, storage) = (context.reply.len(), context.session.database, context.storage());
        // Only a script has a limit on its time, and a script does not know its keys. A read needs no lock
        // unless it has lost.
        let is_locked = !self.has_scripts() && (context.access.writes() || stage != Stage::First);
        let _held = match is_locked.then(|| storage.collections.headers.lock(self.keys(watched))).transpose()
        {
            Ok(held) => held,
            Err(paused) => return conclude(context, start, Err(Unwritten::Paused(paused))).map(Some),
        };
        let Some(Ran { mut workspace, outcome }) = self.run_quick(context, Workspace::default())? else {
            return Ok(None);
        };
        if let Some(wait) = context.wait_for_reservations(workspace.keys()) {
            return Ok(Some(wait));
        }
        let terms = Terms { watched, database, reservation: &Reservation::default(), is_locked };
        let written = write(storage, &mut workspace, terms);
        match written {
            Err(Unwritten::Changed) => return Ok(Some(context.retry(workspace.keys().collect()))),
            Err(_) => {}
            Ok(_) => {
                context.reply.encoded(&outcome.reply);
                context.session.effects = outcome.effects;
            }
        }
        conclude(context, start, written).map(Some)
    }

    /// Runs the job on the thread of the connection. Returns `None` if it needs a long run.
    fn run_quick(
        &self,
        context: &mut CommandContext<'_>,
        workspace: Workspace,
    ) -> Result<Option<Ran>, ErrorReply> {
        let CommandContext { redis, host, keyspace, session, .. } = context;
        let reply_bytes = redis.options.client_output_limit;
        // A job without scripts needs no limit on its time.
        let limits = &if self.has_scripts() { Limits::quick(reply_bytes) } else { Limits::none(reply_bytes) };
        let began = self.has_scripts().then(Instant::now);
        let ran =
            self.run_once(Run { redis, host: *host, keyspace, session, limits, workspace, read_bytes: 0 });
        session.script_time += began.map_or(Duration::ZERO, |began| began.elapsed());
        match ran {
            Ok(ran) => Ok(Some(ran)),
            Err(Stopped::Time | Stopped::Memory) => Ok(None),
            Err(stopped) => Err(self.why(&redis.options, stopped)),
        }
    }
}

/// A workspace with what `keys` hold in `transaction`.
fn workspace_of(
    context: &mut CommandContext<'_>,
    keys: &[&[u8]],
    transaction: &mut dyn Transaction,
) -> Result<Workspace, ErrorReply> {
    let mut workspace = Workspace::of(keys, transaction)?;
    if context.keyspace.is_shared() {
        workspace.drafts = Some(context.session.runs.drafts.get_or_insert_default().clone());
    }
    Ok(workspace)
}
