//! Commands on sorted sets. `layout.rs` says how one is stored.

mod algebra;
mod bounds;
pub(super) mod layout;
mod members;
mod pops;
mod ranges;
pub(super) mod scores;

use super::lists::first_key::End::{Head, Tail};
use super::lists::first_key::{first_timeout, last_timeout};
use super::member_scan::scan_members;
use super::positions::numbered;
use super::sets::combination::Operation::{Difference, Intersection, Union};
use super::sets::members::count;
use super::sets::sampling::random_members;
use crate::collection::Kind;
use crate::execution::Flag::{Batched, Collection, NoScript};
use crate::execution::Role::MayPop;
use crate::execution::{Command, KeySpec};
use crate::keyspace::KeyAccess::{Atomic, Read};
use algebra::{combine, combine_into};
use bounds::By;
use ranges::{count_range, range, remove_range};

#[rustfmt::skip]
pub(super) static ROWS: &[Command] = &[
    Command::new("bzmpop", -5, Atomic, KeySpec::NONE, "sorted-set",
        "Pops members from the first sorted set that has any, and waits for one if needed.",
        |c, a| pops::pop_many(c, a, 2))
        .with(&[Collection])
        .roles(&[MayPop])
        .more_keys(|a| numbered(a, 2))
        .blocks(first_timeout),
    Command::new("bzpopmax", -3, Atomic, KeySpec::BUT_LAST, "sorted-set",
        "Removes and returns the member with the highest score, and waits for one if needed.",
        |c, a| pops::blocking_pop(c, a, Tail))
        .with(&[Collection, NoScript])
        .roles(&[MayPop])
        .blocks(last_timeout),
    Command::new("bzpopmin", -3, Atomic, KeySpec::BUT_LAST, "sorted-set",
        "Removes and returns the member with the lowest score, and waits for one if needed.",
        |c, a| pops::blocking_pop(c, a, Head))
        .with(&[Collection, NoScript])
        .roles(&[MayPop])
        .blocks(last_timeout),
    Command::new("zadd", -4, Atomic, KeySpec::FIRST, "sorted-set",
        "Adds members to a sorted set, or changes their scores.",
        |c, a| members::add(c, a, false))
        .with(&[Collection, Batched]),
    Command::new("zcard", 2, Read, KeySpec::FIRST, "sorted-set",
        "Counts the members of a sorted set.",
        |c, a| count(c, a, Kind::SortedSet))
        .with(&[Collection, Batched]),
    Command::new("zcount", 4, Read, KeySpec::FIRST, "sorted-set",
        "Counts the members in a range of scores.",
        |c, a| count_range(c, a, By::Score))
        .with(&[Collection, Batched]),
    Command::new("zdiff", -3, Read, KeySpec::NONE, "sorted-set",
        "The members of a sorted set that are in none of the others.",
        |c, a| combine(c, a, Difference))
        .with(&[Collection])
        .more_keys(|a| numbered(a, 1)),
    Command::new("zdiffstore", -4, Atomic, KeySpec::FIRST, "sorted-set",
        "Stores the members of a sorted set that are in none of the others.",
        |c, a| combine_into(c, a, Difference))
        .with(&[Collection])
        .more_keys(|a| numbered(a, 2)),
    Command::new("zincrby", 4, Atomic, KeySpec::FIRST, "sorted-set",
        "Adds a number to the score of a member.",
        |c, a| members::add(c, a, true))
        .with(&[Collection, Batched]),
    Command::new("zinter", -3, Read, KeySpec::NONE, "sorted-set",
        "The intersection of sorted sets.",
        |c, a| combine(c, a, Intersection))
        .with(&[Collection])
        .more_keys(|a| numbered(a, 1)),
    Command::new("zintercard", -3, Read, KeySpec::NONE, "sorted-set",
        "Counts the members of the intersection of sorted sets.",
        algebra::zintercard)
        .with(&[Collection])
        .more_keys(|a| numbered(a, 1)),
    Command::new("zinterstore", -4, Atomic, KeySpec::FIRST, "sorted-set",
        "Stores the intersection of sorted sets.",
        |c, a| combine_into(c, a, Intersection))
        .with(&[Collection])
        .more_keys(|a| numbered(a, 2)),
    Command::new("zlexcount", 4, Read, KeySpec::FIRST, "sorted-set",
        "Counts the members between two strings.",
        |c, a| count_range(c, a, By::Member))
        .with(&[Collection, Batched]),
    Command::new("zmpop", -4, Atomic, KeySpec::NONE, "sorted-set",
        "Pops members from the first sorted set that has any.",
        |c, a| pops::pop_many(c, a, 1))
        .with(&[Collection])
        .roles(&[MayPop])
        .more_keys(|a| numbered(a, 1)),
    Command::new("zmscore", -3, Read, KeySpec::FIRST, "sorted-set",
        "The scores of several members.",
        |c, a| members::score(c, a, true))
        .with(&[Collection]),
    Command::new("zpopmax", -2, Atomic, KeySpec::FIRST, "sorted-set",
        "Removes and returns the members with the highest scores.",
        |c, a| pops::pop(c, a, Tail))
        .with(&[Collection, Batched])
        .roles(&[MayPop]),
    Command::new("zpopmin", -2, Atomic, KeySpec::FIRST, "sorted-set",
        "Removes and returns the members with the lowest scores.",
        |c, a| pops::pop(c, a, Head))
        .with(&[Collection, Batched])
        .roles(&[MayPop]),
    Command::new("zrandmember", -2, Read, KeySpec::FIRST, "sorted-set",
        "Random members of a sorted set.",
        |c, a| random_members(c, a, Kind::SortedSet))
        .with(&[Collection]),
    Command::new("zrange", -4, Read, KeySpec::FIRST, "sorted-set",
        "A range of a sorted set, by rank, score or member.",
        |c, a| range(c, a, None))
        .with(&[Collection]),
    Command::new("zrangebylex", -4, Read, KeySpec::FIRST, "sorted-set",
        "The members between two strings.",
        |c, a| range(c, a, Some((By::Member, false))))
        .with(&[Collection]),
    Command::new("zrangebyscore", -4, Read, KeySpec::FIRST, "sorted-set",
        "The members in a range of scores.",
        |c, a| range(c, a, Some((By::Score, false))))
        .with(&[Collection]),
    Command::new("zrangestore", -5, Atomic, KeySpec::TWO, "sorted-set",
        "Stores a range of a sorted set.",
        ranges::zrangestore)
        .with(&[Collection]),
    Command::new("zrank", 3, Read, KeySpec::FIRST, "sorted-set",
        "The rank of a member, from the lowest score.",
        |c, a| members::rank(c, a, false))
        .with(&[Collection, Batched]),
    Command::new("zrem", -3, Atomic, KeySpec::FIRST, "sorted-set",
        "Removes members from a sorted set.",
        members::zrem)
        .with(&[Collection, Batched]),
    Command::new("zremrangebylex", 4, Atomic, KeySpec::FIRST, "sorted-set",
        "Removes the members between two strings.",
        |c, a| remove_range(c, a, By::Member))
        .with(&[Collection]),
    Command::new("zremrangebyrank", 4, Atomic, KeySpec::FIRST, "sorted-set",
        "Removes the members in a range of ranks.",
        |c, a| remove_range(c, a, By::Rank))
        .with(&[Collection]),
    Command::new("zremrangebyscore", 4, Atomic, KeySpec::FIRST, "sorted-set",
        "Removes the members in a range of scores.",
        |c, a| remove_range(c, a, By::Score))
        .with(&[Collection]),
    Command::new("zrevrange", -4, Read, KeySpec::FIRST, "sorted-set",
        "The members in a range of ranks, from the highest score.",
        |c, a| range(c, a, Some((By::Rank, true))))
        .with(&[Collection]),
    Command::new("zrevrangebylex", -4, Read, KeySpec::FIRST, "sorted-set",
        "The members between two strings, in reverse order.",
        |c, a| range(c, a, Some((By::Member, true))))
        .with(&[Collection]),
    Command::new("zrevrangebyscore", -4, Read, KeySpec::FIRST, "sorted-set",
        "The members in a range of scores, in reverse order.",
        |c, a| range(c, a, Some((By::Score, true))))
        .with(&[Collection]),
    Command::new("zrevrank", 3, Read, KeySpec::FIRST, "sorted-set",
        "The rank of a member, from the highest score.",
        |c, a| members::rank(c, a, true))
        .with(&[Collection, Batched]),
    Command::new("zscan", -3, Read, KeySpec::FIRST, "sorted-set",
        "Iterates over the members of a sorted set.",
        |c, a| scan_members(c, a, Kind::SortedSet))
        .with(&[Collection]),
    Command::new("zscore", 3, Read, KeySpec::FIRST, "sorted-set",
        "The score of a member.",
        |c, a| members::score(c, a, false))
        .with(&[Collection, Batched]),
    Command::new("zunion", -3, Read, KeySpec::NONE, "sorted-set",
        "The union of sorted sets.",
        |c, a| combine(c, a, Union))
        .with(&[Collection])
        .more_keys(|a| numbered(a, 1)),
    Command::new("zunionstore", -4, Atomic, KeySpec::FIRST, "sorted-set",
        "Stores the union of sorted sets.",
        |c, a| combine_into(c, a, Union))
        .with(&[Collection])
        .more_keys(|a| numbered(a, 2)),
];
