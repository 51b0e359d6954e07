//! Commands on lists. A list has its elements as the values of its main tree, under empty keys.

mod ends;
pub(super) mod first_key;
mod indexes;
mod search;

use super::positions::numbered;
use crate::execution::Flag::{Batched, Collection, NoScript};
use crate::execution::Role::MayPop;
use crate::execution::{Command, KeySpec};
use crate::keyspace::KeyAccess::{Atomic, Read};
use first_key::End::{Head, Tail};
use first_key::{first_timeout, last_timeout};

#[rustfmt::skip]
pub(super) static ROWS: &[Command] = &[
    Command::new("blmove", 6, Atomic, KeySpec::TWO, "list",
        "Moves an element from one list to another, and waits for one if needed.",
        ends::lmove)
        .with(&[Collection, NoScript])
        .blocks(last_timeout),
    Command::new("blmpop", -5, Atomic, KeySpec::NONE, "list",
        "Pops elements from the first list that has any, and waits for one if needed.",
        |c, a| ends::pop_many(c, a, 2))
        .with(&[Collection])
        .roles(&[MayPop])
        .more_keys(|a| numbered(a, 2))
        .blocks(first_timeout),
    Command::new("blpop", -3, Atomic, KeySpec::BUT_LAST, "list",
        "Removes and returns the first element of a list, and waits for one if needed.",
        |c, a| ends::blocking_pop(c, a, Head))
        .with(&[Collection, NoScript])
        .roles(&[MayPop])
        .blocks(last_timeout),
    Command::new("brpop", -3, Atomic, KeySpec::BUT_LAST, "list",
        "Removes and returns the last element of a list, and waits for one if needed.",
        |c, a| ends::blocking_pop(c, a, Tail))
        .with(&[Collection, NoScript])
        .roles(&[MayPop])
        .blocks(last_timeout),
    Command::new("brpoplpush", 4, Atomic, KeySpec::TWO, "list",
        "Moves the last element of a list to the head of another, and waits for one if needed.",
        ends::rpoplpush)
        .with(&[Collection, NoScript])
        .roles(&[MayPop])
        .blocks(last_timeout),
    Command::new("lindex", 3, Read, KeySpec::FIRST, "list",
        "An element of a list.",
        indexes::lindex)
        .with(&[Collection, Batched]),
    Command::new("linsert", 5, Atomic, KeySpec::FIRST, "list",
        "Inserts an element before or after another.",
        search::linsert)
        .with(&[Collection]),
    Command::new("llen", 2, Read, KeySpec::FIRST, "list",
        "Counts the elements of a list.",
        indexes::llen)
        .with(&[Collection, Batched]),
    Command::new("lmove", 5, Atomic, KeySpec::TWO, "list",
        "Moves an element from one list to another.",
        ends::lmove)
        .with(&[Collection]),
    Command::new("lmpop", -4, Atomic, KeySpec::NONE, "list",
        "Pops elements from the first list that has any.",
        |c, a| ends::pop_many(c, a, 1))
        .with(&[Collection])
        .roles(&[MayPop])
        .more_keys(|a| numbered(a, 1)),
    Command::new("lpop", -2, Atomic, KeySpec::FIRST, "list",
        "Removes and returns the first elements of a list.",
        |c, a| ends::pop(c, a, Head))
        .with(&[Collection, Batched])
        .roles(&[MayPop]),
    Command::new("lpos", -3, Read, KeySpec::FIRST, "list",
        "The indexes of the elements of a list that equal a value.",
        search::lpos)
        .with(&[Collection]),
    Command::new("lpush", -3, Atomic, KeySpec::FIRST, "list",
        "Prepends elements to a list.",
        |c, a| ends::push(c, a, Head, true))
        .with(&[Collection, Batched]),
    Command::new("lpushx", -3, Atomic, KeySpec::FIRST, "list",
        "Prepends elements to a list, if it exists.",
        |c, a| ends::push(c, a, Head, false))
        .with(&[Collection, Batched]),
    Command::new("lrange", 4, Read, KeySpec::FIRST, "list",
        "A part of a list.",
        indexes::lrange)
        .with(&[Collection]),
    Command::new("lrem", 4, Atomic, KeySpec::FIRST, "list",
        "Removes the elements of a list that equal a value.",
        search::lrem)
        .with(&[Collection]),
    Command::new("lset", 4, Atomic, KeySpec::FIRST, "list",
        "Replaces an element of a list.",
        indexes::lset)
        .with(&[Collection, Batched]),
    Command::new("ltrim", 4, Atomic, KeySpec::FIRST, "list",
        "Keeps only a part of a list.",
        indexes::ltrim)
        .with(&[Collection, Batched]),
    Command::new("rpop", -2, Atomic, KeySpec::FIRST, "list",
        "Removes and returns the last elements of a list.",
        |c, a| ends::pop(c, a, Tail))
        .with(&[Collection, Batched])
        .roles(&[MayPop]),
    Command::new("rpoplpush", 3, Atomic, KeySpec::TWO, "list",
        "Moves the last element of a list to the head of another.",
        ends::rpoplpush)
        .with(&[Collection])
        .roles(&[MayPop]),
    Command::new("rpush", -3, Atomic, KeySpec::FIRST, "list",
        "Appends elements to a list.",
        |c, a| ends::push(c, a, Tail, true))
        .with(&[Collection, Batched]),
    Command::new("rpushx", -3, Atomic, KeySpec::FIRST, "list",
        "Appends elements to a list, if it exists.",
        |c, a| ends::push(c, a, Tail, false))
        .with(&[Collection, Batched]),
];
