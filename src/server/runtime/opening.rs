//! Answers health checks while the store is opening, which may take long after a crash.
//!
//! Each response closes its connection, so that a check after the store has opened reaches the regular HTTP routes.
use super::ServeError;
use crate::addresses::Addresses;
use crate::http;
use crate::limited_listener::{IdleTimeout, LimitedListener};
use crate::tls::{Port, Tls};
use axum::Router;
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use serde_json::json;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::TcpListener;

/// After this time the log says that the store is still opening.
const LONG: Duration = Duration::from_secs(3);

/// How long a connection may be idle.
const SILENCE: Duration = Duration::from_secs(10);

/// The state that health checks report while the store is opening.
#[derive(Debug)]
pub(super) struct Opening {
    since: Instant,
    addresses: Addresses,
    tls: Option<Arc<Tls>>,
    /// Bytes of the log that must be replayed.
    log_bytes: u64,
}

impl Opening {
    /// Records that the store in this directory starts to open.
    pub(super) fn begin(data: &Path, addresses: Addresses, tls: Option<Arc<Tls>>) -> Opening {
        let entries = std::fs::read_dir(data).into_iter().flatten().flatten();
        let segments = entries.filter(|entry| entry.path().extension().is_some_and(|kind| kind == "wal"));
        let log_bytes = segments.filter_map(|entry| Some(entry.metadata().ok()?.len())).sum();
        Opening { since: Instant::now(), addresses, tls, log_bytes }
    }

    /// A sentence about what the node is doing.
    fn message(&self) -> String {
        format!(
            "the store is being opened, for {} s: its log of {} MiB is replayed",
            self.since.elapsed().as_secs(),
            self.log_bytes.div_ceil(1 << 20)
        )
    }

    fn answer(&self, path: &str) -> Response {
        let uptime = self.since.elapsed().as_secs();
        let (status, kind, text) = match path {
            "/healthz" => (StatusCode::OK, "text/plain; charset=utf-8", "ok\n".to_owned()),
            "/status" => {
                let at = &self.addresses;
                let document = json!({
                    "version": env!("CARGO_PKG_VERSION"),
                    "uptime_seconds": uptime,
                    "ready": false,
                    "reason": self.message(),
                    "listen": { "resp": at.resp, "peer": at.peer, "http": at.http },
                    "node": null,
                });
                (StatusCode::OK, "application/json", format!("{document}\n"))
            }
            "/metrics" => (StatusCode::OK, http::CONTENT_TYPE, http::while_opening(uptime)),
            _ => (
                StatusCode::SERVICE_UNAVAILABLE,
                "text/plain; charset=utf-8",
                format!("{}\n", self.message()),
            ),
        };
        (status, [(header::CONTENT_TYPE, kind), (header::CONNECTION, "close")], text).into_response()
    }

    /// Answers HTTP until the future is dropped.
    ///
    /// # Errors
    /// If `axum::serve` fails.
    pub(super) async fn serve(self, listener: TcpListener) -> Result<(), ServeError> {
        let tls = self.tls.clone();
        let opening = Arc::new(self);
        let waiting = opening.clone();
        let router = Router::new().fallback(move |uri: Uri| std::future::ready(opening.answer(uri.path())));
        let listener =
            LimitedListener::new(listener, http::CONNECTIONS, IdleTimeout::Any(SILENCE), Port::Http, tls);
        let log = async {
            tokio::time::sleep(LONG).await;
            tracing::info!("{}", waiting.message());
            std::future::pending::<()>().await;
        };
        tokio::select! {
            ended = axum::serve(listener, router) => ended.map_err(ServeError::System),
            () = log => Ok(()),
        }
    }
}
