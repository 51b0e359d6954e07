//! [`Handler`] answers the requests of the peer port or of the HTTP port.

use crate::tasks::Boxed;
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, Response};

/// The future of a response.
pub(crate) type Answering = Boxed<Result<Response<Body>, Infallible>>;

/// Answers all requests of a port. The extensions of each request hold its
/// [`Caller`](crate::limited_listener::Caller).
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
