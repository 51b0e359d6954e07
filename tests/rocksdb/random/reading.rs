//! Lookups and iterators, alike for stores and transactions.

use rocksdb::{DBAccess, DBRawIteratorWithThreadMode, ReadOptions};

use crate::{
    dice::Dice,
    report::{Show, say},
    store::{PREFIX_LENGTH, PREFIXED, Store},
};

/// Reads through `from`, which is `db` or one of its transactions. `scope` begins the operation's name.
pub fn look_up(
    dice: &mut Dice,
    db: &impl Store,
    from: &impl DBAccess,
    options: &ReadOptions,
    scope: &str,
    at: &str,
) {
    let (family, key) = (dice.family(), dice.key());
    let (handle, what) = (db.family(family), format!("{at} {family} {}", key.show()));
    match dice.below(6) {
        0..=2 => say(format!("{scope}get {what}"), from.get_cf_opt(handle, key, options)),
        3 => say(format!("{scope}get_pinned {what}"), from.get_pinned_cf_opt(handle, key, options)),
        4 => {
            let keys: Vec<_> = (0..=dice.below(5)).map(|_| dice.key()).collect();
            say(format!("{scope}multi_get {at} {}", keys.show()), from.multi_get_opt(&keys, options));
        }
        _ => {
            let keys: Vec<_> = (0..=dice.below(5)).map(|_| (dice.family().to_owned(), dice.key())).collect();
            let found = from.multi_get_cf_opt(keys.iter().map(|(name, key)| (db.family(name), key)), options);
            say(format!("{scope}multi_get_cf {at} {}", keys.show()), found);
        }
    }
}

/// Gives an iterator's options a total order and perhaps bounds, and describes them.
pub fn bound(dice: &mut Dice, family: &str, options: &mut ReadOptions) -> String {
    options.set_total_order_seek(family == PREFIXED);
    let (lower, upper) = dice.range();
    let (lower, upper) = (dice.one_in(3).then_some(lower), dice.one_in(3).then_some(upper));
    lower.iter().for_each(|key| options.set_iterate_lower_bound(key.clone()));
    upper.iter().for_each(|key| options.set_iterate_upper_bound(key.clone()));
    format!("{family} {}..{}", lower.show(), upper.show())
}

/// Seeks or steps once. Within a prefix, only forward movement from a key that has a prefix is defined.
pub fn step<D: DBAccess>(
    dice: &mut Dice,
    cursor: &mut DBRawIteratorWithThreadMode<D>,
    within_prefix: bool,
    scope: &str,
    id: usize,
) {
    let mut key = dice.key();
    if within_prefix && key.len() < PREFIX_LENGTH {
        key = dice.letters(PREFIX_LENGTH);
    }
    let (name, (), target) = match (dice.below(if cursor.valid() { 24 } else { 6 }), within_prefix) {
        (0, false) => ("seek_to_first", cursor.seek_to_first(), None),
        (1, false) => ("seek_to_last", cursor.seek_to_last(), None),
        (2..=3, false) => ("seek_for_prev", cursor.seek_for_prev(&key), Some(key)),
        (0..=5, _) => ("seek", cursor.seek(&key), Some(key)),
        (6..=14, false) => ("prev", cursor.prev(), None),
        _ => ("next", cursor.next(), None),
    };
    say(format!("{scope}{name} i{id} {}", target.show()), cursor.status().map(|()| cursor.item()));
}
