//! Commands about the connection itself: authentication, protocol version, database.

use super::caller::{Caller, Replies};
use crate::access::DEFAULT_USER;
use crate::keyspaces::Levels;
use esker_redis::{
    Args, CommandContext, CommandResult, Completion, ErrorReply, Session, integer, is, parse_integer,
};
use std::sync::atomic::Ordering;

pub(super) fn quit(context: &mut CommandContext<'_>, _args: Args<'_>) -> CommandResult {
    context.reply.ok();
    Ok(Completion::Close)
}

pub(super) fn reset(context: &mut CommandContext<'_>, _args: Args<'_>) -> CommandResult {
    context.writes.flush();
    context.session.discard();
    context.session.is_tracking = false;
    let caller = Caller::of(context.host);
    caller.stop_listening();
    caller.server.client_memory.drop_mail(&caller.client, false);
    speak_resp3(context, false);
    use_database(context, 0);
    let caller = Caller::of(context.host);
    let level = caller.server.config.level;
    (caller.replies, caller.levels) = (Replies::On, Levels { read: level, write: level });
    caller.become_user(caller.server.access.unauthenticated_user());
    caller.client.info().name.clear();
    context.reply.simple("RESET");
    Ok(Completion::Done)
}

fn speak_resp3(context: &mut CommandContext<'_>, yes: bool) {
    context.session.resp3 = yes;
    context.reply.speak_resp3(yes);
    let Caller { server, client, .. } = Caller::of(context.host);
    // Messages are encoded under this lock. Those in RESP3 would not be understood in RESP2.
    let _events = (client.speaks_resp3() && !yes).then(|| server.events.state());
    if client.protocol.swap(if yes { 3 } else { 2 }, Ordering::Relaxed) == 3 && !yes {
        server.client_memory.drop_mail(client, false);
    }
}

fn use_database(context: &mut CommandContext<'_>, number: usize) {
    context.session.database = number;
    Caller::of(context.host).client.database.store(number, Ordering::Relaxed);
}

/// Whether `SELECT` would change the database. In a transaction some clients select the current one again,
/// which is allowed.
pub(super) fn selects_another(args: Args<'_>, session: &Session) -> bool {
    !integer(args.get(1)).is_ok_and(|number| usize::try_from(number) == Ok(session.database))
}

pub(super) fn select(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (caller, number) = (Caller::of(context.host), integer(args.get(1))?);
    let database = usize::try_from(number).ok().and_then(|n| Some((n, caller.server.databases.get(n)?)));
    let (number, database) =
        database.filter(|(_, database)| database.is_selectable()).ok_or(ErrorReply::NO_DATABASE)?;
    if let Some(user) = caller.user.as_ref().filter(|user| !user.may_use(&database.name)) {
        return Err(ErrorReply::new(format!(
            "NOPERM User {} has no permissions to access the keyspace '{}'",
            user.name, database.name
        )));
    }
    context.writes.flush();
    use_database(context, number);
    context.reply.ok();
    Ok(Completion::Done)
}

fn become_user(context: &mut CommandContext<'_>, name: &[u8], password: &[u8]) -> Result<(), ErrorReply> {
    let caller = Caller::of(context.host);
    let server = &caller.server;
    let Some(user) = server.access.authenticate(name, password) else {
        server.metrics.auth_failures.add(1);
        return Err(ErrorReply::fixed("WRONGPASS invalid username-password pair or user is disabled."));
    };
    caller.become_user(Some(user));
    Ok(())
}

pub(super) fn auth(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    match args.len() {
        2 if !Caller::of(context.host).server.access.has_default_password() => {
            return Err(ErrorReply::fixed(
                "ERR AUTH <password> called without any password configured for the default user. Are you sure your \
                 configuration is correct?",
            ));
        }
        2 => become_user(context, DEFAULT_USER.as_bytes(), args.get(1))?,
        3 => become_user(context, args.get(1), args.get(2))?,
        _ => return Err(ErrorReply::SYNTAX),
    }
    context.reply.ok();
    Ok(Completion::Done)
}

/// Validates a name that `CLIENT LIST` shows. The name must not contain spaces or line breaks, which separate
/// fields and lines there.
pub(super) fn printable(text: &[u8]) -> Result<String, ErrorReply> {
    let fits = text.len() <= 256 && text.iter().all(u8::is_ascii_graphic);
    fits.then(|| String::from_utf8_lossy(text).into_owned())
        .ok_or(ErrorReply::fixed("ERR Client names cannot contain spaces, newlines or special characters."))
}

pub(super) fn hello(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let mut resp3 = context.session.resp3;
    if args.len() > 1 {
        resp3 = match parse_integer(args.get(1)) {
            Some(2) => false,
            Some(3) => true,
            Some(_) => return Err(ErrorReply::fixed("NOPROTO unsupported protocol version")),
            None => {
                return Err(ErrorReply::fixed("ERR Protocol version is not an integer or out of range"));
            }
        };
    }
    let (mut user, mut name) = (None, None);
    let mut at = 2;
    while at < args.len() {
        let word = args.get(at);
        if is(word, "AUTH") && at + 2 < args.len() {
            user = Some((args.get(at + 1), args.get(at + 2)));
            at += 3;
        } else if is(word, "SETNAME") && at + 1 < args.len() {
            name = Some(printable(args.get(at + 1))?);
            at += 2;
        } else {
            let word = String::from_utf8_lossy(word);
            return Err(ErrorReply::new(format!("ERR Syntax error in HELLO option '{word}'")));
        }
    }
    if let Some((user, password)) = user {
        become_user(context, user, password)?;
    }
    let caller = Caller::of(context.host);
    if caller.user.is_none() {
        return Err(ErrorReply::fixed(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> \
             <pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
        ));
    }
    if let Some(name) = name {
        caller.client.info().name = name;
    }
    let id = caller.client.id;
    speak_resp3(context, resp3);
    let reply = &mut context.reply;
    reply.map(7);
    for (field, text) in [("server", "esker"), ("version", super::server::REDIS_VERSION)] {
        reply.bulk(field.as_bytes());
        reply.bulk(text.as_bytes());
    }
    reply.bulk(b"proto");
    reply.integer(if resp3 { 3 } else { 2 });
    reply.bulk(b"id");
    reply.integer(id as i64);
    for (field, text) in [("mode", "standalone"), ("role", "master")] {
        reply.bulk(field.as_bytes());
        reply.bulk(text.as_bytes());
    }
    reply.bulk(b"modules");
    reply.array(0);
    Ok(Completion::Done)
}

/// `READONLY`, `READWRITE` and `ASKING` tell a node of Redis Cluster which keys it may answer for. Here every
/// node answers for all keys, so these commands change nothing.
pub(super) fn accept(context: &mut CommandContext<'_>, _args: Args<'_>) -> CommandResult {
    context.reply.ok();
    Ok(Completion::Done)
}
