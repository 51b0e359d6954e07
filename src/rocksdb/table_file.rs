//! [`TableFile`]: writes a table that a store ingests later. It has RocksDB's format, so RocksDB can ingest
//! it too.

use crate::batch::Write;
use crate::options::Options;
use crate::status::{Code, Result, Status};
use esker::env::{Env, LocalEnv};
use esker_format_rocksdb::{Purpose, RocksDbFormat, SEQNO_SHIFT};
use esker_table::{
    Fragments, Kind, RangeTombstone, TableError, TableFormat, TableWriter, Trailer, WriteOptions,
};
use std::fs::File;
use std::io::BufWriter;
use std::path::{Path, PathBuf};

/// Writes one file after the other.
#[derive(Default)]
pub struct TableFile {
    options: Options,
    open: Option<Open>,
    finished_bytes: u64,
}

struct Open {
    path: PathBuf,
    /// Keeps the file open until it is synced, so that the system remembers a failed write.
    _file: File,
    writer: Box<dyn TableWriter>,
    ranges: Vec<RangeTombstone>,
    last_key: Option<Vec<u8>>,
}

fn failure(path: &Path) -> impl Fn(TableError) -> Status {
    move |error| match error {
        TableError::Io(error) => Status::io(path, "write")(error),
        error => Code::InvalidArgument.with(format!("{}: {error}", path.display())),
    }
}

fn not_open() -> Status {
    Code::InvalidArgument.with("no table file is open; open one first")
}

impl TableFile {
    /// A writer for tables of a family with these options.
    pub fn new(options: &Options) -> TableFile {
        TableFile { options: options.clone(), ..TableFile::default() }
    }

    /// Begins a file, and replaces one of that name.
    pub fn open(&mut self, path: &Path) -> Result<()> {
        self.options.check()?;
        let file = File::create(path).map_err(Status::io(path, "create"))?;
        let out =
            Box::new(BufWriter::with_capacity(1 << 20, file.try_clone().map_err(Status::io(path, "open"))?));
        let options = WriteOptions::default()
            .with_compression(self.options.portable_compression())
            .with_filter_bits(self.options.filter_bits().unwrap_or(0));
        let writer =
            RocksDbFormat::writing_for(Purpose::Ingest).writer(out, &options).map_err(failure(path))?;
        self.open = Some(Open {
            path: LocalEnv.absolute(path).map_err(Status::io(path, "find"))?,
            _file: file,
            writer,
            ranges: Vec::new(),
            last_key: None,
        });
        Ok(())
    }

    /// Adds an operation. Keys must ascend. Range deletes may come in any order, and do not concern the
    /// file's own keys.
    pub fn add(&mut self, write: Write, key: &[u8], value: &[u8]) -> Result<()> {
        let open = self.open.as_mut().ok_or_else(not_open)?;
        let kind = match write {
            Write::Put => Kind::Put,
            Write::Merge => Kind::Merge,
            Write::Delete | Write::SingleDelete => Kind::Delete,
            Write::DeleteRange if key <= value => {
                let range = RangeTombstone { start: key.to_vec(), end: value.to_vec(), seqno: SEQNO_SHIFT };
                if key < value {
                    open.ranges.push(range);
                }
                return Ok(());
            }
            _ => return Err(Code::InvalidArgument.with("the end of a range delete comes before its start")),
        };
        if open.last_key.as_deref() >= Some(key) {
            return Err(Code::InvalidArgument.with(format!(
                "the key `{}` is not above the one before; sort the keys",
                key.escape_ascii()
            )));
        }
        open.writer.add(key, Trailer::new(SEQNO_SHIFT, kind), value).map_err(failure(&open.path))?;
        key.clone_into(open.last_key.get_or_insert_default());
        Ok(())
    }

    /// Completes the file, and syncs it. It must have an operation.
    pub fn finish(&mut self) -> Result<()> {
        if self.open.as_ref().is_some_and(|open| open.last_key.is_none() && open.ranges.is_empty()) {
            return Err(Code::InvalidArgument.with("a table file cannot be empty"));
        }
        let Open { path, _file, mut writer, ranges, .. } = self.open.take().ok_or_else(not_open)?;
        Fragments::new(ranges)
            .iter()
            .try_for_each(|range| writer.add_range_tombstone(&range))
            .map_err(failure(&path))?;
        self.finished_bytes = writer.finish(Vec::new()).map_err(failure(&path))?.file_size;
        LocalEnv.sync_file(&path).map_err(Status::io(&path, "sync"))
    }

    /// The size of the file so far, or that of the last one, in bytes.
    pub fn bytes(&self) -> u64 {
        self.open.as_ref().map_or(self.finished_bytes, |open| open.writer.estimated_size())
    }
}
