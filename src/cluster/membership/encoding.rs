//! The encoding of [`Gossip`].
//!
//! ```text
//! gossip      version u8 = 1 │ kind u8: 0 push, 1 answer │ cluster u128 │ count ─ entry … │ count ─ suspicion … │ count ─ mark …
//!             the first entry is the sender
//! entry       id u64 │ generation v │ heartbeat v │ silent v, in ms │ incarnation u64
//!             peer text │ RESP text │ HTTP text │ zone text │ data centre text │ weight v
//!             flags u8: 1 ready, 2 writable, 4 sealed │ ring epoch v │ ring digest u64 │ hints v │ wall v, in ms
//! suspicion   suspect u64 │ generation v │ heartbeat v │ count ─ observer u64 …
//! mark        member u64 │ number v
//! text        length v │ UTF-8
//! ```
//!
//! Fixed numbers are little-endian. `v` and each count are LEB128 numbers of at most ten bytes. Nothing
//! follows the last mark. A decoder allocates at most a small multiple of the input's length. It rejects a
//! list of more than [`MEMBERS_MAX`] items, more than [`OBSERVERS_MAX`] observers of one member, and texts of
//! more than [`TEXT_MAX`] bytes.

use super::config::{MEMBERS_MAX, TEXT_MAX};
use super::gossip::{Entry, Gossip, OBSERVERS_MAX, Suspicion};
use super::info::{MemberInfo, Status};
use crate::bytes::{ENDS_EARLY, Flaw, OVER_64_BITS, Reader, Writer};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

const VERSION: u8 = 1;
const READY: u8 = 1;
const WRITABLE: u8 = 2;
const SEALED: u8 = 4;

/// The smallest size of an entry: three fixed numbers, a byte for each of five texts and seven varints, and
/// the flags.
const ENTRY_MIN: usize = 3 * 8 + 5 + 7 + 1;
/// The smallest size of a suspicion: the suspect, two varints and a count.
const SUSPICION_MIN: usize = 8 + 2 + 1;
/// The smallest size of a mark: the member and a varint.
const MARK_MIN: usize = 8 + 1;

/// The reason why bytes cannot be decoded as a gossip message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MalformedGossip {
    /// The message has a version that this node does not support.
    UnknownVersion(u8),
    /// The bytes do not follow the layout.
    Broken {
        /// The offset of the error.
        at: usize,
        /// What is wrong there.
        what: &'static str,
    },
}

impl fmt::Display for MalformedGossip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MalformedGossip::UnknownVersion(version) => write!(
                f,
                "a gossip of version {version}, and this node knows {VERSION}: run the same release on all nodes"
            ),
            MalformedGossip::Broken { at, what } => write!(f, "not a gossip: {what} at byte {at}"),
        }
    }
}

impl std::error::Error for MalformedGossip {}

/// Encodes `gossip` and appends it to `out`. Members, suspicions and marks beyond [`MEMBERS_MAX`] are left
/// out.
pub fn encode(gossip: &Gossip, out: &mut Vec<u8>) {
    let w = &mut Writer::new(out);
    w.u8(VERSION);
    w.flag(gossip.answer);
    w.u128(gossip.cluster);
    let others = at_most(MEMBERS_MAX - 1, &gossip.members);
    w.len(1 + others.len());
    put_entry(w, &gossip.from);
    others.iter().for_each(|entry| put_entry(w, entry));
    w.list(at_most(MEMBERS_MAX, &gossip.suspicions), put_suspicion);
    w.list(at_most(MEMBERS_MAX, &gossip.marks), |w, (member, number)| {
        w.node(*member);
        w.varint(*number);
    });
}

fn at_most<T>(most: usize, items: &[T]) -> &[T] {
    &items[..items.len().min(most)]
}

fn put_entry(w: &mut Writer<'_>, entry: &Entry) {
    let info = &*entry.info;
    w.node(info.id);
    w.varint(info.generation);
    w.varint(entry.heartbeat);
    w.varint(u64::try_from(entry.silent.as_millis()).unwrap_or(u64::MAX));
    w.u64(info.incarnation);
    for text in [&info.peer, &info.resp, &info.http, &info.zone, &info.dc] {
        w.cut_text(text, TEXT_MAX);
    }
    w.varint(info.weight);
    let status = &info.status;
    let flag = |set: bool, bit: u8| if set { bit } else { 0 };
    w.u8(flag(status.ready, READY) | flag(status.writable, WRITABLE) | flag(status.sealed, SEALED));
    w.varint(status.ring_epoch);
    w.u64(status.ring_digest);
    w.varint(status.hints_waiting);
    w.varint(info.wall_ms);
}

fn put_suspicion(w: &mut Writer<'_>, suspicion: &Suspicion) {
    w.node(suspicion.suspect);
    w.varint(suspicion.version.0);
    w.varint(suspicion.version.1);
    w.list(at_most(OBSERVERS_MAX, &suspicion.observers), |w, observer| w.node(*observer));
}

/// Decodes a gossip message that fills all of `bytes`.
///
/// # Errors
/// Returns where the bytes are malformed, and why.
pub fn decode(bytes: &[u8]) -> Result<Gossip, MalformedGossip> {
    if let Some(&version) = bytes.first().filter(|version| **version != VERSION) {
        return Err(MalformedGossip::UnknownVersion(version));
    }
    Reader::new(bytes).whole(gossip).map_err(|Flaw { what, at }| {
        let what = match what {
            ENDS_EARLY => "the bytes end too soon",
            OVER_64_BITS => "a number of more than 64 bits ends",
            what => what,
        };
        MalformedGossip::Broken { at, what }
    })
}

fn gossip(r: &mut Reader<'_>) -> Option<Gossip> {
    let (_version, kind) = (r.u8()?, r.u8()?);
    if kind > 1 {
        return r.wrong("an unknown kind ends");
    }
    let cluster = r.u128()?;
    let mut members = list(r, MEMBERS_MAX, ENTRY_MIN, entry)?;
    if members.is_empty() {
        return r.wrong("the sender is missing");
    }
    let suspicions = list(r, MEMBERS_MAX, SUSPICION_MIN, suspicion)?;
    let marks = list(r, MEMBERS_MAX, MARK_MIN, |r| Some((r.node()?, varint(r)?)))?;
    if r.left() > 0 {
        return r.wrong("bytes follow the end");
    }
    Some(Gossip { cluster, answer: kind == 1, from: members.remove(0), members, suspicions, marks })
}

fn varint(r: &mut Reader<'_>) -> Option<u64> {
    Some(r.any_varint()?.0)
}

/// Decodes the length of a list: at most `most` items, of at least `min` bytes each.
fn count(r: &mut Reader<'_>, most: usize, min: usize) -> Option<usize> {
    match varint(r)? {
        count if count > most as u64 => r.wrong("a count above the limit ends"),
        count if count as usize * min > r.left() => r.wrong(ENDS_EARLY),
        count => Some(count as usize),
    }
}

fn list<T>(
    r: &mut Reader<'_>,
    most: usize,
    min: usize,
    read: fn(&mut Reader<'_>) -> Option<T>,
) -> Option<Vec<T>> {
    (0..count(r, most, min)?).map(|_| read(r)).collect()
}

fn text(r: &mut Reader<'_>) -> Option<String> {
    let len = count(r, TEXT_MAX, 1)?;
    String::from_utf8(r.take(len)?.to_vec()).ok().or_else(|| r.wrong("a text that is not UTF-8 ends"))
}

fn entry(r: &mut Reader<'_>) -> Option<Entry> {
    let id = r.node()?;
    let generation = varint(r)?;
    let heartbeat = varint(r)?;
    let silent = Duration::from_millis(varint(r)?);
    let incarnation = r.u64()?;
    let (peer, resp, http) = (text(r)?, text(r)?, text(r)?);
    let (zone, dc) = (text(r)?, text(r)?);
    let Ok(weight) = u32::try_from(varint(r)?) else {
        return r.wrong("a weight of more than 32 bits ends");
    };
    let flags = r.u8()?;
    if flags & !(READY | WRITABLE | SEALED) != 0 {
        return r.wrong("unknown flags end");
    }
    let status = Status {
        ready: flags & READY != 0,
        writable: flags & WRITABLE != 0,
        sealed: flags & SEALED != 0,
        ring_epoch: varint(r)?,
        ring_digest: r.u64()?,
        hints_waiting: varint(r)?,
    };
    let wall_ms = varint(r)?;
    let info =
        MemberInfo { id, generation, incarnation, peer, resp, http, zone, dc, weight, status, wall_ms };
    Some(Entry { info: Arc::new(info), heartbeat, silent })
}

fn suspicion(r: &mut Reader<'_>) -> Option<Suspicion> {
    let (suspect, version) = (r.node()?, (varint(r)?, varint(r)?));
    Some(Suspicion { suspect, version, observers: list(r, OBSERVERS_MAX, 8, |r| r.node())? })
}
