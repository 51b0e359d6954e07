//! Opens or creates a store.
//!
//! A store is opened in these steps. No file is removed or truncated before step 4:
//!
//! 1. Open and lock the directory. From then on, all files are looked up relative to the open directory.
//! 2. Unwrap the keys, if the store is encrypted. Read CURRENT and the MANIFEST that it names. Check that all
//!    tables and the oldest and newest log segments exist. A keyspace that keeps unreadable tables may lack
//!    some.
//! 3. Replay the log into memtables, except for entries that tables already have.
//! 4. Unless the store is opened read-only, make it [writable](super::writable).
//!
//! A reader takes no lock. It does steps 2 and 3 on an [image](Image) of the directory.

use super::core::{Caches, Core, Locks, Timing};
use super::directory::{self, Directory, create_dir};
use super::reader::Reader;
use super::recovery::{Recovered, recovery_report};
use super::settings::{Settings, cache_bytes};
use super::unnumbered::Unnumbered;
use super::writable::Found;
use super::{DEFAULT_KEYSPACE_NAME, catch_up, recorded, ttl};
use crate::batch::DEFAULT_KEYSPACE;
use crate::context::{Health, StoreContext};
use crate::encryption::Keys;
use crate::error::{Error, Result};
use crate::event::{Events, span};
use crate::fs::filename::{FileName, LOST_AND_FOUND};
use crate::fs::{DirLock, Env, LockMode, foreign};
use crate::image::Image;
use crate::key_file;
use crate::keyspaces::{Keyspaces, Stock};
use crate::lock_order::Ranked;
use crate::manifest::{self, KeyspaceEdit, LoadReport, VersionEdit, VersionSet};
use crate::metrics::Metrics;
use crate::read::SnapshotList;
use crate::retention::Retention;
use crate::scrub::Scrubber;
use crate::space::{Disk, LendingEnv};
use crate::tables::{CachedBlocks, FormatRegistry, TableCache};
use crate::wal;
use crate::workers::Workers;
use crate::write::committer::Committer;
use crate::write::log::Log;
use esker_table::SeqNo;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

const TRY_LOCK_EVERY: Duration = Duration::from_millis(5);

/// Opens the store in `dir`. Returns it with the number of log segments that were replayed. See
/// [`crate::Builder::open`].
pub(crate) fn open(mut settings: Settings, dir: &Path) -> Result<(Core, usize)> {
    span!("open", dir);
    settings.check()?;
    if settings.is_reader {
        prepare_dir(&settings, dir)?;
        let env = directory::hold(&settings.env, dir)?;
        let image = Arc::new(Image::new(settings.env.clone(), env, dir, settings.table_io));
        settings.env = image.clone();
        return image.advance(|| load(settings.clone(), dir, true, Access::Image(image.clone())));
    }
    let mode = if settings.read_only { LockMode::Shared } else { LockMode::Exclusive };
    let began = Instant::now();
    // The system has no wait for a lock that ends after a time. The holder may also remove the store.
    loop {
        let exists = prepare_dir(&settings, dir)?;
        let env = directory::hold(&settings.env, dir)?;
        let is_new = env.file_len(&FileName::Lock.path(dir)).is_err();
        match directory::lock(env.as_ref(), dir, mode) {
            Ok(lock) => {
                // Another process may have created the store between the first check and the lock.
                let exists = exists || manifest::exists(env.as_ref(), dir)?;
                return load(Settings { env, ..settings }, dir, exists, Access::Locked { lock, is_new });
            }
            Err(Error::Locked { .. }) if began.elapsed() < settings.lock_wait => {
                std::thread::sleep(TRY_LOCK_EVERY)
            }
            Err(error) => return Err(error),
        }
    }
}

/// Opens a read-only store that has no MANIFEST yet, but this `state`. See
/// [`crate::Builder::open_assembled`].
pub(crate) fn open_in_state(
    settings: Settings,
    dir: &Path,
    state: VersionEdit,
    lock: Option<Box<dyn DirLock>>,
) -> Result<(Core, usize)> {
    let lock = lock.map_or_else(|| directory::lock(settings.env.as_ref(), dir, LockMode::Shared), Ok)?;
    let (set, registry) =
        (VersionSet::create(settings.env.clone(), dir, &Keys::NONE, state)?, settings.registry()?);
    let disk = Disk::new(settings.env.clone(), dir);
    assemble(
        settings,
        dir,
        Arc::new(set),
        None,
        Arc::new(registry),
        Access::Locked { lock, is_new: true },
        disk,
    )
}

/// What keeps other processes from changing the files under a store.
enum Access {
    Locked {
        lock: Box<dyn DirLock>,
        /// Whether its file was missing. The store may then be open elsewhere, and find out only later.
        is_new: bool,
    },
    Image(Arc<Image>),
}

fn load(mut settings: Settings, dir: &Path, exists: bool, access: Access) -> Result<(Core, usize)> {
    if exists && settings.error_if_exists {
        let what = "there already is a store; open it, or choose another directory".to_owned();
        return Err(Error::NotEmpty { path: dir.to_owned(), what });
    }
    let registry = Arc::new(settings.registry()?);
    let disk = Disk::new(settings.env.clone(), dir);
    if settings.reserve_space && !settings.read_only && !settings.is_in_memory {
        settings.env = LendingEnv::wrap(settings.env, disk.clone());
    }
    let (set, report) = if exists {
        let master = settings.master_key.as_ref();
        let keys = key_file::load(&*settings.env, dir, master, settings.encrypts_existing)?;
        key_file::refuse_plain(dir, keys.keyring().as_deref(), settings.encrypts_existing)?;
        let (env, read_only) = (settings.env.clone(), settings.read_only);
        // Only a writer can replace a lost table.
        let may_lose = |record: &_| !read_only && recorded::keeps_unreadable(&settings, &registry, record);
        let (set, report) =
            VersionSet::load_despite_losses(env, dir, &keys, settings.recovery, read_only, &may_lose)?;
        if set.with_state(|state| state.keyspaces.values().all(|k| k.record.name != DEFAULT_KEYSPACE_NAME)) {
            let what = format!("it knows no keyspace `{DEFAULT_KEYSPACE_NAME}`, which every store has");
            return Err(Error::corruption(&report.manifest, 0, what));
        }
        (set, Some(report))
    } else {
        (create(&settings, &registry, dir)?, None)
    };
    assemble(settings, dir, Arc::new(set), report, registry, access, disk)
}

/// Checks the directory. Creates it if it is missing and the builder allows creating a store. Returns whether
/// there is a store.
fn prepare_dir(settings: &Settings, dir: &Path) -> Result<bool> {
    let env = settings.env.as_ref();
    let names = match env.read_dir(dir) {
        Ok(names) => names,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            if settings.read_only || !settings.create_if_missing {
                return Err(Error::NoStore { path: dir.to_owned() });
            }
            create_dir(env, dir)?;
            return Ok(false);
        }
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
            let what = "it is a file; give the directory of a store".to_owned();
            return Err(Error::NotEmpty { path: dir.to_owned(), what });
        }
        Err(error) => return Err(Error::io(dir, "list", error)),
    };
    directory::refuse_half_restored(dir, &names)?;
    foreign::refuse(env, dir, &names)?;
    if manifest::exists(env, dir)? {
        return Ok(true);
    }
    if settings.read_only || !settings.create_if_missing {
        return Err(Error::NoStore { path: dir.to_owned() });
    }
    // Files from a crash during creation do not prevent another attempt.
    for name in names.iter().filter(|name| !settings.allow_other_files && *name != LOST_AND_FOUND) {
        if FileName::parse(name).is_none() && !key_file::is_of_esker(env, dir, name)? {
            let what =
                format!("it is no Esker store and not empty (it holds `{name}`); choose an empty directory");
            return Err(Error::NotEmpty { path: dir.to_owned(), what });
        }
    }
    Ok(false)
}

fn create(settings: &Settings, registry: &FormatRegistry, dir: &Path) -> Result<VersionSet> {
    let record = recorded::first(settings, registry, DEFAULT_KEYSPACE_NAME)?;
    let default = KeyspaceEdit { id: DEFAULT_KEYSPACE, record: Some(record), ..KeyspaceEdit::default() };
    let first = VersionEdit { next_keyspace: Some(DEFAULT_KEYSPACE + 1), ..VersionEdit::of(default) };
    let keys = key_file::create(&*settings.env, dir, settings.master_key.as_ref())?;
    VersionSet::create(settings.env.clone(), dir, &keys, first)
}

static NEXT_STORE_ID: AtomicU64 = AtomicU64::new(1);

/// Creates the state of an open store: replays the log and, unless the store is opened read-only, prepares it
/// for writing.
fn assemble(
    settings: Settings,
    dir: &Path,
    set: Arc<VersionSet>,
    loaded: Option<LoadReport>,
    registry: Arc<FormatRegistry>,
    access: Access,
    disk: Arc<Disk>,
) -> Result<(Core, usize)> {
    let env = settings.env.as_ref();
    let (id, metrics) = (NEXT_STORE_ID.fetch_add(1, Ordering::Relaxed), Arc::new(Metrics::default()));
    let caches = caches(&settings, dir, &set.keys, id, &registry, &metrics);
    let mut recovered = Recovered::new(dir, &settings);
    recovered.take_keyspaces(dir, &settings, &registry, &set, &caches.stock)?;
    if let Some(loaded) = &loaded {
        recovered.note_lost_tables(loaded);
    }
    let replay = recovered.replay(env, dir, &settings, &set)?;
    let mut report = recovery_report(loaded.as_ref(), &replay);
    report.repaired = set.with_state(|state| state.repaired);
    let mut retention = Retention::load(env, dir, &set.keys, &set.state(), recovered.last_seqno, &replay)?;
    recovered.begin_ages(&settings, &set);
    let mut segment = None;
    if !settings.read_only {
        let is_lock_new = matches!(access, Access::Locked { is_new: true, .. });
        let found = Found { settings: &settings, dir, set: &set, replay: &replay, recovered: &recovered };
        let (begun, removed_files) = found.make_writable(loaded, &mut retention, &disk, is_lock_new)?;
        (segment, report.removed_files) = (Some(begun), removed_files);
    }
    let keyspaces: Arc<Keyspaces> = Arc::default();
    let store = context(&settings, dir, set, metrics, disk);
    let committer = Arc::new(committer(&settings, id, store, segment, &keyspaces, recovered.last_seqno)?);
    committer.log.keeps_changes.store(retention.keeps_changes(), Ordering::SeqCst);
    recovered.hand_over(&committer, &keyspaces);
    keyspaces.begin_agenda(settings.env.now_millis());
    let (lock, reader) = match access {
        Access::Locked { lock, .. } => (Some(lock), None),
        Access::Image(image) => (None, Some(Box::new(Reader::new(image, recovered)))),
    };
    let clock = settings.env.clone();
    let core = Core {
        id,
        read_only: settings.read_only,
        durability: settings.durability.unwrap_or_default(),
        recovery: report,
        opened: (settings.env.monotonic(), committer.visible()),
        scrubber: Arc::new(Scrubber::new(committer.store.env.clone())),
        store: committer.store.clone(),
        committer,
        keyspaces,
        snapshots: SnapshotList::new(move || clock.now_millis()),
        formats: registry,
        caches,
        locks: Locks::default(),
        timing: Timing::default(),
        compaction_rate: settings.compaction_rate.clone().unwrap_or_default(),
        retention: Ranked::new(retention),
        backup_lag: Mutex::default(),
        unnumbered: Unnumbered::default(),
        directory: Directory::new(lock),
        reader,
        settings,
    };
    core.note_tables();
    ttl::date_recovered(&core)?;
    if let Some(reader) = &core.reader {
        reader.show(&core.keyspaces, core.committer.visible());
        catch_up::release_files(&core, reader);
    }
    Ok((core, replay.segments))
}

fn context(
    settings: &Settings,
    dir: &Path,
    versions: Arc<VersionSet>,
    metrics: Arc<Metrics>,
    disk: Arc<Disk>,
) -> Arc<StoreContext> {
    let health =
        if settings.read_only { Health::read_only("it was opened read-only") } else { Health::writable() };
    let (env, events) = (settings.env.clone(), Events::new(dir, settings.listeners.clone()));
    Arc::new(StoreContext {
        env,
        dir: dir.to_owned(),
        versions,
        metrics,
        events,
        health: Arc::new(health),
        disk,
    })
}

/// The write path, which continues after `last_seqno` in `segment`. A store that is opened read-only has no
/// such segment.
fn committer(
    settings: &Settings,
    id: u64,
    store: Arc<StoreContext>,
    segment: Option<wal::Segment>,
    keyspaces: &Arc<Keyspaces>,
    last_seqno: SeqNo,
) -> Result<Committer> {
    let older_segments = older_segments(&*store.env, &store.dir, segment.as_ref())?;
    let threads = if settings.read_only { 0 } else { settings.threads() };
    let workers = Arc::new(match &settings.shared {
        Some(shared) if !settings.read_only => shared.workers.shared_with(id),
        _ => Workers::new(store.env.background(), threads),
    });
    let log = Log::new(segment, older_segments, settings.log_io());
    Ok(Committer::new(store, keyspaces.clone(), workers, settings.limits(), log, last_seqno))
}

/// The caches through which tables are read.
fn caches(
    settings: &Settings,
    dir: &Path,
    keys: &Keys,
    id: u64,
    registry: &Arc<FormatRegistry>,
    metrics: &Arc<Metrics>,
) -> Caches {
    let bytes = cache_bytes(settings.memory_budget, 0);
    let block_bytes = settings.keyspace_defaults.block_bytes;
    let blocks = Arc::new(match &settings.cache {
        Some(shared) => shared.blocks.shared_with(id, metrics.clone()),
        None => CachedBlocks::new(bytes, block_bytes, metrics.clone()),
    });
    let (env, registry) = (settings.env.clone(), registry.clone());
    let tables =
        TableCache::new(env, dir, keys, settings.table_io, registry, blocks.clone(), metrics.clone());
    Caches {
        stock: Stock::new(tables.clone()),
        tables,
        blocks,
        block_bytes: Mutex::new(bytes),
        lent_bytes: Default::default(),
        transaction_bytes: Default::default(),
    }
}

/// The log segments that are not written any more, with their lengths.
fn older_segments(env: &dyn Env, dir: &Path, current: Option<&wal::Segment>) -> Result<BTreeMap<u64, u64>> {
    let mut older = BTreeMap::new();
    for number in wal::list(env, dir)? {
        if current.is_none_or(|segment| segment.number() != number) {
            let path = FileName::Wal(number).path(dir);
            let len = env.file_len(&path).map_err(|error| Error::io(&path, "look at", error))?;
            older.insert(number, len);
        }
    }
    Ok(older)
}
