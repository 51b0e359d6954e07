//! [`Peers`]: the gRPC service for messages from other nodes.

use super::proto::peer_server::Peer;
use super::proto::{Done, Frames};
use crate::limited_listener::Caller;
use crate::node::{FrameFault, NodeHandle};
use tonic::{Code, Request, Response, Status, Streaming};

/// The error for a node that has shown no certificate although this node requires one.
const NO_CERTIFICATE: &str =
    "a node must show a certificate that the authority of the cluster (`tls-ca`) has signed";

/// Receives messages from other nodes.
pub(super) struct Peers {
    pub(super) node: NodeHandle,
}

impl Peers {
    async fn take(&self, mut stream: Streaming<Frames>) -> Result<(), Status> {
        loop {
            let message = stream.message().await.map_err(|status| match status.code() {
                // The bytes are not a gRPC message, or the message is too long.
                Code::Internal | Code::OutOfRange | Code::InvalidArgument => {
                    self.node.count_malformed();
                    Status::invalid_argument(status.message())
                }
                _ => status,
            })?;
            let Some(Frames { frames, events }) = message else { return Ok(()) };
            self.node.receive(frames).await.map_err(|fault| match fault {
                FrameFault::Malformed(_) => Status::invalid_argument(fault.to_string()),
                FrameFault::Stopped => Status::unavailable(fault.to_string()),
            })?;
            if !events.iter().all(|batch| self.node.receive_events(batch)) {
                self.node.count_malformed();
                return Err(Status::invalid_argument("a batch of events cannot be decoded"));
            }
        }
    }
}

#[tonic::async_trait]
impl Peer for Peers {
    async fn exchange(&self, request: Request<Streaming<Frames>>) -> Result<Response<Done>, Status> {
        let caller = request.extensions().get::<Caller>().filter(|caller| caller.proof.is_given());
        let from = caller.ok_or_else(|| Status::unauthenticated(NO_CERTIFICATE))?.from;
        let ended = tokio::select! {
            ended = self.take(request.into_inner()) => ended,
            () = self.node.stopped() => Err(Status::unavailable(FrameFault::Stopped.to_string())),
        };
        ended.map(|()| Response::new(Done {})).inspect_err(|status| match status.code() {
            Code::InvalidArgument => tracing::warn!("a stream from {from} was ended: {}", status.message()),
            _ => tracing::debug!("a stream from {from} ended: {status}"),
        })
    }
}
