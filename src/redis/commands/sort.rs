//! `SORT` and `SORT_RO`: the elements of a list, set or sorted set in order, or values that patterns find for
//! them.
//!
//! `ALPHA` compares bytes, as Redis does in the C locale.

use super::sets::algebra::store;
use super::sets::allowance::Allowance;
use super::sorted_sets::layout::member_of;
use super::sorted_sets::scores::parse_leniently;
use crate::args::{Args, integer, is};
use crate::collection::{Collection, Kind};
use crate::error_reply::ErrorReply;
use crate::execution::{Command, CommandContext, CommandResult, Completion, Flag, KeySpec};
use crate::keyspace::KeyAccess::{Atomic, Read};
use std::cmp::Ordering;
use std::ops::Range;

#[rustfmt::skip]
pub(super) static ROWS: &[Command] = &[
    Command::new("sort", -2, Atomic, KeySpec::FIRST, "generic",
        "Sorts the elements of a list, set or sorted set, and may store them.",
        |c, a| sort(c, a, true))
        .with(&[Flag::Collection])
        .more_keys(destination),
    Command::new("sort_ro", -2, Read, KeySpec::FIRST, "generic",
        "Sorts the elements of a list, set or sorted set.",
        |c, a| sort(c, a, false))
        .with(&[Flag::Collection]),
];

#[derive(Default)]
struct Options<'a> {
    is_descending: bool,
    is_alphabetic: bool,
    /// A `BY` pattern has no `*`.
    keeps_order: bool,
    by: Option<&'a [u8]>,
    gets: Vec<&'a [u8]>,
    limit: Option<(i64, i64)>,
    /// The index of the destination among the arguments.
    destination: Option<usize>,
}

impl<'a> Options<'a> {
    fn parse(args: Args<'a>, may_store: bool) -> Result<Options<'a>, ErrorReply> {
        let (mut options, mut at) = (Options::default(), 2);
        while at < args.len() {
            let (option, value, left) = (args.get(at), args.get(at + 1), args.len() - at - 1);
            at += if is(option, "ASC") || is(option, "DESC") {
                options.is_descending = is(option, "DESC");
                1
            } else if is(option, "ALPHA") {
                options.is_alphabetic = true;
                1
            } else if is(option, "LIMIT") && left >= 2 {
                options.limit = Some((integer(value)?, integer(args.get(at + 2))?));
                3
            } else if is(option, "STORE") && left >= 1 && may_store {
                options.destination = Some(at + 1);
                2
            } else if is(option, "BY") && left >= 1 {
                options.keeps_order |= !value.contains(&b'*');
                options.by = Some(value);
                2
            } else if is(option, "GET") && left >= 1 {
                options.gets.push(value);
                2
            } else {
                return Err(ErrorReply::SYNTAX);
            };
        }
        if options.gets.is_empty() {
            options.gets.push(b"#");
        }
        Ok(options)
    }

    /// The positions that `LIMIT` selects among `len` sorted elements.
    fn window(&self, len: usize) -> Range<usize> {
        let (offset, count) = self.limit.unwrap_or((0, -1));
        let start = usize::try_from(offset).unwrap_or(0).min(len);
        start..usize::try_from(count).map_or(len, |count| start.saturating_add(count).min(len))
    }
}

fn destination(args: Args<'_>) -> Range<usize> {
    Options::parse(args, true).ok().and_then(|options| options.destination).map_or(0..0, |at| at..at + 1)
}

/// The value that a pattern finds for an element: the element for `#`, or else the string at the key with the
/// element in place of the first `*`. If `->` and a field follow, it is that field of a hash. The keys that
/// are read stay in memory, so they count.
fn look_up(
    context: &mut CommandContext<'_>,
    allowance: &mut Allowance,
    pattern: &[u8],
    element: &[u8],
) -> Result<Option<Vec<u8>>, ErrorReply> {
    let Some(star) = memchr::memchr(b'*', pattern) else {
        return Ok((pattern == b"#").then(|| element.to_vec()));
    };
    let (prefix, rest) = (&pattern[..star], &pattern[star + 1..]);
    let arrow = memchr::memmem::find(rest, b"->").filter(|arrow| arrow + 2 < rest.len());
    let key = [prefix, element, &rest[..arrow.unwrap_or(rest.len())]].concat();
    let (value, held) = match arrow {
        Some(arrow) if context.kind_of(&key)? == Some(Some(Kind::Hash)) => {
            let hash = context.view(&key, Kind::Hash)?;
            (hash.main.get(&rest[arrow + 2..])?, hash.held_bytes())
        }
        _ => {
            let value = context.string_of(&key)?.map(|value| value.to_vec());
            let held = value.as_ref().map_or(0, Vec::len);
            (value.filter(|_| arrow.is_none()), held)
        }
    };
    allowance.take(key.len() + held).map(|()| value)
}

/// Calls `visit` with the elements at `positions`, in the collection's own order or its reverse.
fn walk(
    source: &Collection,
    positions: Range<usize>,
    reverse: bool,
    visit: &mut dyn FnMut(&[u8]) -> Result<(), ErrorReply>,
) -> Result<(), ErrorReply> {
    let tree = if source.kind == Kind::SortedSet { &source.side } else { &source.main };
    tree.visit(positions, reverse, &mut |key, value| {
        let element = match source.kind {
            Kind::List => value,
            Kind::SortedSet => member_of(key),
            _ => key,
        };
        visit(element).map(|()| true)
    })
}

/// What an element is compared by.
#[derive(PartialEq, PartialOrd)]
enum Weight {
    /// Elements with equal weights of this kind are compared themselves.
    Number(f64),
    Text(Option<Vec<u8>>),
}

/// Weighs an element by itself, or by what a `BY` pattern has `found` for it.
fn weigh(
    options: &Options<'_>,
    element: &[u8],
    found: Option<Option<Vec<u8>>>,
) -> Result<Weight, ErrorReply> {
    if options.is_alphabetic {
        return Ok(found.map_or(Weight::Number(0.0), Weight::Text));
    }
    match parse_leniently(found.as_ref().map_or(element, |value| value.as_deref().unwrap_or_default())) {
        Some((number, true)) if !number.is_subnormal() => Ok(Weight::Number(number)),
        _ => Err(ErrorReply::fixed("ERR One or more scores can't be converted into double")),
    }
}

/// Returns the elements that `LIMIT` selects, in order. It holds at most twice as many as those and the ones
/// before them.
fn sorted(
    context: &mut CommandContext<'_>,
    allowance: &mut Allowance,
    options: &Options<'_>,
    source: &Collection,
) -> Result<Vec<(Weight, Vec<u8>)>, ErrorReply> {
    let (mut items, mut held, window) = (Vec::new(), 0, options.window(source.len()));
    let cost = |(_, element): &(Weight, Vec<u8>)| size_of::<(Weight, Vec<u8>)>() + element.len();
    let keep_first = |items: &mut Vec<(Weight, Vec<u8>)>| {
        items.sort_by(|a, b| {
            let order = if matches!(a.0, Weight::Text(_)) { a.0.partial_cmp(&b.0) } else { a.partial_cmp(b) };
            let order = order.unwrap_or(Ordering::Equal);
            if options.is_descending { order.reverse() } else { order }
        });
        items.truncate(window.end);
    };
    walk(source, 0..source.len(), false, &mut |element| {
        let found = options.by.map(|pattern| look_up(context, allowance, pattern, element)).transpose()?;
        let item = (weigh(options, element, found)?, element.to_vec());
        held += cost(&item);
        items.push(item);
        if items.len() > 2 * window.end {
            keep_first(&mut items);
            held = items.iter().map(cost).sum();
        }
        allowance.check(held)
    })?;
    keep_first(&mut items);
    items.drain(..window.start.min(items.len()));
    Ok(items)
}

fn sort(context: &mut CommandContext<'_>, args: Args<'_>, may_store: bool) -> CommandResult {
    let (options, key) = (Options::parse(args, may_store)?, args.get(1));
    let kind = context.kind_of(key)?.flatten().filter(|kind| matches!(kind, Kind::Set | Kind::SortedSet));
    let source = context.view(key, kind.unwrap_or(Kind::List))?;
    let (len, window) = (source.len(), options.window(source.len()));
    let mut allowance = Allowance::new(context);
    let items =
        if options.keeps_order { Vec::new() } else { sorted(context, &mut allowance, &options, &source)? };
    let destination = options.destination.map(|at| args.get(at));
    let mut result = destination.map(|key| context.new_collection(key, Kind::List));
    if result.is_none() {
        context.reply.array(window.len().saturating_mul(options.gets.len()));
    }
    let mut output = |element: &[u8]| {
        options.gets.iter().try_for_each(|pattern| {
            let value = look_up(context, &mut allowance, pattern, element)?;
            match &mut result {
                Some(list) => {
                    list.main.insert_at(list.len(), b"", &value.unwrap_or_default())?;
                    allowance.check_result(list)
                }
                None => {
                    context.reply.optional(value.as_deref());
                    context.reply.check_size()
                }
            }
        })
    };
    match (options.keeps_order, options.is_descending) {
        (true, false) => walk(&source, window, false, &mut output)?,
        (true, true) => walk(&source, len - window.end..len - window.start, true, &mut output)?,
        (false, _) => items.iter().try_for_each(|(_, element)| output(element))?,
    }
    match destination.zip(result) {
        Some((key, list)) => store(context, key, list, (b'l', "sortstore")),
        None => Ok(Completion::Done),
    }
}
