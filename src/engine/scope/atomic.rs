//! [`Atomic`]: changes of one key that depend on its value.

use super::readable::Readable;
use super::scoped::Scoped;
use super::writable::Writable;
use crate::api::{Db, Keyspace};
use crate::error::{Error, Result, shown};
use crate::expiry::{Expiry, system_time};
use crate::operator::{self, Counter};
use crate::transaction::{Transaction, TransactionOptions, retry};
use crate::write::WriteOptions;
use esker_table::Slice;
use std::time::{Duration, SystemTime};

type Within<'a> = Scoped<'a, &'a Transaction>;

/// Changes of one key that depend on its value, in a keyspace or a transaction.
///
/// Outside of a transaction, each is one of its own, with the durability of a put or [with
/// options](Keyspace::with). It runs until it commits, so without `no_stall` it never fails because of other
/// writers. A change keeps the [expiry](Keyspace::put_expiring) of the value. If the value expires during the
/// call, the change counts as made just before.
///
/// ```
/// use esker::{Atomic, Db};
/// use std::time::Duration;
/// let db = Db::in_memory()?;
/// db.put("job/1", "print")?;
/// assert_eq!(db.pop_first()?.unwrap().1, "print");
///
/// // At most 100 requests a minute.
/// let is_allowed = db.increment("requests/ada", 1, Some(Duration::from_secs(60).into()))? <= 100;
/// assert!(is_allowed && db.set_expiry("requests/ada", None)?);
/// # Ok::<(), esker::Error>(())
/// ```
///
/// # Errors
/// All methods have those of [`Keyspace::get`] and of [`Keyspace::put`].
#[allow(clippy::missing_errors_doc)]
pub trait Atomic: Readable + Writable {
    #[doc(hidden)]
    fn atomically<T, E: From<Error>>(&self, body: impl FnMut(Within<'_>) -> Result<T, E>) -> Result<T, E>;

    /// Sets a key to `new` if its value is `expected`. See [`Keyspace::compare_and_swap`].
    fn compare_and_swap(
        &self,
        key: impl AsRef<[u8]>,
        expected: Option<&[u8]>,
        new: Option<&[u8]>,
    ) -> Result<Result<(), Option<Slice>>> {
        self.atomically(|tx| match with_own_expiry(tx, key.as_ref())?.unzip() {
            (current, expires_at) if current.as_deref() == expected => {
                replace(tx, key.as_ref(), new, expires_at).map(Ok)
            }
            (current, _) => Ok(Err(current)),
        })
    }

    /// Sets a key to a value if it has none. Returns whether it did.
    fn insert_if_absent(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<bool> {
        Ok(self.compare_and_swap(key, None, Some(value.as_ref()))?.is_ok())
    }

    /// Replaces the value of a key with the result of `change`, and returns that. See [`Keyspace::update`].
    fn update<V: AsRef<[u8]>>(
        &self,
        key: impl AsRef<[u8]>,
        mut change: impl FnMut(Option<&[u8]>) -> Option<V>,
    ) -> Result<Option<V>> {
        self.try_update(key, |old| Ok(change(old)))
    }

    /// Like [`update`](Atomic::update), but `change` may fail with an error of the program's own. Nothing is
    /// written then.
    fn try_update<V: AsRef<[u8]>, E: From<Error>>(
        &self,
        key: impl AsRef<[u8]>,
        mut change: impl FnMut(Option<&[u8]>) -> Result<Option<V>, E>,
    ) -> Result<Option<V>, E> {
        self.atomically(|tx| {
            let (old, expires_at) = with_own_expiry(tx, key.as_ref())?.unzip();
            let new = change(old.as_deref())?;
            replace(tx, key.as_ref(), new.as_ref().map(V::as_ref), expires_at)?;
            Ok(new)
        })
    }

    /// Adds `amount` to a counter, and returns the sum. A missing counter begins at 0 and gets `expiry`. An
    /// existing one keeps the expiry that it has. The value has the bytes of [`Counter`], but the keyspace
    /// needs no operator.
    ///
    /// A [time to live](crate::KeyspaceOptions::ttl) is not renewed either: its end becomes the counter's own
    /// expiry. With the operator `Counter`, each amount expires by itself instead, like a
    /// [merge](Keyspace::merge). With any other operator, the sum counts as a new write. A put or
    /// [`set_expiry`](Atomic::set_expiry) renews the counter.
    ///
    /// Fails with `Invalid` if the value is no counter, if the sum does not fit, or for an expiry in a
    /// keyspace with an operator.
    fn increment(&self, key: impl AsRef<[u8]>, amount: i64, expiry: Option<Expiry>) -> Result<i64> {
        self.atomically(|tx| change_counter(tx, key.as_ref(), expiry, |old| old.checked_add(amount)))
    }

    /// Gives a value another expiry, or none. Returns whether the key has a value. The value is written
    /// again, so this costs a get and a put, and feeds show a put.
    ///
    /// Fails with `Invalid` if the keyspace's [time to live](crate::KeyspaceOptions::ttl) would end the value
    /// sooner.
    fn set_expiry(&self, key: impl AsRef<[u8]>, expiry: Option<Expiry>) -> Result<bool> {
        self.atomically(|tx| {
            let Some(value) = tx.get(&key)? else { return Ok(false) };
            check_within_ttl(tx.keyspace, expiry)?;
            put(tx, key.as_ref(), &value, expiry).map(|()| true)
        })
    }

    /// Removes the first key, and returns it with its value. No two callers get the same pair.
    fn pop_first(&self) -> Result<Option<(Slice, Slice)>> {
        self.atomically(|tx| tx.first()?.map(|pair| tx.delete(&pair.0).map(|()| pair)).transpose())
    }

    /// Removes the last key, and returns it with its value. No two callers get the same pair.
    fn pop_last(&self) -> Result<Option<(Slice, Slice)>> {
        self.atomically(|tx| tx.last()?.map(|pair| tx.delete(&pair.0).map(|()| pair)).transpose())
    }
}

/// Replaces a counter by the result of `add`, which is `None` for an overflow. See [`Atomic::increment`].
pub(crate) fn change_counter(
    tx: Within<'_>,
    key: &[u8],
    expiry: Option<Expiry>,
    add: impl FnOnce(i64) -> Option<i64>,
) -> Result<i64> {
    let refused = |why| Error::invalid("increment", format!("`{}` {why}", shown(key)));
    let found = tx.get_expiring(key)?;
    let old = found.as_ref().map_or(Some(0), |(old, _)| Counter::decode(old));
    let old = old.ok_or_else(|| refused("has a value that is not a counter of 8 bytes"))?;
    let sum = add(old).ok_or_else(|| refused("would overflow"))?;
    let state = &tx.keyspace.state;
    let adds_operands = || state.operator.get().is_some_and(|operator| operator::adds(operator.name()));
    match found {
        None => put(tx, key, &Counter::encode(sum), expiry)?,
        // Beside an operator no value has an expiry of its own, and a plain put would renew the time to live.
        Some(_) if state.ttl_buckets.has_ttl() && adds_operands() => {
            tx.merge(key, Counter::encode(sum.wrapping_sub(old)))?
        }
        Some(_) if state.options.had_operator || state.operator.get().is_some() => {
            let own = with_own_expiry(tx, key)?.and_then(|(_, expires_at)| expires_at);
            put(tx, key, &Counter::encode(sum), own.map(Expiry::At))?
        }
        Some((_, expires_at)) => put(tx, key, &Counter::encode(sum), expires_at.map(Expiry::At))?,
    }
    Ok(sum)
}

/// Refuses an expiry that an entry which is written now would not live to see.
fn check_within_ttl(keyspace: &Keyspace, expiry: Option<Expiry>) -> Result<()> {
    let Some(ttl) = keyspace.state.options().ttl else { return Ok(()) };
    let now = keyspace.core().store.env.now_millis();
    if expiry.is_some_and(|expiry| expiry.millis(|| now) <= Expiry::After(ttl).millis(|| now)) {
        return Ok(());
    }
    let name = keyspace.name();
    let what = format!(
        "keyspace `{name}` has a time to live of {ttl:?}; give an expiry within it, or use another keyspace"
    );
    Err(Error::invalid("expiry", what))
}

/// The value of a key, and the expiry that is stored with it. This leaves out the time to live, which counts
/// anew from each write.
fn with_own_expiry(tx: Within<'_>, key: &[u8]) -> Result<Option<(Slice, Option<SystemTime>)>> {
    let value = tx.scope.get_value(tx.keyspace, key)?;
    Ok(value.map(|value| (value.bytes, value.validity.expires_at().map(system_time))))
}

fn put(tx: Within<'_>, key: &[u8], value: &[u8], expiry: Option<Expiry>) -> Result<()> {
    match expiry {
        Some(expiry) => tx.put_expiring(key, value, expiry),
        None => tx.put(key, value),
    }
}

/// Writes the new value of a key and keeps its expiry. `expires_at` is `None` if the key had no value, and
/// `Some(None)` if the value had no expiry.
fn replace(
    tx: Within<'_>,
    key: &[u8],
    new: Option<&[u8]>,
    expires_at: Option<Option<SystemTime>>,
) -> Result<()> {
    match (new, expires_at) {
        (Some(new), _) => put(tx, key, new, expires_at.flatten().map(Expiry::At)),
        (None, Some(_)) => tx.delete(key),
        (None, None) => Ok(()),
    }
}

impl Atomic for Scoped<'_, WriteOptions> {
    fn atomically<T, E: From<Error>>(
        &self,
        mut body: impl FnMut(Within<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        let patient =
            TransactionOptions { is_single_call: true, ..TransactionOptions::new().timeout(Duration::MAX) };
        retry::run(self.keyspace, patient, self.scope, |tx| body(tx.keyspace(self.keyspace)))
    }
}

impl Atomic for Keyspace {
    fn atomically<T, E: From<Error>>(&self, body: impl FnMut(Within<'_>) -> Result<T, E>) -> Result<T, E> {
        self.with(WriteOptions::default()).atomically(body)
    }
}

impl Atomic for Db {
    fn atomically<T, E: From<Error>>(&self, body: impl FnMut(Within<'_>) -> Result<T, E>) -> Result<T, E> {
        self.default.atomically(body)
    }
}

impl Atomic for Transaction {
    fn atomically<T, E: From<Error>>(
        &self,
        mut body: impl FnMut(Within<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        body(self.keyspace(&self.default))
    }
}

impl Atomic for Scoped<'_, &Transaction> {
    fn atomically<T, E: From<Error>>(
        &self,
        mut body: impl FnMut(Within<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        body(*self)
    }
}

/// # Change one key atomically
///
/// Use [`update`](Keyspace::update). The trait [`Atomic`] has more such methods.
impl Keyspace {
    /// Sets a key to `new` if its value is `expected`, atomically. `None` stands for no value, so `new: None`
    /// deletes the key. Returns `Ok(Err(current))` if the key has another value.
    ///
    /// [`Atomic`] says what this and the other changes of single keys have in common.
    ///
    /// # Errors
    /// Those of [`get`](Keyspace::get) and of [`put`](Keyspace::put).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// db.put("door", "open")?;
    /// assert_eq!(db.compare_and_swap("door", Some(b"open"), Some(b"shut"))?, Ok(()));
    /// assert_eq!(db.compare_and_swap("door", Some(b"open"), None)?, Err(Some("shut".into())));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias = "cas")]
    pub fn compare_and_swap(
        &self,
        key: impl AsRef<[u8]>,
        expected: Option<&[u8]>,
        new: Option<&[u8]>,
    ) -> Result<Result<(), Option<Slice>>> {
        Atomic::compare_and_swap(self, key, expected, new)
    }

    /// Sets a key to a value if it has none, atomically. Returns whether it did.
    ///
    /// # Errors
    /// Those of [`get`](Keyspace::get) and of [`put`](Keyspace::put).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// assert!(db.insert_if_absent("leader", "ada")?);
    /// assert!(!db.insert_if_absent("leader", "alan")?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn insert_if_absent(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<bool> {
        Atomic::insert_if_absent(self, key, value)
    }

    /// Atomically replaces the value of a key with the result of `change`, and returns the new value. `None`
    /// stands for no value. `change` is called again if another thread writes the key meanwhile, and must not
    /// write the key itself. If it keeps losing, it gets its turn like a
    /// [transaction](crate::Db::transaction).
    ///
    /// # Errors
    /// Those of [`get`](Keyspace::get) and of [`put`](Keyspace::put).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// use esker::operator::Counter;
    /// let next_id = || db.update("id", |id| Some(Counter::encode(id.and_then(Counter::decode).unwrap_or(0) + 1)));
    /// assert_eq!(next_id()?.and_then(Counter::decode), Some(1));
    /// assert_eq!(next_id()?.and_then(Counter::decode), Some(2));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias("fetch_update", "update_and_fetch"))]
    pub fn update<V: AsRef<[u8]>>(
        &self,
        key: impl AsRef<[u8]>,
        change: impl FnMut(Option<&[u8]>) -> Option<V>,
    ) -> Result<Option<V>> {
        Atomic::update(self, key, change)
    }
}
