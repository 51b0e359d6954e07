//! A member of a later release sends fields and messages that the others do not know.

use super::members::{Member, channel, read, write};
use crate::ports::free_address;
use bytes::Bytes;
use esker_cluster::message::encoding::testing::{add_unknown_field, unknown_message};
use esker_cluster::request::{Level, Response};
use esker_cluster::store::StoreConfig;
use esker_server::node::{self, NodeHandle};
use esker_server::rpc::peer_proto::peer_client::PeerClient;
use esker_server::rpc::peer_proto::peer_server::{Peer, PeerServer};
use esker_server::rpc::peer_proto::{Empty, Frames, Greeting};
use tokio::net::TcpListener;
use tonic::codegen::tokio_stream::StreamExt as _;
use tonic::transport::server::{Server, TcpIncoming};
use tonic::{Request, Status, Streaming};

/// Stands at the address of a node, and adds to all that the node is sent.
struct Relay {
    to: String,
}

fn with_additions(mut sent: Frames) -> Frames {
    let extended = sent.frames.iter().map(|frame| {
        let mut frame = frame.to_vec();
        add_unknown_field(&mut frame);
        Bytes::from(frame)
    });
    sent.frames = std::iter::once(unknown_message().into()).chain(extended).collect();
    sent
}

#[tonic::async_trait]
impl Peer for Relay {
    type ExchangeStream = Streaming<Empty>;

    async fn greet(&self, _: Request<Empty>) -> Result<tonic::Response<Greeting>, Status> {
        Ok(tonic::Response::new(Greeting::default()))
    }

    async fn exchange(
        &self,
        request: Request<Streaming<Frames>>,
    ) -> Result<tonic::Response<Streaming<Empty>>, Status> {
        let frames = request.into_inner().map_while(Result::ok).map(with_additions);
        PeerClient::new(channel(&self.to).await).exchange(frames).await
    }
}

/// Starts a node that the others reach only through a [`Relay`]. Returns it with the relay's address.
async fn behind_a_relay(directory: &std::path::Path, join: Vec<String>) -> (NodeHandle, String) {
    let address = free_address().to_string();
    let front = TcpListener::bind(&address).await.expect("the address is free");
    let back = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let relay = PeerServer::new(Relay { to: back.local_addr().expect("it is bound").to_string() });
    tokio::spawn(
        Server::builder().serve_with_incoming(relay, TcpIncoming::from(front).with_nodelay(Some(true))),
    );
    let mut config = super::members::config(&address);
    config.join = join;
    let opened = node::open(directory, StoreConfig::default(), None).expect("the store opens");
    let handle = node::start(config, opened).expect("the node starts").handle;
    tokio::spawn(esker_server::rpc::serve(back, handle.clone(), Default::default(), std::future::pending()));
    (handle, address)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_sends_unknown_fields_and_messages_works_among_the_others() {
    let scratch = tempfile::tempdir().expect("a directory");
    let (first, address) = behind_a_relay(&scratch.path().join("a"), Vec::new()).await;
    let (second, _) = behind_a_relay(&scratch.path().join("b"), vec![address.clone()]).await;
    let later = Member::start(&scratch.path().join("c"), &free_address().to_string(), &[address]).await;
    later.until("know all", |status| status.members.len() == 3).await;
    let nodes = [&first, &second, &later.handle];
    for (number, writer) in nodes.iter().enumerate() {
        let key = number.to_string();
        let written = writer.request(write(&key, "value", Level::All)).await;
        assert!(matches!(written, Response::Written { acks: 3, .. }), "{written:?}");
        let found = nodes[(number + 1) % 3].request(read(&key, Level::All)).await;
        assert!(
            matches!(&found, Response::Found { versions, .. } if versions[0].value == "value"),
            "{found:?}"
        );
    }
    for node in [&first, &second] {
        let counts = node.traffic().counts();
        assert!(counts.malformed == 0 && counts.frames_dropped > 0, "{counts:?}");
    }
    later.stop().await;
    for node in [first, second] {
        node.stop().await.expect("the store closes cleanly");
    }
}
