//! [`NodeRequests`]: the requests of one pipeline that the node answers, sent together.
//!
//! Other nodes take part in these requests, so each of them takes a while. A client that sends a pipeline
//! waits for all replies anyway. Its requests are therefore sent to the node together, and each reply is
//! inserted later, where its command stood:
//!
//! ```text
//!   output    +OK\r\n  ▲   $1\r\nx\r\n  ▲  ▲
//!                      │                │  └── slot 2
//!                      └── slot 0       └───── slot 1
//! ```
//! Invariants:
//! - No two commands have the same key or the same hash tag. So such commands take effect in their order, as
//!   in Redis Cluster. Other requests may take effect in any order.
//! - Any other command that reads or writes keys waits until all of these requests are answered. Commands
//!   without keys (PING, SELECT) run at once, and their replies keep their place.
//!
//! One command may send requests for several keys. A request may have a [`FollowUp`]: `DEL` reads a key
//! first, and then deletes what it read.

use crate::node::{NodeHandle, ResponseSink};
use esker_cluster::request::{Operation, Rejection, Request, Response};
use esker_redis::keyspace::{Outbox, Sent, hash_tag};
use esker_redis::{ErrorReply, Reply};
use esker_replicated::responses::STOPPING;
use std::any::Any;
use std::collections::{HashMap, HashSet, VecDeque};
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Poll, Waker};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The most requests that one connection sends to the node at once.
const MAX_PIPELINE_REQUESTS: usize = 512;

/// The most requests that all connections together send to the node at once. A connection waits for permits,
/// because the node rejects requests when it has too many. This limit is below the node's own, which leaves
/// room for gRPC clients.
pub(crate) const MAX_NODE_REQUESTS: usize = 4096;

/// When the output reaches this size, it is sent, even if there are more requests.
pub(crate) const OUTPUT_CHUNK: usize = 256 << 10;

/// A buffer shrinks to this capacity when its pipeline returns to the pool.
pub(crate) const KEEP_BUFFER: usize = 64 << 10;

/// Writes the reply to a command from what the node answered.
type WriteReply<R> = Box<dyn FnOnce(R, &mut Reply<'_>) -> Result<(), ErrorReply> + Send>;

/// A callback that turns the node's responses into the reply to a command.
enum ReplyWriter {
    /// For a command with one request.
    One(WriteReply<Response>),
    /// For a command with `count` consecutive requests.
    Many { count: usize, write: WriteReply<Vec<Response>> },
}

impl ReplyWriter {
    /// Returns the number of responses that the reply needs.
    fn response_count(&self) -> usize {
        match self {
            ReplyWriter::One(_) => 1,
            ReplyWriter::Many { count, .. } => *count,
        }
    }

    fn write(self, responses: &NodeResponses, reply: &mut Reply<'_>) -> Result<(), ErrorReply> {
        match self {
            ReplyWriter::One(write) => write(responses.take_next().ok_or(STOPPING)?, reply),
            ReplyWriter::Many { count, write } => {
                let all: Option<Vec<Response>> = (0..count).map(|_| responses.take_next()).collect();
                write(all.ok_or(STOPPING)?, reply)
            }
        }
    }
}

/// A callback that gets the response to a request. It returns `Ok` with another request for the same key, or
/// `Err` with the final response.
pub(super) type FollowUp = Box<dyn FnOnce(Response) -> Result<Request, Response> + Send>;

/// Where a reply is inserted into the output.
struct ReplySlot {
    /// The byte offset in the output as it is before any reply is inserted.
    offset: usize,
    resp3: bool,
    /// Whether the client asked for no reply.
    suppressed: bool,
    writer: ReplyWriter,
}

/// The requests of one pipeline that the node answers.
#[derive(Default)]
pub(crate) struct NodeRequests {
    node: Option<NodeHandle>,
    requests: Vec<Request>,
    /// The follow-up of each request that has one, by index in `requests`.
    follow_ups: HashMap<usize, FollowUp>,
    /// The [`tag_hash`] of each of the `requests`. If two tags have the same hash, the second one waits. That
    /// is slower, but not wrong.
    tag_hashes: HashSet<u64>,
    slots: VecDeque<ReplySlot>,
    /// The output with the replies inserted, up to the first reply that is missing.
    merged: Vec<u8>,
    /// How much of the output is in `merged`.
    copied: usize,
}

impl NodeRequests {
    /// Whether no reply is missing.
    pub(crate) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// How many requests wait to be sent to the node.
    pub(crate) fn len(&self) -> usize {
        self.requests.len()
    }

    fn of(requests: &mut dyn Any) -> &mut NodeRequests {
        requests.downcast_mut().expect("the server is the host of its keyspaces")
    }

    /// Adds a request to those in `outbox`, unless the command must wait until they are answered.
    pub(super) fn add(
        Outbox { requests: all, offset, resp3 }: Outbox<'_>,
        node: &NodeHandle,
        request: Request,
        write: WriteReply<Response>,
    ) -> Sent {
        let all = NodeRequests::of(all);
        if !all.reserve(&request) {
            return Sent::NotYet;
        }
        all.node.get_or_insert_with(|| node.clone());
        all.requests.push(request);
        all.slots.push_back(ReplySlot { offset, resp3, suppressed: false, writer: ReplyWriter::One(write) });
        Sent::Together
    }

    /// Like [`add`](NodeRequests::add), for several requests, each for a different key. More than
    /// [`MAX_PIPELINE_REQUESTS`] are sent on their own.
    pub(super) fn add_all(
        Outbox { requests: all, offset, resp3 }: Outbox<'_>,
        node: &NodeHandle,
        requests: Vec<(Request, Option<FollowUp>)>,
        write: WriteReply<Vec<Response>>,
    ) -> Sent {
        if requests.len() > MAX_PIPELINE_REQUESTS {
            return Sent::Alone(Box::pin(in_batches(node.clone(), requests, resp3, write)));
        }
        let all = NodeRequests::of(all);
        let hashes: Vec<u64> = requests.iter().filter_map(|(request, _)| tag_hash(request)).collect();
        if all.requests.len() + requests.len() > MAX_PIPELINE_REQUESTS
            || hashes.iter().any(|hash| all.tag_hashes.contains(hash))
        {
            return Sent::NotYet;
        }
        all.tag_hashes.extend(hashes);
        all.node.get_or_insert_with(|| node.clone());
        let writer = ReplyWriter::Many { count: requests.len(), write };
        for (request, follow_up) in requests {
            all.follow_ups.extend(follow_up.map(|follow_up| (all.requests.len(), follow_up)));
            all.requests.push(request);
        }
        all.slots.push_back(ReplySlot { offset, resp3, suppressed: false, writer });
        Sent::Together
    }

    /// Reserves the hash tag of a request. Returns `false` if an earlier request has the tag, or there are
    /// too many requests.
    fn reserve(&mut self, request: &Request) -> bool {
        self.requests.len() < MAX_PIPELINE_REQUESTS
            && tag_hash(request).is_some_and(|hash| self.tag_hashes.insert(hash))
    }

    /// Leaves out the reply to the command added last: the client asked for none.
    pub(crate) fn suppress_last_reply(&mut self) {
        if let Some(slot) = self.slots.back_mut() {
            slot.suppressed = true;
        }
    }

    /// Sends the requests to the node. Returns `None` if there are none.
    pub(crate) fn send(&mut self) -> Option<Arc<NodeResponses>> {
        let node = self.node.take()?;
        let requests = std::mem::take(&mut self.requests);
        self.tag_hashes.clear();
        Some(NodeResponses::request(&node, requests, std::mem::take(&mut self.follow_ups)))
    }

    /// Inserts replies, up to the first that is missing or until there is enough to send. Returns how many.
    pub(crate) fn insert_replies(&mut self, output: &[u8], responses: &NodeResponses) -> u64 {
        let mut inserted = 0;
        while self.merged.len() < OUTPUT_CHUNK
            && self.slots.front().is_some_and(|slot| responses.has_next(slot.writer.response_count()))
        {
            self.insert_next(output, Some(responses));
            inserted += 1;
        }
        inserted
    }

    /// Inserts an error for each missing reply, because the connection no longer waits for it. Returns how
    /// many.
    pub(crate) fn fail_missing(&mut self, output: &[u8]) -> u64 {
        let missing = self.slots.len();
        while !self.slots.is_empty() {
            self.insert_next(output, None);
        }
        missing as u64
    }

    /// Inserts the next reply. If `responses` is `None`, inserts an error instead.
    fn insert_next(&mut self, output: &[u8], responses: Option<&NodeResponses>) {
        let Some(ReplySlot { offset, resp3, suppressed, writer }) = self.slots.pop_front() else { return };
        self.merged.extend_from_slice(output.get(self.copied..offset).unwrap_or_default());
        self.copied = offset;
        let before = self.merged.len();
        let mut reply = Reply::new(&mut self.merged, resp3);
        let written = responses.ok_or(STOPPING).and_then(|responses| writer.write(responses, &mut reply));
        if let Err(error) = written {
            self.merged.truncate(before);
            Reply::new(&mut self.merged, resp3).error(error.text());
        }
        if suppressed {
            self.merged.truncate(before);
        }
    }

    /// Returns the output that is ready to send. Call [`clear_merged`](NodeRequests::clear_merged) before
    /// more replies are inserted.
    pub(crate) fn merged(&self) -> &[u8] {
        &self.merged
    }

    /// Forgets the output that was sent.
    pub(crate) fn clear_merged(&mut self) {
        self.merged.clear();
    }

    /// Replaces the content of `output` with what is left to send, with all replies inserted. No reply may be
    /// missing.
    pub(crate) fn finish(&mut self, output: &mut Vec<u8>) {
        self.merged.extend_from_slice(output.get(self.copied..).unwrap_or_default());
        self.copied = 0;
        std::mem::swap(&mut self.merged, output);
        self.merged.clear();
        self.merged.shrink_to(KEEP_BUFFER);
    }
}

/// Sends the requests of one command in several batches, and returns the encoded reply.
async fn in_batches(
    node: NodeHandle,
    requests: Vec<(Request, Option<FollowUp>)>,
    resp3: bool,
    write: WriteReply<Vec<Response>>,
) -> Result<Vec<u8>, ErrorReply> {
    let (mut responses, mut rest, mut reply) = (Vec::new(), requests.into_iter(), Vec::new());
    while rest.len() > 0 {
        let (mut batch, mut follow_ups) = (Vec::new(), HashMap::new());
        for (number, (request, next)) in rest.by_ref().take(MAX_PIPELINE_REQUESTS).enumerate() {
            batch.push(request);
            follow_ups.extend(next.map(|next| (number, next)));
        }
        responses.extend(NodeResponses::request(&node, batch, follow_ups).take_all().await);
    }
    write(responses, &mut Reply::new(&mut reply, resp3)).map(|()| reply)
}

/// A hash of the keyspace and of the key's hash tag, or of the whole key if it has none. `None` if the
/// request is not for one key.
fn tag_hash(request: &Request) -> Option<u64> {
    let (Operation::Get { key, .. } | Operation::Write { key, .. }) = &request.operation else { return None };
    Some(xxh3_64_with_seed(hash_tag(key).unwrap_or(key), request.keyspace.0.into()))
}

struct State {
    responses: Vec<Option<Response>>,
    follow_ups: HashMap<usize, FollowUp>,
    /// How many responses were taken, in order.
    taken: usize,
    missing: usize,
    /// Bytes of the values in the responses that were not taken.
    value_bytes: usize,
    /// Whether the waiting task waits for the next `wanted` responses only, and not for all.
    waits_for_next: bool,
    wanted: usize,
    waker: Option<Waker>,
}

impl State {
    fn has_next(&self, count: usize) -> bool {
        let next = self.responses.get(self.taken..self.taken + count);
        next.is_some_and(|next| next.iter().all(Option::is_some))
    }

    fn is_ready(&self) -> bool {
        self.missing == 0 || (self.waits_for_next && self.has_next(self.wanted))
    }
}

/// The node's responses to the requests of one pipeline. They arrive in any order and are taken in the order
/// of the requests.
pub(crate) struct NodeResponses {
    state: Mutex<State>,
    node: Option<NodeHandle>,
    me: Weak<NodeResponses>,
}

/// Receives the response to a follow-up request, and stores it in the slot of the original request.
struct FollowUpResponse {
    responses: Arc<NodeResponses>,
    index: usize,
}

impl ResponseSink for FollowUpResponse {
    fn answer(&self, _index: usize, response: Response) {
        self.responses.answer(self.index, response);
    }
}

impl NodeResponses {
    fn with_count(count: usize) -> NodeResponses {
        let state = State {
            responses: std::iter::repeat_with(|| None).take(count).collect(),
            follow_ups: HashMap::new(),
            taken: 0,
            missing: count,
            value_bytes: 0,
            waits_for_next: false,
            wanted: 1,
            waker: None,
        };
        NodeResponses { state: Mutex::new(state), node: None, me: Weak::new() }
    }

    /// Sends `requests` to the node. `follow_ups` maps the index of a request to its follow-up.
    pub(super) fn request(
        node: &NodeHandle,
        requests: Vec<Request>,
        follow_ups: HashMap<usize, FollowUp>,
    ) -> Arc<NodeResponses> {
        let responses = Arc::new_cyclic(|me| {
            let responses = NodeResponses::with_count(requests.len());
            responses.state().follow_ups = follow_ups;
            NodeResponses { node: Some(node.clone()), me: me.clone(), ..responses }
        });
        node.request_all(requests, responses.clone());
        responses
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the next `count` responses have arrived. If not, [`wait_next`](NodeResponses::wait_next) waits
    /// for them.
    fn has_next(&self, count: usize) -> bool {
        let mut state = self.state();
        state.wanted = count;
        state.has_next(count)
    }

    /// Waits for all responses.
    pub(crate) async fn wait_all(&self) {
        self.wait(false).await;
    }

    /// Waits for the responses that the next reply needs.
    pub(crate) async fn wait_next(&self) {
        self.wait(true).await;
    }

    async fn wait(&self, for_next: bool) {
        poll_fn(|context| {
            let mut state = self.state();
            state.waits_for_next = for_next;
            if state.is_ready() {
                return Poll::Ready(());
            }
            state.waker = Some(context.waker().clone());
            Poll::Pending
        })
        .await;
    }

    /// Bytes of the values that have arrived and were not taken.
    pub(crate) fn value_bytes(&self) -> usize {
        self.state().value_bytes
    }

    /// Waits for all responses, and takes them.
    pub(super) async fn take_all(&self) -> Vec<Response> {
        self.wait_all().await;
        std::iter::from_fn(|| self.take_next()).collect()
    }

    /// Takes the next response, if it has arrived.
    fn take_next(&self) -> Option<Response> {
        let mut state = self.state();
        let taken = state.taken;
        let response = state.responses.get_mut(taken)?.take()?;
        state.value_bytes -= value_bytes(&response);
        state.taken += 1;
        Some(response)
    }
}

/// Bytes of the values in a response.
fn value_bytes(response: &Response) -> usize {
    match response {
        Response::Found { versions, .. } => versions.iter().map(|version| version.value.len()).sum(),
        _ => 0,
    }
}

impl ResponseSink for NodeResponses {
    fn answer(&self, index: usize, response: Response) {
        let mut state = self.state();
        if let Some(follow_up) = state.follow_ups.remove(&index) {
            drop(state);
            match (follow_up(response), &self.node, self.me.upgrade()) {
                (Ok(request), Some(node), Some(responses)) => {
                    node.request_all(vec![request], Arc::new(FollowUpResponse { responses, index }));
                }
                (Ok(_), ..) => self.answer(index, Response::Rejected(Rejection::Overloaded)),
                (Err(last), ..) => self.answer(index, last),
            }
            return;
        }
        let Some(slot) = state.responses.get_mut(index).filter(|slot| slot.is_none()) else { return };
        let bytes = value_bytes(&response);
        *slot = Some(response);
        state.value_bytes += bytes;
        state.missing -= 1;
        let waker = if state.is_ready() { state.waker.take() } else { None };
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use esker::Slice;
    use esker_cluster::request::Level;
    use esker_cluster::store::KeyspaceId;
    use std::time::Duration;

    /// Creates a reply slot for each `(offset, suppressed)` in `slots`, and an empty `NodeResponses` for
    /// them.
    fn requests(slots: &[(usize, bool)]) -> (NodeRequests, NodeResponses) {
        let mut requests = NodeRequests::default();
        for &(offset, suppressed) in slots {
            let writer = ReplyWriter::One(Box::new(|response, reply| match response {
                Response::Written { acks, .. } => {
                    reply.integer(acks.into());
                    Ok(())
                }
                _ => Err(ErrorReply::fixed("ERR not written")),
            }));
            requests.slots.push_back(ReplySlot { offset, resp3: false, suppressed, writer });
        }
        (requests, NodeResponses::with_count(slots.len()))
    }

    fn written(acks: u32) -> Response {
        Response::Written { context: Default::default(), acks, fallbacks: 0 }
    }

    #[test]
    fn replies_are_inserted_in_order_whatever_order_the_responses_have() {
        let mut output = b"+a\r\n+b\r\n".to_vec();
        let (mut requests, responses) = requests(&[(0, false), (4, true), (4, false), (8, false)]);
        responses.answer(2, Response::Rejected(Rejection::Overloaded));
        assert_eq!(requests.insert_replies(&output, &responses), 0);
        assert!(requests.merged().is_empty());
        responses.answer(0, written(1));
        // A second response to the same request is ignored.
        responses.answer(0, written(9));
        assert_eq!(requests.insert_replies(&output, &responses), 1);
        assert_eq!(requests.merged(), b":1\r\n");
        requests.clear_merged();
        responses.answer(1, written(2));
        responses.answer(3, written(3));
        assert_eq!(requests.insert_replies(&output, &responses), 3);
        assert!(requests.is_empty());
        output.extend_from_slice(b"+c\r\n");
        requests.finish(&mut output);
        assert_eq!(output, b"+a\r\n-ERR not written\r\n+b\r\n:3\r\n+c\r\n");
    }

    #[test]
    fn a_command_with_several_requests_gets_one_reply() {
        let (mut requests, _) = requests(&[(0, false)]);
        let write = |all: Vec<Response>, reply: &mut Reply<'_>| {
            reply.size(all.len());
            Ok(())
        };
        let writer = ReplyWriter::Many { count: 2, write: Box::new(write) };
        requests.slots.push_front(ReplySlot { offset: 0, resp3: false, suppressed: false, writer });
        let responses = NodeResponses::with_count(3);
        responses.answer(0, written(1));
        // The follow-up of this request sends nothing. It only replaces the response by another one, which is
        // final.
        responses.state().follow_ups.insert(1, Box::new(|_| Err(written(5))));
        responses.answer(2, written(3));
        assert_eq!(requests.insert_replies(b"", &responses), 0);
        responses.answer(1, written(1));
        assert_eq!((requests.insert_replies(b"", &responses), requests.merged()), (2, &b":2\r\n:3\r\n"[..]));
    }

    #[test]
    fn missing_replies_become_errors() {
        let mut output = b"+a\r\n".to_vec();
        let (mut requests, responses) = requests(&[(0, false), (4, false)]);
        responses.answer(0, written(1));
        assert_eq!((requests.insert_replies(&output, &responses), requests.fail_missing(&output)), (1, 1));
        requests.finish(&mut output);
        assert_eq!(output, format!(":1\r\n+a\r\n-{}\r\n", STOPPING).into_bytes());
    }

    #[tokio::test]
    async fn a_waiting_task_is_woken_by_all_responses_or_by_the_next() {
        let responses = Arc::new(NodeResponses::with_count(2));
        let all = tokio::spawn({
            let responses = responses.clone();
            async move { responses.wait_all().await }
        });
        tokio::task::yield_now().await;
        responses.answer(1, written(1));
        tokio::task::yield_now().await;
        assert!(!all.is_finished());
        responses.answer(0, written(1));
        all.await.expect("it is woken");
        let responses = NodeResponses::with_count(2);
        responses.answer(0, written(1));
        responses.wait_next().await;
    }

    #[test]
    fn two_requests_for_one_key_or_tag_are_not_sent_together() {
        let request = |keyspace, key: &str| Request {
            keyspace: KeyspaceId(keyspace),
            operation: Operation::Get { key: Slice::from(key), context: None },
            level: Level::Quorum,
            sloppy: false,
            durability: esker::Durability::Buffered,
            timeout: Duration::from_secs(1),
        };
        let mut requests = NodeRequests::default();
        assert!(requests.reserve(&request(1, "a")));
        assert!(!requests.reserve(&request(1, "a")));
        assert!(requests.reserve(&request(1, "b")) && requests.reserve(&request(2, "a")));
        assert!(requests.reserve(&request(1, "{c}1")) && requests.reserve(&request(1, "{d}1")));
        assert!(!requests.reserve(&request(1, "2{c}")));
    }
}
