//! Creates, renames and drops keyspaces, and changes their options.

use super::{Db, Keyspace};
use crate::background::Bypass;
use crate::batch::DEFAULT_KEYSPACE;
use crate::error::{Error, Result};
use crate::in_memory::Limit;
use crate::keyspaces::KeyspaceState;
use crate::manifest::{Ages, KeyspaceEdit, KeyspaceId, KeyspaceRecord, VersionEdit};
use crate::options::{CompactionStrategy, KeyspaceOptions};
use crate::retention::Marked;
use crate::store::{check_formats, recorded, ttl};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// # Keyspaces
///
/// Use [`keyspace_or_create`](Db::keyspace_or_create) for bytes, and [`typed_keyspace`](Db::typed_keyspace)
/// for Rust types.
impl Db {
    /// Opens the keyspace of this name.
    ///
    /// # Errors
    /// `NoSuchKeyspace`, `Closed`.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// use esker::Error;
    /// assert!(matches!(db.keyspace("users"), Err(Error::NoSuchKeyspace { .. })));
    /// db.create_keyspace("users", Default::default())?;
    /// db.keyspace("users")?.put("ada", "Lovelace")?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias = "cf_handle")]
    pub fn keyspace(&self, name: &str) -> Result<Keyspace> {
        self.core().store.health.check_open()?;
        Ok(Keyspace::new(self.default.handle.clone(), self.core().keyspace(name)?))
    }

    /// The names of all keyspaces, ascending.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// db.create_keyspace("users", Default::default())?;
    /// assert_eq!(db.keyspaces(), ["default", "users"]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias = "list_cf")]
    pub fn keyspaces(&self) -> Vec<String> {
        self.core().all_keyspaces().iter().map(|keyspace| keyspace.name().to_owned()).collect()
    }

    /// Creates a keyspace and makes it durable. What `options` does not set comes from the store's builder,
    /// as it will at the next opening: from its [options for this name](crate::Builder::keyspace_options), or
    /// else from its [defaults](crate::Builder::keyspace_defaults). This includes hooks.
    ///
    /// # Errors
    /// `KeyspaceExists`; `Invalid` if the name or an option is not acceptable; `ReadOnly`; `Closed`; `Io`.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// use esker::{Db, KeyspaceOptions};
    /// let db = Db::open(dir.path())?;
    /// let users = db.create_keyspace("users", KeyspaceOptions::new())?;
    /// users.put("1", "ada")?;
    /// assert!(users.contains_key("1")? && !db.contains_key("1")?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias = "create_cf")]
    pub fn create_keyspace(&self, name: &str, options: KeyspaceOptions) -> Result<Keyspace> {
        let core = self.core();
        core.store.health.check_writable()?;
        check_name(name)?;
        options.check()?;
        check_formats(&core.formats, &options)?;
        let is_new =
            || core.keyspace(name).map_or(Ok(()), |_| Err(Error::KeyspaceExists { name: name.to_owned() }));
        is_new()?;
        // This may call the program's `keyspace_options_by`, so it comes before the lock.
        let create =
            |options: &KeyspaceOptions| recorded::create(&core.settings, &core.formats, name, options);
        let (mut record, mut in_force) = create(&options)?;
        if let Some(limit) = &self.handle.limit {
            Limit::check(&in_force)?;
            if in_force.compaction == CompactionStrategy::default() {
                (record, in_force) = create(&limit.fit(options))?;
            }
        }
        let _ddl = core.locks.ddl.lock();
        core.unnumbered.announce();
        core.store.health.check_writable()?;
        is_new()?;
        let id = core.store.versions.new_keyspace_id();
        let edit = KeyspaceEdit { id, record: Some(record.clone()), ..KeyspaceEdit::default() };
        core.log_and_apply(VersionEdit::of(edit), |_| ())?;
        let (stock, version) = (core.caches.stock.clone(), core.store.versions.version(id)?);
        let keyspace = KeyspaceState::new(id, record, in_force, stock, version, Ages::default());
        let keyspace = Arc::new(keyspace);
        core.committer.add_keyspace(keyspace.clone(), None);
        core.keyspaces.insert(keyspace.clone());
        core.share_memory(false);
        Ok(Keyspace::new(self.default.handle.clone(), keyspace))
    }

    /// Opens the keyspace of this name, or creates it if there is none. If it exists, changes the given
    /// options like [`set_options`](Keyspace::set_options). So a program can state its options in one place.
    ///
    /// # Errors
    /// Those of [`create_keyspace`](Db::create_keyspace), apart from `KeyspaceExists`, and of
    /// [`set_options`](Keyspace::set_options). In a [reader](Db::open_reader), `NoSuchKeyspace` until it has
    /// caught up with the creation.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// use esker::{Db, KeyspaceOptions};
    /// use std::time::Duration;
    /// for _ in 0..2 {
    ///     let db = Db::open(dir.path())?;
    ///     let hour = KeyspaceOptions::new().ttl(Duration::from_secs(3600));
    ///     let sessions = db.keyspace_or_create("sessions", hour)?;
    ///     sessions.put("token", "ada")?;
    /// }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias("open_tree", "open_partition"))]
    pub fn keyspace_or_create(&self, name: &str, options: KeyspaceOptions) -> Result<Keyspace> {
        loop {
            match self.keyspace(name) {
                Err(Error::NoSuchKeyspace { .. }) if self.core().reader.is_none() => {}
                Err(error) => return Err(error),
                Ok(keyspace) => match keyspace.set_options(options.clone()) {
                    // Another thread dropped it in the meantime.
                    Err(Error::NoSuchKeyspace { .. }) => {}
                    changed => return changed.map(|()| keyspace),
                },
            }
            match self.create_keyspace(name, options.clone()) {
                // Another thread created it in the meantime.
                Err(Error::KeyspaceExists { .. }) => {}
                created => return created,
            }
        }
    }

    /// Gives a keyspace another name, atomically and durably, after a [`sync`](Db::sync). It keeps its data,
    /// its options and its types. Its handles stay valid, and feeds that begin later show all its changes
    /// under the new name. Existing tables are not rewritten, so a repair without the MANIFEST may bring the
    /// old name back.
    ///
    /// # Errors
    /// `NoSuchKeyspace`, `KeyspaceExists`, `ReadOnly`, `Closed`, `Io`. `Invalid`:
    /// - for the default keyspace, or if the name is not acceptable;
    /// - if the [builder](crate::Builder::keyspace_options) would give the keyspace other options under the
    ///   new name;
    /// - while the store has a feed, a watch or a subscription, because those know keyspaces by name. For the
    ///   same reason, a [reader](Db::open_reader) must drop its feeds before it can catch up with the new
    ///   name.
    ///
    /// ```
    /// let db = esker::Db::in_memory()?;
    /// db.create_keyspace("draft", Default::default())?.put("k", "v")?;
    /// db.rename_keyspace("draft", "live")?;
    /// assert!(db.keyspace("live")?.contains_key("k")?);
    /// # Ok::<(), esker::Error>(())
    /// ```
    pub fn rename_keyspace(&self, from: &str, to: &str) -> Result<()> {
        let core = self.core();
        check_name(to)?;
        // A new name often says that a load is complete. So it must not survive a power loss that the load
        // does not.
        self.sync()?;
        let _ddl = core.locks.ddl.lock();
        let keyspace = core.keyspace(from)?;
        if keyspace.id == DEFAULT_KEYSPACE {
            return Err(Error::invalid("keyspace", "the default keyspace cannot be renamed"));
        }
        if core.keyspace(to).is_ok() {
            return Err(Error::KeyspaceExists { name: to.to_owned() });
        }
        let (before, options) = keyspace.record_and_options();
        recorded::check_new_name(&core.settings, &core.formats, &before, to)?;
        core.unnumbered.announce();
        // Held to the end, so that no feed begins meanwhile.
        let retention = core.retention.lock();
        core.store.health.check_writable()?;
        let has_feeds = retention.feeds.values().any(|feed| feed.backup_bytes.is_none());
        if has_feeds || !retention.ledger.subscriptions.is_empty() {
            let what =
                format!("feeds know `{from}` by its name; end the store's feeds and subscriptions first");
            return Err(Error::invalid("keyspace", what));
        }
        let record = KeyspaceRecord { name: to.to_owned(), ..(*before).clone() };
        let edit = KeyspaceEdit { id: keyspace.id, record: Some(record.clone()), ..KeyspaceEdit::default() };
        core.log_and_apply(VersionEdit::of(edit), |_| ())?;
        keyspace.change_options(record, (*options).clone());
        core.keyspaces.rename(&keyspace, to);
        Ok(())
    }

    /// Drops a keyspace and everything in it. This takes the same time for any size. Reads in progress
    /// continue, and new ones fail with `NoSuchKeyspace`.
    ///
    /// # Errors
    /// `NoSuchKeyspace`; `Invalid` for the default keyspace; `ReadOnly`; `Closed`; `Io`.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// let old = db.create_keyspace("old", Default::default())?;
    /// old.put("k", "v")?;
    /// db.drop_keyspace("old")?;
    /// assert_eq!(db.keyspaces(), ["default"]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias("drop_cf", "drop_tree"))]
    pub fn drop_keyspace(&self, name: &str) -> Result<()> {
        self.core().store.health.check_writable()?;
        match &self.handle.limit {
            None => self.remove_keyspace(name).map(drop),
            Some(limit) => limit.drop_keyspace(|| self.remove_keyspace(name)),
        }
    }

    fn remove_keyspace(&self, name: &str) -> Result<KeyspaceId> {
        let core = self.core();
        let _ddl = core.locks.ddl.lock();
        core.store.health.check_writable()?;
        let keyspace = core.keyspace(name)?;
        if keyspace.id == DEFAULT_KEYSPACE {
            return Err(Error::invalid(
                "keyspace",
                "the default keyspace cannot be dropped; delete its range `..`",
            ));
        }
        let end = |is_ending: bool| {
            keyspace.dropped.store(is_ending, Ordering::Release);
            keyspace.stop.store(is_ending, Ordering::Release);
        };
        end(true);
        // Compactions of this keyspace now end early. Wait for them and for flushes, because no tables may be
        // installed after the drop.
        let _compacting = keyspace.claims.claim_all();
        drop(keyspace.flushing.lock());
        let edit = |_, _| KeyspaceEdit { id: keyspace.id, dropped: true, ..KeyspaceEdit::default() };
        let bypass = Bypass::begin(core, std::slice::from_ref(&keyspace))
            .and_then(|bypass| bypass.commit(Marked::Drop, 0, edit).map(|_| bypass))
            // The keyspace is unchanged. If only the disk was full, writing to it can continue later.
            .inspect_err(|_| end(false))?;
        // Remove it from the committer first. After that, none of its memtables can be sealed any more.
        core.committer.remove_keyspace(keyspace.id);
        drop(bypass);
        core.keyspaces.remove(name);
        keyspace.forget_contents();
        core.replenish(0);
        // Writers that waited because of this keyspace now find that it is gone. Other writers may have space
        // again.
        core.committer.backpressure.progress.signal();
        core.committer.workers.wake();
        Ok(keyspace.id)
    }
}

/// # Read and change the options
impl Keyspace {
    /// The current options: the recorded ones, and the hooks that this program gave. `to_string` shows only
    /// the options that were set.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// let cache = db.create_keyspace("cache", esker::KeyspaceOptions::new().log(false))?;
    /// assert!(!cache.options().log);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn options(&self) -> Arc<KeyspaceOptions> {
        let newest = self.core().reader.as_ref().and_then(|_| self.newest().ok());
        newest.as_ref().unwrap_or(&self.state).options()
    }

    /// Changes the given options and keeps all others. The new options are recorded, and every later flush
    /// and compaction uses them. Existing tables are rewritten only when they are compacted.
    ///
    /// The log option and the kind cannot change after creation. A merge operator can be added, but not
    /// replaced. A change of the time to live syncs the log.
    ///
    /// # Errors
    /// `Invalid` if an option is not valid or cannot change. `ReadOnly`, `NoSuchKeyspace`, `Closed`, `Io`.
    /// After an error nothing has changed, except that after `Io` only the next opening shows which options
    /// were recorded.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// use esker::{KeyspaceOptions, options::ByLevel};
    /// use std::time::Duration;
    /// let cache = db.create_keyspace("cache", KeyspaceOptions::new().ttl(Duration::from_secs(60)))?;
    /// cache.set_options(KeyspaceOptions::new().format(ByLevel::all("plain".to_owned())))?;
    /// assert_eq!(cache.options().to_string(), "format plain, ttl 60s");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn set_options(&self, options: KeyspaceOptions) -> Result<()> {
        self.check_open()?;
        options.check()?;
        let core = self.core();
        let _ddl = core.locks.ddl.lock();
        let (_still, state) = (core.hold_still(), self.newest()?);
        let (before, current) = state.record_and_options();
        let (record, in_force) = recorded::change(&core.formats, &before, &current, &options)?;
        if record != *before {
            core.unnumbered.announce();
            core.store.health.check_writable()?;
            let edit =
                KeyspaceEdit { id: self.state.id, record: Some(record.clone()), ..KeyspaceEdit::default() };
            if in_force.ttl == current.ttl {
                let lifetimes_changed_after =
                    record.keeps_less_than(&before).then(|| core.committer.visible());
                core.log_and_apply(VersionEdit { lifetimes_changed_after, ..VersionEdit::of(edit) }, |_| ())?;
            } else {
                ttl::change_ttl(core, &self.state, in_force.ttl_millis(), edit)?;
            }
            core.unnumbered.option_changes.fetch_add(1, Ordering::SeqCst);
        } else if in_force.has_same_unrecorded(&current) {
            return Ok(());
        }
        state.change_options(record, in_force);
        core.reader.iter().for_each(|reader| reader.show(&core.keyspaces, core.committer.visible()));
        core.wake_for(&state);
        Ok(())
    }
}

pub(crate) fn check_name(name: &str) -> Result<()> {
    if name.is_empty() || name.len() > 255 || name.chars().any(char::is_control) {
        let what = "a keyspace's name has 1 to 255 bytes and no control characters";
        return Err(Error::invalid("keyspace", what));
    }
    Ok(())
}
