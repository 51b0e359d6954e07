//! Commands about the whole server: `INFO`, `CONFIG`, `FLUSHALL`, `WAIT` and more.

use super::caller::Caller;
use crate::config::{Classes, OPTIONS, show_policy};
use crate::events::Family;
use crate::server::{Server, why_no_writes};
use esker_redis::keyspace::{Glob, KeyCounts};
use esker_redis::value::now_ms;
use esker_redis::{
    Args, CommandContext, CommandResult, Completion, ErrorReply, Session, check_flush, flush, integer, is,
    parse_integer,
};
use esker_replicated::responses::NO_KEYSPACE;
use std::fmt::Write as _;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The version of Redis that is reported to clients.
pub(super) const REDIS_VERSION: &str = "7.2.0";

pub(super) fn flushall(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    check_flush(args)?;
    let caller = Caller::of(context.host);
    let is_forbidden = |name: &&String| caller.user.as_ref().is_some_and(|user| !user.may_use(name));
    if let Some(name) =
        caller.server.databases.existing().map(|(_, database)| &database.name).find(is_forbidden)
    {
        return Err(ErrorReply::new(format!(
            "NOPERM this user may not access the keyspace '{name}'; clear single ones with FLUSHDB"
        )));
    }
    if caller.server.databases.has_unreachable() {
        return Err(NO_KEYSPACE);
    }
    let keyspaces = caller.keyspaces();
    flush(context, keyspaces)
}

/// The longest time that `WAIT` waits.
const LONGEST_WAIT: Duration = Duration::from_secs(600);

/// `WAIT`. Replies with the number of replicas that had acknowledged this connection's last write when the
/// write was answered, minus one, because Redis does not count the master. Later acknowledgements are not
/// counted. So if the client asks for more replicas, the command waits for the whole timeout.
pub(super) fn wait(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let replicas = integer(args.get(1))?;
    let millis = integer(args.get(2))
        .map_err(|_| ErrorReply::fixed("ERR timeout is not an integer or out of range"))?;
    let millis = u64::try_from(millis).map_err(|_| ErrorReply::fixed("ERR timeout is negative"))?;
    if context.must_wait() {
        return Ok(Completion::RunAgain);
    }
    let others = i64::from(Caller::of(context.host).acks.load(Ordering::Relaxed)).saturating_sub(1).max(0);
    if replicas <= others || context.is_in_transaction() {
        context.reply.integer(others);
        return Ok(Completion::Done);
    }
    // In Redis, 0 means no limit. Here the wait is always limited, because a waiting connection does not
    // notice that its client has left.
    let limit = if millis == 0 { LONGEST_WAIT } else { Duration::from_millis(millis).min(LONGEST_WAIT) };
    let server = Caller::of(context.host).server.clone();
    let pause = async move {
        let until = tokio::time::Instant::now() + limit;
        while tokio::time::Instant::now() < until && !server.clients.is_stopping() {
            let left = until - tokio::time::Instant::now();
            tokio::time::sleep(left.min(Duration::from_millis(100))).await;
        }
        Ok(others)
    };
    context.reply_later(Box::pin(pause), |others, reply| reply.integer(others))
}

pub(super) const CONFIG: &[(&str, i64)] = &[("GET", -3), ("RESETSTAT", 2), ("REWRITE", 2), ("SET", -4)];

pub(super) fn config(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    match context.subcommand(args)? {
        Some("GET") => config_get(context, args.from(2)),
        Some("RESETSTAT") => {
            context.host.check_unrestricted("config|resetstat")?;
            Caller::of(context.host).server.reset_counters();
            context.reply.ok();
        }
        Some("SET") => return config_set(context, args),
        Some(_) => return Err(ErrorReply::fixed("ERR the server never writes its configuration file")),
        None => {}
    }
    Ok(Completion::Done)
}

/// The only option that `CONFIG SET` can change.
const NOTIFICATIONS: &str = "notify-keyspace-events";

/// Whether this is a `CONFIG SET` that waits for the other nodes.
pub(super) fn sets_notifications(args: Args<'_>, _session: &Session) -> bool {
    let mut names = args.from(2).iter().step_by(2);
    is(args.get(1), "SET") && names.all(|name| name.eq_ignore_ascii_case(NOTIFICATIONS.as_bytes()))
}

fn config_set(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    if args.len() % 2 == 1 {
        return Err(ErrorReply::SYNTAX);
    }
    if !sets_notifications(args, context.session) {
        return Err(ErrorReply::refusal(
            "ERR the configuration is fixed while the server runs; change the file, a flag or the environment and restart the \
             server",
        ));
    }
    context.host.check_unrestricted("config|set")?;
    let failed = |why: &str| {
        ErrorReply::new(format!(
            "ERR CONFIG SET failed (possibly related to argument '{NOTIFICATIONS}') - {why}"
        ))
    };
    let classes = match args.len() {
        4 => Classes::parse(args.get(3))
            .ok_or_else(|| failed("Invalid event class character. Use 'Ag$lshzxeKEtmdn'."))?,
        _ => return Err(failed("duplicate parameter")),
    };
    // The events of earlier commands belong to the earlier setting.
    if context.must_wait() || !context.session.events.is_empty() {
        return Ok(Completion::RunAgain);
    }
    let caller = Caller::of(context.host);
    let events = caller.server.events.clone();
    events.set_classes(classes);
    caller.waits_for_events = true;
    let agreed = async move {
        events.agreement().await;
        Ok(())
    };
    context.reply_later(Box::pin(agreed), |(), reply| reply.ok())
}

/// Settings of Redis that tools ask for, with the values that apply here.
fn redis_settings(server: &Server) -> Vec<(&'static str, String)> {
    let config = &server.config;
    let syncs = match config.durability {
        _ if config.is_cache() => "no",
        esker::Durability::Synced => "always",
        _ => "everysec",
    };
    vec![
        ("appendfsync", syncs.to_owned()),
        ("appendonly", if config.is_cache() { "no" } else { "yes" }.to_owned()),
        ("bind", config.listen_resp.rsplit_once(':').map_or("", |(host, _)| host).to_owned()),
        ("maxclients", config.max_clients.to_string()),
        (NOTIFICATIONS, server.events.classes().to_string()),
        ("port", server.addresses.get().map_or(0, |at| at.resp.port()).to_string()),
        ("proto-max-bulk-len", config.max_request_bytes.to_string()),
        ("save", String::new()),
        ("timeout", "0".to_owned()),
    ]
}

fn config_get(context: &mut CommandContext<'_>, patterns: Args<'_>) {
    let server = &Caller::of(context.host).server;
    let globs: Vec<Glob> = patterns.iter().map(|p| Glob::new(&p.to_ascii_lowercase())).collect();
    let own = OPTIONS
        .iter()
        .filter(|option| !["databases", NOTIFICATIONS].contains(&option.name) && !option.is_secret());
    let mut settings: Vec<(&str, String)> =
        own.map(|option| (option.name, (option.show)(&server.config))).collect();
    settings.extend(redis_settings(server));
    // In Redis this setting is the number of databases.
    settings.push(("databases", server.databases.count().to_string()));
    settings.retain(|(name, _)| globs.iter().any(|glob| glob.matches(name.as_bytes())));
    context.reply.map(settings.len());
    for (name, value) in settings {
        context.reply.bulk(name.as_bytes());
        context.reply.bulk(value.as_bytes());
    }
}

/// Whether the cluster has other members. A node without other members is reported as a standalone Redis
/// server.
fn is_in_cluster(server: &Server) -> bool {
    server.node.cluster_state().is_some_and(|state| state.members.len() > 1)
}

/// Writes a section of `INFO`.
type Section = fn(&Server, &mut String);

/// The sections of `INFO`.
const SECTIONS: &[(&str, Section)] = &[
    ("Server", server_section),
    ("Clients", clients_section),
    ("Memory", memory_section),
    ("Persistence", persistence_section),
    ("Stats", stats_section),
    ("Replication", |_, text| text.push_str("role:master\r\nconnected_slaves:0\r\n")),
    ("Commandstats", commandstats_section),
    ("Cluster", |server, text| {
        let _ = write!(text, "cluster_enabled:{}\r\n", i32::from(is_in_cluster(server)));
    }),
];

pub(super) fn info(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    if context.must_wait() {
        return Ok(Completion::RunAgain);
    }
    let (caller, sections) = (Caller::of(context.host), args.from(1));
    caller.server.lookups.add(std::mem::take(&mut context.session.lookups));
    let is_requested = |name: &str| sections.iter().any(|section| is(section, &name.to_uppercase()));
    let everything = is_requested("all") || is_requested("everything");
    let default = sections.is_empty() || is_requested("default");
    let mut text = String::new();
    for (name, write) in SECTIONS {
        if is_requested(name) || everything || default && *name != "Commandstats" {
            let _ = write!(text, "{}# {name}\r\n", if text.is_empty() { "" } else { "\r\n" });
            match *name {
                // `RedisCluster` of redis-py before version 5 reads this field to see whether `CLUSTER` is
                // supported. Esker supports it even on a single node.
                "Cluster" if sections.is_empty() => text.push_str("cluster_enabled:1\r\n"),
                _ => write(&caller.server, &mut text),
            }
        }
    }
    if !(is_requested("keyspace") || everything || default) {
        context.reply.verbatim(&text);
        return Ok(Completion::Done);
    }
    // Counting the keys can take long, so the reply comes later.
    let keyspaces = caller.keyspaces();
    text.push_str(if text.is_empty() { "# Keyspace\r\n" } else { "\r\n# Keyspace\r\n" });
    let work = async move {
        for (number, keyspace) in keyspaces {
            let KeyCounts { keys, expiring } = keyspace.count().await?;
            if keys > 0 {
                let _ = write!(text, "db{number}:keys={keys},expires={expiring},avg_ttl=0\r\n");
            }
        }
        Ok(text)
    };
    context.reply_later(Box::pin(work), |text, reply| reply.verbatim(&text))
}

fn server_section(server: &Server, text: &mut String) {
    let uptime = server.started.elapsed().as_secs();
    let _ = write!(
        text,
        "redis_version:{REDIS_VERSION}\r\nesker_version:{}\r\nredis_mode:{}\r\nos:{}\r\narch_bits:{}\r\n\
         process_id:{}\r\nrun_id:{}\r\ntcp_port:{}\r\nserver_time_usec:{}\r\nuptime_in_seconds:{uptime}\r\n\
         uptime_in_days:{}\r\nio_threads_active:{}\r\n",
        env!("CARGO_PKG_VERSION"),
        if is_in_cluster(server) { "cluster" } else { "standalone" },
        std::env::consts::OS,
        usize::BITS,
        std::process::id(),
        server.run_id,
        server.addresses.get().map_or(0, |at| at.resp.port()),
        now_ms() * 1000,
        uptime / 86_400,
        server.config.threads,
    );
}

fn clients_section(server: &Server, text: &mut String) {
    let (blocked, events) = (server.redis.blocked_clients(), server.events.state());
    let _ = write!(
        text,
        "connected_clients:{}\r\nmaxclients:{}\r\nblocked_clients:{blocked}\r\ntracking_clients:{}\r\npubsub_clients:{}\r\n",
        server.clients.count(),
        server.config.max_clients,
        events.tracking.clients(),
        events.channels.clients(),
    );
}

/// Resident memory of the process, as Linux reports it. `None` on other systems.
fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(line.trim().trim_end_matches("kB").trim().parse::<u64>().ok()? * 1024)
}

fn memory_section(server: &Server, text: &mut String) {
    let stats = server.served_db().stats();
    let used = stats.memtable_bytes + stats.sealed_bytes + stats.cache_bytes + stats.open_table_bytes;
    let used = server.served_db().memory_usage().map_or(used, |usage| usage.used_bytes);
    let resident = resident_bytes().map(|bytes| format!("used_memory_rss:{bytes}\r\n")).unwrap_or_default();
    let _ = write!(
        text,
        "used_memory:{used}\r\n{resident}maxmemory:{}\r\nmaxmemory_policy:{}\r\nmemory_budget:{}\r\n",
        server.config.maxmemory,
        show_policy(server.config.maxmemory_policy),
        server.config.memory_budget
    );
}

fn persistence_section(server: &Server, text: &mut String) {
    let stats = server.served_db().stats();
    let status = if why_no_writes(&stats).is_some() { "err" } else { "ok" };
    let _ = write!(
        text,
        "loading:0\r\naof_enabled:{}\r\naof_last_write_status:{status}\r\nwal_segments:{}\r\nwal_bytes:{}\r\n\
         fsyncs:{}\r\nflushes:{}\r\ncompactions:{}\r\n",
        u8::from(!server.config.is_cache()),
        stats.wal_segments,
        stats.wal_bytes,
        stats.fsyncs,
        stats.flushes,
        stats.compactions
    );
}

fn stats_section(server: &Server, text: &mut String) {
    let (m, removed) = (&server.metrics, server.removed_keys());
    let _ = write!(
        text,
        "total_connections_received:{}\r\ntotal_commands_processed:{}\r\ntotal_net_input_bytes:{}\r\n\
         total_net_output_bytes:{}\r\nrejected_connections:{}\r\nexpired_keys:{}\r\nevicted_keys:{}\r\n\
         keyspace_hits:{}\r\nkeyspace_misses:{}\r\nacl_access_denied_auth:{}\r\n",
        m.connections_opened.get(),
        m.total_commands(),
        m.bytes_in.get(),
        m.bytes_out.get(),
        m.connections_refused.get(),
        removed.expired,
        removed.evicted,
        server.lookups.hits.get(),
        server.lookups.misses.get(),
        m.auth_failures.get(),
    );
    let events = server.events.state();
    let [channels, patterns, shard] =
        [Family::Plain, Family::Pattern, Family::Shard].map(|family| events.channels.names(family).len());
    let _ = write!(
        text,
        "pubsub_channels:{channels}\r\npubsub_patterns:{patterns}\r\npubsubshard_channels:{shard}\r\n\
         tracking_total_items:{}\r\n",
        events.tracking.copies()
    );
}

fn commandstats_section(server: &Server, text: &mut String) {
    for command in server.metrics.commands.iter().filter(|command| command.calls.get() > 0) {
        let (calls, errors) = (command.calls.get(), command.errors.get());
        let _ = write!(text, "cmdstat_{}:calls={calls},failed_calls={errors}\r\n", command.name);
    }
}

pub(super) const LATENCY: &[(&str, i64)] = &[("DOCTOR", 2), ("HISTORY", 3), ("LATEST", 2), ("RESET", -2)];

/// Replies to tools that look for latency events. None are recorded; `/metrics` has a histogram.
pub(super) fn latency(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    match context.subcommand(args)? {
        Some("DOCTOR") => {
            context.reply.verbatim("Latency is not recorded here; the histogram of /metrics has it.\n")
        }
        Some("RESET") => context.reply.integer(0),
        Some(_) => context.reply.array(0),
        None => {}
    }
    Ok(Completion::Done)
}

pub(super) const SLOWLOG: &[(&str, i64)] = &[("GET", -2), ("LEN", 2), ("RESET", 2)];

/// Replies to tools that look for slow commands. None are recorded.
pub(super) fn slowlog(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    match context.subcommand(args)? {
        Some("GET") if args.len() > 3 => {
            return Err(ErrorReply::fixed(
                "ERR unknown subcommand or wrong number of arguments for 'get'. Try SLOWLOG HELP.",
            ));
        }
        Some("GET") => {
            let count = args.iter().nth(2).map_or(Some(0), parse_integer);
            count
                .filter(|count| *count >= -1)
                .ok_or(ErrorReply::fixed("ERR count should be greater than or equal to -1"))?;
            context.reply.array(0);
        }
        Some("LEN") => context.reply.integer(0),
        Some(_) => context.reply.ok(),
        None => {}
    }
    Ok(Completion::Done)
}

pub(super) const ACL: &[(&str, i64)] = &[("WHOAMI", 2)];

pub(super) fn acl(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    if context.subcommand(args)?.is_some() {
        let name = Caller::of(context.host).user.as_ref().map(|user| user.name.clone()).unwrap_or_default();
        context.reply.bulk(name.as_bytes());
    }
    Ok(Completion::Done)
}

pub(super) const MODULE: &[(&str, i64)] = &[("LIST", 2)];

pub(super) fn module(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    if context.subcommand(args)?.is_some() {
        context.reply.array(0);
    }
    Ok(Completion::Done)
}

/// Replies with the current time, because every acknowledged write is saved.
pub(super) fn lastsave(context: &mut CommandContext<'_>, _args: Args<'_>) -> CommandResult {
    context.reply.integer((now_ms() / 1000) as i64);
    Ok(Completion::Done)
}

/// Replies as a master without replicas.
pub(super) fn role(context: &mut CommandContext<'_>, _args: Args<'_>) -> CommandResult {
    context.reply.array(3);
    context.reply.bulk(b"master");
    context.reply.integer(0);
    context.reply.array(0);
    Ok(Completion::Done)
}
