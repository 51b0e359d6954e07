//! `EK.GET`, `EK.SET`, `EK.DEL` and `EK.LEVEL`: access to causal contexts, siblings and consistency levels.

use super::caller::Caller;
use crate::keyspaces::{Replicated, found};
use esker::Slice;
use esker_cluster::causality::{self, ContextKey};
use esker_cluster::request::{Level, Operation, SessionToken, Version};
use esker_cluster::store::Change;
use esker_redis::value::is_collection;
use esker_redis::{Args, CommandContext, CommandResult, Completion, ErrorReply, Reply, is};

/// The options after the key and value.
#[derive(Default)]
struct Options<'a> {
    level: Option<Level>,
    /// The context in hexadecimal digits.
    context: Option<&'a [u8]>,
    /// The session token. If the client gives one, the reply is an array that begins with the token for its
    /// next request.
    session: Option<SessionToken>,
}

impl Options<'_> {
    /// Decodes the causal context that the client gave. It must belong to `key`.
    fn context_of(&self, key: ContextKey) -> Result<Option<causality::Context>, ErrorReply> {
        let Some(digits) = self.context else { return Ok(None) };
        let context = causality::Context::from_text(text(digits)?, key);
        context.map(Some).map_err(|e| ErrorReply::new(format!("ERR {e}")))
    }
}

fn text(bytes: &[u8]) -> Result<&str, ErrorReply> {
    std::str::from_utf8(bytes).map_err(|_| ErrorReply::SYNTAX)
}

fn level(word: &[u8]) -> Result<Level, ErrorReply> {
    text(word)?.parse().map_err(|e| ErrorReply::new(format!("ERR {e}")))
}

fn options(args: Args<'_>) -> Result<Options<'_>, ErrorReply> {
    let mut options = Options::default();
    let mut words = args.iter();
    while let Some(word) = words.next() {
        let value = words.next().ok_or(ErrorReply::SYNTAX)?;
        if is(word, "LEVEL") {
            options.level = Some(level(value)?);
        } else if is(word, "CTX") {
            options.context = Some(value);
        } else if is(word, "SESSION") {
            options.session =
                Some(text(value)?.parse().map_err(|why| ErrorReply::new(format!("ERR {why}")))?);
        } else {
            return Err(ErrorReply::SYNTAX);
        }
    }
    Ok(options)
}

/// Handles a command on a keyspace that is not replicated: creates the keyspace if it is absent, and refuses
/// if it is plain.
fn not_replicated(context: &CommandContext<'_>) -> CommandResult {
    context.keyspace.preparation().map(|creation| context.after(creation)).ok_or(ErrorReply::fixed(
        "ERR this keyspace is plain: its values have no contexts, siblings or levels; `esker cluster adopt` converts it to a replicated one",
    ))
}

/// Replies with the token if there is one, the context, and the values.
fn show(
    token: Option<SessionToken>,
    versions: &[Version],
    context: &causality::Context,
    key: ContextKey,
    reply: &mut Reply<'_>,
) {
    reply.array(usize::from(token.is_some()) + 1 + versions.len());
    token.iter().for_each(|token| reply.bulk(token.to_string().as_bytes()));
    reply.bulk(context.to_text(key).as_bytes());
    versions.iter().for_each(|version| reply.bulk(&version.value));
}

pub(super) fn get(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let Some(requester) = Replicated::requester(&**context.keyspace) else { return not_replicated(context) };
    let options = options(args.from(2))?;
    let (keyspace, id) = (&requester.keyspace, requester.id()?);
    let (key, level) = (Slice::copy_from(args.get(1)), options.level.unwrap_or(requester.levels.read));
    let bound_to = id.context_key(&key);
    let seen = options.context_of(bound_to)?;
    let mut request = keyspace.request(id, Operation::Get { key, context: seen }, level);
    let pending = options.session.map(|token| keyspace.node.in_session(token, &mut request));
    let answer = move |response, reply: &mut Reply<'_>| {
        let token = pending.map(|pending| pending.after(&response));
        let (versions, context) = found(response)?;
        if versions.iter().any(|version| is_collection(&version.value)) {
            return Err(ErrorReply::WRONG_TYPE);
        }
        show(token, &versions, &context, bound_to, reply);
        Ok(())
    };
    context.send(|outbox| Ok(requester.send(outbox, request, answer)))
}

fn write(context: &mut CommandContext<'_>, key: &[u8], change: Change, options: Args<'_>) -> CommandResult {
    let Some(requester) = Replicated::requester(&**context.keyspace) else { return not_replicated(context) };
    let options = self::options(options)?;
    if let Change::Put { value, .. } = &change {
        context.redis.options.check_string(key, value)?;
    }
    let (keyspace, id) = (&requester.keyspace, requester.id()?);
    let (key, level) = (Slice::copy_from(key), options.level.unwrap_or(requester.levels.write));
    let bound_to = id.context_key(&key);
    let seen = options.context_of(bound_to)?;
    let mut request = keyspace.request(id, Operation::Write { key, change, context: seen }, level);
    let pending = options.session.map(|token| keyspace.node.in_session(token, &mut request));
    context.send(|outbox| {
        Ok(requester.send_write(outbox, request, move |response, context, reply| match pending {
            Some(pending) => show(Some(pending.after(response)), &[], context, bound_to, reply),
            None => reply.bulk(context.to_text(bound_to).as_bytes()),
        }))
    })
}

pub(super) fn set(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let change = Change::Put { value: Slice::copy_from(args.get(2)), expires_at: None };
    write(context, args.get(1), change, args.from(3))
}

pub(super) fn del(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    write(context, args.get(1), Change::Delete, args.from(2))
}

/// Shows or sets the consistency levels of the connection: `EK.LEVEL level`,
/// `EK.LEVEL READ level WRITE level`.
pub(super) fn set_levels(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let mut levels = Caller::of(context.host).levels;
    match args.len() {
        1 => {
            context.reply.map(2);
            context.reply.bulk(b"read");
            context.reply.bulk(levels.read.to_string().as_bytes());
            context.reply.bulk(b"write");
            context.reply.bulk(levels.write.to_string().as_bytes());
            return Ok(Completion::Done);
        }
        2 => (levels.read, levels.write) = (level(args.get(1))?, level(args.get(1))?),
        _ => {
            let mut words = args.from(1).iter();
            while let Some(word) = words.next() {
                let value = level(words.next().ok_or(ErrorReply::SYNTAX)?)?;
                match word {
                    w if is(w, "READ") => levels.read = value,
                    w if is(w, "WRITE") => levels.write = value,
                    _ => return Err(ErrorReply::SYNTAX),
                }
            }
        }
    }
    Caller::of(context.host).levels = levels;
    context.reply.ok();
    Ok(Completion::Done)
}
