//! The subcommands of `CLIENT` for near caches: `TRACKING`, `CACHING`, `GETREDIR` and `TRACKINGINFO`.

use super::caller::{Caching, Caller};
use crate::events::{Mode, Tracker};
use esker_redis::{Args, CommandContext, CommandResult, Completion, ErrorReply, Reply, Resume, integer, is};
use std::collections::BTreeSet;

/// Each change is compared with each prefix, so a client may have only so many, and only so many bytes of
/// them.
const MAX_PREFIXES: usize = 1024;
const PREFIX_BYTES: usize = 256 << 10;

#[derive(Default)]
struct Options<'a> {
    redirect: Option<u64>,
    broadcast: bool,
    opt_in: bool,
    opt_out: bool,
    ignores_own: bool,
    prefixes: Vec<&'a [u8]>,
}

fn options<'a>(caller: &Caller, words: Args<'a>) -> Result<Options<'a>, ErrorReply> {
    let (mut options, mut words) = (Options::default(), words.iter());
    while let Some(word) = words.next() {
        match word {
            w if is(w, "REDIRECT") => {
                let id = words.next().ok_or(ErrorReply::SYNTAX)?;
                if options.redirect.is_some() {
                    return Err(ErrorReply::fixed("ERR A client can only redirect to a single other client"));
                }
                let target = caller.server.clients.get(integer(id)? as u64);
                let missing = ErrorReply::fixed("ERR The client ID you want redirect to does not exist");
                options.redirect = Some(target.ok_or(missing)?.id);
            }
            w if is(w, "PREFIX") => options.prefixes.push(words.next().ok_or(ErrorReply::SYNTAX)?),
            w if is(w, "BCAST") => options.broadcast = true,
            w if is(w, "OPTIN") => options.opt_in = true,
            w if is(w, "OPTOUT") => options.opt_out = true,
            w if is(w, "NOLOOP") => options.ignores_own = true,
            _ => return Err(ErrorReply::SYNTAX),
        }
    }
    Ok(options)
}

/// Returns the mode that the options ask for, if a client in the mode `before` may have it.
fn mode(options: &Options<'_>, before: Option<Mode>) -> Result<Mode, ErrorReply> {
    let switch = |what: &str| {
        ErrorReply::new(format!(
            "ERR You can't switch {what} before disabling tracking for this client, and then re-enabling it with a \
             different mode."
        ))
    };
    if !options.broadcast && !options.prefixes.is_empty() {
        return Err(ErrorReply::fixed("ERR PREFIX option requires BCAST mode to be enabled"));
    }
    if before.is_some_and(|before| (before == Mode::Broadcast) != options.broadcast) {
        return Err(switch("BCAST mode on/off"));
    }
    match (options.broadcast, options.opt_in, options.opt_out, before) {
        (true, false, false, _) => Ok(Mode::Broadcast),
        (true, ..) => Err(ErrorReply::fixed("ERR OPTIN and OPTOUT are not compatible with BCAST")),
        (_, true, true, _) => Err(ErrorReply::fixed("ERR You can't specify both OPTIN mode and OPTOUT mode")),
        (_, true, _, Some(Mode::OptOut)) | (_, _, true, Some(Mode::OptIn)) => {
            Err(switch("OPTIN/OPTOUT mode"))
        }
        (_, true, ..) => Ok(Mode::OptIn),
        (_, _, true, _) => Ok(Mode::OptOut),
        _ => Ok(Mode::Reads),
    }
}

fn check_prefixes(old: &BTreeSet<Vec<u8>>, new: &[&[u8]]) -> Result<(), ErrorReply> {
    let all = || old.iter().map(Vec::as_slice).chain(new.iter().copied());
    if all().count() > MAX_PREFIXES || all().map(<[u8]>::len).sum::<usize>() > PREFIX_BYTES {
        return Err(ErrorReply::new(format!(
            "ERR a client may track at most {MAX_PREFIXES} prefixes, of {PREFIX_BYTES} bytes together"
        )));
    }
    for (at, prefix) in new.iter().enumerate() {
        let existing = old.iter().map(|other| ("an existing", other.as_slice()));
        let mut others = existing.chain(new.iter().skip(at + 1).map(|other| ("another provided", *other)));
        if let Some((which, other)) =
            others.find(|(_, other)| other.starts_with(prefix) || prefix.starts_with(other))
        {
            return Err(ErrorReply::new(format!(
                "ERR Prefix '{}' overlaps with {which} prefix '{}'. Prefixes for a single client must not overlap.",
                String::from_utf8_lossy(prefix),
                String::from_utf8_lossy(other)
            )));
        }
    }
    Ok(())
}

fn tracker(caller: &Caller) -> Option<Tracker> {
    caller.server.events.state().tracking.tracker(caller.client.id).cloned()
}

pub(super) fn tracking(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    // The events of earlier commands belong to the earlier mode.
    if context.must_wait() || !context.session.events.is_empty() {
        return Ok(Completion::RunAgain);
    }
    let caller = Caller::of(context.host);
    let has_waited = std::mem::take(&mut caller.has_asked_for_changes);
    let options = options(caller, args.from(3))?;
    if is(args.get(2), "ON") {
        let mode = mode(&options, caller.tracking)?;
        let mut prefixes = tracker(caller).map(|tracker| tracker.prefixes).unwrap_or_default();
        check_prefixes(&prefixes, &options.prefixes)?;
        let events = caller.server.events.clone();
        // The command runs again once the other nodes send their changes.
        if !has_waited {
            (caller.has_asked_for_changes, caller.waits_for_events) = (true, true);
            events.want_changes();
            return Ok(Completion::Pending(Box::pin(async move {
                events.agreement().await;
                Ok(Resume::Again)
            })));
        }
        prefixes.extend(options.prefixes.iter().map(|prefix| prefix.to_vec()));
        if options.broadcast && options.prefixes.is_empty() {
            prefixes.insert(Vec::new());
        }
        let (Options { redirect, ignores_own, .. }, client) = (options, caller.client.clone());
        events.start_tracking(Tracker { client, mode, redirect, is_broken: false, ignores_own, prefixes });
        caller.tracking = Some(mode);
    } else if is(args.get(2), "OFF") {
        caller.stop_tracking();
    } else {
        return Err(ErrorReply::SYNTAX);
    }
    context.session.is_tracking = caller.tracking.is_some();
    context.reply.ok();
    Ok(Completion::Done)
}

pub(super) fn caching(caller: &mut Caller, word: &[u8]) -> Result<(), ErrorReply> {
    let why = match (caller.tracking, is(word, "YES"), is(word, "NO")) {
        (None, ..) => {
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled"
        }
        (Some(Mode::OptIn), true, _) | (Some(Mode::OptOut), _, true) => {
            caller.caching = Caching::NextCommand;
            return Ok(());
        }
        (_, true, _) => "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.",
        (_, _, true) => "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
        _ => return Err(ErrorReply::SYNTAX),
    };
    Err(ErrorReply::fixed(why))
}

/// The id to which a client redirects: 0 if it does not, and -1 if tracking is off.
pub(super) fn redirect_of(tracker: Option<&Tracker>) -> i64 {
    tracker.map_or(-1, |tracker| tracker.redirect.unwrap_or(0) as i64)
}

pub(super) fn redirect(caller: &Caller) -> i64 {
    redirect_of(tracker(caller).as_ref())
}

pub(super) fn info(caller: &Caller, reply: &mut Reply<'_>) {
    let (tracker, mode, is_caching) = (tracker(caller), caller.tracking, caller.caching != Caching::Unset);
    let flags = [
        ("off", mode.is_none()),
        ("on", mode.is_some()),
        ("bcast", mode == Some(Mode::Broadcast)),
        ("optin", mode == Some(Mode::OptIn)),
        ("caching-yes", mode == Some(Mode::OptIn) && is_caching),
        ("optout", mode == Some(Mode::OptOut)),
        ("caching-no", mode == Some(Mode::OptOut) && is_caching),
        ("noloop", tracker.as_ref().is_some_and(|tracker| tracker.ignores_own)),
        ("broken_redirect", tracker.as_ref().is_some_and(|tracker| tracker.is_broken)),
    ];
    let flags = flags.iter().filter(|(_, is_set)| *is_set);
    reply.map(3);
    reply.bulk(b"flags");
    reply.set(flags.clone().count());
    flags.for_each(|(flag, _)| reply.bulk(flag.as_bytes()));
    reply.bulk(b"redirect");
    reply.integer(redirect_of(tracker.as_ref()));
    reply.bulk(b"prefixes");
    reply.bulks(&tracker.into_iter().flat_map(|tracker| tracker.prefixes).collect::<Vec<_>>());
}
