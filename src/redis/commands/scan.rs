//! `SCAN` and `KEYS`.

use crate::args::{Args, integer, is};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use crate::keyspace::{Glob, Matches, Scan, ScanFilter, ScanPosition, wait_for};
use crate::reply::Reply;

/// Keys that `SCAN` looks at if the client gives no `COUNT`.
const DEFAULT_COUNT: usize = 10;

/// The highest `COUNT`, so that one reply stays bounded.
const MAX_COUNT: usize = 100_000;

pub(super) fn cursor(text: &[u8]) -> Result<ScanPosition, ErrorReply> {
    let number = std::str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    number.map(ScanPosition::of).ok_or(ErrorReply::fixed("ERR invalid cursor"))
}

/// Parses the options of a scan.
pub(super) fn filter(options: Args<'_>, with_type: bool) -> Result<ScanFilter, ErrorReply> {
    let mut wanted = ScanFilter { pattern: None, count: DEFAULT_COUNT, type_name: None };
    let mut rest = options.iter();
    while let Some(word) = rest.next() {
        let value = rest.next().ok_or(ErrorReply::SYNTAX)?;
        if is(word, "MATCH") {
            wanted.pattern = Some(Glob::new(value));
        } else if is(word, "COUNT") {
            let count = usize::try_from(integer(value)?).ok().filter(|count| *count > 0);
            wanted.count = count.ok_or(ErrorReply::SYNTAX)?.min(MAX_COUNT);
        } else if is(word, "TYPE") && with_type {
            wanted.type_name = Some(value.to_vec());
        } else {
            return Err(ErrorReply::SYNTAX);
        }
    }
    Ok(wanted)
}

pub(super) fn scan(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (position, wanted) = (cursor(args.get(1))?, filter(args.from(2), true)?);
    let (positions, database) = (context.redis.scan_positions.clone(), context.session.database);
    let page = context.keyspace.clone().scan(Scan { position, wanted, positions, database });
    context.reply_later(page, |page, reply| {
        reply.array(2);
        reply.bulk(page.next.number().to_string().as_bytes());
        reply.bulks(&page.keys);
    })
}

pub(super) fn keys(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (pattern, limit) = (Glob::new(args.get(1)), context.redis.options.client_output_limit);
    let mut matches = Matches { pattern, limit, skipped: Vec::new(), count: 0, encoded: Vec::new() };
    // A script sees its own changes.
    if let Some(workspace) = &context.workspace {
        workspace.changed_keys().for_each(|(key, exists)| _ = exists && matches.offer(key));
        matches.skipped = workspace.changed_keys().map(|(key, _)| key.to_vec()).collect();
    }
    let matches = context.keyspace.clone().keys(matches);
    let matches = async move {
        Some(matches.await?).filter(|matches| matches.encoded.len() <= limit).ok_or_else(|| {
            ErrorReply::new(format!(
                "ERR the keys are more than the {limit} bytes that client-output-limit allows; use SCAN"
            ))
        })
    };
    let answer = |matches: Matches, reply: &mut Reply<'_>| {
        reply.array(matches.count);
        reply.encoded(&matches.encoded);
    };
    if !context.is_in_transaction() {
        return context.reply_later(Box::pin(matches), answer);
    }
    answer(wait_for(matches)?, &mut context.reply);
    Ok(Completion::Done)
}
