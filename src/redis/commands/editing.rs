//! Access to some bytes of a string.
//!
//! Outside a transaction or script, these are a read or a read-modify-write of the whole value. On a
//! workspace, the value stays open from command to command, so each costs only as much as the part that it
//! uses.

use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use crate::reply::Reply;
use crate::value::{Change, Expiry, StoredValue, is_collection, refuse_collection};
use std::borrow::Cow;

/// Returns the stored value as a string, or an error if it is a collection.
pub(super) fn string(stored: Option<&StoredValue>) -> Result<Option<&[u8]>, ErrorReply> {
    match stored {
        Some(stored) if is_collection(&stored.value) => Err(ErrorReply::WRONG_TYPE),
        stored => Ok(stored.map(|stored| stored.value.as_bytes())),
    }
}

/// Writes `bytes` at the offset `at` of `text`, and fills a gap with zeros. After an error, `text` is
/// unchanged.
fn patch(text: &mut Vec<u8>, at: usize, bytes: &[u8]) -> Result<(), ErrorReply> {
    let (len, end) = (text.len(), at + bytes.len());
    text.resize(len.max(end), 0);
    let replaced = text[at..end].to_vec();
    text[at..end].copy_from_slice(bytes);
    refuse_collection(text).inspect_err(|_| {
        text[at..end].copy_from_slice(&replaced);
        text.truncate(len);
    })
}

/// Reads a string and writes a reply.
pub(super) fn read_string(
    context: &mut CommandContext<'_>,
    key: &[u8],
    answer: impl FnOnce(Option<&[u8]>, &mut Reply<'_>) -> Result<(), ErrorReply> + Send + 'static,
) -> CommandResult {
    let Some(text) = context.workspace.as_ref().and_then(|workspace| workspace.edited_text(key)) else {
        return context.read(key, |stored, reply| answer(string(stored)?, reply));
    };
    answer(Some(text), &mut context.reply)?;
    context.session.effects.count(true);
    Ok(Completion::Done)
}

/// Overwrites a part of a string atomically. `decide` gets the string, which is empty if the key does not
/// exist. It writes the reply, and returns an offset and the bytes to write there. It may return `None` if
/// the key exists.
pub(super) fn patch_string<B: AsRef<[u8]>>(
    context: &mut CommandContext<'_>,
    key: &[u8],
    decide: impl Fn(&[u8], &mut Reply<'_>) -> Option<(usize, B)>,
) -> CommandResult {
    let options = &context.redis.options;
    let edit = |text: &mut Vec<u8>, reply: &mut Reply<'_>| {
        let Some((at, bytes)) = decide(text, reply) else { return Ok(false) };
        options.check_pair(key, text.len().max(at.saturating_add(bytes.as_ref().len())))?;
        patch(text, at, bytes.as_ref()).map(|()| true)
    };
    let Some(workspace) = &mut context.workspace else {
        return context.modify(key, &|stored, reply| {
            let mut text = string(stored)?.unwrap_or_default().to_vec();
            Ok(if edit(&mut text, reply)? {
                Change::Put(Cow::Owned(text), Expiry::Keep)
            } else {
                Change::None
            })
        });
    };
    let is_new = workspace.peek(key).is_none();
    if !workspace.edit_text(key, |text| edit(text, &mut context.reply))? {
        return Ok(Completion::Done);
    }
    context.notify_string(key, is_new, None);
    Ok(Completion::Done)
}
