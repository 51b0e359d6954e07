//! [`Db::transaction`]: runs a closure in a transaction until it commits.

use super::{Transaction, TransactionOptions, exclusive};
use crate::api::{Db, Keyspace};
use crate::conflicts::{LockedKey, OutsideWrites, ReadSet, Reservations, Turn};
use crate::error::{Error, Result};
use crate::write::WriteOptions;
use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

/// The number of conflicts after which a transaction is still retried immediately. Later retries first wait
/// for a random time.
const QUICK_RETRIES: u32 = 2;

/// A transaction takes its turn after this many conflicts, or after the first attempt that took at least
/// [`SLOW`].
const FREE_ATTEMPTS: u32 = 4;
const SLOW: Duration = Duration::from_millis(5);

/// A reservation lasts this long, and four times as long as the longest attempt so far.
const MIN_RESERVATION: Duration = Duration::from_secs(1);

/// The longest wait before a retry is 2^`LONGEST_WAIT_BITS` microseconds, about a millisecond.
const LONGEST_WAIT_BITS: u32 = 10;

/// # Run a transaction
///
/// Use [`transaction`](Db::transaction), which commits, and retries after a conflict.
impl Db {
    /// Runs `body` in a [`Transaction`], commits it, and returns the result of `body`. After a conflict or a
    /// deadlock, runs `body` again in a new transaction. So `body` should have no effects outside of the
    /// transaction. If `body` returns an error or panics, nothing is written.
    ///
    /// A transaction that keeps losing gets its turn. After four conflicts, or one that cost it 5 ms, other
    /// threads wait before they write what it has read. If it still loses, they wait before they write to its
    /// keyspaces at all. So even a long transaction ends after a few attempts, and writers wait for those.
    /// Each time they wait for at most a second plus four times its longest attempt, in case `body` is
    /// waiting for them. If that happens twice, the transaction gets no further turn.
    ///
    /// # Errors
    /// The error of `body`. Those of [`Transaction::commit`]. `Conflict` or `Deadlock` only if no attempt
    /// succeeded within the [time limit](TransactionOptions::timeout). `Invalid` if `body` changes what the
    /// transaction has read through a keyspace's own handle, and does so again in a later attempt. A second
    /// such write of the same key is refused, so only the first takes effect.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// use esker::{Readable, Writable};
    /// let names = db.keyspace_or_create("names", Default::default())?;
    /// let register = |name: &str, user: &str| {
    ///     db.transaction(|tx| {
    ///         let is_free = !tx.keyspace(&names).contains_key(name)?;
    ///         if is_free {
    ///             tx.keyspace(&names).put(name, user)?;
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

    /// Like [`transaction`](Db::transaction), but `body` may fail with an error of the program's own.
    ///
    /// # Errors
    /// Those of [`transaction`](Db::transaction).
    ///
    /// ```
    /// enum Refusal { Taken, Store(esker::Error) }
    /// impl From<esker::Error> for Refusal {
    ///     fn from(error: esker::Error) -> Refusal { Refusal::Store(error) }
    /// }
    /// let db = esker::Db::in_memory()?;
    /// let book = || db.try_transaction(|tx| match tx.get("seat")? {
    ///     Some(_) => Err(Refusal::Taken),
    ///     None => Ok(tx.put("seat", "ada")?),
    /// });
    /// assert!(book().is_ok() && matches!(book(), Err(Refusal::Taken)));
    /// # Ok::<(), esker::Error>(())
    /// ```
    pub fn try_transaction<T, E: From<Error>>(
        &self,
        body: impl FnMut(&mut Transaction) -> Result<T, E>,
    ) -> Result<T, E> {
        run(self, TransactionOptions::new(), WriteOptions::default(), body)
    }

    /// Like [`try_transaction`](Db::try_transaction), with options.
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
        run(self, options, WriteOptions::default(), body)
    }
}

/// See [`Db::transaction`]. `default` is the keyspace for methods without a keyspace argument.
pub(crate) fn run<T, E: From<Error>>(
    default: &Keyspace,
    options: TransactionOptions,
    commit: WriteOptions,
    mut body: impl FnMut(&mut Transaction) -> Result<T, E>,
) -> Result<T, E> {
    let mut losses: Option<Losses<'_>> = None;
    let mut outside = OutsideWrites::new(default.core().id);
    loop {
        let mut transaction = Transaction::new(default, options);
        if let Some(losses) = &losses {
            transaction.lock_again(&losses.locked);
        }
        let (began, waited) = (Instant::now(), Reservations::waited());
        let error = match outside.watch(|| body(&mut transaction)) {
            Ok(result) => match transaction.finish(commit) {
                Ok(()) => return Ok(result),
                Err(conflict @ Error::Conflict { .. }) => conflict.into(),
                Err(error) => return Err(error.into()),
            },
            Err(error) if exclusive(&mut transaction.state).has_collided => error,
            // The error may be an answer to what the closure has read.
            Err(error) => return Err(transaction.settle().map_or_else(E::from, |()| error)),
        };
        let (took, state) = (began.elapsed(), exclusive(&mut transaction.state));
        if let Some(snapshot) = &state.view.snapshot {
            outside.blame(&mut state.reads, snapshot.seqno())?;
        }
        let (reads, locked) = (std::mem::take(&mut state.reads), state.locks.held().to_vec());
        // Release the locks before the wait. Nobody acts on what this attempt has read.
        state.view.snapshot = None;
        drop(transaction);
        let losses = losses.get_or_insert_with(|| Losses::new(options.timeout, took));
        if losses.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return Err(error);
        }
        losses.is_slow |= took.saturating_sub(Reservations::waited() - waited) >= SLOW;
        losses.prepare_retry(&default.core().committer.reservations, reads, took);
        losses.locked = if losses.turn.is_some() { locked } else { Vec::new() };
    }
}

/// The attempts of a transaction that have failed.
#[derive(Default)]
struct Losses<'a> {
    deadline: Option<Instant>,
    count: u32,
    longest: Duration,
    /// Whether an attempt was [`SLOW`] without its waits for the turns of others. If these counted, a queue
    /// would keep itself slow.
    is_slow: bool,
    /// Its turn, the end of its reservation, and how many attempts it has lost all the same.
    turn: Option<(Turn<'a>, Instant, u32)>,
    /// How many attempts have outlasted their reservations.
    outlasted: u32,
    /// The locks that the next attempt takes before it reads, because its reservation is suspended while it
    /// waits for one.
    locked: Vec<LockedKey>,
}

impl<'a> Losses<'a> {
    fn new(timeout: Duration, first: Duration) -> Losses<'a> {
        let patience = if timeout.is_zero() { timeout } else { timeout.saturating_add(first * 8) };
        Losses { deadline: Instant::now().checked_add(patience), ..Losses::default() }
    }

    /// Reserves the reads of the last attempt if that is due, and waits if an immediate retry is likely to
    /// fail.
    fn prepare_retry(&mut self, reservations: &'a Reservations, reads: ReadSet, took: Duration) {
        (self.count, self.longest) = (self.count.saturating_add(1), self.longest.max(took));
        let (now, is_slow, before) = (Instant::now(), self.is_slow, self.turn.take());
        let lost = before.as_ref().map_or(0, |(.., lost)| lost + 1);
        self.outlasted += u32::from(before.as_ref().is_some_and(|(_, end, _)| now >= *end));
        // A transaction that loses even so may conflict with itself. It lets the others write before it takes
        // another turn.
        let (whole_after, most) =
            if is_slow { (1, FREE_ATTEMPTS) } else { (FREE_ATTEMPTS, 2 * FREE_ATTEMPTS) };
        let wants_turn = self.count >= FREE_ATTEMPTS || self.longest >= SLOW;
        let micros = if wants_turn && lost < most && self.outlasted < 2 {
            let turn = before.map_or_else(|| reservations.take_turn(), |(turn, ..)| turn);
            let end = now + MIN_RESERVATION + self.longest * 4;
            turn.reserve(reads, lost >= whole_after, end);
            self.turn = Some((turn, end, lost));
            // The writes that are under way should land before a long attempt, and not in it.
            u64::from(is_slow) << LONGEST_WAIT_BITS
        } else {
            drop(before);
            let random = RandomState::new().hash_one(self.count) % (1 << self.count.min(LONGEST_WAIT_BITS));
            if self.count > QUICK_RETRIES { random } else { 0 }
        };
        if micros > 0 {
            std::thread::sleep(Duration::from_micros(micros));
        }
    }
}
