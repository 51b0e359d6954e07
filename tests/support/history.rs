//! [`History`]: the commits that a crash may still undo, and the search for the state that it has left.
//!
//! A store must have all commits up to some point, and none after it. The one exception are unlogged commits:
//! each keyspace has those up to a point of its own, its last flush.

use crate::data::{Edit, KEYSPACES, Write};
use crate::held::{Held, Moment};
use crate::model::{Gone, Map, State, Tree};
use std::rc::Rc;

/// How a commit reaches the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Path {
    Log,
    /// By a later flush.
    Unlogged,
    /// By new tables: an ingest or a large commit.
    Tables,
    /// By dropping tables. Its one write is a range delete, which may spare any key.
    DropTables,
}

impl Path {
    /// Whether the commit is durable only together with all earlier ones, unlogged ones included.
    pub(crate) fn is_barrier(self) -> bool {
        !matches!(self, Path::Log | Path::Unlogged)
    }
}

/// One commit.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) at: Moment,
    pub(crate) writes: Vec<Write>,
    pub(crate) path: Path,
    /// A store that has the commit has at least this sequence number.
    pub(crate) seqno: u64,
    /// Whether the call failed with an unknown outcome. Only a store that is opened later may have the
    /// commit, and may also lack it although later ones are there.
    pub(crate) has_failed: bool,
}

impl Entry {
    /// Whether this drop of tables may have removed the key.
    pub(crate) fn may_drop(&self, key: &[u8], held: &Held) -> bool {
        let covers = |write: &Write| matches!(&write.1, Edit::DeleteRange(span) if span.contains(key));
        held.newest().at.order < self.at.order && self.writes.iter().any(covers)
    }

    fn touches(&self, keyspace: usize) -> bool {
        self.writes.iter().any(|write| write.0 == keyspace)
    }
}

/// The commits that a store must have, by their [order](Moment::order).
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Promise {
    /// All up to this one, except unlogged ones.
    pub(crate) logged: u64,
    /// For each keyspace, the unlogged ones up to this one.
    pub(crate) unlogged: [u64; KEYSPACES],
    /// Whether the store must lack the commits that have failed.
    pub(crate) hides_failed: bool,
}

/// Returns what the entries of a keyspace have become in the store, or why they cannot be its contents. The
/// entries are the drops of its tables.
pub(crate) type Judge<'a> = &'a dyn Fn(usize, &Map, &[&Entry]) -> Result<Map, String>;

/// The commits since a state that no crash undoes.
#[derive(Debug, Default)]
pub(crate) struct History {
    base: State,
    has_log: [bool; KEYSPACES],
    pub(crate) entries: Vec<Entry>,
    /// The order of the last commit that has returned.
    pub(crate) last: u64,
    /// What survives a power loss.
    durable: Promise,
    /// The logged commits up to this one survive a kill.
    written: u64,
    /// The commits up to this one are at least a second old.
    pub(crate) overdue: u64,
}

impl History {
    /// Begins anew from a durable state.
    pub(crate) fn restart(&mut self, state: &State) {
        self.base = state.clone();
        self.entries.clear();
        self.all_flushed();
    }

    /// Notes that a keyspace was created or dropped, which is durable at once.
    pub(crate) fn define(&mut self, keyspace: usize, tree: Option<Tree>, has_log: bool) {
        (self.base.trees[keyspace], self.has_log[keyspace]) = (tree, has_log);
        self.entries.iter_mut().for_each(|entry| entry.writes.retain(|write| write.0 != keyspace));
    }

    pub(crate) fn rename(&mut self, keyspace: usize, name: &Rc<str>) {
        self.base.trees[keyspace].iter_mut().for_each(|tree| tree.name = name.clone());
    }

    pub(crate) fn written_up_to(&mut self, order: u64) {
        self.written = self.written.max(order);
    }

    pub(crate) fn log_synced_up_to(&mut self, order: u64) {
        self.durable.logged = self.durable.logged.max(order);
    }

    /// Notes that all commits are durable, except in keyspaces without a log.
    pub(crate) fn synced(&mut self) {
        self.log_synced_up_to(self.last);
        self.unlogged_flushed();
    }

    /// Notes that the unlogged commits to keyspaces with a log are durable.
    pub(crate) fn unlogged_flushed(&mut self) {
        for keyspace in (0..KEYSPACES).filter(|&keyspace| self.has_log[keyspace]) {
            self.durable.unlogged[keyspace] = self.last;
        }
    }

    pub(crate) fn flushed(&mut self, keyspace: usize) {
        self.durable.unlogged[keyspace] = self.last;
        // The delete of an empty range leaves nothing to flush.
        let is_stored = |Write(written, edit): &Write| {
            *written == keyspace && !matches!(edit, Edit::DeleteRange(span) if span.is_empty())
        };
        let is_own = |entry: &&Entry| {
            entry.path == Path::Log && !entry.has_failed && entry.writes.iter().any(is_stored)
        };
        self.log_synced_up_to(self.entries.iter().rfind(is_own).map_or(0, |entry| entry.at.order));
    }

    pub(crate) fn all_flushed(&mut self) {
        self.durable = self.visible();
    }

    pub(crate) fn power_lost(&mut self) {
        self.written = 0;
    }

    /// What the open store must have.
    pub(crate) fn visible(&self) -> Promise {
        Promise { logged: self.last, unlogged: [self.last; KEYSPACES], hides_failed: true }
    }

    /// What another process must find in the files.
    pub(crate) fn in_files(&self) -> Promise {
        Promise { logged: self.written.max(self.durable.logged), hides_failed: false, ..self.durable }
    }

    /// Whether no crash can undo any commit.
    pub(crate) fn is_safe(&self) -> bool {
        self.entries.iter().rev().all(|entry| match entry.path {
            _ if entry.has_failed => false,
            Path::Unlogged => {
                entry.writes.iter().all(|write| entry.at.order <= self.durable.unlogged[write.0])
            }
            _ => entry.at.order <= self.durable.logged,
        })
    }
}

/// A search for the state of a store.
pub(crate) struct Search<'a> {
    pub(crate) history: &'a History,
    pub(crate) promise: Promise,
    /// The store's sequence number.
    pub(crate) seqno: u64,
    pub(crate) now: u64,
    pub(crate) gone: &'a Gone,
    pub(crate) judge: Judge<'a>,
}

impl Search<'_> {
    /// The newest allowed state that the judge accepts, and the order of its last commit that is not
    /// unlogged.
    pub(crate) fn run(&self) -> Result<(State, u64), String> {
        let entries = &self.history.entries;
        let later = entries.iter().rev().filter(|entry| {
            entry.path != Path::Unlogged && entry.at.order > self.promise.logged && entry.seqno <= self.seqno
        });
        let mut differences = Vec::new();
        for end in later.map(|entry| entry.at.order).chain([self.promise.logged]) {
            let mut found = self.ending_at(end, !self.promise.hides_failed);
            if found.is_err() && entries.iter().any(|entry| entry.has_failed) {
                found = self.ending_at(end, false).or(found);
            }
            match found {
                Ok(state) => return Ok((state, end)),
                Err(what) => differences.push(what),
            }
        }
        match &differences[..] {
            [newest, .., oldest] => Err(format!(
                "no allowed state fits; against the newest, {newest}; against the oldest, {oldest}"
            )),
            only => Err(only.concat()),
        }
    }

    fn ending_at(&self, end: u64, with_failed: bool) -> Result<State, String> {
        let counts = |entry: &&Entry| {
            (with_failed || !entry.has_failed) && (entry.path == Path::Unlogged || entry.at.order <= end)
        };
        let entries: Vec<&Entry> = self.history.entries.iter().filter(counts).collect();
        let mut state = State { now: self.now, ..self.history.base.clone() };
        for (keyspace, tree) in state.trees.iter_mut().enumerate() {
            if let Some(tree) = tree {
                *tree = self
                    .keyspace(keyspace, tree, &entries)
                    .map_err(|what| format!("keyspace {keyspace}: {what}"))?;
            }
        }
        Ok(state)
    }

    /// Tries each point at which the keyspace may have been flushed last.
    fn keyspace(&self, keyspace: usize, base: &Tree, entries: &[&Entry]) -> Result<Tree, String> {
        let barrier = entries.iter().rfind(|entry| entry.path.is_barrier() && self.history.has_log[keyspace]);
        let least = self.promise.unlogged[keyspace].max(barrier.map_or(0, |entry| entry.at.order));
        let (drops, entries): (Vec<&Entry>, Vec<&Entry>) = entries
            .iter()
            .filter(|entry| entry.touches(keyspace))
            .partition(|entry| entry.path == Path::DropTables);
        let flushed_at = |flush: u64| {
            let mut tree = base.clone();
            for entry in
                entries.iter().filter(|entry| entry.path != Path::Unlogged || entry.at.order <= flush)
            {
                for Write(_, edit) in entry.writes.iter().filter(|write| write.0 == keyspace) {
                    tree.apply(edit, entry.at, self.gone);
                }
            }
            tree.expire(self.now);
            tree.shrink_to((self.judge)(keyspace, &tree.map, &drops)?);
            Ok(tree)
        };
        let later = entries.iter().filter(|entry| entry.path == Path::Unlogged && entry.at.order > least);
        flushed_at(least)
            .or_else(|what| later.rev().find_map(|entry| flushed_at(entry.at.order).ok()).ok_or(what))
    }
}
