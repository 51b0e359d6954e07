//! [`Transcript`]: the commands of a schedule and their replies, and the search for an order in which the
//! model gives those replies.
//!
//! It is the search of [`esker_linearizability`], on the states of the model instead of single values. Each
//! call with an unknown outcome would double its states. So an order must also fit the [`Headers`] that the
//! calls have run on. That rules out orders, and admits none: the model and the times alone justify the one
//! that is found.

use super::model::{Command, Numbers, Value, numbers_in};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A search gives up after this many states, and the schedule fails.
const MAX_STATES: usize = 100_000;

/// How the errors begin that promise that nothing was done. `ERR a page of the collection is missing` is not
/// among them: no client may ever get it.
const REFUSALS: [&str; 4] = ["CLUSTERDOWN", "TIMEOUT", "OVERLOADED", "TRYAGAIN"];

/// Hashes of the stored values that the last attempt of a call has read and written, by key. 0 stands for no
/// value.
#[derive(Debug, Default)]
pub(super) struct Headers {
    pub(super) read: [Option<u64>; 2],
    pub(super) written: [Option<u64>; 2],
}

/// What the keys hold: in the model, and as hashes of their headers.
type State = ([Value; 2], [u64; 2]);

/// A command, or a transaction.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) commands: Vec<Command>,
    pub(super) began: Duration,
    pub(super) ended: Duration,
    /// `None` if the outcome is unknown: the call takes effect at any time after it began, or never.
    pub(super) reply: Option<Numbers>,
    pub(super) headers: Arc<Mutex<Headers>>,
}

impl Call {
    fn only_reads(&self) -> bool {
        self.commands.iter().all(Command::only_reads)
    }

    /// Returns what the keys hold afterwards, if the headers and the reply fit.
    fn on(&self, (values, headers): &State) -> Option<State> {
        let Headers { read, written } = *self.headers.lock().unwrap();
        let with = |own: [Option<u64>; 2]| [0, 1].map(|key| own[key].unwrap_or(headers[key]));
        let mut values = (with(read) == *headers).then(|| values.clone())?;
        let reply: Numbers = self.commands.iter().flat_map(|command| command.apply(&mut values)).collect();
        let fits = self.reply.as_ref().map_or(with(written) != *headers, |given| *given == reply);
        fits.then(|| (values, with(written)))
    }
}

/// The calls that took effect, or may have.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transcript {
    calls: Vec<Call>,
    errors: Vec<String>,
    /// How often various things have happened.
    pub(crate) counts: BTreeMap<&'static str, u64>,
}

/// A point of the search.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Point {
    state: State,
    /// The calls from this index on began after an open one ended.
    next: usize,
    /// The calls before `next` that are not in the order yet.
    open: BTreeSet<usize>,
}

impl Transcript {
    /// Records a call with its encoded reply, or none if the connection broke. Returns whether it has
    /// succeeded.
    pub(super) fn add(&mut self, mut call: Call, reply: Option<&str>) -> bool {
        let reply = reply.map_or(Err("UNKNOWN"), numbers_in);
        let cause = reply
            .as_ref()
            .err()
            .map(|error| error.trim_start_matches("ERR nothing of the transaction was done: "));
        let what = match cause {
            None if call.only_reads() => "commands that read",
            None => "commands that wrote",
            Some(cause) if cause.starts_with("UNKNOWN") => "commands with an unknown outcome",
            Some(cause) => {
                let is_refusal = REFUSALS.iter().any(|code| cause.starts_with(code));
                if !is_refusal {
                    self.errors.push(format!("{call:?} got {cause}"));
                }
                *self.counts.entry("commands refused").or_default() += 1;
                return false;
            }
        };
        *self.counts.entry(what).or_default() += 1;
        let has_succeeded = reply.is_ok();
        call.reply = reply.ok();
        if has_succeeded || !call.only_reads() {
            self.calls.push(call);
        }
        has_succeeded
    }

    /// Returns the violations.
    pub(crate) fn check(&self) -> Vec<String> {
        if !self.errors.is_empty() {
            return self.errors.clone();
        }
        let mut calls = self.calls.clone();
        calls.sort_by_key(|call| call.began);
        search(&calls).err().into_iter().collect()
    }
}

/// Searches for an order of calls that are sorted by their beginnings.
fn search(calls: &[Call]) -> Result<(), String> {
    let (mut stack, mut visited, mut furthest) = (vec![Point::default()], HashSet::new(), (0, 0));
    while let Some(mut point) = stack.pop()
        && visited.len() < MAX_STATES
    {
        let Some(due) = point.advance(calls) else { return Ok(()) };
        furthest = furthest.max((point.next, due));
        if !visited.insert(point.clone()) {
            continue;
        }
        // The stack returns the call that ended first.
        let mut open: Vec<usize> = point.open.iter().copied().collect();
        open.sort_by_key(|&call| std::cmp::Reverse((calls[call].reply.is_none(), calls[call].ended)));
        for call in open {
            let others = point.open.iter().copied().filter(|other| *other != call);
            let after = calls[call].on(&point.state);
            stack.extend(after.map(|state| Point { state, next: point.next, open: others.collect() }));
        }
    }
    Err(format!(
        "{}no order of {} calls has a place for {:?} ({} states)",
        if visited.len() < MAX_STATES { "" } else { "undecided, because the search has given up; so far, " },
        calls.len(),
        calls[furthest.1],
        visited.len()
    ))
}

impl Point {
    /// Opens the calls that can come next, and takes the reads that fit. Returns the open call with a reply
    /// that ended first.
    fn advance(&mut self, calls: &[Call]) -> Option<usize> {
        self.open.retain(|&call| !calls[call].only_reads() || calls[call].on(&self.state).is_none());
        loop {
            let due = self
                .open
                .iter()
                .copied()
                .filter(|&call| calls[call].reply.is_some())
                .min_by_key(|&call| calls[call].ended);
            let Some(next) =
                calls.get(self.next).filter(|next| due.is_none_or(|due| next.began <= calls[due].ended))
            else {
                return due;
            };
            if !next.only_reads() || next.on(&self.state).is_none() {
                self.open.insert(self.next);
            }
            self.next += 1;
        }
    }
}
