//! [`Typed`]: a keyspace whose keys and values have types.

use super::key::{AsKey, Key, KeyWriter};
use super::pairs::{Pairs, TypedCursor, Types, pair_of, value_of};
use super::prefix::{Prefix, PrefixRange, exact_bounds};
use super::value::Value;
use crate::api::{Db, Keyspace};
use crate::error::{Error, Result};
use crate::expiry::Expiry;
use crate::operator::{self, MergeOperator};
use crate::options::KeyspaceOptions;
use crate::read::KeyRange;
use crate::scope::atomic::{Atomic, change_counter};
use crate::scope::readable::Readable;
use crate::scope::writable::Writable;
use crate::scope::{AnyKeyspace, Options, Scoped, Sealed};
use crate::store::recorded;
use crate::transaction::Transaction;
use std::borrow::Borrow;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::SystemTime;

/// The kind of a typed keyspace begins with this. The names of the types follow.
const KIND: &str = "typed ";

/// A keyspace with keys of the type `K`, in their order, and values of the type `V`. The module
/// [`typed`](crate::typed) lists the types.
///
/// It has the methods of [`Readable`], [`Writable`] and [`Atomic`], and works in every [scope](crate::scope).
/// `S` is the keyspace of bytes in that scope. So `fn total<S: Readable>(scores: &Typed<String, u32, S>)`
/// works in all that read.
///
/// ```
/// let db = esker::Db::in_memory()?;
/// let readings = db.typed_keyspace::<(String, i64), f32>("readings", Default::default())?;
/// readings.put(("roof", -5), &11.5)?;
/// readings.put(("roof", 20), &14.0)?;
/// db.transaction(|tx| tx.keyspace(&readings).put(("cellar", 20), &8.5))?;
///
/// assert_eq!(readings.get(("cellar", 20))?, Some(8.5));
/// assert_eq!(readings.range(("roof", 0)..("roof", 60)).collect::<Result<Vec<_>, _>>()?.len(), 1);
/// for pair in readings.prefix("roof").rev() {
///     let ((sensor, time), degrees) = pair?;
///     println!("{sensor} at {time}: {degrees}");
/// }
/// # Ok::<(), esker::Error>(())
/// ```
///
/// # Errors
/// Each method fails like the method of that name for bytes. Reads also fail with `Undecodable` if stored
/// bytes are not of the types, and writes with `Invalid` if a value cannot be encoded.
pub struct Typed<K, V: ?Sized, S = Keyspace>(S, Types<K, V>);

/// # Keyspaces with types
impl Db {
    /// Opens a keyspace with types, or creates it, like [`keyspace_or_create`](Db::keyspace_or_create). The
    /// keyspace records the names of the types as its [kind](Keyspace::kind). The calls for bytes open it
    /// too, and check nothing.
    ///
    /// # Errors
    /// `WrongTypes` if the keyspace was made with other types, or without. `Invalid` if `options` has a kind,
    /// or if the keyspace would get an operator that does not [suit](Value::suits_operator) `V`. Those of
    /// [`keyspace_or_create`](Db::keyspace_or_create).
    #[doc(alias = "open_table")]
    pub fn typed_keyspace<K: Key, V: Value + ?Sized>(
        &self,
        name: &str,
        options: KeyspaceOptions,
    ) -> Result<Typed<K, V>> {
        if !options.kind.is_empty() {
            return Err(Error::invalid(
                "kind",
                "the types of a typed keyspace are its kind; leave this option out",
            ));
        }
        let given = format!("{} -> {}", K::name(), V::name());
        let options = options.kind(format!("{KIND}{given}"));
        check_operator::<V>(self.new_operator(name, &options).as_deref())?;
        let opened = self.keyspace_or_create(name, options);
        // The types are compared last, because another thread may have created the keyspace meanwhile.
        let Ok(keyspace) = self.keyspace(name) else { return opened.map(Typed::assume) };
        match keyspace.kind().strip_prefix(KIND) {
            Some(recorded) if recorded == given => opened.map(Typed::assume),
            recorded => {
                let recorded = recorded.unwrap_or("no types").to_owned();
                Err(Error::WrongTypes { keyspace: name.to_owned(), recorded, given })
            }
        }
    }

    /// The operator that a keyspace would get by being opened with `options`. One that it has already does
    /// not count, so that its data stays within reach.
    fn new_operator(&self, name: &str, options: &KeyspaceOptions) -> Option<Arc<dyn MergeOperator>> {
        let core = self.core();
        match self.keyspace(name) {
            Ok(keyspace) => options.merge_operator.clone().filter(|_| keyspace.operator_name().is_none()),
            // The creation itself reports any error.
            Err(_) => {
                recorded::create(&core.settings, &core.formats, name, options).ok()?.1.values.merge_operator
            }
        }
    }
}

/// Refuses a built-in operator that would misread values of the type `V`.
fn check_operator<V: Value + ?Sized>(operator: Option<&dyn MergeOperator>) -> Result<()> {
    let Some(name) = operator.map(MergeOperator::name) else { return Ok(()) };
    if V::suits_operator(name) || !operator::is_built_in(name) {
        return Ok(());
    }
    let what = format!(
        "`{name}` cannot merge values of the type `{}`; use `update`, or an operator of your own",
        V::name()
    );
    Err(Error::invalid("merge_operator", what))
}

impl<K, V: ?Sized, S> Typed<K, V, S> {
    /// Gives types to any keyspace, without a check. This suits a keyspace that was made for bytes, or whose
    /// types were renamed.
    pub fn assume(keyspace: S) -> Typed<K, V, S> {
        Typed(keyspace, PhantomData)
    }

    /// The keyspace of bytes. It also has the name, the options, `flush` and `compact`.
    pub fn raw(&self) -> &S {
        &self.0
    }
}

impl<K, V: ?Sized> Typed<K, V> {
    /// This keyspace with options; see [`Keyspace::with`].
    pub fn with<O: Options>(&self, options: O) -> Typed<K, V, Scoped<'_, O>> {
        self.within(options)
    }

    /// The bytes of a range of keys, for the methods of [`raw`](Typed::raw).
    ///
    /// ```
    /// let db = esker::Db::in_memory()?;
    /// let mail = db.typed_keyspace::<(String, u64), str>("mail", Default::default())?;
    /// mail.raw().compact(mail.raw_range("ada"..="ada"))?;
    /// assert_eq!(mail.raw().approximate_size(mail.raw_range(("ada", 7)..))?, 0);
    /// # Ok::<(), esker::Error>(())
    /// ```
    pub fn raw_range<M>(&self, range: impl PrefixRange<K, M>) -> impl KeyRange {
        range.key_bounds()
    }
}

#[allow(clippy::missing_errors_doc)]
impl<K: Key, V: Value + ?Sized, S: Readable> Typed<K, V, S> {
    /// The value of a key.
    #[inline]
    pub fn get(&self, key: impl AsKey<K>) -> Result<Option<V::Read>> {
        let key = KeyWriter::of(&key);
        self.0.get(&key)?.map(|value| value_of::<V>(key.as_ref(), value)).transpose()
    }

    /// The value of a key, and the time at which it expires.
    pub fn get_expiring(&self, key: impl AsKey<K>) -> Result<Option<(V::Read, Option<SystemTime>)>> {
        let key = KeyWriter::of(&key);
        self.0
            .get_expiring(&key)?
            .map(|(value, at)| Ok((value_of::<V>(key.as_ref(), value)?, at)))
            .transpose()
    }

    /// The values of several keys, in the order of the keys, all from the same moment.
    pub fn multi_get(&self, keys: impl IntoIterator<Item = impl AsKey<K>>) -> Vec<Result<Option<V::Read>>> {
        let keys: Vec<KeyWriter> = keys.into_iter().map(|key| KeyWriter::of(&key)).collect();
        let found = self.0.multi_get(&keys).into_iter().zip(&keys);
        found.map(|(value, key)| value?.map(|value| value_of::<V>(key.as_ref(), value)).transpose()).collect()
    }

    /// Whether the key has a value.
    pub fn contains_key(&self, key: impl AsKey<K>) -> Result<bool> {
        self.0.contains_key(KeyWriter::of(&key))
    }

    /// The pairs of a range of keys, or of their first parts. `..` gives all pairs.
    pub fn range<M>(&self, range: impl PrefixRange<K, M>) -> Pairs<K, V, S::Range<'_>> {
        Pairs(self.0.range(range.key_bounds()), PhantomData)
    }

    /// The pairs whose keys begin with these parts. A part must be equal as a whole: `"ada"` does not find
    /// `("adam", 1)`. But if the last part of the key is text or bytes, its beginning is enough: `(1, "ada")`
    /// finds `(1, "adam")`, unlike with [`exact_prefix`](Typed::exact_prefix).
    pub fn prefix<M>(&self, prefix: impl Prefix<K, M>) -> Pairs<K, V, S::Range<'_>> {
        Pairs(self.0.prefix(prefix.prefix_bytes()), PhantomData)
    }

    /// The pairs whose keys begin with exactly these parts, even if one of them is the last: `(1, "ada")`
    /// never finds `(1, "adam")`.
    pub fn exact_prefix<M>(&self, prefix: impl Prefix<K, M>) -> Pairs<K, V, S::Range<'_>> {
        Pairs(self.0.range(exact_bounds(&prefix)), PhantomData)
    }

    /// All pairs, from both ends.
    pub fn iter(&self) -> Pairs<K, V, S::Range<'_>> {
        self.range(..)
    }

    /// All keys, from both ends. For those of a range, see [`Pairs::keys`].
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = Result<K>> {
        self.iter().keys()
    }

    /// The first key and its value.
    pub fn first(&self) -> Result<Option<(K, V::Read)>> {
        self.0.first()?.map(pair_of::<K, V>).transpose()
    }

    /// The last key and its value.
    pub fn last(&self) -> Result<Option<(K, V::Read)>> {
        self.0.last()?.map(pair_of::<K, V>).transpose()
    }

    /// A cursor over all pairs. It has no position yet.
    pub fn cursor(&self) -> Result<TypedCursor<K, V, S::Position<'_>>> {
        Ok(TypedCursor(self.0.cursor()?, PhantomData))
    }

    /// The exact number of keys; see [`Readable::len`].
    pub fn len(&self) -> Result<u64> {
        self.0.len()
    }

    /// Whether there is no key.
    pub fn is_empty(&self) -> Result<bool> {
        self.0.is_empty()
    }

    /// Estimates the number of keys; see [`Readable::approximate_len`].
    pub fn approximate_len(&self) -> Result<u64> {
        self.0.approximate_len()
    }
}

/// The bytes of an operand for the operator of `keyspace`, which may have come after the types were checked.
pub(super) fn operand_of<V: Value + ?Sized>(
    keyspace: &Keyspace,
    operand: &V::Written,
) -> Result<impl AsRef<[u8]>> {
    check_operator::<V>(keyspace.state.operator.get().map(Arc::as_ref))?;
    bytes_of::<V>(operand)
}

#[inline]
pub(super) fn bytes_of<V: Value + ?Sized>(value: &V::Written) -> Result<impl AsRef<[u8]>> {
    V::encode(value)
        .map_err(|why| Error::invalid("value", format!("it cannot be stored as `{}`: {why}", V::name())))
}

#[allow(clippy::missing_errors_doc)]
impl<K: Key, V: Value + ?Sized, S: Writable> Typed<K, V, S> {
    /// Sets a key to a value.
    #[inline]
    #[doc(alias = "insert")]
    pub fn put(&self, key: impl AsKey<K>, value: &V::Written) -> Result<()> {
        let key = KeyWriter::of(&key);
        self.0.put(key.as_ref(), bytes_of::<V>(value)?)
    }

    /// Sets a key to a value that expires.
    pub fn put_expiring(
        &self,
        key: impl AsKey<K>,
        value: &V::Written,
        expiry: impl Into<Expiry>,
    ) -> Result<()> {
        self.0.put_expiring(KeyWriter::of(&key), bytes_of::<V>(value)?, expiry)
    }

    /// Merges an operand that is encoded like a value. With the operator
    /// [`Counter`](crate::operator::Counter), this adds an `i64`. Fails with `Invalid` if the operator does
    /// not [suit](Value::suits_operator) the type.
    pub fn merge(&self, key: impl AsKey<K>, operand: &V::Written) -> Result<()> {
        self.0.merge(KeyWriter::of(&key), operand_of::<V>(self.0.target(), operand)?)
    }

    /// Deletes a key.
    #[doc(alias = "remove")]
    pub fn delete(&self, key: impl AsKey<K>) -> Result<()> {
        self.0.delete(KeyWriter::of(&key))
    }

    /// Deletes the keys that [`range`](Typed::range) would find.
    pub fn delete_range<M>(&self, range: impl PrefixRange<K, M>) -> Result<()> {
        self.0.delete_range(range.key_bounds())
    }

    /// Deletes the keys that [`prefix`](Typed::prefix) would find. So `(1, "ada")` also deletes the key
    /// `(1, "adam")`, which [`delete_exact_prefix`](Typed::delete_exact_prefix) spares.
    pub fn delete_prefix<M>(&self, prefix: impl Prefix<K, M>) -> Result<()> {
        self.0.delete_prefix(prefix.prefix_bytes())
    }

    /// Deletes the keys that [`exact_prefix`](Typed::exact_prefix) would find.
    pub fn delete_exact_prefix<M>(&self, prefix: impl Prefix<K, M>) -> Result<()> {
        self.0.delete_range(exact_bounds(&prefix))
    }

    /// Deletes all keys, by one range delete.
    pub fn clear(&self) -> Result<()> {
        self.0.delete_range(..)
    }
}

#[allow(clippy::missing_errors_doc)]
impl<K: Key, V: Value + ?Sized, S: Atomic> Typed<K, V, S> {
    /// Sets a key to `new` if its value has the bytes of `expected`. Otherwise returns `Ok(Err(current))`.
    /// `None` stands for no value.
    pub fn compare_and_swap(
        &self,
        key: impl AsKey<K>,
        expected: Option<&V::Written>,
        new: Option<&V::Written>,
    ) -> Result<Result<(), Option<V::Read>>> {
        let key = KeyWriter::of(&key);
        let (expected, new) = (expected.map(bytes_of::<V>).transpose()?, new.map(bytes_of::<V>).transpose()?);
        let (expected, new) = (expected.as_ref().map(AsRef::as_ref), new.as_ref().map(AsRef::as_ref));
        let Err(current) = self.0.compare_and_swap(&key, expected, new)? else { return Ok(Ok(())) };
        current.map(|value| value_of::<V>(key.as_ref(), value)).transpose().map(Err)
    }

    /// Sets a key to a value if it has none. Returns whether it did.
    pub fn insert_if_absent(&self, key: impl AsKey<K>, value: &V::Written) -> Result<bool> {
        self.0.insert_if_absent(KeyWriter::of(&key), bytes_of::<V>(value)?)
    }

    /// Replaces the value of a key with the result of `change`, and returns that. `None` stands for no value.
    /// `change` may be called several times.
    pub fn update<N: Borrow<V::Written>>(
        &self,
        key: impl AsKey<K>,
        mut change: impl FnMut(Option<V::Read>) -> Option<N>,
    ) -> Result<Option<N>> {
        self.try_update(key, |old| Ok(change(old)))
    }

    /// Like [`update`](Typed::update), but `change` may fail with an error of the program's own. Nothing is
    /// written then.
    pub fn try_update<N: Borrow<V::Written>, E: From<Error>>(
        &self,
        key: impl AsKey<K>,
        mut change: impl FnMut(Option<V::Read>) -> Result<Option<N>, E>,
    ) -> Result<Option<N>, E> {
        let (key, mut new) = (KeyWriter::of(&key), None);
        self.0.try_update(&key, |old| {
            new = change(old.map(|old| value_of::<V>(key.as_ref(), old.into())).transpose()?)?;
            let bytes = new.as_ref().map(|new| bytes_of::<V>(new.borrow())).transpose()?;
            Ok::<_, E>(bytes.map(|bytes| bytes.as_ref().to_vec()))
        })?;
        Ok(new)
    }

    /// Gives a value another expiry, or none. Returns whether the key has a value.
    pub fn set_expiry(&self, key: impl AsKey<K>, expiry: Option<Expiry>) -> Result<bool> {
        self.0.set_expiry(KeyWriter::of(&key), expiry)
    }

    /// Removes the first key, and returns it with its value. A pair that is `Undecodable` stays.
    pub fn pop_first(&self) -> Result<Option<(K, V::Read)>> {
        self.0.atomically(|tx| Typed::<K, V, _>::assume(tx).take(Typed::first))
    }

    /// Removes the last key, and returns it with its value. A pair that is `Undecodable` stays.
    pub fn pop_last(&self) -> Result<Option<(K, V::Read)>> {
        self.0.atomically(|tx| Typed::<K, V, _>::assume(tx).take(Typed::last))
    }

    fn take<T>(&self, find: impl Fn(&Self) -> Result<Option<(K, T)>>) -> Result<Option<(K, T)>> {
        find(self)?.map(|pair| self.delete(&pair.0).map(|()| pair)).transpose()
    }
}

#[allow(clippy::missing_errors_doc)]
impl<K: Key, S: Atomic> Typed<K, i64, S> {
    /// Adds `amount` to a counter, and returns the sum. A missing counter gets `expiry`; see
    /// [`Atomic::increment`].
    pub fn increment(&self, key: impl AsKey<K>, amount: i64, expiry: Option<Expiry>) -> Result<i64> {
        self.0.increment(KeyWriter::of(&key), amount, expiry)
    }
}

#[allow(clippy::missing_errors_doc)]
impl<K: Key, S: Atomic> Typed<K, u64, S> {
    /// Adds `amount`, which may be negative, and returns the sum. A sum below 0 is an overflow; see
    /// [`Atomic::increment`].
    pub fn increment(
        &self,
        key: impl AsKey<K>,
        amount: impl Into<i128>,
        expiry: Option<Expiry>,
    ) -> Result<u64> {
        let (key, amount) = (KeyWriter::of(&key), amount.into());
        let add = |old: i64| {
            let sum = amount.checked_add(old.cast_unsigned().into())?;
            u64::try_from(sum).ok().map(u64::cast_signed)
        };
        self.0.atomically(|tx| change_counter(tx, key.as_ref(), expiry, add)).map(i64::cast_unsigned)
    }
}

#[allow(clippy::missing_errors_doc)]
impl<K: Key, V: Value + ?Sized> Typed<K, V, Scoped<'_, &Transaction>> {
    /// Locks a key until the transaction ends; see [`Transaction::lock`].
    pub fn lock(&self, key: impl AsKey<K>) -> Result<()> {
        self.0.lock(KeyWriter::of(&key))
    }

    /// Locks a key, and then reads it; see [`Transaction::get_for_update`].
    pub fn get_for_update(&self, key: impl AsKey<K>) -> Result<Option<V::Read>> {
        let key = KeyWriter::of(&key);
        self.0.get_for_update(&key)?.map(|value| value_of::<V>(key.as_ref(), value)).transpose()
    }
}

impl<K, V: ?Sized> Sealed for Typed<K, V> {
    fn target(&self) -> &Keyspace {
        &self.0
    }
}

impl<K, V: ?Sized> AnyKeyspace for Typed<K, V> {
    type In<S> = Typed<K, V, S>;

    fn retype<S>(scoped: S) -> Typed<K, V, S> {
        Typed::assume(scoped)
    }
}

impl<K, V: ?Sized, S: Clone> Clone for Typed<K, V, S> {
    fn clone(&self) -> Self {
        Typed::assume(self.0.clone())
    }
}

impl<K, V: ?Sized, S: fmt::Debug> fmt::Debug for Typed<K, V, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
