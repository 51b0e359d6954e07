//! The commands of streams. [`crate::collection::stream`] says how a stream is stored.
//!
//! | file | purpose |
//! |---|---|
//! | `writing`, `ranges` | add and remove entries; read them by their ids |
//! | `reading` | `XREAD` and `XREADGROUP`, which may wait |
//! | `groups`, `pending`, `claims` | groups and consumers; entries that are not acknowledged; how those change hands |
//! | `info`, `progress` | `XINFO`; how far a group has read |
//! | `ids` | ids in arguments and replies |

mod claims;
mod groups;
mod ids;
mod info;
mod pending;
mod progress;
mod ranges;
mod reading;
mod writing;

use crate::execution::Flag::{Batched, Collection, WakesAll};
use crate::execution::{Command, KeySpec};
use crate::keyspace::KeyAccess::{Atomic, Read};
use reading::Form;

#[rustfmt::skip]
pub(super) static ROWS: &[Command] = &[
    Command::new("xadd", -5, Atomic, KeySpec::FIRST, "stream",
        "Appends an entry to a stream.",
        writing::xadd)
        .with(&[Collection, Batched]),
    Command::new("xdel", -3, Atomic, KeySpec::FIRST, "stream",
        "Deletes entries of a stream.",
        writing::xdel)
        .with(&[Collection]),
    Command::new("xtrim", -4, Atomic, KeySpec::FIRST, "stream",
        "Removes the oldest entries of a stream.",
        writing::xtrim)
        .with(&[Collection]),
    Command::new("xsetid", -3, Atomic, KeySpec::FIRST, "stream",
        "Sets the last id and the counters of a stream.",
        writing::xsetid)
        .with(&[Collection]),
    Command::new("xlen", 2, Read, KeySpec::FIRST, "stream",
        "Counts the entries of a stream.",
        ranges::xlen)
        .with(&[Collection]),
    Command::new("xrange", -4, Read, KeySpec::FIRST, "stream",
        "Returns the entries between two ids.",
        ranges::xrange)
        .with(&[Collection]),
    Command::new("xrevrange", -4, Read, KeySpec::FIRST, "stream",
        "Returns the entries between two ids, the newest first.",
        ranges::xrevrange)
        .with(&[Collection]),
    Command::new("xread", -4, Read, KeySpec::NONE, "stream",
        "Returns the entries after an id, or waits for them.",
        reading::xread)
        .with(&[Collection, WakesAll])
        .more_keys(|a| reading::keys(a, Form::Plain))
        .blocks(|a| reading::timeout(a, Form::Plain)),
    Command::new("xreadgroup", -7, Atomic, KeySpec::NONE, "stream",
        "Delivers entries to a consumer of a group, or waits for them.",
        reading::xreadgroup)
        .with(&[Collection, WakesAll])
        .more_keys(|a| reading::keys(a, Form::Group))
        .blocks(|a| reading::timeout(a, Form::Group)),
    Command::new("xgroup", -2, Atomic, KeySpec::SECOND, "stream",
        "Creates, changes and removes groups and consumers.",
        groups::xgroup)
        .with(&[Collection])
        .subcommands(groups::SUBCOMMANDS),
    Command::new("xack", -4, Atomic, KeySpec::FIRST, "stream",
        "Acknowledges pending entries.",
        pending::xack)
        .with(&[Collection, Batched]),
    Command::new("xpending", -3, Read, KeySpec::FIRST, "stream",
        "Counts or lists the pending entries of a group.",
        pending::xpending)
        .with(&[Collection]),
    Command::new("xclaim", -6, Atomic, KeySpec::FIRST, "stream",
        "Gives pending entries to another consumer.",
        claims::xclaim)
        .with(&[Collection]),
    Command::new("xautoclaim", -6, Atomic, KeySpec::FIRST, "stream",
        "Finds idle pending entries, and gives them to a consumer.",
        claims::xautoclaim)
        .with(&[Collection]),
    Command::new("xinfo", -2, Read, KeySpec::SECOND, "stream",
        "Describes a stream, its groups or their consumers.",
        info::xinfo)
        .with(&[Collection])
        .subcommands(info::SUBCOMMANDS),
];
