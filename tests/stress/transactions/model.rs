//! The writes of the test, and the maps that they make.

use esker::layers::random::Random;
use esker::{Keyspace, Transaction, Typed, Writable, WriteBatch};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

/// The numbers of the two keyspaces.
pub(super) const EXPIRING: usize = 0;
pub(super) const MERGED: usize = 1;

pub(super) const KEYS: usize = 40;

pub(super) fn key(number: usize) -> Vec<u8> {
    format!("k{number:02}").into_bytes()
}

pub(super) fn time(millis: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(millis)
}

pub(super) fn millis(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_millis() as u64
}

/// A key, its value and its expiry.
pub(super) type Found = (Vec<u8>, Vec<u8>, Option<SystemTime>);

/// The keys from `start` to `end` (exclusive) of a keyspace.
#[derive(Clone, Debug)]
pub(super) struct Footprint {
    pub(super) keyspace: usize,
    pub(super) start: Vec<u8>,
    pub(super) end: Vec<u8>,
}

impl Footprint {
    pub(super) fn all(keyspace: usize) -> Footprint {
        Footprint { keyspace, start: Vec::new(), end: vec![0xff] }
    }

    pub(super) fn of_key(keyspace: usize, key: &[u8]) -> Footprint {
        Footprint { keyspace, start: key.to_vec(), end: [key, &[0]].concat() }
    }

    pub(super) fn random(random: &mut Random, keyspace: usize) -> Footprint {
        let start = random.index(KEYS);
        Footprint { keyspace, start: key(start), end: key(start + 1 + random.index(8)) }
    }

    pub(super) fn meets(&self, other: &Footprint) -> bool {
        self.keyspace == other.keyspace && self.start < other.end && other.start < self.end
    }
}

#[derive(Clone, Debug)]
pub(super) enum Write {
    Put(usize, Vec<u8>, Vec<u8>, Option<u64>),
    Merge(Vec<u8>, Vec<u8>),
    Delete(usize, Vec<u8>),
    DeleteRange(Footprint),
}

impl Write {
    /// No two values or operands are equal, because they begin with `stamp`.
    pub(super) fn random(random: &mut Random, stamp: u32, now: u64) -> Write {
        let (keyspace, key) = (random.index(2), key(random.index(KEYS)));
        let value = format!("{stamp}{};", ".".repeat([0, 0, 30, 300][random.index(4)])).into_bytes();
        match random.index(20) {
            0 => Write::DeleteRange(Footprint::random(random, keyspace)),
            1..=2 => Write::Delete(keyspace, key),
            3..=6 => Write::Put(keyspace, key, value, None),
            _ if keyspace == MERGED => Write::Merge(key, value),
            _ => Write::Put(keyspace, key, value, Some(now - 5 + random.index(150) as u64)),
        }
    }

    pub(super) fn is_ingested(&self) -> bool {
        matches!(self, Write::Put(_, _, value, _) if value == b"ingested")
    }

    pub(super) fn footprint(&self) -> Footprint {
        match self {
            Write::Put(keyspace, key, ..) | Write::Delete(keyspace, key) => Footprint::of_key(*keyspace, key),
            Write::Merge(key, _) => Footprint::of_key(MERGED, key),
            Write::DeleteRange(range) => range.clone(),
        }
    }

    pub(super) fn add_to(&self, keyspaces: &[Keyspace], batch: &mut WriteBatch) {
        self.write_to(batch.keyspace(&keyspaces[self.footprint().keyspace]));
    }

    pub(super) fn add_in(&self, keyspaces: &[Keyspace], tx: &Transaction) {
        self.write_to(tx.keyspace(&keyspaces[self.footprint().keyspace]));
    }

    /// Writes to half of the keys with types.
    fn write_to(&self, bytes: impl Writable) {
        macro_rules! write_to {
            ($keyspace:expr) => {
                match self {
                    Write::Put(_, key, value, None) => $keyspace.put(key, value),
                    Write::Put(_, key, value, Some(at)) => $keyspace.put_expiring(key, value, time(*at)),
                    Write::Merge(key, operand) => $keyspace.merge(key, operand),
                    Write::Delete(_, key) => $keyspace.delete(key),
                    Write::DeleteRange(range) => $keyspace.delete_range(&range.start..&range.end),
                }
            };
        }
        let is_typed = self.footprint().start[2].is_multiple_of(2);
        if is_typed { write_to!(Typed::<Vec<u8>, [u8], _>::assume(bytes)) } else { write_to!(bytes) }
            .unwrap();
    }
}

/// A value and its expiry.
type Stored = (Rc<[u8]>, Option<u64>);

/// Both keyspaces at one moment.
#[derive(Clone, Debug, Default)]
pub(super) struct State([BTreeMap<Rc<[u8]>, Stored>; 2]);

impl State {
    /// The state after some writes.
    pub(super) fn with(&self, writes: &[Write]) -> State {
        let mut state = self.clone();
        for write in writes {
            let Footprint { keyspace, start, end } = write.footprint();
            let map = &mut state.0[keyspace];
            match write {
                Write::Put(_, _, value, at) => drop(map.insert(start.into(), (value[..].into(), *at))),
                Write::Merge(_, operand) => {
                    let (value, _) = map.entry(start.into()).or_default();
                    *value = [value, &operand[..]].concat().into();
                }
                Write::Delete(..) | Write::DeleteRange(_) => {
                    map.retain(|key, _| **key < *start || **key >= *end)
                }
            }
        }
        state
    }

    /// What a reader finds at the time `now`.
    pub(super) fn scan(&self, range: &Footprint, now: u64) -> Vec<Found> {
        let within =
            self.0[range.keyspace].iter().filter(|(key, _)| ***key >= *range.start && ***key < *range.end);
        let live = within.filter(|(_, (_, at))| at.is_none_or(|at| now < at));
        live.map(|(key, (value, at))| (key.to_vec(), value.to_vec(), at.map(time))).collect()
    }
}
