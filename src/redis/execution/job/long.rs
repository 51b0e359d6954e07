//! [`LongJob`]: runs a job on a thread of its own, while the connection waits.

use super::commands::Job;
use super::run::Run;
use crate::error_reply::ErrorReply;
use crate::execution::command::{CommandContext, Completion, Host, Outcome, Redis, Resume, Session};
use crate::execution::retry::with_reservation;
use crate::execution::storage::{Terms, Unwritten, WatchedKeys, Workspace, check_all_watches, write};
use crate::execution::transact::Ran;
use crate::execution::waits::{Reservation, ReservedKeys};
use crate::keyspace::Keyspace;
use crate::reply::Reply;
use crate::scripts::{Limits, Stopped};
use esker::Commit;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How often a connection that waits for a long run looks for a reason to stop it.
const POLL: Duration = Duration::from_millis(10);

/// A job with what it needs to run away from its connection.
pub(super) struct LongJob {
    job: Job,
    redis: Arc<Redis>,
    host: Box<dyn Host>,
    keyspace: Arc<dyn Keyspace>,
    database: usize,
    resp3: bool,
    is_tracking: bool,
}

impl LongJob {
    pub(super) fn of(job: &Job, context: &CommandContext<'_>) -> LongJob {
        let (redis, host, keyspace) = (context.redis.clone(), context.host.fork(), context.keyspace.clone());
        let Session { database, resp3, is_tracking, .. } = *context.session;
        LongJob { job: job.clone(), redis, host, keyspace, database, resp3, is_tracking }
    }

    /// Makes one long run on a local keyspace, and writes it. `held` is empty unless an earlier run has lost.
    pub(super) fn complete(mut self, watched: WatchedKeys, mut held: Reservation) -> Completion {
        Completion::Pending(Box::pin(async move {
            let Ran { mut workspace, mut outcome } = self.run(Workspace::default()).await?;
            let used: ReservedKeys = workspace.keys().collect();
            let reservations = self.redis.reservations.clone();
            if !held.is_taken() {
                held = reservations.clone().pass(used.clone()).await;
            }
            let terms =
                Terms { watched: &watched, database: self.database, reservation: &held, is_locked: false };
            match self.commit(&mut workspace, terms).await {
                // The client may leave before it gets the outcome.
                Ok(commit) => outcome.commit = commit.inspect(Commit::begin),
                Err(Unwritten::WatchBroken) => {
                    outcome = Outcome::default();
                    Reply::new(&mut outcome.reply, self.resp3).null_array();
                }
                Err(Unwritten::Changed | Unwritten::Paused(_)) => {
                    return Ok(with_reservation(reservations, held, used).await);
                }
                Err(Unwritten::Unprepared(preparation)) => return preparation.await.map(|()| Resume::Again),
                Err(Unwritten::Failed(error)) => return Err(error),
            }
            Ok(Resume::Finished(Box::new(outcome)))
        }))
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
                check_all_watches(terms.watched, |number| self.host.keyspace(number))?;
                write(self.redis.collections.of(&self.keyspace), workspace, terms)
            });
            drop(permit);
            match written {
                Err(Unwritten::Paused(paused)) => paused.wait().await,
                written => return written,
            }
        }
    }

    /// Runs the job once on a thread of its own. The run is stopped when the future ends or is dropped.
    pub(super) async fn run(&mut self, workspace: Workspace) -> Result<Ran, ErrorReply> {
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
