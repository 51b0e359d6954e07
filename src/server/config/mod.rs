//! [`Config`]: the configuration of the server, from defaults, a file, the environment and flags. Later
//! sources override earlier ones.
//!
//! Each option is defined once, in the table in [`options`]. Its default is in [`Config::default`]. The flag,
//! the environment variable, the key in the file, `CONFIG GET` and `docs/server/configuration.md` are derived
//! from the table.

mod keyspaces;
mod maxmemory;
mod memory;
mod notifications;
mod options;
#[cfg(test)]
mod reference;
mod sources;
mod suggest;
mod value;

pub(crate) use maxmemory::show_policy;
pub(crate) use notifications::Classes;
pub(crate) use options::OPTIONS;
pub(crate) use sources::Sources;
pub(crate) use value::{
    Siblings, conflicts as parse_conflicts, path, retention as parse_retention, show_conflicts,
};

use crate::tls::{Port, TlsFiles};
use esker::Durability;
use esker::memory::Eviction;
use esker::options::TableIo;
use esker_cluster::causality::ConflictMode;
use esker_cluster::request::Level;
use std::collections::BTreeSet;
use std::fmt;
use std::net::ToSocketAddrs as _;
use std::path::PathBuf;
use std::time::Duration;

/// The configuration of the server.
#[derive(Clone, Debug)]
pub(crate) struct Config {
    pub(crate) data: PathBuf,
    /// Empty if the store is not encrypted.
    pub(crate) key_file: PathBuf,
    /// A directory or the URL of a bucket. Empty if the store has no continuous backup.
    pub(crate) backup_to: PathBuf,
    pub(crate) backup_restore: bool,
    pub(crate) backup_keep: Duration,
    pub(crate) listen_resp: String,
    pub(crate) listen_peer: String,
    pub(crate) listen_http: String,
    pub(crate) advertise_resp: Option<String>,
    pub(crate) advertise_peer: Option<String>,
    pub(crate) advertise_http: Option<String>,
    pub(crate) join: Vec<String>,
    pub(crate) zone: String,
    pub(crate) dc: String,
    pub(crate) weight: u32,
    pub(crate) copy_pause: u32,
    pub(crate) replicas: u32,
    pub(crate) level: Level,
    pub(crate) conflicts: ConflictMode,
    pub(crate) siblings: Siblings,
    pub(crate) databases: Vec<String>,
    /// Whether to serve additional databases, up to the number that Redis clients expect. True unless the
    /// option `databases` is set.
    pub(crate) more_databases: bool,
    pub(crate) durability: Durability,
    /// Whether the option `durability` is `none`, by which the user accepts a cache.
    pub(crate) keeps_nothing: bool,
    pub(crate) memory_budget: u64,
    pub(crate) memory_maps: bool,
    /// In bytes a second, or 0 for no limit.
    pub(crate) compaction_rate: u64,
    /// In bytes a second, or 0 for no scrubbing.
    pub(crate) scrub_rate: u64,
    /// The size limit of the cache in bytes, or 0 if the server is not a cache.
    pub(crate) maxmemory: u64,
    pub(crate) maxmemory_policy: Eviction,
    pub(crate) max_pair_bytes: u64,
    pub(crate) max_request_bytes: u64,
    pub(crate) max_clients: usize,
    pub(crate) client_output_limit: u64,
    pub(crate) client_memory: u64,
    pub(crate) client_write_timeout: Duration,
    pub(crate) request_timeout: Duration,
    /// The value at the start. `CONFIG SET` does not change this field.
    pub(crate) notify_keyspace_events: Classes,
    /// Whether clients may use scripts.
    pub(crate) scripts: bool,
    pub(crate) script_time_limit: Duration,
    pub(crate) shutdown_timeout: Duration,
    pub(crate) threads: usize,
    pub(crate) log: tracing::Level,
    pub(crate) password: Option<String>,
    /// What other nodes must know, if it is not `password`.
    pub(crate) cluster_secret: Option<String>,
    pub(crate) old_cluster_secret: Option<String>,
    /// Whether clients and nodes on other machines are refused while they have nothing to prove.
    pub(crate) protected_mode: bool,
    pub(crate) tls: TlsFiles,
    /// The ports that also take connections without TLS.
    pub(crate) tls_optional: Vec<Port>,
    pub(crate) users: Vec<UserConfig>,
    /// A warning for each variable that begins with `ESKER_` and is not an option.
    pub(crate) unknown_variables: Vec<String>,
    /// The table format and compression of each keyspace that sets them.
    pub(crate) keyspaces: keyspaces::ByName,
    /// The names of the options that the file, a variable or a flag has set.
    pub(crate) given: BTreeSet<&'static str>,
}

/// A user: a table `[[users]]` in the file.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct UserConfig {
    pub(crate) name: String,
    pub(crate) password: String,
    /// The keyspaces that the user may access. `None` means all.
    pub(crate) keyspaces: Option<Vec<String>>,
    /// The patterns of the channels that the user may use. `None` means all, unless the user is restricted.
    pub(crate) channels: Option<Vec<String>>,
    pub(crate) read_only: bool,
    /// Whether the user may use scripts.
    pub(crate) scripts: bool,
}

impl fmt::Debug for UserConfig {
    /// Omits the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let UserConfig { name, password: _, keyspaces, channels, read_only, scripts } = self;
        write!(
            f,
            "user {name} (keyspaces {keyspaces:?}, channels {channels:?}, read-only {read_only}, scripts {scripts})"
        )
    }
}

/// The default of `max_pair_bytes`. It is large enough for typical cache entries, such as a web page, an
/// image or a query result.
const DEFAULT_PAIR_BYTES: u64 = 1 << 20;

impl Default for Config {
    fn default() -> Config {
        Config {
            data: PathBuf::new(),
            key_file: PathBuf::new(),
            backup_to: PathBuf::new(),
            backup_restore: false,
            backup_keep: esker::tools::ContinuousOptions::new().keep_for,
            listen_resp: "127.0.0.1:6379".to_owned(),
            listen_peer: "127.0.0.1:7379".to_owned(),
            listen_http: "127.0.0.1:8379".to_owned(),
            advertise_resp: None,
            advertise_peer: None,
            advertise_http: None,
            join: Vec::new(),
            zone: "z1".to_owned(),
            dc: "dc1".to_owned(),
            weight: 1,
            copy_pause: 2,
            replicas: 3,
            level: Level::Quorum,
            conflicts: ConflictMode::Causal,
            siblings: Siblings::ByCluster,
            databases: vec![esker::DEFAULT_KEYSPACE_NAME.to_owned()],
            more_databases: true,
            durability: Durability::Synced,
            keeps_nothing: false,
            memory_budget: memory::default_budget(),
            memory_maps: true,
            compaction_rate: 0,
            scrub_rate: 4 << 20,
            maxmemory: 0,
            maxmemory_policy: Eviction::None,
            max_pair_bytes: DEFAULT_PAIR_BYTES,
            max_request_bytes: 16 << 20,
            max_clients: 20_000,
            client_output_limit: 64 << 20,
            client_memory: memory::default_client_memory(),
            client_write_timeout: Duration::from_secs(60),
            request_timeout: Duration::from_secs(5),
            notify_keyspace_events: Classes::default(),
            scripts: true,
            // Many client libraries wait 2 to 5 s for an answer, and then send the script again.
            script_time_limit: Duration::from_secs(2),
            shutdown_timeout: Duration::from_secs(10),
            threads: default_threads(),
            log: tracing::Level::INFO,
            password: None,
            cluster_secret: None,
            old_cluster_secret: None,
            protected_mode: true,
            tls: TlsFiles::default(),
            tls_optional: Vec::new(),
            users: Vec::new(),
            unknown_variables: Vec::new(),
            given: BTreeSet::new(),
            keyspaces: keyspaces::ByName::new(),
        }
    }
}

/// Returns the default number of threads for connections: the number of processors minus one, but at least
/// one. The spare processor is for flushes, compactions and syncs, which have their own threads. Fewer
/// threads also make it more likely that the thread that receives a request answers it too, which is cheaper.
fn default_threads() -> usize {
    std::thread::available_parallelism().map_or(1, |processors| processors.get().saturating_sub(1).max(1))
}

/// Returns whether the host of `address` is a wildcard for all interfaces: `0.0.0.0`, `0`, `[::]`, `[0::0]`
/// or `*`.
fn is_everywhere(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or("", |(host, _)| host);
    // Host names are not resolved here.
    let is_number = host.starts_with('[') || host.starts_with(|c: char| c.is_ascii_digit());
    let found = is_number.then(|| address.to_socket_addrs().ok()).flatten();
    host == "*" || found.into_iter().flatten().any(|address| address.ip().is_unspecified())
}

impl Config {
    /// Runs the checks that involve more than one option. An error is a sentence that says what is wrong and
    /// what to do.
    fn check(&mut self) -> Result<(), String> {
        if self.max_pair_bytes == DEFAULT_PAIR_BYTES {
            // The default limit for pairs is reduced if the limit for requests is lower.
            self.max_pair_bytes = self.max_pair_bytes.min(self.max_request_bytes.saturating_sub(1024));
        }
        if self.data.as_os_str().is_empty() {
            return Err(
                "the server needs a directory for its data; give one with `--data DIR`, or `data` in the file".to_owned(),
            );
        }
        let listen = [
            ("listen-resp", &self.listen_resp),
            ("listen-peer", &self.listen_peer),
            ("listen-http", &self.listen_http),
        ];
        for (i, (name, address)) in listen.iter().enumerate() {
            for (other, same) in listen.iter().skip(i + 1) {
                if address == same && !address.ends_with(":0") {
                    return Err(format!(
                        "`{name}` and `{other}` are both {address}; give each listener an address of its own"
                    ));
                }
            }
        }
        if self.advertise_peer.is_none() && is_everywhere(&self.listen_peer) {
            return Err(format!(
                "`listen-peer` is {}, which other nodes cannot connect to; say with `advertise-peer` where they reach this one",
                self.listen_peer
            ));
        }
        for (i, name) in self.databases.iter().enumerate() {
            if self.databases.iter().skip(i + 1).any(|other| other == name) {
                return Err(format!("`databases` names the keyspace `{name}` twice; name each once"));
            }
        }
        if self.max_request_bytes < self.max_pair_bytes + 1024 {
            return Err(format!(
                "`max-request-bytes` is {} and has no room for a pair of {} bytes, which `max-pair-bytes` allows; raise \
                 the one or lower the other",
                self.max_request_bytes, self.max_pair_bytes
            ));
        }
        keyspaces::check(&self.keyspaces, &self.databases)?;
        self.check_cache()?;
        self.check_tls()?;
        self.check_users()
    }

    pub(crate) fn table_io(&self) -> TableIo {
        if self.memory_maps { TableIo::Mmap } else { TableIo::Pread }
    }

    /// Whether the server keeps its pairs only in memory.
    pub(crate) fn is_cache(&self) -> bool {
        self.maxmemory > 0
    }

    /// Returns the end of an error message about an atomic write that is too large. It names the options that
    /// set the limit.
    pub(crate) fn batch_limit_source(&self) -> &'static str {
        if self.is_cache() { "maxmemory and memory-budget allow" } else { "memory-budget allows" }
    }

    /// Whether the file, a variable or a flag has set the option with this name, even to its default.
    pub(crate) fn is_given(&self, name: &str) -> bool {
        self.given.contains(name)
    }

    pub(crate) fn has_backup(&self) -> bool {
        !self.backup_to.as_os_str().is_empty()
    }

    /// What an acknowledged write survives, in the words of the option `durability`.
    pub(crate) fn durability_name(&self) -> String {
        value::name_of(&(!self.is_cache()).then_some(self.durability), &value::DURABILITY)
    }

    fn check_cache(&self) -> Result<(), String> {
        if !self.is_cache() {
            if self.keeps_nothing {
                return Err(
                    "`durability` is `none`, which makes a cache; give its size by `maxmemory`".to_owned()
                );
            }
            return Ok(());
        }
        // With these policies, the user has accepted that any key may go at any time.
        let may_lose_any_key =
            matches!(self.maxmemory_policy, Eviction::LeastRecentlyUsed | Eviction::LeastFrequentlyUsed);
        let expects_durability = self.is_given("durability") || !may_lose_any_key;
        let what = if !self.join.is_empty() {
            "is alone; remove `join`, or use `memory-budget` to limit the memory of a node"
        } else if !self.keyspaces.is_empty() {
            "takes no options for tables; remove `keyspaces`"
        } else if expects_durability && !self.keeps_nothing {
            "loses all its pairs when it stops; set `durability` to `none` if you want that, or else limit \
             the memory by `memory-budget`"
        } else {
            return Ok(());
        };
        Err(format!("`maxmemory` makes the server a cache, which {what}"))
    }

    fn check_tls(&self) -> Result<(), String> {
        let files = [
            ("tls-cert", &self.tls.certificate),
            ("tls-key", &self.tls.key),
            ("tls-ca", &self.tls.authority),
        ];
        let is_set = |set: bool| files.iter().find(|(_, file)| file.as_os_str().is_empty() != set);
        match (is_set(true), is_set(false)) {
            (Some((given, _)), Some((missing, _))) => Err(format!(
                "`{given}` is set and `{missing}` is not; TLS needs all of `tls-cert`, `tls-key` and `tls-ca`"
            )),
            (None, _) if !self.tls_optional.is_empty() => Err(
                "`tls-optional` has no effect without `tls-cert`, `tls-key` and `tls-ca`; set them, or remove it".to_owned(),
            ),
            _ => Ok(()),
        }
    }

    /// Returns the paths of the TLS files, or `None` if the node has no certificate.
    pub(crate) fn tls_files(&self) -> Option<TlsFiles> {
        (!self.tls.certificate.as_os_str().is_empty()).then(|| self.tls.clone())
    }

    fn check_users(&self) -> Result<(), String> {
        for (i, user) in self.users.iter().enumerate() {
            if self.users.iter().skip(i + 1).any(|other| other.name == user.name) {
                return Err(format!("the user `{}` is there twice in `users`; keep one", user.name));
            }
            for keyspace in user.keyspaces.iter().flatten() {
                if !self.databases.contains(keyspace) {
                    return Err(format!(
                        "the user `{}` may use the keyspace `{keyspace}`, which `databases` does not name; add it there, \
                         or take it off the user's list",
                        user.name
                    ));
                }
            }
        }
        if self.password.is_some() && self.users.iter().any(|user| user.name == "default") {
            return Err(
                "`password` is that of the user `default`, who is in `users` too; give it in one place"
                    .to_owned(),
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::is_everywhere;

    #[test]
    fn all_addresses_are_known_however_they_are_written() {
        for everywhere in ["0.0.0.0:1", "0:1", "[::]:1", "[::0]:1", "[0:0:0:0:0:0:0:0]:1", "*:1"] {
            assert!(is_everywhere(everywhere), "{everywhere}");
        }
        for one in ["127.0.0.1:1", "[::1]:1", "localhost:1", "node-0:1", "10.0.0.1:1"] {
            assert!(!is_everywhere(one), "{one}");
        }
    }
}
