//! [`Health`]: one list of everything that is wrong. `/readyz`, `/safe-to-stop`, `/status` and the metrics
//! all follow from it.
//!
//! The node knows the problems of its cluster. The server adds its own, and tells the other members of them
//! in the node's gossip. So every node reports an expired certificate, an unfinished restore or a differing
//! option of any other.

use crate::backup::unfinished_restore;
use crate::config::{Config, show_conflicts};
use crate::database::{ATOMIC_COMMANDS, Database, ServedKeyspace, TO_LINEARIZABLE};
use crate::machine::{FileSystem, file_system};
use crate::server::{Server, why_no_writes};
use esker::stats::BackupStats;
use esker_cluster::request::Level;
use esker_cluster::{Address, MemberStatus, Node, NodeId, NodeStatus, Problem, Remedy, Severity};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

const STOPPED: &str = "the node is stopped; start it again";

/// The engine's own advice for a failed store does not know that other nodes have copies.
const MEMBER_REMEDY: &str = ". If its disk is lost and other nodes have its keys, stop this node instead, and \
                             start it with an empty directory and `join`";

const READ_ONLY: &str = "read_only";
const STOPPED_COMMANDS: &str = "needs_linearizable";

/// A continuous backup that is further behind is a problem, even if nothing fails.
const WORRYING_LAG: Duration = Duration::from_secs(60);

/// A store refuses writes before its disk is full, because it needs room to flush and to compact. That takes
/// up to 1/`KEPT_SHARE` of the disk, and at most `MAX_KEPT` bytes.
const KEPT_SHARE: u64 = 7;
const MAX_KEPT: u64 = 512 << 20;

/// How often the server announces its state, and once in how many times it looks for something to log.
const EVERY: Duration = Duration::from_millis(500);
const LOG_EVERY: u32 = 4;

/// Bits of what a server announces. The first is set as soon as it has announced anything.
const ANNOUNCES: u64 = 1;
const HAS_PASSWORD: u64 = 2;
/// Its clients send commands that need a linearizable keyspace.
const NEEDS_CONSENSUS: u64 = 256;
/// Its store takes no writes. The node itself learns that only from a refused write, which may never come.
const IS_READ_ONLY: u64 = 512;

/// The problems of a server that the other members repeat: the bit, and the kind, severity and text that they
/// give it.
const SHARED: [(u64, &str, Severity, &str); 4] = [
    (4, "certificate_expires", Severity::Warning, "has a certificate that expires soon"),
    (8, "certificate_unusable", Severity::UnsafeToStop, "has no usable certificate, and cannot start again"),
    (16, "restore_unfinished", Severity::NotReady, "says that a restore of a backup has not finished"),
    (32, "damaged_table", Severity::UnsafeToStop, "has a damaged table"),
];

/// The options that all members should share. A server announces a hash of each, of [`HASH_BITS`] bits.
type SharedOption = (&'static str, fn(&Config) -> String);
const OPTIONS: [SharedOption; 3] = [
    ("databases", |config| config.databases.join(",")),
    ("siblings", |config| format!("{:?}", config.siblings)),
    ("max-pair-bytes", |config| config.max_pair_bytes.to_string()),
];
const HASH_BITS: usize = 12;

/// The state of a server at one moment.
#[derive(Debug)]
pub(crate) struct Health {
    /// `None` if the node is stopped.
    pub(crate) node: Option<NodeStatus>,
    pub(crate) problems: Vec<Problem>,
    /// Why the node should get no requests.
    pub(crate) readiness: Result<(), String>,
    /// Whether the cluster can now tolerate stopping one node, whichever it is. Both answers give the reason.
    pub(crate) may_stop: Result<String, String>,
}

impl Health {
    pub(crate) async fn of(server: &Server) -> Health {
        let level = server.config.level;
        let seen =
            server.node.call(move |node| (node.status(), node.problems(level), node.announced())).await;
        let mut problems = own_problems(server);
        let Some((node, of_cluster, announced)) = seen else {
            let why = server.readiness().err().unwrap_or_else(|| STOPPED.to_owned());
            return Health { node: None, problems, readiness: Err(why.clone()), may_stop: Err(why) };
        };
        let mine = announcement(server, &problems);
        problems
            .extend(of_cluster.into_iter().chain(differing_keyspaces(server)).chain(plain_keyspaces(server)));
        add_refusals(&mut problems, server.node.refusals(), &node);
        for (member, theirs) in announced {
            problems.extend(problems_of(member, theirs, mine));
        }
        let none_is = |severity| {
            let found = problems.iter().find(|problem| problem.severity >= severity);
            found.map_or(Ok(()), |problem| Err(problem.text.clone()))
        };
        // The problems say whether requests fail at the level of this server.
        let takes_requests = NodeStatus { minority: None, ..node.clone() }.takes_requests();
        let readiness = server.readiness().and(takes_requests).and_then(|()| none_is(Severity::NotReady));
        let may_stop = server.readiness().and_then(|()| node.may_take_one_down()).and_then(|yes| {
            none_is(Severity::UnsafeToStop)?;
            let caveat = problems.iter().find(|problem| problem.kind == "few_local_copies");
            Ok(caveat.map_or(yes, |problem| format!("nothing is lost, but {}", problem.text)))
        });
        let may_stop = may_stop.map(|yes| match level {
            Level::All if node.members.len() > 1 => {
                format!("{yes}; but requests at ALL fail while a node is down")
            }
            _ if server.config.is_cache() => {
                "this is a cache, and stopping it loses all its pairs".to_owned()
            }
            _ => yes,
        });
        Health { node: Some(node), problems, readiness, may_stop }
    }
}

/// The name of a severity in `/status` and in the metrics.
pub(crate) fn severity_name(severity: Severity) -> &'static str {
    match severity {
        Severity::Warning => "warning",
        Severity::UnsafeToStop => "unsafe_to_stop",
        _ => "not_ready",
    }
}

/// Puts the failed handshakes first among the `problems`. The node takes such members for down, but they
/// run and have their data. So the advice to wipe or forget them is withdrawn.
fn add_refusals(problems: &mut Vec<Problem>, refusals: BTreeMap<Address, String>, node: &NodeStatus) {
    let is_refused = |member: &&MemberStatus| refusals.contains_key(member.peer_address.as_str());
    let refused: Vec<NodeId> = node.members.iter().filter(is_refused).map(|member| member.id).collect();
    for problem in problems.iter_mut() {
        if let Some(Remedy::StartOrForget { nodes, .. }) = &problem.remedy
            && nodes.iter().any(|node| refused.contains(node))
        {
            let names: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
            problem.text =
                format!("{} cannot be reached: first mend the failed handshakes", names.join(" and "));
            problem.remedy = None;
        }
    }
    let is_cut_off = !refused.is_empty() && refused.len() + 1 == node.members.len();
    let severity = if is_cut_off { Severity::NotReady } else { Severity::Warning };
    problems.splice(..0, refusals.into_values().map(|text| Problem::new("peer_refused", severity, text)));
}

/// The problems of this server that its node does not know.
fn own_problems(server: &Server) -> Vec<Problem> {
    let mut problems: Vec<Problem> = server.node.tls().map_or_else(Vec::new, |tls| tls.problems());
    let restore = unfinished_restore(&server.db);
    problems.extend(restore.map(|text| Problem::new("restore_unfinished", Severity::NotReady, text)));
    let stats = server.db.stats();
    if let Some(why) = why_no_writes(&stats) {
        let mut text = format!("the store takes no writes: {why}");
        if !stats.is_disk_full && !server.node.view().is_alone() {
            text += MEMBER_REMEDY;
        }
        problems.push(Problem::new(READ_ONLY, Severity::NotReady, text));
    }
    let usage = server
        .served_db()
        .memory_usage()
        .filter(|_| server.config.maxmemory_policy == esker::memory::Eviction::None);
    if usage.is_some_and(|usage| usage.used_bytes > usage.max_bytes / 10 * 9) {
        let text = "the cache is over 90 % full, and refuses writes at its limit: raise `maxmemory`, or set `maxmemory-policy`";
        problems.push(Problem::new("cache_full", Severity::Warning, text.to_owned()));
    }
    if stats.unreadable_tables > 0 {
        // A single node must be stopped to be repaired.
        let is_alone = server.node.view().is_alone();
        let severity = if is_alone { Severity::Warning } else { Severity::UnsafeToStop };
        let text = if is_alone {
            "a table is damaged, and no other node has its keys: stop the node, and put the file back from a \
             backup or run `esker repair`"
        } else {
            "a table is damaged, and reads of its keys need other replicas. It is replaced once they have \
             filled the gaps, so keep all nodes up. If it stays, look for the problem `loss`. Only if no \
             other node has its keys, stop the node, and put the file back from a backup or run \
             `esker repair --force`"
        };
        problems.push(Problem::new("damaged_table", severity, text.to_owned()));
    }
    if let Some(error) = server.db.scrub_stats().error {
        let text = format!("scrubbing cannot go on, so damage may stay unnoticed; remove the cause: {error}");
        problems.push(Problem::new("scrub_fails", Severity::Warning, text));
    }
    problems.extend(stats.backup.iter().flat_map(backup_problems));
    problems.extend(stopped_commands(server));
    problems
}

/// What is wrong with the node's continuous backup.
pub(crate) fn backup_problems(stats: &BackupStats) -> impl Iterator<Item = Problem> {
    [backup_behind(stats), rival_history(stats)].into_iter().flatten()
}

fn rival_history(stats: &BackupStats) -> Option<Problem> {
    let number = stats.rivals.first()?;
    let text = format!(
        "at the last hourly check, `backup-to` had history {number} of another store, so a restore cannot tell \
         which is meant; compare them by `esker backup list`. If this node has the wrong data, stop it, move its \
         directory away, and restore. Then remove the history that is not wanted"
    );
    Some(Problem::new("rival_history", Severity::Warning, text))
}

fn backup_behind(BackupStats { seqno, lag, error, .. }: &BackupStats) -> Option<Problem> {
    let why = match (error, seqno) {
        (Some(error), _) => error.as_str(),
        _ if *lag < WORRYING_LAG => return None,
        (None, None) => "its first generation is not complete yet",
        (None, Some(_)) => "it does not answer, or takes the writes more slowly than they come",
    };
    let text = format!("the continuous backup is {} s behind: {why}", lag.as_secs());
    Some(Problem::new("backup_behind", Severity::Warning, text))
}

/// Reports the databases in which clients send commands that only a single node or consensus can run.
fn stopped_commands(server: &Server) -> Option<Problem> {
    let names = server.databases.without_consensus(true);
    let has_others = server.node.cluster_state().is_some_and(|state| state.members.len() > 1);
    (has_others && !names.is_empty()).then(|| {
        let text = format!(
            "clients use {ATOMIC_COMMANDS} in {names}, where they fail on several nodes: {TO_LINEARIZABLE}"
        );
        Problem::new(STOPPED_COMMANDS, Severity::Warning, text)
    })
}

/// The bits that tell other members of this server's `problems` and options.
fn announcement(server: &Server, problems: &[Problem]) -> u64 {
    let has = |kind: &str| problems.iter().any(|problem| problem.kind == kind);
    let shared = SHARED.iter().filter(|(_, kind, ..)| has(kind));
    let password = if server.access.unauthenticated_user().is_none() { HAS_PASSWORD } else { 0 };
    let needs_consensus = if has(STOPPED_COMMANDS) { NEEDS_CONSENSUS } else { 0 };
    let read_only = if has(READ_ONLY) { IS_READ_ONLY } else { 0 };
    let flags = ANNOUNCES | needs_consensus | password | read_only;
    let hashes =
        (0..).zip(OPTIONS).map(|(at, (_, value))| xxh3_64(value(&server.config).as_bytes()) & hash_mask(at));
    shared.map(|(bit, ..)| *bit).chain(hashes).fold(flags, |all, bits| all | bits)
}

/// How many more bytes of data the store can take. `None` if that is unknown.
fn room(server: &Server) -> Option<u64> {
    let FileSystem { size, free } = file_system(server.db.path())?;
    Some(free.saturating_sub((size / KEPT_SHARE).min(MAX_KEPT)))
}

/// The bits of an announcement that hold the hash of `OPTIONS[at]`.
fn hash_mask(at: usize) -> u64 {
    ((1 << HASH_BITS) - 1) << (HASH_BITS * (at + 1))
}

/// The problems that `member` has announced, and its options that differ from this server's.
fn problems_of(member: NodeId, theirs: u64, mine: u64) -> Vec<Problem> {
    if theirs & ANNOUNCES == 0 {
        return Vec::new();
    }
    let shared = SHARED.iter().filter(|(bit, ..)| theirs & bit != 0);
    let mut problems: Vec<Problem> = shared
        .map(|(_, kind, severity, what)| {
            Problem::new(kind, *severity, format!("node {member} {what}: its status says what to do"))
        })
        .collect();
    if theirs & IS_READ_ONLY != 0 {
        let text = format!("node {member} takes no writes: its status says what to do");
        problems.push(Problem::new("node_read_only", Severity::UnsafeToStop, text));
    }
    if theirs & !mine & NEEDS_CONSENSUS != 0 {
        let text = format!(
            "clients of node {member} use {ATOMIC_COMMANDS}, which fail on several nodes: {TO_LINEARIZABLE}"
        );
        problems.push(Problem::new(STOPPED_COMMANDS, Severity::Warning, text));
    }
    let warning = |text| Problem::new("option_differs", Severity::Warning, text);
    if (theirs ^ mine) & HAS_PASSWORD != 0 {
        let (this, other) = ("this node".to_owned(), format!("node {member}"));
        let (open, closed) = if mine & HAS_PASSWORD == 0 { (this, other) } else { (other, this) };
        problems.push(warning(format!(
            "{open} gives all keys to clients without a password, but {closed} asks for one: set `password` (ESKER_PASSWORD) on all nodes"
        )));
    }
    let differing = (0..).zip(OPTIONS).filter(|(at, _)| (theirs ^ mine) & hash_mask(*at) != 0);
    problems.extend(differing.map(|(_, (name, _))| {
        warning(format!("node {member} has another `{name}` than this node: give all nodes the same"))
    }));
    problems
}

/// Reports the options `replicas` and `conflicts` if they are set and a served keyspace has other values.
/// They count only when a keyspace is created.
fn differing_keyspaces(server: &Server) -> Vec<Problem> {
    let (config, view) = (&server.config, server.node.view());
    let mut problems = Vec::new();
    for keyspace in server.databases.iter().filter_map(|database| view.keyspace(&database.name)) {
        let options = [
            ("replicas", config.replicas.to_string(), keyspace.replicas.to_string()),
            ("conflicts", show_conflicts(config.conflicts), show_conflicts(keyspace.mode)),
        ];
        for (name, given, actual) in
            options.into_iter().filter(|(name, given, actual)| given != actual && config.is_given(name))
        {
            let text = format!(
                "`{name}` is {given}, but the keyspace `{keyspace}` has {actual}: change the option, or run `esker cluster keyspace {keyspace} \
                 --{name} {given}`",
                keyspace = keyspace.name
            );
            problems.push(Problem::new("option_differs", Severity::Warning, text));
        }
    }
    problems
}

/// The names of the plain keyspaces that this node serves.
fn plain_names(server: &Server) -> impl Iterator<Item = &str> {
    let is_plain = |database: &&Database| matches!(database.keyspace(), ServedKeyspace::Plain(_));
    server.databases.iter().filter(is_plain).map(|database| database.name.as_str())
}

/// Reports the plain keyspaces that this node serves while it is one of several members. The others give
/// different values for their keys, so clients must not be sent here.
fn plain_keyspaces(server: &Server) -> impl Iterator<Item = Problem> {
    let has_others = server.node.cluster_state().is_some_and(|state| state.members.len() > 1);
    plain_names(server).filter(move |_| has_others).map(|name| {
        let text = format!(
            "`{name}` is a plain keyspace on this node: its clients do not see the cluster's keys, and their writes have one copy. \
             Replicate it: `esker cluster adopt {name}`. Or take it out of `databases`"
        );
        Problem::new("plain_keyspace", Severity::NotReady, text)
    })
}

/// Why this node takes no new member, which would not see the keys of a plain keyspace.
pub(crate) fn reason_to_refuse_members(server: &Server) -> Option<String> {
    let name = plain_names(server).next()?;
    let at = server.addresses.get().map_or_else(String::new, |addresses| format!(" --at {}", addresses.http));
    Some(format!(
        "a member takes no other node while its keyspace `{name}` is plain, because only it has those keys. Replicate them \
         first, on that member: `esker cluster adopt {name}{at}`"
    ))
}

/// Tells the node whether it may take new members.
pub(crate) async fn update_refusal(server: &Server) {
    let reason = reason_to_refuse_members(server);
    server.node.call(move |node| node.refuse_members(reason)).await;
}

/// Announces this server's state to the other members, and logs their problems and each option that differs.
/// Runs until the future is dropped.
pub(crate) async fn watch(server: Arc<Server>) {
    let mut logged = Vec::new();
    for look in (0..LOG_EVERY).cycle() {
        update_refusal(&server).await;
        let bits = announcement(&server, &own_problems(&server));
        let room = room(&server);
        let announce = move |node: &mut Node| {
            node.announce(bits);
            node.announce_room(room);
        };
        server.node.call(announce).await;
        if look == 1 {
            let announced = server.node.call(|node| node.announced()).await.unwrap_or_default();
            let others = announced.into_iter().flat_map(|(member, theirs)| problems_of(member, theirs, bits));
            let all = differing_keyspaces(&server).into_iter().chain(stopped_commands(&server)).chain(others);
            let mut now: Vec<String> = all.map(|problem| problem.text).collect();
            now.sort();
            now.dedup();
            now.iter().filter(|text| !logged.contains(*text)).for_each(|text| tracing::warn!("{text}"));
            logged = now;
        }
        tokio::time::sleep(EVERY).await;
    }
}
