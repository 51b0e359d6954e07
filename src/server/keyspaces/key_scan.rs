//! Reads the keys of a replicated keyspace in the order of their tokens, page by page.

use super::node_requests::NodeResponses;
use super::requester::Requester;
use super::siblings::single_value;
use crate::config::Siblings;
use esker::Slice;
use esker_cluster::request::{Operation, Rejection, Response};
use esker_cluster::ring::Token;
use esker_cluster::store::{Change, Keys, KeyspaceId, Store, StoreFailure};
use esker_redis::ErrorReply;
use esker_redis::keyspace::{
    KeyCounts, ScanFilter, ScanPage, ScanPosition, cursor_bits, first_token, scan_on_thread,
};
use esker_replicated::responses::{failed, found, unexpected, written};
use std::collections::{HashMap, VecDeque};
use std::time::Duration;

/// The number of keys per page when the whole keyspace is read.
const PAGE: usize = 1000;

/// How many deleted and expired records one call of `SCAN` may skip, in addition to `COUNT`. After that the
/// call returns, possibly without keys, and the client continues from there.
const PASSED_OVER: usize = 20_000;

/// How many values `SCAN` with `TYPE` reads at the same time.
const VALUES_AT_ONCE: usize = 32;

/// How long the nodes may take to find and delete all records of a keyspace.
const CLEARING: Duration = Duration::from_secs(60);

/// The most pages whose keys are deleted at the same time.
const PAGES_UNDER_WAY: usize = 3;

/// Returns about `limit` keys from `from` on, and where to continue. Both positions are stored keys, which
/// begin with the token.
async fn next_keys(requester: &Requester, from: Vec<u8>, limit: usize) -> Result<Keys, ErrorReply> {
    if requester.keyspace.single_copy().is_some() {
        let now = requester.keyspace.node.now_ms();
        return here(requester, move |store, id| store.keys(id, &from, limit, PAGE, now)).await;
    }
    match requester.keyspace.scan(requester.id()?, from, limit, requester.levels.read).await {
        Response::Scanned { pairs, next } => {
            Ok(Keys { keys: pairs.into_iter().map(|(key, _)| key).collect(), next })
        }
        other => Err(unexpected(other)),
    }
}

/// Runs `work` on this node's store, in a blocking thread.
async fn here<R: Send + 'static>(
    requester: &Requester,
    work: impl FnOnce(&Store, KeyspaceId) -> Result<R, StoreFailure> + Send + 'static,
) -> Result<R, ErrorReply> {
    let (store, id) = (requester.keyspace.node.store().clone(), requester.id()?);
    scan_on_thread(move || work(&store, id)).await?.map_err(failed)
}

/// Returns the matching keys of the `SCAN` page at `position`. A cursor holds only the high bits of a token.
/// So keys that share those bits stay in one page, and the next cursor has the same meaning on every node.
pub(super) async fn page(
    requester: &Requester,
    position: ScanPosition,
    wanted: ScanFilter,
) -> Result<ScanPage, ErrorReply> {
    let start = match position {
        ScanPosition::Token(bits) => bits,
        ScanPosition::Start | ScanPosition::Hash(_) => 0,
    };
    let mut from = first_token(start).to_be_bytes().to_vec();
    let (mut keys, mut looked_at, mut limit) = (Vec::new(), 0, wanted.count.min(PAGE));
    let next = loop {
        let page = next_keys(requester, from, limit).await?;
        keys.extend(page.keys);
        if let Some(end) = end_of_page(&keys, wanted.count) {
            let next = cursor_bits_of(&keys[end]);
            keys.truncate(end);
            break ScanPosition::Token(next);
        }
        let Some(at) = page.next else { break ScanPosition::Start };
        looked_at += limit;
        let next = cursor_bits(token_of(&at));
        let is_enough = keys.len() >= wanted.count || looked_at >= wanted.count + PASSED_OVER;
        if is_enough && next > keys.last().map_or(start, |key| cursor_bits_of(key)) {
            break ScanPosition::Token(next);
        }
        (from, limit) = (at, PAGE);
    };
    keys.retain(|key: &Slice| wanted.is_wanted(key));
    if wanted.type_name.is_some() {
        keys = of_wanted_type(requester, &keys, &wanted).await?;
    }
    Ok(ScanPage { keys: keys.iter().map(|key| key.to_vec()).collect(), next })
}

/// Reads the values of these keys, and returns the keys whose newest value has the wanted type.
async fn of_wanted_type(
    requester: &Requester,
    keys: &[Slice],
    wanted: &ScanFilter,
) -> Result<Vec<Slice>, ErrorReply> {
    let mut kept = Vec::new();
    for keys in keys.chunks(VALUES_AT_ONCE) {
        let reads = keys.iter().map(|key| requester.read(key.clone())).collect::<Result<_, _>>()?;
        for (key, response) in keys.iter().zip(requester.request_all(reads).await) {
            let stored = single_value(found(response)?.0, Siblings::Newest)?;
            if stored.is_some_and(|stored| wanted.is_wanted_value(&stored.value)) {
                kept.push(key.clone());
            }
        }
    }
    Ok(kept)
}

/// Passes keys to `visit` until it returns `false`.
pub(super) async fn visit(
    requester: &Requester,
    from: Vec<u8>,
    visit: &mut (dyn FnMut(&Slice) -> bool + Send),
) -> Result<(), ErrorReply> {
    let mut from = Some(from);
    while let Some(at) = from {
        let Keys { keys, next } = next_keys(requester, at, PAGE).await?;
        if !keys.iter().all(&mut *visit) {
            break;
        }
        from = next;
    }
    Ok(())
}

/// Counts the keys. If this node has a copy of every key, counts in the local store only.
pub(super) async fn count(requester: &Requester) -> Result<KeyCounts, ErrorReply> {
    if requester.keyspace.has_every_key().await
        && let now = requester.keyspace.node.reached_ms()
        && let Ok((keys, expiring)) = here(requester, move |store, id| store.count(id, now)).await
    {
        return Ok(KeyCounts { keys, expiring });
    }
    let mut count = 0;
    visit(requester, Vec::new(), &mut |_| {
        count += 1;
        true
    })
    .await?;
    Ok(KeyCounts { keys: count, expiring: 0 })
}

/// Returns up to `limit` keys of a slot of Redis Cluster.
pub(crate) async fn keys_in_slot(
    requester: &Requester,
    slot: u16,
    limit: usize,
) -> Result<Vec<Vec<u8>>, ErrorReply> {
    let mut keys = Vec::new();
    visit(requester, first_of_slot(slot).to_be_bytes().to_vec(), &mut |key| {
        let is_inside = keys.len() < limit && Token::of_key(key).slot() == slot;
        if is_inside {
            keys.push(key.to_vec());
        }
        is_inside
    })
    .await?;
    Ok(keys)
}

/// Returns a random key: the first one after a random token.
pub(super) async fn random_key(requester: &Requester, random: u64) -> Result<Option<Vec<u8>>, ErrorReply> {
    for from in [random.to_be_bytes().to_vec(), Vec::new()] {
        let mut found = None;
        visit(requester, from, &mut |key| {
            found = Some(key.to_vec());
            false
        })
        .await?;
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

/// Deletes all keys with one request. Replicas that are unreachable catch up later. A linearizable keyspace
/// lacks that request. Each key is then deleted separately, and pages are left to the collector.
pub(super) async fn clear(requester: &Requester) -> Result<(), ErrorReply> {
    let mut clear = requester.keyspace.request(requester.id()?, Operation::Clear, requester.levels.write);
    clear.timeout = CLEARING;
    match requester.keyspace.node.request(clear).await {
        // `Found`: nothing was ever written. `Written`: everything is deleted.
        Response::Found { .. } | Response::Written { .. } => return Ok(()),
        Response::Rejected(Rejection::Invalid(_)) => {}
        other => return Err(unexpected(other)),
    }
    let (mut from, mut under_way) = (Some(Vec::new()), VecDeque::new());
    while from.is_some() || !under_way.is_empty() {
        if let Some(at) = from.take() {
            let Keys { keys, next } = next_keys(requester, at, PAGE).await?;
            from = next;
            if !keys.is_empty() {
                let delete = |key| requester.write(key, Change::Delete, None);
                let deletes = keys.into_iter().map(delete).collect::<Result<_, _>>()?;
                under_way.push_back(NodeResponses::request(
                    &requester.keyspace.node,
                    deletes,
                    HashMap::new(),
                ));
            }
        }
        if from.is_none() || under_way.len() >= PAGES_UNDER_WAY {
            let Some(deletes) = under_way.pop_front() else { continue };
            for response in deletes.take_all().await {
                written(response)?;
            }
        }
    }
    Ok(())
}

/// The lowest token of a slot of Redis Cluster. A slot is the highest 14 bits of a token.
pub(crate) fn first_of_slot(slot: u16) -> Token {
    Token(u64::from(slot) << (u64::BITS - 14))
}

fn cursor_bits_of(key: &[u8]) -> u64 {
    cursor_bits(Token::of_key(key).0)
}

/// Reads the token at the beginning of a stored key. If `stored` is shorter than 8 bytes, it is padded with
/// zeros.
fn token_of(stored: &[u8]) -> u64 {
    let mut bytes = [0; 8];
    let len = stored.len().min(8);
    bytes[..len].copy_from_slice(&stored[..len]);
    u64::from_be_bytes(bytes)
}

/// Finds where a page of at least `count` keys can end: the first index from `count` on whose key has
/// different cursor bits than the key before it.
fn end_of_page(keys: &[Slice], count: usize) -> Option<usize> {
    (count.max(1)..keys.len()).find(|&at| cursor_bits_of(&keys[at]) != cursor_bits_of(&keys[at - 1]))
}
