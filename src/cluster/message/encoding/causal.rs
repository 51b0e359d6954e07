//! The encoding of version vectors, contexts and sibling sets.
//!
//! ```text
//!   clock    ┌───────┬──────────────────────────────┐
//!            │ count │ count × (actor 8, counter 8) │   by actor, each once, no counter 0
//!            └───────┴──────────────────────────────┘
//!   set      ┌───────┬───────┬──────────────────┐
//!            │ clock │ count │ count × sibling  │       by dot, each once, each covered by the clock
//!            └───────┴───────┴──────────────────┘
//!   context  ┌───────┬───────┬──────────────────────────────┐
//!            │ clock │ count │ count × (actor 8, counter 8) │   by dot, each once, each covered by the clock
//!            └───────┴───────┴──────────────────────────────┘
//!   sibling  ┌─────────┬───────────┬──────┬────────────┬────────┬────────┬───────┐
//!            │ actor 8 │ counter 8 │ what │ expires at │ hash 8 │ length │ bytes │
//!            └─────────┴───────────┴──────┴────────────┴────────┴────────┴───────┘
//!                         1 byte, bits:    if bit 7     values   values   values that
//!                         see below        is set       only     only     are sent
//! ```
//! The low bits of `what`: 0 a tombstone, 1 a value without its bytes, 2 a value. The hash is sent with the
//! value and checked against its bytes, so that a damaged value does not spread.

use super::fields::{dot, put_dot};
use super::limits::{CLOCK_MAX, SIBLINGS_MAX, VALUE_MAX};
use super::malformed::{MalformedMessage, malformed};
use crate::bytes::{Reader, Writer};
use crate::causality::{Body, Content, Context, Sibling, SiblingSet, VectorClock};
use xxhash_rust::xxh3::xxh3_64;

const TOMBSTONE: u8 = 0;
const ELSEWHERE: u8 = 1;
const HERE: u8 = 2;
const EXPIRES: u8 = 0x80;

/// The size of a dot.
pub(super) const DOT_LEN: usize = 16;
/// The smallest size of a sibling.
const MIN_SIBLING_BYTES: usize = DOT_LEN + 1;
/// The smallest size of a set: no actors, no siblings.
pub(super) const MIN_SET_BYTES: usize = 2;

/// Appends the encoding of a set, as in messages.
pub fn encode_set(set: &SiblingSet, out: &mut Vec<u8>) {
    put_set(&mut Writer::new(out), set);
}

/// Decodes a set.
///
/// # Errors
/// Fails if the bytes are not what [`encode_set`] writes.
pub fn decode_set(bytes: &[u8]) -> Result<SiblingSet, MalformedMessage> {
    Reader::new(bytes).whole(set).map_err(malformed)
}

pub(super) fn put_clock(w: &mut Writer<'_>, clock: &VectorClock) {
    w.list(clock.entries(), |w, dot| put_dot(w, *dot));
}

pub(super) fn clock(r: &mut Reader<'_>) -> Option<VectorClock> {
    let dots = r.list(CLOCK_MAX, DOT_LEN, dot)?;
    if !dots.is_sorted_by(|a, b| a.actor < b.actor) {
        return r.wrong("the actors of a clock are not in order");
    }
    Some(dots.into_iter().collect())
}

pub(super) fn put_context(w: &mut Writer<'_>, context: &Context) {
    put_clock(w, context.clock());
    w.list(context.exceptions(), |w, dot| put_dot(w, *dot));
}

pub(super) fn context(r: &mut Reader<'_>) -> Option<Context> {
    let clock = clock(r)?;
    let exceptions = r.list(SIBLINGS_MAX, DOT_LEN, dot)?;
    if !exceptions.is_sorted_by(|a, b| a < b)
        || !exceptions.iter().all(|dot| clock.entry(dot.actor) >= dot.counter)
    {
        return r.wrong("the exceptions of a context are not in order, or not covered by its clock");
    }
    Some(Context::new(clock, exceptions))
}

pub(super) fn put_set(w: &mut Writer<'_>, set: &SiblingSet) {
    put_clock(w, set.clock());
    w.list(set.siblings(), put_sibling);
}

pub(super) fn set(r: &mut Reader<'_>) -> Option<SiblingSet> {
    let clock = clock(r)?;
    let siblings = r.list(SIBLINGS_MAX, MIN_SIBLING_BYTES, sibling)?;
    if !siblings.is_sorted_by(|a, b| a.dot < b.dot) {
        return r.wrong("the siblings of a set are not in order");
    }
    if !siblings.iter().all(|sibling| clock.entry(sibling.dot.actor) >= sibling.dot.counter) {
        return r.wrong("a sibling is not covered by its clock");
    }
    Some(SiblingSet::from_parts(clock, siblings))
}

fn put_sibling(w: &mut Writer<'_>, sibling: &Sibling) {
    put_dot(w, sibling.dot);
    let what = match &sibling.content {
        Content::Tombstone => TOMBSTONE,
        Content::Value { body: Body::Elsewhere, .. } => ELSEWHERE,
        Content::Value { body: Body::Here(_), .. } => HERE,
    };
    w.u8(if sibling.expires_at.is_some() { what | EXPIRES } else { what });
    if let Some(end) = sibling.expires_at {
        w.varint(end);
    }
    if let Content::Value { hash, len, body } = &sibling.content {
        w.u64(*hash);
        match body {
            Body::Here(bytes) => w.bytes(bytes),
            Body::Elsewhere => w.varint(*len),
        }
    }
}

fn sibling(r: &mut Reader<'_>) -> Option<Sibling> {
    let dot = dot(r)?;
    let what = r.u8()?;
    let expires_at = if what & EXPIRES == 0 { None } else { Some(r.varint()?) };
    let content = match what & !EXPIRES {
        TOMBSTONE => Content::Tombstone,
        ELSEWHERE => match (r.u64()?, r.number::<u32>()?) {
            (_, len) if len as usize > VALUE_MAX => return r.wrong("a length is beyond its limit"),
            (hash, len) => Content::Value { hash, len, body: Body::Elsewhere },
        },
        HERE => {
            let hash = r.u64()?;
            let bytes = r.slice(VALUE_MAX)?;
            if xxh3_64(&bytes) != hash {
                return r.wrong("a value does not have its hash");
            }
            // The cast is safe: the length is at most `VALUE_MAX`.
            Content::Value { hash, len: bytes.len() as u32, body: Body::Here(bytes) }
        }
        _ => return r.wrong("a sibling is neither a value nor a tombstone"),
    };
    Some(Sibling { dot, content, expires_at })
}
