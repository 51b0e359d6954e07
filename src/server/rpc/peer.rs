//! [`Peers`]: the gRPC service for messages from other nodes.

use crate::limited_listener::Caller;
use crate::node::{FrameFault, NodeHandle, Visitor};
use crate::proto::peer::peer_server::Peer;
use crate::proto::peer::{Empty, Frames, Greeting};
use crate::tasks;
use crate::tls::warn_once;
use bytes::Bytes;
use std::net::SocketAddr;
use tokio::sync::mpsc;
use tonic::codegen::http::Extensions;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status, Streaming};

/// The service that nodes up to 0.1.4 call.
pub(super) const EARLIER_SERVICE: &str = "esker.v1.Peer";

/// Turns away a node that calls [`EARLIER_SERVICE`]. Both nodes log the reason.
pub(super) fn refuse_earlier_release(extensions: &Extensions) -> Status {
    match caller(extensions) {
        Ok(caller) => refuse(caller, crate::node::EARLIER_RELEASE),
        Err(status) => status,
    }
}

fn refuse(caller: &Caller, why: &str) -> Status {
    warn_once(format!("a node at {} is refused: {why}", caller.from.ip()));
    Status::unauthenticated(why)
}

fn caller(extensions: &Extensions) -> Result<&Caller, Status> {
    extensions.get().ok_or_else(|| Status::internal("the connection of this call is not known"))
}

fn visitor(caller: &Caller) -> Result<Visitor<'_>, Status> {
    let challenge =
        caller.challenge.as_ref().ok_or_else(|| Status::unavailable("the system gives no random bytes"))?;
    Ok(Visitor { from: caller.from.ip(), has_certificate: caller.proof.is_given(), challenge })
}

/// Receives messages from other nodes.
pub(super) struct Peers {
    pub(super) node: NodeHandle,
}

#[tonic::async_trait]
impl Peer for Peers {
    type ExchangeStream = ReceiverStream<Result<Empty, Status>>;

    async fn greet(&self, request: Request<Empty>) -> Result<Response<Greeting>, Status> {
        let visitor = visitor(caller(request.extensions())?)?;
        Ok(Response::new(Greeting { challenge: Bytes::copy_from_slice(visitor.challenge) }))
    }

    async fn exchange(
        &self,
        request: Request<Streaming<Frames>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        let (headers, extensions, stream) = request.into_parts();
        let caller = caller(&extensions)?;
        let proof =
            self.node.admission().admit(&visitor(caller)?, &headers).map_err(|why| refuse(caller, why))?;
        let (end, ended) = mpsc::channel(1);
        let (node, from) = (self.node.clone(), caller.from);
        drop(tasks::spawn(async move {
            if let Err(status) = serve(&node, from, stream).await {
                // The caller may be gone.
                let _ = end.send(Err(status)).await;
            }
        }));
        Ok(Response::from_parts(proof, ReceiverStream::new(ended), Extensions::new()))
    }
}

/// Passes the messages of one stream to the node, until either of them ends.
async fn serve(node: &NodeHandle, from: SocketAddr, stream: Streaming<Frames>) -> Result<(), Status> {
    let ended = tokio::select! {
        ended = take(node, stream) => ended,
        () = node.stopped() => Err(Status::unavailable(FrameFault::Stopped.to_string())),
    };
    ended.inspect_err(|status| match status.code() {
        Code::InvalidArgument => tracing::warn!("a stream from {from} was ended: {}", status.message()),
        _ => tracing::debug!("a stream from {from} ended: {status}"),
    })
}

async fn take(node: &NodeHandle, mut stream: Streaming<Frames>) -> Result<(), Status> {
    let mut parts = Vec::new();
    loop {
        let message = stream.message().await.map_err(|status| match status.code() {
            // The bytes are not a gRPC message, or the message is too long.
            Code::Internal | Code::OutOfRange | Code::InvalidArgument => {
                node.count_malformed();
                Status::invalid_argument(status.message())
            }
            _ => status,
        })?;
        let Some(Frames { mut frames, events, part }) = message else { return Ok(()) };
        parts.extend_from_slice(&part);
        if let Some(last) = frames.first_mut().filter(|_| !parts.is_empty()) {
            parts.extend_from_slice(last);
            *last = std::mem::take(&mut parts).into();
        }
        node.receive(frames).await.map_err(|fault| match fault {
            FrameFault::Damaged => Status::invalid_argument(fault.to_string()),
            FrameFault::Stopped => Status::unavailable(fault.to_string()),
        })?;
        if !events.iter().all(|batch| node.receive_events(batch)) {
            node.count_malformed();
            return Err(Status::invalid_argument("a batch of events cannot be decoded"));
        }
    }
}
