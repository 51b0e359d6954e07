//! [`Tail`]: reads the synced log of a store as it grows, and cuts it into chunks, up to the first break.

use crate::batch::decode_payload;
use crate::encryption::Keys;
use crate::error::{Error, Result};
use crate::manifest::{KeyspaceId, KeyspaceRecord};
use crate::retention::{Anchor, FeedHold};
use crate::sorted::FlatMap;
use crate::store::Core;
use crate::store::store_id::random;
use crate::tools::backup::archive::{CLOCK_SLACK_MILLIS, Chunk, begin_chunk, commit_of};
use crate::wal::{Follower, LogPlace};
use esker_table::SeqNo;
use esker_table::codec::checksum::crc32c;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

/// A chunk ends with the commit that brings it to this length.
const CHUNK_BYTES: usize = 4 << 20;

/// The source of one archive. The store keeps the log that it has not read, up to a limit.
pub(super) struct Tail {
    core: Arc<Core>,
    pub(super) archive: u128,
    /// The id under which the store keeps the log.
    hold: u64,
    log: Follower,
    /// The first write that is not read yet.
    next: SeqNo,
    /// The end of the log at the last call of [`Tail::add_sync_point`].
    end: Anchor,
    /// The keys and the keyspaces when the archive began.
    keys: Keys,
    keyspaces: FlatMap<KeyspaceId, KeyspaceRecord>,
    option_changes: u64,
    /// Whether they have changed since, or the clock was set back. The archive breaks after its sync points.
    has_changed: bool,
    /// The latest time that the clock has shown.
    latest_millis: u64,
    /// Those that are not read yet. So a backlog keeps its times.
    sync_points: VecDeque<SyncPoint>,
    /// Whether the log lacks the next write.
    has_gap: bool,
}

/// The synced end of the log at one time.
#[derive(Clone, Copy)]
struct SyncPoint {
    end: LogPlace,
    last: SeqNo,
    millis: u64,
}

fn keyspaces(core: &Core) -> FlatMap<KeyspaceId, KeyspaceRecord> {
    core.store
        .versions
        .with_state(|state| state.keyspaces.iter().map(|(id, one)| (*id, one.record.clone())).collect())
}

impl Tail {
    /// Begins an archive after the last write. Its first generation must be made after this call.
    pub(super) fn begin(core: &Arc<Core>, max_kept_bytes: u64) -> Tail {
        let option_changes = core.unnumbered.option_changes.load(SeqCst);
        let (keys, keyspaces) = (core.store.keys().frozen(), keyspaces(core));
        let mut retention = core.retention.lock();
        let anchor = retention.now(&core.committer);
        let hold = retention.add_feed(anchor);
        retention
            .feeds
            .insert(hold, FeedHold { anchor: Some(anchor), watch: None, backup_bytes: Some(max_kept_bytes) });
        let (log, next) = (core.store.follow_log(anchor.segment), anchor.since);
        Tail {
            core: core.clone(),
            archive: random(),
            hold,
            log,
            next,
            end: anchor,
            keys,
            keyspaces,
            option_changes,
            has_changed: false,
            latest_millis: core.store.env.now_millis(),
            sync_points: VecDeque::new(),
            has_gap: false,
        }
    }

    /// Whether it will give no further chunk.
    pub(super) fn is_broken(&self) -> bool {
        self.has_gap || (self.has_changed && self.sync_points.is_empty()) || self.is_overrun()
    }

    /// Notes and syncs the end of the log. Returns the last write, unless the archive cannot have that state.
    pub(super) fn add_sync_point(&mut self) -> Result<Option<SeqNo>> {
        let committer = &self.core.committer;
        let (lsn, end, last, _) = committer.log_end_and_seqnos();
        let millis = self.core.store.env.now_millis();
        self.latest_millis = self.latest_millis.max(millis);
        // A new generation dates the store again, and shows restores that the times before it may be wrong.
        let is_set_back = self.latest_millis - millis > CLOCK_SLACK_MILLIS;
        // After the end is known, so that no commit up to there can follow a change that goes unseen.
        self.has_changed = self.has_changed || is_set_back || self.has_other_shape();
        if self.has_changed || self.has_gap {
            return Ok(None);
        }
        if last >= self.sync_points.back().map_or(self.next, |point| point.last + 1) {
            committer.sync_under_locks(lsn)?;
            self.sync_points.push_back(SyncPoint { end, last, millis });
        }
        self.end = Anchor { since: last + 1, segment: end.0 };
        self.move_hold();
        Ok(Some(last))
    }

    /// Whether its chunks so far have the write `last`.
    pub(super) fn has_read(&self, last: SeqNo) -> bool {
        self.next > last
    }

    /// The next chunk before the last sync point.
    pub(super) fn next_chunk(&mut self) -> Result<Option<(Chunk, Vec<u8>)>> {
        let Some(&SyncPoint { end, last, millis }) = self.sync_points.front().filter(|_| !self.has_gap)
        else {
            return Ok(None);
        };
        let first = self.next;
        let read = self.read_chunk(end, millis);
        if !matches!(read, Ok(Some(_))) {
            // After an error, the commits that were read so far are gone.
            self.next = first;
            self.has_gap = true;
        } else if self.has_read(last) {
            self.sync_points.pop_front();
        }
        self.move_hold();
        read
    }

    /// Changes how much log the store keeps for it.
    pub(super) fn limit(&self, max_kept_bytes: u64) {
        if let Some(hold) = self.core.retention.lock().feeds.get_mut(&self.hold) {
            hold.backup_bytes = Some(max_kept_bytes);
        }
    }

    /// A keyspace that was dropped does not count: the drop has a sequence number, and the writes before it
    /// can still be sent.
    fn has_other_shape(&self) -> bool {
        let wrapped = |keys: &Keys| keys.keyring().map(|keyring| keyring.wrapped.clone());
        let has_other_keyspaces =
            keyspaces(&self.core).iter().any(|(id, now)| self.keyspaces.get(id) != Some(now));
        // A time to live that was shorter for a moment has ended entries for good.
        let had_other_options = self.core.unnumbered.option_changes.load(SeqCst) != self.option_changes;
        has_other_keyspaces || had_other_options || wrapped(&self.keys) != wrapped(self.core.store.keys())
    }

    /// Reads the next commits before `end`. `None` if the log lacks the next write.
    fn read_chunk(&mut self, end: LogPlace, millis: u64) -> Result<Option<(Chunk, Vec<u8>)>> {
        let (dir, first) = (&self.core.store.dir, self.next);
        let mut content =
            begin_chunk(self.archive, &self.keys).map_err(|error| Error::io(dir, "make a key for", error))?;
        while content.bytes_so_far() < CHUNK_BYTES {
            let record = match self.log.next(end) {
                Err(_) if self.is_overrun() => None,
                read => read?,
            };
            let Some(record) = record else { break };
            let no_commit = || Error::corruption(dir, record.offset, "a record of its log is no commit");
            let (seqnos, payload) = commit_of(record.payload.clone()).ok_or_else(no_commit)?;
            if *seqnos.end() < self.next {
                continue;
            }
            if *seqnos.start() != self.next || self.names_unknown_keyspace(&payload) {
                self.log.put_back(&record);
                break;
            }
            content.push(&payload);
            self.next = seqnos.end() + 1;
        }
        // After the store was closed, another process may have changed the files.
        self.core.store.health.check_open()?;
        let (bytes, last) = (content.finish(), self.next - 1);
        Ok((last >= first)
            .then(|| (Chunk { archive: self.archive, first, last, millis, crc: crc32c(&bytes) }, bytes)))
    }

    /// A keyspace may have been created, written and dropped since the last sync point.
    fn names_unknown_keyspace(&self, payload: &[u8]) -> bool {
        let ops = decode_payload(payload);
        ops.is_none_or(|(_, ops)| ops.iter().any(|op| !self.keyspaces.contains_key(&op.keyspace)))
    }

    /// Whether the store has stopped keeping the log.
    fn is_overrun(&self) -> bool {
        !self.core.retention.lock().feeds.contains_key(&self.hold)
    }

    /// Lets the store remove the segments that are read.
    fn move_hold(&mut self) {
        // The reader leaves a segment only for a later commit. On a full disk none comes until it has left.
        if self.next == self.end.since && self.log.segment() < self.end.segment {
            self.log = self.core.store.follow_log(self.end.segment);
        }
        let mut retention = self.core.retention.lock();
        if let Some(hold) = retention.feeds.get_mut(&self.hold) {
            hold.anchor = Some(Anchor { since: self.next, segment: self.log.segment() });
            retention.prune(&self.core.store);
        }
    }
}

impl Drop for Tail {
    fn drop(&mut self) {
        // In a forked child, the files belong to the parent.
        if !self.core.is_inherited() {
            let mut retention = self.core.retention.lock();
            retention.feeds.remove(&self.hold);
            retention.prune(&self.core.store);
        }
    }
}
