//! [`Export`]: writes a store that LevelDB or RocksDB opens. Each keyspace becomes one run in the last level.

use crate::directory::escape;
use crate::disk::{Appender, Disk};
use crate::engine::Engine;
use crate::failure::{in_file, io};
use crate::files::{Edit, TableRecord, frame};
use crate::import::STEP;
use crate::logs;
use crate::program::{LEVELS, Program};
use crate::staging::Staging;
use crate::unapplied::Unapplied;
use esker::env::Env;
use esker::options::Compression;
use esker::{Cursor, DEFAULT_KEYSPACE_NAME, Db, Error, Keyspace, ReadOptions, Readable, Result};
use esker_format_leveldb::LevelDbFormat;
use esker_format_rocksdb::{BYTEWISE, Purpose, RocksDbFormat, SEQNO_SHIFT};
use esker_table::{Kind, TableFormat, Trailer, WriteOptions};
use std::collections::BTreeMap;
use std::io::BufWriter;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The size at which a table ends.
const TABLE_BYTES: u64 = 32 << 20;

/// Generous estimates of what a table adds to its pairs: bytes for each pair, and one part in so many for the
/// index.
const PAIR_OVERHEAD: u64 = 16;
const INDEX_SHARE: u64 = 16;

/// The sequence number of the oldest entry of each key.
const SEQNO: u64 = 1;

/// The numbers of the MANIFEST, of the empty log that some programs need, and of OPTIONS. Tables have the
/// next ones.
const MANIFEST: u64 = 1;
const LOG: u64 = 2;
const OPTIONS: u64 = 3;

/// Keyspaces at one moment, and the engine to write them for.
#[derive(Debug)]
pub struct Export {
    engine: Engine,
    compression: Compression,
    levels: Option<u8>,
    disk: Disk,
    program: Program,
    keyspaces: Vec<(Keyspace, ReadOptions)>,
    /// The directories of the stores that are read.
    sources: Vec<PathBuf>,
    /// The operators that stand in, by the names of their keyspaces.
    unapplied: BTreeMap<String, Arc<Unapplied>>,
    /// The highest sequence number of the stores that are read.
    last_seqno: u64,
}

/// What an export has written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExportReport {
    /// The names of the keyspaces.
    pub keyspaces: Vec<String>,
    /// The number of pairs.
    pub pairs: u64,
    /// The number of tables.
    pub tables: u64,
}

/// Writes all keyspaces of `db` as a new store of another engine in `to`. [`Export`] has more options.
///
/// # Errors
/// `Invalid` with the [losses](Export::losses), if there would be any. Those of [`Export::write`].
pub fn export(db: &Db, engine: Engine, to: impl AsRef<Path>) -> Result<ExportReport> {
    let mut export = Export::new(engine);
    export.add(db, &db.keyspaces())?;
    match export.losses()? {
        losses if losses.is_empty() => export.write(to, &mut |_, _| ()),
        losses => Err(Error::Invalid {
            option: "export",
            what: format!("{}; `Export::write` accepts that", losses.join("; ")),
        }),
    }
}

impl Export {
    /// An export without keyspaces.
    pub fn new(engine: Engine) -> Export {
        Export {
            engine,
            compression: Compression::None,
            levels: None,
            disk: Disk::LOCAL,
            program: Program::default(),
            keyspaces: Vec::new(),
            sources: Vec::new(),
            unapplied: BTreeMap::new(),
            last_seqno: SEQNO,
        }
    }

    /// Sets the compression. The default is none, because each codec is optional in builds of both engines.
    /// LevelDB gets Snappy in place of LZ4. LevelDB 1.23 cannot read Zstandard.
    #[must_use]
    pub fn compression(self, compression: Compression) -> Export {
        Export { compression, ..self }
    }

    /// Sets the `num_levels` of the program that will open it. The tables go into the last level. By default,
    /// the options that the program has used on Esker decide, or else it is 7.
    #[must_use]
    pub fn levels(self, levels: u8) -> Export {
        Export { levels: Some(levels), ..self }
    }

    /// Sets the environment that has the stores and gets the export. Call this before [`add`](Export::add).
    /// Default: the local file system.
    #[must_use]
    pub fn env(self, env: Arc<dyn Env>) -> Export {
        Export { disk: Disk::of(env), ..self }
    }

    /// Adds keyspaces of a store, all as they are now. Later writes do not concern the export.
    ///
    /// # Errors
    /// `NoSuchKeyspace`, `Closed`, `Io`. `KeyspaceExists` if the export has one of that name.
    pub fn add(&mut self, db: &Db, names: &[impl AsRef<str>]) -> Result<()> {
        let options = ReadOptions::new().snapshot(&db.snapshot()).fill_cache(false);
        for name in names.iter().map(AsRef::as_ref) {
            if self.keyspaces.iter().any(|(keyspace, _)| keyspace.name() == name) {
                return Err(Error::KeyspaceExists { name: name.to_owned() });
            }
            self.keyspaces.push((db.keyspace(name)?, options.clone()));
        }
        // Both engines give the default keyspace the id 0.
        let is_rocksdb = self.engine == Engine::RocksDb;
        self.keyspaces.sort_by_key(|(keyspace, _)| {
            (keyspace.name() != DEFAULT_KEYSPACE_NAME, is_rocksdb.then_some(keyspace.id()))
        });
        if is_rocksdb {
            self.program.add(&self.disk, db.path())?;
        }
        self.keep_out_of(db.path());
        self.last_seqno = self.last_seqno.max(db.seqno());
        Ok(())
    }

    /// Lets RocksDB get the operands whose merge operator this program lacks, so that the program which has
    /// it can go on there. Call this before [`add`](Export::add). The store must be open read-only, and its
    /// reads of such keys are meaningless afterwards.
    ///
    /// # Errors
    /// `Invalid` if the store accepts writes. `Closed`.
    pub fn keep_operands(&mut self, db: &Db) -> Result<()> {
        if self.engine != Engine::RocksDb {
            return Ok(());
        }
        for name in db.keyspaces() {
            let keyspace = db.keyspace(&name)?;
            let Some(name) = keyspace.operator_name() else { continue };
            if keyspace.options().merge_operator.is_some() {
                continue;
            }
            if db.stats().read_only.is_none() {
                return Err(Error::Invalid {
                    option: "keep_operands",
                    what: "open the store read-only".to_owned(),
                });
            }
            let operator = Arc::new(Unapplied::new(name));
            keyspace.set_options(esker::KeyspaceOptions::new().merge_operator(operator.clone()))?;
            self.unapplied.insert(keyspace.name().to_owned(), operator);
        }
        Ok(())
    }

    /// Refuses to write inside this directory. That holds by itself for the directories of the stores that
    /// are added.
    pub fn keep_out_of(&mut self, dir: impl Into<PathBuf>) {
        self.sources.push(dir.into());
    }

    /// The keyspaces that are written, and those with pairs that are not. LevelDB gets the first one that has
    /// pairs.
    fn split(&self) -> Result<[Vec<&(Keyspace, ReadOptions)>; 2]> {
        let mut written = Vec::new();
        for one @ (keyspace, options) in &self.keyspaces {
            if self.engine == Engine::RocksDb || keyspace.with(options).cursor()?.next()? {
                written.push(one);
            }
        }
        let left_out = written.split_off(if self.engine == Engine::RocksDb {
            written.len()
        } else {
            written.len().min(1)
        });
        Ok([written, left_out])
    }

    /// Names what the other engine cannot hold, and what reads would miss there. Reads all pairs to find
    /// their expiries.
    ///
    /// # Errors
    /// Those of reads.
    pub fn losses(&self) -> Result<Vec<String>> {
        let ([written, left_out], engine) = (self.split()?, self.engine);
        let mut losses = Vec::from_iter(left_out.iter().map(|(keyspace, _)| {
            format!("{engine} has only one keyspace, so `{}` is left out", keyspace.name())
        }));
        for (keyspace, options) in written {
            let (name, mut cursor, mut expiring) = (keyspace.name(), keyspace.with(options).cursor()?, 0u64);
            let mut bytes = 0;
            while cursor.next()? {
                bytes += (cursor.key().len() + cursor.value().len()) as u64 + PAIR_OVERHEAD;
                expiring += u64::from(cursor.expires_at().is_some());
            }
            if expiring > 0 {
                losses.push(format!(
                    "{engine} has no expiry times, so {expiring} pairs of `{name}` will never expire"
                ));
            }
            bytes += bytes / INDEX_SHARE;
            losses.extend(self.program.fifo_limit(name).filter(|&(_, limit)| bytes > limit).map(|(option, limit)| {
                format!("`{name}` takes about {bytes} bytes uncompressed, so FIFO compaction may delete pairs of any age unless the program raises `{option}` from {limit}")
            }));
            losses.extend(self.program.other_table_factory(name).map(|option| {
                format!("an export has block-based tables, so the program cannot read `{name}` until it drops its option `{option}`")
            }));
            losses.extend(keyspace.options().ttl.map(|ttl| {
                format!("{engine} records no time to live, so the pairs of `{name}` will outlive {ttl:?}")
            }));
        }
        Ok(losses)
    }

    /// Names what the other engine does not get although it will read the same pairs, and what it needs to
    /// read them.
    pub fn notes(&self) -> Vec<String> {
        let note = |(keyspace, _): &(Keyspace, _)| {
            let name = keyspace.name();
            let options = keyspace.options();
            let operator = options.merge_operator.as_ref()?.name();
            Some(if self.unapplied.contains_key(name) {
                format!("`{name}` keeps its operands, so open it with its merge operator")
            } else {
                format!("`{name}` gets the results of its operands, and not its merge operator ({operator})")
            })
        };
        let mut notes = Vec::from_iter(self.keyspaces.iter().filter_map(note));
        let codec = match (self.compression, self.engine) {
            (Compression::None, _) => None,
            (Compression::Lz4, Engine::LevelDb) => Some("Snappy"),
            (Compression::Lz4, _) => Some("LZ4"),
            _ => Some("Zstandard"),
        };
        notes.extend(
            codec.map(|codec| format!("only a build of {} with {codec} reads this export", self.engine)),
        );
        if self.program.needs_log()
            && let Some(dir) = self.program.log_dir()
        {
            notes.push(format!("`track_and_verify_wals` needs a log, so move {} to {dir}", logs::name(LOG)));
        }
        notes
    }

    /// Writes the store, whatever the [losses](Export::losses) are. It appears in `to` when it is complete
    /// and durable. `progress` gets the number of pairs that are written, and an estimate of all.
    ///
    /// # Errors
    /// `NotEmpty` unless `to` is missing or an empty directory. `Io`. Those of reads.
    pub fn write(&self, to: impl AsRef<Path>, progress: &mut dyn FnMut(u64, u64)) -> Result<ExportReport> {
        let staging = Staging::begin(&self.disk, to.as_ref(), self.sources.iter().map(|source| &**source))?;
        let (dir, [written, _]) = (staging.store(), self.split()?);
        self.disk.create_dir(&dir)?;
        let all = written
            .iter()
            .map(|(keyspace, _)| esker::Readable::approximate_len(keyspace))
            .sum::<Result<u64>>()?;
        let new_family = |family, created| Edit {
            family,
            created,
            comparator: Some(BYTEWISE.into()),
            log: Some(0),
            ..Edit::default()
        };
        let (mut report, mut edits, mut highest_family) =
            (ExportReport::default(), vec![new_family(0, None)], 0);
        for (keyspace, options) in written {
            let mut family = 0;
            if self.engine == Engine::RocksDb && keyspace.name() != DEFAULT_KEYSPACE_NAME {
                // Stored batches name families by their ids.
                highest_family = u64::max(highest_family + 1, keyspace.id().into());
                family = highest_family;
                edits.push(new_family(family, Some(keyspace.name().into())));
            }
            let (mut cursor, mut added) = (keyspace.with(options).cursor()?, Vec::new());
            let levels = self.levels.or(self.program.levels(keyspace.name())).unwrap_or(LEVELS);
            cursor.next()?;
            while cursor.valid() {
                let unapplied = self.unapplied.get(keyspace.name()).map(|operator| &**operator);
                let table = self.write_table(&dir, (&mut cursor, unapplied), &mut report, &mut |done| {
                    progress(done, all.max(done))
                })?;
                added.push(TableRecord { level: (levels.clamp(1, LEVELS) - 1).into(), ..table });
            }
            edits.push(Edit { family, added, ..Edit::default() });
            report.keyspaces.push(keyspace.name().to_owned());
        }
        edits.push(Edit {
            next_file: Some(OPTIONS + report.tables + 1),
            // Each operand has taken a number in the store too.
            last_seqno: Some(self.last_seqno),
            highest_family,
            ..Edit::default()
        });
        self.describe(&dir, &edits)?;
        staging.finish().map(|()| report)
    }

    /// Writes a table from the cursor's position on. `progress` gets the pairs of all tables so far.
    fn write_table(
        &self,
        dir: &Path,
        (cursor, unapplied): (&mut Cursor, Option<&Unapplied>),
        report: &mut ExportReport,
        progress: &mut dyn FnMut(u64),
    ) -> Result<TableRecord> {
        let (format, ending, shift): (&dyn TableFormat, _, _) = match self.engine {
            Engine::LevelDb => (&LevelDbFormat::new(), "ldb", 0),
            Engine::RocksDb => (&RocksDbFormat::writing_for(Purpose::Export), "sst", SEQNO_SHIFT),
        };
        report.tables += 1;
        let number = OPTIONS + report.tables;
        let path = dir.join(format!("{number:06}.{ending}"));
        let file = self.disk.create(&path)?;
        let (out, options) = (
            BufWriter::with_capacity(1 << 20, Appender(&*file)),
            WriteOptions::default().with_compression(self.compression),
        );
        let mut writer = format.writer(Box::new(out), &options).map_err(in_file(&path))?;
        let (mut first, mut last) = (None, Trailer::new(SEQNO - shift, Kind::Put));
        while cursor.valid() && writer.estimated_size() < TABLE_BYTES {
            let (plain, apart) =
                ([(Kind::Put, cursor.value())], unapplied.and_then(|by| by.entries(cursor.value())));
            for (age, &(kind, bytes)) in apart.as_deref().unwrap_or(&plain).iter().enumerate().rev() {
                let seqno = SEQNO + age as u64;
                writer.add(cursor.key(), Trailer::new(seqno, kind), bytes).map_err(in_file(&path))?;
                last = Trailer::new(seqno - shift, kind);
                first.get_or_insert(last);
            }
            cursor.next()?;
            report.pairs += 1;
            if report.pairs.is_multiple_of(STEP) {
                progress(report.pairs);
            }
        }
        let summary = writer.finish(Vec::new()).map_err(in_file(&path))?;
        file.sync().map_err(io(&path, "sync"))?;
        let seqnos =
            (self.engine == Engine::RocksDb).then_some((SEQNO - shift, summary.properties.max_seqno - shift));
        let (smallest, largest) =
            ((summary.properties.smallest, first.unwrap_or(last)), (summary.properties.largest, last));
        Ok(TableRecord {
            number,
            size: summary.file_size,
            smallest,
            largest,
            seqnos,
            ..TableRecord::default()
        })
    }

    /// Writes the MANIFEST and CURRENT. RocksDB also gets OPTIONS, where its tools look for the column
    /// families.
    fn describe(&self, dir: &Path, edits: &[Edit]) -> Result<()> {
        let manifest = format!("MANIFEST-{MANIFEST:06}");
        let mut files = vec![
            ("CURRENT".to_owned(), format!("{manifest}\n").into_bytes()),
            (manifest, frame(edits.iter().map(Edit::encode))),
        ];
        if self.engine == Engine::RocksDb {
            let created = edits.iter().filter_map(|edit| str::from_utf8(edit.created.as_ref()?).ok());
            let section =
                |name: String| format!("[CFOptions \"{name}\"]\n[TableOptions/BlockBasedTable \"{name}\"]\n");
            let families: String =
                [DEFAULT_KEYSPACE_NAME].into_iter().chain(created).map(escape).map(section).collect();
            let text = format!(
                "[Version]\nrocksdb_version=6.6.0\noptions_file_version=1.1\n[DBOptions]\n{families}"
            );
            files.push((format!("OPTIONS-{OPTIONS:06}"), text.into_bytes()));
        }
        if self.program.needs_log() {
            files.push((logs::name(LOG), Vec::new()));
        }
        files.into_iter().try_for_each(|(name, bytes)| self.disk.write(&dir.join(name), &bytes))
    }
}
