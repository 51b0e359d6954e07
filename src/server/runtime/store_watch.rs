//! Watches the store while the server runs. Starts its scrubbing. Logs damaged tables, problems of the
//! backup, and when the store begins to refuse writes or accepts them again.

use crate::health::backup_problems;
use crate::server::{Server, why_no_writes};
use esker_cluster::Problem;
use std::time::Duration;

/// How often the store is checked.
const EVERY: Duration = Duration::from_secs(1);

/// How often a pass of scrubbing begins.
const SCRUB_EVERY: Duration = Duration::from_secs(24 * 60 * 60);

/// Writes a log message when a table is damaged or replaced, and when the store stops or resumes accepting
/// writes. When the store accepts writes again, tells the node to accept them too. Runs until the future is
/// dropped.
pub(super) async fn watch_store(server: &Server) {
    let rate = Some(server.config.scrub_rate).filter(|&rate| rate > 0 && !server.config.is_cache());
    if let Err(error) = server.db.set_scrubbing(rate, SCRUB_EVERY) {
        tracing::error!("the tables are not scrubbed until the node is restarted: {error}");
    }
    let (mut refused, mut damaged) = (None, Vec::new());
    let (mut of_backup, mut mended) = (Vec::new(), 0);
    loop {
        tokio::time::sleep(EVERY).await;
        let stats = server.db.stats();
        if stats.unreadable_tables > 0 || !damaged.is_empty() {
            log_damaged_tables(server, &mut damaged);
        }
        let before = std::mem::replace(&mut mended, server.db.scrub_stats().mended_files);
        if mended > before {
            tracing::warn!("scrubbing found a damaged file, and wrote it anew without loss; check the disk");
        }
        log_changes(&mut of_backup, stats.backup.iter().flat_map(backup_problems).collect());
        let reason = why_no_writes(&stats);
        if reason != refused {
            match &reason {
                Some(why) => tracing::error!("the store takes no writes, and goes on answering reads: {why}"),
                None => tracing::info!("the store takes writes again"),
            }
            refused.clone_from(&reason);
        }
        // Check the node even if the store's state looks unchanged. The node stays read-only after one
        // refused write, and the store may have failed and recovered between two checks. On a full disk, it
        // must still take deletes.
        let node = if stats.read_only.is_none() { server.node.status().await } else { None };
        if node.is_some_and(|node| node.read_only.is_some())
            && server.node.recover().await.is_ok()
            && reason.is_none()
        {
            tracing::info!("the node accepts writes from other nodes again");
        }
    }
}

/// Logs the tables that were damaged or replaced since the last call. `known` has the numbers of the damaged
/// tables that were logged.
fn log_damaged_tables(server: &Server, known: &mut Vec<u64>) {
    let keyspaces = server.db.keyspaces().into_iter().filter_map(|name| server.db.keyspace(&name).ok());
    let tables: Vec<_> = keyspaces.flat_map(|keyspace| keyspace.unreadable_tables()).collect();
    for table in tables.iter().filter(|table| !known.contains(&table.number)) {
        tracing::error!(
            "a table is damaged, and is replaced once other replicas have filled the gaps; if there are none, stop the node and run \
             `esker repair`, with --force if the cluster has other nodes: {}",
            table.what
        );
    }
    let now: Vec<u64> = tables.iter().map(|table| table.number).collect();
    for number in known.iter().filter(|number| !now.contains(number)) {
        tracing::info!("the damaged table {number} is gone");
    }
    *known = now;
}

/// Logs the problems that have begun or ended since those that are `known`.
fn log_changes(known: &mut Vec<Problem>, now: Vec<Problem>) {
    let lacks = |all: &[Problem], one: &Problem| all.iter().all(|other| other.kind != one.kind);
    for problem in now.iter().filter(|problem| lacks(known, problem)) {
        tracing::warn!("{}", problem.text);
    }
    for problem in known.iter().filter(|problem| lacks(&now, problem)) {
        tracing::info!("the problem `{}` has ended", problem.kind);
    }
    *known = now;
}
