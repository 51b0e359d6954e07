//! [`Db::transaction`]: runs a closure in a transaction until it commits.

use super::{Transaction, TransactionOptions};
use crate::api::{Db, Keyspace};
use crate::error::{Error, Result};
use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

/// The number of conflicts after which a transaction is still retried immediately. Later retries first wait for a random time.
const QUICK_RETRIES: u32 = 2;

/// The longest wait before a retry is 2^`LONGEST_WAIT_BITS` microseconds, about a millisecond.
const LONGEST_WAIT_BITS: u32 = 10;

impl Db {
    /// Runs `body` in a [`Transaction`], commits it, and returns the result of `body`. After a conflict or a deadlock, runs `body`
    /// again in a new transaction. So `body` should have no effects outside of the transaction. If `body` returns an error or
    /// panics, nothing is written.
    ///
    /// # Errors
    /// The error of `body`. Those of [`Transaction::commit`]. `Conflict` or `Deadlock` only if no attempt succeeded within the
    /// [time limit](TransactionOptions::timeout). That can happen to a long transaction whose keys are written all the time. To
    /// avoid it, make all writers of those keys take [locks](Transaction::lock_in).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// let names = db.keyspace_or_create("names", Default::default())?;
    /// let register = |name: &str, user: &str| {
    ///     db.transaction(|tx| {
    ///         let is_free = tx.get_in(&names, name)?.is_none();
    ///         if is_free {
    ///             tx.put_in(&names, name, user)?;
    ///             tx.put(user, name)?;
    ///         }
    ///         Ok(is_free)
    ///     })
    /// };
    /// assert!(register("ada", "user/1")? && !register("ada", "user/2")?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn transaction<T>(&self, body: impl FnMut(&mut Transaction) -> Result<T>) -> Result<T> {
        self.transaction_with(TransactionOptions::new(), body)
    }

    /// Like [`transaction`](Db::transaction), with options and with an error type of the caller.
    ///
    /// # Errors
    /// Those of [`transaction`](Db::transaction).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// use esker::{Durability, TransactionOptions};
    /// let synced = TransactionOptions::new().durability(Durability::Synced);
    /// let shipped: Result<(), Box<dyn std::error::Error>> = db.transaction_with(synced, |tx| {
    ///     tx.put("shipped/7", "")?;
    ///     tx.get("order/7")?.ok_or("there is no such order")?;
    ///     Ok(())
    /// });
    /// assert!(shipped.is_err() && !db.contains_key("shipped/7")?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn transaction_with<T, E: From<Error>>(
        &self,
        options: TransactionOptions,
        body: impl FnMut(&mut Transaction) -> Result<T, E>,
    ) -> Result<T, E> {
        run(self, options, body)
    }
}

/// See [`Db::transaction`]. `default` is the keyspace for methods without a keyspace argument.
pub(super) fn run<T, E: From<Error>>(
    default: &Keyspace,
    options: TransactionOptions,
    mut body: impl FnMut(&mut Transaction) -> Result<T, E>,
) -> Result<T, E> {
    let (mut collisions, mut first_collision) = (0u32, None);
    loop {
        let mut transaction = Transaction::new(default, options);
        let error = match body(&mut transaction) {
            Ok(result) => match transaction.commit() {
                Ok(()) => return Ok(result),
                Err(conflict @ Error::Conflict { .. }) => conflict.into(),
                Err(error) => return Err(error.into()),
            },
            Err(error) if transaction.state.get_mut().has_collided => {
                // Release the locks before the wait.
                drop(transaction);
                error
            }
            Err(error) => return Err(error),
        };
        if first_collision.get_or_insert_with(Instant::now).elapsed() >= options.timeout {
            return Err(error);
        }
        collisions = collisions.saturating_add(1);
        if collisions > QUICK_RETRIES {
            let longest = 1 << collisions.min(LONGEST_WAIT_BITS);
            std::thread::sleep(Duration::from_micros(RandomState::new().hash_one(collisions) % longest));
        }
    }
}
