//! [`Recovered`]: replays the log into memtables when a store is opened. [`RecoveryReport`] says what was found.

use super::recorded;
use super::settings::Settings;
use crate::batch::{Op, decode_payload, split_time};
use crate::error::{Error, Result};
use crate::event::Events;
use crate::fs::Env;
use crate::fs::filename::FileName;
use crate::keyspaces::{KeyspaceState, Keyspaces, Sealed};
use crate::manifest::{KeyspaceId, KeyspaceRecord, LoadReport, StoreState, VersionSet};
use crate::memtable::{Memtable, entry_bound};
use crate::record::{HEADER_LEN, LogEnd};
use crate::tables::{FormatRegistry, TableCache};
use crate::wal::{self, Follower, LogPlace, TornLog};
use crate::write::commit_state::ENTRY_BYTES;
use crate::write::committer::Committer;
use crate::write::limits::WriteLimits;
use esker_table::SeqNo;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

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
    /// How many tables still had temporary names after a crash. They got their final names, unless the store was opened
    /// read-only.
    pub renamed_tables: usize,
    /// How many files were removed because nothing needs them, for example after a crash.
    pub removed_files: usize,
    /// Identifies the last [`repair`](crate::repair) of the store. 0 if there was none. Each repair gets a larger number
    /// than those before it. A program that must know whether the store is still complete can save the number and compare
    /// it at the next opening. If it is larger, entries may be lost, or deleted entries may be back.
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
    wal::Known { oldest: state.oldest_wal, newest: state.newest_wal, end: state.closed_wal }
}

/// The keyspaces during the replay of the log.
pub(crate) struct Recovered {
    keyspaces: BTreeMap<KeyspaceId, RecoveredKeyspace>,
    /// Ids below this were assigned. Those that are not in `keyspaces` were dropped.
    next_keyspace: KeyspaceId,
    pub(super) last_seqno: SeqNo,
    /// Whether the tables or the memtables may hold operands or entries with an expiry. If so, new log segments get a feature
    /// bit (the *mark*) that 0.1.0 rejects. Tables count too: if the MANIFEST is lost, only the mark keeps 0.1.0
    /// from repairing the store.
    pub(super) needs_mark: bool,
    /// Whether a replayed commit carried its time. More are likely to follow, so the new segment is ready for them.
    pub(super) has_times: bool,
    limits: WriteLimits,
    /// Where the last commit begins. Before the first one, the start of the log.
    last_commit: LogPlace,
    /// The memory of the replayed entries.
    bytes: usize,
    /// Set for a reader, until it has reported that the entries exceed it.
    budget: Option<Budget>,
}

/// The memory budget of a reader.
struct Budget {
    bytes: usize,
    is_strict: bool,
    events: Events,
}

struct RecoveredKeyspace {
    state: Arc<KeyspaceState>,
    flushed_seqno: SeqNo,
    first_segment: Option<u64>,
    /// Whether it has a time to live, and had none before this opening.
    gets_ttl: bool,
}

impl Recovered {
    pub(super) fn new(
        settings: &Settings,
        registry: &FormatRegistry,
        set: &VersionSet,
        tables: &TableCache,
        limits: WriteLimits,
    ) -> Result<Recovered> {
        let state = set.state();
        let defaults = recorded::last_defaults(state.keyspaces.values().map(|keyspace| &keyspace.record));
        let mut keyspaces = BTreeMap::new();
        for (&id, keyspace) in &state.keyspaces {
            keyspace.version.tables().try_for_each(|meta| tables.check_format(meta))?;
            let (record, options) = recorded::reopen(settings, registry, &keyspace.record, &defaults)?;
            if !settings.read_only && record != keyspace.record {
                set.change_record(id, record.clone());
            }
            let KeyspaceRecord { own, inherited, .. } = &keyspace.record;
            let gets_ttl = options.ttl.is_some() && own.ttl.or(inherited.ttl).flatten().is_none();
            let mem = Arc::new(Memtable::new(limits.memtable_capacity(0)));
            let (version, ages) = (keyspace.version.clone(), keyspace.ages.clone());
            let state = Arc::new(KeyspaceState::new(id, record, options, tables.clone(), mem, version, ages));
            state.note_unlogged(keyspace.bypassed_seqno);
            state.least_end.note_recorded(keyspace.least_end);
            let flushed_seqno = keyspace.flushed_seqno;
            keyspaces.insert(id, RecoveredKeyspace { state, flushed_seqno, first_segment: None, gets_ttl });
        }
        let needs_mark = state.keyspaces.values().any(|keyspace| keyspace.record.merge_operator.is_some())
            || state.tables().any(|table| table.half_expired_at.is_some());
        let StoreState { next_keyspace, last_seqno, oldest_wal, .. } = state;
        Ok(Recovered {
            keyspaces,
            next_keyspace,
            last_seqno,
            needs_mark,
            has_times: false,
            limits,
            last_commit: (oldest_wal, 0),
            bytes: 0,
            budget: settings.is_reader.then(|| Budget {
                bytes: settings.memory_budget,
                is_strict: settings.strict_budget,
                events: Events::new(settings.listeners.clone()),
            }),
        })
    }

    pub(super) fn replay(
        &mut self,
        env: &dyn Env,
        dir: &Path,
        settings: &Settings,
        set: &VersionSet,
    ) -> Result<wal::Replay> {
        // Include segments that are newer than the newest in the MANIFEST. They have no records, because a crash interrupted
        // their creation. If one had records, `VersionSet::load` would have failed: the MANIFEST would have lost an edit.
        let known = set.with_state(known_log);
        let segments: Vec<u64> =
            wal::list(env, dir)?.into_iter().filter(|&number| number >= known.oldest).collect();
        wal::replay(env, dir, &segments, settings.recovery, &known, &mut |segment, offset, payload| {
            self.take(dir, (segment, offset), payload)
        })
    }

    /// Continues the replay up to `end`, the end of a record. The MANIFEST must not have changed.
    pub(super) fn replay_more(&mut self, env: &Arc<dyn Env>, dir: &Path, end: LogPlace) -> Result<()> {
        let mut log = Follower::new(env.clone(), dir, self.last_commit.0);
        log.skip_to(self.last_commit.1.max(HEADER_LEN as u64));
        while let Some(record) = log.next(end)? {
            if (log.segment(), record.offset) > self.last_commit {
                self.take(dir, (log.segment(), record.offset), &record.payload)?;
            }
        }
        Ok(())
    }

    fn take(&mut self, dir: &Path, (segment, offset): LogPlace, payload: &[u8]) -> Result<()> {
        self.last_commit = (segment, offset);
        self.apply(segment, payload)
            .map_err(|what| Error::corruption(&FileName::Wal(segment).path(dir), offset, what))?;
        let Some(budget) = self.budget.take_if(|budget| self.bytes > budget.bytes) else { return Ok(()) };
        let what = format!(
            "the writer has more unflushed data than the reader's {} bytes; give the reader the writer's budget",
            budget.bytes
        );
        let error = Error::invalid("memory_budget", what);
        if budget.is_strict {
            return Err(error);
        }
        budget.events.report(&error);
        Ok(())
    }

    /// Lets entries count from now if their keyspace gets a time to live. The MANIFEST and the log may hold ages from an earlier one.
    /// So the new ages must reach the disk together with the option.
    pub(super) fn begin_ages(&self, settings: &Settings, set: &VersionSet) {
        for (&id, keyspace) in self.keyspaces.iter().filter(|(_, keyspace)| keyspace.gets_ttl) {
            let ages = keyspace.state.ttl_buckets.begin_anew(self.last_seqno, settings.env.now_millis());
            if !settings.read_only {
                set.change_ages(id, ages);
            }
        }
    }

    /// The oldest segment with entries that are in no table.
    pub(super) fn first_segment(&self) -> Option<u64> {
        let sealed = |k: &RecoveredKeyspace| k.state.oldest_sealed_segment(0);
        self.keyspaces.values().flat_map(|k| sealed(k).into_iter().chain(k.first_segment)).min()
    }

    /// Inserts one commit into the memtables.
    fn apply(&mut self, segment: u64, payload: &[u8]) -> Result<(), String> {
        let (first, ops) =
            decode_payload(payload).ok_or("a record's checksum is right, but it is no batch")?;
        let last = first + u64::from(ops.count()).saturating_sub(1);
        let (millis, _) = split_time(payload);
        for (op, seqno) in ops.iter().zip(first..) {
            if op.keyspace >= self.next_keyspace {
                return Err(format!("a record names keyspace {}, which never existed", op.keyspace));
            }
            let Some(keyspace) = self.keyspaces.get_mut(&op.keyspace) else { continue };
            if seqno <= keyspace.flushed_seqno {
                keyspace.state.least_end.note_key(op.key);
                continue;
            }
            self.needs_mark |= op.needs_mark();
            if let Some(millis) = millis
                && keyspace.state.ttl_buckets.has_ttl()
            {
                keyspace.state.ttl_buckets.note_write(seqno, false, || millis);
                (self.needs_mark, self.has_times) = (true, true);
            }
            keyspace.insert(segment, &op, seqno, &self.limits);
            self.bytes += op.key.len() + op.value.len() + ENTRY_BYTES;
        }
        self.last_seqno = self.last_seqno.max(last);
        Ok(())
    }

    /// Registers the keyspaces with the committer and with the store.
    pub(super) fn hand_over(&self, committer: &Committer, keyspaces: &Keyspaces) {
        if self.needs_mark {
            committer.keep_mark(self.has_times);
        }
        for keyspace in self.keyspaces.values() {
            for sealed in keyspace.state.sealed() {
                committer.backpressure.add_sealed_bytes(sealed.bytes);
            }
            if keyspace.state.read_state().is_timed() {
                keyspace.state.note_expiring();
            }
            committer.add_keyspace(keyspace.state.clone(), keyspace.first_segment);
            keyspaces.insert(keyspace.state.clone());
        }
    }
}

impl RecoveredKeyspace {
    fn insert(&mut self, segment: u64, op: &Op<'_>, seqno: SeqNo, limits: &WriteLimits) {
        let bound = entry_bound(op.key.len(), op.value.len());
        let mut mem = self.state.memtable();
        if mem.bytes_used() >= limits.memtable_bytes || !mem.try_reserve(bound) {
            let fresh = Arc::new(Memtable::new(limits.memtable_capacity(0).max(bound * 2)));
            let sealed = Sealed {
                bytes: mem.bytes_used(),
                seqno: mem.max_seqno(),
                mem,
                lsn: 0,
                first_segment: self.first_segment.take(),
                last_unlogged: None,
            };
            self.state.seal(sealed, fresh.clone());
            // A new memtable of this capacity always has enough space.
            let _ = fresh.try_reserve(bound);
            mem = fresh;
        }
        self.first_segment.get_or_insert(segment);
        mem.insert(op.key, op.trailer(seqno), op.value);
        mem.release(bound);
    }
}
