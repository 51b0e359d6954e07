//! Tests that each kind of call ends with the gRPC status that `proto/esker.proto` specifies.

use super::members::{Member, channel, three};
use ::esker_server::rpc::proto::esker_client::EskerClient;
use ::esker_server::rpc::proto::{GetRequest, Options, PutRequest, rejected, write_answer};
use ::esker_server::rpc::{ClientDefaults, Memory};
use bytes::{Buf as _, BufMut as _, Bytes};
use esker_cluster::causality::ConflictMode;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tempfile::TempDir;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::{http, tokio_stream};
use tonic::{Code, Request, Status};

/// A codec that passes bytes unchanged.
#[derive(Clone, Copy, Default)]
struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Raw;
    type Decoder = Raw;

    fn encoder(&mut self) -> Raw {
        Raw
    }

    fn decoder(&mut self) -> Raw {
        Raw
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        let len = buffer.remaining();
        Ok(Some(buffer.copy_to_bytes(len)))
    }
}

/// Calls the method `path` with the raw `messages`, and returns the gRPC status code.
async fn code(address: &str, path: &'static str, messages: Vec<Bytes>) -> Code {
    let mut client = tonic::client::Grpc::new(channel(address).await);
    client.ready().await.expect("it is connected");
    let path = http::uri::PathAndQuery::from_static(path);
    let request = Request::new(tokio_stream::iter(messages));
    match client.client_streaming(request, path, Raw).await {
        Ok(_) => Code::Ok,
        Err(status) => status.code(),
    }
}

/// A memory budget for tests. The field is the number of free bytes.
struct Room(AtomicUsize);

impl Memory for Room {
    fn take(&self, bytes: usize) -> bool {
        self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(bytes)).is_ok()
    }

    fn give_back(&self, bytes: usize) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_call_ends_with_the_status_that_is_promised() {
    const PUT: &str = "/esker.v1.Esker/Put";
    let scratch = TempDir::new().expect("a directory");
    let check = |metadata: &tonic::metadata::MetadataMap, from: Option<std::net::SocketAddr>| {
        assert!(from.is_some_and(|from| from.ip().is_loopback()));
        match metadata.get("who") {
            Some(_) => Err(Status::permission_denied("not you")),
            None => Ok(()),
        }
    };
    let room = Arc::new(Room(AtomicUsize::new(100_000)));
    let defaults = ClientDefaults {
        check: Some(Arc::new(check)),
        memory: Some(room.clone()),
        ..ClientDefaults::default()
    };
    let node = Member::start_with(scratch.path(), "127.0.0.1:0", &[], defaults).await;
    node.until("begin a cluster", |status| status.cluster != 0).await;
    let at = &node.address;
    assert_eq!(code(at, "/esker.v1.Esker/Increment", vec![Bytes::new()]).await, Code::Unimplemented);
    assert_eq!(code(at, PUT, vec![Bytes::from_static(b"\xff\xff\xff")]).await, Code::InvalidArgument);
    assert_eq!(code(at, PUT, Vec::new()).await, Code::InvalidArgument, "there is no request");
    assert_eq!(code(at, PUT, vec![Bytes::from(vec![0; 5000])]).await, Code::InvalidArgument);

    let mut client = EskerClient::new(channel(at).await);
    let put =
        |len: usize| PutRequest { key: "k".into(), value: vec![7; len].into(), ..PutRequest::default() };
    let mut call = Request::new(put(1));
    call.metadata_mut().insert("who", "somebody".parse().expect("it is text"));
    assert_eq!(client.put(call).await.expect_err("it is refused").code(), Code::PermissionDenied);
    let written = client.put(put(9000)).await.expect("there is room").into_inner();
    assert!(matches!(written.outcome, Some(write_answer::Outcome::Acknowledged(_))), "{written:?}");
    let full = client.put(put(200_000)).await.expect_err("there is no room");
    assert_eq!(full.code(), Code::ResourceExhausted, "{full}");
    let read = client.get(GetRequest { key: "k".into(), ..GetRequest::default() }).await;
    assert!(read.is_ok(), "{read:?}");
    drop(read);
    // An unknown durability must not be replaced by the default.
    let options = Some(Options { durability: 77, ..Options::default() });
    let refused = super::client::rejected(client.put(PutRequest { options, ..put(1) }).await);
    assert_eq!(refused.reason(), rejected::Reason::Invalid, "{refused:?}");
    node.stop().await;
    drop(client);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_that_is_too_long_ends_as_promised() {
    let scratch = TempDir::new().expect("a directory");
    let node = Member::start(scratch.path(), "127.0.0.1:0", &[]).await;
    let long = Bytes::from(vec![0; 66 << 20]);
    assert_eq!(code(&node.address, "/esker.v1.Esker/Put", vec![long]).await, Code::OutOfRange);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_undecided_keyspace_is_not_ready_and_only_a_missing_one_is_invalid() {
    let scratch = TempDir::new().expect("a directory");
    let mut members = three(&scratch).await;
    members[0].put("key", "value").await;
    let founder = members.remove(0);
    for member in members {
        member.until("be open", |status| status.open).await;
        member.stop().await;
    }
    let epoch = founder.status().await.epoch;
    founder.handle.define_keyspace("new", ConflictMode::Causal, 3).await.expect("it is a member");
    founder.until("store the definition", |status| status.epoch > epoch).await;

    let mut client = EskerClient::new(channel(&founder.address).await);
    for (keyspace, reason) in [("new", rejected::Reason::NotReady), ("missing", rejected::Reason::Invalid)] {
        let put = PutRequest { keyspace: keyspace.to_owned(), ..PutRequest::default() };
        let refused = super::client::rejected(client.put(put).await);
        assert_eq!(refused.reason(), reason, "{refused:?}");
    }
    drop(client);
    founder.stop().await;
}
