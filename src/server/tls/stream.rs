//! [`Stream`]: a connection, encrypted or not.

use super::Tls;
use super::explain::{explained, tls_error};
use super::greeting::{Arrival, Greeted, Proof, TLS_BEGINS, warn_of, warn_once};
use super::port::Port;
use std::fmt;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

/// A connection, with or without TLS. The first read or write performs the handshake, so a slow handshake
/// does not delay the accept loop.
pub(crate) struct Stream {
    state: State,
    proof: Proof,
    /// The other node's address, if this is an outgoing TLS connection.
    node: Option<Arc<str>>,
    /// An error that occurred after a read had already received some bytes. The next read returns it.
    fault: Option<io::Error>,
}

type Greeting = Pin<Box<dyn Future<Output = io::Result<Greeted>> + Send + Sync>>;

enum State {
    /// A connection without TLS. On a node without a certificate, `unread` holds the client's address and the
    /// port until the first read, which refuses the client if it starts a TLS handshake.
    Plain {
        stream: TcpStream,
        unread: Option<(SocketAddr, Port)>,
    },
    Greeting(Greeting),
    Secured(Box<TlsStream<TcpStream>>),
    /// The TLS handshake failed, or the client was refused before it.
    Refused,
}

impl Stream {
    /// A connection that this node has accepted at a port.
    pub(crate) fn accepted(
        stream: TcpStream,
        from: SocketAddr,
        port: Port,
        tls: Option<&Arc<Tls>>,
    ) -> Stream {
        let proof = Proof::default();
        let state = match tls.map(|tls| Arrival { from, port, tls: tls.clone(), proof: proof.clone() }) {
            Some(arrival) => State::Greeting(Box::pin(arrival.greet(stream))),
            None => State::Plain { stream, unread: Some((from, port)) },
        };
        Stream { state, proof, node: None, fault: None }
    }

    /// A connection to another node without TLS.
    pub(super) fn to_node(stream: TcpStream) -> Stream {
        let state = State::Plain { stream, unread: None };
        Stream { state, proof: Proof::default(), node: None, fault: None }
    }

    /// An encrypted connection to the node at this address.
    pub(super) fn secured_to_node(
        stream: tokio_rustls::client::TlsStream<TcpStream>,
        address: Arc<str>,
    ) -> Stream {
        let state = State::Secured(Box::new(stream.into()));
        Stream { state, proof: Proof::default(), node: Some(address), fault: None }
    }

    /// Returns the flag that says whether the other side may send node-to-node messages. The flag is final
    /// once the stream has received data.
    pub(crate) fn proof(&self) -> Proof {
        self.proof.clone()
    }

    /// Receives what has arrived, without waiting.
    pub(crate) fn try_read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let State::Plain { stream, unread: None } = &self.state {
            return stream.try_read(buffer);
        }
        let mut buffer = ReadBuf::new(buffer);
        at_once(|cx| Pin::new(&mut *self).poll_read(cx, &mut buffer)).map(|()| buffer.filled().len())
    }

    /// Writes as much of `bytes` as possible without waiting. With TLS, some data may stay buffered in the
    /// stream; [`try_flush`](Stream::try_flush) sends it.
    pub(crate) fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &self.state {
            State::Plain { stream, .. } => stream.try_write(bytes),
            _ => at_once(|cx| Pin::new(&mut *self).poll_write(cx, bytes)),
        }
    }

    /// Sends buffered TLS data without waiting.
    pub(crate) fn try_flush(&mut self) -> io::Result<()> {
        match &self.state {
            State::Plain { .. } => Ok(()),
            _ => at_once(|cx| Pin::new(&mut *self).poll_flush(cx)),
        }
    }
}

/// Polls a pending greeting (TLS detection and handshake). Returns `state` once no greeting is pending, or
/// the error if the greeting fails.
fn greeted<'a>(state: &'a mut State, cx: &mut Context<'_>) -> Poll<io::Result<&'a mut State>> {
    if let State::Greeting(greeting) = state {
        let greeted = ready!(greeting.as_mut().poll(cx));
        *state = State::Refused;
        *state = match greeted? {
            Greeted::Plain(stream) => State::Plain { stream, unread: None },
            Greeted::Secured(stream) => State::Secured(Box::new(TlsStream::Server(*stream))),
        };
    }
    Poll::Ready(Ok(state))
}

/// Polls an operation once. Returns the error `WouldBlock` if the operation would have to wait.
fn at_once<T>(operation: impl FnOnce(&mut Context<'_>) -> Poll<io::Result<T>>) -> io::Result<T> {
    match operation(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(done) => done,
        Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
    }
}

/// Refuses the client if `received` starts a TLS handshake on a port without TLS. Otherwise the client would
/// keep waiting for the handshake to continue.
fn refuse_tls(stream: &TcpStream, (from, port): (SocketAddr, Port), received: &[u8]) -> io::Result<()> {
    if received.first() != Some(&TLS_BEGINS) {
        return Ok(());
    }
    let _ = stream.try_write(port.has_no_tls());
    warn_of(from, port, "is refused: it uses TLS, and this node has no `tls-cert`");
    Err(io::ErrorKind::InvalidData.into())
}

/// Reads all TLS records that have arrived, until `buffer` is full. A single read returns only one record,
/// but requests that arrive together should run together.
fn read_records(
    stream: &mut TlsStream<TcpStream>,
    fault: &mut Option<io::Error>,
    cx: &mut Context<'_>,
    buffer: &mut ReadBuf<'_>,
) -> Poll<io::Result<()>> {
    if let Some(fault) = fault.take() {
        return Poll::Ready(Err(fault));
    }
    let before = buffer.filled().len();
    loop {
        let filled = buffer.filled().len();
        match Pin::new(&mut *stream).poll_read(cx, buffer) {
            Poll::Ready(Ok(())) if buffer.filled().len() > filled && buffer.remaining() > 0 => {}
            Poll::Ready(Ok(())) => return Poll::Ready(Ok(())),
            other if filled == before => return other,
            Poll::Ready(Err(error)) => {
                *fault = Some(error);
                return Poll::Ready(Ok(()));
            }
            _ => return Poll::Ready(Ok(())),
        }
    }
}

/// Replaces a TLS error with a readable message. On an outgoing connection, `node` is the other node's
/// address, and the error is also logged. The other node checks this node's certificate in the last step of
/// the handshake, so its refusal may arrive only with a later read.
pub(super) fn refused_by(node: Option<&str>, error: io::Error) -> io::Error {
    let is_of_tls = tls_error(&error).is_some();
    let error = explained(error);
    if let Some(node) = node
        && is_of_tls
    {
        warn_once(format!("the node at {node} cannot be reached: {error}"));
    }
    error
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Stream { state, node, fault, .. } = self.get_mut();
        match ready!(greeted(state, cx))? {
            State::Plain { stream, unread } => {
                let before = buffer.filled().len();
                ready!(Pin::new(&mut *stream).poll_read(cx, buffer))?;
                let refused = unread.take().map(|client| {
                    refuse_tls(stream, client, buffer.filled().get(before..).unwrap_or_default())
                });
                Poll::Ready(refused.unwrap_or(Ok(())))
            }
            State::Secured(stream) => {
                read_records(stream, fault, cx, buffer).map_err(|error| refused_by(node.as_deref(), error))
            }
            State::Greeting(_) | State::Refused => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match ready!(greeted(&mut self.get_mut().state, cx))? {
            State::Plain { stream, .. } => Pin::new(stream).poll_write(cx, bytes),
            State::Secured(stream) => Pin::new(stream).poll_write(cx, bytes).map_err(explained),
            State::Greeting(_) | State::Refused => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match ready!(greeted(&mut self.get_mut().state, cx))? {
            State::Plain { stream, .. } => Pin::new(stream).poll_write_vectored(cx, pieces),
            State::Secured(stream) => Pin::new(stream).poll_write_vectored(cx, pieces).map_err(explained),
            State::Greeting(_) | State::Refused => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().state {
            State::Plain { stream, .. } => Pin::new(stream).poll_flush(cx),
            State::Secured(stream) => Pin::new(stream).poll_flush(cx).map_err(explained),
            State::Greeting(_) | State::Refused => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().state {
            State::Plain { stream, .. } => Pin::new(stream).poll_shutdown(cx),
            State::Secured(stream) => Pin::new(stream).poll_shutdown(cx).map_err(explained),
            State::Greeting(_) | State::Refused => Poll::Ready(Ok(())),
        }
    }
}

impl Drop for Stream {
    /// Sends the TLS alert `close_notify`. Without it, a client could take the end of the stream for a broken
    /// connection.
    fn drop(&mut self) {
        if let State::Secured(stream) = &mut self.state {
            let _ = at_once(|cx| Pin::new(stream).poll_shutdown(cx));
        }
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.state {
            State::Plain { .. } => "a plain stream",
            State::Greeting(_) => "a stream before its greeting",
            State::Secured(_) => "an encrypted stream",
            State::Refused => "a refused stream",
        })
    }
}
