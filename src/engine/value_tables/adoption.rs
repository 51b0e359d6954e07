//! [`Adoption`]: a flush makes a segment of the log a value table, instead of copying its long values.
//!
//! The segment gets an index and a second name. The log keeps its own name as long as it needs the segment,
//! so feeds and backups know nothing of this. The memtables have whole values, so a flush that cannot adopt a
//! segment just copies them.

use crate::entry::ValuePlace;
use crate::error::{Error, Result};
use crate::fs::filename::FileName;
use crate::manifest::{AddedFile, FileMeta};
use crate::memtable::Memtable;
use crate::tables::{NewFiles, SegmentIndex};
use crate::wal::{Segment, ValueSegment};
use esker_table::{FormatId, SeqNo};
use std::sync::Arc;

/// The collected property of an adopted segment that holds entries which its index does not list.
pub(super) const UNLISTED: &str = "esker.unlisted";

/// A segment that a flush adopts.
pub(super) struct Adoption {
    segment: ValueSegment,
    file: Arc<Segment>,
    contents: Contents,
    /// Its number as a table.
    number: u64,
    index: SegmentIndex,
}

/// The entries of the memtables whose records are in one segment.
#[derive(Default)]
struct Contents {
    entries: u64,
    /// The bytes of the packed values that no newer entry of their memtable hides.
    live_bytes: u64,
    /// The smallest and the largest key.
    bounds: Option<(Vec<u8>, Vec<u8>)>,
}

impl Adoption {
    /// Adopts those of the ascending `segments` that are mostly live values of `memtables`.
    ///
    /// A segment must hold no other writes. Those would stay on the disk after their own keyspace has removed
    /// them.
    pub(super) fn begin(
        segments: Vec<ValueSegment>,
        memtables: &[Arc<Memtable>],
        files: &mut NewFiles<'_>,
    ) -> Result<Vec<Adoption>> {
        let (mut adoptions, all) = (Vec::new(), Contents::of(&segments, memtables));
        for (mut segment, contents) in segments.into_iter().zip(all) {
            let is_whole = contents.entries == segment.seqnos.end - segment.seqnos.start;
            if let Some(file) = segment.file.take()
                && is_whole
                && ValueSegment::is_dense(contents.live_bytes, file.len())
                && let Some(number) = files.link(FileName::Wal(segment.number))?
            {
                adoptions.push(Adoption { segment, file, contents, number, index: SegmentIndex::default() });
            }
        }
        Ok(adoptions)
    }

    /// Takes the value of a put, if it is in the segment. Puts must come in the order of a table.
    pub(super) fn take(&mut self, key: &[u8], seqno: SeqNo) -> Option<ValuePlace> {
        let value = self.segment.value(seqno)?;
        self.index.add(key, value);
        Some(ValuePlace { table: self.number, bytes: value.len })
    }

    /// Completes the table with these `collected` properties, and syncs it.
    pub(super) fn finish(
        self,
        mut collected: Vec<(String, Vec<u8>)>,
        files: &mut NewFiles<'_>,
    ) -> Result<()> {
        let Adoption { segment, file, contents, number, index } = self;
        let Some((smallest, largest)) = contents.bounds.filter(|_| index.entries() > 0) else {
            files.remove(number);
            return Ok(());
        };
        // Other entries count as dead, and lie within the table's bounds. So `compact` finds them, and
        // removes them from the disk.
        let has_others = index.entries() < contents.entries;
        let value_bytes = if has_others { file.len() } else { index.value_bytes() };
        collected.push(FileMeta::value_bytes_property(value_bytes));
        collected.extend(has_others.then(|| (UNLISTED.to_owned(), Vec::new())));
        let (bytes, properties) =
            index.encode(segment.number, collected).map_err(|e| Error::table(file.path(), e))?;
        file.end_with_index(&bytes)?;
        file.sync()?;
        files.renew_link(FileName::Wal(segment.number), number, file.len())?;
        let meta = files.record(number, FormatId::SEGMENT, file.len(), properties);
        files.done.push(AddedFile::value_table(Arc::new(FileMeta { smallest, largest, ..meta })));
        Ok(())
    }
}

impl Contents {
    fn of(segments: &[ValueSegment], memtables: &[Arc<Memtable>]) -> Vec<Contents> {
        let mut all: Vec<Contents> = segments.iter().map(|_| Contents::default()).collect();
        for memtable in memtables.iter().filter(|_| !segments.is_empty()) {
            let (mut cursor, mut previous) = (memtable.cursor(), None);
            let mut is_valid = cursor.first();
            while is_valid {
                let (key, seqno) = (cursor.key_slice(), cursor.trailer().seqno());
                let at = segments.partition_point(|segment| segment.seqnos.end <= seqno);
                if let Some(segment) = segments.get(at).filter(|segment| segment.seqnos.contains(&seqno)) {
                    let live = segment.value(seqno).filter(|_| previous.as_ref() != Some(&key));
                    all[at].add(&key, live.map_or(0, |value| value.len));
                }
                previous = Some(key);
                is_valid = cursor.next();
            }
        }
        all
    }

    fn add(&mut self, key: &[u8], live_bytes: u32) {
        self.entries += 1;
        self.live_bytes += u64::from(live_bytes);
        let (smallest, largest) = self.bounds.get_or_insert_with(|| (key.to_vec(), key.to_vec()));
        if key < &smallest[..] {
            key.clone_into(smallest);
        } else if key > &largest[..] {
            key.clone_into(largest);
        }
    }
}
