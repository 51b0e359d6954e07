//! [`request`]: a small HTTP/1.1 client for the command line. It supports only the responses that a node sends.

use crate::tls::{TLS_ONLY, TrustedAuthority};
use std::fmt;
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

impl HttpResponse {
    /// Whether the node refuses the request because it does not use TLS.
    pub(crate) fn needs_tls(&self) -> bool {
        self.status == 400 && self.body.starts_with(TLS_ONLY)
    }
}

/// Why there is no response.
#[derive(Debug)]
pub(crate) enum HttpError {
    /// The node cannot be reached, or the connection broke.
    Io(io::Error),
    /// The response does not come from an Esker node.
    Foreign,
    /// The connection ended before the response did.
    Incomplete,
}

impl fmt::Display for HttpError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            HttpError::Io(source) => match source.kind() {
                io::ErrorKind::ConnectionRefused => f.write_str("nobody listens there"),
                io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
                    f.write_str("nobody answers there in time")
                }
                _ => source.fmt(f),
            },
            HttpError::Incomplete => f.write_str("the connection ended without a complete response"),
            HttpError::Foreign => f.write_str("the response is not that of a node"),
        }
    }
}

impl From<io::Error> for HttpError {
    fn from(source: io::Error) -> HttpError {
        HttpError::Io(source)
    }
}

/// Sends a request to the node at this HTTP address, with TLS if there is an `authority`. `authorization` is the value of the
/// header `Authorization`.
pub(crate) fn request(
    at: &str,
    authority: Option<&TrustedAuthority>,
    method: &str,
    path: &str,
    authorization: Option<&str>,
) -> Result<HttpResponse, HttpError> {
    let stream = connect(at)?;
    stream.set_read_timeout(Some(if method == "GET" { PATIENCE } else { COMMAND_PATIENCE }))?;
    stream.set_write_timeout(Some(PATIENCE))?;
    let HttpResponse { status, body } =
        send(stream, at, authority, head(at, method, path, authorization, 0).as_bytes())?;
    Ok(HttpResponse { status, body: String::from_utf8(body).map_err(|_| HttpError::Foreign)? })
}

/// Like [`request`], with any bytes in the bodies of the request and the response.
pub(crate) fn transfer(
    at: &str,
    authority: Option<&TrustedAuthority>,
    method: &str,
    path: &str,
    authorization: Option<&str>,
    body: &[u8],
) -> Result<HttpResponse<Vec<u8>>, HttpError> {
    let stream = connect(at)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(TRANSFER_PATIENCE))?;
    stream.set_write_timeout(Some(TRANSFER_PATIENCE))?;
    send(
        stream,
        at,
        authority,
        &[head(at, method, path, authorization, body.len()).as_bytes(), body].concat(),
    )
}

fn head(at: &str, method: &str, path: &str, authorization: Option<&str>, length: usize) -> String {
    let secret = authorization.map(|value| format!("Authorization: {value}\r\n")).unwrap_or_default();
    format!(
        "{method} {path} HTTP/1.1\r\nHost: {at}\r\n{secret}Content-Length: {length}\r\nConnection: close\r\n\r\n"
    )
}

fn send(
    stream: TcpStream,
    at: &str,
    authority: Option<&TrustedAuthority>,
    request: &[u8],
) -> Result<HttpResponse<Vec<u8>>, HttpError> {
    let answer = match authority {
        Some(authority) => exchange(authority.secure(at, stream)?, request)?,
        None => exchange(stream, request)?,
    };
    parse(&answer).ok_or_else(|| match answer.is_empty() || answer.starts_with(b"HTTP/1.1 ") {
        true => HttpError::Incomplete,
        false => HttpError::Foreign,
    })
}

fn exchange(mut stream: impl Read + Write, request: &[u8]) -> io::Result<Vec<u8>> {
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
fn parse(answer: &[u8]) -> Option<HttpResponse<Vec<u8>>> {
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
