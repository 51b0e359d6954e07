//! gRPC: the services for other nodes and for clients, on one listener. `proto/esker.proto` is the specification.
//!
//! | file | content |
//! |---|---|
//! | `peer` | messages from other nodes |
//! | `client` | requests from clients |
//! | `limits` | the memory limit of clients' calls |
//! | `convert` | conversions between protobuf messages and the types of the node |

mod client;
mod convert;
mod limits;
mod peer;

pub use crate::proto::v1 as proto;
pub use client::{Check, ClientDefaults};
pub use limits::Memory;

use crate::limited_listener::{IdleTimeout, LimitedListener, LimitedStream};
use crate::node::NodeHandle;
use crate::tls::{Port, Tls};
use proto::esker_server::EskerServer;
use proto::peer_server::PeerServer;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::TcpListener;
use tonic::codegen::tokio_stream::Stream;
use tonic::transport::Server;

/// HTTP/2 flow control: how many bytes of a stream, and of a connection, may be in flight.
const STREAM_WINDOW: u32 = 4 << 20;
const CONNECTION_WINDOW: u32 = 8 << 20;

/// How often an idle connection is pinged.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// The longest message from a client: a pair and some overhead.
const CLIENT_MESSAGE_MAX: usize = (64 << 20) + (1 << 20);

/// The most connections of nodes and clients together.
pub(crate) const CONNECTIONS: usize = 1024;

/// A connection that has not completed its handshake after this time is closed. Later, pings detect a dead client.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Every HTTP/2 client begins with a fixed preface of 24 bytes and a SETTINGS frame of at least 9 bytes ([RFC 9113, section
/// 3.4](https://www.rfc-editor.org/rfc/rfc9113#section-3.4)).
const HANDSHAKE_BYTES: usize = 24 + 9;

/// A future that accepts one connection. It owns the listener, and hands it back with the connection.
type Next = Pin<Box<dyn Future<Output = (LimitedStream, LimitedListener)> + Send>>;

/// The accepted connections. Dropping this closes the listener.
struct Incoming(Next);

impl Incoming {
    fn of(listener: TcpListener, tls: Option<Arc<Tls>>) -> Incoming {
        Incoming(next(LimitedListener::new(
            listener,
            CONNECTIONS,
            IdleTimeout::Handshake(HANDSHAKE_TIMEOUT, HANDSHAKE_BYTES),
            Port::Peer,
            tls,
        )))
    }
}

fn next(listener: LimitedListener) -> Next {
    Box::pin(async move { (listener.next().await.0, listener) })
}

impl Stream for Incoming {
    type Item = Result<LimitedStream, Infallible>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.as_mut().poll(context).map(|(held, listener)| {
            self.0 = next(listener);
            Some(Ok(held))
        })
    }
}

/// Serves other nodes and clients, until `stop` completes or the node stops.
///
/// # Errors
/// If the listener fails.
pub async fn serve(
    listener: TcpListener,
    node: NodeHandle,
    defaults: ClientDefaults,
    stop: impl Future<Output = ()>,
) -> Result<(), tonic::transport::Error> {
    let incoming = Incoming::of(listener, node.tls().cloned());
    let peers = PeerServer::new(peer::Peers::new(node.clone()))
        .max_decoding_message_size(crate::node::FRAME_MAX + (1 << 20));
    let mut views = node.views();
    let memory = defaults.memory.clone();
    let clients = EskerServer::new(client::Clients::new(node, defaults))
        .max_decoding_message_size(CLIENT_MESSAGE_MAX)
        .max_encoding_message_size(usize::MAX);
    let clients = limits::LimitedCalls::new(clients, memory);
    let serving = Server::builder()
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .http2_keepalive_interval(Some(KEEP_ALIVE))
        .add_service(peers)
        .add_service(clients)
        .serve_with_incoming(incoming);
    let stopped = async { while views.changed().await.is_ok() {} };
    tokio::select! {
        ended = serving => ended,
        () = stop => Ok(()),
        () = stopped => Ok(()),
    }
}
