//! Compares reads with a model. While there is damage, a read may also report it.

use super::shape::Shape;
use crate::recovery::{Check, ensure};
use esker::{Cursor, Db, Error, Slice};
use esker_tests::tally::count;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

pub(super) type Model = BTreeMap<Vec<u8>, Arc<[u8]>>;

/// Whether a file may be damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Damage {
    None,
    Possible,
}

impl Damage {
    /// Returns `None` if a read has reported damage that may exist.
    pub(super) fn allows<T>(self, read: esker::Result<T>) -> Check<Option<T>> {
        match read {
            Err(error) if self == Damage::Possible && reports_damage(&error) => {
                count("reads that were refused", 1);
                Ok(None)
            }
            read => Ok(Some(read?)),
        }
    }
}

/// The version in a footer of RocksDB has no checksum, so a reader cannot tell damage from a newer version.
fn reports_damage(error: &Error) -> bool {
    error.is_corruption()
        || matches!(error, Error::Unsupported { what, .. } if what.contains("format_version"))
}

pub(super) fn get(db: &Db, model: &Model, key: &[u8], damage: Damage) -> Check<Option<Slice>> {
    let Some(found) = damage.allows(db.get(key))? else { return Ok(None) };
    let expected = model.get(key).map(|value| &value[..]);
    ensure!(found.as_deref() == expected, "the get of `{}` is wrong", key.escape_ascii());
    Ok(found)
}

/// Gets every key, and scans in both directions.
pub(super) fn everything(db: &Db, model: &Model, shape: &Shape, damage: Damage) -> Check {
    for number in 0..shape.keys() {
        get(db, model, &Shape::key(number), damage)?;
    }
    scan(db.range(..), model.iter(), damage)?;
    scan(db.range(..).rev(), model.iter().rev(), damage)
}

fn scan<'a>(
    pairs: impl Iterator<Item = esker::Result<(Slice, Slice)>>,
    mut model: impl Iterator<Item = (&'a Vec<u8>, &'a Arc<[u8]>)>,
    damage: Damage,
) -> Check {
    for pair in pairs {
        let Some((key, value)) = damage.allows(pair)? else { return Ok(()) };
        let is_right = model.next().is_some_and(|expected| key == expected.0 && value == expected.1);
        ensure!(is_right, "a scan is wrong at {key:?}");
    }
    ensure!(model.next().is_none(), "a scan ends early");
    Ok(())
}

/// A cursor that stays open while other things happen.
pub(super) struct Walk {
    cursor: Cursor,
    /// The store when the cursor was made.
    model: Model,
    /// The key on which it stands.
    at: Option<Vec<u8>>,
}

impl Walk {
    pub(super) fn new(cursor: Cursor, model: &Model) -> Walk {
        Walk { cursor, model: model.clone(), at: None }
    }

    /// Takes a step, or seeks `target` if the cursor stands nowhere. Returns `false` after an error.
    pub(super) fn step(&mut self, is_forwards: bool, target: Vec<u8>, damage: Damage) -> Check<bool> {
        self.check_position()?;
        let (moved, expected) = match self.at.take() {
            None => (self.cursor.seek(&target), self.model.range(target..).next()),
            Some(at) if is_forwards => {
                (self.cursor.next(), self.model.range((Excluded(at), Unbounded)).next())
            }
            Some(at) => (self.cursor.prev(), self.model.range(..at).next_back()),
        };
        let Some(is_valid) = damage.allows(moved)? else { return Ok(false) };
        ensure!(is_valid == expected.is_some(), "a cursor ends in the wrong place");
        self.at = expected.map(|(key, _)| key.clone());
        self.check_position().map(|()| true)
    }

    fn check_position(&self) -> Check {
        let Some(at) = &self.at else { return Ok(()) };
        let is_right = self.cursor.key() == at && *self.cursor.value() == *self.model[at];
        ensure!(is_right, "a cursor is wrong at `{}`", at.escape_ascii());
        Ok(())
    }
}
