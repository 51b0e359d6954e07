//! The fields that many messages have, each with its [limit](super::limits).

use super::limits::{KEY_MAX, POSITION_MAX, TEXT_MAX};
use crate::bytes::{Reader, Writer};
use crate::causality::{Actor, Dot};
use crate::store::KeyspaceId;
use esker::Slice;

pub(super) fn key(r: &mut Reader<'_>) -> Option<Slice> {
    r.slice(KEY_MAX)
}

pub(super) fn position(r: &mut Reader<'_>) -> Option<Vec<u8>> {
    r.bytes(POSITION_MAX).map(<[u8]>::to_vec)
}

pub(super) fn string(r: &mut Reader<'_>) -> Option<String> {
    r.text(TEXT_MAX).map(str::to_owned)
}

pub(super) fn keyspace(r: &mut Reader<'_>) -> Option<KeyspaceId> {
    r.number().map(KeyspaceId)
}

pub(super) fn put_dot(w: &mut Writer<'_>, dot: Dot) {
    w.u64(dot.actor.0);
    w.u64(dot.counter);
}

/// Decodes a dot. Rejects the counter 0: counters begin at 1, and a clock uses 0 to mean that it covers no
/// write of an actor.
pub(super) fn dot(r: &mut Reader<'_>) -> Option<Dot> {
    let dot = Dot { actor: Actor(r.u64()?), counter: r.u64()? };
    if dot.counter == 0 { r.wrong("a counter is 0") } else { Some(dot) }
}
