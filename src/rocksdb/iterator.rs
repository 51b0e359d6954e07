//! [`Iter`]: RocksDB's iterator. It is the engine's cursor, and perhaps also a position among the writes of
//! an [`IndexedBatch`].

use crate::family::Family;
use crate::indexed_batch::IndexedBatch;
use crate::options::{Bounds, ReadOptions};
use crate::status::{Result, Status};
use crate::{lock, ttl};
use esker::{Cursor, Slice};
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::sync::{Arc, Mutex};

/// A position among the keys of a family. It has none at first. After an end or an error, only a seek gives
/// it one again.
#[derive(Debug)]
pub struct Iter {
    /// `None` if it could not be made.
    cursor: Option<Cursor>,
    is_valid: bool,
    failed: Option<Status>,
    /// `None` if the cursor alone decides.
    rules: Option<Box<Rules>>,
    family: Arc<Family>,
    options: ReadOptions,
    bounds: Bounds,
}

/// The state of an iterator with own writes, a prefix, stamps or a tail.
#[derive(Debug, Default)]
struct Rules {
    writes: Option<Arc<Mutex<IndexedBatch>>>,
    /// The bounds for the keys of the writes.
    bounds: Bounds,
    /// The nearest key of the writes that is not passed yet.
    own_key: Option<Slice>,
    /// The value of that key, while the iterator stands on it.
    own_value: Option<Slice>,
    is_forward: bool,
    prefix: Option<Vec<u8>>,
    /// The store's sequence number when a tailing cursor was made.
    seqno: u64,
}

impl Iter {
    #[inline]
    pub(crate) fn new(family: &Arc<Family>, options: &ReadOptions) -> Iter {
        let has_prefix = options.prefix_same_as_start && family.prefix.is_some();
        let rules = (has_prefix || options.tailing || family.ttl.is_some()).then(Box::default);
        let mut iter = Iter {
            cursor: None,
            is_valid: false,
            failed: None,
            rules,
            family: family.clone(),
            options: options.clone(),
            bounds: Bounds::of(&options.lower_bound, &options.upper_bound),
        };
        iter.failed = iter.open().err();
        iter
    }

    /// Lets it also show the writes of a batch to the family with this id, within the bounds of `options`. It
    /// then has no position.
    pub fn with_writes(
        mut self,
        writes: Arc<Mutex<IndexedBatch>>,
        family: u32,
        options: &ReadOptions,
    ) -> Iter {
        self.is_valid = false;
        let rules = self.rules.get_or_insert_default();
        rules.bounds = Bounds::of(&options.lower_bound, &options.upper_bound);
        if rules.writes.replace(writes).is_some() || family != self.family.id() {
            self.fail(Status::refused("a batch above an iterator of another batch or column family"));
        }
        self
    }

    #[inline]
    fn open(&mut self) -> Result<()> {
        let options = &self.options;
        if options.pin_data && lock(&self.family.options).pins_keys() {
            return Err(Status::refused(
                "pinned keys, which `pin_data` and `use_delta_encoding=false` ask for",
            ));
        }
        self.rules.iter_mut().for_each(|rules| rules.seqno = self.family.db.seqno());
        self.cursor = Some(self.family.keyspace.cursor_within(self.bounds.range(), &*options.checked()?)?);
        Ok(())
    }

    /// Lets it see the newest data, even if it had a snapshot. It then has no position.
    pub fn refresh(&mut self) -> Result<()> {
        self.options.set_snapshot(None);
        (self.is_valid, self.failed) = (false, None);
        self.open()
    }

    /// Ends it with an error after a panic in one of its moves. Only [`refresh`](Iter::refresh) makes it
    /// usable again.
    pub fn fail(&mut self, status: Status) {
        self.cursor = None;
        self.arrive(Err(status));
    }

    /// Whether it stands on a key.
    #[inline]
    pub fn valid(&self) -> bool {
        self.is_valid
    }

    /// The error that has ended it, if any.
    #[inline]
    pub fn status(&self) -> Result<()> {
        self.failed.clone().map_or(Ok(()), Err)
    }

    /// The current key. Meaningless unless it is [valid](Iter::valid).
    #[inline]
    pub fn key(&self) -> &[u8] {
        match self.rules.as_deref() {
            Some(Rules { own_key: Some(key), own_value: Some(_), .. }) => key,
            _ => self.cursor.as_ref().map_or(&[], Cursor::key),
        }
    }

    /// The current value. Meaningless unless it is [valid](Iter::valid).
    #[inline]
    pub fn value(&self) -> &[u8] {
        let stored = self.cursor.as_ref().map_or(&[][..], Cursor::value);
        match self.rules.as_deref() {
            None => stored,
            Some(Rules { own_value: Some(value), .. }) => value,
            Some(_) if self.family.ttl.is_some() => ttl::split(stored).map_or(stored, |(value, _)| value),
            Some(_) => stored,
        }
    }

    /// Goes to the first key at or after `target` if `forward`, and else to the last one at or before it.
    /// Without a target, it goes to the first or the last key.
    #[inline]
    pub fn seek(&mut self, target: Option<&[u8]>, forward: bool) {
        let Some(cursor) = &mut self.cursor else { return };
        self.failed = None;
        if self.bounds.update() {
            match self.family.keyspace.cursor_beside(cursor, self.bounds.range()) {
                Ok(bounded) => *cursor = bounded,
                Err(error) => return self.fail(self.family.failure(error)),
            }
        }
        let moved = match self.rules {
            None => seek(cursor, target, forward).map_err(|error| self.family.failure(error)),
            Some(_) => self.seek_by_rules(target, forward),
        };
        self.arrive(moved);
    }

    /// Goes to the next or the previous key, if it is valid.
    #[inline]
    pub fn step(&mut self, forward: bool) {
        match (&mut self.cursor, &self.rules) {
            _ if !self.is_valid => {}
            (Some(cursor), None) => {
                let moved = if forward { cursor.next() } else { cursor.prev() };
                match moved {
                    Ok(is_valid) => self.is_valid = is_valid,
                    Err(error) => self.arrive(Err(self.family.failure(error))),
                }
            }
            _ => {
                let moved = self.step_by_rules(forward);
                self.arrive(moved);
            }
        }
    }

    #[inline]
    fn arrive(&mut self, moved: Result<bool>) {
        self.is_valid = moved.unwrap_or_else(|status| {
            self.failed = Some(status);
            false
        });
    }

    fn is_behind(&self) -> bool {
        self.options.tailing && self.rules.as_ref().is_some_and(|rules| rules.seqno != self.family.db.seqno())
    }

    #[inline(never)]
    fn seek_by_rules(&mut self, target: Option<&[u8]>, forward: bool) -> Result<bool> {
        if let Some(rules) = &mut self.rules {
            rules.bounds.update();
        }
        self.place(target.map_or(Unbounded, Included), forward)?;
        let bound = self.bounds.start(forward).cloned();
        let is_valid = self.settle()?;
        let prefix = match &self.family.prefix {
            Some(extractor) if self.options.prefix_same_as_start && is_valid => extractor
                .of(target.or(bound.as_deref()).unwrap_or(self.key()))
                .map(|prefix| prefix.into_owned()),
            _ => None,
        };
        self.rules.iter_mut().for_each(|rules| rules.prefix.clone_from(&prefix));
        Ok(is_valid && self.has_prefix())
    }

    #[inline(never)]
    fn step_by_rules(&mut self, forward: bool) -> Result<bool> {
        if self.is_behind() || self.rules.as_ref().is_some_and(|rules| rules.is_forward != forward) {
            let key = self.key().to_vec();
            self.place(Excluded(&key), forward)?;
        } else if let (Some(cursor), Some(rules)) = (&mut self.cursor, &mut self.rules) {
            rules.pass(cursor, &self.family)?;
        }
        Ok(self.settle()? && self.has_prefix())
    }

    fn has_prefix(&self) -> bool {
        let wanted =
            self.rules.as_ref().and_then(|rules| rules.prefix.as_deref()).zip(self.family.prefix.as_ref());
        wanted.is_none_or(|(wanted, extractor)| extractor.of(self.key()).as_deref() == Some(wanted))
    }

    /// Puts the cursor and the own position on their first keys from `from` on.
    fn place(&mut self, from: Bound<&[u8]>, forward: bool) -> Result<()> {
        if self.is_behind() {
            self.open()?;
        }
        let (Some(cursor), Some(rules)) = (&mut self.cursor, &mut self.rules) else { return Ok(()) };
        let failure = |error| self.family.failure(error);
        let target = if let Included(key) | Excluded(key) = from { Some(key) } else { None };
        if seek(cursor, target, forward).map_err(failure)? && from == Excluded(cursor.key()) {
            if forward { cursor.next() } else { cursor.prev() }.map_err(failure)?;
        }
        // A target beyond a bound counts as that bound.
        let bound = rules.bounds.start(forward).map(|bound| &**bound);
        let from = match bound.filter(|bound| target.is_none_or(|target| (target < *bound) == forward)) {
            Some(lower) if forward => Included(lower),
            Some(upper) => Excluded(upper),
            None => from,
        };
        rules.own_key =
            rules.writes.as_ref().and_then(|writes| lock(writes).key_from(self.family.id(), from, forward));
        (rules.is_forward, rules.own_value) = (forward, None);
        Ok(())
    }

    /// Stands on the nearer of the two positions, and passes keys that the transaction has deleted. Returns
    /// whether there is a key.
    fn settle(&mut self) -> Result<bool> {
        let (Some(cursor), Some(rules)) = (&mut self.cursor, &mut self.rules) else { return Ok(false) };
        loop {
            rules.own_key.take_if(|key| !rules.bounds.contains(key));
            let is_nearest = |key: &&Slice| {
                !cursor.valid() || **key == cursor.key() || (***key < *cursor.key()) == rules.is_forward
            };
            let (Some(key), Some(writes)) = (rules.own_key.as_ref().filter(is_nearest), &rules.writes) else {
                break;
            };
            let stored = || {
                self.family.shown(Ok((cursor.valid() && *key == cursor.key()).then(|| cursor.value_slice())))
            };
            let value = lock(writes).value(&self.family, key, stored)?;
            let is_deleted = value.is_none();
            rules.own_value = Some(value.unwrap_or_default());
            if !is_deleted {
                return Ok(true);
            }
            rules.pass(cursor, &self.family)?;
        }
        if cursor.valid() && self.family.ttl.is_some() {
            ttl::split(cursor.value())?;
        }
        Ok(cursor.valid())
    }
}

impl Rules {
    /// Moves on whichever of the two positions stand on the current key.
    fn pass(&mut self, cursor: &mut Cursor, family: &Family) -> Result<()> {
        let own = self.own_value.take().and_then(|_| self.own_key.take());
        if cursor.valid() && own.as_ref().is_none_or(|own| *own == cursor.key()) {
            if self.is_forward { cursor.next() } else { cursor.prev() }
                .map_err(|error| family.failure(error))?;
        }
        if let (Some(own), Some(writes)) = (own, &self.writes) {
            self.own_key = lock(writes).key_from(family.id(), Excluded(&own), self.is_forward);
        }
        Ok(())
    }
}

#[inline]
fn seek(cursor: &mut Cursor, target: Option<&[u8]>, forward: bool) -> esker::Result<bool> {
    match (target, forward) {
        (Some(key), true) => cursor.seek(key),
        (Some(key), false) => cursor.seek_for_prev(key),
        (None, true) => cursor.seek_first(),
        (None, false) => cursor.seek_last(),
    }
}
