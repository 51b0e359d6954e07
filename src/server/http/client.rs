//! [`Client`]: a small HTTP/1.1 client for the command line. It supports only the responses that a node sends.

use crate::tls::{TLS_ONLY, TrustedAuthority};
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

/// How long connecting, each write and each read may take.
const PATIENCE: Duration = Duration::from_secs(5);

/// How long the response to a command may take. The node may wait for a majority of the members twice, four seconds each time.
const COMMAND_PATIENCE: Duration = Duration::from_secs(12);

/// The read and write timeout of `transfer`. It is long because the node reads or writes megabytes for one request. The node
/// closes idle connections after the same time.
const TRANSFER_PATIENCE: Duration = Duration::from_secs(30);

/// The most bytes of a response that the client reads.
const MAX_ANSWER: u64 = 16 << 20;

/// The response of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HttpResponse<Body = String> {
    /// The HTTP status.
    pub(crate) status: u16,
    /// The body.
    pub(crate) body: Body,
}

type BinaryResponse = HttpResponse<Vec<u8>>;

/// The bytes of a response, before they are parsed.
type Answer = io::Result<Vec<u8>>;

impl HttpResponse {
    /// Whether the node refuses the request because it does not use TLS.
    pub(crate) fn needs_tls(&self) -> bool {
        self.status == 400 && self.body.starts_with(TLS_ONLY)
    }
}

const FOREIGN: &str = "the response is not that of a node";

/// Sends requests to one node. Its errors say why there is no response.
#[derive(Default)]
pub(crate) struct Client {
    /// The HTTP address of the node.
    pub(crate) address: String,
    /// With it, the connection uses TLS.
    pub(crate) authority: Option<TrustedAuthority>,
    /// The value of the header `Authorization`.
    pub(crate) authorization: Option<String>,
}

impl Client {
    /// Sends a request without a body, whose response is a text.
    pub(crate) fn request(&self, method: &str, path: &str) -> Result<HttpResponse, String> {
        let read = if method == "GET" { PATIENCE } else { COMMAND_PATIENCE };
        let HttpResponse { status, body } = response(self.send(method, path, &[], read, PATIENCE))?;
        Ok(HttpResponse { status, body: String::from_utf8(body).map_err(|_| FOREIGN)? })
    }

    /// Like [`request`](Self::request), with any bytes in the bodies of the request and the response.
    pub(crate) fn transfer(&self, method: &str, path: &str, body: &[u8]) -> Result<BinaryResponse, String> {
        response(self.send(method, path, body, TRANSFER_PATIENCE, TRANSFER_PATIENCE))
    }

    /// Returns all that the node answers. `read` and `write` are the timeouts.
    fn send(&self, method: &str, path: &str, body: &[u8], read: Duration, write: Duration) -> Answer {
        let (at, length) = (&self.address, body.len());
        let stream = connect(at)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(read))?;
        stream.set_write_timeout(Some(write))?;
        let secret = self.authorization.as_ref().map(|value| format!("Authorization: {value}\r\n"));
        let head = format!(
            "{method} {path} HTTP/1.1\r\nHost: {at}\r\n{}Content-Length: {length}\r\nConnection: close\r\n\r\n",
            secret.unwrap_or_default()
        );
        let request = [head.as_bytes(), body].concat();
        match &self.authority {
            Some(authority) => exchange(authority.secure(at, stream)?, &request),
            None => exchange(stream, &request),
        }
    }
}

fn response(answer: Answer) -> Result<BinaryResponse, String> {
    let answer = answer.map_err(|error| match error.kind() {
        io::ErrorKind::ConnectionRefused => "nobody listens there".to_owned(),
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => "nobody answers there in time".to_owned(),
        _ => error.to_string(),
    })?;
    let is_cut = answer.is_empty() || answer.starts_with(b"HTTP/1.1 ");
    Ok(parse(&answer).ok_or(if is_cut {
        "the connection ended without a complete response"
    } else {
        FOREIGN
    })?)
}

fn exchange(mut stream: impl Read + Write, request: &[u8]) -> Answer {
    stream.write_all(request)?;
    let mut answer = Vec::new();
    stream.take(MAX_ANSWER).read_to_end(&mut answer)?;
    Ok(answer)
}

/// Resolves a name, and connects to the first of its addresses that accepts.
fn connect(at: &str) -> io::Result<TcpStream> {
    let mut refused = io::Error::new(io::ErrorKind::NotFound, "the host name has no address");
    for address in at.to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, PATIENCE) {
            Ok(stream) => return Ok(stream),
            Err(error) => refused = error,
        }
    }
    Err(refused)
}

/// Parses a response. `None` if it is incomplete or invalid.
fn parse(answer: &[u8]) -> Option<BinaryResponse> {
    let end = memchr::memmem::find(answer, b"\r\n\r\n")?;
    let head = std::str::from_utf8(answer.get(..end)?).ok()?;
    let body = answer.get(end + 4..)?;
    let mut lines = head.split("\r\n");
    let status = lines.next()?.strip_prefix("HTTP/1.1 ")?.get(..3)?.parse().ok()?;
    for line in lines {
        let (name, value) = line.split_once(':')?;
        if name.eq_ignore_ascii_case("content-length") && value.trim().parse() != Ok(body.len()) {
            return None;
        }
    }
    Some(HttpResponse { status, body: body.to_vec() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_responses_are_refused() {
        let whole = b"HTTP/1.1 503 Service Unavailable\r\ncontent-length: 5\r\n\r\nnot y";
        assert_eq!(parse(whole), Some(HttpResponse { status: 503, body: b"not y".to_vec() }));
        for cut in 0..whole.len() {
            assert_eq!(parse(&whole[..cut]), None, "{cut}");
        }
        for foreign in [&b"-ERR unknown command 'GET'\r\n"[..], b"SSH-2.0-x\r\n\r\n", b"HTTP/1.1 \r\n\r\n"] {
            assert_eq!(parse(foreign), None);
        }
    }
}
