//! `HSCAN`, `SSCAN` and `ZSCAN`. Members are sorted, so the cursor is like that of `SCAN` in a plain
//! keyspace.

use super::scan::{cursor, filter};
use crate::args::Args;
use crate::collection::{Kind, Tree, score_of};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use crate::keyspace::{ScanPosition, hash_bits};
use crate::reply::show_score;

/// As in Redis, a collection of up to this many members is returned at once.
const AT_ONCE: usize = 128;

/// A page ends once it has this many bytes.
const PAGE_BYTES: usize = 1 << 20;

/// The database under which the positions of these scans are remembered. A member says the same in every
/// collection.
const MEMBERS: usize = usize::MAX;

/// The position of the member whose hash has these bits. If it was removed, the scan begins again.
fn search(members: &Tree, bits: u64) -> Result<usize, ErrorReply> {
    let mut before = 0;
    members.visit(0..members.len(), false, &mut |member, _| {
        let is_other = hash_bits(member) != bits;
        before += usize::from(is_other);
        Ok(is_other)
    })?;
    Ok(if before == members.len() { 0 } else { before })
}

pub(super) fn scan_members(context: &mut CommandContext<'_>, args: Args<'_>, kind: Kind) -> CommandResult {
    let position = cursor(args.get(2))?;
    let (collection, remembered) = (context.view(args.get(1), kind)?, &context.redis.scan_positions);
    // As in Redis, wrong options are an error only if the key exists.
    let (members, wanted) =
        (&collection.main, filter(args.from(if collection.exists() { 3 } else { usize::MAX }), false)?);
    let start = match position {
        ScanPosition::Hash(bits) if members.len() > AT_ONCE => match remembered.key(MEMBERS, bits) {
            Some(member) => members.rank(&member)?.0,
            None => search(members, bits)?,
        },
        _ => members.rank(wanted.prefix())?.0,
    };
    let (mut left, mut bytes) = (if members.len() > AT_ONCE { wanted.count } else { AT_ONCE }, 0);
    let (mut words, mut next) = (Vec::new(), ScanPosition::Start);
    members.visit(start..members.len(), false, &mut |member, value| {
        if member > wanted.prefix() && !member.starts_with(wanted.prefix()) {
            return Ok(false);
        } else if left == 0 || bytes >= PAGE_BYTES && members.len() > AT_ONCE {
            remembered.remember(MEMBERS, hash_bits(member), member.to_vec());
            next = ScanPosition::Hash(hash_bits(member));
            return Ok(false);
        } else if wanted.is_wanted(member) {
            bytes += member.len() + value.len();
            words.push(member.to_vec());
            words.extend(match kind {
                Kind::Hash => Some(value.to_vec()),
                Kind::SortedSet => Some(show_score(score_of(value)).into_bytes()),
                _ => None,
            });
        }
        left -= 1;
        Ok(true)
    })?;
    context.reply.array(2);
    context.reply.bulk(next.number().to_string().as_bytes());
    context.reply.bulks(&words);
    Ok(Completion::Done)
}
