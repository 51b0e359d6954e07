//! Publish and subscribe. `PUBLISH` counts only this node's subscribers, as in Redis Cluster, because it
//! waits for no other node.

use super::caller::{Caller, not_for_subscribers};
use crate::events::{Counts, Family, Wanted};
use crate::keyspaces::STOPPING;
use esker_redis::{Args, CommandContext, CommandResult, Completion, ErrorReply, Event, Reply};

/// How the channels begin on which the server tells of keys. The rights to keyspaces decide who hears that.
const OWN_CHANNELS: [&[u8]; 2] = [b"__key", b"__redis__:invalidate"];

const NO_CHANNEL: ErrorReply =
    ErrorReply::fixed("NOPERM this user has no permissions to access one of the channels used as arguments");

/// Whether the user of the connection has been granted a channel or a pattern.
fn is_granted(context: &mut CommandContext<'_>, family: Family, name: &[u8]) -> bool {
    Caller::of(context.host).user.as_ref().is_some_and(|user| match family {
        Family::Pattern => user.may_use_pattern(name),
        Family::Plain | Family::Shard => user.may_use_channel(name),
    })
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

pub(super) fn subscribe(context: &mut CommandContext<'_>, args: Args<'_>, family: Family) -> CommandResult {
    let is_own = |name: &[u8]| OWN_CHANNELS.iter().any(|start| name.starts_with(start));
    if !args.from(1).iter().all(|name| is_own(name) || is_granted(context, family, name)) {
        return Err(NO_CHANNEL);
    }
    change(context, |Caller { server, client, .. }| {
        let channels = &mut server.events.state().channels;
        let names = args.from(1).iter().take_while(|_| !client.is_killed());
        names.for_each(|name| channels.subscribe(&server.events.post, client, family, name));
    })
}

pub(super) fn unsubscribe(context: &mut CommandContext<'_>, args: Args<'_>, family: Family) -> CommandResult {
    change(context, |Caller { server, client, .. }| {
        let names = args.from(1).iter().map(<[u8]>::to_vec).collect();
        server.events.state().channels.unsubscribe(&server.events.post, client, family, names);
    })
}

pub(super) fn publish(context: &mut CommandContext<'_>, args: Args<'_>, family: Family) -> CommandResult {
    // A subscriber must find the publisher's earlier writes.
    if context.must_wait() {
        return Ok(Completion::RunAgain);
    }
    let (channel, is_sharded) = (args.get(1), family == Family::Shard);
    if !is_granted(context, family, channel) {
        return Err(NO_CHANNEL);
    }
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
    let (word, names) =
        (word.trim_start_matches("SHARD"), Vec::from_iter(args.from(2).iter().map(<[u8]>::to_vec)));
    let (family, wanted) = match (word, &names[..]) {
        ("NUMPAT", _) => (Family::Pattern, vec![Wanted::All]),
        ("NUMSUB", _) => (family, names.iter().cloned().map(Wanted::Named).collect()),
        (_, []) => (family, vec![Wanted::All]),
        (_, [pattern]) => (family, vec![Wanted::Matching(pattern.clone())]),
        _ => {
            return Err(ErrorReply::new(format!(
                "ERR unknown subcommand or wrong number of arguments for '{}'. Try PUBSUB HELP.",
                String::from_utf8_lossy(args.get(1))
            )));
        }
    };
    let user = Caller::of(context.host).user.clone();
    let may_see = move |name: &Vec<u8>| user.as_ref().is_some_and(|user| user.may_use_channel(name));
    let answer = move |counts: Counts, reply: &mut Reply<'_>| match word {
        "NUMPAT" => reply.size(counts.len()),
        "NUMSUB" => {
            reply.array(2 * names.len());
            for name in &names {
                reply.bulk(name);
                reply.size(counts.get(name).filter(|_| may_see(name)).copied().unwrap_or(0));
            }
        }
        _ => reply.bulks(&Vec::from_iter(counts.into_keys().filter(&may_see))),
    };
    let server = Caller::of(context.host).server.clone();
    // A transaction or script cannot wait for other nodes.
    if context.is_in_transaction() || server.node.cluster_state().is_none_or(|state| state.members.len() < 2)
    {
        answer(server.events.state().channels.count(family, &wanted), &mut context.reply);
        return Ok(Completion::Done);
    }
    let counted = server.events.clone().count(family, wanted);
    context.reply_later(Box::pin(async { tokio::spawn(counted).await.map_err(|_| STOPPING) }), answer)
}

/// Takes the place of the `PING` of `esker-redis`, because a subscriber in RESP2 expects every reply in the
/// form of a message.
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
