//! `CLIENT`: information about this connection and others.

use super::caller::{Caller, Replies};
use super::connection::printable;
use super::tracking;
use crate::access::DEFAULT_USER;
use crate::clients::Client;
use crate::events::Mode;
use crate::server::Server;
use esker_redis::{
    Args, CommandContext, CommandResult, Completion, ErrorReply, Host as _, Session, is, parse_integer,
};
use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;

pub(super) const SUBCOMMANDS: &[(&str, i64)] = &[
    ("CACHING", 3),
    ("GETNAME", 2),
    ("GETREDIR", 2),
    ("ID", 2),
    ("INFO", 2),
    ("KILL", -3),
    ("LIST", -2),
    ("NO-EVICT", 3),
    ("NO-TOUCH", 3),
    ("REPLY", 3),
    ("SETINFO", 4),
    ("SETNAME", 3),
    ("TRACKING", -3),
    ("TRACKINGINFO", 2),
    ("UNPAUSE", 2),
];

/// Whether this is `CLIENT REPLY` or `CLIENT TRACKING`, which cannot be part of a transaction.
pub(super) fn changes_connection(args: Args<'_>, _session: &Session) -> bool {
    is(args.get(1), "REPLY") || is(args.get(1), "TRACKING")
}

pub(super) fn client(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let Some(word) = context.subcommand(args)? else { return Ok(Completion::Done) };
    let (caller, argument) = (Caller::of(context.host), args.get(2));
    match word {
        "ID" => context.reply.integer(caller.client.id as i64),
        "GETNAME" => {
            let name = caller.client.info().name.clone();
            context.reply.optional(Some(name.as_bytes()).filter(|name| !name.is_empty()));
        }
        "SETNAME" => {
            caller.client.info().name = printable(argument)?;
            context.reply.ok();
        }
        "SETINFO" => {
            set_info(&caller.client, argument, args.get(3))?;
            context.reply.ok();
        }
        "INFO" => {
            let line = line(&caller.server, &caller.client);
            context.reply.verbatim(&line);
        }
        "LIST" => {
            caller.check_unrestricted("client|list")?;
            let chosen = chosen(&caller.server, args.from(2))?;
            context
                .reply
                .verbatim(&chosen.iter().map(|client| line(&caller.server, client)).collect::<String>());
        }
        "REPLY" => {
            caller.replies = match argument {
                w if is(w, "ON") => Replies::On,
                w if is(w, "OFF") => Replies::Off,
                w if is(w, "SKIP") && caller.replies == Replies::Off => Replies::Off,
                w if is(w, "SKIP") => Replies::SkipNext,
                _ => return Err(ErrorReply::SYNTAX),
            };
            context.reply.ok();
        }
        "KILL" => {
            caller.check_unrestricted("client|kill")?;
            kill(context, args.from(2))?;
        }
        "GETREDIR" => context.reply.integer(tracking::redirect(caller)),
        "TRACKING" => return tracking::tracking(context, args),
        "TRACKINGINFO" => tracking::info(caller, &mut context.reply),
        "CACHING" => tracking::caching(caller, argument).map(|()| context.reply.ok())?,
        "UNPAUSE" => context.reply.ok(),
        // NO-EVICT and NO-TOUCH are accepted, but have no effect.
        _ if is(argument, "ON") || is(argument, "OFF") => context.reply.ok(),
        _ => return Err(ErrorReply::SYNTAX),
    }
    Ok(Completion::Done)
}

fn set_info(client: &Client, what: &[u8], text: &[u8]) -> Result<(), ErrorReply> {
    let text = printable(text)?;
    let mut info = client.info();
    match what {
        w if is(w, "LIB-NAME") => info.library = text,
        w if is(w, "LIB-VER") => info.library_version = text,
        w => {
            let word = String::from_utf8_lossy(w);
            return Err(ErrorReply::new(format!("ERR Unrecognized option '{word}'")));
        }
    }
    Ok(())
}

/// Whether a client has a type. Only `normal` and `pubsub` exist here.
fn has_type(server: &Server, client: &Client, kind: &[u8]) -> Result<bool, ErrorReply> {
    let is_subscriber = server.events.state().channels.bytes_of(client.id) > 0;
    match kind {
        w if is(w, "NORMAL") => Ok(!is_subscriber),
        w if is(w, "PUBSUB") => Ok(is_subscriber),
        w if ["MASTER", "REPLICA", "SLAVE"].iter().any(|kind| is(w, kind)) => Ok(false),
        w => Err(ErrorReply::new(format!("ERR Unknown client type '{}'", String::from_utf8_lossy(w)))),
    }
}

/// The clients that `CLIENT LIST` shows: all, those of a type, or those with certain ids.
fn chosen(server: &Server, filter: Args<'_>) -> Result<Vec<Arc<Client>>, ErrorReply> {
    let all = server.clients.all();
    match (filter.get(0), filter.len()) {
        (_, 0) => Ok(all),
        (w, 2) if is(w, "TYPE") => {
            let keep = |client: Arc<Client>| Ok(has_type(server, &client, filter.get(1))?.then_some(client));
            all.into_iter().map(keep).filter_map(Result::transpose).collect()
        }
        (w, 2..) if is(w, "ID") => {
            let id = |text| parse_integer(text).ok_or(ErrorReply::fixed("ERR Invalid client ID"));
            let ids = filter.from(1).iter().map(id).collect::<Result<Vec<_>, _>>()?;
            Ok(ids
                .iter()
                .filter_map(|id| all.iter().find(|client| client.id as i64 == *id).cloned())
                .collect())
        }
        _ => Err(ErrorReply::SYNTAX),
    }
}

/// `CLIENT KILL address`, or with filters. A client must match all filters.
fn kill(context: &mut CommandContext<'_>, filters: Args<'_>) -> Result<(), ErrorReply> {
    let caller = Caller::of(context.host);
    let own = caller.client.id;
    let all = caller.server.clients.all();
    if filters.len() == 1 {
        let wanted = filters.get(0);
        let found = all.iter().find(|client| client.address.to_string().as_bytes() == wanted);
        found.ok_or(ErrorReply::fixed("ERR No such client"))?.kill();
        context.reply.ok();
        return Ok(());
    }
    let mut killed = 0;
    let pairs = filters.iter().step_by(2).zip(filters.from(1).iter().step_by(2));
    let mut skip_own = true;
    for (word, value) in pairs.clone() {
        match word {
            w if is(w, "ID") && parse_integer(value).is_some_and(|id| id > 0) => {}
            w if is(w, "ID") => return Err(ErrorReply::fixed("ERR client-id should be greater than 0")),
            w if is(w, "ADDR") || is(w, "LADDR") => {}
            w if is(w, "USER") => {
                if !caller.server.access.has_user(value) && value != DEFAULT_USER.as_bytes() {
                    let name = String::from_utf8_lossy(value);
                    return Err(ErrorReply::new(format!("ERR No such user '{name}'")));
                }
            }
            w if is(w, "SKIPME") && is(value, "YES") => {}
            w if is(w, "SKIPME") && is(value, "NO") => skip_own = false,
            w if is(w, "TYPE") => _ = has_type(&caller.server, &caller.client, value)?,
            _ => return Err(ErrorReply::SYNTAX),
        }
    }
    if filters.len() % 2 == 1 {
        return Err(ErrorReply::SYNTAX);
    }
    for client in &all {
        let fits = pairs.clone().all(|(word, value)| match word {
            w if is(w, "ID") => parse_integer(value) == Some(client.id as i64),
            w if is(w, "ADDR") => client.address.to_string().as_bytes() == value,
            w if is(w, "LADDR") => client.local.to_string().as_bytes() == value,
            w if is(w, "USER") => client.info().user_name().as_bytes() == value,
            w if is(w, "TYPE") => has_type(&caller.server, client, value) == Ok(true),
            _ => true,
        });
        if fits && !(skip_own && client.id == own) {
            client.kill();
            killed += 1;
        }
    }
    context.reply.integer(killed);
    Ok(())
}

/// Formats `client` as a line of `CLIENT LIST`.
fn line(server: &Server, client: &Client) -> String {
    let events = server.events.state();
    let (counts, tracker) = (events.channels.counts_of(client.id), events.tracking.tracker(client.id));
    let flags = [
        ('P', counts != [0; 3]),
        ('t', tracker.is_some()),
        ('R', tracker.is_some_and(|tracker| tracker.is_broken)),
        ('B', tracker.is_some_and(|tracker| tracker.mode == Mode::Broadcast)),
    ];
    let flags: String = flags.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag).collect();
    let (flags, [sub, psub, ssub]) = (if flags.is_empty() { "N" } else { &flags }, counts);
    let info = client.info().clone();
    let index = client.last_command.load(Ordering::Relaxed);
    let command = server.redis.table.commands().get(index).map_or("NULL", |command| command.name);
    let age = client.since.elapsed();
    let idle = (age.as_millis() as u64).saturating_sub(client.last_active.load(Ordering::Relaxed)) / 1000;
    let mut line = String::new();
    let _ = writeln!(
        line,
        "id={} addr={} laddr={} fd=-1 name={} age={} idle={idle} flags={flags} db={} sub={sub} psub={psub} ssub={ssub} \
         multi=-1 watch=0 tot-cmds={} events=r cmd={command} user={} redir={} resp={} lib-name={} lib-ver={}",
        client.id,
        client.address,
        client.local,
        info.name,
        age.as_secs(),
        client.database.load(Ordering::Relaxed),
        client.commands.load(Ordering::Relaxed),
        info.user_name(),
        tracking::redirect_of(tracker),
        client.protocol.load(Ordering::Relaxed),
        info.library,
        info.library_version,
    );
    line
}
