//! Arrows go down: a module imports only from modules on lower floors of its folder.

use crate::{imports, is_test_file, production, sources};

/// Folders with their floors, lowest first. The modules of one floor do not know each other. A folder's door (`mod.rs` or
/// `lib.rs`) and its tests may import anything in it.
const FLOORS: &[(&str, &str)] = &[
    (
        "src/engine",
        "entry fork hook metrics sync < error expiry operator pin < event fs memtable options < record < \
         manifest wal < image tables < read remains < compaction < write < retention < store < background < \
         in_memory < api < changes tools transaction < scope < typed",
    ),
    (
        "src/engine/store",
        "directory reserve settings < recorded < recovery < reader < core < ttl < catch_up < open",
    ),
    (
        "src/engine/background",
        "new_tables < flush space < bypass run < fifo given_up slices < outdated scheduler < purge reclaim < steps < threads < pool",
    ),
    ("src/engine/in_memory", "usage < sizes < limit"),
    (
        "src/engine/api",
        "handle new_runs stats view < keyspace spilled < damaged ingest large snapshot writes < db < builder conditions \
         compactions definitions table_files < in_memory reader",
    ),
    ("src/engine/changes", "advance change_batch < subscriptions < feed < by_prefix"),
    ("src/engine/transaction", "options own_range_deletes < own_writes retry writes < range < cursor reads"),
    ("src/engine/scope", "moves scoped < readable writable < atomic"),
    ("src/engine/typed", "value < json key < orders pairs prefix < keyspace < changes ingest"),
    ("src/engine/image", "frozen < capture"),
    ("src/engine/tools", "table_writer < assembly checkpoint inspect kept_files repair < verify < backup"),
    (
        "src/engine/tools/backup",
        "digest identity < checksums pool < catalog < in_place restore < generations < adding < create < \
         cluster",
    ),
    ("src/engine/tools/repair", "knowledge report values < log rebuild"),
    ("src/engine/retention", "frontier ledger"),
    ("src/engine/remains", "entries < candidate"),
    (
        "src/cluster",
        "component id random tree < bytes < causality ring < config consensus membership < store < request \
         state < cluster_view message < event < outbox < formation handoff rebuild replica < anti_entropy \
         coordinator < settling < node",
    ),
    (
        "src/cluster/node",
        "forwarded peers < absence other_states < cluster < address copying departure forget identity < \
         data stored strangers < queue report ring_change < messages operator",
    ),
    ("src/cluster/bytes", "reader writer"),
    ("src/cluster/node/report", "view < change < problems < status < health"),
    (
        "src/cluster/store",
        "config keyspace lock < failure < engine layout < record < watermark < digests identity < operation \
         < replicated < keys offline < hints votes < progress < damage placement < store < execute \
         single_copy",
    ),
    ("src/cluster/store/record", "scan < newest"),
    ("src/cluster/store/watermark", "gained settlement trust < fold"),
    ("src/cluster/store/identity", "directory_info left marks < author"),
    ("src/cluster/store/digests", "tree < collector key_list sums < recount"),
    ("src/cluster/store/replicated", "cleared options < key_count pages registry size"),
    ("src/cluster/store/keys", "batch < stripes"),
    ("src/cluster/store/hints", "hint_record < usage"),
    ("src/cluster/store/damage", "healing mending"),
    (
        "src/redis",
        "error_reply numbers < args reply value < keyspace scripts < collection plain < execution < \
         commands < executor",
    ),
    ("src/redis/collection", "page < home < base < fold < tree < header < stream < export"),
    (
        "src/redis/scripts",
        "header limits < cache values < redis < failure < arguments < bits json msgpack patterns random \
         structs < interpreter",
    ),
    ("src/redis/scripts/json", "settings < reader < library"),
    ("src/redis/value", "list stored < change kind"),
    ("src/redis/keyspace", "cursors glob pages threads < locks scan transaction < reach"),
    ("src/redis/plain", "scan watch < keyspace"),
    (
        "src/redis/commands",
        "blocking editing introspection keys long_double object ping positions rename scan scripting \
         streams time_unit transactions < bits counters expiry lists member_scan strings < bitfield sets < \
         hashes sorted_sets < sort < table",
    ),
    ("src/redis/commands/streams", "ids progress < groups ranges writing < info pending reading < claims"),
    ("src/redis/commands/sorted_sets", "layout scores < bounds members pops < ranges < algebra"),
    ("src/redis/commands/sets", "allowance sampling < combination members < algebra"),
    ("src/redis/commands/lists", "first_key indexes < ends search"),
    ("src/redis/commands/hashes", "reads writes"),
    (
        "src/migrate",
        "engine failure files < disk < directory < logs operators program staging tables unapplied < replay < source < import inspect < \
         export in_place < old_batches",
    ),
    (
        "src/rocksdb",
        "statistics status < batch quota ttl < hooks < options < family table_file < own_writes < iterator < store < backup transaction",
    ),
    (
        "src/librocksdb",
        "boundary < handles < callbacks < backups batches call_options iterators named_options opening \
         options reads reports resources upkeep writes < older table_files transactions < library sys",
    ),
    ("src/rocksdb/backup", "info < of_rocksdb"),
    ("src/rocksdb/options", "calls treatment < text < mapping"),
    ("src/rocksdb/store", "properties side_files updates writes < directory retention upkeep < open"),
    ("src/rocksdb/transaction", "locking_store"),
    ("src/migrate/files", "batch_record edit log < batch manifest"),
    ("src/tools", "pairs size < bench"),
    (
        "src/tools/bench",
        "choice presence process store < latency record < shape < dataset < worker < runner < workload < report < \
         session",
    ),
    ("src/tools/pairs", "jsonl < escape < plain_text < read tsv"),
    (
        "src/tools/pairs/read",
        "backslashes encoding input < fields file_type objects rows < trial < header < columns form < table",
    ),
    (
        "src/server",
        "addresses log metrics proto tasks < tls < config limited_listener node < access database serving \
         warnings < rpc < clients < events < server < backup keyspaces < commands health < http resp < demo \
         runtime < cli",
    ),
    ("src/server/events", "post timers < channels < census < batch < peers < tracking < hub < expiry"),
    ("src/server/clients", "mailbox < connected < memory"),
    ("src/server/database", "old_expiries receipt < rounds < replicated < adoption < databases < sweep"),
    (
        "src/server/keyspaces",
        "fetched responses < absent node_requests single_copy < requester < assumed key_scan pages quorum < \
         linearizable < replicas < replicated < choice < collector",
    ),
    ("src/server/commands", "caller < causal cluster pubsub server tracking < connection < client < table"),
    ("src/server/resp", "parse < fuzz pipeline < connection < listener"),
    (
        "src/server/http",
        "client machine port recent < call console < adopt checkpoint exposition node_state permission < backup drain \
         key keyspace opening operator repair restore status < forget plan < routes",
    ),
    (
        "src/server/cli",
        "failure progress < generations kubernetes output < certificates cluster demo inspect serve store < \
         bench borrowed compact import load pair_source repair restore stats subscriptions verify < backup \
         checkpoint export scan < kv",
    ),
];

/// The module of `folder` that a file belongs to, unless the file is a door or a test.
fn room<'a>(file: &'a str, folder: &str) -> Option<&'a str> {
    let name = file.strip_prefix(folder)?.strip_prefix('/')?.split('/').next()?.trim_end_matches(".rs");
    (!["mod", "lib", "main", "examples"].contains(&name) && !is_test_file(file)).then_some(name)
}

/// The path of a file's or folder's module, from the root of its crate, which is `src/NAME`.
fn module(path: &str) -> Vec<&str> {
    let parts = path.trim_end_matches(".rs").split('/').skip(2);
    parts.filter(|part| !["mod", "lib", "main"].contains(part)).collect()
}

#[test]
fn modules_import_only_from_lower_floors() {
    let sources = sources();
    let mut wrong = Vec::new();
    for (folder, floors) in FLOORS {
        let floor =
            |room: &str| floors.split('<').position(|floor| floor.split(' ').any(|name| name == room));
        let doors = [format!("{folder}/mod.rs"), format!("{folder}/lib.rs")];
        let (_, door) = sources.iter().find(|(name, _)| doors.contains(name)).expect(folder);
        let inside = module(folder);
        for (name, text) in &sources {
            let Some(own) = room(name, folder) else { continue };
            if floor(own).is_none() {
                wrong.push(format!("{name}: give `{own}` a floor in this test"));
                continue;
            }
            for path in imports::paths(production(text), &module(name)) {
                let Some(named) = path.get(inside.len()).filter(|_| path[..inside.len()] == inside) else {
                    continue;
                };
                let other =
                    if floor(named).is_some() { Some(named.clone()) } else { imports::origin(door, named) };
                if let Some(other) = other.filter(|other| other != own && floor(other) >= floor(own)) {
                    wrong.push(format!("{name}: `{own}` must not import `{other}` ({})", path.join("::")));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
