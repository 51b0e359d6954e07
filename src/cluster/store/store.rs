//! [`Store`]: a node's store on top of the engine. It opens its parts, holds them, and closes them.
//!
//! The new identity is durable before the store can be used. So whatever happens later, the next opening can
//! tell that the store was opened before.

use super::config::StoreConfig;
use super::damage::{Mender, check_lost_tables};
use super::engine::Engine;
use super::failure::{self, OpenError, StoreFailure};
use super::hints::Hints;
use super::identity::{Author, Continuity, Identity, Marks, left};
use super::keys::Records;
use super::keyspace::{KeyspaceDefinition, KeyspaceId};
use super::layout::{self, LEAVES};
use super::operation::{CopiedLeaves, Page};
use super::placement::Placement;
use super::progress::Progress;
use super::replicated::size::{self, DataSize};
use super::replicated::{ReplicatedKeyspace, options, pages};
use super::votes::Acceptor;
use super::watermark::{Gained, Settlement, Watermark};
use crate::causality::Shift;
use crate::id::NodeId;
use crate::random::Random;
use crate::ring::Partition;
use esker::{Builder, Db, Durability, KeyspaceOptions, WriteBatch};
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

/// The store of a node. All methods may be called from any thread.
///
/// The store reads no clock and uses no randomness of its own. So in a deterministic environment the same
/// calls have the same results.
pub struct Store {
    pub(super) engine: Engine,
    pub(super) records: Arc<Records>,
    pub(super) marks: Marks,
    pub(super) hints: Hints,
    pub(super) acceptor: Acceptor,
    pub(super) progress: Arc<Progress>,
    pub(super) placement: Placement,
    pub(super) mender: Mender,
    /// Whether opening the store removed the data of a cluster that the node had left.
    joins_again: bool,
}

impl Store {
    /// Opens the store in this directory, or creates it.
    ///
    /// `entropy` is the seed for ids and actors. It must be different for each opening, so that two copies of
    /// a directory never generate the same ids. `wall_millis` is the time in milliseconds since 1970.
    ///
    /// # Errors
    /// If the engine fails, or the store cannot read one of its own entries.
    pub fn open(
        path: impl AsRef<Path>,
        config: StoreConfig,
        continuity: Continuity,
        entropy: u64,
        wall_millis: u64,
    ) -> Result<Store, OpenError> {
        Store::open_by(Db::builder(), path, config, continuity, entropy, wall_millis)
    }

    /// Like [`open`](Store::open), with further options of the engine, such as a
    /// [key](Builder::encryption_key). The environment, the budget, the use of maps and the options of
    /// keyspaces are those of `config`.
    ///
    /// # Errors
    /// Those of [`open`](Store::open).
    pub fn open_by(
        builder: Builder,
        path: impl AsRef<Path>,
        config: StoreConfig,
        continuity: Continuity,
        entropy: u64,
        wall_millis: u64,
    ) -> Result<Store, OpenError> {
        let watermark = Arc::new(Watermark::of(&config));
        let of_keyspaces = watermark.clone();
        let db = builder
            .env(config.env.clone())
            .memory_budget(config.memory_budget)
            .table_io(config.table_io)
            .keyspace_options_by(move |name| options::options_with(name, &of_keyspaces))
            .open(path)?;
        let seqno = db.snapshot().seqno();
        let node = options::open_or_create(&db, layout::NODE, &watermark)?;
        let joins_again = config.joins && node.contains_key(left::LEFT_KEY)?;
        if joins_again {
            left::remove_replicated(&db, &node)?;
        }
        let engine = Engine { db, node, config };
        let ids = Random::new(entropy ^ wall_millis.rotate_left(32));
        let (author, settlement, ends) = Author::open(&engine, continuity, seqno, ids)?;
        // Set the gained leaves before the watermark, because they are exempt from it. Compaction may remove
        // records as soon as there is a watermark.
        watermark.set_gained(Gained::load(&engine.node)?);
        watermark.set_ends(ends);
        watermark.set(settlement);
        watermark.note_counter(author.last_dot().map_or(0, |dot| dot.counter));
        let records = Arc::new(Records::new(engine.clone(), author));
        let progress = Arc::new(Progress::new(records.clone(), watermark.clone(), settlement));
        check_lost_tables(&records, &progress)?;
        let placement = Placement::open(records.clone(), progress.clone())?;
        let marks = Marks::open(&engine)?;
        let hints =
            Hints::open(records.clone(), options::open_or_create(&engine.db, layout::HINTS, &watermark)?)?;
        let acceptor = Acceptor::open(records.clone())?;
        let mender = Mender::new(records.clone(), progress.clone());
        hints.drop_damaged()?;
        Ok(Store { engine, records, marks, hints, acceptor, progress, placement, mender, joins_again })
    }

    /// Closes the store and records that it was closed properly, so that it can keep its actor.
    ///
    /// # Errors
    /// If something could not be made durable. The store is closed nevertheless, and takes a new actor when
    /// it is opened again.
    pub fn close(&self) -> Result<(), StoreFailure> {
        let keyspaces = self.records.keyspaces.all().clone();
        keyspaces.values().for_each(|replicated| replicated.digests.stop_counting());
        // A thread that holds a stripe may have taken a dot whose write is not submitted yet. So this waits
        // for all stripes.
        let _stripes = self.records.stripes.lock_all();
        self.records.author.close()
    }

    /// The identity of the store.
    pub fn identity(&self) -> Identity {
        self.records.author.identity()
    }

    /// Takes a new actor, for a store that has lost data. `ready` says whether it may answer reads. The
    /// change is durable when this returns.
    ///
    /// # Errors
    /// If the store cannot write. It keeps its identity then.
    #[cfg(test)]
    pub(crate) fn renew(&self, ready: bool) -> Result<Identity, StoreFailure> {
        let renewed = self.records.author.renewed(ready);
        if !ready {
            self.progress.verify_again()?;
        }
        self.progress.adopt(renewed.clone()).map(|()| renewed)
    }

    /// Whether the node had left its cluster, and this opening removed the data of that cluster.
    pub fn joins_again(&self) -> bool {
        self.joins_again
    }

    /// The stored marks, by member; see [`KeepMarks`](super::StoreOperation::KeepMarks).
    pub fn marks(&self) -> Vec<(NodeId, u64)> {
        let shift = self.progress.watermark.ends().shift().map(Shift::to_mark);
        shift.into_iter().chain(self.marks.stored()).collect()
    }

    /// The progress that was stored last.
    pub fn settlement(&self) -> Settlement {
        self.progress.settlement()
    }

    /// The cluster state that was stored last.
    pub fn cluster_state_bytes(&self) -> Option<Vec<u8>> {
        self.placement.cluster_state()
    }

    /// The definitions of all replicated keyspaces, by number.
    pub(crate) fn keyspaces(&self) -> Vec<KeyspaceDefinition> {
        self.records.keyspaces.all().values().map(|replicated| replicated.definition.clone()).collect()
    }

    /// About how many bytes each replicated keyspace takes on the disk, without what is known to be dead.
    pub(crate) fn stored_bytes(&self) -> BTreeMap<KeyspaceId, u64> {
        let stats = self.engine.db.stats();
        let bytes_of = |name: &str| {
            let Some(stats) = stats.keyspaces.iter().find(|keyspace| keyspace.name == name) else { return 0 };
            let in_tables: u64 = stats.levels.iter().map(|level| level.bytes).sum();
            in_tables + stats.memtables.iter().map(|(bytes, _)| bytes).sum::<u64>()
        };
        let mut stored = BTreeMap::new();
        for (id, replicated) in self.records.keyspaces.all().iter() {
            stored.insert(*id, bytes_of(replicated.heads.name()) + bytes_of(replicated.bodies.name()));
        }
        stored
    }

    /// Sets engine options by keyspace name. The options apply to existing plain keyspaces, and to replicated
    /// keyspaces, including those that are created later. The engine stores the options. Keyspaces that are
    /// not in `options` do not change.
    ///
    /// # Errors
    /// `Invalid` if an option is invalid, or does not suit replicated keyspaces, such as a time to live;
    /// errors of the engine.
    pub fn set_keyspace_options(&self, options: BTreeMap<String, KeyspaceOptions>) -> esker::Result<()> {
        self.placement.set_keyspace_options(options)
    }

    /// The engine.
    pub fn db(&self) -> &Db {
        &self.engine.db
    }

    /// Runs one piece of the engine's background work, if its environment leaves that to the caller. Returns
    /// `false` if there was nothing to do.
    ///
    /// # Errors
    /// The error of the work. The store is read-only after it.
    pub fn step_background(&self) -> Result<bool, StoreFailure> {
        self.engine.db.step_background().map_err(failure::of_write)
    }

    /// Checks that the store accepts writes.
    ///
    /// # Errors
    /// The reason, if it accepts none.
    pub fn is_writable(&self) -> Result<(), String> {
        self.engine.db.write(WriteBatch::new(), Durability::Buffered).map_err(|error| error.to_string())
    }

    /// Whether the engine is slowing down or stopping writes because its background work is behind.
    pub fn is_stalled(&self) -> bool {
        self.engine.db.is_stalled()
    }

    /// Applies backpressure: sleeps as long as the engine would delay a write of `bytes` bytes, a few
    /// milliseconds at most. Call this before [`execute`](Store::execute). The engine never delays the writes
    /// of `execute`; it refuses them if it is too far behind.
    pub fn keep_step(&self, bytes: usize) {
        // Ignore errors. If the engine has failed, the write that follows reports the failure.
        let _ = self.engine.db.keep_step(bytes);
    }

    /// The number of hints for each target.
    pub fn hints_waiting(&self) -> BTreeMap<NodeId, u64> {
        self.hints.waiting()
    }

    /// Returns the parts of the ring in which other nodes missed writes whose hints did not fit. Each pair
    /// has the node, and the top 12 bits of the affected tokens.
    #[cfg(test)]
    pub(crate) fn dirty_buckets(&self) -> Vec<(NodeId, u16)> {
        self.hints.dirty_buckets()
    }

    /// Reads a page of records in the order of their storage keys, from `from` on. It ends after `records`
    /// records or `bytes` bytes of keys and values, but has at least one record if there is any. All records
    /// come from one snapshot. Unreadable records are skipped, and the page reports them.
    ///
    /// # Errors
    /// `NoSuchKeyspace`; `Engine` if a read failed without proof of damage. A rebuild skips damaged records,
    /// but retries after this error.
    pub fn page(
        &self,
        keyspace: KeyspaceId,
        from: &[u8],
        records: usize,
        bytes: usize,
        bodies: bool,
    ) -> Result<Page, StoreFailure> {
        let all = CopiedLeaves { leaves: 0..LEAVES, digest: 0 };
        self.page_of(keyspace, &[all], from, (records, bytes), bodies)
    }

    /// Like [`page`](Self::page), but reads only the records in `leaves`, which must be in ascending order.
    /// Skips a range of leaves if its `digest` is not 0 and equals this store's digest of the range.
    ///
    /// # Errors
    /// Those of [`page`](Self::page).
    pub(crate) fn page_of(
        &self,
        keyspace: KeyspaceId,
        leaves: &[CopiedLeaves],
        from: &[u8],
        (records, bytes): (usize, usize),
        bodies: bool,
    ) -> Result<Page, StoreFailure> {
        let (replicated, snapshot) = (self.records.keyspaces.get(keyspace)?, self.db().snapshot());
        let page = pages::read(&replicated, &snapshot, leaves, from, (records, bytes), bodies)?;
        Ok(Page { lone: self.progress.watermark.verified_lone(), ..page })
    }

    /// The number of keys that have a value in this store, and how many of them expire. Keys that only other
    /// replicas know are not included. The first query reads all records. Later ones read none, unless the
    /// keyspace was cleared beside a writer, the store removed partitions, or the wall clock went back.
    ///
    /// # Errors
    /// `NoSuchKeyspace`; `Unreadable` if a record is damaged; `Engine` for other errors of the engine.
    pub fn count(&self, keyspace: KeyspaceId, wall_millis: u64) -> Result<(u64, u64), StoreFailure> {
        let replicated = self.records.keyspaces.get(keyspace)?;
        let ReplicatedKeyspace { key_counter, heads, cleared, .. } = &*replicated;
        key_counter.count(self.db(), heads, cleared, wall_millis, || self.records.stripes.lock_all())
    }

    /// Estimates the average size of the given `partitions` of `keyspace`. `all` is the total number of
    /// partitions in the cluster. Reads only a sample of the records, and no separate values.
    ///
    /// # Errors
    /// `NoSuchKeyspace`.
    pub(crate) fn partition_size(
        &self,
        keyspace: KeyspaceId,
        partitions: impl Iterator<Item = Partition>,
        all: u32,
    ) -> Result<DataSize, StoreFailure> {
        Ok(size::estimate(&*self.records.keyspaces.get(keyspace)?, &self.db().snapshot(), partitions, all))
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("path", &self.db().path()).finish_non_exhaustive()
    }
}
