//! [`Table`]: an open table, with the MANIFEST's corrections applied. [`TableRuns`]: a cursor over its
//! entries, which returns them in batches of consecutive entries. Such a batch is a [`Run`], and has nothing
//! to do with sorted runs.
//!
//! The MANIFEST can correct a file in three ways: it gives one sequence number to all entries of an ingested
//! file, it narrows the file's key bounds, and it adds range tombstones that the format could not store.
//! Tables without corrections skip this work. Every error names the file.

use crate::error::{Error, Result};
use crate::manifest::FileMeta;
use esker_table::key::MAX_SEQNO;
use esker_table::stripes::Share;
use esker_table::{
    Announced, CursorMaker, Found, Fragments, LookupKey, Properties, RangeTombstone, RawBlock, ReadOptions,
    Run, SeqNo, TableCursor, TableError, TableReader, Trailer,
};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// Names the file in the error of a format. A failure of the device may pass. But once the table is known to
/// be damaged, it counts as damage too, so that the program turns to its other copies.
pub(super) fn read_error(meta: &FileMeta, path: &Path, error: TableError) -> Error {
    match Error::table(path, error) {
        error if error.is_shortage() => error,
        Error::Io { source, .. } if meta.guard.is_damaged() => {
            Error::corruption(path, 0, format!("the device cannot read a part of it: {source}"))
        }
        error => error,
    }
}

/// An open table.
pub(crate) struct Table {
    meta: Arc<FileMeta>,
    path: PathBuf,
    reader: Arc<dyn TableReader>,
    fragments: OnceLock<Arc<Fragments>>,
    /// The first key after the bounds, if the file may contain keys beyond them.
    clip_end: Option<Vec<u8>>,
}

impl Table {
    /// Combines a format's reader with the MANIFEST's record of the file.
    pub(crate) fn new(meta: Arc<FileMeta>, path: PathBuf, reader: Arc<dyn TableReader>) -> Table {
        let clip_end = meta.clipped.then(|| meta.end());
        Table { meta, path, reader, fragments: OnceLock::new(), clip_end }
    }

    /// The MANIFEST's record of the file.
    pub(crate) fn meta(&self) -> &Arc<FileMeta> {
        &self.meta
    }

    /// The path of the file.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The properties stored in the file, without the MANIFEST's corrections.
    pub(crate) fn properties(&self) -> &Properties {
        self.reader.properties()
    }

    /// What a collector stored for this table, in the file or in the MANIFEST.
    pub(crate) fn collected(&self, name: &str) -> Option<&[u8]> {
        let beside =
            self.meta.kept_collected.iter().find(|(n, _)| n == name).map(|(_, bytes)| bytes.as_slice());
        beside.or_else(|| self.properties().collected(name))
    }

    /// Whether entries can be used as they are in the file. The MANIFEST may still add range tombstones.
    pub(crate) fn is_plain(&self) -> bool {
        self.meta.seqno_override.is_none() && self.clip_end.is_none()
    }

    /// Whether the entries of one key can.
    fn is_plain_at(&self, user_key: &[u8]) -> bool {
        self.meta.seqno_override.is_none() && self.meta.contains(user_key)
    }

    #[cold]
    fn fail(&self, error: TableError) -> Error {
        read_error(&self.meta, &self.path, error)
    }

    /// The newest entry of the key that the lookup's snapshot sees. The entry may be a delete. Range
    /// tombstones are not applied, and the filter is not checked; see [`may_contain`](Table::may_contain).
    ///
    /// # Errors
    /// `Corruption`, `Io` or `Unsupported`. The other methods that read the file fail in the same way.
    #[inline(always)]
    pub(crate) fn get(&self, key: &LookupKey<'_>, options: &ReadOptions) -> Result<Option<Found>> {
        if self.clip_end.is_some() && !self.meta.contains(key.user_key) {
            return Ok(None);
        }
        let Some(seqno) = self.meta.seqno_override else {
            return self.reader.get_unfiltered(key, options).map_err(|e| self.fail(e));
        };
        if seqno > key.snapshot {
            return Ok(None);
        }
        let any = LookupKey { snapshot: MAX_SEQNO, ..*key };
        let found = self.reader.get_unfiltered(&any, options).map_err(|e| self.fail(e))?;
        Ok(found.map(|f| Found { trailer: f.trailer.with_seqno(seqno), value: f.value }))
    }

    /// See [`TableReader::announce`]. `None` also if the MANIFEST corrects what the lookup would find.
    pub(crate) fn announce(&self, key: &LookupKey<'_>, options: &ReadOptions) -> Option<Announced> {
        if self.is_plain() || self.is_plain_at(key.user_key) {
            self.reader.announce(key, options)
        } else {
            None
        }
    }

    /// Like [`get`](Table::get), for a lookup that this table has announced.
    pub(crate) fn get_announced(
        &self,
        announced: Announced,
        key: &LookupKey<'_>,
        options: &ReadOptions,
    ) -> Result<Option<Found>> {
        self.reader.get_announced(announced, key, options).map_err(|e| self.fail(e))
    }

    /// See [`TableReader::prefetch`].
    #[inline]
    pub(crate) fn prefetch(&self, key: &LookupKey<'_>, options: &ReadOptions) {
        self.reader.prefetch(key, options);
    }

    /// Whether the table may hold a key with this hash, as far as its filter tells.
    #[inline]
    pub(crate) fn may_contain(&self, hash: u64) -> Result<bool> {
        self.reader.may_contain(hash).map_err(|e| self.fail(e))
    }

    /// The range tombstones, corrected and cut to the bounds. `None` if there are none.
    #[inline]
    pub(crate) fn fragments(&self) -> Result<Option<&Arc<Fragments>>> {
        if self.meta.range_tombstones == 0 { Ok(None) } else { self.read_fragments() }
    }

    /// The newest sequence number, at or below `snapshot`, of a range tombstone that covers the key.
    #[inline]
    pub(crate) fn covering_tombstone(&self, user_key: &[u8], snapshot: SeqNo) -> Result<Option<SeqNo>> {
        Ok(self.fragments()?.and_then(|fragments| fragments.covering(user_key, snapshot)))
    }

    fn read_fragments(&self) -> Result<Option<&Arc<Fragments>>> {
        if let Some(known) = self.fragments.get() {
            return Ok(Some(known));
        }
        let mut fragments = self.reader.range_tombstones().map_err(|e| self.fail(e))?;
        let meta = &self.meta;
        if meta.seqno_override.is_some() || !meta.kept_tombstones.is_empty() {
            let all = fragments.iter().chain(meta.kept_tombstones.iter().cloned());
            let counted = all.map(|t| RangeTombstone { seqno: meta.seqno_override.unwrap_or(t.seqno), ..t });
            fragments = Arc::new(Fragments::new(counted));
        }
        if let Some(end) = &self.clip_end {
            fragments = Arc::new(fragments.clip(Some(&meta.smallest), Some(end)));
        }
        Ok(Some(self.fragments.get_or_init(|| fragments)))
    }

    /// A cursor that returns all entries in batches. It has no position yet.
    pub(crate) fn runs(self: &Arc<Self>, options: &ReadOptions) -> TableRuns {
        TableRuns::new(Share::new(self.clone()), self.reader.clone().cursor(options))
    }

    /// Estimates how many bytes of the file lie before `user_key`.
    pub(crate) fn estimated_offset(&self, user_key: &[u8]) -> u64 {
        self.reader.estimated_offset(user_key)
    }

    /// See [`TableReader::split_points`].
    pub(crate) fn split_points(&self, parts: usize) -> Result<Vec<Vec<u8>>> {
        self.reader.split_points(parts).map_err(|e| self.fail(e))
    }

    /// See [`TableReader::raw_block_at`]. `None` also if the MANIFEST corrects an entry of the block.
    pub(crate) fn raw_block_at(&self, user_key: &[u8], trailer: Trailer) -> Result<Option<RawBlock>> {
        if !self.is_plain_at(user_key) {
            return Ok(None);
        }
        let block = self.reader.raw_block_at(user_key, trailer).map_err(|e| self.fail(e))?;
        Ok(block.filter(|block| self.is_plain_at(&block.last_key)))
    }

    /// Verifies the table as this reader has it, which says nothing about the file: the reader may have parts
    /// of it in memory, and outlasts its removal.
    pub(crate) fn verify_as_open(&self) -> Result<()> {
        self.reader.verify().map_err(|e| self.fail(e))
    }

    /// Translates a position for the format's cursor, which does not know the corrected bounds and sequence
    /// number.
    #[inline]
    fn seek_target<'a>(
        &'a self,
        user_key: &'a [u8],
        trailer: Trailer,
        scratch: &'a mut Vec<u8>,
    ) -> (&'a [u8], Trailer) {
        match (&self.clip_end, self.meta.seqno_override) {
            (Some(_), _) if user_key < self.meta.smallest.as_slice() => (&self.meta.smallest, Trailer::FIRST),
            (Some(end), _) if user_key >= end.as_slice() => (end, Trailer::FIRST),
            (_, None) => (user_key, trailer),
            // An ingested table holds one entry for each user key, so a position lies either before the entry
            // or after it.
            (_, Some(seqno)) if trailer.seqno() >= seqno => (user_key, Trailer::FIRST),
            (_, Some(_)) => {
                user_key.clone_into(scratch);
                scratch.push(0);
                (scratch, Trailer::FIRST)
            }
        }
    }

    /// The heap memory of the open table in bytes.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.reader.heap_bytes()
    }
}

/// Makes the cursors of a table for the threads of one stripe.
pub(super) struct Scanner {
    table: Share<Table>,
    maker: Option<CursorMaker>,
}

impl Scanner {
    pub(super) fn new(table: &Arc<Table>) -> Scanner {
        Scanner { table: Share::new(table.clone()), maker: table.reader.clone().cursor_maker() }
    }

    /// See [`Table::runs`].
    #[inline]
    pub(super) fn runs(&self, options: &ReadOptions) -> TableRuns {
        let inner = match &self.maker {
            Some(make) => make(options),
            None => self.table.reader.clone().cursor(options),
        };
        TableRuns::new(self.table.clone(), inner)
    }
}

/// A cursor that returns a table's entries in batches ([`Run`]), with the MANIFEST's corrections applied. The
/// methods are those of [`TableCursor`].
///
/// If the MANIFEST narrows the table's bounds or overrides its sequence numbers, each seek target is first
/// clamped to the bounds, and each batch is then trimmed to them. The format's cursor keeps the position of
/// the untrimmed batch, so stepping back from a trimmed end finds the last entry within the bounds.
pub(crate) struct TableRuns {
    inner: Box<dyn TableCursor>,
    plain: bool,
    table: Share<Table>,
    scratch: Vec<u8>,
}

impl TableRuns {
    #[inline]
    fn new(table: Share<Table>, inner: Box<dyn TableCursor>) -> TableRuns {
        TableRuns { inner, plain: table.is_plain(), table, scratch: Vec::new() }
    }

    /// The table.
    pub(crate) fn table(&self) -> &Table {
        &self.table
    }

    /// See [`TableCursor::allow_coded_values`].
    pub(crate) fn allow_coded_values(&mut self) {
        self.inner.allow_coded_values();
    }

    /// See [`TableCursor::announce`].
    pub(crate) fn announce(&mut self, user_key: &[u8], trailer: Trailer) {
        let (key, trailer) = self.table.seek_target(user_key, trailer, &mut self.scratch);
        self.inner.announce(key, trailer);
    }

    /// See [`Run::decode`].
    #[inline]
    pub(crate) fn decode(&self, run: &mut Run, i: usize) -> Result<()> {
        run.decode(i).map_err(|e| self.table.fail(e))
    }

    /// The first entries at or after `(user_key, trailer)`.
    pub(crate) fn seek(
        &mut self,
        user_key: &[u8],
        trailer: Trailer,
        run: &mut Run,
        want: usize,
    ) -> Result<()> {
        let (key, trailer) = self.table.seek_target(user_key, trailer, &mut self.scratch);
        let moved = self.inner.seek(key, trailer, run, want);
        self.correct(moved, run)
    }

    /// The last entries strictly before `(user_key, trailer)`.
    pub(crate) fn seek_before(
        &mut self,
        user_key: &[u8],
        trailer: Trailer,
        run: &mut Run,
        want: usize,
    ) -> Result<()> {
        let (key, trailer) = self.table.seek_target(user_key, trailer, &mut self.scratch);
        let moved = self.inner.seek_before(key, trailer, run, want);
        self.correct(moved, run)
    }

    /// The first entries.
    pub(crate) fn first(&mut self, run: &mut Run, want: usize) -> Result<()> {
        if self.table.clip_end.is_some() {
            return self.seek(&[], Trailer::FIRST, run, want);
        }
        let moved = self.inner.first(run, want);
        self.correct(moved, run)
    }

    /// The last entries.
    pub(crate) fn last(&mut self, run: &mut Run, want: usize) -> Result<()> {
        let moved = match &self.table.clip_end {
            Some(end) => self.inner.seek_before(end, Trailer::FIRST, run, want),
            None => self.inner.last(run, want),
        };
        self.correct(moved, run)
    }

    /// Moves forwards: fills `run` with up to `want` entries that sort just after the entries that were read
    /// last.
    pub(crate) fn next(&mut self, run: &mut Run, want: usize) -> Result<()> {
        let moved = self.inner.next(run, want);
        self.correct(moved, run)
    }

    /// Moves backwards: fills `run` with up to `want` entries that sort just before the entries that were
    /// read last.
    pub(crate) fn prev(&mut self, run: &mut Run, want: usize) -> Result<()> {
        let moved = self.inner.prev(run, want);
        self.correct(moved, run)
    }

    /// Ends a move of the format's cursor: names the file in an error, or corrects the batch.
    #[inline(always)]
    fn correct(&self, moved: Result<(), TableError>, run: &mut Run) -> Result<()> {
        if moved.is_ok() && !self.plain && !run.is_empty() {
            self.adjust(run);
        }
        moved.map_err(|e| self.table.fail(e))
    }

    fn adjust(&self, run: &mut Run) {
        if let Some(end) = &self.table.clip_end {
            let from = run.lower_bound(&self.table.meta.smallest, Trailer::FIRST);
            let to = run.lower_bound(end, Trailer::FIRST);
            if from > 0 || to < run.len() {
                run.keep(from, to.max(from));
            }
        }
        if let Some(seqno) = self.table.meta.seqno_override {
            run.override_seqno(seqno);
        }
    }
}
