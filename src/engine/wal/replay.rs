//! Reads the log at recovery.
//!
//! Segments can be closed without a sync. So a power loss may destroy parts of the last segments and leave
//! later records intact. Recovery keeps everything before the first lost record, which is a prefix of what
//! was written.
//!
//! If the lost record had been synced, the log is damaged, and recovery fails. Later records can prove that
//! it was synced, because syncs run from the oldest segment to the newest. A link states up to which offset
//! of which segment the log was synced. A record that states a synced offset in its own segment proves that
//! all earlier segments were synced.
//!
//! The segment of an opening may *pass over* the last segments, if they have no commit: it names the one
//! before them as its predecessor. They are no part of the log from then on, and are removed.

use crate::encryption::Keys;
use crate::fs::filename::FileName;
use crate::fs::{self, Env};
use crate::options::Recovery;
use crate::record::{self, Expect, HEADER_LEN, LogEnd, LogHeader, LogKind, LogReader, Record, Salvage};
use crate::sorted::FlatMap;
use crate::{Error, Result};
use esker_table::footer::{FOOTER_LEN, Features, Footer};
use esker_table::{ByteSource, FormatId};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The torn tail of a log after a crash: bytes that were never synced and could not be used.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TornLog {
    /// The file.
    pub path: PathBuf,
    /// The offset of the torn tail. The file is truncated here before the log continues.
    pub offset: u64,
    /// Its length in bytes.
    pub bytes: u64,
    /// Intact records in it. They were dropped because something before them was lost.
    pub records: u64,
}

/// Where the segments of a log are, and how they are encrypted.
#[derive(Clone, Copy)]
pub(crate) struct LogFiles<'a> {
    pub(crate) env: &'a dyn Env,
    pub(crate) dir: &'a Path,
    pub(crate) keys: &'a Keys,
}

/// Facts about the log that the log itself cannot prove. The MANIFEST states them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Known {
    /// The oldest segment that is needed. Neither it nor a later one may be missing.
    pub(crate) oldest: u64,
    /// The newest segment that was created completely: its header is durable.
    pub(crate) newest: u64,
    /// A segment's number and length. The log is durable up to there.
    pub(crate) end: Option<(u64, u64)>,
    /// Whether later records in that segment count.
    pub(crate) may_grow: bool,
}

impl Known {
    /// No facts at all, for replaying a log without a MANIFEST.
    pub(crate) const NOTHING: Known = Known { oldest: u64::MAX, newest: 0, end: None, may_grow: false };
}

/// The result of a replay.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Replay {
    /// The torn end of a segment, and the content of the segments after it.
    pub(crate) torn: Vec<TornLog>,
    /// The number of segments read.
    pub(crate) segments: usize,
    /// The number of commits passed to the caller.
    pub(crate) records: u64,
    /// The total payload size of those commits, in bytes.
    pub(crate) bytes: u64,
    /// The last usable segment, and the end of its records. The next segment continues from there. Everything
    /// up to this end is durable after [`settle`].
    pub(crate) last: Option<(u64, u64)>,
    /// Segments whose records may not all be durable, because the log has no proof that they were synced.
    pub(crate) unsettled: Vec<Unsettled>,
    /// The segments after a torn segment. All their records are discarded.
    pub(crate) dropped: Vec<Dropped>,
    /// Segments whose creation was interrupted, or that were passed over. They never held a commit, and
    /// [`settle`] removes them.
    pub(crate) unborn: Vec<u64>,
    /// A segment with a feature that this version of Esker can read but not write.
    pub(crate) read_only: Option<u64>,
    /// How far each segment was read.
    pub(crate) progress: Progress,
}

impl Replay {
    /// Where the writer's next record may come. That is not in the segments after a torn one, nor in one that
    /// is only prepared.
    pub(crate) fn growing_end(&self) -> Option<(u64, u64)> {
        if let Some(dropped) = self.dropped.first() {
            return Some(dropped.previous);
        }
        let (number, end) = self.last?;
        if end == HEADER_LEN as u64
            && let Some(&Scanned { previous: (previous, 0), .. }) = self.progress.0.get(&number)
            && let Some(scanned) = self.progress.0.get(&previous)
        {
            return Some((previous, scanned.end));
        }
        self.last
    }

    /// The segments at the end of the log that the next one may pass over, and what that one then follows in
    /// place of [`last`](Replay::last).
    pub(crate) fn empty_end(&self) -> (Vec<u64>, Option<(u64, u64)>) {
        let (mut empty, mut last) = (Vec::new(), self.last);
        while let Some((number, _)) = last
            && let Some(Scanned { has_commit: false, previous: previous @ (_, 1..), .. }) =
                self.progress.0.get(&number)
        {
            empty.push(number);
            last = Some(*previous);
        }
        (empty, last)
    }
}

/// How far a replay has read each segment. The default stands for a log that nobody has read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress(FlatMap<u64, Scanned>);

impl Progress {
    /// Checks that `file` has intact records as far as the replay has read segment `number`, or to its own
    /// end.
    ///
    /// # Errors
    /// `Corruption`. `Io`.
    pub(crate) fn verify(&self, files: LogFiles<'_>, number: u64, file: Arc<dyn ByteSource>) -> Result<()> {
        let end = self.0.get(&number).map_or(0, |scanned| scanned.end).min(file.len());
        if end == 0 {
            return Ok(());
        }
        let expect = Expect { kind: LogKind::Wal, number, recovery: Recovery::Absolute, synced: end };
        let path = FileName::Wal(number).path(files.dir);
        let mut reader = LogReader::open_up_to(file, &path, expect, files.keys, end)?;
        while reader.next()?.is_some() {}
        Ok(())
    }
}

/// What the records of a segment have shown so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Scanned {
    /// The end of these records.
    end: u64,
    /// The highest offset in this segment that one of them states as synced.
    synced: u64,
    /// The offset of the last one, if it is a closing record.
    seal: Option<u64>,
    has_commit: bool,
    /// The previous segment and its end, as the header states them.
    previous: (u64, u64),
}

impl Scanned {
    fn note(&mut self, record: &Record) {
        let is_link = record.link().is_some();
        if !is_link {
            self.synced = self.synced.max(record.synced);
        }
        let is_seal = !is_link && record.payload.is_empty() && record.synced >= record.offset;
        self.seal = is_seal.then_some(record.offset);
        self.has_commit |= record.is_commit();
    }
}

/// A segment that may not be durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Unsettled {
    pub(crate) number: u64,
    /// The offset up to which the segment is known to be durable.
    pub(crate) synced: u64,
    /// The end of its records.
    pub(crate) end: u64,
}

/// A segment whose records are discarded, because an earlier segment is torn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Dropped {
    pub(crate) number: u64,
    /// The number of the previous segment, and the offset after the last record that is kept in it.
    pub(crate) previous: (u64, u64),
}

/// What is known about a segment before its records are read.
struct ChainSegment {
    number: u64,
    path: PathBuf,
    /// The segment was synced at least up to here.
    synced: u64,
    /// Whether all of the segment was synced.
    is_whole: bool,
    /// The end of its records, as the next segment or the MANIFEST states it.
    end: Option<u64>,
    /// Their end at a clean close, as the MANIFEST states it.
    closed_at: Option<u64>,
}

impl ChainSegment {
    fn new(dir: &Path, number: u64, known: &Known) -> ChainSegment {
        let created = if number <= known.newest { HEADER_LEN as u64 } else { 0 };
        let closed_at = known.end.filter(|&(segment, _)| segment == number).map(|(_, end)| end);
        let is_whole = known.end.is_some_and(|(segment, _)| number < segment);
        let (synced, end) = (created.max(closed_at.unwrap_or(0)), closed_at.filter(|_| !known.may_grow));
        ChainSegment { number, path: FileName::Wal(number).path(dir), synced, is_whole, end, closed_at }
    }

    /// Records that this segment ends at offset `end`, according to the next segment.
    fn ends_at(&mut self, end: u64) {
        self.end = Some(end.max(self.end.unwrap_or(0)));
    }

    /// Notes that the log was synced up to `offset` of segment `number`, which may be this one or another.
    fn is_synced_to(&mut self, (number, offset): (u64, u64)) {
        self.is_whole |= self.number < number;
        if self.number == number {
            self.synced = self.synced.max(offset);
        }
    }

    /// Returns the offset up to which the segment must be intact. Damage before that offset is corruption,
    /// not a torn tail.
    fn must_reach(&self) -> u64 {
        if self.is_whole { self.end.unwrap_or(u64::MAX) } else { self.synced }
    }

    fn is_settled(&self) -> bool {
        self.is_whole || self.end.is_some_and(|end| self.synced >= end)
    }
}

/// Receives a record: the number of its segment, its offset there, and its payload.
type EachRecord<'a> = dyn FnMut(u64, u64, &[u8]) -> Result<()> + 'a;

/// Passes every commit in `segments` (ascending) to `each`, in order. Changes nothing on disk.
///
/// # Errors
/// `Corruption` for damage in the synced part, or for any damage if `mode` demands it. `MissingFile` if a
/// segment of the chain is missing. `Unsupported`. `Io`. Any error of `each`.
pub(crate) fn replay(
    files: LogFiles<'_>,
    segments: &[u64],
    mode: Recovery,
    known: &Known,
    each: &mut EachRecord<'_>,
) -> Result<Replay> {
    replay_after(files, segments, mode, known, &Progress::default(), each)
}

/// Like [`replay`], but skips the records that an `earlier` replay has read. The log may only have grown
/// since, and lost its oldest segments. Apart from the counts of commits, the result is that of a whole
/// replay.
pub(crate) fn replay_after(
    files: LogFiles<'_>,
    segments: &[u64],
    mode: Recovery,
    known: &Known,
    earlier: &Progress,
    each: &mut EachRecord<'_>,
) -> Result<Replay> {
    let mut report = Replay::default();
    let chain = follow(files, segments, mode, known, &mut report)?;
    for (at, segment) in chain.iter().enumerate() {
        let (is_last, earlier) = (at + 1 == chain.len(), earlier.0.get(&segment.number).copied());
        if let Some(torn) = read_segment(files, segment, is_last, mode, earlier, &mut report, each)? {
            drop_behind(files, &chain[at..], torn, mode, &mut report)?;
            break;
        }
    }
    Ok(report)
}

/// Passes the commits of one segment to `each`, apart from those that were read `earlier`. Returns its torn
/// tail, if it has one.
fn read_segment(
    files: LogFiles<'_>,
    segment: &ChainSegment,
    is_last: bool,
    mode: Recovery,
    earlier: Option<Scanned>,
    report: &mut Replay,
    each: &mut EachRecord<'_>,
) -> Result<Option<TornLog>> {
    let mut reader = open(files, segment, mode)?;
    if let Some(earlier) = earlier {
        reader = reader.skipped_to(earlier.end)?;
    }
    let previous = reader.header().map_or((0, 0), |header| (header.previous, header.previous_end));
    let mut scanned = earlier.unwrap_or(Scanned { previous, ..Scanned::default() });
    // Bytes after the known end do not belong to the log. An example is a closing record whose sync failed.
    while segment.end.is_none_or(|end| reader.offset() < end) {
        let Some(record) = reader.next()? else { break };
        scanned.note(&record);
        if record.is_commit() {
            each(segment.number, record.offset, &record.payload)?;
            report.records += 1;
            report.bytes += record.payload.len() as u64;
        }
    }
    let (mut end, synced) = (reader.offset(), segment.synced.max(scanned.synced));
    report.segments += 1;
    report.progress.0.insert(segment.number, Scanned { end, ..scanned });
    if scanned.synced > HEADER_LEN as u64 {
        // A record was written after a sync of this segment, so all earlier segments are synced too.
        report.unsettled.clear();
    }
    let torn = match (reader.outcome(), segment.end) {
        (LogEnd::Torn { offset, bytes, records }, _) => Some((offset, bytes, records)),
        // The segment was cut between two records.
        (LogEnd::Clean, Some(expected)) if end < expected => Some((end, expected - end, 0)),
        (LogEnd::Clean, _) => None,
    };
    match scanned.seal {
        _ if segment.is_settled() || (torn.is_none() && segment.closed_at == Some(end)) => {}
        // A closing record proves that everything before it was synced. But the closing record itself may
        // exist only in the page cache, if its own sync failed. So end the log where the closing record
        // begins. Only the header of a new segment can say so. If an empty segment follows already, the
        // record must be made durable.
        Some(seal) if is_last && torn.is_none() && segment.end.is_none() => end = seal,
        _ => report.unsettled.push(Unsettled { number: segment.number, synced: synced.min(end), end }),
    }
    report.last = Some((segment.number, end));
    Ok(torn.map(|(offset, bytes, records)| TornLog { path: segment.path.clone(), offset, bytes, records }))
}

/// Records in `report` that the first segment of `chain` is torn, and that all later segments are discarded.
///
/// # Errors
/// `Corruption` if a later segment proves that the torn part was synced, if the search for such a proof takes
/// too long, or if `mode` allows no torn tail. `Io`.
fn drop_behind(
    files: LogFiles<'_>,
    chain: &[ChainSegment],
    torn: TornLog,
    mode: Recovery,
    report: &mut Replay,
) -> Result<()> {
    let Some((first, behind)) = chain.split_first() else { return Ok(()) };
    let mut previous = (first.number, torn.offset);
    let mut tails = Vec::new();
    for segment in behind {
        let source = open_file(files.env, &segment.path)?;
        let end = source.len();
        let mut salvage = Salvage::open(source, &segment.path, LogKind::Wal, segment.number, files.keys)?;
        let (mut records, mut last) = (0, HEADER_LEN as u64);
        while let Some(record) = salvage.next()? {
            let is_proof = match record.link() {
                Some(of) => of.synced > (first.number, torn.offset),
                None => record.synced > HEADER_LEN as u64,
            };
            if is_proof {
                let what = format!(
                    "the records end here, but a record at {} of segment {} proves that more was synced",
                    record.offset, segment.number
                );
                return Err(Error::corruption(&torn.path, torn.offset, what));
            }
            records += u64::from(record.is_commit());
            last = record.end;
        }
        if salvage.gave_up() {
            let what = "what is damaged here looks like records without end, among which there may be a proof that the segments before were synced";
            return Err(Error::corruption(&segment.path, last, what));
        }
        let damaged = salvage.damage().iter().map(|damage| damage.offset + damage.bytes).max().unwrap_or(0);
        let (offset, bytes) = (HEADER_LEN as u64, last.max(damaged).min(end) - HEADER_LEN as u64);
        if records > 0 || damaged > 0 {
            tails.push(TornLog { path: segment.path.clone(), offset, bytes, records });
        }
        report.dropped.push(Dropped { number: segment.number, previous });
        previous = (segment.number, HEADER_LEN as u64);
    }
    if mode == Recovery::Absolute {
        let what = "the records end here, and later ones were written; these were never synced, so opening without absolute recovery keeps what is before";
        return Err(Error::corruption(&torn.path, torn.offset, what));
    }
    report.last = Some(previous);
    report.torn.push(torn);
    report.torn.append(&mut tails);
    Ok(())
}

/// Truncates the torn tail, removes segments that never held a record, and makes all replayed records
/// durable. This must finish before a new segment receives records. Otherwise a record written there after a
/// sync would falsely prove that all earlier segments were synced.
///
/// After a process was killed, its records may exist only in the page cache. After a failed sync, the page
/// cache may hold data that no further sync writes. So this function rewrites all records that are not proven
/// to be durable.
///
/// Segments after a torn one are emptied, oldest first. If a crash interrupts this, the last emptied segment
/// is shorter than the next segment's link says. The next replay then treats the emptied segment as torn.
///
/// # Errors
/// `Io`.
pub(crate) fn settle(LogFiles { env, dir, keys }: LogFiles<'_>, replay: &Replay) -> Result<()> {
    for unsettled in &replay.unsettled {
        let path = FileName::Wal(unsettled.number).path(dir);
        if is_table(env, &path)? {
            rewrite(env, dir, unsettled.number, unsettled.end)?;
            continue;
        }
        match env.write_again(&path, unsettled.synced, unsettled.end) {
            Err(e) if e.kind() == io::ErrorKind::Unsupported => {
                rewrite(env, dir, unsettled.number, unsettled.end)?;
            }
            written => written.map_err(|e| Error::io(&path, "make durable", e))?,
        }
    }
    for dropped in &replay.dropped {
        let (previous, previous_end) = dropped.previous;
        let header = LogHeader { kind: LogKind::Wal, number: dropped.number, previous, previous_end };
        let (header, _) = record::begin_log(&header, Features::default(), keys)
            .map_err(|e| Error::io(dir, "make a key for", e))?;
        replace(env, dir, dropped.number, |append| append(&header))?;
    }
    remove_empty(env, dir, &replay.unborn)
}

/// Durably removes segments that are no part of the log.
///
/// # Errors
/// `Io`.
pub(crate) fn remove_empty(env: &dyn Env, dir: &Path, numbers: &[u64]) -> Result<()> {
    for &number in numbers {
        let path = FileName::Wal(number).path(dir);
        env.remove_file(&path).map_err(|e| Error::io(&path, "remove", e))?;
    }
    if numbers.is_empty() { Ok(()) } else { env.sync_dir(dir).map_err(|e| Error::io(dir, "sync", e)) }
}

/// Whether a flush has adopted a segment. Its file may then be a value table too, and must not be cut.
fn is_table(env: &dyn Env, path: &Path) -> Result<bool> {
    let file = open_file(env, path)?;
    let len = file.len().min(FOOTER_LEN as u64);
    let tail = file.read(file.len() - len, len as usize).map_err(|e| Error::io(path, "read", e))?;
    Ok(Footer::format_of(&tail) == Some(FormatId::SEGMENT))
}

/// Replaces a segment by a durable copy of its first `end` bytes.
fn rewrite(env: &dyn Env, dir: &Path, number: u64, end: u64) -> Result<()> {
    let path = FileName::Wal(number).path(dir);
    let source = open_file(env, &path)?;
    // Close the source before the copy replaces it, because not every system can replace an open file.
    replace(env, dir, number, move |append| fs::copy_front(&*source, &path, end, append))
}

/// Replaces segment `number` with a new file, durably and atomically. `fill` writes the content of the new
/// file.
fn replace(
    env: &dyn Env,
    dir: &Path,
    number: u64,
    fill: impl FnOnce(&dyn Fn(&[u8]) -> Result<()>) -> Result<()>,
) -> Result<()> {
    let (path, tmp) = (FileName::Wal(number).path(dir), FileName::WalTmp(number).path(dir));
    let copy = env.create(&tmp).map_err(|e| Error::io(&tmp, "create", e))?;
    let copied = fill(&|bytes| copy.append(bytes).map_err(|e| Error::io(&tmp, "write", e)))
        .and_then(|()| copy.sync().map_err(|e| Error::io(&tmp, "sync", e)));
    drop(copy);
    if let Err(error) = copied {
        // The disk may be full, so do not leave a partial copy.
        let _ = env.remove_file(&tmp);
        return Err(error);
    }
    env.rename(&tmp, &path).map_err(|e| Error::io(&path, "replace", e))?;
    env.sync_dir(dir).map_err(|e| Error::io(dir, "sync", e))
}

/// Checks that the segments form one chain, and collects what each segment states about those before it.
fn follow(
    files: LogFiles<'_>,
    segments: &[u64],
    mode: Recovery,
    known: &Known,
    report: &mut Replay,
) -> Result<Vec<ChainSegment>> {
    let (dir, mut chain) = (files.dir, Vec::<ChainSegment>::new());
    for &number in segments {
        let segment = ChainSegment::new(dir, number, known);
        let mut reader = open(files, &segment, mode)?;
        if reader.is_read_only() {
            report.read_only = Some(number);
        }
        let Some(header) = reader.header().copied() else {
            report.unborn.push(number);
            continue;
        };
        let kept = chain.partition_point(|before| before.number <= header.previous);
        if header.previous_end > 0 && kept < chain.len() && !have_commits(files, &chain[kept..])? {
            if chain[kept..].iter().all(|passed| passed.number != known.newest) {
                report.unborn.extend(chain.drain(kept..).map(|passed| passed.number));
            } else if !have_commits(files, std::slice::from_ref(&segment))? {
                // The opening has ended before the MANIFEST learnt of its segment, so the others must stay.
                report.unborn.push(number);
                continue;
            }
        }
        if let Some(before) = chain.last_mut() {
            if header.previous > before.number {
                return Err(lost(dir, header.previous, number, report));
            }
            if header.previous != before.number {
                let what = format!("it follows segment {}, not segment {}", header.previous, before.number);
                return Err(Error::corruption(&segment.path, 40, what));
            }
            if header.previous_end > 0 {
                // A previous end is only recorded once everything before it is durable.
                before.ends_at(header.previous_end);
                chain.iter_mut().for_each(|before| before.is_whole = true);
            }
        } else if report.unborn.contains(&header.previous)
            || (header.previous != 0 && header.previous >= known.oldest)
        {
            return Err(lost(dir, header.previous, number, report));
        }
        if let Some(before) = chain.last_mut()
            && let Some(of) = first_link(&mut reader)?
        {
            before.ends_at(of.end);
            chain.iter_mut().for_each(|before| before.is_synced_to(of.synced));
        }
        chain.push(segment);
    }
    Ok(chain)
}

fn have_commits(files: LogFiles<'_>, segments: &[ChainSegment]) -> Result<bool> {
    for segment in segments {
        let mut reader = open(files, segment, Recovery::TolerateTornTail)?;
        while let Some(record) = reader.next()? {
            if record.is_commit() {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// The error for a missing or unreadable segment that another segment names as its predecessor.
fn lost(dir: &Path, number: u64, follower: u64, report: &Replay) -> Error {
    let path = FileName::Wal(number).path(dir);
    if report.unborn.contains(&number) {
        let what = format!("its header is damaged, and segment {follower} follows it");
        return Error::corruption(&path, 0, what);
    }
    Error::MissingFile { path, what: format!("segment {follower} of the log follows it") }
}

/// The link in a segment's first record, if that record is intact and is a link.
fn first_link(reader: &mut LogReader) -> Result<Option<record::Link>> {
    match reader.next() {
        Ok(record) => Ok(record.and_then(|record| record.link())),
        // Ignore the damage here. The replay reports it when it reads this segment, unless the log ends in an
        // earlier segment.
        Err(error) if error.is_corruption() => Ok(None),
        Err(error) => Err(error),
    }
}

fn open(files: LogFiles<'_>, segment: &ChainSegment, recovery: Recovery) -> Result<LogReader> {
    let expect =
        Expect { kind: LogKind::Wal, number: segment.number, recovery, synced: segment.must_reach() };
    // Read nothing after the known end. If the segment is still in use, those bytes may be truncated at any
    // time.
    LogReader::open_up_to(
        open_file(files.env, &segment.path)?,
        &segment.path,
        expect,
        files.keys,
        segment.end.unwrap_or(u64::MAX),
    )
}

fn open_file(env: &dyn Env, path: &Path) -> Result<Arc<dyn ByteSource>> {
    env.open(path).map_err(|e| Error::of_needed(path, "open", e, "a segment of the log"))
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests;
