//! Arrows go down: a module imports only from modules on lower floors of its folder.

use crate::{imports, is_test_file, production, sources};
use std::collections::BTreeSet;

/// Folders with their floors, lowest first. The modules of one floor do not know each other. A folder's door
/// (`mod.rs` or `lib.rs`) and its tests may import anything in it.
const FLOORS: &[(&str, &str)] = &[
    (
        "formats/block",
        "block block_starts handle packing sections version < block_builder body filter < codec index < columns loader pinned \
         table_file < dict reader writer < index_walk salvage < cursor parts verify < table_reader < format",
    ),
    ("formats/block/dict", "alphabet < values < rows < builder < layout_choice < codec"),
    ("formats/conformance", "sources < subject < model < promises"),
    (
        "formats/conformance/promises",
        "block_copy cursor damage device_failures equal_bytes estimates features filter limits lookups memory order \
         properties range_tombstones round_trip salvage sources_agree split_points < later_damage",
    ),
    ("formats/leveldb", "block_based < filter < writer"),
    (
        "formats/leveldb/block_based",
        "codecs file < block < index < parts < builder table < cursor < table_reader",
    ),
    (
        "formats/plain",
        "entry hash sections < data index < salvage window writer < reader < cursor verify < table_reader",
    ),
    ("formats/rocksdb", "codecs footer properties < blob filter < dialect writer"),
    ("formats/rocksdb/filter", "hash < bits"),
    (
        "formats/table",
        "error format_id key random slice stripes < codec cursor range_tombstone source < footer properties < layout \
         writer < filter reader < counted format",
    ),
    ("formats/table/codec", "checksum error lz4 varint < short_checksums zstandard < compression"),
    (
        "formats/table/layout",
        "cuts pieces position window < stored < lines sections < gap output tail < readahead tombstones < \
         entries",
    ),
    (
        "src/engine",
        "entry fork hook job metrics sorted sync < error expiry lock_order operator pin < advice event fs memtable options < encryption < record \
         workers < key_file manifest wal < batch space < context image scrub tables < salvage < value_tables < read < compaction \
         < keyspaces watches < conflicts < write < retention < store < background < in_memory < api < \
         changes maintenance tools transaction < layers scope < typed",
    ),
    (
        "src/engine/api",
        "handle new_runs stats < keyspace spilled < fetch hidden_writes ingest large snapshot writes < \
         db table_files < builder definitions ingest_batch ingest_files < batch_bytes in_memory reader",
    ),
    (
        "src/engine/background",
        "giving_way interrupts keepers prefix_filters simulation told_job < new_tables < estimates flush rebundle < bypass pick_context run space < fifo outdated \
         removed_log replace_damaged rescue slices together < room < scheduler scrub < brief_runs manual old_keys reclaim < admission purge < steps < threads < pool",
    ),
    ("src/engine/changes", "advance change_batch < subscriptions < feed < by_prefix"),
    (
        "src/engine/compaction",
        "cutoff input layout older panics rate split < dead_space < collapse picker < borders output < \
         flush_job spill steps subcompaction < job trim",
    ),
    (
        "src/engine/compaction/picker",
        "compaction region sizes stack < clipped cuts delete_only drop_range entry_expiry invariants sketch small_tables tiered ttl_drop \
         < leveled < l0 pack < idle level_scores cost_model value_gc < fifo full_disk manual",
    ),
    (
        "src/engine/conflicts",
        "digests range_map uncontended < locks read_set recent < expiry_conflicts outside_writes reservations searches",
    ),
    ("src/engine/context", "health < store_context"),
    (
        "src/engine/encryption",
        "nonces secret < cipher < hex pages < master < keyring master_file < keys < table",
    ),
    (
        "src/engine/fs",
        "cgroup direct eviction filename interrupted lock_owner no_wait ready_pages system < cold_reads lazy_file quota < held_file simulated \
         < foreign lock mmap positioned < local_file < mapped_log < local < memory_env",
    ),
    ("src/engine/fs/local", "dir_handle resolved"),
    ("src/engine/fs/simulated", "call disk < crash open_files < pages"),
    ("src/engine/image", "frozen < capture"),
    ("src/engine/in_memory", "parts < usage < sizes < limit"),
    (
        "src/engine/keyspaces",
        "activity claims estimates final_sizes lent min_end old_tables old_versions pace stock unreadable_tables < debt < backlog \
         < state < agenda < map",
    ),
    (
        "src/engine/manifest",
        "ages pointers < file_meta < data_file edit run_tables value_table < bundles encoding version < stamp state < \
         footprint inventory limits replayed < bypassed log < set",
    ),
    (
        "src/engine/memtable",
        "block < arena < bloom range_delete_index versions < range_deletes tree < cursor gaps growth inserter spare",
    ),
    ("src/engine/layers", "assembly builder conditions db kept_files keyspace options pool view"),
    ("src/engine/maintenance", "compactions damaged keys scrubbing"),
    ("src/engine/operator", "built_in operands"),
    ("src/engine/options", "chosen fifo_tables < keyspace"),
    (
        "src/engine/read",
        "bounds key_head point position spare toll < chain_cache key_range level_cursor ttl_buckets < read_state source < get \
         merge_cursor snapshot_list < estimate newer_writes operand_chain options skipped_deletes < \
         saved_value tombstones < visible < cursor scan < count range range_estimate",
    ),
    ("src/engine/record", "header packed < reader text < salvage writer"),
    ("src/engine/retention", "epochs frontier < ledger"),
    ("src/engine/salvage", "entries < sorter < candidate"),
    ("src/engine/scope", "pages scoped < readable writable < atomic"),
    ("src/engine/scrub", "bookmark queue < scrubber < paced_file"),
    ("src/engine/sorted", "sort < flat_map"),
    ("src/engine/space", "reserve_file shortage < reserve shared_floors tables < rule < disk < lending"),
    (
        "src/engine/store",
        "store_id < openings < backup_lag descent directory settings surveys unnumbered \
         < recorded < recovery < reader writable < core < disk_space ttl < catch_up < open",
    ),
    (
        "src/engine/tables",
        "admission bundle prefix_filter read_mode segment sharded table verification < bundler pair_cache registry < block_cache new_files table_file < shared_cache table_cache < level_view",
    ),
    ("src/engine/tables/segment", "index < salvage values < cursor < reader"),
    ("src/engine/tools", "checkpoint inspect table_writer < repair verify < backup"),
    (
        "src/engine/tools/backup",
        "bucket digest steady warning < checksums listing place < identity storage < archive notice pool reach < \
         catalog read_ahead replay verified < in_place restore timeline < generations < lineage spool sweep \
         < adding history removal verify < create route < cluster continuous moment",
    ),
    (
        "src/engine/tools/backup/continuous",
        "ages options outbox signals tail < backlog < job < base pruner < shipper",
    ),
    ("src/engine/tools/repair", "knowledge < finder rebuild records report < log"),
    (
        "src/engine/transaction",
        "options own_range_deletes writes < own_writes retry < memory < range < cursor reads",
    ),
    ("src/engine/typed", "value < json key < orders pairs prefix < keyspace < changes fetch ingest"),
    ("src/engine/value_tables", "repair < reader writer < moves"),
    ("src/engine/wal", "follow replay segment"),
    ("src/engine/watches", "queue < prefixes"),
    ("src/engine/workers", "awaited fetchers load queue side_by_side signal stand_in sweep syncs"),
    (
        "src/engine/write",
        "hidden limits log options publish_queue schedule unflushed < commit_state < backpressure < committer < in_place < failures group_commit \
         rotation seal submitted sync_thread timed_sync write_through unbounded_deletes validation watching < awaiting",
    ),
    ("src/engine/write/log", "lease log_index open_files requests sync_turn < buffer < segments"),
    (
        "src/cluster",
        "component id random tree window < bytes < causality ring < config consensus membership < store < request \
         state < stored_state < cluster_view message < event < clocks < expiring < outbox < formation handoff rebuild replica < anti_entropy \
         coordinator < settling < node",
    ),
    (
        "src/cluster/node",
        "forwarded journals peers < absence other_states < cluster < address copying departure forget identity < \
         data stored strangers < stalls time_probes < queue report ring_change < old_copies < messages operator",
    ),
    ("src/cluster/anti_entropy", "exchange given_up inquiries transfers verification < comparison"),
    (
        "src/cluster/causality",
        "dot hybrid_clock < period sibling vector_clock < context shift < sibling_set < overwrite rewrite",
    ),
    ("src/cluster/clocks", "time_of_day write_time < wall_clocks"),
    ("src/cluster/consensus", "ballot < group promises tally"),
    (
        "src/cluster/coordinator",
        "client_latency latency reports slow_nodes task_id < proposer < task < catch_up coverage forward heal read < clear linearizable scan \
         write",
    ),
    ("src/cluster/coordinator/linearizable", "round < early proposal read"),
    ("src/cluster/coordinator/proposer", "intent < lead < early_promises < queues"),
    (
        "src/cluster/formation",
        "kept other_states spared < resizing shrinking < state_change < address_changes bootstrap descent growth join \
         leadership listening < lost < next_epoch < plan < room",
    ),
    (
        "src/cluster/membership",
        "info progress skew < config note < gossip < conflict forgotten member < state < detector < \
         receive round",
    ),
    (
        "src/cluster/message/encoding",
        "malformed < field < frame < causal cluster envelope gossip replica request",
    ),
    (
        "src/cluster/rebuild",
        "damage ending gathered known pace page_request promises share throttle < storing < asking",
    ),
    ("src/cluster/replica", "pending vote_time < clear < questions"),
    ("src/cluster/request", "level < request < session"),
    (
        "src/cluster/ring",
        "error token < table < encoding spread < shares < previous_rows < balancer order < placement < \
         changes",
    ),
    ("src/cluster/bytes", "reader writer"),
    ("src/cluster/node/report", "view < change < stalls < problems < status < health"),
    (
        "src/cluster/store",
        "config keyspace lock < failure < engine layout < record < watermark < digests identity < operation \
         < replicated < keys offline < hints votes < progress < damage placement < store < cold execute \
         single_copy < journals",
    ),
    ("src/cluster/store/record", "scan < newest"),
    ("src/cluster/store/watermark", "gained lone_writes trust < settlement < fold"),
    ("src/cluster/store/identity", "directory_info left marks < author"),
    ("src/cluster/store/digests", "tree < collector key_list sums < recount"),
    ("src/cluster/store/replicated", "cleared options survey < key_count pages registry size"),
    ("src/cluster/store/keys", "batch < ingest stripes"),
    ("src/cluster/store/hints", "hint_record < usage"),
    ("src/cluster/store/damage", "gaps healing opening pass < bodies heads < mending"),
    (
        "src/redis",
        "error_reply numbers < args reply value < keyspace scripts < collection plain < execution < \
         commands < executor",
    ),
    (
        "src/redis/collection",
        "encoding < patch < page < copies home < base < flush reader < tree < header < stream < export",
    ),
    (
        "src/redis/scripts",
        "header limits < cache values < redis < failure < arguments < bits json msgpack patterns random \
         structs < interpreter",
    ),
    (
        "src/redis/execution",
        "waits < storage < command < announce page_gc retry transact < access values < job",
    ),
    (
        "src/redis/execution/command",
        "event row writes < host multi outcome table < session < context < definition redis",
    ),
    ("src/redis/execution/job", "run < evaluate < steps < batch commands < long < atomic"),
    (
        "src/redis/execution/storage",
        "drafts header_locks options < collections locked < watched workspace < commit",
    ),
    ("src/redis/execution/waits", "reservations waiters < blocking"),
    ("src/redis/scripts/json", "settings < reader < library"),
    ("src/redis/value", "list stored < change kind < receipts"),
    ("src/redis/keyspace", "hash_tag < cursors glob pages threads < locks scan transaction < reach"),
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
        "statistics status < batch errands quota threads ttl < hooks listeners < options < family table_file < indexed_batch < iterator < store < backup transaction",
    ),
    (
        "src/librocksdb",
        "boundary constants noted < handles unserved < callbacks < backups batches call_options iterators job_reports live_files named_options opening \
         options reads reports resources upkeep writes < indexed_batches listeners older refused table_files transactions < ckb oxigraph rust_rocksdb surrealdb < library sys",
    ),
    ("src/rocksdb/backup", "info < of_rocksdb"),
    ("src/rocksdb/options", "bounds treatment < calls text < file mapping needs"),
    ("src/rocksdb/store", "properties side_files updates writes < directory retention upkeep < ingests open"),
    ("src/rocksdb/transaction", "locking_store"),
    ("src/migrate/files", "batch_record edit log < batch manifest"),
    (
        "src/replicated",
        "env fetched responses < receipt < carried < rounds < connection < assumed pages < claims < linearizable",
    ),
    (
        "src/s3",
        "failure policy < answer progress settings < connection tls transport < client < multipart < bucket",
    ),
    ("src/tools", "pairs size < bench"),
    (
        "src/tools/bench",
        "choice presence process store < latency record < shape < dataset < worker < runner < workload < report < \
         session",
    ),
    ("src/tools/pairs", "column_names jsonl repeats < escape < plain_text < tsv < read"),
    (
        "src/tools/pairs/read",
        "backslashes encoding input < fields file_type objects rows < trial < header < columns form < table",
    ),
    (
        "src/server",
        "addresses log machine metrics proto table_formats tasks < tls < config node < limited_listener < access database \
         serving warnings < rpc < clients < events < server < backup keyspaces < commands health < http resp < demo \
         runtime < cli",
    ),
    ("src/server/backup", "checkpoints place protocol replay < mark < target < writing"),
    (
        "src/server/cli/cluster",
        "at document table < login < plan status < adopt drain join keyspace operator remote repair < backup \
         < restore",
    ),
    ("src/server/cli/cluster/backup", "owners < description < checkpoints earlier"),
    ("src/server/cli/cluster/restore", "joined members source < pairs < collections < contents < upload"),
    (
        "src/server/config",
        "keyspaces memory notifications value < maxmemory < options < reference suggest < sources",
    ),
    ("src/server/demo", "client narrator processes < embedded load < scenario"),
    (
        "src/server/node",
        "admission identity notices responders traffic view < clock inbox < handle < beside pending_commits transport < upkeep < store_queue < driver",
    ),
    ("src/server/rpc", "convert limits peer < client"),
    ("src/server/runtime", "cache continuous_backup descriptors listener signals store_watch users_watch"),
    ("src/server/tls", "explain files port < credentials greeting < reload stream < connect < authority"),
    ("src/server/events", "post timers < channels < census < batch < peers < tracking < hub < expiry"),
    ("src/server/clients", "mailbox < connected < memory"),
    ("src/server/database", "atomic_use old_expiries < replicated < adoption < databases < sweep"),
    (
        "src/server/keyspaces",
        "siblings < absent node_requests single_copy < requester < key_scan quorum < replicas < replicated \
         < choice < page_gc",
    ),
    ("src/server/commands", "caller < causal cluster pubsub server tracking < connection < client < table"),
    ("src/server/resp", "parse < fuzz pipeline < connection < listener"),
    (
        "src/server/http",
        "idle_timeout < client port recent room < call console metrics_page < adopt checkpoint node_state permission < exposition < backup drain \
         key keyspace opening operator repair restore status < forget plan < routes",
    ),
    (
        "src/server/cli",
        "failure key_files progress time < generations histories kubernetes output < certificates cluster demo inspect serve store < \
         bench borrowed compact import load pair_source repair restore stats subscriptions verify < backup \
         checkpoint export keys scan < kv",
    ),
];

/// The module of `folder` that a file belongs to, unless the file is a door or a test.
fn room<'a>(file: &'a str, folder: &str) -> Option<&'a str> {
    let name = file.strip_prefix(folder)?.strip_prefix('/')?.split('/').next()?.trim_end_matches(".rs");
    (!["mod", "lib", "main", "examples", "benches"].contains(&name)
        && !is_test_file(file)
        && name != "testing")
        .then_some(name)
}

/// The path of a file's or folder's module, from the root of its crate, which is `src/NAME` or
/// `formats/NAME`.
fn module(path: &str) -> Vec<&str> {
    let parts = path.trim_end_matches(".rs").split('/').skip(2);
    parts.filter(|part| !["mod", "lib", "main"].contains(part)).collect()
}

fn names(floors: &str) -> impl Iterator<Item = &str> {
    floors.split([' ', '<']).filter(|name| !name.is_empty())
}

#[test]
fn every_module_has_a_floor() {
    let sources = sources();
    let files = || sources.iter().map(|(name, _)| name.as_str());
    let is_product = |folder: &&str| {
        (folder.starts_with("src/") || folder.starts_with("formats/")) && !folder.ends_with("/examples")
    };
    let mut folders: BTreeSet<&str> =
        files().filter_map(|file| Some(file.rsplit_once('/')?.0)).filter(is_product).collect();
    folders.extend(FLOORS.iter().map(|(folder, _)| folder));
    let mut wrong = Vec::new();
    for folder in folders {
        let found: BTreeSet<&str> = files().filter_map(|file| room(file, folder)).collect();
        let listed: BTreeSet<&str> =
            FLOORS.iter().filter(|(name, _)| *name == folder).flat_map(|(_, floors)| names(floors)).collect();
        // A module without neighbours needs no floor.
        if found != listed && !(listed.is_empty() && found.len() == 1) {
            wrong.push(format!("{folder}: add or remove {:?}", &found ^ &listed));
        }
    }
    assert!(wrong.is_empty(), "the table in floors.rs is out of date:\n{}", wrong.join("\n"));
}

#[test]
fn modules_import_only_from_lower_floors() {
    let sources = sources();
    let mut wrong = Vec::new();
    for (folder, floors) in FLOORS {
        let floor = |room: &str| floors.split('<').position(|floor| names(floor).any(|name| name == room));
        let doors = [format!("{folder}/mod.rs"), format!("{folder}/lib.rs"), format!("{folder}.rs")];
        let (_, door) = sources.iter().find(|(name, _)| doors.contains(name)).expect(folder);
        let inside = module(folder);
        for (name, text) in &sources {
            let Some(own) = room(name, folder) else { continue };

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
