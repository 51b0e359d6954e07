//! [`Pipeline`]: runs the requests that a connection has received, and collects their replies.
//!
//! A connection takes a pipeline from the pool when bytes arrive. It returns the pipeline when everything is
//! answered and no part of a request is left. So idle connections have no buffers.

use super::parse::{Limits, Parser, ProtocolError};
use crate::commands::{Caller, Replies};
use crate::keyspaces::{KEEP_BUFFER, NodeRequests, OUTPUT_CHUNK};
use crate::server::Server;
use esker_redis::keyspace::Later;
use esker_redis::{Args, Batch, Command, Completion, ErrorReply, Executor, PipelineWrites, Resume};
use std::sync::atomic::Ordering;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

/// How many unused pipelines the pool keeps.
const KEEP_PIPELINES: usize = 64;

/// Why a pipeline has stopped running requests.
pub(crate) enum Pause {
    /// All complete requests have run.
    InputEmpty,
    /// The replies so far must be sent first: they fill a chunk, or the last command must run again after
    /// them.
    Send,
    /// The last command waits for this future, and may then run again.
    Pending(Later<Resume>),
    /// The last command is blocked. It must run again when its next attempt is due.
    Blocked,
    /// The next command would block the thread. It needs a run that may do so.
    Stalled,
    /// The connection ends after these replies.
    Close,
    /// The input is not a request. The connection ends.
    ProtocolError(ProtocolError),
}

/// A command, and its index in the table.
type Found = (usize, &'static Command);

/// Consecutive calls of the same command. They are added to the metrics together.
#[derive(Clone, Copy, Debug, Default)]
struct CommandRun {
    command: usize,
    calls: u64,
    errors: u64,
}

/// The requests that a connection has received, and their replies.
#[derive(Default)]
pub(crate) struct Pipeline {
    /// The bytes that were received. Those before `start` have been run.
    pub(crate) input: Vec<u8>,
    start: usize,
    parser: Parser,
    pub(crate) output: Vec<u8>,
    pub(crate) writes: PipelineWrites,
    /// `None` until a command needs it.
    pub(crate) node_requests: Option<Box<NodeRequests>>,
    /// Requests before `start` that have not run yet, and where they begin. There are none between two calls
    /// of `run`.
    batch: Batch,
    batch_start: usize,
    /// So many of the next requests run one by one, because their batch could not run.
    unbatched: usize,
    command_run: CommandRun,
    /// The length in bytes of the request that ran last. If it is suspended, it begins at `start`.
    request_len: usize,
    /// The index of the command that ran last.
    last_command: usize,
    /// Replies since the last call of [`record_metrics`](Pipeline::record_metrics).
    pub(crate) answered: u64,
}

impl Pipeline {
    /// Whether the input and the output are empty.
    pub(crate) fn is_idle(&self) -> bool {
        self.input.len() == self.start && self.output.is_empty()
    }

    /// Returns the number of bytes received after the suspended request.
    pub(crate) fn bytes_behind(&self) -> usize {
        self.input.len().saturating_sub(self.start + self.request_len)
    }

    /// Returns the memory that the pipeline's buffers use, in bytes.
    pub(crate) fn held_bytes(&self) -> usize {
        self.input.capacity() + self.output.capacity()
    }

    /// Frees memory of buffers that are much larger than their content. Between two reads the content is
    /// often only a part of a request.
    pub(crate) fn shrink(&mut self) {
        self.input.drain(..self.start);
        self.start = 0;
        self.output.shrink_to_fit();
        // A request that is still growing keeps its buffer. Otherwise each read would copy it.
        if self.input.capacity() / 4 > self.input.len() {
            self.input.shrink_to_fit();
        }
    }

    /// Runs the complete requests in order. `may_block` says whether the thread may wait for the store.
    pub(crate) fn run(&mut self, executor: &mut Executor<Caller>, may_block: bool) -> Pause {
        executor.host.node_requests = self.node_requests.take();
        let limits = Limits::of(executor.redis.options.max_request_bytes);
        let pause = loop {
            let rest = self.input.get(self.start..).unwrap_or_default();
            let limits = if executor.host.user.is_some() { &limits } else { &Limits::UNAUTHENTICATED };
            let parsed = self.parser.next(rest, limits);
            let found = matches!(parsed, Ok(Some(_))).then(|| self.prepare(executor)).flatten();
            if let (Ok(Some(len)), Some(found)) = (&parsed, found)
                && self.defer(executor, found)
            {
                self.start += len;
                continue;
            }
            if !self.batch.is_empty() {
                self.finish_batch(executor);
                if self.output.len() >= OUTPUT_CHUNK {
                    break Pause::Send;
                }
                // The request is parsed again, because it may begin the next batch.
                if self.unbatched > 0 || matches!(parsed, Ok(Some(_))) {
                    continue;
                }
            }
            self.request_len = match parsed {
                Ok(Some(len)) => len,
                Ok(None) => break Pause::InputEmpty,
                Err(error) => break Pause::ProtocolError(error),
            };
            if !may_block && self.would_stall(executor, found) {
                break Pause::Stalled;
            }
            match self.run_one(executor, found) {
                Completion::Done | Completion::Sent => self.start += self.request_len,
                Completion::Pending(later) => break Pause::Pending(later),
                Completion::Blocked => break Pause::Blocked,
                Completion::RunAgain => break Pause::Send,
                Completion::Close => break Pause::Close,
            }
            if self.output.len() >= OUTPUT_CHUNK {
                break Pause::Send;
            }
        };
        self.node_requests = executor.host.node_requests.take();
        self.record_command_run(&executor.host.server);
        executor.host.server.lookups.add(std::mem::take(&mut executor.session.lookups));
        if self.start == self.input.len() {
            self.input.clear();
            self.start = 0;
        } else if self.start >= KEEP_BUFFER {
            self.input.drain(..self.start);
            self.start = 0;
        }
        pause
    }

    /// Finds the command of the parsed request. Unless a batch has begun, also takes up changes of the user
    /// and the keyspace.
    fn prepare(&self, executor: &mut Executor<Caller>) -> Option<Found> {
        if self.batch.is_empty() {
            executor.host.update_user();
            if let Some(keyspace) = executor.host.changed_keyspace(executor.session.database) {
                executor.keyspace = keyspace;
            }
        }
        executor.redis.table.find(self.parser.args(self.input.get(self.start..).unwrap_or_default()).get(0))
    }

    /// Whether the parsed request would block the thread.
    fn would_stall(&self, executor: &Executor<Caller>, found: Option<Found>) -> bool {
        let args = self.parser.args(self.input.get(self.start..).unwrap_or_default());
        found.is_some_and(|(_, command)| executor.would_stall(command, args))
    }

    /// Adds the parsed request to the batch, if it can join.
    fn defer(&mut self, executor: &Executor<Caller>, (index, command): Found) -> bool {
        if self.unbatched > 0 || executor.host.replies != Replies::On {
            self.unbatched = self.unbatched.saturating_sub(1);
            return false;
        }
        let (args, is_first) =
            (self.parser.args(self.input.get(self.start..).unwrap_or_default()), self.batch.is_empty());
        let is_deferred = executor.defer(&mut self.batch, command, args);
        if is_deferred {
            (self.batch_start, self.last_command) =
                (if is_first { self.start } else { self.batch_start }, index);
        }
        is_deferred
    }

    /// Runs the batch. If it cannot run as one, goes back to its first request.
    fn finish_batch(&mut self, executor: &mut Executor<Caller>) {
        let count = self.batch.len();
        if executor.finish(&mut self.batch, &mut self.writes, &mut self.output) {
            self.answered += count as u64
        } else {
            (self.start, self.unbatched, self.parser) = (self.batch_start, count, Parser::default())
        }
    }

    fn run_one(&mut self, executor: &mut Executor<Caller>, found: Option<Found>) -> Completion {
        let args = self.parser.args(self.input.get(self.start..).unwrap_or_default());
        if args.is_empty() {
            return Completion::Done;
        }
        let (index, command) = found.unzip();
        if command.is_none() && is_http(args) {
            let client = &executor.host.client;
            tracing::warn!(
                "client {} ({}) is closed: it speaks HTTP, perhaps on behalf of a web page that wants to write to this server",
                client.id,
                client.address
            );
            return Completion::Close;
        }
        let before = self.output.len();
        let (completion, failed) = executor.execute(command, args, &mut self.writes, &mut self.output);
        self.last_command = index.unwrap_or(executor.redis.table.commands().len());
        let caller = &mut executor.host;
        match completion {
            // A command that will run again is counted only when it completes.
            Completion::Pending(_) | Completion::RunAgain | Completion::Blocked => return completion,
            Completion::Done | Completion::Close => self.answered += 1,
            // Its reply is counted when it exists.
            Completion::Sent if caller.replies == Replies::On => {}
            Completion::Sent => {
                caller.node_requests.iter_mut().for_each(|requests| requests.suppress_last_reply())
            }
        }
        self.end_command(caller, before, failed);
        completion
    }

    /// Receives the result that the suspended command has waited for. An error becomes the reply to that
    /// command.
    pub(crate) fn resume(&mut self, result: Result<Resume, ErrorReply>, executor: &mut Executor<Caller>) {
        let before = self.output.len();
        if let Some(failed) = executor.resume(result, &mut self.writes, &mut self.output) {
            self.start += self.request_len;
            self.answered += 1;
            self.end_command(&mut executor.host, before, failed);
        }
    }

    /// Counts the last command. Removes its reply, which begins at `before`, if the client does not want it.
    fn end_command(&mut self, caller: &mut Caller, before: usize, failed: bool) {
        caller.end_command(self.last_command, failed);
        self.count(&caller.server, self.last_command, failed);
        caller.replies = match caller.replies {
            Replies::On => return,
            Replies::Off => Replies::Off,
            // `CLIENT REPLY SKIP` itself gets no reply either.
            Replies::SkipNext => Replies::Skip,
            Replies::Skip => Replies::On,
        };
        self.output.truncate(before);
        self.writes.forget_replies(before);
    }

    /// Counts a call of a command.
    fn count(&mut self, server: &Server, command: usize, failed: bool) {
        if command != self.command_run.command {
            self.record_command_run(server);
            self.command_run.command = command;
        }
        self.command_run.calls += 1;
        self.command_run.errors += u64::from(failed);
    }

    fn record_command_run(&mut self, server: &Server) {
        let CommandRun { command, calls, errors } = std::mem::take(&mut self.command_run);
        if calls > 0 {
            server.metrics.commands.count(command, calls, errors);
        }
    }

    /// Adds the new replies to the metrics, with the time since `began`. This happens before they are sent,
    /// so that a client which has read a reply finds it counted.
    pub(crate) fn record_metrics(&mut self, Caller { server, client, .. }: &Caller, began: Instant) {
        let answered = std::mem::take(&mut self.answered);
        server.metrics.latency.observe(began.elapsed(), answered);
        client.commands.fetch_add(answered, Ordering::Relaxed);
        client.last_command.store(self.last_command, Ordering::Relaxed);
        client.last_active.store(client.since.elapsed().as_millis() as u64, Ordering::Relaxed);
    }

    /// Clears the output after it was sent.
    pub(crate) fn clear_output(&mut self) {
        self.output.clear();
        self.output.shrink_to(KEEP_BUFFER);
    }
}

/// Whether the client speaks HTTP. Any web page can make a browser send such a request to this port. The body
/// of the request must not be run as commands.
fn is_http(args: Args<'_>) -> bool {
    let first = args.get(0);
    first.eq_ignore_ascii_case(b"POST")
        || first.eq_ignore_ascii_case(b"Host:")
        || args.len() == 3 && args.get(2).starts_with(b"HTTP/")
}

/// Boxed, so that an idle connection needs only a pointer.
type PooledPipeline = Box<Pipeline>;

/// Unused pipelines.
#[derive(Default)]
pub(crate) struct PipelinePool {
    pipelines: Mutex<Vec<PooledPipeline>>,
}

impl PipelinePool {
    fn pipelines(&self) -> std::sync::MutexGuard<'_, Vec<PooledPipeline>> {
        self.pipelines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn take(&self) -> PooledPipeline {
        self.pipelines().pop().unwrap_or_default()
    }

    /// Puts `pipeline` back into the pool. It must be idle.
    pub(crate) fn give_back(&self, mut pipeline: PooledPipeline) {
        debug_assert!(pipeline.is_idle());
        if pipeline.input.capacity() > KEEP_BUFFER || pipeline.output.capacity() > KEEP_BUFFER {
            pipeline.input.shrink_to(KEEP_BUFFER);
            pipeline.output.shrink_to(KEEP_BUFFER);
        }
        let mut pipelines = self.pipelines();
        if pipelines.len() < KEEP_PIPELINES {
            pipelines.push(pipeline);
        }
    }
}
