//! Everyday operations outside transactions, with the snapshots and iterators that live across them.

use rocksdb::{DBRawIteratorWithThreadMode, ReadOptions, SnapshotWithThreadMode, WriteBatch, WriteOptions};

use crate::{
    dice::{Dice, Write},
    reading::{bound, look_up, step},
    report::{Show, say},
    store::{PREFIXED, Store},
};

const SLOTS: usize = 4;

pub struct Session<'a, S: Store> {
    db: &'a S,
    /// Each with whether it stays within a prefix. They outlive the snapshots that they were made from.
    cursors: [Option<(DBRawIteratorWithThreadMode<'a, S>, bool)>; SLOTS],
    snapshots: [Option<SnapshotWithThreadMode<'a, S>>; SLOTS],
}

/// A batch of up to five writes, and its description.
pub fn batch(dice: &mut Dice, db: &impl Store, ranges: bool) -> (WriteBatch, String) {
    let (mut batch, mut parts) = (WriteBatch::default(), Vec::new());
    for _ in 0..dice.below(6) {
        let family = dice.family();
        let (handle, key, write) = (db.family(family), dice.key(), dice.write(family));
        if ranges && dice.one_in(60) {
            let (from, to) = dice.range();
            batch.delete_range_cf(handle, &from, &to);
            parts.push(format!("delete_range {family} {}..{}", from.show(), to.show()));
            continue;
        }
        match &write {
            Write::Put(value) => batch.put_cf(handle, &key, value),
            Write::Merge(value) => batch.merge_cf(handle, &key, value),
            Write::Delete => batch.delete_cf(handle, &key),
        }
        parts.push(format!("{} {family} {}={}", write.name(), key.show(), write.show()));
    }
    (batch, parts.show())
}

impl<'a, S: Store> Session<'a, S> {
    pub fn new(db: &'a S) -> Self {
        Self { db, cursors: Default::default(), snapshots: Default::default() }
    }

    /// Options that read the newest data or a snapshot, and their description.
    pub fn view(&self, dice: &mut Dice) -> (ReadOptions, String) {
        let (mut options, slot) = (ReadOptions::default(), dice.below(2 * SLOTS));
        let snapshot = self.snapshots.get(slot).and_then(Option::as_ref);
        snapshot.inspect(|snapshot| options.set_snapshot(snapshot));
        (options, snapshot.map_or("newest".into(), |_| format!("s{slot}")))
    }

    /// One operation. `ranges` allows batches to delete ranges.
    pub fn act(&mut self, dice: &mut Dice, ranges: bool) {
        let (db, slot, family) = (self.db, dice.below(SLOTS), dice.family());
        let ((mut view, at), mut how) = (self.view(dice), WriteOptions::default());
        let unlogged = dice.one_in(10);
        how.disable_wal(unlogged);
        let log = if unlogged { "unlogged" } else { "logged" };
        match (dice.below(200), &mut self.cursors[slot]) {
            (0..=59, _) => {
                let (key, write) = (dice.key(), dice.write(family));
                let result = db.write_one(family, &key, &write, &how);
                say(format!("{} {log} {family} {}={}", write.name(), key.show(), write.show()), result);
            }
            (60..=79, _) => {
                let (batch, parts) = batch(dice, db, ranges);
                let batch = if dice.one_in(3) { WriteBatch::from_data(batch.data()) } else { batch };
                say(format!("write {log} {} {parts}", batch.len()), db.write_batch(batch, &how));
            }
            (80..=129, _) => look_up(dice, db, db, &view, "", &at),
            (130, _) => say(format!("release s{slot}"), self.snapshots[slot] = None),
            (131..=132, _) => {
                say(format!("snapshot s{slot}"), self.snapshots[slot] = Some(SnapshotWithThreadMode::new(db)))
            }
            (133..=195, Some((cursor, within_prefix))) => step(dice, cursor, *within_prefix, "", slot),
            (_, place) => {
                let within_prefix = family == PREFIXED && dice.one_in(2);
                view.set_prefix_same_as_start(within_prefix);
                let what =
                    if within_prefix { "within a prefix".into() } else { bound(dice, family, &mut view) };
                say(
                    format!("iterator i{slot} {at} {what}"),
                    *place = Some((db.cursor(family, view), within_prefix)),
                );
            }
        }
    }
}
