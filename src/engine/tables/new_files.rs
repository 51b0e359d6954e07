//! [`NewFiles`]: the files of the tables that a job writes.
//!
//! Each table is written under its temporary name and synced. A flush leaves the syncs of its first tables to
//! the caller. Nothing here renames a table: that happens after the MANIFEST lists it. A job that fails or is
//! stopped removes what it wrote.

use super::bundler::Bundler;
use crate::encryption::{FinishedFile, TableOutput};
use crate::error::{Error, Result};
use crate::fork::Origin;
use crate::fs::filename::FileName;
use crate::fs::{Env, again_if_interrupted};
use crate::manifest::{AddedFile, FileMeta, VersionSet};
use crate::sync::std_lock;
use esker_table::{FormatId, Properties, TableFormat, TableWriter, Trailer, WriteOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

/// The size of a table's write buffer.
const PIECE: usize = 512 << 10;

/// Linux can keep an aligned write of this size in one huge page, if the file system has large folios. Reads
/// through a map then miss the TLB far less often.
const HUGE_PIECE: usize = 2 << 20;

/// A table goes to the device in steps of this size. Otherwise its sync would fill the device's queue, and
/// the log and readers would wait.
const WRITEBACK: u64 = 2 << 20;

/// The most tables whose syncs are left to the caller. Their files stay open until then.
const MAX_UNSYNCED: usize = 8;

/// The files that a job has created. Dropping this removes them, unless they were [handed
/// over](NewFiles::hand_over).
pub(crate) struct NewFiles<'a> {
    env: &'a Arc<dyn Env>,
    dir: &'a Path,
    /// Allocates file numbers and file guards.
    set: &'a VersionSet,
    /// The time at which the tables count as written.
    now_millis: u64,
    origin: Origin,
    /// Whether there is memory for larger buffers, and the tables will be read through maps.
    pub(crate) wants_huge_pages: bool,
    /// The finished tables.
    pub(crate) done: Vec<AddedFile>,
    /// The numbers of files that exist under temporary names.
    written: Vec<u64>,
    /// The bytes that have gone to all files.
    bytes: Arc<AtomicU64>,
    /// Gives a file its temporary name.
    pub(crate) name: fn(u64) -> FileName,
    /// Set if the caller syncs the first tables.
    pub(crate) unsynced: Option<Vec<UnsyncedTable>>,
    /// Set if the caller puts the tables of the levels into bundles.
    pub(crate) bundler: Option<&'a Bundler>,
}

/// A table that is being written.
pub(crate) struct NewTable<'a> {
    pub(crate) number: u64,
    pub(crate) path: PathBuf,
    format: FormatId,
    file: BufferedFile,
    pub(crate) writer: Box<dyn TableWriter + 'a>,
}

impl NewTable<'_> {
    #[inline]
    pub(crate) fn add(&mut self, user_key: &[u8], trailer: Trailer, stored: &[u8]) -> Result<()> {
        self.writer.add(user_key, trailer, stored).map_err(|e| Error::table(&self.path, e))
    }
}

/// A complete table that may not be on the device yet.
pub(crate) struct UnsyncedTable {
    path: PathBuf,
    file: BufferedFile,
}

impl UnsyncedTable {
    /// Makes the table durable, except for its name.
    pub(crate) fn sync(&self) -> Result<()> {
        std_lock(&self.file.0).output.file.sync().map_err(|e| Error::io(&self.path, "sync", e))
    }
}

impl<'a> NewFiles<'a> {
    pub(crate) fn new(
        env: &'a Arc<dyn Env>,
        dir: &'a Path,
        set: &'a VersionSet,
        now_millis: u64,
        origin: Origin,
    ) -> NewFiles<'a> {
        NewFiles {
            env,
            dir,
            set,
            now_millis,
            origin,
            wants_huge_pages: false,
            done: Vec::new(),
            written: Vec::new(),
            bytes: Arc::default(),
            name: FileName::TableTmp,
            unsynced: None,
            bundler: None,
        }
    }

    /// Begins a table in a file of its own.
    pub(crate) fn create(
        &mut self,
        format: &dyn TableFormat,
        options: &WriteOptions,
    ) -> Result<NewTable<'a>> {
        self.create_in(None, format, options)
    }

    /// Begins a table for a level, which may go into a bundle.
    pub(crate) fn create_for_level(
        &mut self,
        format: &dyn TableFormat,
        options: &WriteOptions,
    ) -> Result<NewTable<'a>> {
        self.create_in(self.bundler, format, options)
    }

    fn create_in(
        &mut self,
        bundler: Option<&Bundler>,
        format: &dyn TableFormat,
        options: &WriteOptions,
    ) -> Result<NewTable<'a>> {
        let number = self.set.new_file_number();
        let path = (self.name)(number).path(self.dir);
        let create = || bundler.map_or_else(|| self.env.create(&path), |bundler| Ok(bundler.create(number)));
        let output = TableOutput::new(&self.set.keys, create).map_err(|e| Error::io(&path, "create", e))?;
        if bundler.is_none() {
            self.written.push(number);
        }
        let file = BufferedFile(Arc::new(Mutex::new(Buffer {
            output,
            bytes: Vec::new(),
            piece: if self.wants_huge_pages { HUGE_PIECE } else { PIECE },
            len: 0,
            written_back: 0,
            of_job: self.bytes.clone(),
        })));
        let writer = format.writer(Box::new(file.clone()), options).map_err(|e| Error::table(&path, e))?;
        Ok(NewTable { number, path, format: format.id(), file, writer })
    }

    /// Completes a table with these `collected` properties. `amend` gets its properties. Returns its record.
    pub(crate) fn finish(
        &mut self,
        table: NewTable<'_>,
        collected: Vec<(String, Vec<u8>)>,
        amend: impl FnOnce(&mut Properties),
    ) -> Result<FileMeta> {
        let NewTable { number, path, format, file, writer } = table;
        let mut summary = writer.finish(collected).map_err(|e| Error::table(&path, e))?;
        let (len, finished) = file.finish().map_err(|e| Error::io(&path, "write", e))?;
        if len != summary.file_size {
            return Err(Error::corruption(
                &path,
                len,
                format!("the format {format} lost count of the table's bytes"),
            ));
        }
        let table = UnsyncedTable { path, file };
        match &mut self.unsynced {
            _ if self.bundler.is_some() && !self.written.contains(&number) => {}
            Some(unsynced) if unsynced.len() < MAX_UNSYNCED => unsynced.push(table),
            _ => table.sync()?,
        }
        amend(&mut summary.properties);
        let guard = self.set.guard(number);
        let meta =
            FileMeta::written(number, format, finished.len, summary.properties, self.now_millis, guard);
        Ok(FileMeta { key_source: finished.key_source, checksum: Some(finished.checksum), ..meta })
    }

    /// Removes a file of the job. If that fails, the next opening removes it.
    fn remove(&self, number: u64) {
        let _ = self.env.remove_file(&(self.name)(number).path(self.dir));
    }

    pub(crate) fn bytes_written(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Takes over the files of another subcompaction of the same job.
    pub(crate) fn append(&mut self, mut other: NewFiles<'_>) {
        self.done.append(&mut other.done);
        self.written.append(&mut other.written);
    }

    /// Like [`hand_over`](NewFiles::hand_over), but makes the names durable first. Also returns the size of
    /// all tables.
    pub(crate) fn hand_over_durably(&mut self) -> Result<(Vec<AddedFile>, u64)> {
        if !self.written.is_empty() {
            self.env.sync_dir(self.dir).map_err(|e| Error::io(self.dir, "sync", e))?;
        }
        let bytes = self.done.iter().map(|table| table.meta.size).sum();
        Ok((self.hand_over(), bytes))
    }

    /// Returns the finished tables. From now on the caller must remove them if they are not needed.
    pub(crate) fn hand_over(&mut self) -> Vec<AddedFile> {
        self.written.clear();
        std::mem::take(&mut self.done)
    }
}

impl Drop for NewFiles<'_> {
    fn drop(&mut self) {
        if self.origin.is_inherited() {
            return;
        }
        self.written.iter().for_each(|&number| self.remove(number));
    }
}

/// A file that is written through a buffer. The table's writer has a clone.
#[derive(Clone)]
struct BufferedFile(Arc<Mutex<Buffer>>);

struct Buffer {
    output: TableOutput,
    bytes: Vec<u8>,
    /// All writes but the last have this length, a power of two.
    piece: usize,
    /// The length of the table, including `bytes`.
    len: u64,
    /// The system was asked to write the file up to here.
    written_back: u64,
    /// The lengths of all files of the job.
    of_job: Arc<AtomicU64>,
}

impl Buffer {
    fn add(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let held = self.bytes.len();
            let (front, rest) = bytes.split_at(bytes.len().min(self.piece - held));
            if front.len() == self.piece {
                self.output.append(front)?;
            } else {
                // Mere doubling could pass the size of a piece.
                self.bytes.reserve_exact((held + front.len()).next_power_of_two() - held);
                self.bytes.extend_from_slice(front);
            }
            self.len += front.len() as u64;
            if held + front.len() == self.piece {
                self.write_out()?;
            }
            bytes = rest;
        }
        Ok(())
    }

    fn write_out(&mut self) -> io::Result<()> {
        if !self.bytes.is_empty() {
            self.output.append(&self.bytes)?;
            self.bytes.clear();
        }
        let whole = self.len - self.len % WRITEBACK;
        if whole > self.written_back {
            again_if_interrupted(|| {
                self.output.file.start_writeback(self.written_back, whole - self.written_back)
            })?;
            self.written_back = whole;
        }
        Ok(())
    }
}

impl BufferedFile {
    /// Writes the buffered bytes and frees the buffer. Returns the length of the table, and its file.
    fn finish(&self) -> io::Result<(u64, FinishedFile)> {
        let mut buffer = std_lock(&self.0);
        buffer.write_out()?;
        buffer.bytes = Vec::new();
        let len = buffer.len;
        Ok((len, buffer.output.finish(len)?))
    }
}

impl Write for BufferedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut buffer = std_lock(&self.0);
        buffer.add(bytes)?;
        buffer.of_job.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
