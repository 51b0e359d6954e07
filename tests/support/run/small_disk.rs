//! A store that has a small disk to itself, with whatever options and contents the case has given it so far.

use super::World;
use super::failures::tolerate;
use super::halt::{Check, ensure, ok};
use crate::data::{Edit, Key, Span, Write};
use crate::op::{How, Reopen, Variant};
use crate::settings::StoreChoice;
use crate::tally::count;
use esker::MIN_MEMORY_BUDGET;
use esker::layers::random::Random;
use esker::options::CompactionStrategy;

/// The free space at the beginning, beside as much as the store takes already. Many times the memory budget.
const ROOM: usize = 24 * MIN_MEMORY_BUDGET;

/// Smaller tables and segments would fill the disk with thousands of files, which takes long.
const MIN_FILE: u64 = 256 << 10;

const PREFIX: &str = "key/";

impl World {
    /// No write fails while the live data leaves enough room, and background work gets its turn.
    pub(super) fn crowd(&mut self, keyspace: usize, len: usize, percent: usize) -> Check {
        self.on_small_disk(keyspace, |world| {
            count("crowded disks", 1);
            let (keys, mut random) = (ROOM * percent / 100 / len, Random::new(world.number.into()));
            for put in 0..3 * keys {
                let index = if put < keys { put } else { random.index(keys) };
                ok(
                    format_args!("put {put} of {keys} keys that take {percent} % of the disk"),
                    world.put_slowly(keyspace, index, len),
                )?;
            }
            world.advance(0)?;
            world.check_all()?;
            world.clear(keyspace, keys, 0)
        })
    }

    /// After puts have filled the disk, deletes and compactions work, and then puts do again.
    pub(super) fn fill(
        &mut self,
        keyspace: usize,
        len: usize,
        how: Option<Reopen>,
        variant: Variant,
    ) -> Check {
        self.on_small_disk(keyspace, |world| {
            count("filled disks", 1);
            let mut keys = 0;
            let refusal = loop {
                keys += 1;
                if let Err(halt) = world.put_slowly(keyspace, keys - 1, len) {
                    break halt;
                }
            };
            ensure!(keys * len >= ROOM / 2, "only {keys} values of {len} bytes fit: {}", refusal.what);
            tolerate(Err(refusal))?;
            if let Some(how) = how {
                ok("on a full disk", world.reopen(how, world.store, None))?;
            }
            ok("on a full disk", world.clear(keyspace, keys, variant))?;
            (0..keys / 4)
                .try_for_each(|index| ok("after a full disk", world.put_slowly(keyspace, index, len)))?;
            world.clear(keyspace, keys / 4, variant)
        })
    }

    fn on_small_disk(&mut self, keyspace: usize, work: impl FnOnce(&mut World) -> Check) -> Check {
        // FIFO keeps overwritten and deleted values by design.
        let Some(mut choice) = self.choice(keyspace).filter(|choice| choice.compacts_fully()) else {
            return Ok(());
        };
        self.reader = None;
        self.reopen(
            Reopen::Close,
            StoreChoice {
                memory: MIN_MEMORY_BUDGET,
                paused: false,
                reserves: true,
                segment: self.store.segment.max(MIN_FILE),
                ..self.store
            },
            None,
        )?;
        if let CompactionStrategy::Leveled { table_bytes, .. } = &mut choice.compaction {
            *table_bytes = MIN_FILE.max(*table_bytes);
        }
        self.set_options(keyspace, choice)?;
        self.held.continuous = None;
        self.unsubscribe()?;
        self.remove_copies()?;
        self.env.set_capacity(Some(2 * self.env.used_space() + ROOM as u64));
        // Here a lack of space excuses no error.
        work(self).map_err(|halt| halt.what)?;
        self.env.set_capacity(None);
        self.reopen(Reopen::Close, self.store, None)
    }

    /// Puts a value, and gives background work its turn. That work may find the disk too full.
    fn put_slowly(&mut self, keyspace: usize, index: usize, len: usize) -> Check {
        let put = Edit::Put(Key::scattered(index), self.fresh_value(len));
        self.write(&[Write(keyspace, put)], How::PLAIN)?;
        self.env.advance(std::time::Duration::from_secs(1));
        self.state.now += 1;
        tolerate(self.settle())
    }

    /// Deletes the keys, and frees their space.
    fn clear(&mut self, keyspace: usize, keys: usize, variant: Variant) -> Check {
        let has_fold = self.state.trees[keyspace].as_ref().is_some_and(|tree| tree.fold);
        let deletes = if has_fold || variant.is_multiple_of(2) {
            (0..keys).map(|index| Write(keyspace, Edit::Delete(Key::scattered(index)))).collect()
        } else {
            vec![Write(keyspace, Edit::DeletePrefix(Key(PREFIX.into())))]
        };
        ok("delete", self.write(&deletes, How::PLAIN))?;
        self.advance(0)?;
        self.compact(keyspace, &Span::ALL)
    }
}
