//! The routes: which function answers a request, who may send it, and what form the answer has.

use super::call::{Call, Query, Refused, unavailable};
use super::permission::{check_operator, check_viewer};
use super::port::{self, Reply};
use super::recent::Recent;
use super::{
    adopt, backup, checkpoint, console, drain, exposition, forget, key, keyspace, operator, plan, repair,
    restore, status,
};
use crate::backup::Checkpoints;
use crate::health::Health;
use crate::limited_listener::Caller;
use crate::server::Server;
use crate::serving::Handler;
use crate::tasks::{self, Boxed};
use Form::{Bare, Json, Line};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Method, Request, Response, StatusCode, header};

/// How long a connection may be idle.
const SILENCE: Duration = Duration::from_secs(30);

/// The methods, the path, and the function that answers. HEAD counts as GET.
type Route = (&'static [&'static str], &'static str, Form);

/// The routes that anybody may use. They show names only to [viewers](check_viewer), and `/key` asks for the
/// right to read.
static OPEN: [Route; 6] = [
    (&["GET"], "/healthz", Line(|_| Box::pin(async { Ok("ok".to_owned()) }))),
    (&["GET"], "/readyz", Line(|call| Box::pin(ready(call)))),
    (&["GET"], "/safe-to-stop", Line(|call| Box::pin(safe_to_stop(call)))),
    (&["GET"], "/metrics", Bare(|call| Box::pin(exposition::metrics(call)))),
    (&["GET"], "/key", Json(|call| Box::pin(key::look_up(call)))),
    (&["GET"], "/keyspaces", Json(|call| Box::pin(key::keyspaces(call)))),
];

/// The routes that change nothing, and that only [viewers](check_viewer) may use.
static VIEWS: [Route; 3] = [
    (&["GET"], "/status", Json(|call| Box::pin(status::document(call)))),
    (&["GET"], "/plan", Json(|call| Box::pin(plan::plan(call)))),
    (&["GET"], "/forget", Line(|call| Box::pin(forget::risks(call)))),
];

/// The routes that only [an operator](check_operator) may use.
static COMMANDS: [Route; 22] = [
    (&["GET", "POST"], "/adopt", Json(|call| Box::pin(adopt::adopt(call)))),
    (&["GET", "POST"], "/drain", Json(|call| Box::pin(drain::drain(call)))),
    (&["DELETE"], "/drain", Line(|call| Box::pin(drain::cancel(call)))),
    (&["GET", "POST"], "/keyspace", Json(|call| Box::pin(keyspace::keyspace(call)))),
    (&["POST"], "/forget", Line(|call| Box::pin(forget::forget(call)))),
    (&["POST"], "/move", Line(|call| Box::pin(operator::allow_move(call)))),
    (&["POST"], "/replace", Line(|call| Box::pin(operator::replace(call)))),
    (&["POST"], "/accept-loss", Line(|call| Box::pin(operator::accept_loss(call)))),
    (&["GET", "POST"], "/repair", Json(|call| Box::pin(repair::repair(call)))),
    (&["GET", "POST"], "/scrub", Json(|call| Box::pin(repair::scrub(call)))),
    (&["POST"], "/checkpoint", Line(|call| Box::pin(checkpoint::checkpoint(call)))),
    (&["POST"], "/backup", Bare(|call| Box::pin(backup::begin(call)))),
    (&["DELETE"], "/backup", Bare(|call| Box::pin(backup::end(call)))),
    (&["GET"], "/backup/bytes", Bare(|call| Box::pin(backup::bytes(call)))),
    (&["GET"], "/backup/checksum", Bare(|call| Box::pin(backup::checksum_of_piece(call)))),
    (&["POST"], "/restore", Bare(|call| Box::pin(restore::begin(call)))),
    (&["DELETE"], "/restore", Bare(|call| Box::pin(restore::end(call)))),
    (&["POST"], "/restore/marked", Bare(|call| Box::pin(restore::marked(call)))),
    (&["POST"], "/restore/member", Bare(|call| Box::pin(restore::begin_on_member(call)))),
    (&["DELETE"], "/restore/member", Bare(|call| Box::pin(restore::end_on_member(call)))),
    (&["POST"], "/restore/keyspace", Bare(|call| Box::pin(restore::keyspace(call)))),
    (&["POST"], "/restore/pairs", Bare(|call| Box::pin(restore::pairs(call)))),
];

const NO_ROUTE: &str = "there are /, /healthz, /readyz, /safe-to-stop, /metrics, /status, /key?key=KEY, /plan?change=NAME, and by POST \
                        /adopt?keyspace=NAME, /drain, /keyspace?name=NAME, /forget?node=ID, /move?node=ID, /replace?node=ID, \
                        /accept-loss, /scrub and /repair";

/// The function of a route, by the form of its answers and refusals.
enum Form {
    /// Both are a line of text.
    Line(fn(Call) -> Boxed<Result<String, Refused>>),
    /// Both are JSON.
    Json(fn(Call) -> Boxed<Result<Value, Refused>>),
    /// The answer is sent as it is, and a refusal is a text without a line break.
    Bare(fn(Call) -> Boxed<Result<Reply, Refused>>),
}

impl Form {
    async fn answer(&self, call: Call) -> Result<Reply, Refused> {
        match self {
            Line(answer) => Ok(Reply::line(&answer(call).await?)),
            Json(answer) => Ok(Reply::json(&answer(call).await?)),
            Bare(answer) => answer(call).await,
        }
    }

    fn refusal(&self, why: String) -> Reply {
        match self {
            Line(_) => Reply::line(&why),
            Json(_) => Reply::json(&json!({ "state": "refused", "reason": why })),
            Bare(_) => Reply::text(why),
        }
    }
}

/// Serves the routes until the future is dropped.
pub(crate) async fn serve(server: Arc<Server>, listener: TcpListener) {
    let tls = server.node.tls().cloned();
    let checkpoints = Arc::new(Checkpoints::new(server.config.data.join(checkpoint::DIRECTORY)));
    tasks::spawn(checkpoints.clone().keep_sweeping());
    let recent = Arc::new(Recent::default());
    let recording = recent.clone().record(server.clone());
    let handler = Handler(Arc::new(move |request| {
        let responding = respond(server.clone(), checkpoints.clone(), recent.clone(), request);
        Box::pin(async { Ok(responding.await) })
    }));
    tokio::join!(port::serve(listener, tls, SILENCE, handler), recording);
}

async fn respond(
    server: Arc<Server>,
    checkpoints: Arc<Checkpoints>,
    recent: Arc<Recent>,
    request: Request<Body>,
) -> Response<Body> {
    let (head, body) = request.into_parts();
    let method = if head.method == Method::HEAD { "GET" } else { head.method.as_str() };
    if let Some(file) = console::file(head.uri.path())
        && method == "GET"
    {
        return file.response(StatusCode::OK, &head.method);
    }
    let is_it = |(methods, path, _): &&Route| *path == head.uri.path() && methods.contains(&method);
    let caller = head.extensions.get::<Caller>();
    let (form, allowed) = if let Some((.., form)) = OPEN.iter().find(is_it) {
        (form, Ok(()))
    } else if let Some((.., form)) = VIEWS.iter().find(is_it) {
        (form, check_viewer(&server.access, &head))
    } else if let Some(((.., form), caller)) = COMMANDS.iter().find(is_it).zip(caller) {
        (form, check_operator(&server.access, caller.from, &head.headers))
    } else {
        return no_route(&head.method, head.uri.path());
    };
    let query = Query(head.uri.query().map(str::to_owned));
    let (is_post, method) = (method == "POST", head.method.clone());
    let answer = match allowed {
        Ok(()) => form.answer(Call { server, checkpoints, recent, head, is_post, query, body }).await,
        Err(refused) => Err(refused),
    };
    match answer {
        Ok(reply) => reply.response(StatusCode::OK, &method),
        Err((status, why)) => form.refusal(why).response(status, &method),
    }
}

/// The response to an unknown path, or to a method that the path does not take.
fn no_route(method: &Method, path: &str) -> Response<Body> {
    let routes = OPEN.iter().chain(&VIEWS).chain(&COMMANDS).filter(|route| route.1 == path);
    let methods: Vec<&str> = routes.flat_map(|route| route.0).copied().collect();
    if methods.is_empty() {
        return Reply::line(NO_ROUTE).response(StatusCode::NOT_FOUND, method);
    }
    let mut response = Reply::default().response(StatusCode::METHOD_NOT_ALLOWED, method);
    if let Ok(allowed) = HeaderValue::from_str(&methods.join(",").replace("GET", "GET,HEAD")) {
        response.headers_mut().insert(header::ALLOW, allowed);
    }
    response
}

/// Reasons name members and paths, so only viewers get them.
fn reason(call: &Call, why: String) -> String {
    if check_viewer(&call.server.access, &call.head).is_ok() {
        return why;
    }
    "log in as an unrestricted user to see why".to_owned()
}

async fn ready(call: Call) -> Result<String, Refused> {
    match Health::of(&call.server).await.readiness {
        Ok(()) => Ok("ready".to_owned()),
        Err(why) => Err(unavailable(reason(&call, why))),
    }
}

async fn safe_to_stop(call: Call) -> Result<String, Refused> {
    match Health::of(&call.server).await.may_stop {
        Ok(why) => Ok(format!("yes: {}", reason(&call, why))),
        Err(why) => Err(unavailable(format!("no: {}", reason(&call, why)))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body::Body as _;

    #[test]
    fn a_wrong_method_is_told_the_right_ones() {
        for (path, allowed) in [("/forget", "GET,HEAD,POST"), ("/backup", "POST,DELETE")] {
            let response = no_route(&Method::PUT, path);
            assert_eq!(response.status(), StatusCode::METHOD_NOT_ALLOWED);
            assert_eq!(response.headers()[header::ALLOW], allowed);
        }
    }

    #[test]
    fn head_gets_the_length_but_no_body() {
        let [get, head] = [Method::GET, Method::HEAD].map(|method| no_route(&method, "/nothing"));
        assert_eq!((head.status(), head.headers()), (StatusCode::NOT_FOUND, get.headers()));
        assert!(head.body().is_end_stream() && !get.body().is_end_stream());
    }
}
