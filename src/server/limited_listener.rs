//! [`LimitedListener`]: a listener that limits the number of connections and closes idle ones.
//!
//! Each connection needs a file descriptor, and the store cannot write if the process runs out of
//! descriptors. When the limit is reached, new clients wait in the listen backlog until a connection ends. So
//! that one soon does, only some connections are *lasting*. The server asks the others to close. Otherwise
//! clients could keep health checks and other nodes out for ever.

use crate::node::{Challenge, new_challenge};
use crate::tls::{Port, Proof, Stream, Tls};
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep};

/// How long to wait after an error of `accept`, for example because the process has no file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// One in this many connections is kept free of lasting ones.
const BRIEF_SHARE: usize = 9;

/// The rule for closing the connection of an idle client.
#[derive(Clone, Copy, Debug)]
pub(crate) enum IdleTimeout {
    /// Close the connection if the client has not sent the protocol's handshake within this time. The second
    /// field is the length of the handshake in bytes. After the handshake, the protocol's own timeout
    /// applies.
    Handshake(Duration, usize),
    /// Close the connection if nothing is sent or received for this long.
    Any(Duration),
}

/// A listener with a limit on connections.
#[derive(Debug)]
pub(crate) struct LimitedListener {
    listener: TcpListener,
    permits: Arc<Semaphore>,
    lasting: Arc<Semaphore>,
    timeout: IdleTimeout,
    port: Port,
    tls: Option<Arc<Tls>>,
}

impl LimitedListener {
    pub(crate) fn new(
        listener: TcpListener,
        permits: usize,
        timeout: IdleTimeout,
        port: Port,
        tls: Option<Arc<Tls>>,
    ) -> LimitedListener {
        let lasting = Arc::new(Semaphore::new(permits - permits / BRIEF_SHARE));
        LimitedListener { listener, permits: Arc::new(Semaphore::new(permits)), lasting, timeout, port, tls }
    }

    /// Accepts the next connection, once the limit allows it.
    pub(crate) async fn next(&self) -> LimitedStream {
        loop {
            // The semaphore is never closed.
            let Ok(permit) = self.permits.clone().acquire_owned().await else { std::future::pending().await };
            match self.listener.accept().await {
                Ok((stream, from)) => {
                    let _ = stream.set_nodelay(true);
                    let stream = Stream::accepted(stream, from, self.port, self.tls.as_ref());
                    let timeout @ (IdleTimeout::Handshake(patience, _) | IdleTimeout::Any(patience)) =
                        self.timeout;
                    let end = Some(Box::pin(sleep(patience)));
                    let lasting = self.lasting.clone().try_acquire_owned().ok();
                    return LimitedStream {
                        stream,
                        from,
                        lasting,
                        _permit: permit,
                        timeout,
                        received: 0,
                        end,
                    };
                }
                Err(error) => {
                    tracing::warn!("a connection could not be accepted: {error}");
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }
}

/// An accepted connection. It counts towards the listener's connection limit until it is dropped.
#[derive(Debug)]
pub(crate) struct LimitedStream {
    stream: Stream,
    from: SocketAddr,
    lasting: Option<OwnedSemaphorePermit>,
    _permit: OwnedSemaphorePermit,
    timeout: IdleTimeout,
    /// Bytes received so far, until the handshake is complete.
    received: usize,
    /// When the connection times out. With [`IdleTimeout::Handshake`], this is `None` after the handshake.
    end: Option<Pin<Box<Sleep>>>,
}

impl LimitedStream {
    /// Whether the connection may stay open as long as its client wants.
    pub(crate) fn is_lasting(&self) -> bool {
        self.lasting.is_some()
    }

    /// Updates the idle timeout after a read or a write. `bytes` is the number of bytes received, so it is 0
    /// after a write.
    fn record_bytes(&mut self, bytes: usize) {
        let Some(end) = &mut self.end else { return };
        match self.timeout {
            IdleTimeout::Handshake(_, handshake_bytes) => {
                self.received += bytes;
                if self.received >= handshake_bytes {
                    self.end = None;
                }
            }
            IdleTimeout::Any(patience) => end.as_mut().reset(Instant::now() + patience),
        }
    }
}

/// The remote end of an accepted connection.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) from: SocketAddr,
    /// Whether the caller has shown a certificate of the cluster's authority.
    pub(crate) proof: Proof,
    /// What a node must sign on this connection. `None` if the system gives no random bytes.
    pub(crate) challenge: Option<Challenge>,
}

impl tonic::transport::server::Connected for LimitedStream {
    type ConnectInfo = Caller;

    fn connect_info(&self) -> Caller {
        Caller { from: self.from, proof: self.stream.proof(), challenge: new_challenge() }
    }
}

impl AsyncRead for LimitedStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buffer.filled().len();
        let read = Pin::new(&mut this.stream).poll_read(cx, buffer);
        if read.is_ready() {
            this.record_bytes(buffer.filled().len() - before);
        } else if this.end.as_mut().is_some_and(|end| end.as_mut().poll(cx).is_ready()) {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        read
    }
}

impl AsyncWrite for LimitedStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write(cx, bytes);
        if written.is_ready() {
            this.record_bytes(0);
        }
        written
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write_vectored(cx, pieces);
        if written.is_ready() {
            this.record_bytes(0);
        }
        written
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    const SHORT: Duration = Duration::from_millis(50);

    async fn bounded(permits: usize, timeout: IdleTimeout) -> (LimitedListener, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        (LimitedListener::new(listener, permits, timeout, Port::Http, None), address)
    }

    #[tokio::test]
    async fn connections_over_the_limit_wait() {
        let (bounded, address) = bounded(1, IdleTimeout::Handshake(Duration::from_secs(60), 1)).await;
        let (_a, mut b) =
            (TcpStream::connect(address).await.unwrap(), TcpStream::connect(address).await.unwrap());
        let first = bounded.next().await;
        assert!(tokio::time::timeout(SHORT, bounded.next()).await.is_err());
        drop(first);
        let mut second = bounded.next().await;
        second.write_all(b"in").await.unwrap();
        let mut received = [0; 2];
        b.read_exact(&mut received).await.unwrap();
        assert_eq!(&received, b"in");
    }

    #[tokio::test]
    async fn an_idle_connection_is_closed() {
        for timeout in [IdleTimeout::Handshake(SHORT, 1), IdleTimeout::Any(SHORT)] {
            let (bounded, address) = bounded(1, timeout).await;
            let mut client = TcpStream::connect(address).await.unwrap();
            let mut held = bounded.next().await;
            let mut byte = [0];
            assert_eq!(held.read(&mut byte).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
            // After the handshake, only `IdleTimeout::Any` closes an idle connection.
            drop(held);
            client = {
                drop(client);
                TcpStream::connect(address).await.unwrap()
            };
            client.write_all(b"x").await.unwrap();
            let mut held = bounded.next().await;
            held.read_exact(&mut byte).await.unwrap();
            let later = tokio::time::timeout(4 * SHORT, held.read(&mut byte)).await;
            assert_eq!(later.is_err(), matches!(timeout, IdleTimeout::Handshake(..)));
        }
    }

    #[tokio::test]
    async fn a_connection_without_a_complete_handshake_is_closed() {
        let (bounded, address) = bounded(1, IdleTimeout::Handshake(4 * SHORT, 3)).await;
        let mut client = TcpStream::connect(address).await.unwrap();
        client.write_all(b"ab").await.unwrap();
        let mut held = bounded.next().await;
        let mut byte = [0];
        for _ in 0..2 {
            held.read_exact(&mut byte).await.unwrap();
        }
        let end =
            tokio::time::timeout(Duration::from_secs(60), held.read(&mut byte)).await.expect("it is let go");
        assert_eq!(end.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }
}
