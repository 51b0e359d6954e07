//! [`Server`]: the state that all connections share.

use crate::config::Config;
use crate::database::{Databases, OpenError};
use crate::metrics::Metrics;
use crate::node::NodeHandle;
use crate::resp::{
    Access, COMMANDS, ClientMemory, Clients, Limits, MAX_NODE_REQUESTS, PipelinePool, Scripts,
};
use crate::warnings;
use esker::Db;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Instant, SystemTime};
use tokio::sync::Semaphore;

/// The state that all connections share.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) config: Config,
    pub(crate) node: NodeHandle,
    /// The engine of the node's store.
    pub(crate) db: Db,
    /// The store in memory that has all pairs, if `maxmemory` is set.
    pub(crate) cache: Option<Db>,
    pub(crate) databases: Databases,
    pub(crate) access: Access,
    pub(crate) clients: Clients,
    pub(crate) client_memory: Arc<ClientMemory>,
    pub(crate) limits: Limits,
    pub(crate) metrics: Metrics,
    pub(crate) pipelines: PipelinePool,
    pub(crate) scripts: Scripts,
    /// Limits how many requests pipelines send to the node at once. A pipeline holds a permit for each request until all are
    /// answered, but for some milliseconds at most.
    pub(crate) node_request_permits: Semaphore,
    pub(crate) started: Instant,
    /// Differs for each run of the server.
    pub(crate) run_id: String,
    pub(crate) addresses: OnceLock<Addresses>,
    ready: AtomicBool,
    /// What the engine had counted at the last reset.
    removed_at_reset: Mutex<RemovedKeys>,
}

/// How many keys were removed without a command.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RemovedKeys {
    pub(crate) expired: u64,
    pub(crate) evicted: u64,
}

/// The addresses of the listeners, with the ports that the system chose.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Addresses {
    pub(crate) resp: SocketAddr,
    pub(crate) peer: SocketAddr,
    pub(crate) http: SocketAddr,
}

impl Server {
    /// The number of copies of a new keyspace: the option `replicas`, or the replication factor of the cluster if that is higher.
    /// An operator may have given existing keyspaces another number.
    pub(crate) fn copies_of_new_keyspaces(&self, of_cluster: u8) -> u8 {
        u8::try_from(self.config.replicas).unwrap_or(u8::MAX).max(of_cluster)
    }

    /// Opens the databases of a node, and creates the state that the connections share.
    pub(crate) fn new(config: Config, node: NodeHandle, cache: Option<Db>) -> Result<Server, OpenError> {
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
        let request = usize::try_from(config.max_request_bytes).unwrap_or(usize::MAX);
        let limits = Limits { arguments: 1 << 20, bulk: request, request };
        Ok(Server {
            access: Access::new(&config),
            clients: Clients::default(),
            client_memory: Arc::new(ClientMemory::new(config.client_memory, config.max_request_bytes)),
            limits,
            metrics: Metrics::new(COMMANDS.iter().map(|command| command.name)),
            pipelines: PipelinePool::default(),
            scripts: Scripts::default(),
            node_request_permits: Semaphore::new(MAX_NODE_REQUESTS),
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

    /// The engine that the commands of clients use.
    pub(crate) fn served_db(&self) -> &Db {
        self.cache.as_ref().unwrap_or(&self.db)
    }

    /// The keys that were removed, since the start or the last reset.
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

    /// Returns an error if the server is not ready, or if its store refuses writes.
    pub(crate) fn readiness(&self) -> Result<(), String> {
        if !self.ready.load(Ordering::Acquire) {
            return Err("the server is starting or stopping".to_owned());
        }
        match self.served_db().stats().read_only {
            Some(reason) => Err(format!("the store takes no writes: {reason}")),
            None => Ok(()),
        }
    }
}

/// 40 hexadecimal digits that differ for each run. They are made from the time, the process id and a memory address.
fn run_id() -> String {
    let time = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |t| t.as_nanos());
    let seed = format!("{time} {} {:p}", std::process::id(), &time);
    let hash = xxhash_rust::xxh3::xxh3_128(seed.as_bytes());
    format!("{hash:032x}{:08x}", time as u32)
}
