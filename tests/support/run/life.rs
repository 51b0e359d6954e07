//! Opening, closing and killing a store.

use super::check::verify;
use super::halt::{Check, ensure, ok, refused};
use super::{DIR, World};
use crate::op::Reopen;
use crate::settings::{Encryption, Hook, KeyspaceChoice, StoreChoice, Workers};
use crate::tally::{call, count, set};
use esker::memory::{Cache, Pool, RateLimit};
use esker::options::Recovery;
use esker::testing::SimEnv;
use esker::{Builder, DEFAULT_KEYSPACE_NAME, Db, Error, KeyspaceOptions};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::Ordering;

/// What the last process has left in the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Left {
    /// No store, or one whose creation has failed.
    Nothing,
    Closed,
    Killed,
    /// A log whose end may be torn.
    Torn,
    NoManifest,
}

impl World {
    /// A builder with the options of all keyspaces.
    pub(super) fn builder(&self, env: &SimEnv) -> Builder {
        let mut by_name = BTreeMap::new();
        for (_, open, tree) in self.keyspaces() {
            let is_known = open.is_recorded && !self.store.restates;
            let options = if is_known { open.choice.hooks() } else { open.choice.options() };
            by_name.extend(
                open.new_name.iter().chain([&tree.name]).map(|name| (name.to_string(), options.clone())),
            );
        }
        let options = by_name.remove(DEFAULT_KEYSPACE_NAME).unwrap_or_default();
        let builder = if self.takes_defaults() {
            set!(Builder, self.store.builder(env), keyspace_defaults(options))
        } else {
            set!(Builder, self.store.builder(env), keyspace_options(DEFAULT_KEYSPACE_NAME, options))
        };
        // Each is used at most once, at the opening. A keyspace that is created later gets nothing from the
        // builder, even if a crash has taken an earlier one of its name.
        let (by_name, has_created) = (Mutex::new(by_name), self.has_created.clone());
        has_created.store(false, Ordering::Relaxed);
        let choose = move |name: &str| {
            let own = by_name.lock().ok()?.remove(name).filter(|_| !has_created.load(Ordering::Relaxed));
            own.or((name != DEFAULT_KEYSPACE_NAME).then(KeyspaceOptions::new))
        };
        set!(Builder, builder, keyspace_options_by(choose))
    }

    /// Whether the default keyspace gets its options as the defaults of the store.
    fn takes_defaults(&self) -> bool {
        self.left == Left::Nothing && self.choice(0).is_some_and(|choice| choice.hook != Hook::Operator)
    }

    pub(super) fn reopen(
        &mut self,
        how: Reopen,
        store: StoreChoice,
        keyspace: Option<KeyspaceChoice>,
    ) -> Check {
        self.shut(how)?;
        if self.store.encryption == Encryption::Later {
            // It has no key.
            self.reader = None;
        }
        let is_plain = self.store.encryption == Encryption::Never;
        self.store =
            StoreChoice { encryption: if is_plain { Encryption::Never } else { Encryption::Now }, ..store };
        if let Some(choice) = keyspace {
            for open in self.open.iter_mut().flatten() {
                // After a crash, a longer time to live may save entries that had expired. The model has
                // forgotten them.
                let ttl = if self.left == Left::Closed { choice.ttl } else { open.choice.ttl };
                open.choice = open.prepare_for(KeyspaceChoice { ttl, ..choice });
                open.note_time(self.state.now);
            }
        }
        self.open_again()
    }

    /// Ends the store in one of several ways.
    pub(super) fn shut(&mut self, how: Reopen) -> Check {
        self.check_secrets()?;
        let mut left = if self.has_failed() { Left::Torn } else { Left::Killed };
        match how {
            Reopen::Kill => {
                count("kills", 1);
                self.reboot(self.env.kill());
            }
            Reopen::PowerLoss(mode) => {
                count("power losses", 1);
                left = Left::Torn;
                self.history.power_lost();
                self.reboot(self.env.power_loss(mode));
            }
            Reopen::Close | Reopen::Drop => {
                let had_failed = self.has_failed();
                match self.close(how) {
                    Err(halt) if halt.blames_disk && had_failed => {}
                    closed => closed?,
                }
                left = if self.has_failed() { Left::Torn } else { Left::Closed };
                if self.has_failed() {
                    self.reboot(self.env.kill());
                }
            }
        }
        if !matches!(self.left, Left::Nothing | Left::NoManifest | Left::Torn) {
            self.left = left;
        }
        Ok(())
    }

    /// Goes on with a copy of the disk. What the old processes still write does not reach it.
    fn reboot(&mut self, env: SimEnv) {
        let old = std::mem::replace(&mut self.env, env);
        old.fail_from(0, esker::testing::Fault::Stop);
        self.reader = None;
        self.lacked_room = false;
        self.outlasted_faults = 0;
        self.let_go();
        self.arm();
    }

    fn close(&mut self, how: Reopen) -> Check {
        let commits = std::mem::take(&mut self.held.commits);
        let Some(db) = self.let_go() else { return Ok(()) };
        if how == Reopen::Close {
            ok("close", call!(Db::close(db.clone())))?;
            self.history.all_flushed();
            refused!(db.get("k"), Error::Closed)?;
            refused!(db.put("k", "v"), Error::Closed)?;
            refused!(db.flush(), Error::Closed)?;
            self.held.commits = commits;
            self.all_done("the store was closed")?;
        } else {
            drop(commits);
        }
        drop(db);
        if !self.has_failed() {
            self.history.all_flushed();
        }
        self.check_released()
    }

    /// Drops everything that uses the open store, and returns the store.
    fn let_go(&mut self) -> Option<Db> {
        self.note_stats();
        self.held = Default::default();
        self.open.iter_mut().flatten().for_each(|open| open.handle = None);
        self.db.take()
    }

    pub(super) fn open_again(&mut self) -> Check {
        self.had_pool |= !matches!(self.store.workers, Workers::Stepped | Workers::Threads(_));
        if self.left == Left::NoManifest {
            self.rebuild()?;
        }
        let (left, took_defaults) = (self.left, self.takes_defaults());
        let recovery = if left == Left::Closed { self.store.recovery() } else { Recovery::TolerateTornTail };
        let mut builder = set!(
            Builder,
            self.builder(&self.env),
            recovery(recovery),
            listener(self.watch.clone()),
            create_if_missing(left == Left::Nothing),
            wait_for_lock(std::time::Duration::from_millis((self.store.switches & 1).into()))
        );
        if self.store.paused {
            builder = set!(Builder, builder, pause_compaction(DEFAULT_KEYSPACE_NAME));
        }
        builder = match self.store.workers {
            Workers::Stepped => builder,
            Workers::Threads(threads) => set!(Builder, builder, background_threads(threads)),
            Workers::PoolWithBudget => set!(
                Builder,
                builder,
                pool_with_budget(
                    &call!(Pool::with_max_memtable_bytes(2 * self.store.memory, 2, self.store.memory))?,
                    self.store.memory
                )
            ),
            Workers::PoolOfThreads if self.store.switches & 2 == 2 => {
                set!(Builder, builder, pool(&call!(Pool::of_memtables(self.store.memory / 2, 2))?))
            }
            Workers::PoolOfThreads => set!(Builder, builder, pool(&call!(Pool::of_threads(2))?)),
            Workers::Pool => set!(Builder, builder, pool(&call!(Pool::new(self.store.memory, 2))?)),
        };
        if self.store.switches & 1 == 1 {
            let limit = call!(RateLimit::new(1 << 30))?;
            call!(RateLimit::set(&limit, call!(RateLimit::get(&limit)).map(|rate| 2 * rate)))?;
            builder = set!(Builder, builder, compaction_rate(&limit));
            builder = set!(Builder, builder, cache(&call!(Cache::new(self.store.memory / 4))));
        }
        let db = ok("open", call!(Builder::open(builder, DIR)))?;
        count("openings", 1);
        call!(Db::set_compaction_rate(&db, (self.store.switches == 7).then_some(200 << 20)))?;
        call!(Db::lend_memory(&db, usize::from(self.store.switches) * self.store.memory / 16));
        let stats = db.stats();
        self.replayed_bytes = stats.memtable_bytes + stats.sealed_bytes;
        let torn = &db.recovery().torn;
        ensure!(
            torn.is_empty() || !matches!(left, Left::Closed | Left::Killed),
            "{left:?}, but the log is torn: {torn:?}"
        );
        ok(format!("opened ({left:?})"), self.adopt(&db))?;
        self.left = Left::Killed;
        self.take_handles(&db, !took_defaults)?;
        self.db = Some(db);
        self.seen = None;
        self.check_files()?;
        if left == Left::Torn {
            self.check_copies()?;
        }
        self.read_subscription().map(drop)
    }

    pub(super) fn open_read_only(&mut self, how: Reopen) -> Check {
        self.shut(how)?;
        let before = self.disk()?;
        {
            let open =
                || ok("open read-only", set!(Builder, self.builder(&self.env), read_only(true)).open(DIR));
            let (db, _second) = (open()?, open()?);
            ok("read-only", self.recognize(&db, self.history.in_files()))?;
            refused!(db.put("k", "v"), Error::ReadOnly { .. })?;
            refused!(db.flush(), Error::ReadOnly { .. })?;
            refused!(db.create_keyspace("new", Default::default()), Error::ReadOnly { .. })?;
            verify(&db)?;
        }
        refused!(
            set!(Builder, self.builder(&self.env), error_if_exists(true)).open(DIR),
            Error::NotEmpty { .. }
        )?;
        ensure!(self.disk()? == before, "opening read-only changed a file");
        self.open_again()
    }

    fn disk(&self) -> std::io::Result<Vec<(String, Vec<u8>)>> {
        self.env
            .files()
            .into_iter()
            .map(|(path, _)| self.env.read_file(&path).map(|bytes| (path, bytes)))
            .collect()
    }
}
