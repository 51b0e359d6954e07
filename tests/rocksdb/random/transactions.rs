//! Interleaved transactions of either kind, mixed with operations outside them.

use rocksdb::{ReadOptions, Transaction};

use crate::{
    dice::{Dice, Write},
    reading::{bound, look_up, step},
    report::{Show, lines, say},
    session::Session,
    store::Store,
};

const SLOTS: usize = 5;

/// Runs up to the line `end`. `begin` is told whether to set a snapshot.
pub fn interleave<'a, S: Store>(
    dice: &mut Dice,
    db: &'a S,
    end: usize,
    optimistic: bool,
    begin: impl Fn(bool) -> Transaction<'a, S>,
) {
    let (mut session, mut open) = (Session::new(db), <[Option<_>; SLOTS]>::default());
    let (scope, mut flush_at) = (if optimistic { "optimistic." } else { "locking." }, (lines() + end) / 2);
    while lines() < end {
        let id = dice.below(SLOTS);
        if lines() >= flush_at {
            if optimistic {
                say(format!("{scope}drop all"), open = Default::default());
            }
            db.flush_family(dice.family());
            flush_at += 2_000;
        } else if dice.below(100) < 52 {
            session.act(dice, false);
        } else if let Some(transaction) = open[id].take() {
            open[id] = act(dice, db, transaction, scope, id);
        } else {
            let snapshot = dice.one_in(2);
            say(format!("{scope}begin t{id} set_snapshot={snapshot}"), open[id] = Some(begin(snapshot)));
        }
    }
}

/// One operation, or a few on a new iterator. Returns the transaction unless it has ended.
fn act<'a, S: Store>(
    dice: &mut Dice,
    db: &S,
    txn: Transaction<'a, S>,
    scope: &str,
    id: usize,
) -> Option<Transaction<'a, S>> {
    let family = dice.family();
    let (handle, key) = (db.family(family), if dice.one_in(3) { vec![] } else { dice.key() });
    let (mut view, mut at) = (ReadOptions::default(), format!("t{id} newest"));
    if dice.one_in(2) {
        // The handle is dropped at once: the snapshot belongs to the transaction.
        view.set_snapshot(&txn.snapshot());
        at = format!("t{id} snapshot");
    }
    match dice.below(100) {
        0..=37 => {
            let write = dice.write(family);
            let result = match &write {
                Write::Put(value) => txn.put_cf(handle, &key, value),
                Write::Merge(value) => txn.merge_cf(handle, &key, value),
                Write::Delete => txn.delete_cf(handle, &key),
            };
            say(format!("{scope}{} t{id} {family} {}={}", write.name(), key.show(), write.show()), result);
        }
        38..=53 => {
            let exclusive = dice.one_in(2);
            let result = txn.get_for_update_cf_opt(handle, &key, exclusive, &view);
            say(format!("{scope}get_for_update {at} {family} {} exclusive={exclusive}", key.show()), result);
        }
        54..=69 => look_up(dice, db, &txn, &view, scope, &at),
        70..=74 => say(
            format!("{scope}snapshot_get t{id} {family} {}", key.show()),
            txn.snapshot().get_cf(handle, &key),
        ),
        75..=78 => {
            say(format!("{scope}iterator i{id} {at} {}", bound(dice, family, &mut view)), ());
            let mut cursor = txn.raw_iterator_cf_opt(handle, view);
            (0..=dice.below(12)).for_each(|_| step(dice, &mut cursor, false, scope, id));
        }
        79..=84 => say(format!("{scope}set_savepoint t{id}"), txn.set_savepoint()),
        85..=88 => say(format!("{scope}rollback_to_savepoint t{id}"), txn.rollback_to_savepoint()),
        choice => {
            match choice {
                89 => say(format!("{scope}rollback t{id}"), txn.rollback()),
                90 => say(format!("{scope}drop t{id}"), drop(txn)),
                _ => say(format!("{scope}commit t{id}"), txn.commit()),
            }
            return None;
        }
    }
    Some(txn)
}
