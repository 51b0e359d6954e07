//! [`Recovered`]: replays the log into memtables when a store is opened, and further when a reader catches
//! up. [`RecoveryReport`] says what was found.

use super::recorded;
use super::settings::Settings;
use crate::batch::{decode_payload, split_time};
use crate::error::{Error, Result};
use crate::event::Events;
use crate::fs::Env;
use crate::fs::filename::FileName;
use crate::keyspaces::{KeyspaceState, Keyspaces, Sealed, Stock};
use crate::manifest::{Ages, KeyspaceId, LoadReport, RecordedKeyspace, StoreState, VersionSet};
use crate::memtable::{Memtable, Size};
use crate::metrics;
use crate::record::LogEnd;
use crate::sorted::FlatMap;
use crate::tables::FormatRegistry;
use crate::wal::{self, TornLog};
use crate::write::committer::Committer;
use crate::write::limits::WriteLimits;
use esker_table::{SeqNo, Trailer};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// What was found and done when the store was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecoveryReport {
    /// Whether the store was created.
    pub created: bool,
    /// Torn tails that were dropped, of the write-ahead log and of the MANIFEST.
    pub torn: Vec<TornLog>,
    /// How many records of the write-ahead log were replayed.
    pub replayed_records: u64,
    /// The size of their payloads in bytes.
    pub replayed_bytes: u64,
    /// How many tables still had temporary names after a crash. They got their final names, unless the store
    /// was opened read-only.
    pub renamed_tables: usize,
    /// How many files were removed because nothing needs them, for example after a crash.
    pub removed_files: usize,
    /// Identifies the last [`repair`](crate::tools::repair) of the store. 0 if there was none. Each repair
    /// gets a larger number than those before it. A program that must know whether the store is still
    /// complete can save the number and compare it at the next opening. If it is larger, entries may be lost,
    /// or deleted entries may be back.
    pub repaired: u64,
}

pub(super) fn recovery_report(loaded: Option<&LoadReport>, replay: &wal::Replay) -> RecoveryReport {
    let mut report = RecoveryReport {
        created: loaded.is_none(),
        torn: replay.torn.clone(),
        replayed_records: replay.records,
        replayed_bytes: replay.bytes,
        renamed_tables: loaded.map_or(0, |loaded| loaded.rolled_forward.len()),
        ..RecoveryReport::default()
    };
    if let Some(loaded) = loaded
        && let LogEnd::Torn { offset, bytes, records } = loaded.end
    {
        report.torn.push(TornLog { path: loaded.manifest.clone(), offset, bytes, records });
    }
    report
}

/// What the MANIFEST says about the log.
pub(crate) fn known_log(state: &StoreState) -> wal::Known {
    wal::Known {
        oldest: state.oldest_wal,
        newest: state.newest_wal,
        end: state.closed_wal.map(|closed| (closed.segment, closed.len)),
        may_grow: state.closed_wal.is_some_and(|closed| closed.may_grow),
    }
}

/// The keyspaces during the replay of the log.
pub(crate) struct Recovered {
    keyspaces: FlatMap<KeyspaceId, RecoveredKeyspace>,
    /// Ids below this were assigned. Those that are not in `keyspaces` were dropped.
    next_keyspace: KeyspaceId,
    pub(super) last_seqno: SeqNo,
    /// Whether this opening changes the record or the ages of any keyspace.
    pub(super) has_new_records: bool,
    /// Whether this opening narrows the time to live or the FIFO limit of any keyspace.
    pub(super) has_new_lifetimes: bool,
    limits: WriteLimits,
    /// How far the log is replayed.
    progress: wal::Progress,
    /// The memory of the entries in the memtables.
    bytes: usize,
    /// Set for a reader.
    budget: Option<Budget>,
}

/// The memory budget of a reader.
struct Budget {
    bytes: usize,
    is_strict: bool,
    /// Whether the last commit has left the entries above it.
    is_exceeded: bool,
    events: Events,
}

struct RecoveredKeyspace {
    state: Arc<KeyspaceState>,
    flushed_seqno: SeqNo,
    /// The recorded ages that the state knows.
    ages: Ages,
    first_segment: Option<u64>,
    /// Its part of [`Recovered::bytes`].
    bytes: usize,
    /// Whether it has a time to live, had none before this opening, and its ages have not begun yet.
    gets_ttl: bool,
}

impl Recovered {
    /// No keyspaces, and nothing replayed.
    pub(super) fn new(dir: &Path, settings: &Settings) -> Recovered {
        Recovered {
            keyspaces: FlatMap::new(),
            next_keyspace: 0,
            last_seqno: 0,
            has_new_records: false,
            has_new_lifetimes: false,
            limits: settings.limits(),
            progress: wal::Progress::default(),
            bytes: 0,
            budget: settings.is_reader.then(|| Budget {
                bytes: settings.memory_budget,
                is_strict: settings.strict_budget,
                is_exceeded: false,
                events: Events::new(dir, settings.listeners.clone()),
            }),
        }
    }

    /// Takes the keyspaces of `set`. Those that were taken before must have the same records. They keep their
    /// options, and the entries that are in no table yet. One that was not flushed keeps its whole state, and
    /// the caller must install its version.
    pub(super) fn take_keyspaces(
        &mut self,
        dir: &Path,
        settings: &Settings,
        registry: &FormatRegistry,
        set: &VersionSet,
        stock: &Arc<Stock>,
    ) -> Result<()> {
        let state = set.state();
        // Compactions need every format. A reader fails only where it meets such a table.
        if !settings.read_only {
            state.tables().try_for_each(|meta| stock.tables.check_format(meta))?;
        }
        let defaults = recorded::last_defaults(state.keyspaces.values().map(|keyspace| &keyspace.record));
        self.keyspaces.retain(|id, _| state.keyspaces.contains_key(id));
        for (&id, keyspace) in &state.keyspaces {
            if let Some(known) = self.keyspaces.get_mut(&id) {
                known
                    .follow(keyspace, state.oldest_wal, &self.limits)
                    .map_err(|error| Error::io(dir, "make a memtable for", error))?;
                continue;
            }
            let (record, options) = recorded::reopen(settings, registry, &keyspace.record, &defaults)?;
            if !settings.read_only && record != keyspace.record {
                set.change_record(id, record.clone());
                self.has_new_records = true;
                self.has_new_lifetimes |= record.keeps_less_than(&keyspace.record);
            }
            let gets_ttl =
                options.ttl.is_some() && keyspace.record.ttl().is_none() && !keyspace.record.keeps_ages;
            let (version, ages) = (keyspace.version.clone(), keyspace.ages.clone());
            let state = KeyspaceState::new(id, record, options, stock.clone(), version, ages);
            self.keyspaces
                .insert(id, RecoveredKeyspace { gets_ttl, ..RecoveredKeyspace::new(state, keyspace) });
        }
        self.bytes = self.keyspaces.values().map(|keyspace| keyspace.bytes).sum();
        (self.next_keyspace, self.last_seqno) = (state.next_keyspace, self.last_seqno.max(state.last_seqno));
        Ok(())
    }

    /// Counts the lost tables as unreadable, before any compaction can pick them.
    pub(super) fn note_lost_tables(&self, loaded: &LoadReport) {
        for lost in &loaded.lost_tables {
            self.keyspaces[&lost.keyspace].state.unreadable.add(lost.number, &lost.error);
        }
    }

    /// Replays the records that no earlier call has replayed.
    pub(super) fn replay(
        &mut self,
        env: &dyn Env,
        dir: &Path,
        settings: &Settings,
        set: &VersionSet,
    ) -> Result<wal::Replay> {
        // Include segments that are newer than the newest in the MANIFEST. They have no records, because a
        // crash interrupted their creation. If one had records, `VersionSet::load` would have failed: the
        // MANIFEST would have lost an edit.
        let known = set.with_state(known_log);
        let segments: Vec<u64> =
            wal::list(env, dir)?.into_iter().filter(|&number| number >= known.oldest).collect();
        let earlier = std::mem::take(&mut self.progress);
        let mut take = |segment, offset, payload: &[u8]| {
            self.apply(dir, (segment, offset), payload)?;
            self.budget.as_mut().map_or(Ok(()), |budget| budget.check(self.bytes))
        };
        let replay = wal::replay_after(
            wal::LogFiles { env, dir, keys: &set.keys },
            &segments,
            settings.recovery,
            &known,
            &earlier,
            &mut take,
        )?;
        self.progress = replay.progress.clone();
        Ok(replay)
    }

    /// Lets entries count from now if their keyspace gets a time to live. The MANIFEST and the log may hold
    /// ages from an earlier one. So the new ages must reach the disk together with the option.
    pub(super) fn begin_ages(&mut self, settings: &Settings, set: &VersionSet) {
        for (&id, keyspace) in self.keyspaces.iter_mut().filter(|(_, keyspace)| keyspace.gets_ttl) {
            let ages = keyspace.state.ttl_buckets.begin_anew(self.last_seqno, settings.env.now_millis());
            keyspace.gets_ttl = false;
            if !settings.read_only {
                set.change_ages(id, ages);
                self.has_new_records = true;
            }
        }
    }

    /// Whether this very state is one of the keyspaces.
    pub(super) fn has(&self, state: &Arc<KeyspaceState>) -> bool {
        self.keyspaces.get(&state.id).is_some_and(|keyspace| Arc::ptr_eq(&keyspace.state, state))
    }

    /// The oldest segment with entries that are in no table.
    pub(super) fn first_segment(&self) -> Option<u64> {
        let sealed = |k: &RecoveredKeyspace| k.state.sealed().into_iter().filter_map(|one| one.first_segment);
        self.keyspaces.values().flat_map(|k| sealed(k).chain(k.first_segment)).min()
    }

    /// Inserts one commit into the memtables.
    fn apply(&mut self, dir: &Path, (segment, offset): wal::LogPlace, payload: &[u8]) -> Result<()> {
        let path = || FileName::Wal(segment).path(dir);
        let damaged = |what: &str| Error::corruption(&path(), offset, what);
        let (first, ops) = decode_payload(payload)
            .ok_or_else(|| damaged("a record's checksum is right, but it is no batch"))?;
        let last = first + u64::from(ops.count()).saturating_sub(1);
        let (millis, _) = split_time(payload);
        for (op, seqno) in ops.iter().zip(first..) {
            if op.keyspace >= self.next_keyspace {
                return Err(damaged(&format!(
                    "a record names keyspace {}, which never existed",
                    op.keyspace
                )));
            }
            let Some(keyspace) = self.keyspaces.get_mut(&op.keyspace) else { continue };
            if seqno <= keyspace.flushed_seqno {
                keyspace.state.min_end.note_key(op.key);
                continue;
            }
            if let Some(millis) = millis
                && keyspace.state.ttl_buckets.has_ttl()
            {
                keyspace.state.ttl_buckets.note_write(seqno, false, || millis);
            }
            let inserted = keyspace.insert(segment, op.key, op.trailer(seqno), op.value, &self.limits);
            self.bytes += inserted.map_err(|error| Error::io(&path(), "make a memtable for", error))?;
        }
        self.last_seqno = self.last_seqno.max(last);
        Ok(())
    }

    /// Registers the keyspaces with the committer and with the store.
    pub(super) fn hand_over(&self, committer: &Committer, keyspaces: &Keyspaces) {
        for keyspace in self.keyspaces.values() {
            if keyspace.state.read_state().is_timed() {
                keyspace.state.note_expiring();
            }
            committer.add_keyspace(keyspace.state.clone(), keyspace.first_segment);
            keyspaces.insert(keyspace.state.clone());
        }
    }
}

impl Budget {
    /// Refuses entries of so many `bytes` if they exceed it, or reports that they have begun to.
    fn check(&mut self, bytes: usize) -> Result<()> {
        let was_exceeded = std::mem::replace(&mut self.is_exceeded, bytes > self.bytes);
        if was_exceeded || !self.is_exceeded {
            return Ok(());
        }
        let what = format!(
            "the writer has more unflushed data than the reader's {} bytes; give the reader the writer's budget",
            self.bytes
        );
        let error = Error::invalid("memory_budget", what);
        if self.is_strict {
            return Err(error);
        }
        self.events.report(&error);
        Ok(())
    }
}

impl RecoveredKeyspace {
    fn new(state: KeyspaceState, recorded: &RecordedKeyspace) -> RecoveredKeyspace {
        state.note_unlogged(recorded.bypassed_seqno);
        state.min_end.note_recorded(recorded.min_end);
        RecoveredKeyspace {
            state: Arc::new(state),
            flushed_seqno: recorded.flushed_seqno,
            ages: recorded.ages.clone(),
            first_segment: None,
            bytes: 0,
            gets_ttl: false,
        }
    }

    /// Takes what the writer has `recorded` since. After a flush, the entries that are in no table move to a
    /// new state, because older reads still use the memtables. Their records are in `oldest_segment` or
    /// later.
    fn follow(
        &mut self,
        recorded: &RecordedKeyspace,
        oldest_segment: u64,
        limits: &WriteLimits,
    ) -> io::Result<()> {
        if recorded.ages != self.ages {
            self.state.ttl_buckets.take_recorded(&recorded.ages);
            self.ages = recorded.ages.clone();
        }
        if recorded.flushed_seqno == self.flushed_seqno {
            return Ok(());
        }
        let mut next = RecoveredKeyspace::new(self.state.successor(recorded.version.clone()), recorded);
        let sealed = self.state.sealed().into_iter().map(|sealed| sealed.mem);
        for memtable in sealed.chain([self.state.memtable()]) {
            memtable.replay_after(recorded.flushed_seqno, |(key, trailer, value)| {
                next.insert(oldest_segment, key, trailer, value, limits).map(drop)
            })?;
        }
        *self = next;
        Ok(())
    }

    /// Returns the memory that the entry takes.
    fn insert(
        &mut self,
        segment: u64,
        key: &[u8],
        trailer: Trailer,
        value: &[u8],
        limits: &WriteLimits,
    ) -> io::Result<usize> {
        metrics::step();
        let size = Size::of((key, trailer, value));
        let mut mem = self.state.memtable();
        if !mem.has_room_for(size) && mem.grows_for(size.bytes) {
            mem = Arc::new(mem.grown(size.bytes, |bytes| limits.memtable_capacity(bytes))?);
            self.state.replace_memtable(None, mem.clone());
        } else if mem.size() >= limits.memtable_bytes || !mem.has_room_for(size) {
            let fresh = Arc::new(Memtable::try_new(limits.memtable_capacity(size.bytes))?);
            let sealed = Sealed {
                seqno: mem.max_seqno(),
                mem,
                lsn: 0,
                at: Duration::ZERO,
                first_segment: self.first_segment.take(),
                last_unlogged: None,
            };
            self.state.replace_memtable(Some(sealed), fresh.clone());
            mem = fresh;
        }
        self.first_segment.get_or_insert(segment);
        mem.insert(key, trailer, value);
        self.bytes += size.bytes;
        Ok(size.bytes)
    }
}
