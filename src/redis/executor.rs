//! [`Executor`]: runs the commands of one connection.

use crate::args::{Args, KeptArgs};
use crate::commands::{abort_on_error, queue};
use crate::error_reply::ErrorReply;
use crate::execution::{
    Batch, Command, CommandContext, CommandResult, Completion, Flag, Host, Job, PipelineWrites, QueueId,
    Redis, Resume, Role, Run, Session, Wait, WatchedKeys,
};
use crate::keyspace::{Keyspace, Reach, is_any_write_stalled};
use crate::reply::Reply;
use crate::scripts::Limits;
use std::iter::once;
use std::slice::from_ref;
use std::sync::Arc;
use std::time::Duration;

/// Runs the commands of one connection.
///
/// [`call`](Executor::call) runs one command to its end. A server uses [`execute`](Executor::execute)
/// instead, so that the commands of a pipeline share one write and one wait.
pub struct Executor<H> {
    /// What all connections share.
    pub redis: Arc<Redis>,
    /// What the program supplies to this connection.
    pub host: H,
    /// The keyspace of the selected database. If that can change, the program sets it before each command.
    pub keyspace: Arc<dyn Keyspace>,
    /// The state of the connection.
    pub session: Session,
}

impl<H: Host> Executor<H> {
    /// Begins a connection, in database 0.
    ///
    /// # Panics
    /// If `host` has no database 0.
    pub fn new(redis: Arc<Redis>, host: H) -> Executor<H> {
        let keyspace = host.keyspace(0).expect("a host has a database 0");
        Executor { redis, host, keyspace, session: Session::default() }
    }

    /// Runs a command on a [local](crate::keyspace::Local) keyspace, and returns its encoded reply once its
    /// writes are durable.
    pub async fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Vec<u8> {
        let (mut args, mut writes, mut output) = (KeptArgs::default(), PipelineWrites::default(), Vec::new());
        words.iter().for_each(|word| args.push(word.as_ref()));
        let command = self.redis.table.find(args.args().get(0)).map(|(_, command)| command);
        loop {
            match self.execute(command, args.args(), &mut writes, &mut output).0 {
                Completion::Blocked => self.session.next_attempt().await,
                Completion::Pending(later) => {
                    if self.resume(later.await, &mut writes, &mut output).is_some() {
                        break;
                    }
                }
                _ => break,
            }
        }
        writes.confirm(&mut output).await;
        output
    }

    /// Runs a request as far as it gets without waiting, and appends its reply to `output`. `command` is its
    /// row, if it has one. Also returns whether the reply is an error. Call [`PipelineWrites::confirm`]
    /// before you send the output.
    pub fn execute(
        &mut self,
        command: Option<&'static Command>,
        args: Args<'_>,
        writes: &mut PipelineWrites,
        output: &mut Vec<u8>,
    ) -> (Completion, bool) {
        let Executor { redis, host, keyspace, session } = self;
        let (start, reply) = (output.len(), Reply::new(output, session.resp3));
        let result = command.ok_or_else(|| unknown(args)).and_then(|command| {
            let access = command.access;
            run(
                &mut CommandContext {
                    redis,
                    host,
                    keyspace,
                    session,
                    reply,
                    writes,
                    command,
                    access,
                    workspace: None,
                },
                args,
            )
        });
        // The next command must not see the result that this command has waited for.
        session.resume = Resume::Again;
        if !matches!(result, Ok(Completion::Done | Completion::Close | Completion::Sent)) {
            output.truncate(start);
            writes.forget_replies(start);
        }
        let (completion, has_failed) = match result {
            Ok(again @ (Completion::Pending(_) | Completion::RunAgain | Completion::Blocked)) => {
                session.effects = Default::default();
                session.is_reading = command.is_some_and(|command| command.may_read());
                return (again, false);
            }
            Ok(completion) => (completion, false),
            Err(error) => {
                Reply::new(output, session.resp3).error(abort_on_error(session, command, error).text());
                (Completion::Done, true)
            }
        };
        if let Some(command) = command {
            writes.hold_reads(
                &**keyspace,
                command.keys_read(args, session),
                from_ref(&(start..output.len())),
            );
        }
        session.end_command(host, &redis.waiters, has_failed);
        (completion, has_failed)
    }

    /// Whether `command` would probably block the thread: the store makes another writer wait, which holds
    /// locks meanwhile. A server then runs the command, and [flushes](PipelineWrites::flush) its writes,
    /// within [`Redis::local_writes`].
    #[inline]
    pub fn would_stall(&self, command: &Command, args: Args<'_>) -> bool {
        if !is_any_write_stalled() || matches!(self.keyspace.reach(), Reach::Remote(_)) {
            return false;
        }
        // A read of several collections locks them, to check that they belong to one moment.
        let compares_keys =
            command.has(Flag::Collection) && command.takes(args) && command.keys_of(args).nth(1).is_some();
        command.access.writes()
            || command.has(Flag::Eval)
            || command.has_role(Role::LocksKeys)
            || compares_keys
    }

    /// Adds a request to `batch` instead of running it, if it can share a write with its neighbours. Call
    /// [`finish`](Executor::finish) before you run another request, change the keyspace, or send the output.
    pub fn defer(&self, batch: &mut Batch, command: &'static Command, args: Args<'_>) -> bool {
        let Executor { redis, host, keyspace, session } = self;
        command.has(Flag::Collection)
            && command.takes(args)
            // Even a batch of reads takes locks, which a stalled writer may hold.
            && !is_any_write_stalled()
            && !(session.multi.is_open()
                || session.is_tracking
                || redis.reservations.is_any_taken()
                || host.has_requests())
            && matches!((&session.resume, keyspace.reach()), (Resume::Again, Reach::Local(_)))
            && host.check_rights(command, session.database).is_ok()
            && batch.add(command, args)
    }

    /// Runs the deferred requests, appends their replies, and [counts](Host::count_calls) them. If it returns
    /// `false`, nothing was done, and they must be [executed](Executor::execute) one by one.
    #[must_use]
    pub fn finish(&mut self, batch: &mut Batch, writes: &mut PipelineWrites, output: &mut Vec<u8>) -> bool {
        let Executor { redis, host, keyspace, session } = self;
        let limits = Limits::none(redis.options.client_output_limit);
        writes.flush();
        let is_done = batch.run(Run::new(redis, host, keyspace, session, &limits), writes, output);
        session.end_command(host, &redis.waiters, !is_done);
        is_done
    }

    /// Takes the result that a [pending](Completion::Pending) command has waited for. Returns `None` if the
    /// command must be executed again. Otherwise appends its reply to `output`, and returns whether that is
    /// an error.
    pub fn resume(
        &mut self,
        result: Result<Resume, ErrorReply>,
        writes: &mut PipelineWrites,
        output: &mut Vec<u8>,
    ) -> Option<bool> {
        let (start, has_failed) = (output.len(), result.is_err());
        match result {
            Ok(Resume::Finished(outcome)) => {
                self.session.effects = outcome.effects;
                if self.session.blocks() {
                    self.session.resume = Resume::Blocked;
                    return None;
                }
                output.extend_from_slice(&outcome.reply);
                writes.add_commit(outcome.commit, start..output.len());
                if self.session.is_reading {
                    writes.hold_reads(&*self.keyspace, once(None), from_ref(&(start..output.len())));
                }
            }
            Ok(resume) => {
                self.session.resume = resume;
                return None;
            }
            Err(error) => Reply::new(output, self.session.resp3).error(error.text()),
        }
        // In a transaction only EXEC waits, and any reply to EXEC ends the transaction.
        if self.session.multi.is_open() {
            self.session.discard();
        }
        self.session.end_command(&self.host, &self.redis.waiters, has_failed);
        Some(has_failed)
    }
}

/// Checks a command, and runs it or queues it for `EXEC`.
fn run(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let command = context.command;
    if !command.takes(args) {
        return Err(ErrorReply::arity(command.name));
    }
    context.host.check_rights(command, context.session.database)?;
    if context.session.multi.is_open() && !command.has(Flag::Immediate) {
        return queue(context, args);
    }
    context.will_read(command, args);
    match command.timeout.and_then(|timeout| timeout(args).ok()?) {
        Some(timeout) => run_blocking(context, args, timeout),
        None => run_once(context, args),
    }
}

/// Runs a command, unless it must first wait for a reservation on its keys.
fn run_once(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    if context.redis.reservations.is_any_taken()
        && matches!(context.session.resume, Resume::Again)
        && let Some(wait) = context.wait_for_reservations(context.command.keys_of(args))
    {
        return Ok(wait);
    }
    if context.command.has(Flag::Collection) && !context.command.has(Flag::Crosses) {
        return Job::single(context, args).run(context, &WatchedKeys::new());
    }
    (context.command.run)(context, args)
}

/// Tries a blocking command once. If it finds nothing and the timeout has not passed, makes the connection
/// wait.
fn run_blocking(context: &mut CommandContext<'_>, args: Args<'_>, timeout: Duration) -> CommandResult {
    let (command, database) = (context.command, context.session.database);
    context.session.wait.get_or_insert_with(|| {
        let queues = command
            .keys_of(args)
            .map(|key| QueueId::of(database, key).waking_all(command.has(Flag::WakesAll)));
        Box::new(Wait::new(context.redis.waiters.join(queues.collect()), timeout))
    });
    if matches!(context.session.resume, Resume::Blocked) {
        return Ok(Completion::Blocked);
    }
    Ok(match run_once(context, args)? {
        Completion::Done if context.session.blocks() => Completion::Blocked,
        other => other,
    })
}

/// The error for an unknown command.
fn unknown(args: Args<'_>) -> ErrorReply {
    // As in Redis, each argument is shown up to the first NUL.
    let shown = |bytes: &[u8]| {
        let end = bytes.iter().take(128).position(|byte| *byte == 0).unwrap_or(bytes.len().min(128));
        String::from_utf8_lossy(bytes.get(..end).unwrap_or_default()).into_owned()
    };
    let mut beginning = String::new();
    for argument in args.from(1).iter() {
        if beginning.len() >= 128 {
            break;
        }
        beginning += &format!("'{}' ", shown(argument));
    }
    ErrorReply::new(format!(
        "ERR unknown command '{}', with args beginning with: {beginning}",
        shown(args.get(0))
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::COMMANDS;
    use crate::execution::{Options, Table};
    use crate::plain::PlainKeyspace;
    use esker::{Db, Durability};

    type Connection = Executor<Arc<PlainKeyspace>>;

    fn two_connections() -> [Connection; 2] {
        let db = Db::in_memory().unwrap();
        let keyspace = Arc::new(PlainKeyspace::open(&db, "default", Durability::Buffered).unwrap());
        let redis = Redis::new(Table::new(COMMANDS), Options::of(&db));
        [(); 2].map(|()| Executor::new(redis.clone(), keyspace.clone()))
    }

    /// Runs the commands, and returns the last reply.
    async fn last(connection: &mut Connection, commands: &[&str]) -> String {
        let mut reply = Vec::new();
        for command in commands {
            reply = connection.call(&command.split(' ').collect::<Vec<_>>()).await;
        }
        String::from_utf8(reply).unwrap()
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_reply_shows_a_synced_write_only_after_its_sync() {
        let env = esker::testing::SimEnv::new().with_background(esker::env::Background::Threads);
        let db = esker::Db::builder().env(Arc::new(env.clone())).open("store").unwrap();
        let keyspace =
            Arc::new(crate::PlainKeyspace::open(&db, "default", esker::Durability::Synced).unwrap());
        let redis = two_connections()[0].redis.clone();
        let call = |command: &'static str| {
            let mut connection = Executor::new(redis.clone(), keyspace.clone());
            tokio::spawn(async move { connection.call(&Vec::from_iter(command.split(' '))).await })
        };
        call("SET other 1").await.unwrap();
        let held = env.hold_syncs();
        let mut waiting = vec![call("SET paid yes")];
        tokio::task::block_in_place(|| held.wait_for(1));
        let reads = ["GET paid", "SET paid no NX", "HGET paid f", "MGET other paid", "DBSIZE", "KEYS *"];
        waiting.extend(reads.map(call));
        assert_eq!(call("GET other").await.unwrap(), b"$1\r\n1\r\n");
        tokio::time::sleep(Duration::from_millis(100)).await;
        let early = waiting.iter().position(|reply| reply.is_finished());
        drop(held);
        assert_eq!(early, None);
        assert_eq!(waiting.remove(1).await.unwrap(), b"$3\r\nyes\r\n");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_write_of_another_connection_breaks_a_watch() {
        let [mut one, mut other] = two_connections();
        assert_eq!(last(&mut one, &["WATCH n", "MULTI", "INCR n", "EXEC"]).await, "*1\r\n:1\r\n");
        last(&mut one, &["WATCH n", "MULTI", "INCR n"]).await;
        last(&mut other, &["SET n 7"]).await;
        assert_eq!(last(&mut one, &["EXEC"]).await, "*-1\r\n");
        assert_eq!(last(&mut one, &["GET n"]).await, "$1\r\n7\r\n");
        assert_eq!(last(&mut one, &["FLUSHDB", "DBSIZE"]).await, ":0\r\n");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_flush_of_a_plain_keyspace_does_not_interrupt_its_pipeline() {
        let [mut one, mut other] = two_connections();
        last(&mut one, &["SET a 1"]).await;
        let (mut args, command) = (KeptArgs::default(), one.redis.table.find(b"flushdb").unwrap().1);
        args.push(b"FLUSHDB");
        let (completion, _) =
            one.execute(Some(command), args.args(), &mut PipelineWrites::default(), &mut Vec::new());
        assert!(matches!(completion, Completion::Done));
        assert_eq!(last(&mut other, &["EXISTS a"]).await, ":0\r\n");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_blocking_pop_gets_a_later_push() {
        let [mut one, mut other] = two_connections();
        let (popped, _) =
            tokio::join!(biased; last(&mut one, &["BLPOP q 0"]), last(&mut other, &["RPUSH q a"]));
        assert_eq!(popped, "*2\r\n$1\r\nq\r\n$1\r\na\r\n");
        assert_eq!(one.redis.blocked_clients(), 0);
    }
}
