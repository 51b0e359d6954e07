//! Opening a store: [`StoreConfig`], [`OpenError`] and [`Store::open`].
//!
//! The new identity is durable before the store can be used. So whatever happens later, the next opening can tell that the store
//! was opened before.

use super::directory_info::{CONDITION_KEY, DirectoryInfo};
use super::gained::Gained;
use super::hints::HintUsage;
use super::identity::{Continuity, IdGenerator, Identity};
use super::left::{FORMER_KEY, LEFT_KEY};
use super::marks::KnownMarks;
use super::replicated::{CLUSTER_KEY, KEYSPACES_KEY, ReplicatedKeyspace, open_or_create};
use super::settlement::{SETTLEMENT_KEY, Settlement, Watermark};
use super::store::{IdentityState, Store, Stripe};
use super::{layout, left, registry, votes};
use crate::causality::{HybridClock, Period, Periods};
#[cfg(feature = "testing")]
use crate::config::Protection;
use crate::config::protected;
use esker::{Db, Durability, Env, Error, Keyspace, LocalEnv, WriteBatch};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;
use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Mutex, RwLock};

pub(super) const IDENTITY_KEY: &str = "identity";

/// The settings of a store.
#[derive(Clone, Debug)]
pub struct StoreConfig {
    /// The largest number of siblings of a key. The store refuses a write that would exceed it. A key can still get more siblings
    /// when replicas merge their versions. Default 32.
    pub max_siblings: usize,
    /// The largest number of entries in a record's version vector after a write. The watermark and the entries of siblings
    /// always stay. Default 32.
    pub max_clock_entries: usize,
    /// Values up to this size are stored in the record itself. Default 256 bytes.
    pub inline_bytes: usize,
    /// How far counters from other nodes may be ahead of this store's wall clock, in milliseconds. The default is 2,230 years. So
    /// the store accepts counters from a wrong clock, and refuses only counters so high that no room is left for later ones.
    pub max_clock_lead_millis: u64,
    /// The largest number of hints for each target. Default 1,000,000.
    pub hint_limit_entries: u64,
    /// The largest total size of the hints for each target. Default 64 MiB.
    pub hint_limit_bytes: u64,
    /// The engine's memory budget, in bytes. Default 256 MiB.
    pub memory_budget: usize,
    /// The creation time of the data directory, from its file system, in any unit; 0 if unknown. It reveals a copy or a
    /// restored backup that has the inode of the original. Default 0.
    pub born: u64,
    /// Whether the node will join a cluster. If this is set and the node has left an earlier cluster, opening the store removes
    /// the data of that cluster. Default false.
    pub joins: bool,
    /// The length of a period. A delete frees space only after the period in which it was written; see
    /// [`super::Settlement`]. All nodes of a cluster must use the same length. Default 4.4 minutes.
    pub periods: Periods,
    /// The environment of the engine. Default [`LocalEnv`].
    pub env: Arc<dyn Env>,
    /// A safety mechanism to switch off. Tests use it to show that the mechanism is needed.
    #[cfg(feature = "testing")]
    pub unprotected: Option<Protection>,
    /// A hook through which the store runs closures that block on the engine's background work, for example in [`Store::update`]
    /// and [`Store::put_all`]. If the thread has other tasks, the hook can move them to another thread first. The default hook
    /// just calls the closure.
    pub wait: fn(&mut dyn FnMut()),
}

impl Default for StoreConfig {
    fn default() -> StoreConfig {
        StoreConfig {
            max_siblings: 32,
            max_clock_entries: 32,
            inline_bytes: 256,
            max_clock_lead_millis: 1 << 46,
            hint_limit_entries: 1_000_000,
            hint_limit_bytes: 64 << 20,
            memory_budget: 256 << 20,
            born: 0,
            joins: false,
            periods: Periods::default(),
            env: Arc::new(LocalEnv),
            #[cfg(feature = "testing")]
            unprotected: None,
            wait: |work| work(),
        }
    }
}

/// Why a store cannot be opened.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum OpenError {
    /// The engine failed.
    Engine(Error),
    /// An entry that the store wrote is damaged, or a newer version of Esker wrote it.
    Damaged {
        /// The entry of `esker.node`.
        entry: String,
    },
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OpenError::Engine(error) => error.fmt(f),
            OpenError::Damaged { entry } => write!(
                f,
                "the entry {entry} of the store is damaged, or was written by a newer Esker: open it with that, or restore the store from a backup"
            ),
        }
    }
}

impl std::error::Error for OpenError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            OpenError::Engine(error) => Some(error),
            OpenError::Damaged { .. } => None,
        }
    }
}

impl From<Error> for OpenError {
    fn from(error: Error) -> OpenError {
        OpenError::Engine(error)
    }
}

impl Store {
    /// Opens the store in this directory, or creates it.
    ///
    /// `entropy` is the seed for ids and actors. It must be different for each opening, so that two copies of a
    /// directory never generate the same ids. `wall_millis` is the time in milliseconds since 1970.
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
        // Until the settlement is read there is no watermark, so compaction drops no records.
        let mut watermark = Watermark::new(config.periods, Settlement::default());
        (watermark.is_enforced, watermark.keeps_prev) =
            (protected!(config, Watermarks), protected!(config, OldestPrev));
        watermark.excepts_gained = protected!(config, GainedLeaves);
        let watermark = Arc::new(watermark);
        let of_keyspaces = watermark.clone();
        let db = Db::builder()
            .env(config.env.clone())
            .memory_budget(config.memory_budget)
            .keyspace_options_by(move |name| layout::options_with(name, &of_keyspaces))
            .open(path)?;
        // The last sequence number before this opening writes anything.
        let seqno = db.snapshot().seqno();
        let node = open_or_create(&db, layout::NODE, &watermark)?;
        let joins_again = config.joins && node.contains_key(LEFT_KEY)?;
        if joins_again {
            left::remove_replicated(&db, &node)?;
        }
        let directory_info =
            DirectoryInfo { born: config.born, repaired: db.recovery().repaired, empty: false };
        let ids = IdGenerator::new(entropy ^ wall_millis.rotate_left(32));
        let (mut identity_state, settlement) =
            begin_identity(&db, &node, continuity, directory_info, seqno, ids)?;
        identity_state.counter_floor = settlement.counter_floor(config.periods);
        // Set the gained leaves before the watermark, because they are exempt from it. Compaction may remove records as soon as
        // there is a watermark.
        watermark.set_gained(Gained::load(&node)?);
        watermark.set(settlement);
        let mut keyspaces = BTreeMap::new();
        for definition in registered(&node)? {
            keyspaces.insert(
                definition.id,
                Arc::new(ReplicatedKeyspace::open(&db, definition, settlement, &watermark)?),
            );
        }
        let marks = KnownMarks::open(&node)?;
        let cluster_state = node.get(CLUSTER_KEY)?.map(|bytes| bytes.to_vec());
        let hints = open_or_create(&db, layout::HINTS, &watermark)?;
        let hint_usage = HintUsage::open(&node, &hints, config.hint_limit_entries, config.hint_limit_bytes)?;
        let store = Store {
            promises: Mutex::new(votes::load_promises(&node)?),
            db,
            node,
            hints,
            config,
            keyspaces: RwLock::new(keyspaces),
            stripes: (0..Store::STRIPES).map(|_| Mutex::new(Stripe::default())).collect(),
            identity_state: Mutex::new(identity_state),
            hint_usage: Mutex::new(hint_usage),
            cluster_state: Mutex::new(cluster_state),
            marks: Mutex::new(marks),
            settlement: Mutex::new(settlement),
            watermark,
            mending: Mutex::default(),
            lost_since: AtomicU32::new(0),
            joins_again,
            keyspace_options: Mutex::default(),
        };
        store.drop_damaged_hints()?;
        Ok(store)
    }
}

/// Determines the identity for this opening, and makes it durable.
fn begin_identity(
    db: &Db,
    node: &Keyspace,
    continuity: Continuity,
    mut directory_info: DirectoryInfo,
    seqno: u64,
    mut ids: IdGenerator,
) -> Result<(IdentityState, Settlement), OpenError> {
    let noted = match node.get(CONDITION_KEY)? {
        // Esker 0.1.0 did not write this entry, and its repairs left no trace.
        None => DirectoryInfo::default(),
        Some(bytes) => {
            let damaged = || OpenError::Damaged { entry: format!("`{CONDITION_KEY}`") };
            DirectoryInfo::decode(&bytes).ok_or_else(damaged)?
        }
    };
    let mut settlement = Settlement::load(node)?;
    if noted.repaired < directory_info.repaired {
        // The repair may have lost writes that other replicas have.
        settlement.verified = Period::default();
    }
    let is_whole = noted.is_of(directory_info.born) && noted.repaired >= directory_info.repaired;
    if directory_info.born == 0 {
        directory_info.born = noted.born;
    }
    let (identity, lease) = match node.get(IDENTITY_KEY)? {
        None => {
            (Identity { alone: !node.contains_key(FORMER_KEY)?, ..Identity::fresh(continuity, &mut ids) }, 0)
        }
        Some(bytes) => {
            let damaged = || OpenError::Damaged { entry: format!("`{IDENTITY_KEY}`") };
            let (before, lease) = Identity::decode(&bytes).ok_or_else(damaged)?;
            let identity = before.reopened(continuity, is_whole, seqno, &mut ids);
            (Identity { empty: noted.empty && !identity.ready, ..identity }, lease)
        }
    };
    directory_info.empty = identity.empty;
    let mut batch = WriteBatch::new();
    node.put_to(&mut batch, IDENTITY_KEY, identity.encode(lease));
    node.put_to(&mut batch, CONDITION_KEY, directory_info.encode());
    node.put_to(&mut batch, SETTLEMENT_KEY, settlement.encode());
    db.write(batch, Durability::Synced)?;
    let identity_state = IdentityState {
        directory_info,
        identity,
        clock: HybridClock::resumed(lease),
        lease,
        ids,
        actor_since: None,
        retired_actors: BTreeSet::new(),
        future_clock: None,
        counter_floor: 0,
    };
    Ok((identity_state, settlement))
}

fn registered(node: &Keyspace) -> Result<Vec<super::KeyspaceDefinition>, OpenError> {
    let Some(bytes) = node.get(KEYSPACES_KEY)? else { return Ok(Vec::new()) };
    registry::decode(&bytes).ok_or_else(|| OpenError::Damaged { entry: format!("`{KEYSPACES_KEY}`") })
}
