//! [`Keyspace`]: a named, ordered map of keys to values, with its own options.

use super::handle::Handle;
use crate::error::Result;
use crate::expiry;
use crate::keyspaces::KeyspaceState;
use crate::read::{
    Bounds, Cursor, KeyRange, Keys, Range, Reach, ReadOptions, ReadPoint, ReadState, SnapshotGuard, Value,
};
use crate::store::Core;
use crate::{Error, Slice};
use esker_table::LookupKey;
use std::sync::Arc;
use std::time::SystemTime;

/// A named, ordered map of keys to values, with its own options. Handles are cheap to clone and keep the
/// store open.
///
/// The traits [`Readable`](crate::Readable), [`Writable`](crate::Writable) and [`Atomic`](crate::Atomic) add
/// more methods, such as `len`, `delete_prefix` and `pop_first`. [`Typed`](crate::Typed) has the same for
/// keys and values with types.
///
/// Keys are byte strings of up to [`MAX_KEY_LEN`](crate::MAX_KEY_LEN) bytes, ordered bytewise. Values have up
/// to [`MAX_VALUE_LEN`](crate::MAX_VALUE_LEN) bytes.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// let db = esker::Db::open(dir.path())?;
/// let names = db.create_keyspace("names", esker::KeyspaceOptions::new())?;
/// names.put("de", "Deutschland")?;
/// names.put("dk", "Danmark")?;
/// let d: Vec<_> = names.prefix("d").collect::<Result<_, _>>()?;
/// assert_eq!(d.len(), 2);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
#[doc(alias("column_family", "ColumnFamily", "cf", "Tree", "Partition"))]
pub struct Keyspace {
    pub(crate) handle: Arc<Handle>,
    pub(crate) state: Arc<KeyspaceState>,
}

impl Keyspace {
    pub(crate) fn new(handle: Arc<Handle>, state: Arc<KeyspaceState>) -> Keyspace {
        Keyspace { handle, state }
    }

    pub(crate) fn core(&self) -> &Arc<Core> {
        &self.handle.core
    }

    pub(crate) fn check_open(&self) -> Result<()> {
        self.core().store.health.check_open()?;
        if self.state.is_dropped() {
            return Err(Error::NoSuchKeyspace { name: self.name().to_owned() });
        }
        Ok(())
    }

    /// Returns the snapshot in `options`, if there is one. Fails if the keyspace cannot be read with them.
    #[inline]
    fn snapshot_in<'a>(&self, options: &'a ReadOptions) -> Result<Option<&'a SnapshotGuard>> {
        self.check_open()?;
        match options.snapshot.as_deref() {
            Some(snapshot) if !snapshot.is_of(&self.core().snapshots) => {
                Err(Error::invalid("snapshot", "it belongs to another store"))
            }
            snapshot => Ok(snapshot),
        }
    }

    /// Returns the memtables and tables for a read with these options, and the point at which it sees them.
    pub(crate) fn cursor_parts(
        &self,
        reach: Reach<'_>,
        options: &ReadOptions,
    ) -> Result<(Arc<ReadState>, ReadPoint)> {
        let (state, point) = self.published_parts(options)?;
        let seqno = self.seqno_to_read(&state, reach, point.seqno, options)?;
        Ok((state, ReadPoint { seqno, ..point }))
    }

    /// Like [`cursor_parts`](Self::cursor_parts), with the writes that are hidden.
    pub(crate) fn published_parts(&self, options: &ReadOptions) -> Result<(Arc<ReadState>, ReadPoint)> {
        let (core, snapshot) = (self.core(), self.snapshot_in(options)?);
        match &core.reader {
            None => Ok(self.state.begin_read(snapshot, || core.committer.visible())),
            Some(reader) => reader.begin_read(&self.state, snapshot),
        }
    }

    /// Calls `read` with what [`cursor_parts`](Self::cursor_parts) would return for the key.
    #[inline]
    fn look_up<R>(
        &self,
        key: &[u8],
        options: &ReadOptions,
        read: impl Fn(&ReadState, &ReadPoint) -> Result<R>,
    ) -> Result<R> {
        if self.core().reader.is_some() {
            let (state, point) = self.published_parts(options)?;
            return read(&state, &point);
        }
        let read = |state: &ReadState, point: &ReadPoint| {
            let seqno = self.seqno_to_read(state, Reach::Keys(&[key]), point.seqno, options)?;
            read(state, &ReadPoint { seqno, ..*point })
        };
        self.state.look_up(self.snapshot_in(options)?, || self.core().committer.visible(), read)
    }

    /// The state of the keyspace as it is now. A reader replaces the states when it catches up.
    pub(crate) fn newest(&self) -> Result<Arc<KeyspaceState>> {
        self.check_open()?;
        self.find_newest().ok_or_else(|| Error::NoSuchKeyspace { name: self.name().to_owned() })
    }

    fn find_newest(&self) -> Option<Arc<KeyspaceState>> {
        self.core().keyspaces.read().by_id.get(&self.state.id).cloned()
    }

    /// The exact number of keys.
    pub(crate) fn count(&self, options: &ReadOptions) -> Result<u64> {
        let (state, point) = self.cursor_parts(Reach::Within(&Bounds::all()), options)?;
        state.count(point, options)
    }
}

/// # Read keys
impl Keyspace {
    /// The value of a key.
    ///
    /// # Errors
    /// `Corruption`, `MissingFile` or `Io` if a table cannot be read. `Unsupported` if a table needs a newer
    /// version. `Unmergeable`. `NoSuchKeyspace` if the keyspace was dropped. `Closed`. The same holds for all
    /// other reads.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// db.put("k", "v")?;
    /// assert_eq!(db.get("k")?.as_deref(), Some(b"v".as_slice()));
    /// assert_eq!(db.get("other")?, None);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias("get_cf", "get_pinned"))]
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Slice>> {
        self.get_with(key, &ReadOptions::default())
    }

    pub(crate) fn get_with(&self, key: impl AsRef<[u8]>, options: &ReadOptions) -> Result<Option<Slice>> {
        let key = key.as_ref();
        if self.state.may_expire() {
            return Ok(self.get_value(key, options)?.map(|value| value.bytes));
        }
        let fixed = self.snapshot_in(options)?.map(SnapshotGuard::seqno);
        self.handle.note_lookup(&self.state, key);
        // The state comes before the sequence number, as in `begin_read`.
        self.state.with_read_state(|state| {
            let seqno = fixed.unwrap_or_else(|| self.core().committer.visible());
            let seqno = self.seqno_to_read(state, Reach::Keys(&[key]), seqno, options)?;
            state.get(&LookupKey::new(key, seqno), &options.tables)
        })
    }

    /// Returns the value of a key and its expiry time, if it has one. For scans, see
    /// [`Cursor::expires_at`](crate::Cursor::expires_at).
    ///
    /// That is the entry's [own time](Keyspace::put_expiring) or the end of its [time to
    /// live](crate::KeyspaceOptions::ttl), whichever comes first. Writes that follow closely can put off the
    /// latter by up to a 32nd of the time to live.
    ///
    /// # Errors
    /// Those of [`get`](Keyspace::get).
    pub fn get_expiring(&self, key: impl AsRef<[u8]>) -> Result<Option<(Slice, Option<SystemTime>)>> {
        self.get_expiring_with(key, &ReadOptions::default())
    }

    pub(crate) fn get_expiring_with(
        &self,
        key: impl AsRef<[u8]>,
        options: &ReadOptions,
    ) -> Result<Option<(Slice, Option<SystemTime>)>> {
        let value = self.get_value(key.as_ref(), options)?;
        Ok(value.map(|value| self.with_expiry(value)))
    }

    /// The bytes of a value that was read here, and the time at which it expires.
    pub(crate) fn with_expiry(&self, value: Value) -> (Slice, Option<SystemTime>) {
        let newest = self.core().reader.as_ref().and_then(|_| self.newest().ok());
        let ttl_buckets = &newest.as_ref().unwrap_or(&self.state).ttl_buckets;
        let now = || self.core().store.env.now_millis();
        (
            value.bytes,
            ttl_buckets.expiry_of(value.seqno, value.validity.expires_at(), now).map(expiry::system_time),
        )
    }

    /// Like [`get_with`](Keyspace::get_with), with the expiry.
    #[inline(never)]
    pub(crate) fn get_value(&self, key: &[u8], options: &ReadOptions) -> Result<Option<Value>> {
        self.look_up(key, options, |state, point| {
            self.handle.note_lookup(&self.state, key);
            state.value_at(key, point, &options.tables)
        })
    }

    /// The values of several keys, in the order of the keys, all from the same moment. Cheaper than single
    /// lookups.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// db.put("b", "2")?;
    /// let values = db.multi_get(["a", "b"]);
    /// assert!(values[0].as_ref().unwrap().is_none());
    /// assert_eq!(values[1].as_ref().unwrap().as_deref(), Some(b"2".as_slice()));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias = "get_many")]
    pub fn multi_get<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = K>) -> Vec<Result<Option<Slice>>> {
        self.multi_get_with(keys, &ReadOptions::default())
    }

    pub(crate) fn multi_get_with<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
        options: &ReadOptions,
    ) -> Vec<Result<Option<Slice>>> {
        let keys: Vec<K> = keys.into_iter().collect();
        let keys: Vec<&[u8]> = keys.iter().map(AsRef::as_ref).collect();
        match self.cursor_parts(Reach::Keys(&keys), options) {
            Ok((state, point)) => {
                keys.iter().for_each(|key| self.handle.note_lookup(&self.state, key));
                state.multi_get(&keys, &point, &options.tables)
            }
            Err(error) => keys.iter().map(|_| Err(error.clone())).collect(),
        }
    }

    /// Whether the key has a value.
    ///
    /// # Errors
    /// Those of [`get`](Keyspace::get).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// db.put("k", "")?;
    /// assert!(db.contains_key("k")? && !db.contains_key("l")?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias("exists", "key_may_exist"))]
    pub fn contains_key(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.has(key.as_ref(), &ReadOptions::default())
    }

    pub(crate) fn has(&self, key: &[u8], options: &ReadOptions) -> Result<bool> {
        self.handle.note_lookup(&self.state, key);
        if self.state.may_expire() {
            return self.look_up(key, options, |state, point| {
                state.has(&LookupKey::new(key, point.seqno), Some(point), &options.tables)
            });
        }
        let fixed = self.snapshot_in(options)?.map(SnapshotGuard::seqno);
        // The state comes before the sequence number, as in `begin_read`.
        self.state.with_read_state(|state| {
            let seqno = fixed.unwrap_or_else(|| self.core().committer.visible());
            let seqno = self.seqno_to_read(state, Reach::Keys(&[key]), seqno, options)?;
            state.has(&LookupKey::new(key, seqno), None, &options.tables)
        })
    }
}

/// # Read ranges
///
/// Use [`range`](Keyspace::range) or [`prefix`](Keyspace::prefix). A [`cursor`](Keyspace::cursor) can also
/// seek.
impl Keyspace {
    /// The entries of a key range: `a..b`, `a..=b`, `a..`, `..b`, `..=b` or `..`. All of them come from the
    /// same moment. Can be iterated from both ends.
    ///
    /// If a read fails, the iterator yields the error and ends.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// for key in ["a", "b", "c"] {
    ///     db.put(key, "")?;
    /// }
    /// assert_eq!(db.range("b"..).count(), 2);
    /// assert_eq!(db.range(..).next_back().unwrap()?.0, "c");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias = "scan")]
    pub fn range(&self, range: impl KeyRange) -> Range {
        self.range_within(range.bounds(), &ReadOptions::default())
    }

    pub(crate) fn range_within(&self, bounds: Bounds, options: &ReadOptions) -> Range {
        match self.cursor_parts(Reach::Within(&bounds), options) {
            Ok((state, point)) => Range::new(state, point, bounds, options),
            Err(error) => {
                Range::new(self.state.read_state(), ReadPoint::timeless(0), bounds, options).failing(error)
            }
        }
    }

    /// The entries whose keys begin with `prefix`, all from the same moment. Can be iterated from both ends.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// for key in ["user/1", "user/2", "venue/1"] {
    ///     db.put(key, "")?;
    /// }
    /// assert_eq!(db.prefix("user/").count(), 2);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias("scan_prefix", "prefix_iterator"))]
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> Range {
        self.range_within(Bounds::prefix(prefix.as_ref()), &ReadOptions::default())
    }

    /// All entries, like [`range(..)`](Keyspace::range).
    ///
    /// ```
    /// # let db = esker::Db::in_memory()?;
    /// db.put("k", "v")?;
    /// for pair in db.iter() {
    ///     let (key, value) = pair?;
    ///     println!("{key:?} {value:?}");
    /// }
    /// # Ok::<(), esker::Error>(())
    /// ```
    #[doc(alias = "iterator")]
    pub fn iter(&self) -> Range {
        self.range(..)
    }

    /// All keys, without their values. For those of a range or a prefix, see [`Range::keys`].
    ///
    /// ```
    /// # let db = esker::Db::in_memory()?;
    /// db.put("k", "v")?;
    /// assert_eq!(db.keys().next().unwrap()?, "k");
    /// # Ok::<(), esker::Error>(())
    /// ```
    pub fn keys(&self) -> Keys {
        self.range(..).keys()
    }

    /// The first key and its value.
    ///
    /// # Errors
    /// Those of [`get`](Keyspace::get).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// db.put("b", "2")?;
    /// db.put("a", "1")?;
    /// assert_eq!(db.first()?.unwrap().0, "a");
    /// assert_eq!(db.last()?.unwrap().0, "b");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias = "first_key_value")]
    pub fn first(&self) -> Result<Option<(Slice, Slice)>> {
        self.range(..).next().transpose()
    }

    /// The last key and its value.
    ///
    /// # Errors
    /// Those of [`get`](Keyspace::get).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// for year in ["1969", "1971", "1973"] {
    ///     db.put(year, "")?;
    /// }
    /// assert_eq!(db.last()?.unwrap().0, "1973");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias = "last_key_value")]
    pub fn last(&self) -> Result<Option<(Slice, Slice)>> {
        self.range(..).next_back().transpose()
    }

    /// A cursor over all entries, all from the same moment. It is not positioned yet.
    ///
    /// # Errors
    /// Those of [`get`](Keyspace::get).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// db.put("a", "1")?;
    /// db.put("c", "3")?;
    /// let mut cursor = db.cursor()?;
    /// assert!(cursor.seek("b")?);
    /// assert_eq!((cursor.key(), cursor.value()), (b"c".as_slice(), b"3".as_slice()));
    /// assert!(cursor.prev()?);
    /// assert_eq!(cursor.key(), b"a");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias = "raw_iterator")]
    pub fn cursor(&self) -> Result<Cursor> {
        self.cursor_within(.., &ReadOptions::default())
    }

    /// A cursor that shows only the keys of a range, and does not step over deleted entries beyond it.
    ///
    /// # Errors
    /// Those of [`get`](Keyspace::get).
    pub fn cursor_within(&self, range: impl KeyRange, options: &ReadOptions) -> Result<Cursor> {
        let bounds = range.bounds();
        let (state, point) = self.cursor_parts(Reach::Within(&bounds), options)?;
        Ok(Cursor::at(state, point, bounds, options))
    }
}

/// # Name, size and statistics
impl Keyspace {
    /// The name.
    pub fn name(&self) -> &str {
        // A reader learns of a new name with a new state, and the handle keeps its first one.
        if let Some(newest) = self.core().reader.as_ref().and_then(|_| self.find_newest()) {
            self.state.set_name(newest.name());
        }
        self.state.name()
    }

    /// Its number: 0 for the default keyspace, and then ascending in the order of creation. It never changes,
    /// and a store does not use it again after a drop.
    pub fn id(&self) -> u32 {
        self.state.id
    }

    /// Returns the *kind*, a label that the keyspace got when it was created; see
    /// [`KeyspaceOptions::kind`](crate::KeyspaceOptions::kind). Empty if there is none.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// db.create_keyspace("orders", esker::KeyspaceOptions::new().kind("ledger"))?;
    /// assert_eq!(db.keyspace("orders")?.kind(), "ledger");
    /// assert_eq!(db.kind(), "");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn kind(&self) -> &str {
        &self.state.options.kind
    }

    /// Estimates the keys and bytes of a range, in tables and memtables, for example to plan a query. The
    /// number of keys is exact below 1,000. Above that, a key counts once for each of its versions that no
    /// compaction has removed yet, also if it has expired or lies in a deleted range. The call costs about
    /// as much as a scan of those 1,000 keys.
    ///
    /// # Errors
    /// Those of [`get`](Keyspace::get).
    ///
    /// ```
    /// let db = esker::Db::in_memory()?;
    /// for i in 0..10_000u32 {
    ///     db.put(i.to_be_bytes(), [7; 100])?;
    /// }
    /// assert_eq!(db.estimate(..10u32.to_be_bytes())?.keys, 10);
    /// assert!((4_000..6_000).contains(&db.estimate(5_000u32.to_be_bytes()..)?.keys));
    /// # Ok::<(), esker::Error>(())
    /// ```
    #[doc(alias("cardinality", "approximate_count"))]
    pub fn estimate(&self, range: impl KeyRange) -> Result<crate::read::Estimate> {
        let bounds = range.bounds();
        let (state, point) = self.cursor_parts(Reach::Within(&bounds), &ReadOptions::default())?;
        state.estimate(point, bounds)
    }

    /// The approximate size of a range on disk, in bytes. Memtables count only for `..`, the range of the
    /// whole keyspace. [`estimate`](Keyspace::estimate) counts them for any range.
    ///
    /// # Errors
    /// Those of [`get`](Keyspace::get).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// for i in 0..10_000u32 {
    ///     db.put(i.to_be_bytes(), [7; 100])?;
    /// }
    /// db.flush()?;
    /// let (part, whole) = (db.approximate_size(..1000u32.to_be_bytes())?, db.approximate_size(..)?);
    /// assert!(part < whole / 5);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias("disk_space", "size_on_disk"))]
    pub fn approximate_size(&self, range: impl KeyRange) -> Result<u64> {
        self.newest()?.read_state().approximate_size(&range.bounds())
    }

    /// Its part of the store's [statistics](crate::Db::stats).
    ///
    /// # Errors
    /// `NoSuchKeyspace`, `Closed`.
    pub fn keyspace_stats(&self) -> Result<super::KeyspaceStats> {
        Ok(super::stats::keyspace_stats(self.core(), &*self.newest()?))
    }
}
