//! [`FileMeta`]: the MANIFEST's record of a table. [`Bundle`]: a file of many tables. [`Reclaim`]: collects
//! the numbers of files that nobody needs any more.

use super::pointers::Pointers;
use crate::encryption::{KeyId, KeySource, PLAIN};
use crate::expiry::ExpiryTally;
use crate::fs::filename::FileName;
use esker_table::codec::varint::Reader;
use esker_table::key::compare_bytes;
use esker_table::{FormatId, Properties, RangeTombstone, SeqNo};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

/// A table as the MANIFEST records it.
#[derive(Clone, Debug)]
pub(crate) struct FileMeta {
    /// The number in the name of its file, unless it is `bundled`.
    pub(crate) number: u64,
    /// The table format of the file.
    pub(crate) format: FormatId,
    /// The length of the file in bytes.
    pub(crate) size: u64,
    /// The smallest user key or the smallest start of a range tombstone, whichever is smaller.
    pub(crate) smallest: Vec<u8>,
    /// The largest user key or the largest end of a range tombstone, whichever is larger.
    pub(crate) largest: Vec<u8>,
    /// Whether `largest` itself is excluded.
    pub(crate) largest_exclusive: bool,
    /// Whether the file may hold entries outside of these bounds. Readers must skip them.
    pub(crate) clipped: bool,
    /// The smallest sequence number in the table. If there is an override, this is its value.
    pub(crate) min_seqno: SeqNo,
    /// The largest sequence number in the table. If there is an override, this is its value.
    pub(crate) max_seqno: SeqNo,
    /// The sequence number that applies to all entries instead of those in the file. Set for ingested tables.
    pub(crate) seqno_override: Option<SeqNo>,
    /// The number of entries, including deletes.
    pub(crate) entries: u64,
    /// The number of deletes.
    pub(crate) deletes: u64,
    /// The number of range tombstones, in the file or in `kept_tombstones`.
    pub(crate) range_tombstones: u64,
    /// When the table was written, in milliseconds since 1970. Moving the table does not change it.
    pub(crate) created_millis: u64,
    /// When half of what expires in the table will have done so; see [`ExpiryTally`]. `None` if no entry has
    /// an expiry.
    pub(crate) half_expired_at: Option<u64>,
    /// The value tables that this table points into.
    pub(crate) pointers: Pointers,
    /// Set for a value table: the sum of the bytes that the pointers to its values name.
    pub(crate) value_bytes: Option<u64>,
    /// Whether the engine itself wrote the file. Only such files are mapped.
    pub(crate) own: bool,
    /// Set if the file is encrypted. `size` then includes what that adds.
    pub(crate) key_source: Option<KeySource>,
    /// The [checksum](esker_table::codec::checksum::TableChecksum) of all bytes that the format has written.
    /// Linked tables and adopted segments have none, nor have the tables of releases before 0.1.5.
    pub(crate) checksum: Option<u64>,
    /// The path of a file that is not in the store's directory. Only assembled stores have such tables. Not
    /// recorded.
    pub(crate) outside: Option<Arc<Path>>,
    /// Set if the table has no file of its own. What the other fields say of its file then holds for its part
    /// of the bundle.
    pub(crate) bundled: Option<Bundled>,
    /// Range tombstones that the table format could not store.
    pub(crate) kept_tombstones: Vec<RangeTombstone>,
    /// Collected properties (name and bytes) that the table format could not store.
    pub(crate) kept_collected: Vec<(String, Vec<u8>)>,
    /// Adds the file's number to [`Reclaim`] when the file is obsolete and unreferenced. A file that moves
    /// between levels keeps its guard.
    pub(crate) guard: Arc<FileGuard>,
}

/// A file that holds small tables of many keyspaces, so that they need no file and no sync each. It is named
/// like a table, and is obsolete once all of its tables are.
#[derive(Debug)]
pub(crate) struct Bundle {
    pub(crate) number: u64,
    /// The length of the file in bytes.
    pub(crate) len: u64,
    /// When it was written, in milliseconds since 1970.
    pub(crate) created_millis: u64,
    pub(crate) guard: Arc<FileGuard>,
}

impl Bundle {
    /// So many bytes come before each table, and after the last.
    pub(crate) const HEADER_LEN: u64 = 32;
}

/// Where a table lies in a bundle.
#[derive(Clone, Debug)]
pub(crate) struct Bundled {
    pub(crate) bundle: Arc<Bundle>,
    pub(crate) offset: u64,
}

/// What messages call a table in the bundle at `path`. Their offsets count from the start of the table.
pub(crate) fn name_in_bundle(path: &Path, table: u64) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!("#{table}"));
    name.into()
}

/// The name of the table property that lets a repair restore [`FileMeta::value_bytes`].
const VALUE_BYTES: &str = "esker.values";

impl FileMeta {
    /// The property for the writer of a value table whose values take so many bytes.
    pub(crate) fn value_bytes_property(value_bytes: u64) -> (String, Vec<u8>) {
        (VALUE_BYTES.to_owned(), value_bytes.to_le_bytes().to_vec())
    }

    /// The bytes of the values, if these are the properties of a value table.
    pub(crate) fn value_bytes_in(properties: &Properties) -> Option<u64> {
        Reader::new(properties.collected(VALUE_BYTES)?).u64()
    }

    /// Creates the record for a table that the engine wrote, from the table's properties.
    pub(crate) fn written(
        number: u64,
        format: FormatId,
        size: u64,
        properties: Properties,
        created_millis: u64,
        guard: Arc<FileGuard>,
    ) -> FileMeta {
        FileMeta {
            number,
            format,
            size,
            half_expired_at: ExpiryTally::stored_in(&properties),
            pointers: Pointers::stored_in(&properties),
            value_bytes: FileMeta::value_bytes_in(&properties),
            smallest: properties.smallest,
            largest: properties.largest,
            largest_exclusive: properties.largest_exclusive,
            clipped: false,
            min_seqno: properties.min_seqno,
            max_seqno: properties.max_seqno,
            seqno_override: None,
            entries: properties.entries,
            deletes: properties.deletes,
            range_tombstones: properties.range_tombstones,
            created_millis,
            own: true,
            key_source: None,
            checksum: None,
            outside: None,
            bundled: None,
            kept_tombstones: Vec::new(),
            kept_collected: Vec::new(),
            guard,
        }
    }

    pub(crate) fn bundle(&self) -> Option<&Arc<Bundle>> {
        self.bundled.as_ref().map(|bundled| &bundled.bundle)
    }

    /// The number of the file that holds the table.
    pub(crate) fn file_number(&self) -> u64 {
        self.bundle().map_or(self.number, |bundle| bundle.number)
    }

    /// What messages call the table: its path, unless it is [in a bundle](name_in_bundle).
    pub(crate) fn name_in(&self, dir: &Path) -> PathBuf {
        let path = FileName::Table(self.file_number()).path(dir);
        if self.bundled.is_some() { name_in_bundle(&path, self.number) } else { path }
    }

    /// The data key of the file.
    pub(crate) fn key(&self) -> KeyId {
        self.key_source.as_ref().map_or(PLAIN, |key_source| key_source.key)
    }

    pub(crate) fn is_value_table(&self) -> bool {
        self.value_bytes.is_some()
    }

    /// The bytes of the table and of the values that it points to.
    pub(crate) fn size_with_values(&self) -> u64 {
        self.size.saturating_add(self.pointers.bytes())
    }

    /// Whether nearly all of the table's data is in value tables.
    pub(crate) fn points_to_most(&self) -> bool {
        self.pointers.bytes() / 16 > self.size
    }

    /// Whether the file's bounds contain `user_key`.
    pub(crate) fn contains(&self, user_key: &[u8]) -> bool {
        self.smallest.as_slice() <= user_key && !self.ends_before(user_key)
    }

    /// The smallest key after everything in the table.
    pub(crate) fn end(&self) -> Vec<u8> {
        [&self.largest[..], if self.largest_exclusive { &[] } else { &[0] }].concat()
    }

    /// The table without the keys before `start`. `None` if it has no others.
    pub(crate) fn clipped_at(self: &Arc<Self>, start: &[u8]) -> Option<Arc<FileMeta>> {
        if self.ends_before(start) {
            None
        } else if *self.smallest >= *start {
            Some(self.clone())
        } else {
            let mut meta = FileMeta { smallest: start.to_vec(), clipped: true, ..FileMeta::clone(self) };
            meta.kept_tombstones.retain(|tombstone| *tombstone.end > *start);
            for tombstone in meta.kept_tombstones.iter_mut().filter(|tombstone| *tombstone.start < *start) {
                tombstone.start = start.to_vec();
            }
            Some(Arc::new(meta))
        }
    }

    /// Orders tables by their [ends](FileMeta::end), without a copy.
    pub(crate) fn reach(&self) -> (&[u8], bool) {
        (&self.largest, !self.largest_exclusive)
    }

    /// Whether the whole file lies before `user_key`.
    #[inline]
    pub(crate) fn ends_before(&self, user_key: &[u8]) -> bool {
        let order = compare_bytes(&self.largest, user_key);
        if self.largest_exclusive { order.is_le() } else { order.is_lt() }
    }

    /// Whether the file's bounds overlap the range from `start` (inclusive) to `end` (exclusive). `None`
    /// means unbounded.
    pub(crate) fn overlaps(&self, start: Option<&[u8]>, end: Option<&[u8]>) -> bool {
        start.is_none_or(|s| !self.ends_before(s))
            && end.is_none_or(|e| compare_bytes(&self.smallest, e).is_lt())
    }
}

/// The numbers of files that can be removed from disk.
#[derive(Debug, Default)]
pub(crate) struct Reclaim {
    numbers: Mutex<Vec<u64>>,
    /// The bundles that were read from the MANIFEST.
    bundles: Mutex<BTreeMap<u64, Weak<Bundle>>>,
}

impl Reclaim {
    /// The bundle that the record of a table describes. All of its tables get the same one, with one guard.
    pub(super) fn bundle(self: &Arc<Self>, number: u64, len: u64, created_millis: u64) -> Arc<Bundle> {
        let bundles = &mut *crate::sync::std_lock(&self.bundles);
        let new =
            || Arc::new(Bundle { number, len, created_millis, guard: FileGuard::new(number, self.clone()) });
        let bundle = bundles.get(&number).and_then(Weak::upgrade).unwrap_or_else(new);
        bundles.insert(number, Arc::downgrade(&bundle));
        bundle
    }

    /// Removes and returns all file numbers.
    pub(crate) fn take(&self) -> Vec<u64> {
        let _forks = crate::fork::hold_off();
        std::mem::take(&mut *crate::sync::std_lock(&self.numbers))
    }
}

/// All [`FileMeta`]s of a file share its guard. When the last of them is dropped and the file is obsolete,
/// the guard adds the file's number to [`Reclaim`].
///
/// A reader that pins a version holds the `FileMeta`s of its tables, and so the files stay. The drop does no
/// I/O: background work takes the numbers and removes the files.
#[derive(Debug)]
pub(crate) struct FileGuard {
    number: u64,
    obsolete: AtomicBool,
    damaged: AtomicBool,
    reclaim: Arc<Reclaim>,
}

impl FileGuard {
    pub(crate) fn new(number: u64, reclaim: Arc<Reclaim>) -> Arc<FileGuard> {
        Arc::new(FileGuard {
            number,
            obsolete: AtomicBool::new(false),
            damaged: AtomicBool::new(false),
            reclaim,
        })
    }

    /// Notes that scrubbing or a compaction has found the file damaged.
    pub(crate) fn mark_damaged(&self) {
        self.damaged.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.damaged.load(Ordering::Relaxed)
    }

    pub(crate) fn is_obsolete(&self) -> bool {
        self.obsolete.load(Ordering::Acquire)
    }

    /// Marks the file as obsolete: no new version names it.
    pub(crate) fn mark_obsolete(&self) {
        self.obsolete.store(true, Ordering::Release);
    }
}

impl Drop for FileGuard {
    fn drop(&mut self) {
        if self.obsolete.load(Ordering::Acquire) {
            let _forks = crate::fork::hold_off();
            crate::sync::std_lock(&self.reclaim.numbers).push(self.number);
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A table of ten puts between two keys. Their sequence numbers begin at a hundred times the table's
    /// number.
    pub(in crate::manifest) fn table(number: u64, smallest: &str, largest: &str) -> FileMeta {
        guarded(number, smallest, largest, &Arc::default())
    }

    pub(in crate::manifest) fn guarded(
        number: u64,
        smallest: &str,
        largest: &str,
        reclaim: &Arc<Reclaim>,
    ) -> FileMeta {
        FileMeta {
            number,
            format: FormatId::BLOCK,
            size: 1000 + number,
            smallest: smallest.into(),
            largest: largest.into(),
            largest_exclusive: false,
            clipped: false,
            min_seqno: number * 100,
            max_seqno: number * 100 + 9,
            seqno_override: None,
            entries: 10,
            deletes: 0,
            range_tombstones: 0,
            created_millis: 1_700_000_000_000,
            half_expired_at: None,
            pointers: Pointers::default(),
            value_bytes: None,
            own: true,
            key_source: None,
            checksum: None,
            outside: None,
            bundled: None,
            kept_tombstones: Vec::new(),
            kept_collected: Vec::new(),
            guard: FileGuard::new(number, Arc::clone(reclaim)),
        }
    }

    #[test]
    fn a_file_is_reclaimed_when_it_is_obsolete_and_its_last_record_goes() {
        let reclaim = Arc::default();
        let kept = guarded(1, "a", "b", &reclaim);
        let gone = Arc::new(guarded(2, "a", "b", &reclaim));
        let reader = Arc::clone(&gone);
        drop(kept);
        gone.guard.mark_obsolete();
        drop(gone);
        assert_eq!(reclaim.take(), [0u64; 0]);
        drop(reader);
        assert_eq!(reclaim.take(), [2]);
        assert_eq!(reclaim.take(), [0u64; 0]);
    }
}
