//! gRPC: the services for other nodes and for clients, on one listener. `proto/peer.proto` and
//! `proto/esker.proto` specify them.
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

pub use crate::proto::{peer as peer_proto, v1 as proto};
pub use client::{Check, ClientDefaults};
pub use limits::Memory;

use crate::limited_listener::{IdleTimeout, LimitedListener};
use crate::node::NodeHandle;
use crate::proto::peer::peer_server::{self, PeerServer};
use crate::serving::Handler;
use crate::tasks::Boxed;
use crate::tls::Port;
use proto::esker_server::EskerServer;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tonic::codegen::Service as _;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Server;

/// HTTP/2 flow control: how many bytes of a stream, and of a connection, may be in flight.
const STREAM_WINDOW: u32 = 4 << 20;
const CONNECTION_WINDOW: u32 = 8 << 20;

/// How often an idle connection is pinged.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// The longest message from a client: a pair and some overhead.
const CLIENT_MESSAGE_MAX: usize = (64 << 20) + (1 << 20);

/// The longest message from a node that has not proved itself.
const GREETING_MAX: usize = 4 << 10;

/// The most connections of nodes and clients together. 1024 of them may be lasting.
pub(crate) const CONNECTIONS: usize = 1152;

/// A connection that is not lasting takes new calls for this long, and closes once they have ended. Its
/// client then connects again. The messages of a node are one endless call, so that connection stays.
const BRIEF_AGE: Duration = Duration::from_secs(1);

/// A connection that has not completed its handshake after this time is closed. Later, pings detect a dead
/// client.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Every HTTP/2 client begins with a fixed preface of 24 bytes and a SETTINGS frame of at least 9 bytes ([RFC
/// 9113, section 3.4](https://www.rfc-editor.org/rfc/rfc9113#section-3.4)).
const HANDSHAKE_BYTES: usize = 24 + 9;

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
    tokio::select! {
        ended = answer(listener, node.clone(), defaults) => ended,
        () = stop => Ok(()),
        () = node.stopped() => Ok(()),
    }
}

/// Answers calls until the future is dropped. It is boxed, so that callers of [`serve`] do not compile the
/// server again.
fn answer(
    listener: TcpListener,
    node: NodeHandle,
    defaults: ClientDefaults,
) -> Boxed<Result<(), tonic::transport::Error>> {
    let timeout = IdleTimeout::Handshake(HANDSHAKE_TIMEOUT, HANDSHAKE_BYTES);
    let listener = LimitedListener::new(listener, CONNECTIONS, timeout, Port::Peer, node.tls().cloned());
    // Anybody may greet, so only the stream of a node that has proved itself takes long messages.
    let greetings =
        PeerServer::new(peer::Peers { node: node.clone() }).max_decoding_message_size(GREETING_MAX);
    let peers = greetings.clone().max_decoding_message_size(crate::node::FRAME_MAX + (1 << 20));
    let memory = defaults.memory.clone();
    let clients = EskerServer::new(client::Clients { node, defaults })
        .max_decoding_message_size(CLIENT_MESSAGE_MAX)
        .max_encoding_message_size(usize::MAX);
    // Both services are always ready, and answer a path that they do not know with UNIMPLEMENTED.
    let handler = Handler(Arc::new(move |request| match request.uri().path().split('/').nth(1) {
        Some(peer_server::SERVICE_NAME) if request.uri().path().ends_with("/Exchange") => {
            peers.clone().call(request)
        }
        Some(peer_server::SERVICE_NAME) => greetings.clone().call(request),
        Some(peer::EARLIER_SERVICE) => {
            let refusal = peer::refuse_earlier_release(request.extensions()).into_http();
            Box::pin(std::future::ready(Ok(refusal)))
        }
        _ => limits::call(memory.as_ref(), request, |request| clients.clone().call(request)),
    }));
    Box::pin(accept(listener, handler))
}

/// Serves the connections of `listener`. `tonic` has one age limit for each server, so brief connections get
/// a server of their own.
async fn accept(listener: LimitedListener, handler: Handler) -> Result<(), tonic::transport::Error> {
    let server = Server::builder()
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .http2_keepalive_interval(Some(KEEP_ALIVE));
    let brief_server = server.clone().max_connection_age(BRIEF_AGE);
    let ((to_lasting, lasting), (to_brief, brief)) = (mpsc::channel(1), mpsc::channel(1));
    let accepting = async {
        loop {
            let stream = listener.next().await;
            let to = if stream.is_lasting() { &to_lasting } else { &to_brief };
            // A receiver goes only when its server ends, which ends this loop too.
            let _ = to.send(Ok::<_, Infallible>(stream)).await;
        }
    };
    tokio::select! {
        ended = server.serve_with_incoming(handler.clone(), ReceiverStream::new(lasting)) => ended,
        ended = brief_server.serve_with_incoming(handler, ReceiverStream::new(brief)) => ended,
        never = accepting => never,
    }
}
