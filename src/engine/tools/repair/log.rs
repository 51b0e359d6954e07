//! The write-ahead log of a store under repair: finds its damage and its keyspaces, and copies the intact
//! records of damaged segments.

use super::knowledge::newer;
use super::report::DamagedLog;
use crate::batch::{Op, Ops, decode_payload};
use crate::fs::filename::FileName;
use crate::manifest::{FileMeta, KeyspaceId};
use crate::options::Recovery;
use crate::options::TableIo;
use crate::record::{Damage, Framing, LogKind, Salvage, segment_features};
use crate::salvage::Entry;
use crate::tools::table_writer::Output;
use crate::{Error, Result, wal};
use esker_table::{RangeTombstone, SeqNo, Slice};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::PathBuf;

/// How many bytes are collected before they are appended to a copy.
const COPY_BYTES: usize = 1 << 20;

/// Receives a commit: the number of its segment, its payload, its first sequence number and its operations.
type EachCommit<'a> = dyn FnMut(u64, &[u8], SeqNo, Ops<'_>) -> Result<()> + 'a;

/// The segments of a store under repair.
pub(super) struct OldLog<'a> {
    files: wal::LogFiles<'a>,
    /// Ascending.
    pub(super) segments: Vec<u64>,
    /// Whether recovery could read the segments as they are.
    pub(super) is_sound: bool,
    pub(super) damage: Vec<DamagedLog>,
    /// A segment that is missing although others need it.
    pub(super) missing: Option<PathBuf>,
    /// Segments whose creation was interrupted.
    pub(super) unborn: Vec<u64>,
    /// The last segment that holds an intact commit; 0 if none does.
    pub(super) last_used: u64,
    /// Keyspaces that operations name.
    pub(super) keyspaces: BTreeSet<KeyspaceId>,
}

impl<'a> OldLog<'a> {
    /// Reads all segments. `known` is what a trusted MANIFEST says about them.
    ///
    /// # Errors
    /// `Unsupported` if a segment is from a newer version. `Io`.
    pub(super) fn read(files: wal::LogFiles<'a>, segments: Vec<u64>, known: &wal::Known) -> Result<Self> {
        let (dir, mut decodable) = (files.dir, true);
        let mode = Recovery::TolerateTornTail;
        let replayed = wal::replay(files, &segments, mode, known, &mut |_, _, bytes| {
            decodable &= decode_payload(bytes).is_some();
            Ok(())
        });
        let (mut missing, mut unborn, mut refused) = (None, Vec::new(), None);
        let is_sound = match replayed {
            Ok(wal::Replay { read_only: Some(number), .. }) => {
                return Err(newer(&FileName::Wal(number).path(dir)));
            }
            Ok(replay) => {
                unborn = replay.unborn;
                decodable
            }
            Err(Error::MissingFile { path, .. }) => {
                missing = Some(path);
                false
            }
            Err(Error::Corruption { path, offset, .. }) => {
                let end = known.end.filter(|&(number, _)| FileName::Wal(number).path(dir) == path);
                let bytes = end.map_or(0, |(_, end)| end.saturating_sub(offset));
                refused = Some(DamagedLog { path, offset, bytes });
                false
            }
            Err(error) => return Err(error),
        };
        let mut log = OldLog {
            files,
            segments,
            is_sound,
            damage: Vec::new(),
            missing,
            unborn,
            last_used: 0,
            keyspaces: BTreeSet::new(),
        };
        let mut keyspaces = BTreeSet::new();
        let mut last_used = 0;
        let damage = log.each_commit(&mut |number, _, _, ops| {
            last_used = number;
            keyspaces.extend(ops.iter().map(|op| op.keyspace));
            Ok(())
        })?;
        (log.keyspaces, log.last_used) = (keyspaces, last_used);
        // If recovery accepts the log, any damage is a torn tail. It holds nothing that was acknowledged as
        // synced.
        if !is_sound {
            log.damage = damage;
            // Add the damage that only the replay found. Salvaging cannot detect records that were truncated
            // without a trace.
            log.damage.extend(refused.filter(|r| log.damage.iter().all(|part| part.path != r.path)));
        }
        Ok(log)
    }

    /// Calls `each` once for every intact commit, in the order of sequence numbers. Returns the damaged parts
    /// between them.
    fn each_commit(&self, each: &mut EachCommit<'_>) -> Result<Vec<DamagedLog>> {
        let wal::LogFiles { env, dir, keys } = self.files;
        let mut damage = Vec::new();
        let mut next_seqno = 0;
        for &number in &self.segments {
            let path = FileName::Wal(number).path(dir);
            let note =
                |part: &Damage| DamagedLog { path: path.clone(), offset: part.offset, bytes: part.bytes };
            let source = env.open(&path).map_err(|e| Error::io(&path, "open", e))?;
            let mut salvage = match Salvage::open(source, &path, LogKind::Wal, number, keys) {
                Ok(salvage) => salvage,
                Err(error) if error.is_corruption() => {
                    let bytes = env.file_len(&path).map_err(|e| Error::io(&path, "look at", e))?;
                    damage.push(note(&Damage { offset: 0, bytes }));
                    continue;
                }
                Err(error) => return Err(error),
            };
            while let Some(record) = salvage.next()? {
                if !record.is_commit() {
                    continue;
                }
                match decode_payload(&record.payload) {
                    // An interrupted repair may have left a copy of a segment that was read already.
                    Some((first, _)) if first < next_seqno => {}
                    Some((first, ops)) => {
                        next_seqno = first + u64::from(ops.count());
                        each(number, &record.payload, first, ops)?;
                    }
                    None => damage
                        .push(note(&Damage { offset: record.offset, bytes: record.payload.len() as u64 })),
                }
            }
            damage.extend(salvage.damage().iter().map(note));
        }
        Ok(damage)
    }

    /// Calls `each` for the logged operations of `keyspace` with sequence numbers in `seqnos`, except range
    /// deletes. Their keys must be within the bounds of `table`. Damaged tables may have lost them.
    pub(super) fn each_entry(
        &self,
        keyspace: KeyspaceId,
        seqnos: RangeInclusive<SeqNo>,
        table: Option<&FileMeta>,
        mut each: impl FnMut(Entry) -> Result<()>,
    ) -> Result<()> {
        self.each_op(keyspace, seqnos, |op, seqno| {
            if op.range_end().is_some() || table.is_some_and(|table| !table.contains(op.key)) {
                return Ok(());
            }
            each(Entry {
                key: op.key.to_vec(),
                trailer: op.trailer(seqno),
                value: Slice::copy_from(op.value),
            })
        })
    }

    /// Returns the logged range deletes of `keyspace` with sequence numbers in `seqnos`.
    pub(super) fn tombstones(
        &self,
        keyspace: KeyspaceId,
        seqnos: RangeInclusive<SeqNo>,
    ) -> Result<Vec<RangeTombstone>> {
        let mut tombstones = Vec::new();
        self.each_op(keyspace, seqnos, |op, seqno| {
            if let Some(end) = op.range_end() {
                tombstones.push(RangeTombstone { start: op.key.to_vec(), end: end.to_vec(), seqno });
            }
            Ok(())
        })?;
        Ok(tombstones)
    }

    fn each_op(
        &self,
        keyspace: KeyspaceId,
        seqnos: RangeInclusive<SeqNo>,
        mut each: impl FnMut(Op<'_>, SeqNo) -> Result<()>,
    ) -> Result<()> {
        self.each_commit(&mut |_, _, first, ops| {
            let numbered = ops.iter().zip(first..);
            let mut wanted = numbered.filter(|(op, seqno)| op.keyspace == keyspace && seqnos.contains(seqno));
            wanted.try_for_each(|(op, seqno)| each(op, seqno))
        })
        .map(drop)
    }

    /// Copies every intact commit into new segments, one for each old segment, and makes them durable.
    /// Returns the numbers of the new segments.
    pub(super) fn copy(&self, output: &Output<'_>) -> Result<Vec<u64>> {
        let mut copies: Vec<Copy> = Vec::new();
        self.each_commit(&mut |number, payload, _, _| {
            if copies.last().is_none_or(|copy| copy.old != number) {
                let previous = copies.last_mut().map_or(Ok((0, 0)), Copy::finish)?;
                copies.push(Copy::begin(output, number, previous)?);
            }
            copies.last_mut().map_or(Ok(()), |copy| copy.add(payload))
        })?;
        copies.last_mut().map(Copy::finish).transpose()?;
        Ok(copies.iter().map(|copy| copy.segment.number()).collect())
    }
}

/// A new segment for the intact records of an old one.
struct Copy {
    old: u64,
    segment: wal::Segment,
    framing: Framing,
    buffer: Vec<u8>,
}

impl Copy {
    /// Begins the copy of segment `old`. `previous` is the number and end offset of the preceding new
    /// segment.
    fn begin(output: &Output<'_>, old: u64, previous: (u64, u64)) -> Result<Copy> {
        let features = segment_features(false);
        let (number, io) = (output.number(), TableIo::Pread);
        let segment =
            wal::Segment::create_with(output.env, output.dir, number, previous, io, features, output.keys)?;
        Ok(Copy {
            old,
            segment,
            framing: Framing::of(number, output.keys.is_encrypted()),
            buffer: Vec::new(),
        })
    }

    fn add(&mut self, payload: &[u8]) -> Result<()> {
        let at = self.segment.len() + self.buffer.len() as u64;
        self.framing.append(&mut self.buffer, at, self.segment.synced(), &[payload]);
        if self.buffer.len() >= COPY_BYTES { self.write() } else { Ok(()) }
    }

    fn write(&mut self) -> Result<()> {
        self.segment.append(&mut self.buffer)?;
        self.buffer.clear();
        Ok(())
    }

    /// Makes the copy durable. Must be called before the next copy begins. Returns the number of the copy and
    /// its end.
    fn finish(&mut self) -> Result<(u64, u64)> {
        self.write()?;
        self.segment.sync()?;
        Ok((self.segment.number(), self.segment.len()))
    }
}
