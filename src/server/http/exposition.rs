//! The metrics of the server. They are read on request.

use super::call::{Call, Refused};
use super::metrics_page::MetricsPage;
use super::permission::check_viewer;
use super::port::Reply;
use crate::health::{Health, severity_name};
use crate::machine::{self, FileSystem};
use crate::node::TrafficCounts;
use crate::server::{Server, why_no_writes};
use esker_cluster::membership::Liveness;
use esker_cluster::{MemberStatus, NodeStatus};
use std::collections::BTreeMap;

/// The names that the metrics and `/status` use.
pub(super) const LIVENESS: [(Liveness, &str); 3] =
    [(Liveness::Alive, "alive"), (Liveness::Suspect, "suspect"), (Liveness::Down, "down")];

const OPENING: (&str, &str) =
    ("esker_store_opening", "1 while the store is being opened, which takes long after a crash.");

/// The metrics while the store is opening.
pub(super) fn while_opening(uptime_seconds: u64) -> Reply {
    let mut page = MetricsPage::default();
    page.gauge("esker_uptime_seconds", "Seconds since the start.", uptime_seconds);
    page.gauge(OPENING.0, OPENING.1, 1);
    page.reply()
}

/// All metrics of the server and its store.
pub(super) async fn metrics(Call { server, head, .. }: Call) -> Result<Reply, Refused> {
    let (server, health) = (&*server, &Health::of(&server).await);
    let mut page = MetricsPage::default();
    connections(&mut page, server);
    commands(&mut page, server);
    capacity(&mut page, server);
    store(&mut page, server, check_viewer(&server.access, &head).is_ok());
    for (name, help, value) in traffic(&server.node.traffic().counts()) {
        page.counter(&format!("esker_peer_{name}_total"), help, value);
    }
    problems(&mut page, server, health);
    if let Some(node) = &health.node {
        cluster(&mut page, node);
    }
    Ok(page.reply())
}

fn problems(page: &mut MetricsPage, server: &Server, health: &Health) {
    page.gauge("esker_ready", "1 if /readyz answers 200.", u64::from(health.readiness.is_ok()));
    page.gauge("esker_safe_to_stop", "1 if /safe-to-stop answers 200.", u64::from(health.may_stop.is_ok()));
    let mut counts: BTreeMap<_, u64> = BTreeMap::new();
    for problem in &health.problems {
        *counts.entry((problem.kind, problem.severity)).or_default() += 1;
    }
    let samples = counts.into_iter().map(|((kind, severity), count)| {
        (vec![("kind", kind.to_owned()), ("severity", severity_name(severity).to_owned())], count)
    });
    let help =
        "The problems that /status lists, by kind and severity. A kind without problems has no sample.";
    page.gauges("esker_problems", help, samples.collect());
    if let Some(tls) = server.node.tls() {
        page.gauge(
            "esker_certificate_expiry_timestamp_seconds",
            "When the node's certificate expires.",
            tls.expires_at(),
        );
    }
}

fn connections(page: &mut MetricsPage, server: &Server) {
    let m = &server.metrics;
    page.gauge("esker_uptime_seconds", "Seconds since the start.", server.started.elapsed().as_secs());
    page.gauge("esker_connected_clients", "Connections that are open.", server.clients.count());
    page.gauge(
        "esker_connected_clients_limit",
        "The limit for esker_connected_clients.",
        server.config.max_clients,
    );
    page.gauge(OPENING.0, OPENING.1, 0);
    page.gauge(
        "esker_client_memory_bytes",
        "Bytes of requests and replies that are in memory while the server waits for clients.",
        server.client_memory.held(),
    );
    page.gauge(
        "esker_client_memory_limit_bytes",
        "The limit for esker_client_memory_bytes.",
        server.client_memory.limit(),
    );
    page.counter(
        "esker_log_lost_lines_total",
        "Lines of the log that were dropped because they could not be written.",
        crate::log::lost_lines(),
    );
    page.counter("esker_connections_total", "Connections that were accepted.", m.connections_opened.get());
    page.counter(
        "esker_connections_refused_total",
        "Connections refused because of max-clients.",
        m.connections_refused.get(),
    );
    page.counter("esker_received_bytes_total", "Bytes received from clients.", m.bytes_in.get());
    page.counter("esker_sent_bytes_total", "Bytes sent to clients.", m.bytes_out.get());
    page.counter(
        "esker_protocol_errors_total",
        "Connections closed because of bytes that are not a request.",
        m.protocol_errors.get(),
    );
    page.counter("esker_auth_failures_total", "Failed logins.", m.auth_failures.get());
    let removed = server.removed_keys();
    page.counter("esker_evicted_keys_total", "Keys that were evicted because of maxmemory.", removed.evicted);
    page.counter(
        "esker_expired_keys_total",
        "Expired keys that were removed in the background.",
        removed.expired,
    );
}

fn commands(page: &mut MetricsPage, server: &Server) {
    let m = &server.metrics;
    let used = || m.commands.iter().filter(|command| command.calls.get() > 0);
    let labels = |name: &str| vec![("command", name.to_owned())];
    let calls = used().map(|command| (labels(command.name), command.calls.get())).collect();
    page.counters("esker_commands_total", "Commands answered.", calls);
    let errors = used().map(|command| (labels(command.name), command.errors.get())).collect();
    page.counters("esker_command_errors_total", "Commands answered with an error.", errors);
    let mut buckets = Vec::new();
    let mut below = 0;
    for (bound, upto) in m.latency.cumulative() {
        buckets.push((bound.map_or(f64::INFINITY, |micros| micros as f64 / 1e6), upto - below));
        below = upto;
    }
    let help = "Time from the arrival of a request until its reply was ready.";
    page.histogram("esker_request_duration_seconds", help, m.latency.micros() as f64 / 1e6, buckets);
}

fn capacity(page: &mut MetricsPage, server: &Server) {
    let used = machine::processor_seconds();
    page.counter("esker_processor_seconds_total", "Processor time that the process has used.", used);
    page.gauge("esker_processors", "Processors that the process may use: the machine's, or fewer under a CPU limit. A CPU request of Kubernetes does not count.", machine::processors());
    if let Some(FileSystem { size, free }) = machine::file_system(server.db.path()) {
        page.gauge("esker_disk_size_bytes", "Size of the file system with the data directory.", size);
        page.gauge("esker_disk_free_bytes", "Free space there that the process may use.", free);
    }
}

fn store(page: &mut MetricsPage, server: &Server, shows_names: bool) {
    let stats = server.served_db().stats();
    for (name, help, value) in [
        ("writes", "Operations written to the store.", stats.writes),
        ("user_bytes", "Bytes of keys and values written, with their framing.", stats.user_bytes),
        ("wal_bytes", "Bytes written to the log.", stats.wal_bytes),
        ("wal_writes", "Writes to the log.", stats.wal_writes),
        ("flush_bytes", "Bytes written to tables by flushes.", stats.flush_bytes),
        ("compaction_bytes", "Bytes written to tables by compactions.", stats.compaction_bytes),
        ("compaction_read_bytes", "Bytes of tables read by compactions.", stats.compaction_read_bytes),
        ("flushes", "Flushes done.", stats.flushes),
        ("compactions", "Compactions done.", stats.compactions),
        ("fsyncs", "Syncs of files.", stats.fsyncs),
        ("stalls", "Times that a write had to wait.", stats.stalls),
        ("slowed_writes", "Writes that were slowed down.", stats.slowed),
        ("gets", "Point lookups.", stats.gets),
        ("hits", "Point lookups that found a value.", stats.hits),
        (
            "table_probes",
            "Tables that point lookups searched, including those that filters excluded.",
            stats.table_probes,
        ),
        ("filter_negatives", "Tables that filters excluded from point lookups.", stats.filter_negatives),
        ("cache_hits", "Blocks found in the block cache.", stats.cache_hits),
        ("cache_misses", "Blocks not found in the block cache.", stats.cache_misses),
    ] {
        page.counter(&format!("esker_store_{name}_total"), help, value);
    }
    let stalled = stats.stalled_micros as f64 / 1e6;
    page.counter("esker_store_stalled_seconds_total", "How long writes waited.", stalled);
    for (name, help, value) in [
        ("cache_bytes", "Bytes that the block cache holds.", stats.cache_bytes),
        ("cache_capacity_bytes", "The most bytes that the block cache may hold.", stats.cache_capacity),
        ("open_tables", "Tables that are open.", stats.open_tables),
        ("memtable_bytes", "Bytes in active memtables.", stats.memtable_bytes),
        ("sealed_bytes", "Bytes in memtables that wait to be flushed.", stats.sealed_bytes),
        ("snapshots", "Open snapshots.", stats.snapshots),
        ("wal_segments", "Segments of the log on disk.", stats.wal_segments),
        ("unreadable_tables", "Damaged tables that compaction leaves out.", stats.unreadable_tables),
        ("read_only", "1 if the store takes no writes.", u64::from(why_no_writes(&stats).is_some())),
    ] {
        page.gauge(&format!("esker_store_{name}"), help, value);
    }
    page.gauge(
        "esker_store_write_amplification",
        "Bytes written to disk for each byte that users wrote.",
        stats.write_amplification,
    );
    scrubbing(page, &server.db.scrub_stats());
    if let Some(backup) = &stats.backup {
        let help = "No write that is older than this is missing from the continuous backup.";
        page.gauge("esker_backup_lag_seconds", help, backup.lag.as_secs_f64());
    }
    let mut sums: BTreeMap<(&str, String), u64> = BTreeMap::new();
    for keyspace in &stats.keyspaces {
        for level in &keyspace.levels {
            let shown = if shows_names { keyspace.name.as_str() } else { "" };
            *sums.entry((shown, level.level.to_string())).or_default() += level.bytes;
        }
    }
    let samples = sums
        .into_iter()
        .map(|((keyspace, level), bytes)| (vec![("keyspace", keyspace.to_owned()), ("level", level)], bytes));
    let help = "Bytes of tables by level, and by keyspace if the request may see names.";
    page.gauges("esker_store_level_bytes", help, samples.collect());
}

fn scrubbing(page: &mut MetricsPage, stats: &esker::stats::ScrubStats) {
    page.counter("esker_scrub_read_bytes_total", "Bytes that scrubbing has read.", stats.read_bytes);
    let help = "Damaged files that were written anew from memory.";
    page.counter("esker_scrub_mended_files_total", help, stats.mended_files);
    page.gauge("esker_scrub_left_bytes", "Bytes that the current pass has yet to read.", stats.left_bytes);
    let help = "Every table was read or written since this time. 0 until a pass has ended.";
    page.gauge(
        "esker_scrub_all_read_timestamp_seconds",
        help,
        stats.all_read_since_millis.unwrap_or(0) / 1000,
    );
}

/// A counter that `/status` shows too: its name, what it counts, and its value.
pub(super) type Count = (&'static str, &'static str, u64);

pub(super) fn traffic(traffic: &TrafficCounts) -> [Count; 8] {
    [
        ("sent_messages", "Messages sent to peers.", traffic.frames_out),
        ("sent_bytes", "Bytes of messages sent to peers.", traffic.bytes_out),
        ("received_messages", "Messages received from peers.", traffic.frames_in),
        ("received_bytes", "Bytes of messages received from peers.", traffic.bytes_in),
        ("dropped_messages", "Messages lost to a full queue or a broken connection.", traffic.frames_dropped),
        ("connects", "Connections made to peers.", traffic.connects),
        ("disconnects", "Connections to peers that were refused or broke.", traffic.disconnects),
        (
            "malformed_streams",
            "Streams of peers closed because of bytes that are not a message.",
            traffic.malformed,
        ),
    ]
}

pub(super) fn coordinator(NodeStatus { counters, .. }: &NodeStatus) -> [Count; 8] {
    [
        ("requests", "Requests that this node coordinated.", counters.requests),
        ("shed", "Requests refused because too many were in progress.", counters.shed),
        ("forwarded", "Requests forwarded to a replica of their key.", counters.forwarded),
        ("read_repairs", "Replicas repaired by reads.", counters.read_repairs),
        ("healed", "Unreadable records that were replaced by what other replicas have.", counters.healed),
        ("hedges", "Additional replicas asked because others were slow.", counters.hedges),
        ("unknown", "Writes whose outcome is unknown.", counters.unknown),
        ("clock_truncated", "Entries dropped from truncated version vectors.", counters.clock_truncated),
    ]
}

fn cluster(page: &mut MetricsPage, node: &NodeStatus) {
    for (name, help, value) in coordinator(node) {
        page.counter(&format!("esker_coordinator_{name}_total"), help, value);
    }
    page.gauge("esker_coordinator_open_requests", "Requests in progress.", node.open_requests);
    page.counter("esker_hints_replayed_total", "Hints delivered to their node.", node.hints_replayed);
    page.counter(
        "esker_hints_overflowed_total",
        "Hints dropped because the limit was reached.",
        node.hints_overflowed,
    );
    page.counter(
        "esker_copied_records_total",
        "Records sent to nodes that asked for what they lack: they join, take over keys, or lost some.",
        node.copied.records,
    );
    page.counter(
        "esker_copied_bytes_total",
        "Bytes of the keys and values in esker_copied_records_total.",
        node.copied.bytes,
    );
    let anti_entropy = &node.anti_entropy;
    for (name, help, value) in [
        ("rounds", "Comparisons of all keyspaces with all other replicas.", anti_entropy.rounds),
        ("sent_keys", "Keys sent to replicas that had another record.", anti_entropy.sent),
        ("fetched_keys", "Keys fetched because this node lacked a write.", anti_entropy.fetched),
        ("recounts", "Steps in which digests were counted again from the records.", anti_entropy.recounts),
    ] {
        page.counter(&format!("esker_anti_entropy_{name}_total"), help, value);
    }
    page.gauge(
        "esker_anti_entropy_differing_ranges",
        "Ranges of keys that differ from another replica and were not examined. Writes in progress count too.",
        node.differing_leaves,
    );
    page.gauge(
        "esker_oldest_delete_timestamp_seconds",
        "When the oldest deleted or expired value ended that other replicas may lack; 0 if there is none.",
        node.oldest_delete.unwrap_or(0) / 1000,
    );
    let by_member = |label, value: &dyn Fn(&MemberStatus) -> u64| {
        node.members.iter().map(|member| (vec![(label, member.id.to_string())], value(member))).collect()
    };
    let help = "1 for the member that delays the removal of deleted data, because it has compared the least.";
    let delays = by_member("node", &|member| u64::from(node.deletes_wait_for == Some(member.id)));
    page.gauges("esker_deletes_wait_for", help, delays);
    let help = "Hints that this node keeps, by the node that they are for.";
    page.gauges("esker_hints_waiting", help, by_member("target", &|member| member.hints_for_it));
    let count = |liveness| node.members.iter().filter(|member| member.liveness == liveness).count() as u64;
    let members = LIVENESS.map(|(liveness, name)| (vec![("liveness", name.to_owned())], count(liveness)));
    let help = "Members of the cluster by liveness, as this node sees them.";
    page.gauges("esker_members", help, members.into());
    page.gauge("esker_cluster_epoch", "The epoch: the number of the agreed cluster state.", node.epoch);
    page.gauge("esker_cluster_open", "1 if the ring is sealed and requests are taken.", u64::from(node.open));
    page.gauge("esker_node_ready", "1 if the node has all its data.", u64::from(node.ready));
    let pulled = node.rebuilding.unwrap_or(0);
    page.gauge("esker_rebuild_records", "Records that this node has copied in the current rebuild.", pulled);
}
