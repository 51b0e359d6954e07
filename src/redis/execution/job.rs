//! [`Job`]: a transaction, a script or a command on collections, and how it becomes atomic.
//!
//! A transaction on strings names all its keys and is quick, so it runs while they are locked. A script may use any key and may
//! take long, and collections need pages. So such a job runs without those locks, and reads keys as it needs them. Afterwards it
//! locks them. If they still hold the values that it read, it writes its changes in one batch. Otherwise it runs again. On several
//! nodes, all jobs run in [attempts](mod@super::transact), which do the same.
//!
//! Until then a run has no effect, so it can be given up at any point:
//!
//! - The first run is *quick*: it uses the thread of the connection, and gets little time and memory.
//! - If that is not enough, a *long* run follows on a thread of its own, while the connection waits. At `script-time-limit` the
//!   connection stops waiting, even if the interpreter is in a step that cannot be interrupted.
//! - A job that other clients' writes have made run again takes a [reservation](super::reservations) on its keys.

use super::command::Flag;
use super::commit::{Terms, check_all_watches, check_watches, write};
use super::context::{CommandContext, CommandResult, Completion};
use super::host::Host;
use super::multi::{ABORTED, Queued, WatchedKeys};
use super::redis::{Options, Redis};
use super::reservations::{Reservation, ReservedKeys};
use super::run::{Ran, Run};
use super::session::{Outcome, Resume, Session};
use super::transact::{Purpose, Unwritten, conclude, sorted, transact};
use super::workspace::{Storage, Workspace};
use crate::args::Args;
use crate::collection::PAGE_MISSING;
use crate::error_reply::ErrorReply;
use crate::keyspace::{KeyAccess, Keyspace, Reach};
use crate::reply::Reply;
use crate::scripts::{Limits, MAX_MEMORY, QUICK_TIME, Stopped};
use esker::Commit;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A transaction with more bytes of commands than this runs in `block_in_place`, so that it does not delay the thread's other
/// tasks. If no thread is free for that, it runs like a small one.
const BLOCKING_BYTES: usize = 64 << 10;

/// How often a connection that waits for a long run looks for a reason to stop it.
const POLL: Duration = Duration::from_millis(10);

/// A job fails after this many long runs. It needs more than two only if it uses other keys each time, or if the writers ignore
/// its reservation.
const MOST_RUNS: usize = 8;

/// The commands of a transaction, or a single command.
#[derive(Clone)]
pub(crate) struct Job {
    commands: Arc<Vec<Queued>>,
    is_transaction: bool,
}

impl Job {
    pub(crate) fn transaction(commands: Arc<Vec<Queued>>) -> Job {
        Job { commands, is_transaction: true }
    }

    /// A job of the current command.
    pub(crate) fn single(context: &CommandContext<'_>, args: Args<'_>) -> Job {
        let command = Queued { command: context.command, args: args.keep() };
        Job { commands: Arc::new(vec![command]), is_transaction: false }
    }

    fn has(&self, flag: Flag) -> bool {
        self.commands.iter().any(|queued| queued.command.has(flag))
    }

    fn has_scripts(&self) -> bool {
        self.has(Flag::Scripting)
    }

    /// The keys that the commands name, and the watched keys.
    fn keys<'a>(&'a self, watched: &'a WatchedKeys) -> impl Iterator<Item = &'a [u8]> {
        let named = self.commands.iter().flat_map(|queued| queued.command.keys_of(queued.args.args()));
        named.chain(watched.keys().map(|(_, key)| key.as_slice()))
    }

    /// Runs the job atomically, and replies. Takes the watches out of `watched` unless the command may have to run again.
    pub(crate) fn run(&self, context: &mut CommandContext<'_>, watched: &mut WatchedKeys) -> CommandResult {
        if context.must_wait() {
            return Ok(Completion::RunAgain);
        }
        // A pipeline of many quick scripts must not keep the thread either.
        if context.session.script_time >= QUICK_TIME && matches!(context.session.resume, Resume::Again) {
            context.session.script_time = Duration::ZERO;
            return Ok(Completion::Pending(Box::pin(async {
                tokio::task::yield_now().await;
                Ok(Resume::Again)
            })));
        }
        if !self.is_transaction && !context.command.has(Flag::Eval) {
            // `SCRIPT LOAD` uses no key, so any keyspace will do.
            return match context.keyspace.reach() {
                Reach::Remote(_) if !self.has_scripts() => self.run_in_transaction(context, watched),
                _ => self.run_unlocked(context, watched),
            };
        }
        self.commands.iter().for_each(|queued| context.will_read(queued.command, queued.args.args()));
        context.access = KeyAccess::Atomic;
        let (keyspace, database) = (context.keyspace, context.session.database);
        let possible = keyspace.check_atomic(context.command.name, "use a plain keyspace or a single node");
        possible.map_err(|error| if self.is_transaction { ABORTED } else { error })?;
        if let Some(preparation) = keyspace.preparation()
            && self.is_transaction
        {
            return Ok(context.after(preparation));
        }
        if let Reach::Remote(_) = keyspace.reach() {
            return self.run_in_transaction(context, watched);
        }
        if watched.keys().any(|(number, _)| *number != database) {
            // No lock covers two keyspaces, but a reservation does.
            let keys = self.keys(watched).collect();
            return Ok(LongJob::of(self, context).complete(std::mem::take(watched), Some(keys)));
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
            // Locks do not stop an expiry or an eviction. With the reads first, one that the commands would see breaks the watch.
            let workspace = Workspace::of(&keys, transaction)?;
            check_watches(transaction, watched, database)?;
            let Some(mut ran) = self.run_quick(context, workspace, &self.quick_limits(context))? else {
                let (mut long, workspace) = (LongJob::of(self, context), Workspace::of(&keys, transaction)?);
                return Err(Unwritten::Long(Box::pin(async move { long.run(workspace).await })));
            };
            ran.workspace.write_with_pages(
                Storage { redis: context.redis, keyspace: context.keyspace },
                transaction,
            )?;
            context.reply.encoded(&ran.outcome.reply);
            context.session.effects = ran.outcome.effects;
            Ok(())
        })
    }

    /// Makes quick runs until one can be written. If their time is not enough, continues with long runs.
    fn run_unlocked(&self, context: &mut CommandContext<'_>, watched: &mut WatchedKeys) -> CommandResult {
        let (start, database) = (context.reply.len(), context.session.database);
        // Some commands, such as `SCRIPT FLUSH`, have effects outside the workspace.
        if let Err(unwritten) = check_all_watches(context.host, watched) {
            return conclude(context, start, Err(unwritten));
        }
        let (limits, mut contended, redis) = (self.quick_limits(context), None, context.redis);
        for runs in 0.. {
            // Only a script has a limit on its time, and a script does not know its keys. A read needs no lock unless it has lost.
            let is_locked = !self.has_scripts() && (context.access.writes() || runs > 0);
            if is_locked && runs == MOST_RUNS {
                break;
            }
            let _held = match is_locked.then(|| redis.headers.lock(self.keys(watched))).transpose() {
                Ok(held) => held,
                Err(paused) => return conclude(context, start, Err(Unwritten::Paused(paused))),
            };
            let Some(Ran { mut workspace, outcome }) =
                self.run_quick(context, Workspace::default(), &limits)?
            else {
                break;
            };
            if let Some(wait) = context.wait_for_reservations(workspace.keys()) {
                return Ok(wait);
            }
            let terms = Terms { watched, database, reservation: &Reservation::default(), is_locked };
            match write(Storage { redis, keyspace: context.keyspace }, &mut workspace, terms) {
                Err(Unwritten::Changed) => contended = Some(workspace.keys().collect()),
                Ok(commit) => {
                    context.reply.encoded(&outcome.reply);
                    context.session.effects = outcome.effects;
                    return conclude(context, start, Ok(commit));
                }
                unwritten => return conclude(context, start, unwritten),
            }
        }
        Ok(LongJob::of(self, context).complete(std::mem::take(watched), contended))
    }

    /// The limits on the thread of the connection. A job without scripts needs none on its time.
    fn quick_limits(&self, context: &CommandContext<'_>) -> Limits {
        (if self.has_scripts() { Limits::quick } else { Limits::none })(
            context.redis.options.client_output_limit,
        )
    }

    /// Runs the job on the thread of the connection. Returns `None` if it needs a long run.
    fn run_quick(
        &self,
        context: &mut CommandContext<'_>,
        workspace: Workspace,
        limits: &Limits,
    ) -> Result<Option<Ran>, ErrorReply> {
        let began = self.has_scripts().then(Instant::now);
        let CommandContext { redis, host, keyspace, session, .. } = context;
        let ran =
            self.run_once(Run { redis, host: *host, keyspace, session, limits, workspace, read_bytes: 0 });
        session.script_time += began.map_or(Duration::ZERO, |began| began.elapsed());
        match ran {
            Ok(ran) => Ok(Some(ran)),
            Err(Stopped::Time | Stopped::Memory) => Ok(None),
            Err(stopped) => Err(self.why(&redis.options, stopped)),
        }
    }

    /// Runs the commands once. Their effects count only if the run is written, so they leave the session.
    fn run_once(&self, mut run: Run<'_>) -> Result<Ran, Stopped> {
        let reply = match self.commands.first().filter(|_| !self.is_transaction) {
            Some(Queued { command, args }) => {
                let mut reply = Vec::new();
                let result = run.command(command, args.args(), &mut reply);
                result.and_then(|result| result.map_err(Stopped::Failed)).map(|()| reply)
            }
            None => run.transaction(&self.commands),
        };
        // The commit finds out whether another run will find the page.
        let reply = if matches!(&reply, Err(Stopped::Failed(error)) if *error == PAGE_MISSING) {
            Ok(Vec::new())
        } else {
            reply
        };
        let effects = std::mem::take(&mut run.session.effects);
        if matches!(reply, Err(Stopped::Failed(_))) && !self.is_transaction && !self.has_scripts() {
            // Redis counts a key of the wrong type as a hit.
            run.session.effects.lookups = effects.lookups;
        }
        Ok(Ran { workspace: run.workspace, outcome: Outcome { reply: reply?, effects, commit: None } })
    }

    fn undone(&self, why: &str) -> ErrorReply {
        let single = if self.has_scripts() { "script" } else { "command" };
        let what = if self.is_transaction { "transaction" } else { single };
        ErrorReply::new(format!("ERR nothing of the {what} was done: {why}"))
    }

    /// The error for a run that was stopped.
    fn why(&self, options: &Options, stopped: Stopped) -> ErrorReply {
        let (answers, advice) = if self.is_transaction {
            ("answers take", "; split it into several")
        } else {
            ("answer takes", "")
        };
        self.undone(&match stopped {
            Stopped::Failed(error) if !self.is_transaction => return error,
            Stopped::Failed(error) => error.text().trim_start_matches("ERR ").to_owned(),
            Stopped::Time => {
                format!(
                    "it took longer than the {} ms that script-time-limit allows",
                    options.script_time_limit.as_millis()
                )
            }
            Stopped::Memory => format!("it needs more than {} MiB of memory", MAX_MEMORY >> 20),
            Stopped::LongReply => format!(
                "its {answers} more than the {} bytes that client-output-limit allows{advice}",
                options.client_output_limit
            ),
            Stopped::LargeBatch { has_read } => format!(
                "it {} more than the {} bytes that {}{advice}",
                if has_read { "reads and writes" } else { "writes" },
                options.max_batch_bytes,
                options.batch_limit_source
            ),
        })
    }
}

/// A job with what it needs to run away from its connection.
struct LongJob {
    job: Job,
    redis: Arc<Redis>,
    host: Box<dyn Host>,
    keyspace: Arc<dyn Keyspace>,
    database: usize,
    resp3: bool,
    is_tracking: bool,
}

impl LongJob {
    fn of(job: &Job, context: &CommandContext<'_>) -> LongJob {
        let (redis, host, keyspace) = (context.redis.clone(), context.host.fork(), context.keyspace.clone());
        let Session { database, resp3, is_tracking, .. } = *context.session;
        LongJob { job: job.clone(), redis, host, keyspace, database, resp3, is_tracking }
    }

    /// Completes the command with long runs. `contended` has the keys on which the job first takes a reservation.
    fn complete(mut self, watched: WatchedKeys, contended: Option<ReservedKeys>) -> Completion {
        Completion::Pending(Box::pin(async move {
            let mut outcome = Outcome::default();
            match self.write(&watched, contended).await {
                Ok(written) => outcome = written,
                Err(Unwritten::WatchBroken) => Reply::new(&mut outcome.reply, self.resp3).null_array(),
                Err(Unwritten::Unprepared(preparation)) => return preparation.await.map(|()| Resume::Again),
                Err(Unwritten::Failed(error)) => return Err(error),
                Err(_) => {
                    return Err(self
                        .job
                        .undone("other clients kept writing the keys that it uses; try again"));
                }
            }
            Ok(Resume::Finished(Box::new(outcome)))
        }))
    }

    /// Makes long runs until one can be written.
    async fn write(
        &mut self,
        watched: &WatchedKeys,
        mut contended: Option<ReservedKeys>,
    ) -> Result<Outcome, Unwritten> {
        let (mut keys, mut reservation) = (ReservedKeys::default(), None);
        for _ in 0..MOST_RUNS {
            if contended.take().is_some_and(|contended| keys.add(contended)) {
                // Two jobs could wait for each other if they kept their reservations while they wait for more keys.
                drop(reservation.take());
                reservation = Some(self.redis.reservations.clone().take(keys.clone()).await);
            }
            check_all_watches(&*self.host, watched)?;
            let Ran { mut workspace, outcome } = self.run(Workspace::default()).await?;
            let used: ReservedKeys = workspace.keys().collect();
            let held = match reservation.take() {
                Some(reservation) => reservation,
                None => self.redis.reservations.clone().pass(used.clone()).await,
            };
            let terms = Terms { watched, database: self.database, reservation: &held, is_locked: false };
            match self.commit(&mut workspace, terms).await {
                Err(Unwritten::Changed) => (contended, reservation) = (Some(used), Some(held)),
                written => return Ok(Outcome { commit: written?, ..outcome }),
            }
        }
        Err(Unwritten::Changed)
    }

    /// Writes the result of a long run. It waits for the end of a pause, so that the run is not wasted.
    async fn commit(
        &mut self,
        workspace: &mut Workspace,
        terms: Terms<'_>,
    ) -> Result<Option<Commit>, Unwritten> {
        loop {
            let permit = self.redis.local_writes.take().await;
            let written = tokio::task::block_in_place(|| {
                check_all_watches(&*self.host, terms.watched)?;
                write(Storage { redis: &self.redis, keyspace: &self.keyspace }, workspace, terms)
            });
            drop(permit);
            match written {
                Err(Unwritten::Paused(paused)) => paused.wait().await,
                written => return written,
            }
        }
    }

    /// Runs the job once on a thread of its own. The run is stopped when the future ends or is dropped.
    async fn run(&mut self, workspace: Workspace) -> Result<Ran, ErrorReply> {
        let Redis { options, scripts, .. } = &*self.redis;
        let kills = scripts.kills();
        let running = scripts.begin_long(options.script_time_limit).await?;
        let deadline = Instant::now() + options.script_time_limit;
        let (limits, _wanted) = Limits::long(options.client_output_limit);
        let (job, redis, mut host, keyspace) =
            (self.job.clone(), self.redis.clone(), self.host.fork(), self.keyspace.clone());
        let mut session = Session {
            database: self.database,
            resp3: self.resp3,
            is_tracking: self.is_tracking,
            ..Session::default()
        };
        let mut run = tokio::task::spawn_blocking(move || {
            let (_running, redis, keyspace, session) = (running, &redis, &keyspace, &mut session);
            job.run_once(Run {
                redis,
                host: &mut *host,
                keyspace,
                session,
                limits: &limits,
                workspace,
                read_bytes: 0,
            })
        });
        loop {
            match tokio::time::timeout(POLL, &mut run).await {
                Ok(Ok(ran)) => return ran.map_err(|stopped| self.job.why(options, stopped)),
                Ok(Err(_)) => return Err(ErrorReply::PANICKED),
                Err(_) if scripts.kills() != kills || self.host.is_stopping() => {
                    return Err(self.job.undone("Script killed by user with SCRIPT KILL."));
                }
                Err(_) if Instant::now() >= deadline => return Err(self.job.why(options, Stopped::Time)),
                Err(_) => {}
            }
        }
    }
}
