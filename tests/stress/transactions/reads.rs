//! The reads of the test: in transactions, at snapshots, and of the newest state.

use super::model::{Footprint, Found, KEYS, State, Write, key};
use super::{Open, World};
use esker::layers::random::Random;
use esker::{Readable, Typed, env::Env};
use std::collections::VecDeque;
use std::time::SystemTime;

/// A whole keyspace by a cursor, ascending.
pub(super) fn walk(keyspace: &impl Readable, forward: bool) -> Vec<Found> {
    let (mut cursor, mut found) = (keyspace.cursor().unwrap(), Vec::new());
    while if forward { cursor.next() } else { cursor.prev() }.unwrap() {
        assert_eq!(cursor.value_slice(), cursor.value());
        found.push((cursor.key().to_vec(), cursor.value().to_vec(), cursor.expires_at()));
    }
    if !forward {
        found.reverse();
    }
    found
}

/// Reads a whole keyspace in several ways.
fn check_all(keyspace: impl Readable, expected: &[Found], random: &mut Random) {
    assert_eq!(walk(&keyspace, random.index(2) == 0), expected);
    assert_eq!(keyspace.len().unwrap(), expected.len() as u64);
    // A cursor that changes its direction.
    let mut cursor = keyspace.cursor().unwrap();
    let mut place = random.index(expected.len().max(1));
    let mut is_valid = expected.get(place).is_some_and(|(key, ..)| cursor.seek_for_prev(key).unwrap());
    for _ in 0..8 {
        assert_eq!(is_valid, place < expected.len());
        let Some((key, value, expiry)) = expected.get(place) else { break };
        assert_eq!((cursor.key(), cursor.value(), cursor.expires_at()), (&key[..], &value[..], *expiry));
        (is_valid, place) = match random.index(2) {
            0 => (cursor.next().unwrap(), place + 1),
            _ => (cursor.prev().unwrap(), place.wrapping_sub(1)),
        };
    }
    drop(cursor);
    let typed = Typed::<Vec<u8>, Vec<u8>, _>::assume(keyspace);
    for key in [key(random.index(3)), key(random.index(KEYS))] {
        let found = typed.get_expiring(&key).unwrap().map(|(value, expiry)| (key.clone(), value, expiry));
        assert_eq!(found.as_ref(), expected.iter().find(|found| found.0 == key));
    }
}

impl World {
    pub(super) fn check_reads(&mut self, number: usize) {
        let (mut random, all, keyspace) =
            (Random::new(self.random.next_u64()), Footprint::all(number), &self.keyspaces[number]);
        match self.snapshots.get(random.index(self.snapshots.len() + 1)) {
            Some((snapshot, state, instant)) => {
                check_all(snapshot.keyspace(keyspace), &state.scan(&all, *instant), &mut random)
            }
            None => check_all(keyspace.clone(), &self.state().scan(&all, self.env.now_millis()), &mut random),
        }
    }

    pub(super) fn check_all_in(&mut self, open: &mut Open) {
        let all = Footprint::all(self.random.index(2));
        let expected = self.seen_by(open).scan(&all, open.instant);
        expected.iter().for_each(|found| note_expiry(&mut open.first_expiry, Some(found)));
        check_all(open.transaction.keyspace(&self.keyspaces[all.keyspace]), &expected, &mut self.random);
        self.note(open, all);
    }

    /// What a transaction sees.
    pub(super) fn seen_by(&self, open: &mut Open) -> State {
        if open.base.is_none() {
            open.instant = self.env.now_millis();
        }
        open.base.get_or_insert_with(|| (self.state().clone(), self.log.len())).0.with(&open.writes)
    }

    /// Records a read. Keys that the transaction has overwritten or deleted do not count, because their
    /// stored values are not seen.
    fn note(&self, open: &mut Open, read: Footprint) {
        let replaces = |write: &Write, key: &Footprint| {
            !matches!(write, Write::Merge(..)) && write.footprint().meets(key)
        };
        let keys = (0..KEYS).map(|number| Footprint::of_key(read.keyspace, &key(number)));
        open.needed.extend(
            keys.filter(|key| read.meets(key) && !open.writes.iter().any(|write| replaces(write, key))),
        );
        open.touched.push(read);
    }

    pub(super) fn get_in(&mut self, open: &mut Open) {
        let read = Footprint::of_key(self.random.index(2), &key(self.random.index(KEYS)));
        let expected = self.seen_by(open).scan(&read, open.instant).pop();
        note_expiry(&mut open.first_expiry, expected.as_ref());
        let found =
            open.transaction.keyspace(&self.keyspaces[read.keyspace]).get_expiring(&read.start).unwrap();
        assert_eq!(found.map(|(value, expiry)| (read.start.clone(), value.to_vec(), expiry)), expected);
        self.note(open, read);
    }

    /// Takes some entries from both ends of a range. The transaction may write in between.
    pub(super) fn scan_in(&mut self, open: &mut Open) {
        let keyspace = self.random.index(2);
        let whole = Footprint::random(&mut self.random, keyspace);
        let mut left = VecDeque::from(self.seen_by(open).scan(&whole, open.instant));
        let mut range = open.transaction.keyspace(&self.keyspaces[keyspace]).range(&whole.start..&whole.end);
        let (mut reads, mut writes) = (Vec::new(), Vec::new());
        for _ in 0..=self.random.index(5) {
            let forward = self.random.index(2) == 0;
            let (found, expected) =
                if forward { (range.next(), left.pop_front()) } else { (range.next_back(), left.pop_back()) };
            note_expiry(&mut open.first_expiry, expected.as_ref());
            let found = found.transpose().unwrap().map(|(key, value)| (key.to_vec(), value.to_vec()));
            assert_eq!(found, expected.map(|(key, value, _)| (key, value)));
            reads.push(match found {
                Some((key, _)) if forward => Footprint { end: [&key[..], &[0]].concat(), ..whole.clone() },
                Some((key, _)) => Footprint { start: key, ..whole.clone() },
                None => whole.clone(),
            });
            if self.random.index(4) == 0 {
                writes.push(self.any_write());
                writes[writes.len() - 1].add_in(&self.keyspaces, &open.transaction);
            }
        }
        drop(range);
        reads.into_iter().for_each(|read| self.note(open, read));
        open.writes.extend(writes);
    }
}

fn note_expiry(first: &mut Option<SystemTime>, found: Option<&Found>) {
    *first = first.iter().copied().chain(found.and_then(|found| found.2)).min();
}
