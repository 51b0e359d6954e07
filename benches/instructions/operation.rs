//! [`Operation`]: a measured operation. It has a name and a [`Stage`] on which it runs, and runs many times
//! per pass.

use crate::Result;
use crate::record::{Record, VALUE_LEN, record};
use crate::store::{self, Layout, RECORDS};
use esker::{Keyspace, Slice, Typed};
use std::fmt;
use std::hint::black_box;
use std::path::Path;
use tempfile::TempDir;

/// Records per pass. A scan reads all records.
const PER_PASS: u64 = 20_000;

/// The kind of operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// Looks up a key that is in a table.
    GetHit,
    /// Looks up a key that was never written.
    GetMiss,
    /// Writes a new key with buffered durability: to the memtable and the log.
    Put,
    /// Moves a cursor to a key and reads the entry.
    Seek,
    /// Moves a cursor to the next record, in a scan of all records.
    Next,
    /// Takes the next pair of a range over all records.
    Range,
    /// Makes a range from a key, takes [`SHORT`] pairs, and drops it.
    ShortRange,
}

/// The pairs of a short range.
const SHORT: usize = 8;

/// An operation on a keyspace. `Display` gives its name.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Operation {
    layout: Layout,
    action: Action,
    /// Whether the keys are pairs of numbers, instead of bytes.
    is_typed: bool,
}

/// Whether a pass is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pass {
    /// Not counted. What happens only once happens here.
    Warm,
    /// Counted.
    Counted,
}

impl Operation {
    /// All operations. Writes do not reach tables, so they are counted in one keyspace only.
    pub(crate) fn all() -> impl Iterator<Item = Operation> {
        let reads = [Action::GetHit, Action::GetMiss, Action::Seek, Action::Next];
        let of = |layout, is_typed| move |action| Operation { layout, action, is_typed };
        let reads = Layout::COMPACTED.into_iter().flat_map(move |layout| reads.map(of(layout, false)));
        let typed = [Action::Put, Action::GetHit, Action::Range].map(of(Layout::Default, true));
        let short = [Layout::Default, Layout::Runs].map(|layout| of(layout, false)(Action::ShortRange));
        let default = [Action::Put, Action::Range].map(of(Layout::Default, false));
        default.into_iter().chain(short).chain(reads).chain(typed)
    }

    /// Opens what the operation needs. `dir` has the store that is read.
    pub(crate) fn stage(self, dir: &Path) -> Result<Stage> {
        let (own, keyspace) = match self.action {
            Action::Put => store::empty().map(|(own, keyspace)| (Some(own), keyspace))?,
            _ => (None, store::open(dir, self.layout)?),
        };
        Ok(Stage { keyspace, action: self.action, is_typed: self.is_typed, _own: own })
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let action = match self.action {
            Action::GetHit => "get-hit",
            Action::GetMiss => "get-miss",
            Action::Put => "put",
            Action::Seek => "seek",
            Action::Next => "next",
            Action::Range => "range",
            Action::ShortRange => "short-range",
        };
        write!(f, "{}/{action}", if self.is_typed { "typed" } else { self.layout.name() })
    }
}

/// An open keyspace, and the operation on it.
pub(crate) struct Stage {
    // Must be dropped before its directory.
    keyspace: Keyspace,
    action: Action,
    is_typed: bool,
    _own: Option<TempDir>,
}

impl Stage {
    /// Creates the records of a pass beforehand, so that this is not counted. Both passes read the same
    /// records, and write different ones.
    pub(crate) fn prepare(&self, pass: Pass) -> Vec<Record> {
        let first = match (self.action, pass) {
            (Action::GetMiss, _) => RECORDS,
            (Action::Put, Pass::Counted) => PER_PASS,
            _ => 0,
        };
        (first..first + PER_PASS).map(record).collect()
    }

    /// Runs the operation with each record. Returns how often it ran.
    pub(crate) fn run(&self, records: &[Record]) -> Result<u64> {
        match self.action {
            _ if self.is_typed => self.run_typed(records),
            Action::Range => iterate(self.keyspace.range(..)),
            Action::ShortRange => self.short_ranges(records),
            Action::GetHit => self.get(records, records.len()),
            Action::GetMiss => self.get(records, 0),
            Action::Put => self.put(records),
            Action::Seek => self.seek(records),
            Action::Next => self.scan(),
        }
    }

    /// Does what a put, a get or a range does with bytes.
    fn run_typed(&self, records: &[Record]) -> Result<u64> {
        let keyspace = Typed::<(u64, u64), [u8]>::assume(self.keyspace.clone());
        if self.action == Action::Range {
            return iterate(keyspace.range(..));
        }
        let mut bytes = 0;
        for (key, value) in records {
            let key = u128::from_be_bytes(*key);
            let key = black_box(((key >> 64) as u64, key as u64));
            bytes += match self.action {
                Action::Put => keyspace.put(key, value).map(|()| value.len())?,
                _ => keyspace.get(key)?.map_or(0, |value| black_box(&value).len()),
            };
        }
        check(bytes, records.len()).map(|()| records.len() as u64)
    }

    /// Looks up every key. `expected` of them must exist.
    fn get(&self, records: &[Record], expected: usize) -> Result<u64> {
        let mut bytes = 0;
        for (key, _) in records {
            bytes += self.keyspace.get(key)?.map_or(0, |value| black_box(&value).len());
        }
        check(bytes, expected)?;
        Ok(records.len() as u64)
    }

    /// Writes every record.
    fn put(&self, records: &[Record]) -> Result<u64> {
        for (key, value) in records {
            self.keyspace.put(key, value)?;
        }
        Ok(records.len() as u64)
    }

    /// Moves a cursor to every key.
    fn seek(&self, records: &[Record]) -> Result<u64> {
        let mut cursor = self.keyspace.cursor()?;
        let mut bytes = 0;
        for (key, _) in records {
            if cursor.seek(key)? && cursor.key() == key {
                bytes += black_box(cursor.value()).len();
            }
        }
        check(bytes, records.len())?;
        Ok(records.len() as u64)
    }

    /// Reads a short range from every key.
    fn short_ranges(&self, records: &[Record]) -> Result<u64> {
        let (mut pairs, mut bytes) = (0, 0);
        for (key, _) in records {
            for pair in self.keyspace.range(key..).take(SHORT) {
                pairs += 1;
                bytes += black_box(&pair?).1.len();
            }
        }
        // The ranges from the last keys lack some pairs.
        check(bytes, pairs.max(SHORT * (records.len() - SHORT)))?;
        Ok(records.len() as u64)
    }

    /// Moves a cursor over the whole keyspace.
    fn scan(&self) -> Result<u64> {
        let mut cursor = self.keyspace.cursor()?;
        let (mut records, mut bytes) = (0, 0);
        let mut valid = cursor.seek_first()?;
        while valid {
            records += 1;
            black_box(cursor.key());
            bytes += black_box(cursor.value()).len();
            valid = cursor.next()?;
        }
        check(bytes, RECORDS as usize)?;
        Ok(records)
    }
}

/// Takes all pairs of a range over the whole keyspace.
fn iterate<K>(pairs: impl Iterator<Item = esker::Result<(K, Slice)>>) -> Result<u64> {
    let mut bytes = 0;
    for pair in pairs {
        bytes += black_box(&pair?).1.len();
    }
    check(bytes, RECORDS as usize).map(|()| RECORDS)
}

/// Fails unless `bytes` is the total length of this many values. Otherwise the wrong thing was counted.
fn check(bytes: usize, records: usize) -> Result<()> {
    if bytes == records * VALUE_LEN {
        Ok(())
    } else {
        Err(format!("found {bytes} bytes of values instead of those of {records} records").into())
    }
}
