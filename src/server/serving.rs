//! [`Handler`] answers the requests of the peer port or of the HTTP port. [`Incoming`] gives the gRPC server its connections.

use crate::limited_listener::{LimitedListener, LimitedStream};
use crate::tasks::Boxed;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, Response};
use tonic::codegen::tokio_stream::Stream;

/// The future of a response.
pub(crate) type Answering = Boxed<Result<Response<Body>, Infallible>>;

/// Answers all requests of a port. The extensions of each request hold its [`Caller`](crate::limited_listener::Caller).
#[derive(Clone)]
pub(crate) struct Handler(pub(crate) Arc<dyn Fn(Request<Body>) -> Answering + Send + Sync>);

impl Service<Request<Body>> for Handler {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Answering;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Answering {
        self.0(request)
    }
}

/// The accepted connections. The future owns the listener, and hands it back with each connection. Dropping it closes the listener.
pub(crate) struct Incoming(Boxed<(LimitedStream, LimitedListener)>);

impl Incoming {
    pub(crate) fn of(listener: LimitedListener) -> Incoming {
        Incoming(Box::pin(async move { (listener.next().await, listener) }))
    }
}

impl Stream for Incoming {
    type Item = Result<LimitedStream, Infallible>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.as_mut().poll(context).map(|(stream, listener)| {
            *self = Incoming::of(listener);
            Some(Ok(stream))
        })
    }
}
