//! `SCAN` and `KEYS`.

use super::arguments::{integer, is};
use crate::database::{Glob, ScanFilter, ScanPage, ScanPosition, ServedKeyspace};
use crate::resp::context::{CommandContext, CommandResult};
use crate::resp::error_reply::ErrorReply;
use crate::resp::key_scan::too_many;
use crate::resp::parse::Args;
use crate::resp::reply::Reply;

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
    let position = ScanPosition::of(cursor);
    let answer = |page: ScanPage, reply: &mut Reply<'_>| {
        reply.array(2);
        reply.bulk(page.next.number().to_string().as_bytes());
        keys_answer(&page.keys, reply);
    };
    context.flush_writes();
    if let ServedKeyspace::Replicated(keyspace) = context.keyspace()? {
        let scan = context.key_scan(keyspace)?;
        return context.reply_later(async move { scan.page(position, wanted).await }, move |page, reply| {
            answer(page, reply);
            Ok(())
        });
    }
    let (server, database) = (context.server.clone(), context.session.database);
    context.run_blocking(
        move |keyspace| {
            Ok(keyspace.page_at(position, &wanted, &server.databases.scan_positions, database)?)
        },
        answer,
    )
}

fn keys_answer(keys: &[Vec<u8>], reply: &mut Reply<'_>) {
    reply.array(keys.len());
    keys.iter().for_each(|key| reply.bulk(key));
}

/// `KEYS`. Encodes each key into the reply as it is read, so that the keys are not in memory twice.
pub(super) fn keys(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let pattern = Glob::new(args.get(1));
    let limit = context.server.config.client_output_limit as usize;
    context.flush_writes();
    if let ServedKeyspace::Replicated(keyspace) = context.keyspace()? {
        let scan = context.key_scan(keyspace)?;
        return context.reply_later(
            async move { scan.keys(pattern, limit).await },
            |(count, bytes), reply| {
                reply.array(count);
                reply.encoded(&bytes);
                Ok(())
            },
        );
    }
    context.run_blocking(
        move |keyspace| {
            let (mut count, mut bytes) = (0, Vec::new());
            let mut encoded = Reply::new(&mut bytes, false);
            keyspace.visit_matching(&pattern, |key| {
                count += 1;
                encoded.bulk(key);
                encoded.len() <= limit
            })?;
            if encoded.len() > limit {
                return Err(too_many(limit));
            }
            Ok((count, bytes))
        },
        |(count, bytes), reply| {
            reply.array(count);
            reply.encoded(&bytes);
        },
    )
}
