//! Tests of the gRPC service for clients.

use super::members::{Member, PATIENCE, channel, several, three, three_with, write};
use ::esker_server::rpc::ClientDefaults;
use ::esker_server::rpc::proto::esker_client::EskerClient;
use ::esker_server::rpc::proto::*;
use esker::Slice;
use esker_cluster::request::{Level::Quorum, Operation, Request};
use esker_cluster::store::Change;
use prost::Message as _;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use tempfile::TempDir;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Code, Status};

type Client = EskerClient<Channel>;
type Written = Result<tonic::Response<WriteAnswer>, Status>;

async fn connect(address: &str) -> Client {
    EskerClient::new(channel(address).await)
}

fn options() -> Option<Options> {
    Some(Options { timeout_ms: PATIENCE.as_millis() as u32, ..Options::default() })
}

async fn put(client: &mut Client, key: &str, value: &str, context: Option<Vec<u8>>) -> Written {
    let request = PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        context: context.map(Into::into),
        options: options(),
        ..PutRequest::default()
    };
    client.put(request).await
}

async fn get(client: &mut Client, key: &str) -> Found {
    let request = GetRequest { key: key.to_owned().into(), options: options(), ..GetRequest::default() };
    match client.get(request).await.expect("it is answered").into_inner().outcome {
        Some(get_answer::Outcome::Found(found)) => found,
        other => panic!("{other:?}"),
    }
}

fn acknowledged(answer: Written) -> Acknowledged {
    let outcome = answer.expect("it is acknowledged").into_inner().outcome;
    let write_answer::Outcome::Acknowledged(acknowledged) = outcome.expect("an outcome");
    acknowledged
}

/// The reason in the trailer of a call that has failed.
pub(super) fn rejected<T: std::fmt::Debug>(answer: Result<T, Status>) -> Rejected {
    let status = answer.expect_err("it is rejected");
    let trailer = status.metadata().get_bin("esker-rejected-bin").unwrap_or_else(|| panic!("{status:?}"));
    let rejected = Rejected::decode(trailer.to_bytes().expect("it is Base64")).expect("it is a message");
    let code = match rejected.reason() {
        rejected::Reason::Invalid | rejected::Reason::PairTooLarge => Code::InvalidArgument,
        _ => Code::Unavailable,
    };
    assert_eq!((status.code(), status.message()), (code, rejected.why.as_str()));
    rejected
}

fn values(found: &Found) -> Vec<String> {
    let mut values: Vec<String> =
        found.versions.iter().map(|v| String::from_utf8_lossy(&v.value).into_owned()).collect();
    values.sort();
    values
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn contexts_tell_what_a_write_replaces() {
    let scratch = TempDir::new().expect("a directory");
    let members = three(&scratch).await;
    let mut one = connect(&members[0].address).await;
    let mut two = connect(&members[1].address).await;
    let first = acknowledged(put(&mut one, "cart", "milk", None).await);
    assert!(first.acks >= 2 && first.fallbacks == 0, "{first:?}");
    let seen = get(&mut two, "cart").await.context.to_vec();
    acknowledged(put(&mut one, "cart", "bread", Some(seen.clone())).await);
    acknowledged(put(&mut two, "cart", "eggs", Some(seen)).await);
    let both = get(&mut one, "cart").await;
    assert_eq!(values(&both), ["bread", "eggs"]);
    acknowledged(put(&mut two, "cart", "all", Some(both.context.to_vec())).await);
    let merged = get(&mut one, "cart").await;
    assert_eq!(values(&merged), ["all"]);
    let request = DeleteRequest {
        key: "cart".into(),
        context: Some(merged.context),
        options: options(),
        ..DeleteRequest::default()
    };
    acknowledged(two.delete(request).await);
    let gone = get(&mut one, "cart").await;
    assert!(gone.versions.is_empty() && !gone.context.is_empty());
    let elsewhere = rejected(put(&mut one, "basket", "none", Some(gone.context.to_vec())).await);
    assert_eq!(elsewhere.reason(), rejected::Reason::Invalid);
    assert!(elsewhere.why.contains("of this key"), "{elsewhere:?}");
    for member in members {
        member.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scan_finds_every_key_once_and_can_continue() {
    let scratch = TempDir::new().expect("a directory");
    let members = three(&scratch).await;
    let mut client = connect(&members[2].address).await;
    for i in 0..30 {
        acknowledged(put(&mut client, &format!("k{i:02}"), &format!("v{i}"), None).await);
    }
    let (mut found, mut from) = (BTreeMap::new(), bytes::Bytes::new());
    loop {
        let request =
            ScanRequest { from, limit: 7, values: true, options: options(), ..ScanRequest::default() };
        let mut pieces = client.scan(request).await.expect("it is answered").into_inner();
        let (mut keys, mut next) = (0, bytes::Bytes::new());
        while let Some(answer) = pieces.message().await.expect("a piece") {
            let Some(scan_answer::Outcome::Piece(piece)) = answer.outcome else { panic!("{answer:?}") };
            keys += piece.pairs.len();
            for pair in piece.pairs {
                assert!(
                    found.insert(pair.key.clone(), pair.versions).is_none(),
                    "{:?} comes twice",
                    pair.key
                );
            }
            next = piece.next;
        }
        assert!(keys < 30, "{keys} keys at once");
        if next.is_empty() {
            break;
        }
        from = next;
    }
    assert_eq!(found.len(), 30);
    assert_eq!(found[b"k17".as_slice()][0].value, "v17");
    for member in members {
        member.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_requests_are_rejected_and_expiries_are_returned() {
    let scratch = TempDir::new().expect("a directory");
    let members = three(&scratch).await;
    let mut client = connect(&members[0].address).await;
    let bad = rejected(put(&mut client, "k", "v", Some(b"no context".to_vec())).await);
    assert_eq!(bad.reason(), rejected::Reason::Invalid);
    let base = PutRequest { key: "k".into(), value: "v".into(), options: options(), ..Default::default() };
    let elsewhere = PutRequest { keyspace: "nowhere".to_owned(), ..base.clone() };
    let bad = rejected(client.put(elsewhere).await);
    assert!(bad.why.contains("nowhere"), "{bad:?}");
    let endless = PutRequest { keyspace: "\u{1f600}".repeat(100_000), ..base.clone() };
    assert_eq!(rejected(client.put(endless).await).why.chars().count(), 400);
    let (none, many) = ((Level::Count, 0), (Level::Quorum, 2));
    for (level, replicas) in [none, many] {
        let options = Some(Options { level: level.into(), replicas, ..Options::default() });
        let request = PutRequest { options, ..base.clone() };
        let bad = rejected(client.put(request).await);
        assert_eq!(bad.reason(), rejected::Reason::Invalid, "{bad:?}");
    }
    let long = PutRequest { value: vec![0; 20_000].into(), ..base.clone() };
    let bad = rejected(client.put(long).await);
    assert_eq!(bad.reason(), rejected::Reason::PairTooLarge, "{bad:?}");
    let passing = PutRequest { ttl_ms: Some(3_600_000), ..base };
    acknowledged(client.put(passing).await);
    let found = get(&mut client, "k").await;
    assert!(found.versions[0].expires_at_ms.is_some_and(|at| at > 1_600_000_000_000), "{found:?}");
    let status = client.status(StatusRequest {}).await.expect("it is answered").into_inner();
    assert!(status.sealed && status.members.len() == 3, "{status:?}");
    for member in members {
        member.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_without_a_token_are_refused() {
    let check = |metadata: &MetadataMap, _from: Option<SocketAddr>| match metadata.get("authorization") {
        Some(token) if token == "Bearer secret" => Ok(()),
        _ => Err(Status::unauthenticated("give the token")),
    };
    let defaults = ClientDefaults { check: Some(Arc::new(check)), ..ClientDefaults::default() };
    let scratch = TempDir::new().expect("a directory");
    let members = three_with(&scratch, &defaults).await;
    let mut client = connect(&members[0].address).await;
    let request = PutRequest { key: "k".into(), options: options(), ..Default::default() };
    let refused = client.put(request.clone()).await.expect_err("there is no token");
    assert_eq!(refused.code(), Code::Unauthenticated);
    let mut call = tonic::Request::new(request);
    call.metadata_mut().insert("authorization", "Bearer secret".parse().expect("it is text"));
    acknowledged(client.put(call).await);
    for member in members {
        member.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_header_carries_the_session_to_a_replica_that_missed_its_write() {
    fn in_session<T>(message: T, token: &str) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        request.metadata_mut().insert("esker-session", token.parse().expect("it is ASCII"));
        request
    }
    let scratch = TempDir::new().expect("a directory");
    let mut members = several(&scratch, &ClientDefaults::default(), &["a", "b"]).await;
    let written = members[0].put("key", "old").await;
    assert!(matches!(written, esker_cluster::request::Response::Written { acks: 2, .. }), "{written:?}");
    let places: Vec<_> =
        members.iter().map(|member| (member.directory.clone(), member.address.clone())).collect();
    members.remove(1).stop().await;

    let mut one = connect(&places[0].1).await;
    let at_one =
        |timeout_ms| options().map(|options| Options { level: Level::One.into(), timeout_ms, ..options });
    let put = PutRequest {
        key: "key".into(),
        value: "new".into(),
        options: at_one(30_000),
        ..PutRequest::default()
    };
    let refused = one.put(in_session(put.clone(), "wrong")).await;
    assert!(rejected(refused).why.contains("no session token"));
    let written = one.put(in_session(put, "0")).await.expect("it is answered");
    let token = written.metadata().get("esker-session").expect("a token").to_str().expect("it is ASCII");
    drop(one);
    members.remove(0).stop().await;

    // Only the replica that missed the write runs.
    let stale = Member::start(&places[1].0, &places[1].1, &[]).await;
    let two = connect(&stale.address).await;
    let read = async |token: &str| {
        let get = GetRequest { key: "key".into(), options: at_one(300), ..GetRequest::default() };
        let answer = two.clone().get(in_session(get, token)).await.ok()?;
        let get_answer::Outcome::Found(found) = answer.into_inner().outcome.expect("an outcome");
        Some(values(&found).concat())
    };
    let first_answer = async |token: &str| loop {
        match read(token).await {
            Some(value) => return value,
            None => tokio::time::sleep(std::time::Duration::from_millis(50)).await,
        }
    };
    assert_eq!(tokio::time::timeout(PATIENCE, first_answer("0")).await.expect("in time"), "old");
    assert_eq!(read(token).await, None);
    let current = Member::start(&places[0].0, &places[0].1, &[]).await;
    assert_eq!(tokio::time::timeout(PATIENCE, first_answer(token)).await.expect("in time"), "new");
    drop(two);
    stale.stop().await;
    current.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_redis_list_is_neither_read_nor_written_as_a_string() {
    // The list with the element `a`, as it is stored.
    const LIST: &[u8] =
        b"\xe8esker-list\x3b\xbb\xbd\x3f\xd3\x7d\x9f\xc1\x8c\x9a\xc0\xa3\x6e\x1c\x10\x97\x01\0\0\0a";
    let scratch = TempDir::new().expect("a directory");
    let members = three(&scratch).await;
    let mut client = connect(&members[0].address).await;
    let forged =
        PutRequest { key: "q".into(), value: LIST.into(), options: options(), ..PutRequest::default() };
    let why = rejected(client.put(forged).await).why;
    assert!(why.contains("stored form of a list"), "{why}");

    let change = Change::Put { value: Slice::copy_from(LIST), expires_at: None };
    let operation = Operation::Write { key: Slice::copy_from(b"q"), change, context: None };
    members[0].handle.request(Request { operation, ..write("q", "", Quorum) }).await;
    let read = GetRequest { key: "q".into(), options: options(), ..GetRequest::default() };
    assert!(rejected(client.get(read).await).why.contains("LRANGE"));
    for values in [true, false] {
        let scan = ScanRequest { values, options: options(), ..ScanRequest::default() };
        let mut pieces = client.scan(scan).await.expect("it is answered").into_inner();
        let first = pieces.message().await;
        if values {
            assert!(rejected(first).why.contains("`q`"));
        } else {
            let outcome = first.expect("a piece").and_then(|answer| answer.outcome);
            assert!(matches!(outcome, Some(scan_answer::Outcome::Piece(piece)) if piece.pairs.len() == 1));
        }
    }
    for member in members {
        member.stop().await;
    }
}
