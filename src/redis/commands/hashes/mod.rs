//! Commands on hashes. A hash has its fields as the keys of its main tree.

mod reads;
mod writes;

use super::member_scan::scan_members;
use super::sets::members::count;
use super::sets::sampling::random_members;
use crate::collection::Kind;
use crate::execution::Flag::{Batched, Collection};
use crate::execution::{Command, KeySpec};
use crate::keyspace::KeyAccess::{Atomic, Read};

#[rustfmt::skip]
pub(super) static ROWS: &[Command] = &[
    Command::new("hdel", -3, Atomic, KeySpec::FIRST, "hash",
        "Removes fields from a hash.",
        writes::hdel)
        .with(&[Collection, Batched]),
    Command::new("hexists", 3, Read, KeySpec::FIRST, "hash",
        "Whether a hash has a field.",
        reads::hexists)
        .with(&[Collection, Batched]),
    Command::new("hget", 3, Read, KeySpec::FIRST, "hash",
        "The value of a field of a hash.",
        |c, a| reads::get(c, a, false))
        .with(&[Collection, Batched]),
    Command::new("hgetall", 2, Read, KeySpec::FIRST, "hash",
        "All fields of a hash, with their values.",
        |c, a| reads::all(c, a, true, true))
        .with(&[Collection]),
    Command::new("hincrby", 4, Atomic, KeySpec::FIRST, "hash",
        "Adds an integer to a field of a hash.",
        writes::hincrby)
        .with(&[Collection, Batched]),
    Command::new("hincrbyfloat", 4, Atomic, KeySpec::FIRST, "hash",
        "Adds a floating-point number to a field of a hash.",
        writes::hincrbyfloat)
        .with(&[Collection, Batched]),
    Command::new("hkeys", 2, Read, KeySpec::FIRST, "hash",
        "All fields of a hash.",
        |c, a| reads::all(c, a, true, false))
        .with(&[Collection]),
    Command::new("hlen", 2, Read, KeySpec::FIRST, "hash",
        "Counts the fields of a hash.",
        |c, a| count(c, a, Kind::Hash))
        .with(&[Collection, Batched]),
    Command::new("hmget", -3, Read, KeySpec::FIRST, "hash",
        "The values of several fields of a hash.",
        |c, a| reads::get(c, a, true))
        .with(&[Collection]),
    Command::new("hmset", -4, Atomic, KeySpec::FIRST, "hash",
        "Sets fields of a hash.",
        writes::hmset)
        .with(&[Collection, Batched]),
    Command::new("hrandfield", -2, Read, KeySpec::FIRST, "hash",
        "Random fields of a hash.",
        |c, a| random_members(c, a, Kind::Hash))
        .with(&[Collection]),
    Command::new("hscan", -3, Read, KeySpec::FIRST, "hash",
        "Iterates over the fields of a hash.",
        |c, a| scan_members(c, a, Kind::Hash))
        .with(&[Collection]),
    Command::new("hset", -4, Atomic, KeySpec::FIRST, "hash",
        "Sets fields of a hash, and counts the new ones.",
        writes::hset)
        .with(&[Collection, Batched]),
    Command::new("hsetnx", 4, Atomic, KeySpec::FIRST, "hash",
        "Sets a field of a hash, unless it exists.",
        writes::hsetnx)
        .with(&[Collection, Batched]),
    Command::new("hstrlen", 3, Read, KeySpec::FIRST, "hash",
        "The length of the value of a field of a hash.",
        reads::hstrlen)
        .with(&[Collection, Batched]),
    Command::new("hvals", 2, Read, KeySpec::FIRST, "hash",
        "All values of a hash.",
        |c, a| reads::all(c, a, false, true))
        .with(&[Collection]),
];
