//! The rows of this crate's commands, by subject. Bits, `SORT` and each type of collection have theirs in
//! their own modules.
//!
//! ```text
//!   Command::new(name, arity, access to keys, positions of the keys, group in `COMMAND DOCS`,
//!       summary,
//!       function)
//!       .with(flags)
//! ```
//! The arity counts the name too, and a negative one is a minimum. [`Command`] explains the optional parts.

use super::{
    bitfield, bits, counters, expiry, hashes, introspection, keys, lists, object, ping, rename, scan,
    scripting, sets, sort, sorted_sets, streams, strings, transactions,
};
use crate::execution::Flag::{
    Alone, ByDigest, Collection, Crosses, Eval, IgnoresContent, Immediate, Loading, NoScript, ReadOnlyScript,
    Scripting,
};
use crate::execution::Role::{
    BeginsTransaction, DiscardsTransaction, ForSubscribers, LocksKeys, MayPop, RunsTransaction,
    ScansInScripts,
};
use crate::execution::{Command, KeySpec};
use crate::keyspace::KeyAccess::{Atomic, None as NoKeys, Read, Update, Write};

/// Keys and values alternate.
const PAIRS: KeySpec = KeySpec { first: 1, last: -1, step: 2 };

/// The commands on keys, transactions and scripts. Those about connections and servers are not among them.
pub static COMMANDS: &[&[Command]] = &[
    STRINGS,
    COUNTERS,
    KEYS,
    EXPIRY,
    TRANSACTIONS,
    SCRIPTS,
    DATABASE_AND_CONNECTION,
    bits::ROWS,
    bitfield::ROWS,
    hashes::ROWS,
    lists::ROWS,
    sets::ROWS,
    sort::ROWS,
    sorted_sets::ROWS,
    streams::ROWS,
];

#[rustfmt::skip]
static STRINGS: &[Command] = &[
    Command::new("append", 3, Atomic, KeySpec::FIRST, "string",
        "Appends to a value; an absent key counts as empty.",
        strings::append),
    Command::new("get", 2, Read, KeySpec::FIRST, "string",
        "The value of a key.",
        strings::get),
    Command::new("getdel", 2, Atomic, KeySpec::FIRST, "string",
        "The value of a key, which is deleted.",
        strings::getdel),
    Command::new("getex", -2, Update, KeySpec::FIRST, "string",
        "The value of a key, whose expiry is set.",
        strings::getex),
    Command::new("getrange", 4, Read, KeySpec::FIRST, "string",
        "A part of a value.",
        strings::getrange),
    Command::new("getset", 3, Atomic, KeySpec::FIRST, "string",
        "The value of a key, which is replaced.",
        strings::getset)
        .announces("set"),
    Command::new("mget", -2, Read, KeySpec::ALL, "string",
        "The values of keys, at one moment.",
        strings::mget),
    Command::new("mset", -3, Write, PAIRS, "string",
        "Sets keys, all at one moment.",
        strings::mset)
        .announces("set"),
    Command::new("msetnx", -3, Atomic, PAIRS, "string",
        "Sets keys if none of them exists.",
        strings::msetnx)
        .announces("set"),
    Command::new("psetex", 4, Write, KeySpec::FIRST, "string",
        "Sets a key that expires, in milliseconds.",
        strings::psetex)
        .announces("set"),
    Command::new("set", -3, Atomic, KeySpec::FIRST, "string",
        "Sets a key.",
        strings::set),
    Command::new("setex", 4, Write, KeySpec::FIRST, "string",
        "Sets a key that expires, in seconds.",
        strings::setex)
        .announces("set"),
    Command::new("setnx", 3, Atomic, KeySpec::FIRST, "string",
        "Sets a key if it does not exist.",
        strings::setnx)
        .announces("set"),
    Command::new("setrange", 4, Atomic, KeySpec::FIRST, "string",
        "Overwrites a part of a value.",
        strings::setrange),
    Command::new("strlen", 2, Read, KeySpec::FIRST, "string",
        "The bytes of a value.",
        strings::strlen),
    Command::new("substr", 4, Read, KeySpec::FIRST, "string",
        "A part of a value.",
        strings::getrange),
];

#[rustfmt::skip]
static COUNTERS: &[Command] = &[
    Command::new("decr", 2, Atomic, KeySpec::FIRST, "string",
        "Subtracts one from a number.",
        counters::decr)
        .announces("incrby"),
    Command::new("decrby", 3, Atomic, KeySpec::FIRST, "string",
        "Subtracts from a number.",
        counters::decrby)
        .announces("incrby"),
    Command::new("incr", 2, Atomic, KeySpec::FIRST, "string",
        "Adds one to a number.",
        counters::incr)
        .announces("incrby"),
    Command::new("incrby", 3, Atomic, KeySpec::FIRST, "string",
        "Adds to a number.",
        counters::incrby),
    Command::new("incrbyfloat", 3, Atomic, KeySpec::FIRST, "string",
        "Adds to a decimal fraction.",
        counters::incrbyfloat),
];

#[rustfmt::skip]
static KEYS: &[Command] = &[
    Command::new("copy", -3, Atomic, KeySpec::TWO, "generic",
        "Copies a value to another key.",
        rename::copy)
        .with(&[Collection, Crosses]),
    Command::new("del", -2, Write, KeySpec::ALL, "generic",
        "Deletes keys.",
        keys::del),
    Command::new("exists", -2, Read, KeySpec::ALL, "generic",
        "Counts the keys that exist.",
        keys::exists)
        .with(&[IgnoresContent]),
    Command::new("keys", 2, Read, KeySpec::NONE, "generic",
        "The keys that match a pattern.",
        scan::keys)
        .with(&[Alone])
        .roles(&[ScansInScripts]),
    Command::new("move", 3, Atomic, KeySpec::FIRST, "generic",
        "Moves a key to another database.",
        rename::move_key),
    Command::new("object", -2, Read, KeySpec::SECOND, "generic",
        "Describes how Redis would store a value.",
        object::object)
        .subcommands(object::OBJECT),
    Command::new("randomkey", 1, Read, KeySpec::NONE, "generic",
        "Returns a random key.",
        keys::randomkey)
        .with(&[Alone]),
    Command::new("rename", 3, Atomic, KeySpec::TWO, "generic",
        "Renames a key.",
        rename::rename)
        .with(&[Collection]),
    Command::new("renamenx", 3, Atomic, KeySpec::TWO, "generic",
        "Renames a key, if the new name does not exist.",
        rename::renamenx)
        .with(&[Collection]),
    Command::new("scan", -2, Read, KeySpec::NONE, "generic",
        "Returns the keys in several steps.",
        scan::scan)
        .with(&[Alone]),
    Command::new("touch", -2, Read, KeySpec::ALL, "generic",
        "Counts the keys that exist.",
        keys::exists)
        .with(&[IgnoresContent]),
    Command::new("type", 2, Read, KeySpec::FIRST, "generic",
        "The kind of a key's value.",
        keys::type_of)
        .with(&[IgnoresContent]),
    Command::new("unlink", -2, Write, KeySpec::ALL, "generic",
        "Deletes keys.",
        keys::del),
];

#[rustfmt::skip]
static EXPIRY: &[Command] = &[
    Command::new("expire", -3, Update, KeySpec::FIRST, "generic",
        "Sets when a key expires, in seconds from now.",
        expiry::expire)
        .with(&[IgnoresContent]),
    Command::new("expireat", -3, Update, KeySpec::FIRST, "generic",
        "Sets when a key expires, in seconds since 1970.",
        expiry::expireat)
        .with(&[IgnoresContent]),
    Command::new("expiretime", 2, Read, KeySpec::FIRST, "generic",
        "When a key expires, in seconds since 1970.",
        expiry::expiretime)
        .with(&[IgnoresContent]),
    Command::new("persist", 2, Update, KeySpec::FIRST, "generic",
        "Keeps a key from expiring.",
        expiry::persist)
        .with(&[IgnoresContent]),
    Command::new("pexpire", -3, Update, KeySpec::FIRST, "generic",
        "Sets when a key expires, in milliseconds from now.",
        expiry::pexpire)
        .with(&[IgnoresContent]),
    Command::new("pexpireat", -3, Update, KeySpec::FIRST, "generic",
        "Sets when a key expires, in milliseconds since 1970.",
        expiry::pexpireat)
        .with(&[IgnoresContent]),
    Command::new("pexpiretime", 2, Read, KeySpec::FIRST, "generic",
        "When a key expires, in milliseconds since 1970.",
        expiry::pexpiretime)
        .with(&[IgnoresContent]),
    Command::new("pttl", 2, Read, KeySpec::FIRST, "generic",
        "The milliseconds until a key expires.",
        expiry::pttl)
        .with(&[IgnoresContent]),
    Command::new("ttl", 2, Read, KeySpec::FIRST, "generic",
        "The seconds until a key expires.",
        expiry::ttl)
        .with(&[IgnoresContent]),
];

#[rustfmt::skip]
static TRANSACTIONS: &[Command] = &[
    Command::new("discard", 1, NoKeys, KeySpec::NONE, "transactions",
        "Cancels a transaction: drops the commands since MULTI.",
        transactions::discard)
        .with(&[NoScript, Immediate])
        .roles(&[DiscardsTransaction]),
    Command::new("exec", 1, NoKeys, KeySpec::NONE, "transactions",
        "Runs the commands since MULTI atomically.",
        transactions::exec)
        .with(&[NoScript, Immediate])
        .roles(&[RunsTransaction, LocksKeys, MayPop]),
    Command::new("multi", 1, NoKeys, KeySpec::NONE, "transactions",
        "Starts a transaction: the next commands are queued until EXEC.",
        transactions::multi)
        .with(&[NoScript, Immediate])
        .roles(&[BeginsTransaction]),
    Command::new("unwatch", 1, NoKeys, KeySpec::NONE, "transactions",
        "Ends all watches of the connection.",
        transactions::unwatch)
        .with(&[NoScript]),
    Command::new("watch", -2, Read, KeySpec::ALL, "transactions",
        "Makes EXEC do nothing if one of these keys changes before it.",
        transactions::watch)
        .with(&[NoScript, Immediate])
        .roles(&[LocksKeys]),
];

#[rustfmt::skip]
static SCRIPTS: &[Command] = &[
    Command::new("eval", -3, Read, KeySpec::NONE, "scripting",
        "Runs a script in Lua atomically.",
        scripting::eval)
        .with(&[Scripting, Eval])
        .roles(&[MayPop]),
    Command::new("eval_ro", -3, Read, KeySpec::NONE, "scripting",
        "Runs a script in Lua that only reads.",
        scripting::eval)
        .with(&[Scripting, Eval, ReadOnlyScript])
        .roles(&[MayPop]),
    Command::new("evalsha", -3, Read, KeySpec::NONE, "scripting",
        "Runs a script that the server has, by its SHA-1.",
        scripting::eval)
        .with(&[Scripting, Eval, ByDigest])
        .roles(&[MayPop]),
    Command::new("evalsha_ro", -3, Read, KeySpec::NONE, "scripting",
        "Runs a script that the server has and that only reads, by its SHA-1.",
        scripting::eval)
        .with(&[Scripting, Eval, ByDigest, ReadOnlyScript])
        .roles(&[MayPop]),
    Command::new("script", -2, NoKeys, KeySpec::NONE, "scripting",
        "Keeps, forgets and stops scripts.",
        scripting::script)
        .with(&[Scripting])
        .subcommands(scripting::SCRIPT),
];

#[rustfmt::skip]
static DATABASE_AND_CONNECTION: &[Command] = &[
    Command::new("command", -1, NoKeys, KeySpec::NONE, "server",
        "Describes the commands.",
        introspection::command)
        .subcommands(introspection::SUBCOMMANDS),
    Command::new("dbsize", 1, Read, KeySpec::NONE, "server",
        "Counts the keys of the database.",
        keys::dbsize)
        .with(&[Loading, Alone]),
    Command::new("echo", 2, NoKeys, KeySpec::NONE, "connection",
        "Returns its argument.",
        ping::echo),
    Command::new("flushdb", -1, Write, KeySpec::NONE, "server",
        "Deletes all keys of the database.",
        keys::flushdb)
        .with(&[Loading, Alone]),
    Command::new("memory", -2, Read, KeySpec::SECOND, "server",
        "The bytes that a key takes.",
        object::memory)
        .with(&[Collection])
        .subcommands(object::MEMORY),
    Command::new("ping", -1, NoKeys, KeySpec::NONE, "connection",
        "Returns PONG.",
        ping::ping)
        .roles(&[ForSubscribers]),
    Command::new("time", 1, NoKeys, KeySpec::NONE, "server",
        "The server's clock.",
        ping::time),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::execution::Table;

    #[test]
    fn every_command_is_found_by_its_name() {
        let table = Table::new(COMMANDS);
        let find = |name: &str| table.find(name.as_bytes()).map(|(index, _)| index);
        for (index, command) in table.commands().iter().enumerate() {
            assert_eq!((find(command.name), find(&command.name.to_uppercase())), (Some(index), Some(index)));
            assert_ne!(command.arity, 0, "{}", command.name);
            assert_eq!(command.keys.first == 0, command.keys.step == 0, "{}", command.name);
        }
        for name in ["", "ge", "gett", "\u{0}", "a name that is longer than any command's"] {
            assert_eq!(find(name), None);
        }
    }

    #[test]
    fn a_command_on_keys_that_it_does_not_name_runs_alone() {
        for command in COMMANDS
            .iter()
            .copied()
            .flatten()
            .filter(|command| command.access != NoKeys && !command.has(Eval))
        {
            assert_eq!(
                command.has(Alone),
                command.keys.step == 0 && command.more_keys.is_none(),
                "{}",
                command.name
            );
        }
    }
}
