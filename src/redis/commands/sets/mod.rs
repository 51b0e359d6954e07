//! Commands on sets. A set has its members as the keys of its main tree. Hashes and sorted sets are sets with
//! a value for each member, so their commands build on these.

pub(super) mod algebra;
pub(super) mod allowance;
pub(super) mod combination;
pub(super) mod members;
pub(super) mod sampling;

use super::member_scan::scan_members;
use super::positions::numbered;
use crate::collection::Kind;
use crate::execution::Flag::{Batched, Collection};
use crate::execution::Role::MayPop;
use crate::execution::{Command, KeySpec};
use crate::keyspace::KeyAccess::{Atomic, Read};
use algebra::{combine, combine_into};
use combination::Operation::{Difference, Intersection, Union};

#[rustfmt::skip]
pub(super) static ROWS: &[Command] = &[
    Command::new("sadd", -3, Atomic, KeySpec::FIRST, "set",
        "Adds members to a set.",
        members::sadd)
        .with(&[Collection, Batched]),
    Command::new("scard", 2, Read, KeySpec::FIRST, "set",
        "Counts the members of a set.",
        |c, a| members::count(c, a, Kind::Set))
        .with(&[Collection, Batched]),
    Command::new("sdiff", -2, Read, KeySpec::ALL, "set",
        "The members of a set that are in none of the others.",
        |c, a| combine(c, a, Difference))
        .with(&[Collection]),
    Command::new("sdiffstore", -3, Atomic, KeySpec::ALL, "set",
        "Stores the members of a set that are in none of the others.",
        |c, a| combine_into(c, a, Difference))
        .with(&[Collection]),
    Command::new("sinter", -2, Read, KeySpec::ALL, "set",
        "The intersection of sets.",
        |c, a| combine(c, a, Intersection))
        .with(&[Collection]),
    Command::new("sintercard", -3, Read, KeySpec::NONE, "set",
        "Counts the members of the intersection of sets.",
        algebra::sintercard)
        .with(&[Collection])
        .more_keys(|a| numbered(a, 1)),
    Command::new("sinterstore", -3, Atomic, KeySpec::ALL, "set",
        "Stores the intersection of sets.",
        |c, a| combine_into(c, a, Intersection))
        .with(&[Collection]),
    Command::new("sismember", 3, Read, KeySpec::FIRST, "set",
        "Whether a set has a member.",
        |c, a| members::contains(c, a, false))
        .with(&[Collection, Batched]),
    Command::new("smembers", 2, Read, KeySpec::FIRST, "set",
        "All members of a set.",
        members::smembers)
        .with(&[Collection]),
    Command::new("smismember", -3, Read, KeySpec::FIRST, "set",
        "Whether a set has each of several members.",
        |c, a| members::contains(c, a, true))
        .with(&[Collection]),
    Command::new("smove", 4, Atomic, KeySpec::TWO, "set",
        "Moves a member from one set to another.",
        members::smove)
        .with(&[Collection]),
    Command::new("spop", -2, Atomic, KeySpec::FIRST, "set",
        "Removes and returns random members of a set.",
        members::spop)
        .with(&[Collection, Batched])
        .roles(&[MayPop]),
    Command::new("srandmember", -2, Read, KeySpec::FIRST, "set",
        "Random members of a set.",
        |c, a| sampling::random_members(c, a, Kind::Set))
        .with(&[Collection]),
    Command::new("srem", -3, Atomic, KeySpec::FIRST, "set",
        "Removes members from a set.",
        members::srem)
        .with(&[Collection, Batched]),
    Command::new("sscan", -3, Read, KeySpec::FIRST, "set",
        "Iterates over the members of a set.",
        |c, a| scan_members(c, a, Kind::Set))
        .with(&[Collection]),
    Command::new("sunion", -2, Read, KeySpec::ALL, "set",
        "The union of sets.",
        |c, a| combine(c, a, Union))
        .with(&[Collection]),
    Command::new("sunionstore", -3, Atomic, KeySpec::ALL, "set",
        "Stores the union of sets.",
        |c, a| combine_into(c, a, Union))
        .with(&[Collection]),
];
