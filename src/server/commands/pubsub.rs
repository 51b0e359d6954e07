//! Publish and subscribe. Counts are those of this node's subscribers, as in Redis Cluster.

use super::caller::{Caller, not_for_subscribers};
use crate::events::Family;
use esker_redis::keyspace::Glob;
use esker_redis::{Args, CommandContext, CommandResult, Completion, ErrorReply, Event};

/// The family of a command by its name, which without a prefix has `plain_len` letters.
fn family(name: &[u8], plain_len: usize) -> Family {
    match name.first().map(u8::to_ascii_lowercase) {
        _ if name.len() == plain_len => Family::Plain,
        Some(b'p') => Family::Pattern,
        _ => Family::Shard,
    }
}

/// Runs a change of the subscriptions, whose replies are in the mailbox.
fn change(context: &mut CommandContext<'_>, change: impl FnOnce(&Caller)) -> CommandResult {
    // The events of earlier commands belong to the earlier subscriptions.
    if context.must_wait() || !context.session.events.is_empty() {
        return Ok(Completion::RunAgain);
    }
    let caller = Caller::of(context.host);
    change(caller);
    caller.subscription_bytes = caller.server.events.state().channels.bytes_of(caller.client.id);
    // The pause lets the connection send the mail before the next reply.
    caller.waits_for_events = true;
    context.reply_later(Box::pin(async { Ok(()) }), |(), _| {})
}

pub(super) fn subscribe(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let family = family(args.get(0), "subscribe".len());
    change(context, |Caller { server, client, .. }| {
        let channels = &mut server.events.state().channels;
        let names = args.from(1).iter().take_while(|_| !client.is_killed());
        names.for_each(|name| channels.subscribe(&server.events.post, client, family, name));
    })
}

pub(super) fn unsubscribe(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let family = family(args.get(0), "unsubscribe".len());
    change(context, |Caller { server, client, .. }| {
        let names = args.from(1).iter().map(<[u8]>::to_vec).collect();
        server.events.state().channels.unsubscribe(&server.events.post, client, family, names);
    })
}

pub(super) fn publish(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    // A subscriber must find the publisher's earlier writes.
    if context.must_wait() {
        return Ok(Completion::RunAgain);
    }
    let (channel, is_sharded) = (args.get(1), family(args.get(0), "publish".len()) == Family::Shard);
    context
        .reply
        .size(Caller::of(context.host).server.events.state().channels.receivers(channel, is_sharded));
    context.announce(Event::Published {
        channel: channel.to_vec(),
        message: args.get(2).to_vec(),
        is_sharded,
    });
    Ok(Completion::Done)
}

pub(super) const SUBCOMMANDS: &[(&str, i64)] =
    &[("CHANNELS", -2), ("NUMPAT", 2), ("NUMSUB", -2), ("SHARDCHANNELS", -2), ("SHARDNUMSUB", -2)];

pub(super) fn pubsub(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let word = context.subcommand(args)?;
    if Caller::of(context.host).only_listens() {
        return Err(not_for_subscribers(&format!("pubsub|{}", word.unwrap_or("help").to_lowercase())));
    }
    let Some(word) = word else { return Ok(Completion::Done) };
    let family = if word.starts_with("SHARD") { Family::Shard } else { Family::Plain };
    let (channels, reply) = (&Caller::of(context.host).server.events.state().channels, &mut context.reply);
    match word.trim_start_matches("SHARD") {
        "NUMPAT" => reply.size(channels.names(Family::Pattern).len()),
        "NUMSUB" => {
            reply.array(2 * args.from(2).len());
            for name in args.from(2).iter() {
                reply.bulk(name);
                reply.size(channels.subscribers(family, name));
            }
        }
        _ if args.len() > 3 => {
            return Err(ErrorReply::new(format!(
                "ERR unknown subcommand or wrong number of arguments for '{}'. Try PUBSUB HELP.",
                String::from_utf8_lossy(args.get(1))
            )));
        }
        _ => {
            let glob = args.iter().nth(2).map(Glob::new);
            let names =
                channels.names(family).filter(|name| glob.as_ref().is_none_or(|glob| glob.matches(name)));
            reply.bulks(&names.cloned().collect::<Vec<_>>());
        }
    }
    Ok(Completion::Done)
}

/// Takes the place of the `PING` of `esker-redis`, because a subscriber in RESP2 expects every reply in the form of a message.
pub(super) fn ping(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    match args.len() {
        3.. => return Err(ErrorReply::fixed("ERR wrong number of arguments for 'ping' command")),
        _ if Caller::of(context.host).only_listens() => {
            context.reply.bulks(&[b"pong".into(), args.get(1).into()])
        }
        1 => context.reply.simple("PONG"),
        _ => context.reply.bulk(args.get(1)),
    }
    Ok(Completion::Done)
}
