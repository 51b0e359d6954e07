//! The rows of the server's commands, sorted by name.

use super::{causal, client, cluster, connection, pubsub, server};
use crate::events::Family;
use esker_redis::Flag::{Alone, Immediate, Loading, NoAuth, NoScript};
use esker_redis::Role::{ForSubscribers, KeepsCaching, Publishes};
use esker_redis::keyspace::KeyAccess::{None as NoKeys, Read, Write};
use esker_redis::{Command, KeySpec};

/// The commands about connections, the server and the cluster.
#[rustfmt::skip]
pub(crate) static COMMANDS: &[Command] = &[
    Command::new("acl", -2, NoKeys, KeySpec::NONE, "server",
        "Shows the user of the connection.",
        server::acl)
        .with(&[NoScript])
        .subcommands(server::ACL),
    Command::new("asking", 1, NoKeys, KeySpec::NONE, "cluster",
        "Accepted: each node answers for all keys.",
        connection::accept),
    Command::new("auth", -2, NoKeys, KeySpec::NONE, "connection",
        "Authenticates the connection.",
        connection::auth)
        .with(&[NoAuth, NoScript, Alone]),
    Command::new("client", -2, NoKeys, KeySpec::NONE, "connection",
        "Shows and changes client connections.",
        client::client)
        .with(&[NoScript])
        .roles(&[KeepsCaching])
        .subcommands(client::SUBCOMMANDS)
        .alone_if(client::changes_connection),
    Command::new("cluster", -2, NoKeys, KeySpec::NONE, "cluster",
        "Describes the cluster.",
        cluster::cluster)
        .with(&[Alone]),
    Command::new("config", -2, NoKeys, KeySpec::NONE, "server",
        "Shows the configuration.",
        server::config)
        .with(&[NoScript])
        .subcommands(server::CONFIG)
        .alone_if(server::sets_notifications),
    Command::new("ek.del", -2, Write, KeySpec::FIRST, "replicated",
        "Deletes a key, and returns the causal context.",
        causal::del)
        .with(&[Alone]),
    Command::new("ek.get", -2, Read, KeySpec::FIRST, "replicated",
        "Returns the causal context and all siblings of a key.",
        causal::get)
        .with(&[Alone]),
    Command::new("ek.level", -1, NoKeys, KeySpec::NONE, "replicated",
        "Shows or sets the consistency levels of the connection.",
        causal::set_levels)
        .with(&[Alone]),
    Command::new("ek.set", -3, Write, KeySpec::FIRST, "replicated",
        "Replaces the siblings that a causal context covers, and returns the new context.",
        causal::set)
        .with(&[Alone]),
    Command::new("flushall", -1, Write, KeySpec::NONE, "server",
        "Deletes all keys of all databases.",
        server::flushall)
        .with(&[Loading, Alone]),
    Command::new("hello", -1, NoKeys, KeySpec::NONE, "connection",
        "Chooses the version of the protocol.",
        connection::hello)
        .with(&[NoAuth, NoScript, Alone]),
    Command::new("info", -1, NoKeys, KeySpec::NONE, "server",
        "Returns information and statistics about the server.",
        server::info)
        .with(&[Alone]),
    Command::new("lastsave", 1, NoKeys, KeySpec::NONE, "server",
        "Returns the current time, because every acknowledged write is saved.",
        server::lastsave),
    Command::new("latency", -2, NoKeys, KeySpec::NONE, "server",
        "Accepted: no latency events are recorded.",
        server::latency)
        .with(&[NoScript])
        .subcommands(server::LATENCY),
    Command::new("module", -2, NoKeys, KeySpec::NONE, "server",
        "Lists modules. There are none.",
        server::module)
        .with(&[NoScript])
        .subcommands(server::MODULE),
    Command::new("ping", -1, NoKeys, KeySpec::NONE, "connection",
        "Returns PONG.",
        pubsub::ping)
        .roles(&[ForSubscribers]),
    Command::new("psubscribe", -2, NoKeys, KeySpec::NONE, "pubsub",
        "Subscribes to the channels that match patterns.",
        |c, a| pubsub::subscribe(c, a, Family::Pattern))
        .with(&[NoScript, Alone])
        .roles(&[ForSubscribers]),
    Command::new("publish", 3, NoKeys, KeySpec::NONE, "pubsub",
        "Sends a message to the subscribers of a channel on all nodes.",
        |c, a| pubsub::publish(c, a, Family::Plain))
        .roles(&[Publishes]),
    Command::new("pubsub", -2, NoKeys, KeySpec::NONE, "pubsub",
        "Shows the subscriptions on all nodes.",
        pubsub::pubsub)
        .roles(&[ForSubscribers])
        .subcommands(pubsub::SUBCOMMANDS),
    Command::new("punsubscribe", -1, NoKeys, KeySpec::NONE, "pubsub",
        "Ends subscriptions to patterns.",
        |c, a| pubsub::unsubscribe(c, a, Family::Pattern))
        .with(&[NoScript, Alone])
        .roles(&[ForSubscribers]),
    Command::new("quit", -1, NoKeys, KeySpec::NONE, "connection",
        "Ends the connection.",
        connection::quit)
        .with(&[NoAuth, NoScript, Immediate])
        .roles(&[ForSubscribers]),
    Command::new("readonly", 1, NoKeys, KeySpec::NONE, "cluster",
        "Accepted: each node answers for all keys.",
        connection::accept),
    Command::new("readwrite", 1, NoKeys, KeySpec::NONE, "cluster",
        "Accepted: each node answers for all keys.",
        connection::accept),
    Command::new("reset", 1, NoKeys, KeySpec::NONE, "connection",
        "Resets the connection to its initial state.",
        connection::reset)
        .with(&[NoAuth, NoScript, Immediate])
        .roles(&[ForSubscribers]),
    Command::new("role", 1, NoKeys, KeySpec::NONE, "server",
        "Returns the role of the node, which is always master.",
        server::role)
        .with(&[NoScript]),
    Command::new("select", 2, NoKeys, KeySpec::NONE, "connection",
        "Chooses the database.",
        connection::select)
        .alone_if(connection::selects_another),
    Command::new("slowlog", -2, NoKeys, KeySpec::NONE, "server",
        "Accepted: no slow commands are recorded.",
        server::slowlog)
        .subcommands(server::SLOWLOG),
    Command::new("spublish", 3, NoKeys, KeySpec::NONE, "pubsub",
        "Sends a message to the subscribers of a shard channel on all nodes.",
        |c, a| pubsub::publish(c, a, Family::Shard))
        .roles(&[Publishes]),
    Command::new("ssubscribe", -2, NoKeys, KeySpec::NONE, "pubsub",
        "Subscribes to shard channels.",
        |c, a| pubsub::subscribe(c, a, Family::Shard))
        .with(&[NoScript, Alone])
        .roles(&[ForSubscribers]),
    Command::new("subscribe", -2, NoKeys, KeySpec::NONE, "pubsub",
        "Subscribes to channels.",
        |c, a| pubsub::subscribe(c, a, Family::Plain))
        .with(&[NoScript, Alone])
        .roles(&[ForSubscribers]),
    Command::new("sunsubscribe", -1, NoKeys, KeySpec::NONE, "pubsub",
        "Ends subscriptions to shard channels.",
        |c, a| pubsub::unsubscribe(c, a, Family::Shard))
        .with(&[NoScript, Alone])
        .roles(&[ForSubscribers]),
    Command::new("unsubscribe", -1, NoKeys, KeySpec::NONE, "pubsub",
        "Ends subscriptions to channels.",
        |c, a| pubsub::unsubscribe(c, a, Family::Plain))
        .with(&[NoScript, Alone])
        .roles(&[ForSubscribers]),
    Command::new("wait", 3, NoKeys, KeySpec::NONE, "generic",
        "The replicas that have the last write of the connection.",
        server::wait)
        .with(&[NoScript]),
];
