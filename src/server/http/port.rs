//! The connections of the HTTP port, and the [`Reply`] that each request gets.

use crate::limited_listener::{IdleTimeout, LimitedListener};
use crate::serving::{Handler, Incoming};
use crate::tls::{Port, Tls};
use http_body_util::Full;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Method, Response, StatusCode, header};
use tonic::transport::Server;

/// The most connections at once.
pub(crate) const CONNECTIONS: usize = 128;

/// Serves HTTP until the future is dropped. Each connection then answers the request that it has, and closes. A connection also
/// closes once it has been idle for `silence`.
pub(super) async fn serve(listener: TcpListener, tls: Option<Arc<Tls>>, silence: Duration, handler: Handler) {
    let listener = LimitedListener::new(listener, CONNECTIONS, IdleTimeout::Any(silence), Port::Http, tls);
    // Only a server that waits for a signal closes its connections when it is dropped.
    let (server, never) = (Server::builder().accept_http1(true), std::future::pending());
    if let Err(error) = server.serve_with_incoming_shutdown(handler, Incoming::of(listener), never).await {
        tracing::error!("the HTTP listener ended: {error}");
    }
}

/// The body of a response. The default is none.
#[derive(Default)]
pub(super) struct Reply {
    content_type: Option<&'static str>,
    bytes: Vec<u8>,
}

impl Reply {
    pub(super) fn of(content_type: &'static str, bytes: Vec<u8>) -> Reply {
        Reply { content_type: Some(content_type), bytes }
    }

    pub(super) fn text(text: String) -> Reply {
        Reply::of("text/plain; charset=utf-8", text.into())
    }

    pub(super) fn line(text: &str) -> Reply {
        Reply::text(format!("{text}\n"))
    }

    pub(super) fn json(document: &Value) -> Reply {
        Reply::of("application/json", format!("{document}\n").into())
    }

    /// The response to a request with `method`.
    pub(super) fn response(self, status: StatusCode, method: &Method) -> Response<Body> {
        let mut response = Response::new(Body::empty());
        *response.status_mut() = status;
        if let Some(content_type) = self.content_type {
            response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
        }
        response.headers_mut().insert(header::CONTENT_LENGTH, self.bytes.len().into());
        if method != Method::HEAD {
            *response.body_mut() = Body::new(Full::from(self.bytes));
        }
        response
    }
}
