//! [`Server`]: the state that all connections share.

use crate::access::Access;
use crate::addresses::Addresses;
use crate::clients::{ClientMemory, Clients};
use crate::config::Config;
use crate::database::{Databases, OpenError, sweep};
use crate::events::{Events, Post};
use crate::metrics::{Counter, Metrics};
use crate::node::NodeHandle;
use crate::warnings;
use esker::Db;
use esker_cluster::store::MAX_USER_KEY_LEN;
use esker_redis::{Command, Lookups, Options, Redis, Table};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Instant, SystemTime};

/// The state that all connections share.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) config: Config,
    pub(crate) node: NodeHandle,
    /// The engine of the node's store.
    pub(crate) db: Db,
    /// The in-memory store that holds all pairs when the server is a cache (`maxmemory` is set).
    pub(crate) cache: Option<Db>,
    pub(crate) databases: Databases,
    pub(crate) redis: Arc<Redis>,
    pub(crate) events: Arc<Events>,
    pub(crate) access: Arc<Access>,
    pub(crate) clients: Arc<Clients>,
    pub(crate) client_memory: Arc<ClientMemory>,
    pub(crate) metrics: Metrics,
    pub(crate) lookups: Arc<LookupCounters>,
    pub(crate) started: Instant,
    /// An identifier that changes each time the server starts.
    pub(crate) run_id: String,
    pub(crate) addresses: OnceLock<Addresses>,
    /// Whether a restore into the cluster is unfinished. Clients then get no keys.
    pub(crate) is_restoring: Arc<AtomicBool>,
    ready: AtomicBool,
    /// The engine's counts of removed keys at the last `CONFIG RESETSTAT`.
    removed_at_reset: Mutex<RemovedKeys>,
}

/// The [`Lookups`] of all Redis clients. The engine's counts will not do: they include the reads that writes
/// need.
#[derive(Debug, Default)]
pub(crate) struct LookupCounters {
    pub(crate) hits: Counter,
    pub(crate) misses: Counter,
}

impl LookupCounters {
    /// Counts one lookup.
    pub(crate) fn count(&self, is_found: bool) {
        (if is_found { &self.hits } else { &self.misses }).add(1);
    }

    pub(crate) fn add(&self, Lookups { hits, misses }: Lookups) {
        // An addition of 0 would make threads share the counter's cache line for nothing.
        (hits > 0).then(|| self.hits.add(hits));
        (misses > 0).then(|| self.misses.add(misses));
    }
}

/// Counts of the keys that were removed by expiry or eviction, and not by a client's command.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RemovedKeys {
    pub(crate) expired: u64,
    pub(crate) evicted: u64,
}

impl Server {
    /// Returns the number of replicas for a new keyspace: the option `replicas`, or the cluster's replication
    /// factor `of_cluster` if that is higher. Existing keyspaces may differ, because an operator can change
    /// their number.
    pub(crate) fn copies_of_new_keyspaces(&self, of_cluster: u8) -> u8 {
        u8::try_from(self.config.replicas).unwrap_or(u8::MAX).max(of_cluster)
    }

    /// Opens the databases of a node, and creates the state that the connections share. `commands` are the
    /// server's own.
    pub(crate) fn new(
        config: Config,
        node: NodeHandle,
        cache: Option<Db>,
        commands: &'static [Command],
    ) -> Result<Server, OpenError> {
        let db = node.store().db().clone();
        node.store().set_keyspace_options(config.keyspaces.clone())?;
        let databases = Databases::open(
            cache.as_ref().unwrap_or(&db),
            &node,
            &config.databases,
            config.more_databases,
            config.durability,
            config.request_timeout,
        )?;
        let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        let options = Options {
            max_pair_bytes: size(config.max_pair_bytes),
            max_key_bytes: MAX_USER_KEY_LEN,
            max_request_bytes: size(config.max_request_bytes),
            client_output_limit: size(config.client_output_limit),
            script_time_limit: config.script_time_limit,
            max_batch_bytes: cache.as_ref().unwrap_or(&db).max_batch_bytes(),
            batch_limit_source: config.batch_limit_source(),
        };
        let redis = Redis::new(table(commands), options);
        let post = Post {
            clients: Arc::default(),
            memory: Arc::new(ClientMemory::new(config.client_memory, config.max_request_bytes)),
            access: Arc::new(Access::new(&config)),
            keyspaces: (0..databases.count()).filter_map(|n| Some(databases.get(n)?.name.clone())).collect(),
            limit: config.client_output_limit,
        };
        let events = Events::new(post, redis.clone(), node.clone(), config.notify_keyspace_events);
        Ok(Server {
            access: events.post.access.clone(),
            clients: events.post.clients.clone(),
            client_memory: events.post.memory.clone(),
            is_restoring: events.is_restoring.clone(),
            events,
            metrics: Metrics::new(redis.table.commands().iter().map(|command| command.name)),
            redis,
            lookups: Arc::default(),
            started: Instant::now(),
            run_id: run_id(),
            addresses: OnceLock::new(),
            ready: AtomicBool::new(false),
            removed_at_reset: Mutex::default(),
            config,
            node,
            db,
            cache,
            databases,
        })
    }

    /// Returns the store that serves clients' commands: the in-memory cache if there is one, otherwise the
    /// node's store.
    pub(crate) fn served_db(&self) -> &Db {
        self.cache.as_ref().unwrap_or(&self.db)
    }

    /// Removes expired keys until the future is dropped.
    pub(crate) async fn remove_expired_keys(self: Arc<Self>) {
        sweep(&self.databases, |expired| self.metrics.expired.add(expired)).await;
    }

    /// Returns how many keys have expired or been evicted since the server started, or since the last
    /// `CONFIG RESETSTAT`.
    pub(crate) fn removed_keys(&self) -> RemovedKeys {
        let before = *self.removed_at_reset.lock().unwrap_or_else(PoisonError::into_inner);
        let now = self.removed_by_engine();
        RemovedKeys {
            expired: self.metrics.expired.get() + now.expired.saturating_sub(before.expired),
            evicted: now.evicted.saturating_sub(before.evicted),
        }
    }

    fn removed_by_engine(&self) -> RemovedKeys {
        match self.served_db().memory_usage() {
            Some(usage) => RemovedKeys { expired: usage.expired, evicted: usage.evicted },
            None => RemovedKeys { expired: self.db.stats().expired, evicted: 0 },
        }
    }

    /// Resets the counters, for `CONFIG RESETSTAT`.
    pub(crate) fn reset_counters(&self) {
        self.metrics.reset();
        self.lookups.hits.reset();
        self.lookups.misses.reset();
        *self.removed_at_reset.lock().unwrap_or_else(PoisonError::into_inner) = self.removed_by_engine();
    }

    /// Warnings about the configuration, for the operator.
    pub(crate) fn warnings(&self) -> Vec<String> {
        self.addresses.get().map_or_else(Vec::new, |addresses| warnings::warnings(&self.config, addresses))
    }

    /// Sets whether the server is ready. A server that starts or stops is not.
    pub(crate) fn set_ready(&self, ready: bool) {
        self.ready.store(ready, Ordering::Release);
    }

    /// False while the server is starting or stopping.
    pub(crate) fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Acquire)
    }

    /// Returns an error if the server is not ready, or if its store refuses writes.
    pub(crate) fn readiness(&self) -> Result<(), String> {
        if !self.is_ready() {
            return Err("the server is starting or stopping".to_owned());
        }
        match why_no_writes(&self.served_db().stats()) {
            Some(reason) => Err(format!("the store takes no writes: {reason}")),
            None => Ok(()),
        }
    }
}

/// Why a store takes no writes, or only deletes.
pub(crate) fn why_no_writes(stats: &esker::stats::Stats) -> Option<String> {
    let full = || "the disk is full; free some space, or delete keys".to_owned();
    stats.read_only.clone().or_else(|| stats.is_disk_full.then(full))
}

/// Joins the server's commands and those of `esker-redis`. Of two with the same name, the server's is taken.
fn table(own: &'static [Command]) -> Table {
    let is_replaced = |command: &Command| own.iter().any(|own| own.name == command.name);
    let others = esker_redis::COMMANDS.iter().flat_map(|rows| rows.split(is_replaced));
    Table::new(&others.chain([own]).collect::<Vec<_>>())
}

/// Returns an identifier for this run of the server: 40 hexadecimal digits, derived from the time, the
/// process id and a memory address.
fn run_id() -> String {
    let time = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |t| t.as_nanos());
    let seed = format!("{time} {} {:p}", std::process::id(), &time);
    let hash = xxhash_rust::xxh3::xxh3_128(seed.as_bytes());
    format!("{hash:032x}{:08x}", time as u32)
}
