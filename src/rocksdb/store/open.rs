//! Opens a store: checks the options and the families, takes a directory of RocksDB over, and gives the
//! engine its options.

use super::retention::Retention;
use super::{Store, side_files};
use crate::family::Family;
use crate::listeners::Listeners;
use crate::lock;
use crate::options::{MemoryEnv, Needs, Options};
use crate::status::{Code, Result, Status};
use crate::threads::Threads;
use esker::layers::Origin;
use esker::stats::Event;
use esker::{Builder, DEFAULT_KEYSPACE_NAME, Db, Error, KeyspaceOptions};
use esker_migrate::Source;
use std::path::Path;
use std::sync::Arc;

/// The family that RocksDB makes for `persist_stats_to_disk`. Programs need not name it.
const STATISTICS_FAMILY: &str = "___rocksdb_stats_history___";

/// How a store is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access<'a> {
    /// For writing. All families must be named.
    Write,
    /// For writing, with a time to live in seconds for each family. 0 means for ever.
    WriteWithTtl(&'a [u64]),
    /// For reading, also beside a writer: as a read-only or a secondary instance. Any of the families may be
    /// named.
    Read,
    /// The same, but only if all writes are in tables.
    ReadWithoutLog,
}

pub(super) fn keyspace_options(options: &Options, ttl: Option<u64>, writes: bool) -> KeyspaceOptions {
    let keyspace = if writes { options.keyspace(ttl) } else { KeyspaceOptions::new() };
    match options.operator(ttl.is_some()) {
        Some(operator) => keyspace.merge_operator(operator),
        None => keyspace,
    }
}

/// What the program asks for.
struct Opening<'a> {
    path: &'a Path,
    options: &'a Options,
    families: &'a [(&'a str, &'a Options)],
    writes: bool,
}

impl Store {
    /// Opens a store, and returns the families in the order of `families`. One of them must be `default`.
    ///
    /// A directory of RocksDB is read in place. To be written it is taken over, if the option
    /// `esker_take_over` or the environment variable `ESKER_TAKE_OVER` allows that.
    pub fn open(
        path: &Path,
        options: &Options,
        families: &[(&str, &Options)],
        access: Access<'_>,
    ) -> Result<(Store, Vec<Arc<Family>>)> {
        let writes = matches!(access, Access::Write | Access::WriteWithTtl(_));
        let ttl = |index: usize| {
            if let Access::WriteWithTtl(all) = access {
                Some(all.get(index).copied().unwrap_or(0))
            } else {
                None
            }
        };
        let opening = Opening { path, options, families, writes };
        if writes && options.env.is_none() {
            esker_migrate::finish_replacement(path)?;
        }
        opening.check()?;

        let (needs, threads) = (Needs::of(options, families), writes.then(Threads::join));
        let (mut builder, shares) = needs.builder(threads.as_ref())?;
        let listeners = Arc::new(Listeners::new(&options.listeners));
        for (index, (name, options)) in families.iter().enumerate() {
            builder = builder.keyspace_options(*name, keyspace_options(options, ttl(index), writes));
            builder = if options.pauses_compaction() { builder.pause_compaction(*name) } else { builder };
        }
        let mut notes = Vec::new();
        let db = Arc::new(match &options.env {
            Some(env) => opening.in_memory(env, builder)?,
            None => opening.on_disk(builder, &listeners, &mut notes)?,
        });
        if access == Access::ReadWithoutLog && db.recovery().replayed_records > 0 {
            return Err(Code::Corruption
                .with(format!("{} has writes that are only in its log; flush it first", path.display())));
        }
        Status::join(opening.wrong_families(&db.keyspaces()))?;
        let open_family = |(index, (name, options)): (usize, &(&str, &Options))| {
            let keyspace = match db.keyspace(name) {
                Err(Error::NoSuchKeyspace { .. }) => {
                    db.create_keyspace(name, keyspace_options(options, ttl(index), true))
                }
                found => found,
            };
            let family = Family::new(&db, keyspace?, options, ttl(index));
            if writes { family.change_options(|_| Ok(())).map(|()| family) } else { Ok(family) }
        };
        let opened = families.iter().enumerate().map(open_family).collect::<Result<Vec<_>>>()?;
        let default =
            opened.iter().find(|family| family.name() == DEFAULT_KEYSPACE_NAME).ok_or_else(no_default)?;
        let retention = if writes { Retention::start(&db, path, options)? } else { None };
        let recorded = side_files::read_options(path);
        let store = Store {
            origin: Origin::default(),
            path: if options.env.is_some() {
                path.to_owned()
            } else {
                std::path::absolute(path).unwrap_or(path.to_owned())
            },
            options: options.clone(),
            is_writable: writes,
            logs_all: options.flag("atomic_flush"),
            identity: side_files::identity(path, recorded.identity),
            taken_over_at: if recorded.is_just_taken_over {
                Some(db.seqno())
            } else {
                recorded.taken_over_at
            },
            last_of_rocksdb: recorded.last_of_rocksdb,
            has_unlogged: Default::default(),
            is_stopping: Default::default(),
            is_closed: Default::default(),
            definitions: Default::default(),
            keeps_log: retention.is_some(),
            retention: retention.into(),
            default: default.clone(),
            families: opened
                .iter()
                .map(|family| (family.id(), family.clone()))
                .collect::<std::collections::BTreeMap<_, _>>()
                .into(),
            kept_files: Default::default(),
            manual_pauses: Default::default(),
            threads: threads.into(),
            shares: shares.into(),
            listeners,
            flushes: Default::default(),
            suggestions: Default::default(),
            db,
        };
        needs.quotas().for_each(|quota| quota.add(&store.db));
        options.statistics.iter().for_each(|statistics| statistics.add(&store.db));
        if writes {
            options.env.iter().for_each(|env| {
                drop(lock(&env.0).entry(path.to_owned()).and_modify(|(_, is_open)| *is_open = true))
            });
            store.record_options();
            store.begin_log(&notes);
        }
        Ok((store, opened))
    }
}

fn no_default() -> Status {
    Code::InvalidArgument.with("the column family `default` must be opened too")
}

impl Opening<'_> {
    /// Fails with all that is in the way, as far as it can be told before anything changes.
    fn check(&self) -> Result<()> {
        let all_options = self.families.iter().map(|(_, options)| *options).chain([self.options]);
        let mut errors = Vec::from_iter(all_options.flat_map(Options::refusals));
        if self.families.iter().all(|(name, _)| *name != DEFAULT_KEYSPACE_NAME) {
            errors.push(no_default());
        }
        let (path, options) = (self.path, self.options);
        if options.env.is_some() && !options.listeners.is_empty() {
            errors.push(Status::refused("listeners in a memory environment"));
        }
        let is_of_rocksdb = options.env.is_none() && Source::recognizes(path);
        if is_of_rocksdb && self.writes {
            errors.extend(self.check_existence(true).err());
            match Source::family_names(path) {
                Ok(names) => errors.extend(self.wrong_families(&names)),
                Err(error) => errors.push(error.into()),
            }
            let change = "take it over, and keep the old files in its folder `before-esker`";
            errors.extend(options.check_take_over(path, change).err());
        } else if !errors.is_empty() {
            if self.writes && options.env.is_none() {
                errors.extend(self.check_existence(path.join("CURRENT").exists()).err());
            }
            errors.extend(
                Store::list_families(path, options).iter().flat_map(|names| self.wrong_families(names)),
            );
        }
        // Otherwise the opening finds this itself.
        if is_of_rocksdb && !errors.is_empty() {
            errors.extend(Source::open_with(path, &options.source()).err().map(Status::from));
        }
        Status::join(errors)
    }

    /// `notes` gets those of a take-over.
    fn on_disk(&self, builder: Builder, listeners: &Arc<Listeners>, notes: &mut Vec<String>) -> Result<Db> {
        let (path, options) = (self.path, self.options);
        if !self.writes {
            if Source::recognizes(path) {
                return Ok(Source::open_with(path, &options.source())?.db(builder)?);
            }
            return Ok(builder.open_reader(path)?);
        }
        if Source::recognizes(path) {
            *notes = esker_migrate::take_over(path, &options.source(), builder.clone())?.notes;
        }
        self.check_existence(path.join("CURRENT").exists())?;
        self.check_default_ttls(&builder)?;
        esker_migrate::remove_old_logs(path, &options.source())?;
        let log = side_files::logger(path, options);
        let listener = move |event: &Event| match event {
            Event::BackgroundError { what } => log(side_files::ERROR, what),
            Event::ReadOnly { reason } => {
                log(side_files::ERROR, &format!("the store is read-only: {reason}"))
            }
            Event::FlushEnd { .. } | Event::CompactionEnd { .. } => {
                log(side_files::INFO, &format!("{event:?}"))
            }
            Event::Writable => log(side_files::INFO, "the store accepts writes again"),
            _ => {}
        };
        Ok(builder.listener(Arc::new(listener)).listener(listeners.clone()).open(path)?)
    }

    /// Releases up to 0.1.4 gave FIFO no `ttl` by default. What they have kept goes only if the program says
    /// so.
    fn check_default_ttls(&self, builder: &Builder) -> Result<()> {
        let recorded = side_files::read_options(self.path).families;
        for (name, options) in self.families {
            let Some(ttl) = options.default_fifo_ttl() else { continue };
            let before = recorded.iter().find(|(other, _)| other == name).map(|(_, options)| options);
            if before.is_some_and(Options::has_applied_fifo_ttl) || !self.path.join("CURRENT").exists() {
                continue;
            }
            let db = builder.clone().open_reader(self.path)?;
            let view = match db.keyspace(name) {
                Err(Error::NoSuchKeyspace { .. }) => continue,
                keyspace => keyspace?.view()?,
            };
            let kept_since = crate::now_seconds().saturating_sub(ttl.as_secs()) * 1000;
            // RocksDB never drops the tables of another compaction style for their age.
            let had_other_style = before.is_some_and(|before| !before.is_fifo());
            if view.tables().iter().any(|table| had_other_style || table.created_millis < kept_since) {
                return Err(Code::InvalidArgument.with(format!(
                    "the FIFO family `{name}` has tables that the default `ttl` of 30 days would delete; nothing was \
                     changed. Set `ttl` to 0 to keep them, or to {} to delete them",
                    ttl.as_secs()
                )));
            }
        }
        Ok(())
    }

    fn in_memory(&self, env: &MemoryEnv, builder: Builder) -> Result<Db> {
        let (mut stores, path) = (lock(&env.0), self.path.to_owned());
        match stores.get(&path) {
            Some((_, true)) if self.writes => Err(Error::Locked { path }.into()),
            Some((db, _)) => self.check_existence(true).map(|()| db.clone()),
            None if self.writes => {
                self.check_existence(false)?;
                Ok(stores.entry(path).or_insert((builder.in_memory()?, false)).0.clone())
            }
            None => Err(Error::NoStore { path }.into()),
        }
    }

    fn check_existence(&self, exists: bool) -> Result<()> {
        let wrong = match exists {
            true if self.writes && self.options.flag("error_if_exists") => "exists (error_if_exists is true)",
            false if !self.options.flag("create_if_missing") => "does not exist (create_if_missing is false)",
            _ => return Ok(()),
        };
        Err(Code::InvalidArgument.with(format!("{}: {wrong}", self.path.join("CURRENT").display())))
    }

    /// Compares the families that the program names with those that exist. Programs search the errors for
    /// these words.
    fn wrong_families(&self, existing: &[String]) -> Vec<Status> {
        let unnamed = existing.iter().map(String::as_str).filter(|name| {
            self.writes && *name != STATISTICS_FAMILY && self.families.iter().all(|family| family.0 != *name)
        });
        let creates = self.writes && self.options.flag("create_missing_column_families");
        let named = self.families.iter().map(|(name, _)| *name);
        let missing = named.filter(|name| !creates && existing.iter().all(|other| other != name));
        let wrong = [
            ("Column families not opened", Vec::from_iter(unnamed)),
            ("Column family not found", Vec::from_iter(missing)),
        ];
        let wrong = wrong.into_iter().filter(|(_, names)| !names.is_empty());
        wrong
            .map(|(what, names)| Code::InvalidArgument.with(format!("{what}: {}", names.join(", "))))
            .collect()
    }
}
