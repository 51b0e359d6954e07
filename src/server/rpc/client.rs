//! [`Clients`]: the gRPC service for clients.
//!
//! A call has the status OK only if it has succeeded. Otherwise a trailer tells whether it has had no effect.

use super::convert;
use super::limits::Memory;
use super::proto;
use super::proto::esker_server::Esker;
use crate::limited_listener::Caller;
use crate::node::NodeHandle;
use crate::tasks;
use bytes::Bytes;
use esker::Durability;
use esker_cluster::causality::ContextKey;
use esker_cluster::request::{Operation, Rejection, Request, Response, SessionToken};
use esker_cluster::store::{Change, KeyspaceId};
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::{Request as Call, Response as Answer, Status};

/// Decides whether a call may be made, from its metadata and the address of its sender.
pub type Check = Arc<dyn Fn(&MetadataMap, Option<SocketAddr>) -> Result<(), Status> + Send + Sync>;

/// Defaults for what a client does not specify, and the checks and limits for all calls.
#[derive(Clone)]
pub struct ClientDefaults {
    /// The durability of writes.
    pub durability: Durability,
    /// How long a request is tried.
    pub timeout: Duration,
    /// Checks who may make calls. Without it everybody may.
    pub check: Option<Check>,
    /// Limits the memory of all calls together. Without it there is no limit.
    pub memory: Option<Arc<dyn Memory>>,
}

impl Default for ClientDefaults {
    fn default() -> ClientDefaults {
        ClientDefaults {
            durability: Durability::Synced,
            timeout: Duration::from_secs(5),
            check: None,
            memory: None,
        }
    }
}

impl fmt::Debug for ClientDefaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientDefaults")
            .field("durability", &self.durability)
            .field("timeout", &self.timeout)
            .field("check", &self.check.is_some())
            .finish_non_exhaustive()
    }
}

/// The header with the token of a session.
const SESSION: &str = "esker-session";

/// The number of keys in one page of a scan.
const PIECE: usize = 500;

/// How many pages of a scan may wait for a slow client.
const PIECES_AHEAD: usize = 2;

/// The gRPC service for clients.
pub(super) struct Clients {
    pub(super) node: NodeHandle,
    pub(super) defaults: ClientDefaults,
}

impl Clients {
    fn check<T>(&self, call: &Call<T>) -> Result<(), Status> {
        let from = call.extensions().get::<Caller>().map(|caller| caller.from);
        self.defaults.check.as_ref().map_or(Ok(()), |check| check(call.metadata(), from))
    }

    /// Builds a request to the node from an operation and the client's options.
    fn request(
        &self,
        keyspace: &str,
        options: Option<&proto::Options>,
        operation: impl FnOnce(KeyspaceId) -> Result<Operation, Rejection>,
    ) -> Result<Request, Rejection> {
        let name = if keyspace.is_empty() { "default" } else { keyspace };
        let view = self.node.view();
        let known = view.keyspace(name).map(|definition| definition.id);
        let keyspace = known.ok_or_else(|| match view.state {
            Some(_) if view.lists(name) => Rejection::NotReady(format!(
                "a majority of the members has not confirmed the keyspace `{name}` yet: ask again"
            )),
            Some(_) => Rejection::Invalid(format!("there is no replicated keyspace `{name}`")),
            None => Rejection::NotReady("this node is not part of a cluster yet: ask again".to_owned()),
        })?;
        let (operation, options) = (operation(keyspace)?, options.copied().unwrap_or_default());
        let durability = convert::durability(&options)?.unwrap_or(self.defaults.durability);
        let timeout = match options.timeout_ms {
            0 => self.defaults.timeout,
            ms => Duration::from_millis(ms.into()),
        };
        let (level, sloppy) = (convert::level(&options)?, options.sloppy);
        Ok(Request { keyspace, operation, level, sloppy, durability, timeout })
    }

    /// Sends a request to the node, in the session that the headers name, and converts the response.
    async fn respond<T>(
        &self,
        request: Result<Request, Rejection>,
        headers: &MetadataMap,
        convert: fn(Response, ContextKey) -> Result<T, Status>,
    ) -> Result<Answer<T>, Status> {
        let mut request = request.map_err(convert::rejected)?;
        let token = session_of(headers).map_err(convert::rejected)?;
        let (pending, key) =
            (token.map(|token| self.node.in_session(token, &mut request)), request.context_key());
        let (began, response) = (Instant::now(), self.node.request_and_announce(request).await);
        self.node.calls().observe(began.elapsed(), 1);
        let next = pending.and_then(|pending| pending.after(&response).to_string().parse().ok());
        let mut answer = convert(response, key).map(Answer::new);
        if let Some(next) = next {
            answer.as_mut().map_or_else(Status::metadata_mut, Answer::metadata_mut).insert(SESSION, next);
        }
        answer
    }
}

fn session_of(headers: &MetadataMap) -> Result<Option<SessionToken>, Rejection> {
    let parsed = headers.get(SESSION).map(|text| String::from_utf8_lossy(text.as_bytes()).parse());
    parsed.transpose().map_err(|why| Rejection::Invalid(format!("`{SESSION}`: {why}")))
}

#[tonic::async_trait]
impl Esker for Clients {
    async fn get(&self, call: Call<proto::GetRequest>) -> Result<Answer<proto::GetAnswer>, Status> {
        self.check(&call)?;
        let (headers, _, proto::GetRequest { keyspace, key, context, options }) = call.into_parts();
        let request = self.request(&keyspace, options.as_ref(), |id| {
            let context = convert::context(context, id.context_key(&key))?;
            Ok(Operation::Get { key: convert::slice(key), context })
        });
        self.respond(request, &headers, convert::get_answer).await
    }

    async fn put(&self, call: Call<proto::PutRequest>) -> Result<Answer<proto::WriteAnswer>, Status> {
        self.check(&call)?;
        let (headers, _, proto::PutRequest { keyspace, key, value, context, ttl_ms, options }) =
            call.into_parts();
        if let Some(search) = ttl_ms.and_then(|_| self.node.search_for_time()) {
            search.await.map_err(convert::rejected)?;
        }
        let request = self.request(&keyspace, options.as_ref(), |id| {
            let context = convert::context(context, id.context_key(&key))?;
            let change = Change::Put {
                value: convert::value(value)?,
                expires_at: ttl_ms
                    .map(|ttl_ms| convert::expiry(ttl_ms, self.node.known_ms()?))
                    .transpose()?,
            };
            Ok(Operation::Write { key: convert::slice(key), change, context })
        });
        self.respond(request, &headers, convert::write_answer).await
    }

    async fn delete(&self, call: Call<proto::DeleteRequest>) -> Result<Answer<proto::WriteAnswer>, Status> {
        self.check(&call)?;
        let (headers, _, proto::DeleteRequest { keyspace, key, context, options }) = call.into_parts();
        let request = self.request(&keyspace, options.as_ref(), |id| {
            let context = convert::context(context, id.context_key(&key))?;
            Ok(Operation::Write { key: convert::slice(key), change: Change::Delete, context })
        });
        self.respond(request, &headers, convert::write_answer).await
    }

    type ScanStream = ReceiverStream<Piece>;

    async fn scan(&self, call: Call<proto::ScanRequest>) -> Result<Answer<Self::ScanStream>, Status> {
        self.check(&call)?;
        let proto::ScanRequest { keyspace, from, limit, values, options } = call.into_inner();
        let first = Operation::Scan { from: from.to_vec(), limit: PIECE, values };
        let (sender, pieces) = mpsc::channel(PIECES_AHEAD);
        let request = self.request(&keyspace, options.as_ref(), |_| Ok(first)).map_err(convert::rejected)?;
        tasks::spawn(scan(self.node.clone(), request, limit, sender));
        Ok(Answer::new(ReceiverStream::new(pieces)))
    }

    async fn status(&self, call: Call<proto::StatusRequest>) -> Result<Answer<proto::StatusAnswer>, Status> {
        self.check(&call)?;
        let status = self.node.status().await;
        let status = status.ok_or_else(|| Status::unavailable("the node is stopped: ask another one"))?;
        Ok(Answer::new(convert::status(status)))
    }
}

/// Reads the pages of a scan and sends them to `sender`. Stops after `limit` keys (0 means no limit), at the
/// end of the keyspace, after a rejection, or when the client disconnects.
async fn scan(node: NodeHandle, template: Request, limit: u64, sender: mpsc::Sender<Piece>) {
    let Operation::Scan { mut from, values, .. } = template.operation.clone() else { return };
    let mut left = if limit == 0 { u64::MAX } else { limit };
    loop {
        let limit = left.min(PIECE as u64) as usize;
        let operation = Operation::Scan { from, limit, values };
        let response = node.request(Request { operation, ..template.clone() }).await;
        let (pairs, next) = match convert::without_collections(response) {
            Response::Scanned { pairs, next } => (pairs, next),
            other => {
                let _ = sender.send(Err(convert::rejected(convert::refusal(other)))).await;
                return;
            }
        };
        left = left.saturating_sub(pairs.len() as u64);
        let on = next.clone().unwrap_or_default();
        let sent = sender.send(Ok(convert::scan_piece(pairs, Bytes::from(on)))).await;
        match next {
            Some(next) if left > 0 && sent.is_ok() => from = next,
            _ => return,
        }
    }
}

/// A page of a scan, or its rejection.
type Piece = Result<proto::ScanAnswer, Status>;
