//! The read operations.

use super::halt::{Check, ensure, ok, wrong};
use super::{MAX_HELD, World};
use crate::data::{Key, Span};
use crate::held::Held;
use crate::model::{Map, Place, entries_of, short};
use crate::op::{At, Move};
use crate::tally::{count, set};
use esker::Readable;
use esker::{Cursor, Keyspace, ReadOptions, Slice, Snapshot};
use std::collections::VecDeque;
use std::rc::Rc;

/// A cursor that is used in several operations.
pub(super) struct HeldCursor {
    cursor: Cursor,
    map: Rc<Map>,
    place: Place,
}

/// A range that is used in several operations.
pub(super) struct HeldRange {
    range: esker::Range,
    left: VecDeque<(Rc<[u8]>, Held)>,
}

/// The keyspace, options and expected entries of a read.
pub(super) struct Target<'w> {
    handle: &'w Keyspace,
    options: ReadOptions,
    snapshot: Option<&'w Snapshot>,
    map: Rc<Map>,
}

impl World {
    /// `None` if the keyspace does not exist.
    fn target(&self, at: At) -> Option<Target<'_>> {
        let handle = self.handle(at.keyspace)?;
        let tree = self.state.trees[at.keyspace].as_ref()?;
        let mut options = set!(
            ReadOptions,
            ReadOptions::new(),
            verify(at.verify),
            fill_cache(at.fill_cache),
            skip_damaged(at.skip_damaged && self.trouble.is_none())
        );
        let (mut map, mut used) = (tree.map.clone(), None);
        if let Some(which) = at.snapshot
            && !self.held.snapshots.is_empty()
        {
            let (snapshot, state) = &self.held.snapshots[which % self.held.snapshots.len()];
            options = set!(ReadOptions, options, snapshot(snapshot));
            map = state.map_of(at.keyspace, tree.id);
            used = Some(snapshot);
        }
        Some(Target { handle, options, snapshot: used, map })
    }

    pub(super) fn get(&self, at: At, key: &Key) -> Check {
        let Some(target) = self.target(at) else { return Ok(()) };
        let expected = target.map.get(key.0.as_slice());
        same(key, ok("get", target.handle.with(target.options.clone()).get(key))?, expected)?;
        match target.snapshot {
            Some(snapshot) => same(key, ok("get", snapshot.keyspace(target.handle).get(key))?, expected),
            None => same(key, ok("get", target.handle.get(key))?, expected),
        }
    }

    pub(super) fn multi_get(&self, at: At, keys: &[Key]) -> Check {
        let Some(target) = self.target(at) else { return Ok(()) };
        let got = target.handle.with(target.options.clone()).multi_get(keys);
        if got.len() != keys.len() {
            return wrong!("multi_get gave {} answers to {} keys", got.len(), keys.len());
        }
        for (key, got) in keys.iter().zip(got) {
            same(key, ok("multi_get", got)?, target.map.get(key.0.as_slice()))?;
        }
        Ok(())
    }

    pub(super) fn ends(&self, at: At, key: &Key) -> Check {
        let Some(target) = self.target(At { snapshot: None, ..at }) else { return Ok(()) };
        let contains = ok("contains_key", target.handle.contains_key(key))?;
        if contains != target.map.contains_key(key.0.as_slice()) {
            return wrong!("contains_key({key:?}) says {contains}");
        }
        let len = ok("len", target.handle.len())?;
        ensure!(len == target.map.len() as u64, "len says {len}, not {}", target.map.len());
        let first = target.map.iter().next().map(|(k, v)| (k.clone(), v.clone()));
        let last = target.map.iter().next_back().map(|(k, v)| (k.clone(), v.clone()));
        same_entry("first", ok("first", target.handle.first())?, first)?;
        same_entry("last", ok("last", target.handle.last())?, last)
    }

    pub(super) fn range(&self, at: At, span: &Span, ends: u64, limit: usize) -> Check {
        let Some(target) = self.target(at) else { return Ok(()) };
        let mut left = entries_of(&target.map, span);
        let range = match target.snapshot {
            Some(snapshot) if limit.is_multiple_of(2) => {
                snapshot.keyspace(target.handle).range(span.bounds())
            }
            _ => target.handle.with(target.options.clone()).range(span.bounds()),
        };
        let range = ok("range", draw(range, &mut left, ends, limit))?;
        ok("keys", draw_keys(range.keys(), &mut left, ends))
    }

    pub(super) fn prefix(&self, at: At, prefix: &Key, ends: u64) -> Check {
        let Some(target) = self.target(at) else { return Ok(()) };
        let of_prefix = target.map.iter().filter(|(key, _)| key.starts_with(&prefix.0));
        let mut left: VecDeque<_> = of_prefix.map(|(k, v)| (k.clone(), v.clone())).collect();
        let range = target.handle.with(target.options.clone()).prefix(prefix);
        ok("prefix", draw(range, &mut left, ends, usize::MAX)).map(drop)
    }

    pub(super) fn hot_prefix(&self, at: At, prefix: &Key, ends: u64) -> Check {
        const SCANS: usize = 600;
        const NEIGHBOURS: usize = 20;
        let Some(target) = self.target(at) else { return Ok(()) };
        let first = target.map.keys().find(|key| key.starts_with(&prefix.0));
        self.pay_for_request();
        for _ in 0..SCANS {
            let found = target.handle.with(target.options.clone()).prefix(prefix).keys().next();
            let found = ok("prefix", found.transpose())?;
            ensure!(found.as_deref() == first.map(|key| &key[..]), "{prefix:?} begins with {found:?}");
        }
        let some_keys = target.map.keys().step_by(target.map.len() / NEIGHBOURS + 1);
        let mut others =
            Vec::from_iter(some_keys.filter_map(|key| key.get(..prefix.0.len())).map(<[u8]>::to_vec));
        others.dedup();
        count("bytes of prefix filters", self.db()?.stats().prefix_filter_bytes);
        others.into_iter().try_for_each(|other| self.prefix(at, &Key(other), ends))
    }

    pub(super) fn walk(&self, at: At, moves: &[Move]) -> Check {
        let Some(target) = self.target(at) else { return Ok(()) };
        let mut cursor = match target.snapshot {
            Some(snapshot) if moves.len().is_multiple_of(2) => {
                ok("cursor", snapshot.keyspace(target.handle).cursor())?
            }
            _ => ok("cursor", target.handle.with(target.options.clone()).cursor())?,
        };
        walk(&mut cursor, &target.map, &mut Place::New, moves)
    }

    pub(super) fn hold_cursor(&mut self, at: At) -> Check {
        let Some(target) = self.target(at) else { return Ok(()) };
        let cursor = ok("cursor", target.handle.with(target.options.clone()).cursor())?;
        let held = HeldCursor { cursor, map: target.map, place: Place::New };
        self.held.cursors.insert(0, held);
        self.held.cursors.truncate(MAX_HELD);
        Ok(())
    }

    pub(super) fn move_held(&mut self, which: usize, moves: &[Move]) -> Check {
        let count = self.held.cursors.len();
        if count == 0 {
            return Ok(());
        }
        let held = &mut self.held.cursors[which % count];
        ok("held cursor", walk(&mut held.cursor, &held.map, &mut held.place, moves))
    }

    pub(super) fn hold_range(&mut self, at: At, span: &Span) -> Check {
        let Some(target) = self.target(at) else { return Ok(()) };
        let left = entries_of(&target.map, span);
        let range = target.handle.with(target.options.clone()).range(span.bounds());
        self.held.ranges.insert(0, HeldRange { range, left });
        self.held.ranges.truncate(MAX_HELD);
        Ok(())
    }

    pub(super) fn draw_held(&mut self, which: usize, ends: u64, limit: usize) -> Check {
        let count = self.held.ranges.len();
        if count == 0 {
            return Ok(());
        }
        let mut held = self.held.ranges.remove(which % count);
        held.range = ok("held range", draw(held.range, &mut held.left, ends, limit))?;
        self.held.ranges.push(held);
        Ok(())
    }

    pub(super) fn drop_held(&mut self) -> Check {
        self.held.cursors.pop();
        self.held.ranges.pop();
        Ok(())
    }

    pub(super) fn drop_snapshot(&mut self, which: usize) -> Check {
        if !self.held.snapshots.is_empty() {
            self.held.snapshots.remove(which % self.held.snapshots.len());
        }
        Ok(())
    }

    pub(super) fn snapshot(&mut self) -> Check {
        if self.held.snapshots.len() < MAX_HELD {
            let snapshot = self.db()?.snapshot();
            self.held.snapshots.push((snapshot, self.state.clone()));
        }
        Ok(())
    }
}

/// Compares a value with the model.
fn same(key: &Key, got: Option<Slice>, expected: Option<&Held>) -> Check {
    let wanted = expected.map(|value| value.bytes());
    if got.as_deref() == wanted.as_deref() {
        return Ok(());
    }
    wrong!("the value of {key:?} is {:?}, not {expected:?}", got.map(|v| short(&v)))
}

fn same_entry(what: &str, got: Option<(Slice, Slice)>, expected: Option<(Rc<[u8]>, Held)>) -> Check {
    let matches = match (&got, &expected) {
        (None, None) => true,
        (Some((key, value)), Some((k, v))) => key[..] == k[..] && value[..] == v.bytes()[..],
        _ => false,
    };
    if matches {
        return Ok(());
    }
    let got = got.map(|(k, v)| (short(&k), short(&v)));
    wrong!("{what} is {got:?}, not {:?}", expected.map(|(k, v)| (short(&k), v)))
}

/// Reads entries from both ends, and returns the range.
fn draw(
    mut range: esker::Range,
    left: &mut VecDeque<(Rc<[u8]>, Held)>,
    ends: u64,
    limit: usize,
) -> Check<esker::Range> {
    for i in 0..limit {
        let back = ends >> (i % 64) & 1 == 1;
        let (got, expected) =
            if back { (range.next_back(), left.pop_back()) } else { (range.next(), left.pop_front()) };
        let over = expected.is_none();
        same_entry(
            if back { "the last entry" } else { "the first entry" },
            ok("range", got.transpose())?,
            expected,
        )?;
        if over {
            // Once a range has ended, it has ended at both ends.
            same_entry("after the end, next", ok("range", range.next().transpose())?, None)?;
            same_entry("after the end, next_back", ok("range", range.next_back().transpose())?, None)?;
            break;
        }
    }
    Ok(range)
}

/// Takes some of the keys that a range has left.
fn draw_keys(mut keys: esker::Keys, left: &mut VecDeque<(Rc<[u8]>, Held)>, ends: u64) -> Check {
    for i in 0..u64::BITS {
        let back = ends >> i & 1 == 1;
        let (got, expected) =
            if back { (keys.next_back(), left.pop_back()) } else { (keys.next(), left.pop_front()) };
        let (got, expected) = (ok("keys", got.transpose())?, expected.map(|(key, _)| key));
        ensure!(got.as_deref() == expected.as_deref(), "the key is {got:?}, not {expected:?}");
    }
    Ok(())
}

fn walk(cursor: &mut Cursor, map: &Map, place: &mut Place, moves: &[Move]) -> Check {
    for (number, step) in moves.iter().enumerate() {
        let from = place.clone();
        *place = from.after(step, map);
        let moved = match step {
            Move::First => cursor.seek_first(),
            Move::Last => cursor.seek_last(),
            Move::Seek(key) => cursor.seek(key),
            Move::SeekForPrev(key) => cursor.seek_for_prev(key),
            Move::Next => cursor.next(),
            Move::Prev => cursor.prev(),
        };
        let valid = ok("cursor", moved)?;
        let stands = || {
            let (key, value) = (short(cursor.key()), short(cursor.value()));
            format!("move {number} ({step:?}) from {from:?} leads to {valid} {key} {value}, not to {place:?}")
        };
        let right = match &*place {
            Place::On(key) => {
                let value = map[key].bytes();
                let slice = cursor.value_slice();
                valid && *cursor.key() == key[..] && *cursor.value() == value[..] && slice[..] == value[..]
            }
            _ => !valid && cursor.key().is_empty() && cursor.value().is_empty(),
        };
        if !right || valid != cursor.valid() {
            return Err(stands().into());
        }
    }
    Ok(())
}
