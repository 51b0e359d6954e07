//! The table of options.

use super::value::{self, InvalidValue};
use super::{Config, maxmemory};

/// The value of an option, from one of the sources.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OptionValue {
    /// A text. If the option is a list, commas separate its elements.
    Text(String),
    /// A list from the file.
    List(Vec<String>),
}

impl OptionValue {
    fn text(&self) -> Result<&str, InvalidValue> {
        match self {
            OptionValue::Text(text) => Ok(text),
            OptionValue::List(_) => Err("a list is given and one value is wanted".to_owned()),
        }
    }

    fn list(&self) -> Vec<String> {
        match self {
            OptionValue::Text(text) => {
                text.split(',').map(|part| part.trim().to_owned()).filter(|part| !part.is_empty()).collect()
            }
            OptionValue::List(list) => list.clone(),
        }
    }
}

/// The definition of one configuration option.
pub(crate) struct OptionInfo {
    /// The option's key in the configuration file. The flag is `--` followed by this name.
    pub(crate) name: &'static str,
    /// The kind of value that the option takes, such as "size" or "address".
    pub(crate) kind: &'static str,
    /// The option's description, for the help text and `docs/configuration.md`.
    pub(crate) what: &'static str,
    pub(crate) set: fn(&mut Config, &OptionValue) -> Result<(), InvalidValue>,
    pub(crate) show: fn(&Config) -> String,
}

impl OptionInfo {
    /// Returns the name of the option's environment variable.
    pub(crate) fn variable(&self) -> String {
        format!("ESKER_{}", self.name.replace('-', "_").to_uppercase())
    }

    /// Returns whether the option's value must be hidden.
    pub(crate) fn is_secret(&self) -> bool {
        self.name == "password"
    }
}

macro_rules! option {
    ($name:literal, $kind:literal, $what:expr, $set:expr, $show:expr) => {
        OptionInfo { name: $name, kind: $kind, what: $what, set: $set, show: $show }
    };
}

fn optional(value: &Option<String>) -> String {
    value.clone().unwrap_or_default()
}

/// All options, in the order in which `docs/configuration.md` lists them.
pub(crate) const OPTIONS: &[OptionInfo] = &[
    option!(
        "data",
        "directory",
        "The directory of the store, created if it is missing. Required.",
        |c, v| v.text().map(|text| c.data = text.into()),
        |c| c.data.display().to_string()
    ),
    option!(
        "listen-resp",
        "address",
        "Where Redis clients connect. With port 0, here and below, the system chooses a port and the node prints it.",
        |c, v| value::address(v.text()?).map(|a| c.listen_resp = a),
        |c| c.listen_resp.clone()
    ),
    option!(
        "listen-peer",
        "address",
        "Where other nodes and gRPC clients connect.",
        |c, v| value::address(v.text()?).map(|a| c.listen_peer = a),
        |c| c.listen_peer.clone()
    ),
    option!(
        "listen-http",
        "address",
        "Where HTTP clients and `esker cluster` connect.",
        |c, v| value::address(v.text()?).map(|a| c.listen_http = a),
        |c| c.listen_http.clone()
    ),
    option!(
        "advertise-resp",
        "address",
        "The address that clients are told to use, if it differs from `listen-resp`.",
        |c, v| value::address(v.text()?).map(|a| c.advertise_resp = Some(a)),
        |c| optional(&c.advertise_resp)
    ),
    option!(
        "advertise-peer",
        "address",
        "The address that other nodes use, if it differs from `listen-peer`. Required if `listen-peer` is `0.0.0.0`.",
        |c, v| value::address(v.text()?).map(|a| c.advertise_peer = Some(a)),
        |c| optional(&c.advertise_peer)
    ),
    option!(
        "advertise-http",
        "address",
        "The HTTP address that other nodes use, if it differs from `listen-http`.",
        |c, v| value::address(v.text()?).map(|a| c.advertise_http = Some(a)),
        |c| optional(&c.advertise_http)
    ),
    option!(
        "join",
        "list of addresses",
        "Peer addresses of nodes of the cluster to join. Without any, the node begins a cluster or stays alone.",
        |c, v| {
            c.join = v.list().iter().map(|a| value::address(a)).collect::<Result<_, _>>()?;
            Ok(())
        },
        |c| c.join.join(",")
    ),
    option!(
        "zone",
        "name",
        "The failure domain of the node, such as its rack. Replicas of a key go to different zones if possible.",
        |c, v| v.text().map(|text| c.zone = text.to_owned()),
        |c| c.zone.clone()
    ),
    option!(
        "dc",
        "name",
        "The data centre of the node, for levels that count by data centre.",
        |c, v| v.text().map(|text| c.dc = text.to_owned()),
        |c| c.dc.clone()
    ),
    option!(
        "weight",
        "number",
        "How much data the node takes, relative to others.",
        |c, v| value::number(v.text()?, 1, 1000).map(|n| c.weight = n as u32),
        |c| c.weight.to_string()
    ),
    option!(
        "copy-pause",
        "number",
        "While the node copies data from other nodes and serves clients, it pauses this many times as long as it copies. A higher \
         value disturbs clients less; 0 copies at full speed.",
        |c, v| value::number(v.text()?, 0, 100).map(|n| c.copy_pause = n as u32),
        |c| c.copy_pause.to_string()
    ),
    option!(
        "replicas",
        "number",
        "Copies of each pair in replicated keyspaces.",
        |c, v| value::number(v.text()?, 1, 16).map(|n| c.replicas = n as u32),
        |c| c.replicas.to_string()
    ),
    option!(
        "level",
        "level",
        "The consistency level of requests that set none: ANY, ONE, TWO, THREE, QUORUM, ALL, LOCAL_ONE, LOCAL_QUORUM or \
         EACH_QUORUM.",
        |c, v| value::level(v.text()?).map(|l| c.level = l),
        |c| c.level.to_string()
    ),
    option!(
        "conflicts",
        "causal, last_write_wins or linearizable",
        "Concurrent writes in a cluster that this node begins: `causal` keeps all as siblings, \
         `last_write_wins` loses all but one, `linearizable` orders them.",
        |c, v| value::conflicts(v.text()?).map(|m| c.conflicts = m),
        |c| value::show_conflicts(c.conflicts)
    ),
    option!(
        "siblings",
        "error, newest or auto",
        "What `GET` returns for a key with several siblings. `auto` means `newest`, but `error` in clusters that \
         0.1.0 created.",
        |c, v| value::choose(v.text()?, &value::SIBLINGS).map(|s| c.siblings = s),
        |c| value::name_of(&c.siblings, &value::SIBLINGS)
    ),
    option!(
        "databases",
        "list of names",
        "The served keyspaces, in the order of their `SELECT` numbers. Missing ones are created. Without it, a single node \
         has 15 more databases, each created with its first write.",
        |c, v| {
            c.databases = v.list();
            c.more_databases = false;
            if c.databases.is_empty() { Err("the list is empty; name a keyspace".to_owned()) } else { Ok(()) }
        },
        |c| c.databases.join(",")
    ),
    option!(
        "durability",
        "synced or buffered",
        "What an acknowledged write survives: `synced` a power loss, `buffered` a killed process.",
        |c, v| value::choose(v.text()?, &value::DURABILITY).map(|d| c.durability = d),
        |c| value::name_of(&c.durability, &value::DURABILITY)
    ),
    option!(
        "memory-budget",
        "size",
        "Memory for memtables, caches and compaction.",
        |c, v| value::size(v.text()?, esker::MIN_MEMORY_BUDGET as u64, 1 << 46).map(|n| c.memory_budget = n),
        |c| value::show_size(c.memory_budget)
    ),
    option!(
        "maxmemory",
        "size as in Redis",
        "Unless 0, the server is a cache of this size: it keeps its pairs only in memory, and joins no cluster. `1m` is a million \
         bytes, `1mb` is 1MiB.",
        |c, v| maxmemory::size(v.text()?).map(|n| c.maxmemory = n),
        |c| c.maxmemory.to_string()
    ),
    option!(
        "maxmemory-policy",
        "noeviction, allkeys-lru, allkeys-lfu or volatile-ttl",
        "Which keys a full cache deletes: none, the least recently used, the least frequently used, or those that expire first.",
        |c, v| maxmemory::policy(v.text()?).map(|p| c.maxmemory_policy = p),
        |c| maxmemory::show_policy(c.maxmemory_policy)
    ),
    option!(
        "max-pair-bytes",
        "size",
        "The largest key and value together.",
        |c, v| value::size(v.text()?, 64, esker::MAX_VALUE_LEN as u64).map(|n| c.max_pair_bytes = n),
        |c| value::show_size(c.max_pair_bytes)
    ),
    option!(
        "max-request-bytes",
        "size",
        "The largest request, with all its arguments. After a larger one, the client is disconnected.",
        |c, v| value::size(v.text()?, 64 << 10, 1 << 30).map(|n| c.max_request_bytes = n),
        |c| value::show_size(c.max_request_bytes)
    ),
    option!(
        "max-clients",
        "number",
        "The most clients at once. Further ones get an error and are disconnected.",
        |c, v| value::number(v.text()?, 1, 1_000_000).map(|n| c.max_clients = n as usize),
        |c| c.max_clients.to_string()
    ),
    option!(
        "client-output-limit",
        "size",
        "Memory for one client's waiting answers. If one answer is larger, the client is disconnected.",
        |c, v| value::size(v.text()?, 64 << 10, 1 << 40).map(|n| c.client_output_limit = n),
        |c| value::show_size(c.client_output_limit)
    ),
    option!(
        "client-memory",
        "size",
        "Memory for the requests and answers of all clients, at least twice `max-request-bytes`. If it is full, the client \
         that holds most is disconnected.",
        |c, v| value::size(v.text()?, 1 << 20, 1 << 46).map(|n| c.client_memory = n),
        |c| value::show_size(c.client_memory)
    ),
    option!(
        "client-write-timeout",
        "time",
        "How long a client may read none of its waiting answers before it is disconnected.",
        |c, v| value::duration(v.text()?).map(|d| c.client_write_timeout = d),
        |c| value::show_duration(c.client_write_timeout)
    ),
    option!(
        "request-timeout",
        "time",
        "How long a request waits for replicas before its outcome counts as unknown; at most 60 s.",
        |c, v| value::duration_up_to(v.text()?, 60).map(|d| c.request_timeout = d),
        |c| value::show_duration(c.request_timeout)
    ),
    option!(
        "scripts",
        "yes or no",
        "Whether clients may use `EVAL`, its variants, and `SCRIPT`.",
        |c, v| value::boolean(v.text()?).map(|yes| c.scripts = yes),
        |c| if c.scripts { "yes" } else { "no" }.to_owned()
    ),
    option!(
        "script-time-limit",
        "time",
        "How long a script, or a transaction with scripts, may run; at most 60 s.",
        |c, v| value::duration_up_to(v.text()?, 60).map(|d| c.script_time_limit = d),
        |c| value::show_duration(c.script_time_limit)
    ),
    option!(
        "shutdown-timeout",
        "time",
        "How long a stopping node waits for clients to read their answers.",
        |c, v| value::duration(v.text()?).map(|d| c.shutdown_timeout = d),
        |c| value::show_duration(c.shutdown_timeout)
    ),
    option!(
        "threads",
        "number",
        "Threads that serve connections. The default leaves one processor to flushes, compactions and syncs.",
        |c, v| value::number(v.text()?, 1, 1024).map(|n| c.threads = n as usize),
        |c| c.threads.to_string()
    ),
    option!(
        "log",
        "error, warn, info, debug or trace",
        "The least important messages that are logged to standard error.",
        |c, v| value::choose(v.text()?, &value::LOG).map(|l| c.log = l),
        |c| value::name_of(&c.log, &value::LOG)
    ),
    option!(
        "password",
        "text",
        "The password of the user `default`. Without it and `users`, whoever connects may do everything.",
        |c, v| {
            let text = v.text()?;
            c.password = (!text.is_empty()).then(|| text.to_owned());
            c.empty_password = text.is_empty();
            Ok(())
        },
        |c| optional(&c.password)
    ),
    option!(
        "protected-mode",
        "yes or no",
        "Whether clients of other machines are refused while there is neither `password` nor `users`. By HTTP they may still read health, \
         metrics, status and plans.",
        |c, v| value::boolean(v.text()?).map(|yes| c.protected_mode = yes),
        |c| if c.protected_mode { "yes" } else { "no" }.to_owned()
    ),
    option!(
        "tls-cert",
        "file",
        "The node's certificate. With it, ports take only TLS.",
        |c, v| v.text().map(|text| c.tls.certificate = text.into()),
        |c| c.tls.certificate.display().to_string()
    ),
    option!(
        "tls-key",
        "file",
        "The private key of `tls-cert`.",
        |c, v| v.text().map(|text| c.tls.key = text.into()),
        |c| c.tls.key.display().to_string()
    ),
    option!(
        "tls-ca",
        "file",
        "The authority that signs all nodes' certificates.",
        |c, v| v.text().map(|text| c.tls.authority = text.into()),
        |c| c.tls.authority.display().to_string()
    ),
    option!(
        "tls-optional",
        "list of names",
        "Ports that also work without TLS: `resp`, `peer`, `http`.",
        |c, v| {
            c.tls_optional = v.list().iter().map(|port| value::port(port)).collect::<Result<_, _>>()?;
            Ok(())
        },
        |c| c.tls_optional.iter().map(|port| port.name()).collect::<Vec<_>>().join(",")
    ),
];
