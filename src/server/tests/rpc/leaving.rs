//! Tests that the graceful shutdown of one node does not make requests on the other nodes fail.

use super::members::several;
use esker_cluster::request::Response;
use esker_server::rpc::ClientDefaults;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tempfile::TempDir;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_stops_fails_no_request_of_the_others() {
    let scratch = TempDir::new().expect("a directory");
    // More nodes than replicas, so that some writes are forwarded.
    let mut members = several(&scratch, &ClientDefaults::default(), &["a", "b", "c", "d", "e"]).await;
    members[0].put("first", "write").await;
    for member in &members {
        member.until("take requests", |status| status.open && status.members.iter().all(|m| m.ready)).await;
    }
    let leaving = members.pop().expect("there are five");
    let id = leaving.status().await.id;
    let over = Arc::new(AtomicBool::new(false));
    let mut writers = Vec::new();
    for (number, member) in members.iter().enumerate() {
        let (handle, over) = (member.handle.clone(), over.clone());
        writers.push(tokio::spawn(async move {
            let mut written = 0;
            while !over.load(Ordering::Relaxed) {
                let key = format!("{number}/{written}");
                let write = super::members::write(&key, "v", esker_cluster::request::Level::Quorum);
                let response = handle.request(write).await;
                assert!(matches!(response, Response::Written { .. }), "{key}: {response:?}");
                written += 1;
            }
            written
        }));
    }
    leaving.handle.leave();
    for member in &members {
        // The node still runs, but gets no new requests.
        member
            .until("know that a node leaves", |status| {
                status.members.iter().any(|m| m.id == id && !m.ready && !m.writable)
            })
            .await;
    }
    assert!(matches!(leaving.put("own", "request").await, Response::Written { .. }));
    leaving.stop().await;
    let so_far = members[0].status().await.counters.requests;
    members[0].until("go on", |status| status.counters.requests > so_far + 20).await;
    over.store(true, Ordering::Relaxed);
    for writer in writers {
        assert!(writer.await.expect("no request failed") > 0);
    }
    for member in members {
        member.stop().await;
    }
}
