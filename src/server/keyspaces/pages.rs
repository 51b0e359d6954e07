//! The pages of collections in a replicated keyspace.
//!
//! On several nodes, the pages of a collection are a group of their own on the replicas of its header. They are written by
//! consensus, but without conditions. A page never changes, so a read may take it from this node's store.

use super::requester::Requester;
use super::responses::{failed, found, written};
use crate::tasks;
use esker::Slice;
use esker_cluster::consensus::MAX_KEYS;
use esker_cluster::request::{AtomicKey, Condition, Level, Operation, Rejection, Response};
use esker_cluster::store::Change;
use esker_redis::ErrorReply;
use esker_redis::keyspace::{PageList, by_collection, wait_for};
use esker_redis::value::now_ms;
use std::time::Duration;

/// A replaced page stays this long, for commands on other nodes that have read the old header.
const GRACE: Duration = Duration::from_secs(2);

/// The most bytes of several pages in one request.
const REQUEST_BYTES: usize = 1 << 20;

/// How often a request is sent. Repeating it does no harm.
const TRIES: usize = 3;

/// How many records one step of a listing looks at.
const LISTED_RECORDS: usize = 2000;

pub(super) fn read(
    requester: &Requester,
    key: &[u8],
    is_only_copy: bool,
) -> Result<Option<Slice>, ErrorReply> {
    let (keyspace, id) = (&requester.keyspace, requester.id()?);
    match keyspace.node.store().get(id, key, now_ms()) {
        Ok(Some((page, _))) => Ok(Some(page)),
        here if is_only_copy => here.map(|_| None).map_err(failed),
        _ => Ok(found(wait_for(keyspace.get(id, key.into(), Level::Quorum)))?.0.pop().map(|page| page.value)),
    }
}

pub(super) fn list(requester: &Requester, from: &[u8]) -> Result<PageList, ErrorReply> {
    let listed = requester
        .keyspace
        .node
        .store()
        .collection_pages(requester.id()?, from, LISTED_RECORDS)
        .map_err(failed)?;
    Ok(PageList { keys: listed.keys.iter().map(|key| key.to_vec()).collect(), next: listed.next })
}

/// Changes pages of one collection on their replicas.
pub(super) async fn change(
    requester: &Requester,
    pages: impl Iterator<Item = (&Vec<u8>, Change)>,
) -> Result<(), ErrorReply> {
    let (mut keys, mut bytes) = (Vec::new(), 0);
    for (key, change) in pages {
        let len = key.len() + if let Change::Put { value, .. } = &change { value.len() } else { 0 };
        if keys.len() == MAX_KEYS || bytes + len > REQUEST_BYTES {
            send(requester, std::mem::take(&mut keys)).await?;
            bytes = 0;
        }
        bytes += len;
        keys.push(AtomicKey { key: key[..].into(), condition: Condition::Any, change: Some(change) });
    }
    send(requester, keys).await
}

async fn send(requester: &Requester, keys: Vec<AtomicKey>) -> Result<(), ErrorReply> {
    let (keyspace, mut tries) = (&requester.keyspace, 0);
    while !keys.is_empty() {
        let request = keyspace.request(
            requester.id()?,
            Operation::Atomic { keys: keys.clone(), losses: 0 },
            Level::Quorum,
        );
        tries += 1;
        match keyspace.node.request(request).await {
            Response::Unknown { .. } if tries < TRIES => {}
            // No header names the pages, so the command has not been done.
            Response::Unknown { acks, .. } => {
                return written(Response::Rejected(Rejection::Timeout { have: acks, need: acks + 1 }))
                    .map(drop);
            }
            response => return written(response).map(drop),
        }
    }
    Ok(())
}

/// Removes pages in the background. If that fails, the collector finds them.
pub(super) fn remove_later(requester: &Requester, keys: Vec<Vec<u8>>) {
    if keys.is_empty() {
        return;
    }
    let requester = requester.clone();
    tasks::spawn(async move {
        tokio::time::sleep(GRACE).await;
        for keys in by_collection(&keys).collect::<Vec<_>>() {
            drop(change(&requester, keys.iter().map(deletion)).await);
        }
    });
}

pub(super) fn deletion(key: &Vec<u8>) -> (&Vec<u8>, Change) {
    (key, Change::Delete)
}
