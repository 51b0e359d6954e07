//! [`Client`]: what a pattern does to a store. It checks the answers.

use super::record::{Change, Key, check, stamp};
use super::stores::Subject;
use crate::peer::{Order, Result};
use esker_tools::bench::choice::{Permutation, Random};
use std::ops::Range;

/// The changes in a batch of the load.
const LOAD_BATCH: usize = 1000;

pub(super) struct Client {
    store: Box<dyn Subject>,
    pub(super) random: Random,
    /// The changes for the next [`commit`](Client::commit).
    pub(super) batch: Vec<Change>,
}

impl Client {
    pub(super) fn new(store: Box<dyn Subject>) -> Client {
        Client { store, random: Random::new(1), batch: Vec::new() }
    }

    /// Writes the change of each number below `count`, in random order.
    pub(super) fn load(&mut self, count: u64, change: impl Fn(u64) -> Change) -> Result<()> {
        let order = Permutation::new(count, 1);
        for position in 0..count {
            self.batch.push(change(order.at(position)));
            if self.batch.len() == LOAD_BATCH {
                self.commit()?;
            }
        }
        self.commit()
    }

    pub(super) fn commit(&mut self) -> Result<()> {
        self.store.write(&self.batch)?;
        self.batch.clear();
        Ok(())
    }

    /// Reads a key, which must have this stamp.
    pub(super) fn get(&self, key: Key, expected: u64) -> Result<()> {
        check(self.store.stamp(&key)? == Some(expected), &key)
    }

    /// Reads one pair for each of the `expected` stamps, from one end of the range.
    pub(super) fn list(
        &self,
        range: Range<Key>,
        order: Order,
        expected: impl IntoIterator<Item = u64>,
    ) -> Result<()> {
        let mut expected = expected.into_iter().peekable();
        self.store.list(&range, order, &mut |key, value| {
            expected.next_if_eq(&stamp(key, value)).is_some() && expected.peek().is_some()
        })?;
        check(expected.peek().is_none(), &range.start)
    }

    /// Reads the first `count` pairs of the range. Their stamps must ascend, and be `is_right`.
    pub(super) fn list_any(
        &self,
        range: Range<Key>,
        count: u64,
        is_right: impl Fn(u64) -> bool,
    ) -> Result<()> {
        let (mut left, mut last) = (count, None);
        self.store.list(&range, Order::Forwards, &mut |key, value| {
            let stamp = stamp(key, value);
            if last.replace(stamp) >= Some(stamp) || !is_right(stamp) {
                return false;
            }
            left -= 1;
            left > 0
        })?;
        check(left == 0, &range.start)
    }
}
