//! [`Context`]: the causal context of a key. A client gets it with each read and write of the key, and passes
//! it back with its next write.
//!
//! ```text
//! ┌───────────┬─────────┬────────┬────────────┬───────────────────────────────┬─────────────────────────────────┐
//! │ crc32c  4 │ version │ actors │ exceptions │ actors × (actor 8, counter 8) │ exceptions × (index of actor 1, │
//! │           │ 1 byte  │ 1 byte │ 1 byte     │ sorted by actor               │ counter 8), sorted              │
//! └───────────┴─────────┴────────┴────────────┴───────────────────────────────┴─────────────────────────────────┘
//! ```
//! Numbers are little-endian. The checksum covers the bytes after it, and then the four bytes of the
//! [`ContextKey`], which are not sent. This binds a context to its key. All keys of a store share one
//! counter, so the context of one key could otherwise cover writes of another key that the client has never
//! seen. Clients treat the bytes as opaque. In text they are hexadecimal digits.
//!
//! A version vector alone cannot describe what a client has seen if the client writes without reading first.
//! Suppose that a store accepts a write from client A, and then one from client B. B's dot is higher, so a
//! vector that covers B's write also covers A's, which B has never seen. The context therefore lists
//! *exceptions*: the dots of the siblings that the client's write did not replace. A key has few siblings, so
//! the list is short.

use super::dot::{Actor, Dot};
use super::vector_clock::VectorClock;
use crate::bytes::Reader;
use std::fmt;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const VERSION: u8 = 1;
const HEADER: usize = 7;
const ENTRY: usize = 16;
const EXCEPTION: usize = 9;

/// Identifies the key that a context belongs to: the lower 32 bits of XXH3 of the user key, with the number
/// of the keyspace as seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ContextKey(u32);

impl ContextKey {
    /// Returns the context key of `key` in the keyspace with the number `keyspace`.
    pub fn new(keyspace: u32, key: &[u8]) -> ContextKey {
        ContextKey(xxh3_64_with_seed(key, u64::from(keyspace)) as u32)
    }
}

/// What a client has seen of a key. Every read and every write returns a context, even for a key that has no
/// value.
///
/// Invariant: the exceptions are sorted and distinct, and the clock covers each of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Context {
    clock: VectorClock,
    exceptions: Vec<Dot>,
    purpose: Purpose,
}

/// What a write does with its [`Context`]. Nodes set this; it is no part of the bytes that clients get.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// It replaces what the context covers, and in causal mode nothing else.
    #[default]
    Update,
    /// It brings no new value, and gives way to each write that has replaced what the context covers. Not for
    /// linearizable keyspaces.
    Rewrite,
    /// It replaces as much as a write without a context, and also what the context covers.
    Overwrite,
}

impl From<VectorClock> for Context {
    /// A context without exceptions: the client has seen everything that the clock covers.
    fn from(clock: VectorClock) -> Context {
        Context { clock, exceptions: Vec::new(), purpose: Purpose::Update }
    }
}

/// The bytes are not a context, or they are the context of another key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MalformedContext;

impl fmt::Display for MalformedContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "these bytes are no context of this key: give back one as a read or write of the same key returned it",
        )
    }
}

impl std::error::Error for MalformedContext {}

impl Context {
    /// The largest number of actors, and of exceptions, that the encoded form holds.
    pub const MAX_ENTRIES: usize = 255;

    /// Creates a context that covers every write that `clock` covers, except the dots in `exceptions`. Drops
    /// the exceptions that `clock` does not cover.
    pub fn new(mut clock: VectorClock, mut exceptions: Vec<Dot>) -> Context {
        exceptions.retain(|&dot| clock.covers(dot));
        exceptions.sort_unstable();
        exceptions.dedup();
        // The encoding stores an exception's actor as an index into the clock's entries, so the actor needs
        // an entry. It may have none if only the watermark covers the exception.
        exceptions.iter().for_each(|&dot| clock.insert(dot));
        Context { clock, exceptions, purpose: Purpose::Update }
    }

    /// Returns this context for a write with another purpose.
    #[must_use]
    pub(crate) fn with_purpose(self, purpose: Purpose) -> Context {
        Context { purpose, ..self }
    }

    /// What a write does with this context.
    pub fn purpose(&self) -> Purpose {
        self.purpose
    }

    /// The clock. It covers the exceptions too.
    pub fn clock(&self) -> &VectorClock {
        &self.clock
    }

    /// The siblings that the clock covers but the client has not seen.
    pub(crate) fn exceptions(&self) -> &[Dot] {
        &self.exceptions
    }

    /// Whether the client has seen nothing.
    pub fn is_empty(&self) -> bool {
        self.clock.is_empty()
    }

    /// Returns whether the context covers any write of its key. A context may cover none and still not be
    /// [empty](Context::is_empty): once a period is settled, the context of a key that was never written has
    /// a watermark.
    pub fn names_a_write(&self) -> bool {
        self.clock.len() > usize::from(self.clock.watermark() > 0)
    }

    /// Returns whether the context covers the write `dot`: the client has seen that write, or another write
    /// has replaced it.
    pub fn covers(&self, dot: Dot) -> bool {
        self.clock.covers(dot) && self.exceptions.binary_search(&dot).is_err()
    }

    /// Returns a copy that is small enough to encode. Drops the oldest clock entries. If there are too many
    /// exceptions, lowers the counters of some actors until the clock no longer covers the excess exceptions.
    /// The copy never covers more than `self` does.
    fn bounded(&self) -> Context {
        let mut clock = self.clock.clone();
        // Drop the watermark, because it would still cover the exceptions that the loop below removes.
        clock.drop_watermark();
        clock.truncate(Context::MAX_ENTRIES, |_| false);
        let mut bounded = Context::new(clock, self.exceptions.clone());
        while let Some(&first_left_out) = bounded.exceptions.get(Context::MAX_ENTRIES) {
            let lower = |dot: &Dot| {
                if dot.actor == first_left_out.actor {
                    Dot { counter: dot.counter.min(first_left_out.counter - 1), ..*dot }
                } else {
                    *dot
                }
            };
            let clock = bounded.clock.entries().iter().map(lower).filter(|dot| dot.counter > 0).collect();
            bounded = Context::new(clock, bounded.exceptions);
        }
        bounded
    }

    /// Encodes the context for a client. The bytes are valid only for `key`.
    pub fn to_bytes(&self, key: ContextKey) -> Vec<u8> {
        let is_bounded = self.clock.len().max(self.exceptions.len()) <= Context::MAX_ENTRIES;
        let Context { clock, exceptions, .. } = if is_bounded { self.clone() } else { self.bounded() };
        let entries = clock.entries();
        let mut out = vec![0; 4];
        out.extend([VERSION, entries.len() as u8, exceptions.len() as u8]);
        for dot in entries {
            out.extend_from_slice(&dot.actor.0.to_le_bytes());
            out.extend_from_slice(&dot.counter.to_le_bytes());
        }
        for dot in &exceptions {
            let place = entries.partition_point(|entry| entry.actor < dot.actor);
            out.push(place as u8);
            out.extend_from_slice(&dot.counter.to_le_bytes());
        }
        let crc = checksum(&out[4..], key);
        out[..4].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// Decodes a context that a client passed with this key.
    ///
    /// # Errors
    /// Fails if the bytes are not what [`to_bytes`](Context::to_bytes) returns for the same key.
    pub fn from_bytes(bytes: &[u8], key: ContextKey) -> Result<Context, MalformedContext> {
        let (crc, covered) = bytes.split_at_checked(4).ok_or(MalformedContext)?;
        if checksum(covered, key).to_le_bytes() != crc {
            return Err(MalformedContext);
        }
        Reader::new(covered).whole(Context::decode).map_err(|_| MalformedContext)
    }

    fn decode(r: &mut Reader<'_>) -> Option<Context> {
        let [VERSION, actors, beside] = r.array()? else { return None };
        let dots = (0..actors).map(|_| Some(Dot { actor: Actor(r.u64()?), counter: r.u64()? }));
        let dots: Vec<Dot> = dots.collect::<Option<_>>()?;
        let exceptions = (0..beside).map(|_| {
            let (known, counter) = (dots.get(usize::from(r.u8()?))?, r.u64()?);
            (counter <= known.counter).then_some(Dot { actor: known.actor, counter })
        });
        let exceptions: Vec<Dot> = exceptions.collect::<Option<_>>()?;
        let is_in_order =
            dots.is_sorted_by(|a, b| a.actor < b.actor) && exceptions.is_sorted_by(|a, b| a < b);
        if !is_in_order || dots.iter().chain(&exceptions).any(|dot| dot.counter == 0) {
            return None;
        }
        Some(Context { clock: dots.into_iter().collect(), exceptions, purpose: Purpose::Update })
    }

    /// Encodes the context as hexadecimal digits.
    pub fn to_text(&self, key: ContextKey) -> String {
        self.to_bytes(key).iter().flat_map(|byte| [byte >> 4, byte & 15]).map(hex_digit).collect()
    }

    /// Decodes hexadecimal digits that a client passed with this key.
    ///
    /// # Errors
    /// Fails if the text is not what [`to_text`](Context::to_text) returns for the same key. Upper-case
    /// digits are accepted.
    pub fn from_text(text: &str, key: ContextKey) -> Result<Context, MalformedContext> {
        if !text.len().is_multiple_of(2)
            || text.len() > 2 * (HEADER + Context::MAX_ENTRIES * (ENTRY + EXCEPTION))
        {
            return Err(MalformedContext);
        }
        let digits = text.as_bytes().as_chunks::<2>().0.iter();
        let bytes: Option<Vec<u8>> = digits
            .map(|pair| {
                let high = (pair[0] as char).to_digit(16)?;
                let low = (pair[1] as char).to_digit(16)?;
                u8::try_from(high << 4 | low).ok()
            })
            .collect();
        Context::from_bytes(&bytes.ok_or(MalformedContext)?, key)
    }
}

fn checksum(covered: &[u8], key: ContextKey) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(covered), &key.0.to_le_bytes())
}

fn hex_digit(value: u8) -> char {
    char::from_digit(u32::from(value), 16).unwrap_or('0')
}
