//! [`Ledger`]: the subscriptions of a store, and the changes that bypass the log. `changes/FORMAT.md`
//! specifies its file.

use super::epochs::Epochs;
use crate::encryption::Keys;
use crate::error::{Error, Result};
use crate::fs::filename::CHANGES;
use crate::fs::{self, Env};
use crate::manifest::{KeyspaceId, StoreState};
use crate::record::text::{TextFormat, numbers};
use crate::sorted::FlatMap;
use esker_table::SeqNo;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

const FORMAT: TextFormat = TextFormat {
    name: "esker-changes",
    version: 3,
    advice: "`esker repair` does not mend this file: remove it, which ends all subscriptions to changes and loses no data",
};

/// A position in the change feed. The changes from sequence number `since` on are in log segment `segment`
/// and later segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Anchor {
    pub(crate) since: SeqNo,
    pub(crate) segment: u64,
}

/// Whether the store still has the changes that a subscription needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    Kept,
    Interrupted,
    Copied,
    Overrun,
}

impl Standing {
    fn word(self) -> &'static str {
        match self {
            Standing::Kept => "keep",
            Standing::Interrupted => "interrupted",
            Standing::Copied => "copied",
            Standing::Overrun => "overrun",
        }
    }

    /// Why the changes are gone, if they are.
    pub(crate) fn loss(self) -> Option<&'static str> {
        match self {
            Standing::Kept => None,
            Standing::Interrupted => Some("the store was repaired, or its files were replaced"),
            Standing::Copied => Some("the store comes from a checkpoint or a backup"),
            Standing::Overrun => Some("its reader was too slow, and the log exceeded its limit"),
        }
    }
}

/// A kind of change that has a sequence number, but no record in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Marked {
    Ingest,
    Drop,
}

/// A change that has no record in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) kind: Marked,
    /// The current segment of the log at the time of the change. Readers that begin in a later segment do not
    /// need the mark.
    pub(crate) segment: u64,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) name: Arc<str>,
}

/// The content of the file [`CHANGES`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ledger {
    repaired: u64,
    pub(crate) subscriptions: FlatMap<String, (Anchor, Standing)>,
    /// The most bytes of log that are kept only for a subscription, by its name.
    pub(crate) limits: FlatMap<String, u64>,
    pub(crate) marks: BTreeMap<SeqNo, Mark>,
    pub(crate) epochs: Epochs,
}

impl Ledger {
    /// Reads the file in `dir`. Without a file, the ledger is empty.
    pub(crate) fn read(env: &dyn Env, dir: &Path, keys: &Keys) -> Result<Ledger> {
        let mut ledger = Ledger::default();
        FORMAT.read_encrypted(env, &dir.join(CHANGES), keys, |word, rest| ledger.take_line(word, rest))?;
        Ok(ledger)
    }

    fn take_line(&mut self, word: &str, rest: &str) -> Option<()> {
        match word {
            "repaired" => self.repaired = rest.parse().ok()?,
            "epoch" => self.epochs.read_line(rest)?,
            "limit" => {
                let ([bytes], name) = numbers(rest)?;
                self.limits.insert(name.to_owned(), bytes);
            }
            "ingest" | "drop" => {
                let ([seqno, segment, keyspace], name) = numbers(rest)?;
                let kind = if word == "drop" { Marked::Drop } else { Marked::Ingest };
                let mark = Mark { kind, segment, keyspace: keyspace.try_into().ok()?, name: name.into() };
                self.marks.insert(seqno, mark);
            }
            _ => {
                let all = [Standing::Kept, Standing::Interrupted, Standing::Copied, Standing::Overrun];
                let standing = all.into_iter().find(|standing| standing.word() == word)?;
                let ([since, segment], name) = numbers(rest)?;
                self.subscriptions.insert(name.to_owned(), (Anchor { since, segment }, standing));
            }
        }
        Some(())
    }

    fn lines(&self) -> Vec<String> {
        let subscriptions = self.subscriptions.iter().map(|(name, (Anchor { since, segment }, standing))| {
            format!("{} {since} {segment} {name}", standing.word())
        });
        let marks = self.marks.iter().map(|(seqno, Mark { kind, segment, keyspace, name })| {
            let word = if *kind == Marked::Drop { "drop" } else { "ingest" };
            format!("{word} {seqno} {segment} {keyspace} {name}")
        });
        let limits = self.limits.iter().map(|(name, bytes)| format!("limit {bytes} {name}"));
        [format!("repaired {}", self.repaired)]
            .into_iter()
            .chain(subscriptions)
            .chain(limits)
            .chain(marks)
            .chain(self.epochs.lines())
            .collect()
    }

    /// Whether the store has a file for it.
    pub(crate) fn has_file(&self) -> bool {
        !self.subscriptions.is_empty()
    }

    /// Writes the file into `dir`, if there are subscriptions.
    pub(crate) fn write(&self, env: &dyn Env, dir: &Path, keys: &Keys) -> Result<()> {
        if !self.has_file() {
            return Ok(());
        }
        FORMAT.write(env, dir, CHANGES, FORMAT.encrypted(keys, dir, self.lines())?)
    }

    /// Replaces the file in `dir`. Removes it if there are no subscriptions.
    pub(crate) fn replace(&self, env: &dyn Env, dir: &Path, keys: &Keys) -> Result<()> {
        if self.has_file() {
            return self.write(env, dir, keys);
        }
        fs::remove_if_there(env, &dir.join(CHANGES))?;
        env.sync_dir(dir).map_err(|error| Error::io(dir, "sync", error))
    }

    /// Adapts the ledger to what recovery has found. `last` is the last sequence number of the store.
    pub(crate) fn reconcile(&mut self, state: &StoreState, last: SeqNo) {
        // Remove marks whose change never happened, because a crash came between the mark and its edit of the
        // MANIFEST.
        let has_happened =
            |mark: &Mark| mark.kind != Marked::Drop || !state.keyspaces.contains_key(&mark.keyspace);
        self.marks.retain(|&seqno, mark| seqno <= last && has_happened(mark));
        // A position is saved only after the writes before it are durable. So a position that is ahead of the
        // store means that the store has reverted to an older state.
        let is_ahead = |anchor: Anchor| anchor.since > last + 1 || anchor.segment > state.newest_wal;
        if self.repaired != state.repaired || self.anchors().any(is_ahead) {
            self.lose_changes(Standing::Interrupted);
        }
        self.repaired = state.repaired;
    }

    /// Begins the epoch `id` of a writable opening, whose last write is `last`. Returns whether a
    /// subscription needs it.
    pub(super) fn begin_epoch(&mut self, last: SeqNo, id: u64) -> bool {
        let Some(oldest) = self.anchors().map(|anchor| anchor.since).min() else {
            self.epochs = Epochs::default();
            return false;
        };
        self.epochs.forget_before(oldest);
        let first_write = last + 1;
        self.epochs.begin(first_write + 1, id);
        true
    }

    /// Creates or moves a subscription.
    pub(crate) fn keep(&mut self, name: &str, anchor: Anchor) {
        self.subscriptions.insert(name.to_owned(), (anchor, Standing::Kept));
    }

    /// Marks all intact subscriptions as having lost their changes, for the reason `lost`.
    pub(crate) fn lose_changes(&mut self, lost: Standing) {
        let standings = self.subscriptions.values_mut().map(|(_, standing)| standing);
        standings.filter(|standing| **standing == Standing::Kept).for_each(|standing| *standing = lost);
        self.marks.clear();
        self.epochs = Epochs::default();
    }

    /// The positions of the subscriptions that have not lost their changes.
    pub(crate) fn anchors(&self) -> impl Iterator<Item = Anchor> {
        self.subscriptions
            .values()
            .filter(|(_, standing)| *standing == Standing::Kept)
            .map(|(anchor, _)| *anchor)
    }
}
