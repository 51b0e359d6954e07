//! `SCAN` and `KEYS`.

use crate::args::{Args, integer, is};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult};
use crate::keyspace::{Glob, Matches, Scan, ScanFilter, ScanPosition};

/// Keys that `SCAN` looks at if the client gives no `COUNT`.
const DEFAULT_COUNT: usize = 10;

/// The highest `COUNT`, so that one reply stays bounded.
const MAX_COUNT: usize = 100_000;

fn number(text: &[u8]) -> Option<u64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

pub(super) fn scan(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let cursor = number(args.get(1)).ok_or(ErrorReply::fixed("ERR invalid cursor"))?;
    let mut wanted = ScanFilter { pattern: None, count: DEFAULT_COUNT, type_name: None };
    let mut rest = args.from(2).iter();
    while let Some(word) = rest.next() {
        let value = rest.next().ok_or(ErrorReply::SYNTAX)?;
        if is(word, "MATCH") {
            wanted.pattern = Some(Glob::new(value));
        } else if is(word, "COUNT") {
            let count = usize::try_from(integer(value)?).ok().filter(|count| *count > 0);
            wanted.count = count.ok_or(ErrorReply::SYNTAX)?.min(MAX_COUNT);
        } else if is(word, "TYPE") {
            wanted.type_name = Some(value.to_vec());
        } else {
            return Err(ErrorReply::SYNTAX);
        }
    }
    let (positions, database) = (context.redis.scan_positions.clone(), context.session.database);
    let page = context.keyspace.clone().scan(Scan {
        position: ScanPosition::of(cursor),
        wanted,
        positions,
        database,
    });
    context.reply_later(page, |page, reply| {
        reply.array(2);
        reply.bulk(page.next.number().to_string().as_bytes());
        reply.bulks(&page.keys);
    })
}

pub(super) fn keys(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (pattern, limit) = (Glob::new(args.get(1)), context.redis.options.client_output_limit);
    let matches = context.keyspace.clone().keys(Matches { pattern, limit, count: 0, encoded: Vec::new() });
    context.reply_later(
        Box::pin(async move {
            Some(matches.await?).filter(|matches| matches.encoded.len() <= limit).ok_or_else(|| {
                ErrorReply::new(format!(
                    "ERR the keys are more than the {limit} bytes that client-output-limit allows; use SCAN"
                ))
            })
        }),
        |matches, reply| {
            reply.array(matches.count);
            reply.encoded(&matches.encoded);
        },
    )
}
