//! [`UnreadableTables`]: the damaged tables of a keyspace, which compaction leaves out.

use crate::error::Error;
use crate::sorted::FlatMap;
use crate::sync::std_lock;
use std::sync::Mutex;
use std::time::Duration;

/// The damaged tables that were found since the store was opened, by table number. Compactions skip these
/// tables. Their intact entries remain readable.
#[derive(Debug, Default)]
pub(crate) struct UnreadableTables {
    by_number: Mutex<FlatMap<u64, Unreadable>>,
}

#[derive(Clone, Debug)]
struct Unreadable {
    error: Error,
    /// Whether the application has given up the damaged entries. Background work then replaces the table with
    /// a copy of its intact entries.
    is_given_up: bool,
    /// How many attempts to read its intact entries have failed.
    attempts: u32,
    /// The earliest time of the next attempt, on the environment's clock.
    resume_at: Duration,
}

/// The maximum number of attempts to copy the intact entries of a damaged table. If all fail, the table is
/// removed with all its entries.
const MAX_ATTEMPTS: u32 = 5;

/// The pause between two attempts. The cause of a failure may be temporary.
const PAUSE: Duration = Duration::from_secs(30);

impl UnreadableTables {
    pub(crate) fn add(&self, number: u64, error: &Error) {
        let (error, resume_at) = (error.clone(), Duration::ZERO);
        let unreadable = Unreadable { error, is_given_up: false, attempts: 0, resume_at };
        std_lock(&self.by_number).entry(number).or_insert(unreadable);
    }

    pub(crate) fn has(&self, number: u64) -> bool {
        std_lock(&self.by_number).contains_key(&number)
    }

    /// Forgets a table that no longer exists.
    pub(crate) fn remove(&self, number: u64) {
        std_lock(&self.by_number).remove(&number);
    }

    pub(crate) fn count(&self) -> usize {
        std_lock(&self.by_number).len()
    }

    /// The numbers of the tables, each with the error that revealed it.
    pub(crate) fn all(&self) -> Vec<(u64, Error)> {
        std_lock(&self.by_number).iter().map(|(number, table)| (*number, table.error.clone())).collect()
    }

    /// Gives up a table's damaged entries, so that background work replaces the table.
    pub(crate) fn give_up(&self, number: u64) {
        if let Some(table) = std_lock(&self.by_number).get_mut(&number) {
            table.is_given_up = true;
        }
    }

    /// Returns the number of a table that was given up and is due for replacement at `now`.
    pub(crate) fn given_up(&self, now: Duration) -> Option<u64> {
        let tables = std_lock(&self.by_number);
        let is_due = |table: &Unreadable| table.is_given_up && now >= table.resume_at;
        tables.iter().find(|(_, table)| is_due(table)).map(|(number, _)| *number)
    }

    pub(crate) fn is_given_up(&self, number: u64) -> bool {
        std_lock(&self.by_number).get(&number).is_some_and(|table| table.is_given_up)
    }

    /// Puts off the replacement of a table, without counting an attempt.
    pub(crate) fn pause(&self, number: u64, now: Duration) {
        std_lock(&self.by_number).entry(number).and_modify(|table| table.resume_at = now + PAUSE);
    }

    /// Records a failed attempt to copy the intact entries of a table. Returns whether to try again.
    pub(crate) fn may_try_again(&self, number: u64, now: Duration) -> bool {
        std_lock(&self.by_number).get_mut(&number).is_some_and(|table| {
            table.attempts += 1;
            table.resume_at = now + PAUSE;
            table.attempts < MAX_ATTEMPTS
        })
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn a_table_that_was_given_up_is_tried_again_after_a_pause() {
        let tables = UnreadableTables::default();
        let damage = |what: &str| Error::corruption(Path::new("000007.sst"), 0, what);
        tables.add(7, &damage("first"));
        tables.add(7, &damage("second"));
        assert!(tables.all()[0].1.to_string().contains("first"));
        assert_eq!(tables.given_up(Duration::ZERO), None);
        tables.give_up(7);
        assert_eq!(tables.given_up(Duration::ZERO), Some(7));
        assert!(tables.may_try_again(7, Duration::ZERO));
        assert_eq!((tables.given_up(PAUSE / 2), tables.given_up(PAUSE)), (None, Some(7)));
        tables.remove(7);
        assert!(tables.all().is_empty());
    }
}
