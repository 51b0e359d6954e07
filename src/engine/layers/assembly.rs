//! [`KeyspaceParts`]: what a store is assembled from if another engine has written its tables.
//!
//! Such a store is read-only, and only its MANIFEST is new. That is in memory, and says where each table
//! lies. Writes that are in no table become one in memory. A checkpoint makes an ordinary store of it all.

use crate::api::{Builder, Db, check_name};
use crate::batch::DEFAULT_KEYSPACE;
use crate::batch::WriteBatch;
use crate::encryption::Keys;
use crate::entry::Entry;
use crate::error::{Error, Result};
use crate::fs::filename::FileName;
use crate::fs::memory_env::{DIRECTORY, MemoryEnv};
use crate::fs::{DirLock, Env, LocalEnv};
use crate::manifest::{
    AddedFile, FIRST_MANIFEST, FileMeta, KeyspaceEdit, KeyspaceId, KeyspaceRecord, MAX_LEVELS, VersionEdit,
};
use crate::operator::MergeOperator;
use crate::options::KeyspaceOptions;
use crate::salvage;
use crate::sorted::sort_by_key;
use crate::store::{self, DEFAULT_KEYSPACE_NAME, Settings, recorded};
use crate::tools::table_writer::{Output, TABLE_BYTES};
use esker_table::key::MAX_SEQNO;
use esker_table::{FormatId, Fragments, Properties, SeqNo, Slice};
use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

/// A table for [`Builder::open_assembled`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TablePart {
    /// The file.
    pub path: PathBuf,
    /// Its format, which the builder must know.
    pub format: FormatId,
    /// Its length in bytes.
    pub size: u64,
    /// Its bounds, its sequence numbers and its counts. The sequence numbers begin with 1,
    /// and their range may be too wide. The counts may be estimates, but must be 0 only if they are exact.
    pub properties: Properties,
    /// Whether all entries have the highest sequence number of the properties, whatever the file says. It
    /// must have one entry for each key.
    pub has_one_seqno: bool,
    /// Whether the file may have entries or range tombstones beyond the bounds. They do not count.
    pub is_clipped: bool,
}

impl TablePart {
    /// A table that counts as a whole, and whose entries have their own sequence numbers.
    pub fn new(path: PathBuf, format: FormatId, size: u64, properties: Properties) -> TablePart {
        TablePart { path, format, size, properties, has_one_seqno: false, is_clipped: false }
    }
}

/// A keyspace for [`Builder::open_assembled`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct KeyspaceParts {
    /// Its name.
    pub name: String,
    /// Its runs, each with its level, newest first. The tables of a run do not overlap. An entry must have a
    /// higher sequence number than those of its key in later runs.
    pub runs: Vec<(usize, Vec<TablePart>)>,
    /// Its merge operator, unless the builder gives it one.
    pub merge_operator: Option<Arc<dyn MergeOperator>>,
    /// Its [id](crate::Keyspace::id), if that is above the id of the keyspace before it. Default 0.
    pub id: u32,
    /// The store numbers its writes from above this on, or from higher. Default 0.
    pub last_seqno: u64,
    writes: Arc<WriteBatch>,
}

impl KeyspaceParts {
    /// An empty keyspace.
    pub fn new(name: impl Into<String>) -> KeyspaceParts {
        KeyspaceParts {
            name: name.into(),
            runs: Vec::new(),
            merge_operator: None,
            id: 0,
            last_seqno: 0,
            writes: Arc::default(),
        }
    }

    /// Sets a key to a value. This and the other writes are newer than all tables, and apply in the order of
    /// their calls.
    ///
    /// # Errors
    /// `KeyTooLong`, `ValueTooLong`. So for the other writes.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.write(key, Entry::lasting(value))
    }

    /// Deletes a key.
    pub fn delete(&mut self, key: &[u8]) -> Result<()> {
        self.write(key, Entry::Delete)
    }

    /// Merges an operand into the value of a key.
    pub fn merge(&mut self, key: &[u8], operand: &[u8]) -> Result<()> {
        self.write(key, Entry::Operand { bytes: operand, oldest: None })
    }

    /// Deletes the keys from `start` (inclusive) to `end` (exclusive).
    pub fn delete_range(&mut self, start: &[u8], end: &[u8]) -> Result<()> {
        if start < end { self.write(start, Entry::RangeDelete { end }) } else { Ok(()) }
    }

    /// Removes all tables and writes.
    pub fn clear(&mut self) {
        (self.runs, self.writes) = Default::default();
    }

    fn write(&mut self, key: &[u8], entry: Entry<&[u8]>) -> Result<()> {
        Arc::make_mut(&mut self.writes).try_add(|batch| batch.add(DEFAULT_KEYSPACE, key, entry))
    }

    /// Returns the record of the keyspace, and adds its merge operator to `settings`.
    fn record(&self, settings: &mut Settings) -> Result<KeyspaceRecord> {
        check_name(&self.name)?;
        let create = |settings: &Settings| {
            recorded::create(settings, &settings.registry()?, &self.name, &KeyspaceOptions::new())
        };
        if let Some(operator) = &self.merge_operator
            && create(settings)?.1.merge_operator.is_none()
        {
            settings
                .keyspace_options
                .insert(self.name.clone(), KeyspaceOptions::new().merge_operator(operator.clone()));
        }
        Ok(create(settings)?.0)
    }

    /// Writes tables with the writes, which get the sequence numbers after `newest`.
    fn flush(
        &self,
        output: &Output<'_>,
        keyspace: (KeyspaceId, &KeyspaceRecord),
        newest: SeqNo,
    ) -> Result<Vec<FileMeta>> {
        let mut ops: Vec<_> = self.writes.ops_from(self.writes.start()).zip(newest + 1..).collect();
        let ranges = ops.iter().filter_map(|(op, seqno)| Some((op.key, op.range_end()?, *seqno)));
        let tombstones = Fragments::seen_by(ranges, &[MAX_SEQNO]);
        ops.retain(|(op, _)| op.range_end().is_none());
        ops.sort_unstable_by_key(|(op, seqno)| (op.key, Reverse(*seqno)));
        let mut entries = ops.iter().map(|(op, seqno)| salvage::Entry {
            key: op.key.to_vec(),
            trailer: op.trailer(*seqno),
            value: Slice::copy_from(op.value),
        });
        let tables = output.write_tables(keyspace, &mut || entries.next(), &tombstones, TABLE_BYTES)?;
        for &FileMeta { number, .. } in &tables {
            let path = FileName::Table(number).path(output.dir);
            output
                .env
                .rename(&FileName::TableTmp(number).path(output.dir), &path)
                .map_err(|error| Error::io(&path, "name", error))?;
        }
        Ok(tables)
    }

    fn edit(&self, output: &Output<'_>, id: KeyspaceId, record: KeyspaceRecord) -> Result<KeyspaceEdit> {
        let newest = self
            .runs
            .iter()
            .flat_map(|(_, tables)| tables)
            .map(|table| table.properties.max_seqno)
            .max()
            .unwrap_or(0);
        if newest > MAX_SEQNO / 2 {
            return Err(Error::invalid(
                "tables",
                format!("the sequence number {newest} leaves too few for further writes"),
            ));
        }
        let meta = |table: &TablePart| {
            let (number, properties) = (output.number(), &table.properties);
            FileMeta {
                own: false,
                outside: Some(Arc::from(&*table.path)),
                clipped: table.is_clipped,
                seqno_override: table.has_one_seqno.then_some(properties.max_seqno),
                ..FileMeta::written(
                    number,
                    table.format,
                    table.size,
                    properties.clone(),
                    output.env.now_millis(),
                    output.guard(number),
                )
            }
        };
        let mut runs: Vec<_> = self
            .runs
            .iter()
            .rev()
            .map(|(level, tables)| ((*level).min(MAX_LEVELS - 1), tables.iter().map(meta).collect()))
            .collect();
        runs.push((0, self.flush(output, (id, &record), newest)?));
        // A run of L0 has a file number as its id, because later flushes take theirs.
        let (mut added, mut runs_in) = (Vec::new(), [0; MAX_LEVELS]);
        for (level, tables) in runs {
            let run = if level == 0 { output.number() } else { runs_in[level] };
            runs_in[level] += 1;
            added.extend(tables.into_iter().map(|meta| AddedFile { level, run, meta: Arc::new(meta) }));
        }
        let flushed_seqno = Some((newest + self.writes.len() as u64).max(self.last_seqno.min(MAX_SEQNO / 2)));
        Ok(KeyspaceEdit { id, record: Some(record), added, flushed_seqno, ..KeyspaceEdit::default() })
    }
}

#[doc(hidden)]
impl Builder {
    /// Opens a read-only store whose tables lie elsewhere, and writes no file. The crate `esker-migrate` uses
    /// this for the directories of LevelDB and RocksDB. A [checkpoint](Db::checkpoint) of it links the tables
    /// into an ordinary store, whose compactions then rewrite them. The store releases `lock` when it is
    /// closed. It uses the local file system, whatever the builder's environment is. Neither it nor its
    /// checkpoints are encrypted, whatever the builder's key is.
    ///
    /// # Errors
    /// `Invalid` if a name or an option is not acceptable, or the tables of a run overlap. `Unsupported` for
    /// an unknown table format.
    ///
    /// ```
    /// let mut users = esker::layers::KeyspaceParts::new("users");
    /// users.put(b"1", b"ada")?;
    /// let db = esker::Db::builder().open_assembled(&[users], None)?;
    /// assert_eq!(db.keyspace("users")?.get("1")?.unwrap(), "ada");
    /// # Ok::<(), esker::Error>(())
    /// ```
    pub fn open_assembled(self, keyspaces: &[KeyspaceParts], lock: Option<Box<dyn DirLock>>) -> Result<Db> {
        self.open_assembled_in(Arc::new(LocalEnv), keyspaces, lock)
    }

    /// Like [`open_assembled`](Builder::open_assembled), with the tables and any checkpoints in `files`.
    ///
    /// # Errors
    /// Those of [`open_assembled`](Builder::open_assembled).
    pub fn open_assembled_in(
        mut self,
        files: Arc<dyn Env>,
        keyspaces: &[KeyspaceParts],
        lock: Option<Box<dyn DirLock>>,
    ) -> Result<Db> {
        let (env, dir): (Arc<dyn Env>, _) = (Arc::new(MemoryEnv::within(files)), Path::new(DIRECTORY));
        (self.settings.env, self.settings.read_only, self.settings.is_reader) = (env.clone(), true, false);
        self.settings.check()?;
        let output =
            Output { env: &*env, dir, keys: &Keys::NONE, next_file: AtomicU64::new(FIRST_MANIFEST + 1) };
        let (empty, mut all) = (KeyspaceParts::new(DEFAULT_KEYSPACE_NAME), Vec::from_iter(keyspaces));
        sort_by_key(&mut all, |parts| parts.name != DEFAULT_KEYSPACE_NAME);
        if all.first().is_none_or(|first| first.name != DEFAULT_KEYSPACE_NAME) {
            all.insert(0, &empty);
        }
        let mut state = VersionEdit::default();
        for parts in all {
            let id = state
                .next_keyspace
                .map_or(DEFAULT_KEYSPACE, |next| next.max(parts.id.min(KeyspaceId::MAX / 2)));
            state.next_keyspace = Some(id + 1);
            let edit = parts.edit(&output, id, parts.record(&mut self.settings)?)?;
            state.last_seqno = state.last_seqno.max(edit.flushed_seqno);
            state.keyspaces.push(edit);
        }
        state.next_file = Some(output.number());
        Db::open_by(self.settings, None, None, |settings| store::open_in_state(settings, dir, state, lock))
    }
}
