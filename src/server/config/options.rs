//! The table of options.

use super::value::{self, InvalidValue};
use super::{Classes, Config, maxmemory};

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

    fn each<T>(&self, parse: fn(&str) -> Result<T, InvalidValue>) -> Result<Vec<T>, InvalidValue> {
        self.list().iter().map(|text| parse(text)).collect()
    }
}

/// The definition of one configuration option.
pub(crate) struct OptionInfo {
    /// The option's key in the configuration file. The flag is `--` followed by this name.
    pub(crate) name: &'static str,
    /// The kind of value that the option takes, such as "size" or "address".
    pub(crate) kind: &'static str,
    /// The option's description, for the help text and `docs/server/configuration.md`.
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
        ["password", "cluster-secret", "old-cluster-secret"].contains(&self.name)
    }
}

/// All options, in the order in which `docs/server/configuration.md` lists them.
pub(crate) const OPTIONS: &[OptionInfo] = &[
    OptionInfo {
        name: "data",
        kind: "directory",
        what: "The directory of the store, created if it is missing. Required.",
        set: |c, v| v.text().map(|text| c.data = text.into()),
        show: |c| c.data.display().to_string(),
    },
    OptionInfo {
        name: "key-file",
        kind: "file",
        what: "Encrypts the store with this key: 32 random bytes, raw or in hexadecimal. Each node may have its own.",
        set: |c, v| value::filled(v.text()?).map(|text| c.key_file = text.into()),
        show: |c| c.key_file.display().to_string(),
    },
    OptionInfo {
        name: "backup-to",
        kind: "directory",
        what: "Backs up the store of a single node continuously, to a directory or to `s3://BUCKET/PREFIX`.",
        set: |c, v| value::filled(v.text()?).map(|text| c.backup_to = text.into()),
        show: |c| c.backup_to.display().to_string(),
    },
    OptionInfo {
        name: "backup-keep",
        kind: "time",
        what: "How far back that backup can be restored, such as `7d`. It needs a unit, and minutes are `min`.",
        set: |c, v| value::retention(v.text()?).map(|keep| c.backup_keep = keep),
        show: |c| value::show_duration(c.backup_keep),
    },
    OptionInfo {
        name: "backup-restore",
        kind: "yes or no",
        what: "Whether a node without a store restores the one in `backup-to`, if that has backups. Otherwise it refuses to start.",
        set: |c, v| value::boolean(v.text()?).map(|yes| c.backup_restore = yes),
        show: |c| if c.backup_restore { "yes" } else { "no" }.to_owned(),
    },
    OptionInfo {
        name: "listen-resp",
        kind: "address",
        what: "Where Redis clients connect. With port 0, here and below, the system chooses a port and the node prints it.",
        set: |c, v| value::address(v.text()?).map(|a| c.listen_resp = a),
        show: |c| c.listen_resp.clone(),
    },
    OptionInfo {
        name: "listen-peer",
        kind: "address",
        what: "Where other nodes and gRPC clients connect.",
        set: |c, v| value::address(v.text()?).map(|a| c.listen_peer = a),
        show: |c| c.listen_peer.clone(),
    },
    OptionInfo {
        name: "listen-http",
        kind: "address",
        what: "Where HTTP clients and `esker cluster` connect.",
        set: |c, v| value::address(v.text()?).map(|a| c.listen_http = a),
        show: |c| c.listen_http.clone(),
    },
    OptionInfo {
        name: "advertise-resp",
        kind: "address",
        what: "The address that clients are told to use, if it differs from `listen-resp`.",
        set: |c, v| value::address(v.text()?).map(|a| c.advertise_resp = Some(a)),
        show: |c| c.advertise_resp.clone().unwrap_or_default(),
    },
    OptionInfo {
        name: "advertise-peer",
        kind: "address",
        what: "The address that other nodes use, if it differs from `listen-peer`. Required if `listen-peer` is `0.0.0.0`.",
        set: |c, v| value::address(v.text()?).map(|a| c.advertise_peer = Some(a)),
        show: |c| c.advertise_peer.clone().unwrap_or_default(),
    },
    OptionInfo {
        name: "advertise-http",
        kind: "address",
        what: "The HTTP address that other nodes use, if it differs from `listen-http`.",
        set: |c, v| value::address(v.text()?).map(|a| c.advertise_http = Some(a)),
        show: |c| c.advertise_http.clone().unwrap_or_default(),
    },
    OptionInfo {
        name: "join",
        kind: "list of addresses",
        what: "Peer addresses of nodes of the cluster to join. Without any, the node begins a cluster or stays alone.",
        set: |c, v| v.each(value::address).map(|all| c.join = all),
        show: |c| c.join.join(","),
    },
    OptionInfo {
        name: "zone",
        kind: "name",
        what: "The failure domain of the node, such as its rack. Replicas of a key go to different zones if possible.",
        set: |c, v| v.text().map(|text| c.zone = text.to_owned()),
        show: |c| c.zone.clone(),
    },
    OptionInfo {
        name: "dc",
        kind: "name",
        what: "The data centre of the node, for levels that count by data centre.",
        set: |c, v| v.text().map(|text| c.dc = text.to_owned()),
        show: |c| c.dc.clone(),
    },
    OptionInfo {
        name: "weight",
        kind: "number",
        what: "How much data the node takes, relative to others.",
        set: |c, v| value::number(v.text()?, 1, 1000).map(|n| c.weight = n as u32),
        show: |c| c.weight.to_string(),
    },
    OptionInfo {
        name: "copy-pause",
        kind: "number",
        what: "While a copy of data between nodes delays clients, it slows down as far as 16 MB a second, divided by this number. A higher \
               value disturbs clients less; 0 copies at full speed.",
        set: |c, v| value::number(v.text()?, 0, 100).map(|n| c.copy_pause = n as u32),
        show: |c| c.copy_pause.to_string(),
    },
    OptionInfo {
        name: "replicas",
        kind: "number",
        what: "Copies of each pair in replicated keyspaces.",
        set: |c, v| value::number(v.text()?, 1, 16).map(|n| c.replicas = n as u32),
        show: |c| c.replicas.to_string(),
    },
    OptionInfo {
        name: "level",
        kind: "level",
        what: "The consistency level of requests that set none: ANY, ONE, TWO, THREE, QUORUM, ALL, LOCAL_ONE, LOCAL_QUORUM or \
               EACH_QUORUM.",
        set: |c, v| value::level(v.text()?).map(|l| c.level = l),
        show: |c| c.level.to_string(),
    },
    OptionInfo {
        name: "conflicts",
        kind: "causal, last_write_wins or linearizable",
        what: "Concurrent writes in a cluster that this node begins: `causal` keeps all as siblings, \
               `last_write_wins` loses all but one, `linearizable` orders them.",
        set: |c, v| value::conflicts(v.text()?).map(|m| c.conflicts = m),
        show: |c| value::show_conflicts(c.conflicts),
    },
    OptionInfo {
        name: "siblings",
        kind: "error, newest or auto",
        what: "What `GET` returns for a key with several siblings. `auto` means `newest`, but `error` in clusters that \
               0.1.0 created.",
        set: |c, v| value::choose(v.text()?, &value::SIBLINGS).map(|s| c.siblings = s),
        show: |c| value::name_of(&c.siblings, &value::SIBLINGS),
    },
    OptionInfo {
        name: "databases",
        kind: "list of names",
        what: "The served keyspaces, in the order of their `SELECT` numbers. Missing ones are created. Without it, a single node \
               has 15 more databases, each created with its first write.",
        set: |c, v| {
            c.databases = v.list();
            c.more_databases = false;
            if c.databases.is_empty() { Err("the list is empty; name a keyspace".to_owned()) } else { Ok(()) }
        },
        show: |c| c.databases.join(","),
    },
    OptionInfo {
        name: "durability",
        kind: "synced, buffered or none",
        what: "What an acknowledged write survives: `synced` a power loss, `buffered` a killed process. `none` is for a cache.",
        set: |c, v| {
            let durability = value::choose(v.text()?, &value::DURABILITY)?;
            c.keeps_nothing = durability.is_none();
            c.durability = durability.unwrap_or(c.durability);
            Ok(())
        },
        show: Config::durability_name,
    },
    OptionInfo {
        name: "memory-budget",
        kind: "size",
        what: "Memory for memtables, caches and compaction.",
        set: |c, v| {
            value::size(v.text()?, esker::MIN_MEMORY_BUDGET as u64, 1 << 46).map(|n| c.memory_budget = n)
        },
        show: |c| value::show_size(c.memory_budget),
    },
    OptionInfo {
        name: "memory-maps",
        kind: "yes or no",
        what: "Whether the store reads its tables and writes its log through memory maps. Without them it is \
               slower, but a failing device or a remote file system gives errors, and no signal.",
        set: |c, v| value::boolean(v.text()?).map(|yes| c.memory_maps = yes),
        show: |c| if c.memory_maps { "yes" } else { "no" }.to_owned(),
    },
    OptionInfo {
        name: "compaction-rate",
        kind: "size",
        what: "Unless 0, the most bytes a second that compactions write. That leaves the disk to reads.",
        set: |c, v| value::rate(v.text()?, 1 << 20).map(|n| c.compaction_rate = n),
        show: |c| value::show_size(c.compaction_rate),
    },
    OptionInfo {
        name: "scrub-rate",
        kind: "size",
        what: "The bytes a second at which the node rereads its tables to find damage, after each start \
               and then daily. `off` or 0 switches that off.",
        set: |c, v| value::rate(v.text()?, 64 << 10).map(|n| c.scrub_rate = n),
        show: |c| value::show_size(c.scrub_rate),
    },
    OptionInfo {
        name: "maxmemory",
        kind: "size as in Redis",
        what: "Unless 0, the server is a cache of this size: it keeps its pairs only in memory, and joins no cluster. That needs \
               `durability = none` or a policy `allkeys-…`. `1m` is a million bytes, `1mb` is 1MiB.",
        set: |c, v| maxmemory::size(v.text()?).map(|n| c.maxmemory = n),
        show: |c| c.maxmemory.to_string(),
    },
    OptionInfo {
        name: "maxmemory-policy",
        kind: "noeviction, allkeys-lru, allkeys-lfu or volatile-ttl",
        what: "Which keys a full cache deletes: none, the least recently used, the least frequently used, or those that expire first.",
        set: |c, v| maxmemory::policy(v.text()?).map(|p| c.maxmemory_policy = p),
        show: |c| maxmemory::show_policy(c.maxmemory_policy),
    },
    OptionInfo {
        name: "max-pair-bytes",
        kind: "size",
        what: "The largest key and value together.",
        set: |c, v| value::size(v.text()?, 64, esker::MAX_VALUE_LEN as u64).map(|n| c.max_pair_bytes = n),
        show: |c| value::show_size(c.max_pair_bytes),
    },
    OptionInfo {
        name: "max-request-bytes",
        kind: "size",
        what: "The largest request, with all its arguments. After a larger one, the client is disconnected.",
        set: |c, v| value::size(v.text()?, 64 << 10, 1 << 30).map(|n| c.max_request_bytes = n),
        show: |c| value::show_size(c.max_request_bytes),
    },
    OptionInfo {
        name: "max-clients",
        kind: "number",
        what: "The most clients at once. Further ones get an error and are disconnected.",
        set: |c, v| value::number(v.text()?, 1, 1_000_000).map(|n| c.max_clients = n as usize),
        show: |c| c.max_clients.to_string(),
    },
    OptionInfo {
        name: "client-output-limit",
        kind: "size",
        what: "Memory for one client's waiting answers. If one answer is larger, or a subscriber's unread messages are, the \
               client is disconnected.",
        set: |c, v| value::size(v.text()?, 64 << 10, 1 << 40).map(|n| c.client_output_limit = n),
        show: |c| value::show_size(c.client_output_limit),
    },
    OptionInfo {
        name: "client-memory",
        kind: "size",
        what: "Memory for the requests and answers of all clients, at least twice `max-request-bytes`. If it is full, the client \
               that holds most is disconnected.",
        set: |c, v| value::size(v.text()?, 1 << 20, 1 << 46).map(|n| c.client_memory = n),
        show: |c| value::show_size(c.client_memory),
    },
    OptionInfo {
        name: "client-write-timeout",
        kind: "time",
        what: "How long a client may read none of its waiting answers before it is disconnected.",
        set: |c, v| value::duration(v.text()?).map(|d| c.client_write_timeout = d),
        show: |c| value::show_duration(c.client_write_timeout),
    },
    OptionInfo {
        name: "request-timeout",
        kind: "time",
        what: "How long a request waits for replicas before its outcome counts as unknown; at most 60 s.",
        set: |c, v| value::duration_up_to(v.text()?, 60).map(|d| c.request_timeout = d),
        show: |c| value::show_duration(c.request_timeout),
    },
    OptionInfo {
        name: "notify-keyspace-events",
        kind: "letters",
        what: "Which [keyspace notifications](events.md#keyspace-notifications) are published, such as `KEA` or `Ex`. Case matters.",
        set: |c, v| {
            let classes = Classes::parse(v.text()?.as_bytes());
            classes
                .map(|classes| c.notify_keyspace_events = classes)
                .ok_or("use only the letters Ag$lshzxeKEtmdn".to_owned())
        },
        show: |c| c.notify_keyspace_events.to_string(),
    },
    OptionInfo {
        name: "scripts",
        kind: "yes or no",
        what: "Whether clients may use `EVAL`, its variants, and `SCRIPT`.",
        set: |c, v| value::boolean(v.text()?).map(|yes| c.scripts = yes),
        show: |c| if c.scripts { "yes" } else { "no" }.to_owned(),
    },
    OptionInfo {
        name: "script-time-limit",
        kind: "time",
        what: "How long a script, or a transaction with scripts, may run; at most 60 s.",
        set: |c, v| value::duration_up_to(v.text()?, 60).map(|d| c.script_time_limit = d),
        show: |c| value::show_duration(c.script_time_limit),
    },
    OptionInfo {
        name: "shutdown-timeout",
        kind: "time",
        what: "How long a stopping node waits for clients to read their answers, and then for its backup.",
        set: |c, v| value::duration(v.text()?).map(|d| c.shutdown_timeout = d),
        show: |c| value::show_duration(c.shutdown_timeout),
    },
    OptionInfo {
        name: "threads",
        kind: "number",
        what: "Threads that serve connections. The default leaves one processor to flushes, compactions and syncs.",
        set: |c, v| value::number(v.text()?, 1, 1024).map(|n| c.threads = n as usize),
        show: |c| c.threads.to_string(),
    },
    OptionInfo {
        name: "log",
        kind: "error, warn, info, debug or trace",
        what: "The least important messages that are logged to standard error.",
        set: |c, v| value::choose(v.text()?, &value::LOG).map(|l| c.log = l),
        show: |c| value::name_of(&c.log, &value::LOG),
    },
    OptionInfo {
        name: "password",
        kind: "text",
        what: "The password of the user `default`. Without it and `users`, whoever connects may do everything.",
        set: |c, v| value::filled(v.text()?).map(|text| c.password = Some(text.to_owned())),
        show: |c| c.password.clone().unwrap_or_default(),
    },
    OptionInfo {
        name: "cluster-secret",
        kind: "text",
        what: "What nodes without certificates prove to each other. Without it, they use `password`.",
        set: |c, v| value::filled(v.text()?.trim()).map(|text| c.cluster_secret = Some(text.to_owned())),
        show: |c| c.cluster_secret.clone().unwrap_or_default(),
    },
    OptionInfo {
        name: "old-cluster-secret",
        kind: "text",
        what: "A second secret, for the nodes that lack the new one while it changes.",
        set: |c, v| value::filled(v.text()?.trim()).map(|text| c.old_cluster_secret = Some(text.to_owned())),
        show: |c| c.old_cluster_secret.clone().unwrap_or_default(),
    },
    OptionInfo {
        name: "protected-mode",
        kind: "yes or no",
        what: "Whether clients and nodes of other machines are refused while they have nothing to prove. By HTTP they may still read \
               health and metrics.",
        set: |c, v| value::boolean(v.text()?).map(|yes| c.protected_mode = yes),
        show: |c| if c.protected_mode { "yes" } else { "no" }.to_owned(),
    },
    OptionInfo {
        name: "tls-cert",
        kind: "file",
        what: "The node's certificate. With it, ports take only TLS.",
        set: |c, v| v.text().map(|text| c.tls.certificate = text.into()),
        show: |c| c.tls.certificate.display().to_string(),
    },
    OptionInfo {
        name: "tls-key",
        kind: "file",
        what: "The private key of `tls-cert`.",
        set: |c, v| v.text().map(|text| c.tls.key = text.into()),
        show: |c| c.tls.key.display().to_string(),
    },
    OptionInfo {
        name: "tls-ca",
        kind: "file",
        what: "The authority that signs all nodes' certificates.",
        set: |c, v| v.text().map(|text| c.tls.authority = text.into()),
        show: |c| c.tls.authority.display().to_string(),
    },
    OptionInfo {
        name: "tls-optional",
        kind: "list of names",
        what: "Ports that also work without TLS: `resp`, `peer`, `http`.",
        set: |c, v| v.each(value::port).map(|all| c.tls_optional = all),
        show: |c| c.tls_optional.iter().map(|port| port.name()).collect::<Vec<_>>().join(","),
    },
];
