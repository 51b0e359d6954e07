//! The *greeting* of an accepted connection, on a node that has a certificate. The node looks at the first
//! byte to see whether the client uses TLS, and if so performs the handshake.

use super::Tls;
use super::explain::explained;
use super::port::Port;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// How long a client may take for the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a refused client gets to read the error message before the connection is closed.
const FAREWELL: Duration = Duration::from_secs(1);

/// The first byte of a TLS handshake. Requests in the other protocols of a node never begin with it.
pub(super) const TLS_BEGINS: u8 = 0x16;

/// A shared flag that is set once the other side of a connection has shown a certificate signed by the
/// cluster's authority.
#[derive(Clone, Debug, Default)]
pub(crate) struct Proof(Arc<AtomicBool>);

impl Proof {
    fn give(&self) {
        self.0.store(true, Ordering::Release);
    }

    pub(crate) fn is_given(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

/// An accepted connection after TLS detection and, if the client uses TLS, the handshake.
pub(super) enum Greeted {
    Plain(TcpStream),
    Secured(Box<TlsStream<TcpStream>>),
}

/// A client that has connected to a port.
pub(super) struct Arrival {
    pub(super) from: SocketAddr,
    pub(super) port: Port,
    pub(super) tls: Arc<Tls>,
    pub(super) proof: Proof,
}

impl Arrival {
    /// Waits for the first byte of the client, and does the handshake. Logs why a client is refused.
    pub(super) async fn greet(self, stream: TcpStream) -> io::Result<Greeted> {
        if !self.tls.is_optional(self.port) {
            let greeted = timeout(HANDSHAKE_TIMEOUT, self.handshake(stream)).await;
            return greeted.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        }
        // A Redis client without TLS may stay silent indefinitely, but the peer port needs a timeout here.
        // Its HTTP/2 server starts with a write, which waits for this function, and `LimitedStream` applies
        // its timeout only to reads.
        let patience = if self.port == Port::Peer { HANDSHAKE_TIMEOUT } else { Duration::MAX };
        let first = timeout(patience, first_byte(&stream)).await??;
        if first == TLS_BEGINS {
            timeout(HANDSHAKE_TIMEOUT, self.secure(stream)).await?
        } else {
            Ok(Greeted::Plain(stream))
        }
    }

    async fn handshake(&self, stream: TcpStream) -> io::Result<Greeted> {
        if first_byte(&stream).await? == TLS_BEGINS {
            return self.secure(stream).await;
        }
        warn_of(self.from, self.port, "is refused: it does not use TLS");
        farewell(stream, self.port).await;
        Err(io::ErrorKind::InvalidData.into())
    }

    async fn secure(&self, stream: TcpStream) -> io::Result<Greeted> {
        let accepted = TlsAcceptor::from(self.tls.credentials().server(self.port)).accept(stream).await;
        let stream = accepted.map_err(explained).inspect_err(|error| {
            // Only TLS errors have the kind `InvalidData`. Do not warn about a client that just disconnects
            // during the handshake.
            if error.kind() == io::ErrorKind::InvalidData {
                warn_of(self.from, self.port, &format!("failed: {error}"));
            }
        })?;
        // The handshake has checked the certificate, if the client has shown one.
        if stream.get_ref().1.peer_certificates().is_some() {
            self.proof.give();
        }
        Ok(Greeted::Secured(Box::new(stream)))
    }
}

/// Logs what became of a connection.
pub(super) fn warn_of(from: SocketAddr, port: Port, outcome: &str) {
    warn_once(format!("a connection from {} to the {} port {outcome}", from.ip(), port.name()));
}

/// Returns the first byte of `stream` without consuming it.
async fn first_byte(stream: &TcpStream) -> io::Result<u8> {
    let mut first = [0];
    match stream.peek(&mut first).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(first[0]),
    }
}

/// Tells a client why it is refused. Then reads what the client still sends, because closing a socket with
/// unread bytes would discard the response.
async fn farewell(mut stream: TcpStream, port: Port) {
    let said = async {
        stream.write_all(&port.needs_tls()).await?;
        stream.shutdown().await?;
        let mut rest = [0; 1024];
        while stream.read(&mut rest).await? > 0 {}
        Ok::<_, io::Error>(())
    };
    let _ = timeout(FAREWELL, said).await;
}

/// The minimum time between two identical warnings. Refused clients keep retrying, and would flood the log.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// The maximum number of distinct warnings within `WARN_EVERY`. Further warnings are dropped.
const WARNINGS: usize = 100;

/// Logs a warning, unless the same warning was logged within `WARN_EVERY`.
pub(crate) fn warn_once(sentence: String) {
    static LOGGED: Mutex<Vec<(String, Instant)>> = Mutex::new(Vec::new());
    let mut logged = LOGGED.lock().unwrap_or_else(PoisonError::into_inner);
    logged.retain(|(_, at)| at.elapsed() < WARN_EVERY);
    if logged.len() < WARNINGS && logged.iter().all(|(said, _)| *said != sentence) {
        tracing::warn!("{sentence}");
        logged.push((sentence, Instant::now()));
    }
}
