//! The bytes of a batch of events, as one node sends it to all others in `Frames.events`.
//!
//! Numbers are little-endian. `bytes` is a `u32` length, and that many bytes.
//!
//! ```text
//! batch   u8    version: 1. A batch of another version is ignored
//!         u128  id of the cluster
//!         u64   id of the sender
//!         u64   run: changes when the sender restarts
//!         u64   sequence number: one more than in the batch before, unless events are missing
//!         u8    flags: 1 the sender wants changes, 2 it sends its own, 4 it runs 0.1.4 or later,
//!               8 it takes the pairs of a restore; other bits are ignored
//!         u64   when `notify-keyspace-events` was set, in ms since 1970, or 0 if CONFIG SET never did
//!         u16   its value: from bit 0 on, the letters g$lshzxetdnKEm
//!         event, until the batch ends. Each begins in the first 64 KiB. A heartbeat has none
//! event   u8 1, u32 database, bytes key, u8 class, bytes name in UTF-8, u64 expiry or 0     changed
//!         u8 2, u32 database                                                               cleared
//!         u8 3, u32 database, bytes key                                                    ready
//!         u8 4, bytes channel, bytes message                                               published
//!         u8 5, bytes channel, bytes message                                               published to a shard
//!         u8 6, u64 id, step                                                               a step in a count of subscribers
//! step    u8 1 to 3, u8 family: 0 channels, 1 patterns, 2 shards; bytes text               ask: all, those that match, one by name
//!         u8 4                                                                             asked
//!         u8 5, bytes channel, u32 subscribers                                             count
//!         u8 6                                                                             counted
//! ```

use super::census::Step;
use super::channels::{Family, Wanted};
use crate::config::Classes;
use esker_redis::Event;

const VERSION: u8 = 1;
const STEP: u8 = 6;

/// A value of `notify-keyspace-events`. The greatest one holds in the whole cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Setting {
    pub(super) set_at: u64,
    pub(super) classes: Classes,
}

/// What a node says about itself in each batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Stance {
    pub(super) wants_changes: bool,
    pub(super) sends_changes: bool,
    /// Whether it claims its new trees and knows rewrites, as releases from 0.1.4 on do.
    pub(super) obeys_fences: bool,
    pub(super) takes_restore: bool,
    /// Whether it has the mark of a restore, also if another node takes the pairs.
    pub(super) has_mark: bool,
    pub(super) setting: Setting,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) cluster: u128,
    pub(super) sender: u64,
    pub(super) run: u64,
    pub(super) sequence: u64,
    pub(super) stance: Stance,
}

/// A batch cannot be decoded.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Malformed;

impl Header {
    /// Begins a batch.
    pub(super) fn encode(&self) -> Vec<u8> {
        let Stance { wants_changes, sends_changes, obeys_fences, takes_restore, has_mark, setting } =
            self.stance;
        let mut out = vec![VERSION];
        out.extend(self.cluster.to_le_bytes());
        out.extend([self.sender, self.run, self.sequence].into_iter().flat_map(u64::to_le_bytes));
        out.push(
            u8::from(wants_changes)
                | u8::from(sends_changes) << 1
                | u8::from(obeys_fences) << 2
                | u8::from(takes_restore) << 3
                | u8::from(has_mark) << 4,
        );
        out.extend(setting.set_at.to_le_bytes());
        out.extend(setting.classes.0.to_le_bytes());
        out
    }
}

fn number(out: &mut Vec<u8>, number: usize) {
    out.extend((number as u32).to_le_bytes());
}

fn bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    number(out, bytes.len());
    out.extend_from_slice(bytes);
}

/// Appends a step of the count `id` to a batch.
pub(super) fn append_step(out: &mut Vec<u8>, (id, step): (u64, Step)) {
    out.push(STEP);
    out.extend(id.to_le_bytes());
    match step {
        Step::Ask(family, wanted) => {
            let (kind, text) = match wanted {
                Wanted::All => (1, Vec::new()),
                Wanted::Matching(pattern) => (2, pattern),
                Wanted::Named(name) => (3, name),
            };
            out.extend([kind, family as u8]);
            bytes(out, &text);
        }
        Step::Asked => out.push(4),
        Step::Count(name, count) => {
            out.push(5);
            bytes(out, &name);
            number(out, count);
        }
        Step::Counted => out.push(6),
    }
}

/// Appends an event to a batch.
pub(super) fn append(out: &mut Vec<u8>, event: &Event) {
    match event {
        Event::Changed { database, key, class, name, expires_at } => {
            out.push(1);
            number(out, *database);
            bytes(out, key);
            out.push(*class);
            bytes(out, name.as_bytes());
            out.extend(expires_at.unwrap_or(0).to_le_bytes());
        }
        Event::Cleared { database } => {
            out.push(2);
            number(out, *database);
        }
        Event::Ready { database, key } => {
            out.push(3);
            number(out, *database);
            bytes(out, key);
        }
        Event::Published { channel, message, is_sharded } => {
            out.push(4 + u8::from(*is_sharded));
            bytes(out, channel);
            bytes(out, message);
        }
    }
}

struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn take<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (taken, rest) = self.0.split_first_chunk().ok_or(Malformed)?;
        self.0 = rest;
        Ok(*taken)
    }

    fn byte(&mut self) -> Result<u8, Malformed> {
        self.take().map(u8::from_le_bytes)
    }

    fn number(&mut self) -> Result<usize, Malformed> {
        Ok(u32::from_le_bytes(self.take()?) as usize)
    }

    fn long(&mut self) -> Result<u64, Malformed> {
        self.take().map(u64::from_le_bytes)
    }

    fn bytes(&mut self) -> Result<Vec<u8>, Malformed> {
        let len = self.number()?;
        Ok(self.0.split_off(..len).ok_or(Malformed)?.to_vec())
    }

    fn family(&mut self) -> Result<Family, Malformed> {
        [Family::Plain, Family::Pattern, Family::Shard]
            .get(usize::from(self.byte()?))
            .copied()
            .ok_or(Malformed)
    }

    fn step(&mut self) -> Result<Step, Malformed> {
        Ok(match self.byte()? {
            1 => Step::Ask(self.family()?, self.bytes().map(|_| Wanted::All)?),
            2 => Step::Ask(self.family()?, Wanted::Matching(self.bytes()?)),
            3 => Step::Ask(self.family()?, Wanted::Named(self.bytes()?)),
            4 => Step::Asked,
            5 => Step::Count(self.bytes()?, self.number()?),
            6 => Step::Counted,
            _ => return Err(Malformed),
        })
    }

    fn event(&mut self, kind: u8) -> Result<Event, Malformed> {
        Ok(match kind {
            1 => Event::Changed {
                database: self.number()?,
                key: self.bytes()?,
                class: self.byte()?,
                name: String::from_utf8(self.bytes()?).map_err(|_| Malformed)?.into(),
                expires_at: Some(self.long()?).filter(|at| *at != 0),
            },
            2 => Event::Cleared { database: self.number()? },
            3 => Event::Ready { database: self.number()?, key: self.bytes()? },
            4 | 5 => {
                Event::Published { channel: self.bytes()?, message: self.bytes()?, is_sharded: kind == 5 }
            }
            _ => return Err(Malformed),
        })
    }
}

/// A sender ends a batch once it is this long, so a batch has a bounded number of events.
pub(super) const FULL_BYTES: usize = 64 << 10;

/// A batch: its header, its events, and its steps with the ids of their counts.
type EventBatch = (Header, Vec<Event>, Vec<(u64, Step)>);

/// Decodes a batch. Returns `None` for another version.
pub(super) fn decode(bytes: &[u8]) -> Result<Option<EventBatch>, Malformed> {
    let mut reader = Reader(bytes);
    if reader.byte()? != VERSION {
        return Ok(None);
    }
    let cluster = u128::from_le_bytes(reader.take()?);
    let (sender, run, sequence, flags) = (reader.long()?, reader.long()?, reader.long()?, reader.byte()?);
    let setting = Setting { set_at: reader.long()?, classes: Classes(u16::from_le_bytes(reader.take()?)) };
    let stance = Stance {
        wants_changes: flags & 1 != 0,
        sends_changes: flags & 2 != 0,
        obeys_fences: flags & 4 != 0,
        takes_restore: flags & 8 != 0,
        has_mark: flags & 16 != 0,
        setting,
    };
    let (mut events, mut steps) = (Vec::new(), Vec::new());
    while !reader.0.is_empty() {
        if bytes.len() - reader.0.len() >= FULL_BYTES {
            return Err(Malformed);
        }
        match reader.byte()? {
            STEP => steps.push((reader.long()?, reader.step()?)),
            kind => events.push(reader.event(kind)?),
        }
    }
    Ok(Some((Header { cluster, sender, run, sequence, stance }, events, steps)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_as_specified_and_damage_is_rejected() {
        let setting = Setting { set_at: 5, classes: Classes(0x0801) };
        let stance = Stance { sends_changes: true, setting, ..Stance::default() };
        let header = Header { cluster: 1, sender: 2, run: 3, sequence: 4, stance };
        let events = [
            Event::Changed {
                database: 1,
                key: b"k".into(),
                class: b'g',
                name: "n".into(),
                expires_at: Some(9),
            },
            Event::Cleared { database: 2 },
            Event::Ready { database: 3, key: b"q".into() },
            Event::Published { channel: b"c".into(), message: Vec::new(), is_sharded: true },
        ];
        let mut bytes = header.encode();
        events.iter().for_each(|event| append(&mut bytes, event));
        let steps =
            || [(7, Step::Ask(Family::Shard, Wanted::Named(b"c".into()))), (8, Step::Count(b"c".into(), 2))];
        steps().into_iter().for_each(|step| append_step(&mut bytes, step));
        let expected = "01 01000000000000000000000000000000 0200000000000000 0300000000000000 0400000000000000 02 \
            0500000000000000 0108  01 01000000 010000006b 67 010000006e 0900000000000000  02 02000000  \
            03 03000000 0100000071  05 0100000063 00000000  06 0700000000000000 03 02 0100000063  \
            06 0800000000000000 05 0100000063 02000000";
        assert_eq!(
            bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>(),
            expected.replace(' ', "")
        );
        assert_eq!(format!("{:?}", decode(&bytes)), format!("Ok(Some({:?}))", (header, events, steps())));
        let whole: Vec<usize> = (0..bytes.len()).filter(|len| decode(&bytes[..*len]).is_ok()).collect();
        assert_eq!(whole, [52, 76, 81, 91, 101, 117]);
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] = 0xff;
            assert!(decode(&damaged).is_err() || ![52, 57, 60, 67, 76].contains(&at));
        }
        assert!(matches!(decode(&[2]), Ok(None)));
        assert!(decode(&[header.encode(), [2, 0, 0, 0, 0].repeat(FULL_BYTES)].concat()).is_err());
    }
}
