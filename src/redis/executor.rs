//! [`Executor`]: runs the commands of one connection.

use crate::args::{Args, KeptArgs};
use crate::commands::{abort_on_error, queue, timeout};
use crate::error_reply::ErrorReply;
use crate::execution::{
    Command, CommandContext, CommandResult, Completion, Flag, Host, PipelineWrites, QueueId, Redis, Resume,
    Session, Wait,
};
use crate::keyspace::Keyspace;
use crate::reply::Reply;
use std::sync::Arc;

/// Runs the commands of one connection.
///
/// [`call`](Executor::call) runs one command to its end. A server uses [`execute`](Executor::execute) instead, so that the
/// commands of a pipeline share one write and one wait.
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

    /// Runs a command on a [local](crate::keyspace::Local) keyspace, and returns its encoded reply once its writes are durable.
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

    /// Runs a request as far as it gets without waiting, and appends its reply to `output`. `command` is its row, if it has one.
    /// Also returns whether the reply is an error. Call [`PipelineWrites::confirm`] before you send the output.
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
                return (again, false);
            }
            Ok(completion) => (completion, false),
            Err(error) => {
                Reply::new(output, session.resp3).error(abort_on_error(session, command, error).text());
                (Completion::Done, true)
            }
        };
        session.end_command(host, &redis.waiters);
        (completion, has_failed)
    }

    /// Takes the result that a [pending](Completion::Pending) command has waited for. Returns `None` if the command must be
    /// executed again. Otherwise appends its reply to `output`, and returns whether that is an error.
    pub fn resume(
        &mut self,
        result: Result<Resume, ErrorReply>,
        writes: &mut PipelineWrites,
        output: &mut Vec<u8>,
    ) -> Option<bool> {
        let (start, has_failed) = (output.len(), result.is_err());
        match result {
            Ok(Resume::Finished(outcome)) => {
                output.extend_from_slice(&outcome.reply);
                writes.add_commit(outcome.commit, start..output.len());
                self.session.effects = outcome.effects;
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
        self.session.end_command(&self.host, &self.redis.waiters);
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
    if command.has(Flag::Blocks) { run_blocking(context, args) } else { run_once(context, args) }
}

/// Runs a command, unless it must first wait for a turn on its keys.
fn run_once(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    if context.redis.turns.is_any_taken()
        && matches!(context.session.resume, Resume::Again)
        && let Some(wait) = context.wait_for_turns(context.command.keys_of(args))
    {
        return Ok(wait);
    }
    (context.command.run)(context, args)
}

/// Tries a blocking pop once. If it finds no element and the timeout has not passed, makes the connection wait.
fn run_blocking(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    if context.session.wait.is_none() {
        let timeout = timeout(args)?;
        let queues = context.command.keys_of(args).map(|key| QueueId::of(context.session.database, key));
        context.session.wait =
            Some(Box::new(Wait::new(context.redis.waiters.join(queues.collect()), timeout)));
    }
    let start = context.reply.len();
    let completion = run_once(context, args)?;
    let is_empty = matches!(completion, Completion::Done) && context.reply.is_null_array_from(start);
    let Some(wait) = context.session.wait.as_mut().filter(|wait| is_empty && !wait.is_over()) else {
        return Ok(completion);
    };
    (wait.has_blocked, wait.has_other_nodes) = (true, context.keyspace.is_shared());
    Ok(Completion::Blocked)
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
        let redis = Redis::new(Table::new(&[COMMANDS]), Options::of(&db));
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
