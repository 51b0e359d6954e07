//! Answers health checks while the store is opening, which may take long after a crash.
//!
//! Each response closes its connection, so that a check after the store has opened reaches the regular HTTP
//! routes.

use super::port::{self, Reply};
use super::{console, exposition};
use crate::serving::Handler;
use crate::tls::Tls;
use serde_json::json;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::TcpListener;
use tonic::codegen::http::{HeaderValue, StatusCode, header};

/// After this time the log says that the store is still opening.
const LONG: Duration = Duration::from_secs(3);

/// How long a connection may be idle.
const SILENCE: Duration = Duration::from_secs(10);

/// The state that health checks report while the store is opening.
#[derive(Debug)]
pub(crate) struct Opening {
    since: Instant,
    tls: Option<Arc<Tls>>,
    /// Bytes of the log that must be replayed.
    log_bytes: u64,
}

impl Opening {
    /// Records that the store in this directory starts to open.
    pub(crate) fn begin(data: &Path, tls: Option<Arc<Tls>>) -> Opening {
        let entries = std::fs::read_dir(data).into_iter().flatten().flatten();
        let segments = entries.filter(|entry| entry.path().extension().is_some_and(|kind| kind == "wal"));
        let log_bytes = segments.filter_map(|entry| Some(entry.metadata().ok()?.len())).sum();
        Opening { since: Instant::now(), tls, log_bytes }
    }

    /// A sentence about what the node is doing.
    fn message(&self) -> String {
        format!(
            "the store is being opened, for {} s: its log of {} MiB is replayed",
            self.since.elapsed().as_secs(),
            self.log_bytes.div_ceil(1 << 20)
        )
    }

    fn answer(&self, path: &str) -> (StatusCode, Reply) {
        let uptime = self.since.elapsed().as_secs();
        let reply = match path {
            "/healthz" => Reply::line("ok"),
            "/status" => Reply::json(&json!({
                "version": env!("CARGO_PKG_VERSION"),
                "uptime_seconds": uptime,
                "ready": false,
                "reason": self.message(),
                "node": null,
            })),
            "/metrics" => exposition::while_opening(uptime),
            _ => match console::file(path) {
                Some(file) => file,
                None => return (StatusCode::SERVICE_UNAVAILABLE, Reply::line(&self.message())),
            },
        };
        (StatusCode::OK, reply)
    }

    /// Answers HTTP until the future is dropped.
    pub(crate) async fn serve(self, listener: TcpListener) {
        let opening = Arc::new(self);
        let answering = opening.clone();
        let handler = Handler(Arc::new(move |request| {
            let (status, reply) = answering.answer(request.uri().path());
            let mut response = reply.response(status, request.method());
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            Box::pin(std::future::ready(Ok(response)))
        }));
        let log = async {
            tokio::time::sleep(LONG).await;
            tracing::info!("{}", opening.message());
        };
        tokio::join!(port::serve(listener, opening.tls.clone(), SILENCE, handler), log);
    }
}
