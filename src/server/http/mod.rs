//! The HTTP routes: health, readiness, metrics and status, and the commands of an operator.

mod adopt;
mod backup;
mod checkpoint;
mod client;
mod command;
mod drain;
mod exposition;
mod forget;
mod keyspace;
mod machine;
mod operator;
mod plan;
mod repair;
mod restore;
mod status;

pub(crate) use checkpoint::is_plain_name;
pub(crate) use client::{HttpResponse, request, transfer};
pub(crate) use exposition::{CONTENT_TYPE, while_opening};

use crate::backup::Checkpoints;
use crate::health::Health;
use crate::limited_listener::{IdleTimeout, LimitedListener};
use crate::server::Server;
use crate::tls::Port;
use axum::Router;
use axum::extract::State;
use axum::extract::connect_info::Connected;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::serve::IncomingStream;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;

/// The most connections at once.
pub(crate) const CONNECTIONS: usize = 128;

/// How long a connection may be idle.
const SILENCE: Duration = Duration::from_secs(30);

/// Serves HTTP until the future is dropped.
pub(crate) async fn serve(server: Arc<Server>, listener: TcpListener) {
    let tls = server.node.tls().cloned();
    let listener = LimitedListener::new(listener, CONNECTIONS, IdleTimeout::Any(SILENCE), Port::Http, tls);
    let checkpoints = Arc::new(Checkpoints::new(server.config.data.join(checkpoint::DIRECTORY)));
    tokio::spawn(checkpoints.clone().keep_sweeping());
    let backups = backup::routes(server.clone(), checkpoints).merge(restore::routes(server.clone()));
    let service = router(server).merge(backups).into_make_service_with_connect_info::<ClientAddress>();
    if let Err(error) = axum::serve(listener, service).await {
        tracing::error!("the HTTP listener ended: {error}");
    }
}

/// The address of the client of a connection.
#[derive(Clone, Copy, Debug)]
struct ClientAddress(SocketAddr);

impl Connected<IncomingStream<'_, LimitedListener>> for ClientAddress {
    fn connect_info(stream: IncomingStream<'_, LimitedListener>) -> ClientAddress {
        ClientAddress(*stream.remote_addr())
    }
}

fn router(server: Arc<Server>) -> Router {
    Router::new()
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(ready))
        .route("/safe-to-stop", get(safe_to_stop))
        .route("/metrics", get(exposition))
        .route("/status", get(status))
        .route("/plan", get(plan::plan))
        .route("/adopt", get(adopt::adopt).post(adopt::adopt))
        .route("/drain", get(drain::drain).post(drain::drain).delete(drain::cancel))
        .route("/keyspace", get(keyspace::keyspace).post(keyspace::keyspace))
        .route("/forget", get(forget::risks).post(forget::forget))
        .route("/move", post(operator::allow_move))
        .route("/replace", post(operator::replace))
        .route("/accept-loss", post(operator::accept_loss))
        .route("/repair", get(repair::repair).post(repair::repair))
        .route("/checkpoint", post(checkpoint::checkpoint))
        .fallback(|| async {
            (
                StatusCode::NOT_FOUND,
                "there are /healthz, /readyz, /safe-to-stop, /metrics, /status, /plan?change=NAME, and by POST /adopt?keyspace=NAME, /drain, \
                 /keyspace?name=NAME, /forget?node=ID, \
                 /move?node=ID, /replace?node=ID, /accept-loss and /repair\n",
            )
        })
        .with_state(server)
}

async fn ready(State(server): State<Arc<Server>>) -> Response {
    match Health::of(&server).await.readiness {
        Ok(()) => "ready\n".into_response(),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response(),
    }
}

async fn safe_to_stop(State(server): State<Arc<Server>>) -> Response {
    match Health::of(&server).await.may_stop {
        Ok(why) => format!("yes: {why}\n").into_response(),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("no: {why}\n")).into_response(),
    }
}

async fn exposition(State(server): State<Arc<Server>>) -> Response {
    let kind = [(header::CONTENT_TYPE, exposition::CONTENT_TYPE)];
    (kind, exposition::render(&server, &Health::of(&server).await)).into_response()
}

async fn status(State(server): State<Arc<Server>>) -> Response {
    let kind = [(header::CONTENT_TYPE, "application/json")];
    (kind, format!("{}\n", status::document(&server, &Health::of(&server).await))).into_response()
}
