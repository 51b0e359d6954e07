//! The names of the engine's keyspaces that a store uses, and the layout of their keys.

use super::failure::{Result, StoreFailure};
use super::keyspace::KeyspaceId;
use crate::causality::{Actor, Dot};
use crate::id::NodeId;
use crate::ring::{MAX_PARTITIONS, Token};
use esker::{MAX_KEY_LEN, Slice};
use std::ops::{Bound, Range};

/// The label (`KeyspaceOptions::kind`) of the engine keyspaces that hold the data of a replicated keyspace.
pub const REPLICATED_KIND: &str = "replicated";
/// The label of the engine keyspaces that the store uses for itself.
pub const INTERNAL_KIND: &str = "internal";

pub(crate) const NODE: &str = "esker.node";
/// The key in [`NODE`] of what the node keeps of its cluster.
pub(crate) const CLUSTER_KEY: &str = "cluster";
pub(crate) const HINTS: &str = "esker.hints";
pub(crate) const HEADS: &str = ".heads";
pub(crate) const BODIES: &str = ".bodies";

/// The longest user key, in bytes. With a token before it and a dot after it, it must still fit into a key of
/// the engine.
pub const MAX_USER_KEY_LEN: usize = MAX_KEY_LEN - TOKEN_LEN - DOT_LEN;
pub(crate) const TOKEN_LEN: usize = 8;
const DOT_LEN: usize = 16;
const HINT_PREFIX_LEN: usize = 12;

/// The number of leaves. A leaf is never larger than a partition, so a replica stores either all of it or
/// nothing.
pub const LEAVES: u32 = 1 << 16;
const _: () = assert!(LEAVES >= MAX_PARTITIONS);

/// Whether the name of an engine keyspace is reserved for the cluster's own records and metadata. No other
/// code may create, read or write such a keyspace.
pub fn is_internal(name: &str) -> bool {
    name.starts_with("esker.") || name.ends_with(HEADS) || name.ends_with(BODIES)
}

pub(crate) fn heads_of(name: &str) -> String {
    format!("{name}{HEADS}")
}

pub(crate) fn bodies_of(name: &str) -> String {
    format!("{name}{BODIES}")
}

pub(crate) fn check_key(key: &[u8]) -> Result<()> {
    if key.len() <= MAX_USER_KEY_LEN {
        return Ok(());
    }
    let (len, max) = (key.len(), MAX_USER_KEY_LEN);
    Err(StoreFailure::TooLong(format!("a key of {len} bytes is too long; the limit is {max} bytes")))
}

/// Overwrites `out` with the storage key of the user key `key`: `token`, followed by `key`.
pub(crate) fn storage_key(out: &mut Vec<u8>, token: Token, key: &[u8]) {
    out.clear();
    out.extend_from_slice(&token.to_be_bytes());
    out.extend_from_slice(key);
}

/// The storage key of the user key `key`, whose token is `token`.
pub(crate) fn storage_key_of(token: Token, key: &[u8]) -> Vec<u8> {
    [&token.to_be_bytes(), key].concat()
}

/// The leaf of a storage key.
pub(crate) fn leaf_of(storage_key: &[u8]) -> u16 {
    match storage_key {
        [first, second, ..] => u16::from_be_bytes([*first, *second]),
        _ => 0,
    }
}

/// Returns the lowest storage key of a leaf.
pub(crate) fn first_key(leaf: u32) -> [u8; 2] {
    (leaf as u16).to_be_bytes()
}

/// The storage keys of some leaves.
pub(crate) fn keys_of(leaves: &Range<u32>) -> (Bound<Vec<u8>>, Bound<Vec<u8>>) {
    let first = |leaf| first_key(leaf).to_vec();
    let end = if leaves.end < LEAVES { Bound::Excluded(first(leaves.end)) } else { Bound::Unbounded };
    (Bound::Included(first(leaves.start)), end)
}

/// The leaves that a range of storage keys touches.
pub(crate) fn leaves_of(keys: &Range<Vec<u8>>) -> Range<u32> {
    // The engine may end an open range with a single byte.
    let leaf = |key: &[u8]| u32::from(leaf_of(&[key, &[0]].concat()));
    let last = leaf(&keys.end);
    leaf(&keys.start)..last + u32::from(keys.end[..] > first_key(last)[..])
}

/// The token in a storage key.
pub(crate) fn token(storage_key: &[u8]) -> Token {
    let mut token = [0; TOKEN_LEN];
    let len = storage_key.len().min(TOKEN_LEN);
    token[..len].copy_from_slice(&storage_key[..len]);
    Token(u64::from_be_bytes(token))
}

/// The user key in a storage key. `None` if it is too short.
pub(crate) fn user_key(storage_key: &Slice) -> Option<Slice> {
    (storage_key.len() >= TOKEN_LEN).then(|| storage_key.slice(TOKEN_LEN..))
}

pub(crate) fn body_key(storage_key: &[u8], dot: Dot) -> Vec<u8> {
    let mut key = Vec::with_capacity(storage_key.len() + DOT_LEN);
    key.extend_from_slice(storage_key);
    key.extend_from_slice(&dot.actor.0.to_be_bytes());
    key.extend_from_slice(&dot.counter.to_be_bytes());
    key
}

/// The dot in the key of a separate value. `None` if the key does not belong to `storage_key`.
pub(crate) fn dot_of_body(key: &[u8], storage_key: &[u8]) -> Option<Dot> {
    let (actor, counter) = key.strip_prefix(storage_key)?.split_at_checked(DOT_LEN / 2)?;
    let actor = Actor(actor.try_into().map(u64::from_be_bytes).ok()?);
    Some(Dot { actor, counter: counter.try_into().map(u64::from_be_bytes).ok()? })
}

pub(crate) fn hint_key(target: NodeId, keyspace: KeyspaceId, storage_key: &[u8]) -> Vec<u8> {
    let mut key = Vec::with_capacity(HINT_PREFIX_LEN + storage_key.len());
    key.extend_from_slice(&target.0.to_be_bytes());
    key.extend_from_slice(&keyspace.0.to_be_bytes());
    key.extend_from_slice(storage_key);
    key
}

/// The parts of a hint's key: target, keyspace and user key. `None` if it is malformed.
pub(crate) fn parse_hint_key(key: &Slice) -> Option<(NodeId, KeyspaceId, Slice)> {
    let target = key.get(..8)?.try_into().map(u64::from_be_bytes).ok()?;
    let keyspace = key.get(8..HINT_PREFIX_LEN)?.try_into().map(u32::from_be_bytes).ok()?;
    let user_key =
        (key.len() >= HINT_PREFIX_LEN + TOKEN_LEN).then(|| key.slice(HINT_PREFIX_LEN + TOKEN_LEN..))?;
    Some((NodeId(target), KeyspaceId(keyspace), user_key))
}

/// Whether `key` names a page of a Redis collection. It is stored and copied like any key, but is neither
/// listed nor counted.
pub fn is_collection_page(key: &[u8]) -> bool {
    key.starts_with(b"\xff\xffesker-page\x9c\x41\xe7\x0b\xd2\x58{\0")
}

/// How many bytes of a pair count towards [`max_pair_bytes`](crate::NodeConfig::max_pair_bytes). The key of a
/// page is longer than the key that the client chose, and must not take room from an element. So a page's key
/// and value each have the whole limit.
pub fn counted_pair_bytes(key: &[u8], value_len: usize) -> usize {
    if is_collection_page(key) { key.len().max(value_len) } else { key.len() + value_len }
}

/// Whether a storage key is that of a key which clients see.
pub(crate) fn is_counted(storage_key: &[u8]) -> bool {
    let is_hidden = |key| is_collection_page(key) || crate::consensus::is_bookkeeping(key);
    !storage_key.get(size_of::<Token>()..).is_some_and(is_hidden)
}

/// Like [`is_collection_page`], for a storage key.
pub(crate) fn is_of_collection_page(storage_key: &[u8]) -> bool {
    storage_key.get(size_of::<Token>()..).is_some_and(is_collection_page)
}
