//! A connection: receives requests, runs them, and sends the replies.
//!
//! - *Pipelines*: the server runs the requests that it has received until none is left, the replies fill a
//!   chunk, or a command has to wait. Then it waits once for durability, and sends the replies together.
//! - *Back pressure*: the server receives nothing while replies wait to be sent. So a client that does not
//!   read holds at most one chunk of replies, the reply that overflowed the chunk, and the node's responses
//!   to one pipeline. The server closes the connection and logs the reason if the output exceeds one chunk
//!   plus `client-output-limit`, or if the client reads nothing for `client-write-timeout`.
//! - *Memory*: there is a limit for all clients together; see [`ClientMemory`](crate::clients::ClientMemory).
//! - *Idle connections* have a task and a socket, but no buffers. Bytes are received into a buffer of the
//!   thread. A [`Pipeline`] is taken from the pool only when bytes have arrived.
//! - *Events*: those of a pipeline are announced once its writes are durable, before the replies are sent.
//! - *Mail* is sent before and after a pipeline, and while the connection is idle or blocked. It is never
//!   sent in the middle of a command: an invalidation must not overtake the reply that it makes stale.
//! - *Stopping*: the requests that were received are answered. The runtime limits how long that may take.
//! - *Durability*: replies are sent once the last of their writes is durable. No thread blocks until then.
//! - *Stalls*: while the store makes a writer wait, only a few more writers get a thread. The others wait
//!   without one.
//! - *Many connections*: connections that are ready at the same time all run their requests before any of
//!   them waits for durability or sends.

use super::parse::ProtocolError;
use super::pipeline::{Pause, Pipeline, PipelinePool};
use crate::clients::Client;
use crate::commands::Caller;
use crate::keyspaces::{MAX_NODE_REQUESTS, NodeRequests, OUTPUT_CHUNK, STOPPING};
use crate::server::Server;
use crate::tls::Stream;
use esker_redis::{ErrorReply, Executor, Reply, Resume};
use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead as _, AsyncWriteExt as _, ReadBuf};
use tokio::sync::Semaphore;

/// Bytes that one read receives at most.
const RECEIVE_BYTES: usize = 64 << 10;

/// How long a connection waits for all of the node's responses to a pipeline, so that it can send the replies
/// together. After that it sends those that are ready.
const BATCH_WAIT: Duration = Duration::from_millis(5);

/// Replies of at least this length count against the memory limit for all clients even before they are sent.
const LONG_REPLY: usize = 16 << 10;

thread_local! {
    static RECEIVED: RefCell<Vec<u8>> = RefCell::new(vec![0; RECEIVE_BYTES]);
}

/// Why a connection ended.
#[derive(Debug)]
enum End {
    /// The client or the server closed it.
    Closed,
    /// The client sent something that is not a request.
    ProtocolError(ProtocolError),
    /// The client does not read its replies.
    SlowReader(String),
}

/// The result of waiting for bytes.
enum Received {
    Bytes,
    Nothing,
    Woken,
}

/// What the connections of a listener share.
pub(super) struct Shared {
    pipelines: PipelinePool,
    /// Limits how many requests all pipelines together send to the node at once. A pipeline takes one permit
    /// per request. It releases the permits when all its requests are answered, or after a few milliseconds,
    /// whichever comes first.
    node_request_permits: Semaphore,
}

impl Default for Shared {
    fn default() -> Shared {
        Shared { pipelines: PipelinePool::default(), node_request_permits: Semaphore::new(MAX_NODE_REQUESTS) }
    }
}

/// Serves a connection until it ends.
pub(super) async fn serve(server: Arc<Server>, shared: Arc<Shared>, stream: Stream, client: Arc<Client>) {
    let id = client.id;
    let address = client.address;
    let executor = Executor::new(server.redis.clone(), Caller::new(server.clone(), client.clone()));
    let connection = Connection { server, shared, client: client.clone(), stream, executor, pipeline: None };
    let ended = connection.run().await;
    if let Some(why) = client.disconnect_reason() {
        return tracing::warn!("client {id} ({address}) is closed: {why}");
    }
    match ended {
        End::Closed => {}
        End::ProtocolError(error) => tracing::info!("client {id} ({address}) is closed: {error}"),
        End::SlowReader(what) => tracing::warn!("client {id} ({address}) is closed: {what}"),
    }
}

struct Connection {
    server: Arc<Server>,
    shared: Arc<Shared>,
    client: Arc<Client>,
    stream: Stream,
    executor: Executor<Caller>,
    pipeline: Option<Box<Pipeline>>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.announce_events();
        self.executor.host.stop_listening();
        self.server.client_memory.drop_mail(&self.client, true);
        self.server.client_memory.set_held(&self.client, 0);
        self.server.clients.remove(self.client.id);
    }
}

impl Connection {
    async fn run(mut self) -> End {
        loop {
            let received = self.receive().await;
            let has_bytes = matches!(received, Ok(Received::Bytes));
            match received {
                Ok(Received::Bytes) => {}
                Ok(Received::Nothing) | Err(_) => return End::Closed,
                Ok(Received::Woken) if !self.client.is_killed() && !self.server.clients.is_stopping() => {}
                Ok(Received::Woken) => {
                    if self.is_disconnected() {
                        return End::Closed;
                    }
                    // Requests that arrived before the server began to stop are answered.
                    let has_more = !self.client.is_killed() && self.receive_now();
                    if has_more && let Some(end) = self.serve_pipeline().await {
                        return end;
                    }
                    return End::Closed;
                }
            }
            if self.client.mail_bytes() > 0
                && let Some(end) =
                    self.send_mail(self.pipeline.as_ref().map_or(0, |pipeline| pipeline.held_bytes())).await
            {
                return end;
            }
            if has_bytes && let Some(end) = self.serve_pipeline().await {
                return end;
            }
            if self.client.is_killed() {
                return End::Closed;
            }
        }
    }

    async fn receive(&mut self) -> io::Result<Received> {
        let client = self.client.clone();
        // This is checked first, because another wait may have consumed the notification.
        if client.is_killed() || self.server.clients.is_stopping() {
            return Ok(Received::Woken);
        }
        if client.mail_bytes() > 0 {
            client.notify();
        }
        let received = poll_fn(|cx| self.poll_receive(cx));
        tokio::select! {
            biased;
            received = received => received,
            () = client.notified() => Ok(Received::Woken),
        }
    }

    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Received>> {
        RECEIVED.with_borrow_mut(|received| {
            let mut buffer = ReadBuf::new(received);
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
            Poll::Ready(Ok(self.take(buffer.filled())))
        })
    }

    /// Receives what has arrived, without waiting. Returns whether there was anything.
    fn receive_now(&mut self) -> bool {
        RECEIVED.with_borrow_mut(|received| match self.stream.try_read(received) {
            Ok(len) => matches!(self.take(received.get(..len).unwrap_or_default()), Received::Bytes),
            Err(_) => false,
        })
    }

    fn take(&mut self, bytes: &[u8]) -> Received {
        if bytes.is_empty() {
            return Received::Nothing;
        }
        self.server.metrics.bytes_in.add(bytes.len() as u64);
        let pipeline = self.pipeline.get_or_insert_with(|| self.shared.pipelines.take());
        pipeline.input.extend_from_slice(bytes);
        Received::Bytes
    }

    /// Runs the requests that were received, and sends the replies. Returns why the connection ends, if it
    /// does.
    async fn serve_pipeline(&mut self) -> Option<End> {
        let mut pipeline = self.pipeline.take()?;
        let (mut began, mut recording) = (Instant::now(), self.server.events.recording());
        let mut is_stalled = false;
        loop {
            // Wait for memory only if no replies are pending: sending them frees memory.
            if pipeline.output.is_empty() {
                self.server.client_memory.wait_for_room(&self.server.clients, &self.client).await;
                if self.is_disconnected() {
                    return Some(End::Closed);
                }
            }
            let pause = if is_stalled {
                Box::pin(self.run_stalled(&mut pipeline)).await
            } else {
                self.run_requests(&mut pipeline, false)
            };
            is_stalled = matches!(pause, Pause::Stalled);
            if !pipeline.output.is_empty() {
                // Lets the other connections run their requests first. Then the log is written once for all
                // of them, and a client with many connections wakes up once.
                tokio::task::yield_now().await;
            }
            pipeline.writes.confirm(&mut pipeline.output).await;
            if self.executor.session.is_tracking {
                Box::pin(self.server.events.look_ups(self.client.id)).await;
            }
            if let Some(mut requests) = pipeline.node_requests.take_if(|requests| !requests.is_empty()) {
                if let Some(end) = self.wait_for_node(&mut pipeline, &mut requests, began).await {
                    return Some(end);
                }
                pipeline.node_requests = Some(requests);
            }
            self.announce_events();
            let waits_for_events = std::mem::take(&mut self.executor.host.waits_for_events);
            let may_be_writing = matches!(pause, Pause::Pending(_)) && !waits_for_events;
            if recording != self.server.events.recording() && !may_be_writing {
                recording = self.server.events.recording();
                self.server.events.announce_unrecorded();
            }
            if let Pause::ProtocolError(error) = &pause {
                self.server.metrics.protocol_errors.add(1);
                Reply::new(&mut pipeline.output, self.executor.session.resp3).error(&format!("ERR {error}"));
            }
            pipeline.record_metrics(&self.executor.host, began);
            if let Some(end) = self.send(&pipeline.output, pipeline.held_bytes()).await {
                return Some(end);
            }
            pipeline.clear_output();
            if self.client.holds_memory() {
                self.record_held_bytes(pipeline.held_bytes());
            }
            if waits_for_events && let Some(end) = self.send_mail(pipeline.held_bytes()).await {
                return Some(end);
            }
            match pause {
                Pause::Send | Pause::Stalled => {}
                Pause::Pending(later) => {
                    let result = tokio::select! {
                        result = later => result,
                        () = wait_until_killed(&self.client) => Err(STOPPING),
                    };
                    // The write may have been done, but the events of a failed command are dropped.
                    if result
                        .as_ref()
                        .is_err_and(|error| *error == STOPPING || error.text().starts_with("UNKNOWN"))
                    {
                        self.server.events.announce_unrecorded();
                    }
                    if matches!(result, Ok(Resume::WithAttempt(_) | Resume::WithTurn(_) | Resume::Again))
                        && self.has_left_blocked(&mut pipeline)
                    {
                        return Some(End::Closed);
                    }
                    pipeline.resume(result, &mut self.executor);
                }
                Pause::Blocked => {
                    if let Some(end) = self.wait_while_blocked(&mut pipeline).await {
                        return Some(end);
                    }
                    // The wait does not count as latency.
                    (began, recording) = (Instant::now(), self.server.events.recording());
                }
                Pause::InputEmpty => break,
                Pause::Close => return Some(End::Closed),
                Pause::ProtocolError(error) => {
                    // Ends the stream after the error. Without this, a client that sends nothing more could
                    // see a reset instead of the error.
                    let _ = self.stream.shutdown().await;
                    return Some(End::ProtocolError(error));
                }
            }
        }
        if pipeline.is_idle() {
            self.record_held_bytes(0);
            self.shared.pipelines.give_back(pipeline);
        } else {
            if self.server.client_memory.is_tight() {
                pipeline.shrink();
            }
            self.record_held_bytes(pipeline.held_bytes());
            self.pipeline = Some(pipeline);
        }
        None
    }

    /// Runs requests until the pipeline pauses, and makes their writes visible.
    fn run_requests(&mut self, pipeline: &mut Pipeline, may_block: bool) -> Pause {
        let pause = pipeline.run(&mut self.executor, may_block);
        if pipeline.output.len() >= LONG_REPLY {
            // Record the memory now, so that other connections see it before they produce long replies too.
            self.record_held_bytes(pipeline.held_bytes());
        }
        pipeline.writes.flush();
        pause
    }

    /// Waits for a thread that may block, and runs requests on it.
    async fn run_stalled(&mut self, pipeline: &mut Pipeline) -> Pause {
        let _permit = self.server.redis.local_writes.take().await;
        if self.client.is_killed() || self.has_left_blocked(pipeline) {
            return Pause::Close;
        }
        tokio::task::block_in_place(|| self.run_requests(pipeline, true))
    }

    /// Delivers the events of the commands that have finished.
    fn announce_events(&mut self) {
        if !self.executor.session.events.is_empty() {
            self.server.events.announce(self.client.id, &std::mem::take(&mut self.executor.session.events));
        }
    }

    /// Sends the mail that has arrived so far. `held` is the memory of the pipeline.
    async fn send_mail(&mut self, held: usize) -> Option<End> {
        let mut left = self.client.mail_bytes();
        while left > 0
            && let Some(messages) = self.server.client_memory.take_mail(&self.client)
        {
            left = left.saturating_sub(messages.len() as u64);
            if let Some(end) = self.send(&messages, held + messages.len()).await {
                return Some(end);
            }
        }
        self.record_held_bytes(held);
        if self.client.mail_bytes() > 0 {
            // A steady flow of messages must not keep the thread.
            tokio::task::yield_now().await;
            self.client.notify();
        }
        // Replies must not follow mail that was dropped.
        self.is_disconnected().then_some(End::Closed)
    }

    /// Waits until it is time to retry a blocked `BLPOP` or `BRPOP`. Keeps reading from the socket to notice
    /// a disconnect, so that no element is popped for a client that has left.
    async fn wait_while_blocked(&mut self, pipeline: &mut Pipeline) -> Option<End> {
        let (client, limit) = (self.client.clone(), self.server.redis.options.max_request_bytes);
        let why = loop {
            if client.mail_bytes() > 0
                && let Some(end) = self.send_mail(pipeline.held_bytes()).await
            {
                return Some(end);
            }
            if self.is_disconnected() || client.is_killed() {
                return Some(End::Closed);
            }
            if self.server.clients.is_stopping() {
                break "the server is stopping; connect again".to_owned();
            }
            if pipeline.bytes_behind() > limit {
                break format!(
                    "the requests behind this one take more than the {limit} bytes that max-request-bytes allows; send them on \
                     another connection"
                );
            }
            if self.server.client_memory.is_tight() {
                pipeline.shrink();
            }
            self.record_held_bytes(pipeline.held_bytes());
            tokio::select! {
                biased;
                len = poll_fn(|cx| poll_append(&mut self.stream, cx, &mut pipeline.input)) => match len {
                    Ok(0) | Err(_) => return Some(End::Closed),
                    Ok(len) => self.server.metrics.bytes_in.add(len as u64),
                },
                () = self.executor.session.next_attempt() => return client.is_killed().then_some(End::Closed),
                () = client.notified() => {}
            }
        };
        let error = ErrorReply::new(format!("UNBLOCKED nothing was popped: {why}"));
        pipeline.resume(Err(error), &mut self.executor);
        None
    }

    /// Whether the client has closed its connection during `BLPOP` or `BRPOP`. In a cluster, each attempt to
    /// pop waits for other nodes, and any attempt may wait for a script's reservation. So the attempt may
    /// find an element that was pushed after the client left.
    fn has_left_blocked(&mut self, pipeline: &mut Pipeline) -> bool {
        if !self.executor.session.has_blocked() {
            return false;
        }
        RECEIVED.with_borrow_mut(|received| match self.stream.try_read(received) {
            Ok(len) => {
                self.server.metrics.bytes_in.add(len as u64);
                pipeline.input.extend_from_slice(received.get(..len).unwrap_or_default());
                len == 0
            }
            Err(error) => error.kind() != io::ErrorKind::WouldBlock,
        })
    }

    /// Whether the server has decided to disconnect the client. If so, also sends the reason as an error
    /// reply, so call this only between replies.
    fn is_disconnected(&mut self) -> bool {
        let why = self.client.disconnect_reason();
        if let Some(why) = why {
            let _ = self.stream.try_write(format!("-ERR {why}\r\n").as_bytes());
        }
        why.is_some()
    }

    /// Records how much memory this connection holds while it waits for its client.
    fn record_held_bytes(&self, bytes: usize) {
        let client = &self.client;
        let bytes = bytes + self.executor.session.held_bytes() + self.executor.host.subscription_bytes;
        if bytes != 0 || client.holds_memory() {
            self.server.client_memory.set_held(client, bytes);
        }
    }

    /// Sends the pipeline's requests to the node, and inserts the replies into the output. If some take long,
    /// the replies before them are sent in the meantime.
    async fn wait_for_node(
        &mut self,
        pipeline: &mut Pipeline,
        requests: &mut NodeRequests,
        began: Instant,
    ) -> Option<End> {
        // The semaphore is never closed.
        let permits = self.shared.node_request_permits.acquire_many(requests.len() as u32).await.ok();
        let responses = requests.send()?;
        let mut ended = tokio::select! {
            biased;
            // Poll this branch first: if all responses have arrived, the other branch need not be polled.
            _ = tokio::time::timeout(BATCH_WAIT, responses.wait_all()) => false,
            () = wait_until_killed(&self.client) => true,
        };
        // Release the permits now. A slow request, or a client that does not read, must not keep other
        // connections from sending requests.
        drop(permits);
        if responses.value_bytes() >= LONG_REPLY {
            self.record_held_bytes(pipeline.held_bytes() + responses.value_bytes());
        }
        pipeline.answered += requests.insert_replies(&pipeline.output, &responses);
        while !ended && !requests.is_empty() {
            pipeline.record_metrics(&self.executor.host, began);
            let held = pipeline.held_bytes() + requests.merged().len() + responses.value_bytes();
            if let Some(end) = self.send(requests.merged(), held).await {
                return Some(end);
            }
            requests.clear_merged();
            ended = tokio::select! {
                () = responses.wait_next() => false,
                () = wait_until_killed(&self.client) => true,
            };
            pipeline.answered += requests.insert_replies(&pipeline.output, &responses);
        }
        pipeline.answered += requests.fail_missing(&pipeline.output);
        requests.finish(&mut pipeline.output);
        if ended {
            // Sends the replies that exist. Requests that were not run yet are dropped.
            let _ = self.send(&pipeline.output, pipeline.held_bytes()).await;
            return Some(End::Closed);
        }
        None
    }

    /// Sends replies. `held` is how much memory the connection holds while the client does not read them.
    async fn send(&mut self, output: &[u8], held: usize) -> Option<End> {
        if output.is_empty() {
            return None;
        }
        let limit = self.server.config.client_output_limit;
        // The output was shorter than `OUTPUT_CHUNK` before its last reply was added. So if it exceeds
        // `limit + OUTPUT_CHUNK`, that reply alone is over the limit.
        if output.len() as u64 > limit + OUTPUT_CHUNK as u64 {
            return Some(End::SlowReader(format!(
                "a reply of {} bytes is over the limit of {limit} bytes that client-output-limit sets",
                output.len()
            )));
        }
        let mut rest = output;
        while !rest.is_empty() {
            let sent = match self.stream.try_write(rest) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                    self.record_held_bytes(held);
                    match self.wait_for_reader(rest.len(), async |stream| stream.write(rest).await).await {
                        Ok(sent) => sent,
                        Err(end) => return Some(end),
                    }
                }
                other => other,
            };
            match sent {
                Ok(0) | Err(_) => return Some(End::Closed),
                Ok(len) => {
                    self.server.metrics.bytes_out.add(len as u64);
                    rest = rest.get(len..).unwrap_or_default();
                }
            }
        }
        let flushed = match self.stream.try_flush() {
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                match self.wait_for_reader(output.len(), async |stream| stream.flush().await).await {
                    Ok(flushed) => flushed,
                    Err(end) => return Some(end),
                }
            }
            other => other,
        };
        flushed.err().map(|_| End::Closed)
    }

    /// Runs `send`, which waits until the client has read enough. Gives up after `client-write-timeout`, or
    /// if the client is killed. `left` is the number of unsent bytes, for the error message.
    async fn wait_for_reader<T>(
        &mut self,
        left: usize,
        send: impl AsyncFnOnce(&mut Stream) -> io::Result<T>,
    ) -> Result<io::Result<T>, End> {
        let patience = self.server.config.client_write_timeout;
        tokio::select! {
            sent = tokio::time::timeout(patience, send(&mut self.stream)) => sent.map_err(|_| {
                End::SlowReader(format!(
                    "it took none of {left} bytes of answers for {} s, which client-write-timeout allows",
                    patience.as_secs()
                ))
            }),
            () = wait_until_killed(&self.client) => Err(End::Closed),
        }
    }
}

/// Appends bytes that have arrived to `input`, and returns their number. It is 0 if the client has closed the
/// connection.
fn poll_append(stream: &mut Stream, cx: &mut Context<'_>, input: &mut Vec<u8>) -> Poll<io::Result<usize>> {
    RECEIVED.with_borrow_mut(|received| {
        let mut buffer = ReadBuf::new(received);
        ready!(Pin::new(stream).poll_read(cx, &mut buffer))?;
        input.extend_from_slice(buffer.filled());
        Poll::Ready(Ok(buffer.filled().len()))
    })
}

/// Waits until the client is killed.
async fn wait_until_killed(client: &Client) {
    while !client.is_killed() {
        client.notified().await;
    }
}
