//! Options that the subcommands share: the store, the keyspace, and how the store is opened.

use super::failure::Failure;
use super::key_files::KeyFiles;
use super::output::say;
use crate::database::ExpiryLookup;
use clap::{Args, ValueEnum};
use esker::options::{ByLevel, Compression, TableIo};
use esker::stats::TornLog;
use esker::{Builder, Db, Durability, Keyspace, KeyspaceOptions};
use esker_cluster::store::{DirectoryOptions, Offline, is_internal};
use esker_migrate::{Engine, Source, SourceOptions};
use esker_tools::size::parse_size;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// The store.
#[derive(Args)]
pub(crate) struct Location {
    /// The directory of the store.
    #[arg(long, value_name = "DIR")]
    pub(crate) db: PathBuf,
    #[command(flatten)]
    pub(crate) keys: KeyFiles,
}

/// The keyspace.
#[derive(Args)]
pub(crate) struct KeyspaceName {
    /// The keyspace.
    #[arg(long, value_name = "K", default_value = esker::DEFAULT_KEYSPACE_NAME)]
    pub(crate) keyspace: String,
}

/// `--compression`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum CompressionChoice {
    /// No compression.
    None,
    /// LZ4 at every level.
    Lz4,
    /// Zstandard from level 2 down, and LZ4 above, where tables are soon replaced.
    Zstd,
}

/// Options for writing.
#[derive(Args, Default)]
pub(crate) struct Layout {
    /// Memory for memtables, caches and compaction, such as 64MiB. [default: 256MiB]
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    memory_budget: Option<u64>,
    /// The format of new tables: dict, block, plain, leveldb or rocksdb. [default: as before; for a new
    /// keyspace, dict]
    #[arg(long, value_name = "NAME")]
    table_format: Option<String>,
    /// The compression of new blocks. [default: as before; for a new keyspace, lz4]
    #[arg(long, value_enum)]
    compression: Option<CompressionChoice>,
}

/// The compression level of Zstandard: its own default.
const ZSTD_LEVEL: i32 = 3;

impl Layout {
    pub(crate) fn is_given(&self) -> bool {
        self.memory_budget.is_some() || self.table_format.is_some() || self.compression.is_some()
    }

    /// The keyspace options that the flags set. The store remembers them.
    fn keyspace_options(&self) -> KeyspaceOptions {
        let mut options = KeyspaceOptions::new();
        if let Some(format) = &self.table_format {
            options = options.format(ByLevel::all(format.clone()));
        }
        if let Some(choice) = self.compression {
            options = options.compression(match choice {
                CompressionChoice::None => ByLevel::all(Compression::None),
                CompressionChoice::Lz4 => ByLevel::all(Compression::Lz4),
                CompressionChoice::Zstd => {
                    ByLevel::levels([Compression::Lz4, Compression::Lz4, Compression::Zstd(ZSTD_LEVEL)])
                }
            });
        }
        options
    }

    fn budgeted(&self, builder: Builder) -> Builder {
        let bytes = self.memory_budget.map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        bytes.into_iter().fold(builder, Builder::memory_budget)
    }

    /// A builder for a new store, all of whose keyspaces get the flags.
    pub(crate) fn builder(&self, location: &Location) -> Builder {
        let options = self.keyspace_options();
        self.budgeted(location.keys.builder()).keyspace_options_by(move |_| Some(options.clone()))
    }

    /// Opens a store for writing. `create` says whether a missing store is created.
    fn open_store(&self, location: &Location, create: bool) -> Result<Db, Failure> {
        self.open_by(location.keys.builder().create_if_missing(create), location)
    }

    /// Opens a store for writing, with the further options of `builder`.
    pub(crate) fn open_by(&self, builder: Builder, location: &Location) -> Result<Db, Failure> {
        // The directory may belong to a node. With the node's keyspace options, a command can compact the
        // store or write plain pairs to it without losing the node's data.
        let options = DirectoryOptions::default();
        let of_keyspaces = options.clone();
        let builder = self.budgeted(builder).keyspace_options_by(move |name| of_keyspaces.of_keyspace(name));
        let db = builder.open(&location.db)?;
        options.load(&db)?;
        say_what_was_dropped(&db);
        Ok(db)
    }

    /// Opens an existing store for writing. Applies the flags to `keyspace`, or to all keyspaces if it is
    /// `None`, and returns these keyspaces.
    pub(crate) fn open(
        &self,
        location: &Location,
        keyspace: Option<&str>,
    ) -> Result<(Db, Vec<Keyspace>), Failure> {
        let db = self.open_store(location, false)?;
        let names = keyspace.map_or_else(|| db.keyspaces(), |name| vec![name.to_owned()]);
        let keyspaces = names.iter().map(|name| db.keyspace(name)).collect::<Result<Vec<_>, _>>()?;
        keyspaces.iter().try_for_each(|keyspace| keyspace.set_options(self.keyspace_options()))?;
        Ok((db, keyspaces))
    }

    /// Opens a store and a keyspace for writing. If `create` is set, creates whichever of them is missing.
    pub(crate) fn open_keyspace(
        &self,
        location: &Location,
        keyspace: &KeyspaceName,
        create: bool,
    ) -> Result<(Db, Keyspace), Failure> {
        let name = keyspace.keyspace.as_str();
        let db = self.open_store(location, create)?;
        refuse_replicated(&db, name)?;
        let keyspace = if create {
            db.keyspace_or_create(name, self.keyspace_options())?
        } else {
            let keyspace = db.keyspace(name)?;
            keyspace.set_options(self.keyspace_options())?;
            keyspace
        };
        Ok((db, keyspace))
    }
}

/// Returns an error if a command must not write directly to the keyspace `name`. That is the case if the
/// keyspace is replicated and has data, because the cluster would not know of the new pairs, or if the node
/// uses the keyspace internally.
fn refuse_replicated(db: &Db, name: &str) -> Result<(), Failure> {
    let offline = Offline::of(db)?;
    if offline.has_records(name)? {
        return Err(Failure::new(format!(
            "the keyspace `{name}` is replicated, and the cluster would not know of pairs that are written directly to the \
             files of a node; start the node and write to it, as docs/server/loading.md shows, or choose another keyspace"
        )));
    }
    if offline.is_node() && is_internal(name) {
        return Err(Failure::new(format!(
            "the node uses the keyspace `{name}` internally; choose another one"
        )));
    }
    Ok(())
}

/// Opens a store for reading, even if it is in use. Nothing in its directory changes.
pub(crate) fn open_for_reading(location: &Location) -> Result<Db, esker::Error> {
    location.keys.builder().open_reader(&location.db).inspect(say_what_was_dropped)
}

/// Like [`open_for_reading`], but also opens a directory or a file of LevelDB or RocksDB, and then returns it
/// too.
pub(crate) fn open_any_for_reading(location: &Location) -> Result<(Db, Option<Source>), Failure> {
    match open_for_reading(location) {
        Err(esker::Error::NotEmpty { .. }) if Source::recognizes(&location.db) => {
            let source = open_other(&location.db, &SourceOptions::default())?;
            Ok((source.db(Db::builder())?, Some(source)))
        }
        own => Ok((own?, None)),
    }
}

/// Opens a directory or a file of LevelDB or RocksDB, and prints its notes.
pub(crate) fn open_other(path: &Path, options: &SourceOptions) -> Result<Source, Failure> {
    let mut source = Source::open_with(path, options).map_err(|error| match error {
        esker::Error::Locked { .. } => Failure::new(error.to_string()),
        other => other.into(),
    })?;
    source.notes().iter().for_each(|note| say(&format!("note: {note}")));
    rename_reserved(source.names_mut());
    Ok(source)
}

/// Renames the column families that a server would take for its own keyspaces, and so would hide or remove.
fn rename_reserved(names: Vec<&mut String>) {
    let mut taken = Vec::from_iter(names.iter().map(|name| name.to_string()));
    for name in names {
        if is_internal(name) || ExpiryLookup::is_name(name, |base| taken.iter().any(|other| other == base)) {
            let mut new = name.replace('.', "_");
            while taken.contains(&new) {
                new.push('_');
            }
            say(&format!(
                "note: the column family `{name}` is the keyspace `{new}`, because Esker reserves its name"
            ));
            name.clone_from(&new);
            taken.push(new);
        }
    }
}

/// `--from` and `--to`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum EngineChoice {
    /// LevelDB.
    Leveldb,
    /// RocksDB.
    Rocksdb,
}

impl From<EngineChoice> for Engine {
    fn from(choice: EngineChoice) -> Engine {
        match choice {
            EngineChoice::Leveldb => Engine::LevelDb,
            EngineChoice::Rocksdb => Engine::RocksDb,
        }
    }
}

/// Opens a store to copy it. Prints a note for each keyspace without a log, whose newest writes a running
/// writer would have only in memory.
pub(crate) fn open_for_copying(location: &Location) -> Result<Db, esker::Error> {
    // A copy reads each table once. Through maps, the whole store would count as memory of this process.
    let builder = location.keys.builder().table_io(TableIo::Pread);
    match builder.clone().read_only(true).open(&location.db) {
        Err(esker::Error::Locked { .. }) => {}
        resting => return resting.inspect(say_what_was_dropped),
    }
    let db = builder.open_reader(&location.db).inspect(say_what_was_dropped)?;
    for name in db.keyspaces() {
        if !db.keyspace(&name)?.options().log {
            say(&format!(
                "note: the keyspace `{name}` has no log, so the copy lacks what the running writer has not flushed"
            ));
        }
    }
    Ok(db)
}

/// Prints a note for each torn log tail that recovery dropped.
fn say_what_was_dropped(db: &Db) {
    for torn in &db.recovery().torn {
        say(&format!("note: {}", torn_sentence(torn)));
    }
}

/// Describes a torn log tail that recovery dropped.
pub(crate) fn torn_sentence(TornLog { path, bytes, offset, records, .. }: &TornLog) -> String {
    format!(
        "the end of {} was torn by a crash before it was synced: {bytes} bytes from offset {offset} on, {records} intact records \
         among them, are not used",
        path.display()
    )
}

/// When a write is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, ValueEnum)]
pub(crate) enum DurabilityChoice {
    /// After it is handed to the operating system: survives a killed process.
    #[default]
    Buffered,
    /// After it is on the device: survives a power loss.
    Synced,
}

impl From<DurabilityChoice> for Durability {
    fn from(choice: DurabilityChoice) -> Durability {
        match choice {
            DurabilityChoice::Buffered => Durability::Buffered,
            DurabilityChoice::Synced => Durability::Synced,
        }
    }
}

/// A key or value on the command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Text(OsString);

impl From<OsString> for Text {
    fn from(text: OsString) -> Text {
        Text(text)
    }
}

impl Text {
    /// The bytes, with the escapes of `load` and `scan` decoded.
    pub(crate) fn bytes(&self) -> Result<Vec<u8>, Failure> {
        let wrong = |why| format!("in the argument `{}`: {why}", self.0.to_string_lossy());
        Ok(esker_tools::pairs::escape::unescape(self.0.as_encoded_bytes()).map_err(wrong)?.into_owned())
    }

    /// The bytes as they were given if `is_raw`, and otherwise decoded.
    pub(crate) fn bytes_or_raw(&self, is_raw: bool) -> Result<Vec<u8>, Failure> {
        if is_raw { Ok(self.0.as_encoded_bytes().to_vec()) } else { self.bytes() }
    }
}
