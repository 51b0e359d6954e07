//! [`Client`]: a blocking HTTP/1.1 client for the command line. Each request has a connection of its own.

use super::idle_timeout::IdleTimeout;
use crate::tls::{TLS_ONLY, TrustedAuthority};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::header::{AUTHORIZATION, CONNECTION, CONTENT_LENGTH, HOST};
use hyper::{Request, Version};
use hyper_util::rt::TokioIo;
use std::error::Error;
use std::io;
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};

/// How long connecting, each write and each read may take.
const PATIENCE: Duration = Duration::from_secs(5);

/// How long the response to a command may take. The node may wait for a majority of the members twice, four
/// seconds each time.
const COMMAND_PATIENCE: Duration = Duration::from_secs(12);

/// The read and write timeout of `transfer`. It is long because the node reads or writes megabytes for one
/// request. The node closes idle connections after the same time.
const TRANSFER_PATIENCE: Duration = Duration::from_secs(30);

/// The most bytes of a response that the client reads.
const MAX_ANSWER: usize = 16 << 20;

/// The response of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HttpResponse<Body = String> {
    /// The HTTP status.
    pub(crate) status: u16,
    /// The body.
    pub(crate) body: Body,
}

type BinaryResponse = HttpResponse<Vec<u8>>;

type Answer = Result<BinaryResponse, Box<dyn Error + Send + Sync>>;

impl HttpResponse {
    /// Whether the node refuses the request because it does not use TLS.
    pub(crate) fn needs_tls(&self) -> bool {
        self.status == 400 && self.body.starts_with(TLS_ONLY)
    }
}

const FOREIGN: &str = "the response is not that of a node";
const CUT: &str = "the connection ended without a complete response";

/// Sends requests to one node. Its errors say why there is no response. It must not be used in an async task.
#[derive(Clone, Default)]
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
        let patience = if method == "GET" { PATIENCE } else { COMMAND_PATIENCE };
        let HttpResponse { status, body } =
            self.send(method, path, &[], patience).map_err(|error| explain(&*error))?;
        Ok(HttpResponse { status, body: String::from_utf8(body).map_err(|_| FOREIGN)? })
    }

    /// Like [`request`](Self::request), with any bytes in the bodies of the request and the response.
    pub(crate) fn transfer(&self, method: &str, path: &str, body: &[u8]) -> Result<BinaryResponse, String> {
        self.send(method, path, body, TRANSFER_PATIENCE).map_err(|error| explain(&*error))
    }

    /// Fails if no byte is sent or received for as long as `patience`.
    fn send(&self, method: &str, path: &str, body: &[u8], patience: Duration) -> Answer {
        let stream = connect(&self.address)?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        let mut head = Request::builder()
            .method(method)
            .uri(path)
            .header(HOST, &self.address)
            .header(CONTENT_LENGTH, body.len())
            .header(CONNECTION, "close");
        if let Some(authorization) = &self.authorization {
            head = head.header(AUTHORIZATION, authorization);
        }
        let request = head.body(Full::new(Bytes::copy_from_slice(body)))?;
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let stream = IdleTimeout::new(tokio::net::TcpStream::from_std(stream)?, patience);
            match &self.authority {
                Some(authority) => exchange(authority.secure(&self.address, stream).await?, request).await,
                None => exchange(stream, request).await,
            }
        })
    }
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: Request<Full<Bytes>>,
) -> Answer {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // The response reports the errors of the connection.
    crate::tasks::spawn(async { drop(connection.await) });
    let (head, body) = sender.send_request(request).await?.into_parts();
    if head.version != Version::HTTP_11 {
        return Err(FOREIGN.into());
    }
    let body = Limited::new(body, MAX_ANSWER).collect().await?.to_bytes();
    Ok(HttpResponse { status: head.status.as_u16(), body: body.into() })
}

/// Says why there is no response.
fn explain(error: &(dyn Error + 'static)) -> String {
    if let Some(error) = error.downcast_ref::<hyper::Error>() {
        return match error.source() {
            Some(cause) => explain(cause),
            None if error.is_incomplete_message() => CUT.to_owned(),
            None => FOREIGN.to_owned(),
        };
    }
    match error.downcast_ref().map(io::Error::kind) {
        Some(io::ErrorKind::ConnectionRefused) => "nobody listens there".to_owned(),
        Some(io::ErrorKind::TimedOut) => "nobody answers there in time".to_owned(),
        Some(io::ErrorKind::UnexpectedEof) => CUT.to_owned(),
        _ => error.to_string(),
    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    fn listening() -> (TcpListener, Client) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        (listener, Client { address, ..Client::default() })
    }

    /// What the client makes of a server that sends `answer`, and closes the connection.
    fn answered(answer: &[u8]) -> Result<BinaryResponse, String> {
        let (listener, client) = listening();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let (mut stream, _) = listener.accept().unwrap();
                assert!(BufReader::new(&stream).lines().any(|line| line.unwrap().is_empty()));
                stream.write_all(answer).unwrap();
            });
            client.transfer("GET", "/status", &[])
        })
    }

    #[test]
    fn incomplete_responses_are_refused() {
        let sized = b"HTTP/1.1 503 Service Unavailable\r\ncontent-length: 5\r\n\r\nnot y";
        // A proxy may send this.
        let chunked =
            b"HTTP/1.1 503 No\r\ntransfer-encoding: chunked\r\n\r\n3\r\nnot\r\n2\r\n y\r\n0\r\n\r\n";
        for whole in [&sized[..], chunked] {
            assert_eq!(answered(whole), Ok(HttpResponse { status: 503, body: b"not y".to_vec() }));
            for cut in 0..whole.len() {
                assert_eq!(answered(&whole[..cut]), Err(CUT.to_owned()), "{cut}");
            }
        }
    }

    #[test]
    fn other_protocols_are_refused() {
        for foreign in [
            "-ERR unknown command 'GET'\r\n",
            "SSH-2.0-x\r\n\r\n",
            "HTTP/1.1 \r\n\r\n",
            "HTTP/1.0 200 OK\r\n\r\n",
        ] {
            assert_eq!(answered(foreign.as_bytes()), Err(FOREIGN.to_owned()), "{foreign}");
        }
    }

    #[test]
    fn a_silent_server_is_given_up() {
        let (_never_accepts, client) = listening();
        for body in [Vec::new(), vec![0; 32 << 20]] {
            let error = client.send("POST", "/", &body, Duration::from_millis(20)).unwrap_err();
            assert_eq!(explain(&*error), "nobody answers there in time");
        }
    }
}
