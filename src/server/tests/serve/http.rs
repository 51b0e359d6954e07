//! Tests of the HTTP routes.

use crate::process::Server;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

/// Sends a GET request, and returns the status and body.
pub(crate) fn get(address: SocketAddr, path: &str) -> (u16, String) {
    ask(address, &format!("GET {path}"), "")
}

/// Sends a request with any method and additional headers, and returns the status and body.
pub(crate) fn ask(address: SocketAddr, what: &str, headers: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).unwrap();
    let host = if headers.contains("Host:") { String::new() } else { format!("Host: {address}\r\n") };
    write!(stream, "{what} HTTP/1.1\r\n{host}Connection: close\r\n{headers}\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

#[test]
fn health_metrics_and_status() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &[]);
    let mut client = server.client();
    client.play(
        "SET k v => +OK\nGET k => $v\nGET k => $v\nINCR k => -ERR value is not an integer or out of range",
    );
    assert_eq!(get(server.http, "/healthz"), (200, "ok\n".to_owned()));
    assert_eq!(get(server.http, "/readyz"), (200, "ready\n".to_owned()));
    // The header of another protocol must not turn a slow answer into an empty 200.
    for path in ["/status", "/metrics", "/safe-to-stop"] {
        assert_ne!(ask(server.http, &format!("GET {path}"), "grpc-timeout: 0n\r\n").1, "", "{path}");
    }
    let (status, metrics) = get(server.http, "/metrics");
    assert_eq!(status, 200);
    for line in [
        "esker_connected_clients 1",
        "esker_commands_total{command=\"get\"} 2",
        "esker_commands_total{command=\"set\"} 1",
        "esker_command_errors_total{command=\"incr\"} 1",
        "esker_request_duration_seconds_bucket{le=\"+Inf\"} 4",
        "esker_request_duration_seconds_count 4",
        "esker_store_read_only 0",
    ] {
        assert!(metrics.lines().any(|l| l == line), "no `{line}` in {metrics}");
    }
    let value = |name: &str| -> f64 {
        let found = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        found.unwrap_or_else(|| panic!("no `{name}` in {metrics}")).parse().unwrap()
    };
    let free = value("esker_disk_free_bytes");
    assert!(0.0 < free && free <= value("esker_disk_size_bytes"));
    assert!(value("esker_connected_clients_limit") > 1.0 && value("esker_processors") >= 1.0);
    assert!(value("esker_processor_seconds_total") > 0.0);
    for line in metrics.lines().filter(|line| !line.starts_with('#')) {
        let (name, value) = line.rsplit_once(' ').unwrap();
        assert!(name.starts_with("esker_") && value.parse::<f64>().is_ok(), "{line}");
    }
    let (status, body) = get(server.http, "/status");
    let body: serde_json::Value = serde_json::from_str(&body).unwrap();
    assert_eq!((status, &body["ready"]), (200, &serde_json::Value::Bool(true)));
    assert_eq!(body["databases"][0]["keyspace"], "default");
    assert_eq!(get(server.http, "/nothing").0, 404);
}

#[test]
fn requests_from_web_pages_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &[]);
    for order in ["/adopt?keyspace=default", "/forget?node=1", "/move?node=1", "/accept-loss"] {
        let order = format!("POST {order}");
        assert_ne!(ask(server.http, &order, "").0, 403, "{order}");
        let (status, why) = ask(server.http, &order, "Origin: http://example.com\r\n");
        assert!(status == 403 && why.contains("a web page asks for this"), "{order}: {status} {why}");
    }
}
