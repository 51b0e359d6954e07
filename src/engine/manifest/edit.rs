//! [`VersionEdit`]: the difference between two states of the store, stored as one record of the MANIFEST.
//!
//! `FORMAT.md` specifies its bytes; see [the module](super). [`super::encoding`] encodes and decodes them.

use super::ages::{AgeSample, Ages};
use super::file_meta::FileMeta;
use crate::options::{Choices, Chosen, CompactionStrategy};
use esker_table::SeqNo;
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

/// The number of a keyspace. It is never used again after the keyspace is dropped.
pub(crate) type KeyspaceId = u32;

/// What the MANIFEST records about a keyspace. Written when the keyspace is created and when its options
/// change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyspaceRecord {
    pub(crate) name: String,
    /// Whether writes go to the log.
    pub(crate) log: bool,
    /// The names of the compaction filter, the fold and the collector, if the keyspace has them.
    pub(crate) filter: Option<String>,
    pub(crate) fold: Option<String>,
    pub(crate) collector: Option<String>,
    /// The name of the merge operator, if the keyspace has one.
    pub(crate) merge_operator: Option<String>,
    /// The label of the keyspace; see [`KeyspaceOptions::kind`](crate::KeyspaceOptions::kind). Empty if it
    /// has none.
    pub(crate) kind: String,
    /// The options that were set for this keyspace.
    pub(crate) own: Chosen,
    /// The options that the keyspace took from the store-wide defaults, `Builder::keyspace_defaults`. The
    /// defaults apply to keyspaces that get no options of their own when the store is opened.
    pub(crate) inherited: Chosen,
    /// Values that a builder gave the keyspace by name, and that the same program then replaced in `own`.
    pub(crate) overruled: Chosen,
    /// Whether the format is `dict` unless one was chosen. Older keyspaces keep `block`.
    pub(crate) prefers_dict: bool,
    /// Whether `overruled` is complete although `prefers_dict` is not set. Release 0.1.1 knew neither.
    pub(crate) notes_overruled: bool,
    /// Whether the ages are those of a time to live that a repair could not confirm. If the next opening
    /// gives one, they do not begin anew.
    pub(crate) keeps_ages: bool,
}

/// Whether `limit` keeps less than `other`. `None` is no limit.
fn keeps_less<T: Ord>(limit: Option<T>, other: Option<T>) -> bool {
    limit.is_some_and(|limit| other.is_none_or(|other| limit < other))
}

impl KeyspaceRecord {
    /// Whether its time to live or its FIFO limit can remove entries that `other` keeps.
    pub(crate) fn keeps_less_than(&self, other: &KeyspaceRecord) -> bool {
        keeps_less(self.ttl(), other.ttl()) || keeps_less(self.fifo_limit(), other.fifo_limit())
    }

    /// Those of the `limits` that keep less than what was chosen for this keyspace.
    pub(crate) fn narrower_among(&self, limits: &Chosen) -> Chosen {
        let given = KeyspaceRecord { own: limits.limits(), ..KeyspaceRecord::default() };
        let is_shorter = self.own.ttl.is_some() && keeps_less(given.ttl(), self.ttl());
        let is_smaller = self.own.compaction.is_some() && keeps_less(given.fifo_limit(), self.fifo_limit());
        Chosen::from(Choices {
            ttl: given.own.ttl.filter(|_| is_shorter),
            compaction: given.own.compaction.filter(|_| is_smaller),
            ..Choices::NONE
        })
    }

    /// Its own options, the inherited ones, and the overruled ones.
    pub(crate) fn choices(&self) -> [&Chosen; 3] {
        [&self.own, &self.inherited, &self.overruled]
    }

    /// Takes the time to live and the compaction strategy from each of the choices of `other`.
    pub(crate) fn take_limits(&mut self, other: &KeyspaceRecord) {
        let choices = [&mut self.own, &mut self.inherited, &mut self.overruled];
        for (chosen, other) in choices.into_iter().zip(other.choices()) {
            (chosen.ttl, chosen.compaction) = (other.ttl, other.compaction);
        }
    }

    pub(crate) fn ttl(&self) -> Option<Duration> {
        self.own.ttl.or(self.inherited.ttl).flatten()
    }

    pub(crate) fn fifo_limit(&self) -> Option<u64> {
        match self.own.compaction.or(self.inherited.compaction) {
            Some(CompactionStrategy::Fifo { max_bytes }) => Some(max_bytes),
            _ => None,
        }
    }
}

/// A table that the edit adds, with its level and run. A value table is in no level, and both numbers are 0.
#[derive(Clone, Debug)]
pub(crate) struct AddedFile {
    pub(crate) level: usize,
    /// The sorted run, see [`super::SortedRun::id`].
    pub(crate) run: u64,
    pub(crate) meta: Arc<FileMeta>,
}

impl AddedFile {
    pub(crate) fn value_table(meta: Arc<FileMeta>) -> AddedFile {
        AddedFile { level: 0, run: 0, meta }
    }
}

/// Where the log has ended at a clean close, or in a copy. It is durable up to there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClosedWal {
    pub(crate) segment: u64,
    pub(crate) len: u64,
    /// Whether an opening may go on in the segment. Otherwise any later bytes of it are no part of the log.
    pub(crate) may_grow: bool,
}

/// The changes to one keyspace.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyspaceEdit {
    pub(crate) id: KeyspaceId,
    /// Creates the keyspace, or replaces its record.
    pub(crate) record: Option<KeyspaceRecord>,
    /// Drops the keyspace and all its tables.
    pub(crate) dropped: bool,
    /// All entries up to this sequence number are in tables. Recovery skips them when it replays the log.
    pub(crate) flushed_seqno: Option<SeqNo>,
    /// The edit makes a change durable that has no record in the log. This is its sequence number, at most
    /// `flushed_seqno`.
    pub(crate) bypassed_seqno: Option<SeqNo>,
    /// This many 0xff bytes lie after every key that the log has had for the keyspace. Left out if one is
    /// enough.
    pub(crate) min_end: Option<u64>,
    /// Pairs of level and file number. A file that is removed and added in the same edit moves.
    pub(crate) removed: Vec<(usize, u64)>,
    pub(crate) added: Vec<AddedFile>,
    /// The keyspace's new age samples, which replace the old ones. Empty means no change.
    pub(crate) ages: Ages,
}

/// One atomic change of the store's state.
#[derive(Clone, Debug, Default)]
pub(crate) struct VersionEdit {
    /// All file numbers below this are used.
    pub(crate) next_file: Option<u64>,
    /// No entry in a table has a higher sequence number.
    pub(crate) last_seqno: Option<SeqNo>,
    /// Log segments before this one are not needed.
    pub(crate) oldest_wal: Option<u64>,
    /// The newest log segment that is known to exist. Newer ones hold no records.
    pub(crate) newest_wal: Option<u64>,
    pub(crate) closed_wal: Option<ClosedWal>,
    /// The number of the last repair; see [`super::StoreState::repaired`].
    pub(crate) repaired: Option<u64>,
    /// See [`StoreState::lifetimes_changed_after`](super::StoreState::lifetimes_changed_after).
    pub(crate) lifetimes_changed_after: Option<SeqNo>,
    /// All keyspace ids below this are used.
    pub(crate) next_keyspace: Option<KeyspaceId>,
    /// Tables that are in no version but may still be on disk. Recovery would otherwise take such a file as
    /// proof that the MANIFEST has lost an edit. Only set in edits that describe a whole state: snapshots and
    /// repairs.
    pub(crate) obsolete: Vec<u64>,
    pub(crate) keyspaces: Vec<KeyspaceEdit>,
}

impl VersionEdit {
    /// An edit that changes only one keyspace.
    pub(crate) fn of(keyspace: KeyspaceEdit) -> VersionEdit {
        VersionEdit { keyspaces: vec![keyspace], ..VersionEdit::default() }
    }

    /// The tables that the edit adds or moves, in all keyspaces.
    pub(crate) fn added(&self) -> impl Iterator<Item = &AddedFile> {
        self.keyspaces.iter().flat_map(|keyspace| &keyspace.added)
    }

    /// Describes the edit in human-readable form. Calls `line` once for each change.
    pub(crate) fn describe(&self, line: &mut dyn FnMut(String)) {
        let numbers = [
            ("next file", self.next_file),
            ("last sequence number", self.last_seqno),
            ("oldest WAL", self.oldest_wal),
            ("newest WAL", self.newest_wal),
            ("next keyspace", self.next_keyspace.map(u64::from)),
            ("repaired", self.repaired),
            ("lifetimes changed after", self.lifetimes_changed_after),
        ];
        let said: Vec<String> =
            numbers.iter().filter_map(|(name, n)| n.map(|n| format!("{name} {n}"))).collect();
        if !said.is_empty() {
            line(said.join(", "));
        }
        if let Some(ClosedWal { segment: number, len, .. }) = self.closed_wal {
            line(format!("WAL {number} closed with {len} bytes"));
        }
        if !self.obsolete.is_empty() {
            let numbers: Vec<String> = self.obsolete.iter().map(u64::to_string).collect();
            line(format!("obsolete tables {}", numbers.join(" ")));
        }
        for keyspace in &self.keyspaces {
            keyspace.describe(line);
        }
    }
}

impl KeyspaceEdit {
    fn describe(&self, line: &mut dyn FnMut(String)) {
        let id = self.id;
        if let Some(record) = &self.record {
            let mut text = format!("keyspace {id}: record name {:?}", record.name);
            if !record.log {
                text.push_str(", no log");
            }
            let hooks = [
                ("filter", &record.filter),
                ("fold", &record.fold),
                ("collector", &record.collector),
                ("merge operator", &record.merge_operator),
            ];
            for (what, name) in hooks {
                if let Some(name) = name {
                    // Writing to a string cannot fail.
                    let _ = write!(text, ", {what} {name:?}");
                }
            }
            if !record.kind.is_empty() {
                let _ = write!(text, ", kind {:?}", record.kind);
            }
            for (what, options) in [("options", &record.own), ("options by default", &record.inherited)] {
                if !options.is_empty() {
                    let _ = write!(text, ", {what}: {options}");
                }
            }
            line(text);
        }
        if self.dropped {
            line(format!("keyspace {id}: dropped"));
        }
        if let Some(seqno) = self.flushed_seqno {
            line(format!("keyspace {id}: flushed up to sequence number {seqno}"));
        }
        if let Some(seqno) = self.bypassed_seqno {
            line(format!("keyspace {id}: log bypassed at sequence number {seqno}"));
        }
        if let Some(len) = self.min_end {
            line(format!("keyspace {id}: all keys so far are below {len} bytes of 0xff"));
        }
        if !self.ages.is_empty() {
            let said = |s: &AgeSample| format!("{} by {}", s.seqno, s.millis);
            let samples: Vec<String> = self.ages.samples().iter().map(said).collect();
            line(format!("keyspace {id}: written up to sequence number {}", samples.join(", ")));
        }
        for (level, number) in &self.removed {
            line(format!("keyspace {id}: - table {number} from level {level}"));
        }
        for added in &self.added {
            line(format!("keyspace {id}: + {added}"));
        }
    }
}

impl std::fmt::Display for AddedFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let m = &self.meta;
        let to = if m.largest_exclusive { ".." } else { "..=" };
        if m.is_value_table() {
            write!(f, "value table {}", m.number)
        } else {
            write!(f, "table {} at level {} run {}", m.number, self.level, self.run)
        }?;
        write!(
            f,
            ": format {}, {} bytes, {} entries, keys \"{}\"{to}\"{}\", seqnos {}..={}",
            m.format,
            m.size,
            m.entries,
            m.smallest.escape_ascii(),
            m.largest.escape_ascii(),
            m.min_seqno,
            m.max_seqno,
        )?;
        for (what, n) in [("deletes", m.deletes), ("range tombstones", m.range_tombstones)] {
            if n > 0 {
                write!(f, ", {n} {what}")?;
            }
        }
        if let Some(millis) = m.half_expired_at.filter(|&millis| millis < u64::MAX) {
            write!(f, ", half expired at {millis}")?;
        }
        for (table, bytes) in m.pointers.shares() {
            write!(f, ", {bytes} bytes in value table {table}")?;
        }
        if let Some(bundled) = &m.bundled {
            write!(f, ", at {} in bundle {}", bundled.offset, bundled.bundle.number)?;
        }
        if let Some(seqno) = m.seqno_override {
            write!(f, ", every entry counts as {seqno}")?;
        }
        for (what, yes) in [("clipped", m.clipped), ("foreign", !m.own)] {
            if yes {
                write!(f, ", {what}")?;
            }
        }
        Ok(())
    }
}
