//! `esker export`: writes a store of LevelDB or RocksDB.

use super::failure::{Failure, RunResult};
use super::output::{finish_with, say};
use super::pair_source::{Pair, PairSource, keyspaces_of_users};
use super::progress;
use super::store::{EngineChoice, Location, open_any_for_reading};
use clap::{Args, ValueEnum};
use esker::options::Compression;
use esker::{Db, KeyspaceOptions};
use esker_migrate::{Engine, ExportReport};
use ring::rand::{SecureRandom as _, SystemRandom};
use std::ops::Bound::Unbounded;
use std::path::PathBuf;

/// Write the pairs of a store as a new store of LevelDB or RocksDB. Keyspaces become column families.
///
/// If the other engine cannot hold something, such as expiry times or encryption, that is named and nothing
/// is written without --accept-loss.
#[derive(Args)]
pub(crate) struct Export {
    /// The engine.
    #[arg(long, value_enum, value_name = "ENGINE")]
    to: EngineChoice,
    #[command(flatten)]
    location: Location,
    /// The directory to create. It must not exist, or be empty.
    dest: PathBuf,
    /// Only this keyspace. May be repeated. [default: all]
    #[arg(long, value_name = "K")]
    keyspace: Vec<String>,
    /// The compression of blocks.
    #[arg(long, value_enum, default_value_t)]
    compression: Codec,
    /// RocksDB's option `num_levels` in the program that will open the store. [default: what it has set on
    /// Esker, or 7]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..))]
    num_levels: Option<u8>,
    /// Write the store although the other engine cannot hold everything.
    #[arg(long)]
    accept_loss: bool,
    /// Print a JSON object.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Default, ValueEnum)]
enum Codec {
    /// No compression. Every build of the engine reads this.
    #[default]
    None,
    /// Snappy for LevelDB, and LZ4 for RocksDB.
    Fast,
    /// Zstandard, which LevelDB 1.23 cannot read.
    Zstd,
}

impl Export {
    pub(crate) fn run(&self) -> RunResult {
        let (db, engine) = (open_any_for_reading(&self.location)?.0, Engine::from(self.to));
        let mut export = esker_migrate::Export::new(engine).compression(match self.compression {
            Codec::None => Compression::None,
            Codec::Fast => Compression::Lz4,
            Codec::Zstd => Compression::Zstd(3),
        });
        if let Some(levels) = self.num_levels {
            export = export.levels(levels);
        }
        let spinner = progress::spinner("looking for what would be lost");
        let (mut losses, mut sorted) = (Vec::new(), None);
        export.keep_out_of(&self.location.db);
        export.keep_operands(&db)?;
        for name in if self.keyspace.is_empty() { keyspaces_of_users(&db)? } else { self.keyspace.clone() } {
            let source = PairSource::of(&db, &name)?;
            losses.extend(source.why_partial(&db)?);
            if source.is_stored_as_read() {
                export.add(&db, &[name])?;
                continue;
            }
            let sorted = match &mut sorted {
                Some(sorted) => sorted,
                none => none.insert(Sorted::beside(self.dest.clone(), self.location.keys.key().is_some())?),
            };
            losses.extend(sorted.copy(&source, &name, engine)?);
            export.add(&sorted.db, &[name])?;
        }
        losses.extend(export.losses()?);
        if db.stats().encryption.is_some() {
            losses.push("the store is encrypted, and the export is not".to_owned());
        }
        spinner.finish_and_clear();
        if !losses.is_empty() && !self.accept_loss {
            return Err(Failure::new(format!(
                "{}; pass --accept-loss, or choose what to export with --keyspace",
                losses.join("; ")
            )));
        }
        losses.iter().for_each(|loss| say(&format!("warning: {loss}")));
        export.notes().iter().for_each(|note| say(&format!("note: {note}")));
        let ExportReport { keyspaces, pairs, tables, .. } =
            progress::counting("exporting", |progress| export.write(&self.dest, progress))?;
        finish_with(if self.json {
            serde_json::json!({ "keyspaces": keyspaces, "pairs": pairs, "tables": tables, "losses": losses })
                .to_string()
        } else {
            format!("{pairs} pairs of {} keyspaces in {tables} tables of {engine}", keyspaces.len())
        })
    }
}

/// A temporary store that sorts the pairs of a node by their keys. Dropping this removes it.
struct Sorted {
    db: Db,
}

impl Sorted {
    fn beside(dest: PathBuf, is_encrypted: bool) -> Result<Sorted, Failure> {
        let mut builder = Db::builder();
        if is_encrypted {
            // Nobody opens this store again, and the key of the source may be too weak for a new one.
            let mut key = [0; 32];
            let filled = SystemRandom::new().fill(&mut key);
            filled.map_err(|_| Failure::new("the system gives no random bytes"))?;
            builder = builder.encryption_key(key);
        }
        let dir = dest.with_extension(format!("sorted-{}.tmp", std::process::id()));
        Ok(Sorted {
            db: builder
                .error_if_exists(true)
                .keyspace_defaults(KeyspaceOptions::new().log(false))
                .open(dir)?,
        })
    }

    /// Copies the newest value of each key. Returns what that loses.
    fn copy(&self, source: &PairSource, name: &str, engine: Engine) -> Result<Vec<String>, Failure> {
        let keyspace = self.db.keyspace_or_create(name, KeyspaceOptions::new().log(false))?;
        let (mut expiring, mut siblings, mut last) = (0u64, 0u64, None);
        for pair in source.pairs((Unbounded, Unbounded), false) {
            let Pair { key, value, expires_at } = pair?;
            keyspace.put(&key, value)?;
            expiring += u64::from(expires_at.is_some());
            siblings += u64::from(last.as_ref() == Some(&key));
            last = Some(key);
        }
        let losses = [
            (expiring > 0).then(|| {
                format!("{engine} has no expiry times, so {expiring} pairs of `{name}` will never expire")
            }),
            (siblings > 0).then(|| {
                format!(
                    "{engine} has one value for a key, so {siblings} older siblings in `{name}` are left out"
                )
            }),
        ];
        Ok(losses.into_iter().flatten().collect())
    }
}

impl Drop for Sorted {
    fn drop(&mut self) {
        let _ = self.db.clone().close();
        if let Err(error) = Db::destroy(self.db.path()) {
            say(&format!("note: delete {}, which is not needed any more: {error}", self.db.path().display()));
        }
    }
}
