//! The puts, deletes and merges of a [`Keyspace`], alone or in a batch. Each one enters the write path in
//! `Keyspace::run_write`.

use super::Keyspace;
use crate::batch::WriteBatch;
use crate::batch::{Op, Ops};
use crate::entry::{Entry, MAX_EXPIRING_LEN};
use crate::error::Result;
use crate::expiry::Expiry;
use crate::keyspaces::KeyspaceState;
use crate::options::Durability;
use crate::read::{Bounds, KeyRange};
use crate::write::WriteOptions;
use crate::write::committer::{Committed, Until};
use crate::{Error, MAX_KEY_LEN};

/// # Write and delete
impl Keyspace {
    /// Sets a key to a value, with the store's default durability.
    ///
    /// # Errors
    /// `KeyTooLong`, `ValueTooLong`, `NoSuchKeyspace`, `Full`: nothing was written. `Corruption`: the write
    /// had to wait for a compaction that a damaged table blocks, and nothing was written. `Io`, `ReadOnly`,
    /// `Closed`: nothing was written, unless the [outcome is unknown](Error::is_outcome_unknown). [With
    /// options](Keyspace::with), also `Busy`, and `Invalid` for a `Synced` write without a log.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// db.put("key", "value")?;
    /// db.put([0xff, 0], vec![1, 2, 3])?;
    /// assert_eq!(db.get("key")?.unwrap(), "value");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias("insert", "set", "put_cf"))]
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        self.put_with(key, value, self.default_write())
    }

    pub(crate) fn put_with(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        options: WriteOptions,
    ) -> Result<()> {
        self.write_one(key.as_ref(), Entry::lasting(value.as_ref()), options)
    }

    /// Deletes a key, with the store's default durability. Deleting a missing key is not an error.
    ///
    /// # Errors
    /// Those of [`put`](Keyspace::put).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// db.put("key", "value")?;
    /// db.delete("key")?;
    /// assert_eq!(db.get("key")?, None);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias("remove", "delete_cf"))]
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Result<()> {
        self.delete_with(key, self.default_write())
    }

    pub(crate) fn delete_with(&self, key: impl AsRef<[u8]>, options: WriteOptions) -> Result<()> {
        self.write_one(key.as_ref(), Entry::Delete, options)
    }

    /// Deletes every key in a range. This writes at most two entries, however many keys the range has. Scans
    /// skip deleted ranges, with two exceptions:
    /// - Deleted entries that a snapshot still needed at their flush, if that flush also wrote the range
    ///   delete and newer entries. Scans step over the deleted entries until the snapshot is dropped and a
    ///   compaction runs.
    /// - Deleted entries in the same memtable as a small range delete, which covers at most 16,384 of them.
    ///   Scans may step over them until the memtable is flushed.
    ///
    /// A range without an end is stored, and shown to [feeds](crate::changes::Changes), with an end that lies
    /// after all keys of the keyspace: a series of 0xff bytes.
    ///
    /// # Errors
    /// Those of [`put`](Keyspace::put).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// for i in 0..1000u32 {
    ///     db.put(i.to_be_bytes(), "")?;
    /// }
    /// db.delete_range(10u32.to_be_bytes()..)?;
    /// assert_eq!(db.range(..).count(), 10);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias = "remove_range")]
    pub fn delete_range(&self, range: impl KeyRange) -> Result<()> {
        self.delete_range_with(range, self.default_write())
    }

    pub(crate) fn delete_range_with(&self, range: impl KeyRange, options: WriteOptions) -> Result<()> {
        self.check_range_deletes()?;
        let mut batch = WriteBatch::new();
        self.delete_range_to(&mut batch, range);
        self.check_open()?;
        if batch.is_empty() {
            return batch.checked(self.core().id).and_then(|_| self.core().store.health.check_writable());
        }
        let ops = batch.checked(self.core().id)?;
        self.run_write(Some(&self.state), &ops, options, Until::Durable).map(|_| ())
    }

    /// Deletes all keys of this keyspace, by one range delete. On a [`Db`](crate::Db), it clears only the
    /// default keyspace.
    ///
    /// # Errors
    /// Those of [`delete_range`](Keyspace::delete_range).
    ///
    /// ```
    /// # let db = esker::Db::in_memory()?;
    /// db.put("k", "v")?;
    /// db.clear()?;
    /// assert_eq!(db.iter().count(), 0);
    /// # Ok::<(), esker::Error>(())
    /// ```
    #[doc(alias = "truncate")]
    pub fn clear(&self) -> Result<()> {
        self.delete_range(..)
    }

    pub(crate) fn check_range_deletes(&self) -> Result<()> {
        if self.state.refuses_range_deletes() { Err(self.state.refuse_range_delete()) } else { Ok(()) }
    }

    pub(crate) fn put_to<'b>(
        &self,
        batch: &'b mut WriteBatch,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> &'b mut WriteBatch {
        self.add_to(batch, key.as_ref(), Entry::lasting(value.as_ref()))
    }

    pub(crate) fn delete_to<'b>(
        &self,
        batch: &'b mut WriteBatch,
        key: impl AsRef<[u8]>,
    ) -> &'b mut WriteBatch {
        self.add_to(batch, key.as_ref(), Entry::Delete)
    }

    pub(crate) fn delete_range_to<'b>(
        &self,
        batch: &'b mut WriteBatch,
        range: impl KeyRange,
    ) -> &'b mut WriteBatch {
        let bounds = range.bounds();
        let start = bounds.lower().unwrap_or_default();
        // No key is longer than `MAX_KEY_LEN`. So if the start is longer, the range begins after all keys
        // that begin with the first `MAX_KEY_LEN` bytes of the start.
        let above = (start.len() > MAX_KEY_LEN).then(|| Bounds::prefix(&start[..MAX_KEY_LEN]));
        let start = match &above {
            None => start,
            Some(above) => match above.upper() {
                Some(next) => next,
                None => return batch,
            },
        };
        // The end of a range delete is exclusive and has at most `MAX_KEY_LEN` bytes. If the range also
        // includes the key that equals this end, that key needs a delete of its own.
        let (end, and_last) = match bounds.upper() {
            Some(end) if end.len() <= MAX_KEY_LEN => (end, None),
            Some(end) => (&end[..MAX_KEY_LEN], Some(&end[..MAX_KEY_LEN])),
            // The commit chooses the end.
            None => return self.add_to(batch, start, Entry::RangeDelete { end: &[] }),
        };
        if start < end {
            self.add_to(batch, start, Entry::RangeDelete { end });
        }
        if let Some(last) = and_last.filter(|last| *last >= start) {
            self.add_to(batch, last, Entry::Delete);
        }
        batch
    }

    /// Changes the value of a key without reading it, with the store's default durability. It costs as much
    /// as a put. Concurrent merges lose no change. The keyspace's [operator](crate::operator) applies the
    /// operand later, but every read shows the result.
    ///
    /// Each operand is an entry. With a [time to live](crate::KeyspaceOptions::ttl), each expires by itself,
    /// so a counter holds the sum of that last span of time. With
    /// [`Fifo`](crate::options::CompactionStrategy::Fifo), old operands may vanish too. A [compaction
    /// filter](crate::hooks::CompactionFilter) sees only values. It may remove or replace a value, and newer
    /// operands then apply to the result.
    ///
    /// A flush replaces a long chain of operands by its result. It cannot while the keyspace has living
    /// entries that expire by its time to live before these operands do. The first read after each flush or
    /// compaction then applies the whole chain.
    ///
    /// Nothing stops a value from growing beyond [`MAX_VALUE_LEN`](crate::MAX_VALUE_LEN). Such a value can
    /// still be read, but not written with `put`. Flushes and compactions keep the operands of such a value
    /// instead of applying them.
    ///
    /// # Errors
    /// Those of [`put`](Keyspace::put). `Invalid` if the keyspace has no operator, or if the operator refuses
    /// the operand.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// use esker::{KeyspaceOptions, operator::Counter};
    /// use std::sync::Arc;
    /// let visits = db.keyspace_or_create("visits", KeyspaceOptions::new().merge_operator(Arc::new(Counter)))?;
    /// visits.merge("/home", Counter::encode(1))?;
    /// visits.merge("/home", Counter::encode(1))?;
    /// assert_eq!(visits.get("/home")?.and_then(Counter::decode), Some(2));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn merge(&self, key: impl AsRef<[u8]>, operand: impl AsRef<[u8]>) -> Result<()> {
        self.merge_with(key, operand, self.default_write())
    }

    pub(crate) fn merge_with(
        &self,
        key: impl AsRef<[u8]>,
        operand: impl AsRef<[u8]>,
        options: WriteOptions,
    ) -> Result<()> {
        self.write_one(key.as_ref(), self.operand(operand.as_ref())?, options)
    }

    pub(crate) fn merge_to<'b>(
        &self,
        batch: &'b mut WriteBatch,
        key: impl AsRef<[u8]>,
        operand: impl AsRef<[u8]>,
    ) -> &'b mut WriteBatch {
        match self.operand(operand.as_ref()) {
            Ok(entry) => self.add_to(batch, key.as_ref(), entry),
            Err(error) => batch.refuse(error),
        }
    }

    pub(super) fn operand<'a>(&self, bytes: &'a [u8]) -> Result<Entry<&'a [u8]>> {
        if let Some(operator) = self.state.operator.get() {
            operator.check(bytes).map_err(|what| Error::invalid("operand", what))?;
            return Ok(Entry::Operand { bytes, oldest: None });
        }
        let lacks = match &self.state.record_and_options().0.merge_operator {
            Some(recorded) => format!("needs the merge operator `{recorded}`; give it"),
            None => "has no merge operator; give one".to_owned(),
        };
        let what = format!("keyspace `{}` {lacks} to `KeyspaceOptions::merge_operator`", self.name());
        Err(Error::invalid("merge", what))
    }

    /// Sets a key to a value that expires after a [`Duration`](std::time::Duration) or at a
    /// [`SystemTime`](std::time::SystemTime), with the store's default durability. A later put replaces the
    /// expiry together with the value. The keyspace's [time to live](crate::KeyspaceOptions::ttl) limits this
    /// entry like any other, and [`get_expiring`](Keyspace::get_expiring) shows the earlier time.
    ///
    /// From that millisecond on, the key has no value, and no older value comes back. A snapshot,
    /// transaction, range or cursor judges by the time at which it began. The next flush or compaction that
    /// reads the entry removes it, unless a snapshot sees it. Background work also rewrites tables of which
    /// much has expired, with any strategy. The system clock decides, also while the store is closed. If the
    /// clock goes back, an entry that was not removed yet may be seen again.
    ///
    /// # Errors
    /// Those of [`put`](Keyspace::put). `Invalid` if the value is not at least 8 bytes shorter than
    /// [`MAX_VALUE_LEN`](crate::MAX_VALUE_LEN), or if the keyspace has a fold or a merge operator.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// use std::time::{Duration, SystemTime};
    /// db.put_expiring("session", "ada", Duration::from_secs(3600))?;
    /// db.put_expiring("offer", "half price", SystemTime::now() - Duration::from_secs(1))?;
    /// let (user, until) = db.get_expiring("session")?.unwrap();
    /// assert!(user == "ada" && until > Some(SystemTime::now()));
    /// assert_eq!(db.get("offer")?, None);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias("ttl", "expire"))]
    pub fn put_expiring(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        expiry: impl Into<Expiry>,
    ) -> Result<()> {
        self.put_expiring_with(key, value, expiry, self.default_write())
    }

    pub(crate) fn put_expiring_with(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        expiry: impl Into<Expiry>,
        options: WriteOptions,
    ) -> Result<()> {
        self.write_one(key.as_ref(), self.expiring_value(value.as_ref(), expiry.into())?, options)
    }

    pub(crate) fn put_expiring_to<'b>(
        &self,
        batch: &'b mut WriteBatch,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        expiry: impl Into<Expiry>,
    ) -> &'b mut WriteBatch {
        match self.expiring_value(value.as_ref(), expiry.into()) {
            Ok(entry) => self.add_to(batch, key.as_ref(), entry),
            Err(error) => batch.refuse(error),
        }
    }

    /// Encodes the value with its expiry. Fails if the keyspace rejects such a value.
    pub(super) fn expiring_value<'a>(&self, bytes: &'a [u8], expiry: Expiry) -> Result<Entry<&'a [u8]>> {
        let refused = |why: &str| {
            Err(Error::invalid("expiry", format!("keyspace `{}` {why}; use another keyspace", self.name())))
        };
        if self.state.options.fold.is_some() {
            return refused("has a fold, which would not see the entry expire");
        }
        if self.state.options.had_operator || self.state.operator.get().is_some() {
            return refused("has a merge operator, whose operands would outlive the value");
        }
        if bytes.len() > MAX_EXPIRING_LEN {
            let what = format!("a value that expires may have {MAX_EXPIRING_LEN} bytes, not {}", bytes.len());
            return Err(Error::invalid("expiry", what));
        }
        Ok(Entry::Value { bytes, expires_at: Some(expiry.millis(|| self.core().store.env.now_millis())) })
    }

    #[inline(always)]
    fn add_to<'b>(&self, batch: &'b mut WriteBatch, key: &[u8], entry: Entry<&[u8]>) -> &'b mut WriteBatch {
        batch.in_store(self.core().id).add(self.state.id, key, entry)
    }

    pub(crate) fn default_write(&self) -> WriteOptions {
        let durability = if self.state.options.log { self.core().durability } else { Durability::Buffered };
        WriteOptions::new(durability)
    }

    #[inline(always)]
    fn write_one(&self, key: &[u8], entry: Entry<&[u8]>, options: WriteOptions) -> Result<()> {
        let (kind, stored) = entry.encode();
        self.write_op(Op { kind, keyspace: self.state.id, key, value: &stored }, options)
    }

    fn write_op(&self, op: Op<'_>, options: WriteOptions) -> Result<()> {
        op.check()?;
        if self.state.is_dropped() {
            return Err(Error::NoSuchKeyspace { name: self.name().to_owned() });
        }
        self.run_write(Some(&self.state), &Ops::Single(op), options, Until::Durable).map(|_| ())
    }

    /// Sends the operations through the write path. `keyspace` is the only keyspace that they name, if that
    /// is known.
    #[inline]
    pub(crate) fn run_write(
        &self,
        keyspace: Option<&KeyspaceState>,
        ops: &Ops<'_>,
        options: WriteOptions,
        until: Until,
    ) -> Result<Committed> {
        self.handle.write(keyspace, ops, None, options, until)
    }
}
