//! The pages of collections in a replicated keyspace.
//!
//! On several nodes, the pages of a collection are a group of their own on the replicas of its header. They
//! are written by consensus, but without conditions. A page never changes, so a read may take it from this
//! node's store.

use crate::connection::Connection;
use crate::responses::{failed, found, unexpected, written};
use esker::Slice;
use esker_cluster::consensus::MAX_KEYS;
use esker_cluster::request::{AtomicKey, Condition, Operation, Rejection, Response};
use esker_cluster::store::Change;
use esker_redis::ErrorReply;
use esker_redis::keyspace::{PageList, by_collection, is_claim, wait_for};
use std::collections::BTreeMap;
use std::time::Duration;

/// A replaced page stays this long, for commands that have read the old header. That is time for a reply of
/// some hundred megabytes.
const GRACE: Duration = Duration::from_secs(20);

/// The most bytes of several pages in one request.
const REQUEST_BYTES: usize = 1 << 20;

/// How often a request is sent. Repeating it does no harm, unless it makes a claim.
const TRIES: usize = 3;

/// How many records one step of a listing looks at.
const LISTED_RECORDS: usize = 2000;

/// Reads a page from this node's store or, unless that `is_only_copy`, from the replicas. Blocks the thread.
pub fn read(
    connection: &impl Connection,
    key: &[u8],
    is_only_copy: bool,
) -> Result<Option<Slice>, ErrorReply> {
    let id = connection.keyspace_id()?;
    let here = connection.store().get(id, key, connection.now_ms());
    match here {
        Ok(Some((page, _))) => Ok(Some(page)),
        here if is_only_copy => here.map(|_| None).map_err(failed),
        _ => {
            let get = Operation::Get { key: key.into(), context: None };
            let (mut versions, _) = found(wait_for(connection.ask(id, get, connection.timeout())))?;
            Ok(versions.pop().map(|page| page.value))
        }
    }
}

/// Like [`read`], for pages of one collection in a linearizable keyspace. Those that this node lacks are
/// fetched together.
pub fn read_all(connection: &impl Connection, keys: &[Vec<u8>]) -> Result<Vec<Option<Slice>>, ErrorReply> {
    let id = connection.keyspace_id()?;
    let here = |key: &Vec<u8>| Some(connection.store().get(id, key, connection.now_ms()).ok()??.0);
    let mut pages: Vec<_> = keys.iter().map(here).collect();
    let missing: Vec<_> = (0..keys.len()).filter(|&at| pages[at].is_none()).collect();
    for indexes in missing.chunks(MAX_KEYS) {
        let unchanged =
            |&at: &usize| AtomicKey { key: keys[at][..].into(), condition: Condition::Any, change: None };
        let operation = Operation::Atomic { keys: indexes.iter().map(unchanged).collect(), losses: 0 };
        let pairs: BTreeMap<_, _> = match wait_for(connection.ask(id, operation, connection.timeout())) {
            Response::Scanned { pairs, .. } => pairs.into_iter().collect(),
            other => return Err(unexpected(other)),
        };
        for &at in indexes {
            pages[at] = pairs.get(&keys[at][..]).and_then(|versions| Some(versions.last()?.value.clone()));
        }
    }
    Ok(pages)
}

/// Lists some of the pages in this node's store, beginning at the position `from`.
pub fn list(connection: &impl Connection, from: &[u8]) -> Result<PageList, ErrorReply> {
    let listed = connection
        .store()
        .collection_pages(connection.keyspace_id()?, from, LISTED_RECORDS)
        .map_err(failed)?;
    Ok(PageList { keys: listed.keys.iter().map(|key| key.to_vec()).collect(), next: listed.next })
}

/// Writes pages of one collection to their replicas. Blocks the thread.
pub fn write(connection: &impl Connection, pages: &[(Vec<u8>, Slice)]) -> Result<(), ErrorReply> {
    let puts = pages.iter().map(|(key, page)| (key, Change::Put { value: page.clone(), expires_at: None }));
    wait_for(change(connection, puts))
}

/// Removes pages of one collection from their replicas. Blocks the thread.
pub fn remove(connection: &impl Connection, keys: &[Vec<u8>]) -> Result<(), ErrorReply> {
    wait_for(change(connection, keys.iter().map(deletion)))
}

/// Changes pages of one collection on their replicas.
async fn change(
    connection: &impl Connection,
    pages: impl Iterator<Item = (&Vec<u8>, Change)>,
) -> Result<(), ErrorReply> {
    let (mut keys, mut bytes) = (Vec::new(), 0);
    for (key, change) in pages {
        let len = key.len() + if let Change::Put { value, .. } = &change { value.len() } else { 0 };
        if keys.len() == MAX_KEYS || bytes + len > REQUEST_BYTES {
            send(connection, std::mem::take(&mut keys)).await?;
            bytes = 0;
        }
        bytes += len;
        keys.push(AtomicKey { key: key[..].into(), condition: Condition::Any, change: Some(change) });
    }
    send(connection, keys).await
}

async fn send(connection: &impl Connection, keys: Vec<AtomicKey>) -> Result<(), ErrorReply> {
    // The first of two writes could arrive late, and bring back a claim that was revoked.
    let claims = keys.iter().any(|key| is_claim(&key.key) && key.change != Some(Change::Delete));
    let mut tries = 0;
    while !keys.is_empty() {
        let operation = Operation::Atomic { keys: keys.clone(), losses: 0 };
        tries += 1;
        match connection.ask(connection.keyspace_id()?, operation, connection.timeout()).await {
            Response::Unknown { .. } if tries < TRIES && !claims => {}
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
pub(crate) fn remove_later<C: Connection>(connection: &C, keys: Vec<Vec<u8>>) {
    if keys.is_empty() {
        return;
    }
    let connection = connection.clone();
    C::spawn(async move {
        C::sleep_until(C::now() + GRACE).await;
        for keys in by_collection(&keys).collect::<Vec<_>>() {
            drop(change(&connection, keys.iter().map(deletion)).await);
        }
    });
}

fn deletion(key: &Vec<u8>) -> (&Vec<u8>, Change) {
    (key, Change::Delete)
}
