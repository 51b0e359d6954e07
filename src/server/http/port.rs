//! The connections of the HTTP port, and the [`Reply`] that each request gets.

use crate::limited_listener::{IdleTimeout, LimitedListener, LimitedStream};
use crate::serving::Handler;
use crate::tls::{Port, Tls};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use serde_json::Value;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::{Notify, watch};
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Method, Request, Response, StatusCode, Version, header};
use tonic::transport::server::Connected as _;

/// The most connections at once. 128 of them may be lasting.
pub(crate) const CONNECTIONS: usize = 144;

/// What every response tells browsers: load only from this port, make no markup or code of a string, and keep
/// nothing.
const FOR_BROWSERS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "no-referrer"),
    ("cache-control", "no-store"),
];

/// Serves HTTP until the future is dropped. Each connection then answers the request that it has, and closes.
/// A connection also closes once it has been idle for `silence`.
pub(super) async fn serve(listener: TcpListener, tls: Option<Arc<Tls>>, silence: Duration, handler: Handler) {
    let listener = LimitedListener::new(listener, CONNECTIONS, IdleTimeout::Any(silence), Port::Http, tls);
    // Not the server of `tonic`: it obeys the header `grpc-timeout`, and answers an expired request with the
    // status 200.
    let (_open, closed) = watch::channel(());
    loop {
        tokio::spawn(converse(listener.next().await, handler.clone(), closed.clone()));
    }
}

/// Answers the requests of one connection, until it ends or the sender of `closed` is dropped. A connection
/// that is not lasting ends after its first request.
async fn converse(stream: LimitedStream, Handler(handler): Handler, mut closed: watch::Receiver<()>) {
    let caller = stream.connect_info();
    let (must_end, requested) = (!stream.is_lasting(), Notify::new());
    let service = service_fn(|mut request: Request<Incoming>| {
        requested.notify_one();
        request.extensions_mut().insert(caller.clone());
        // A client of HTTP/1 learns of the end only from this header. HTTP/2 has a frame for it.
        let says_close = must_end && request.version() < Version::HTTP_2;
        let answering = handler(request.map(Body::new));
        async move {
            let mut response = answering.await?;
            if says_close {
                response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, Infallible>(response)
        }
    });
    let builder = Builder::new(TokioExecutor::new());
    let mut connection = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service));
    // An error is the client's, and ends only this connection.
    tokio::select! {
        _ = connection.as_mut() => return,
        () = requested.notified(), if must_end => connection.as_mut().graceful_shutdown(),
        _ = closed.changed() => connection.as_mut().graceful_shutdown(),
    }
    let _ = connection.await;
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
        for (name, value) in FOR_BROWSERS {
            response.headers_mut().insert(name, HeaderValue::from_static(value));
        }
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
