//! [`Tail`]: reads the synced log of a store as it grows, and writes it to a trail, up to the first break.

use crate::batch::decode_payload;
use crate::encryption::Keys;
use crate::error::{Error, Result};
use crate::manifest::{KeyspaceId, KeyspaceRecord};
use crate::retention::{Anchor, FeedHold};
use crate::store::Core;
use crate::sync::std_lock;
use crate::tools::backup::identity::random;
use crate::tools::backup::storage::Storage;
use crate::tools::backup::trail::{Stretch, begin_stretch, commit_of};
use crate::wal::{Follower, LogPlace};
use esker_table::SeqNo;
use esker_table::codec::checksum::crc32c;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

/// A stretch ends with the commit that brings it to this length.
const STRETCH_BYTES: usize = 4 << 20;

/// While a backlog is sent, the log is looked at after so many stretches. So the writes of that time get their own times too, and the
/// backlog still shrinks.
const STRETCHES_PER_LOOK: u64 = 8;

/// The writer of one trail. The store keeps the log that it has not read, up to a limit.
pub(super) struct Tail {
    core: Arc<Core>,
    pub(super) trail: u128,
    /// The id under which the store keeps the log.
    hold: u64,
    log: Follower,
    /// The first write that is not read yet.
    next: SeqNo,
    /// The keys and the keyspaces when the trail began.
    keys: Keys,
    keyspaces: BTreeMap<KeyspaceId, KeyspaceRecord>,
    option_changes: u64,
    /// Whether they have changed since. The trail breaks after the looks before that.
    has_changed: bool,
    /// The ends of the log that are not sent yet. So a backlog keeps its times.
    looks: VecDeque<Look>,
    /// A stretch that may have arrived. It is sent again as it is, so that no two stretches overlap.
    unsent: Option<(Stretch, Vec<u8>)>,
    pub(super) is_broken: bool,
}

/// The end of the log at one time.
#[derive(Clone, Copy)]
struct Look {
    end: LogPlace,
    last: SeqNo,
    millis: u64,
}

fn keyspaces(core: &Core) -> BTreeMap<KeyspaceId, KeyspaceRecord> {
    core.store
        .versions
        .with_state(|state| state.keyspaces.iter().map(|(id, one)| (*id, one.record.clone())).collect())
}

impl Tail {
    /// Begins a trail after the last write. Its first generation must be made after this call.
    pub(super) fn begin(core: &Arc<Core>, max_kept_bytes: u64) -> Tail {
        let option_changes = core.option_changes.load(SeqCst);
        let (keys, keyspaces) = (core.store.keys().frozen(), keyspaces(core));
        let mut retention = std_lock(&core.retention);
        let anchor = retention.now(&core.committer);
        let hold = retention.add_feed(anchor);
        retention
            .feeds
            .insert(hold, FeedHold { anchor: Some(anchor), watch: None, backup_bytes: Some(max_kept_bytes) });
        let (log, next) = (core.store.follow_log(anchor.segment), anchor.since);
        Tail {
            core: core.clone(),
            trail: random(),
            hold,
            log,
            next,
            keys,
            keyspaces,
            option_changes,
            has_changed: false,
            looks: VecDeque::new(),
            unsent: None,
            is_broken: false,
        }
    }

    /// Sends all writes so far. Calls `sent` with the length of each stretch, and ends with its error. Returns the last write, unless the
    /// trail is broken.
    pub(super) fn ship(
        &mut self,
        storage: &Storage,
        sent: impl Fn(usize) -> Result<()>,
    ) -> Result<Option<SeqNo>> {
        let (goal, mut stretches) = (self.look()?, 0);
        self.send(storage, &sent)?;
        while !self.is_broken
            && let Some(&Look { end, last, millis }) = self.looks.front().filter(|look| look.last <= goal)
        {
            if self.next > last {
                self.looks.pop_front();
                continue;
            }
            // After an error, the commits that were read so far are gone.
            self.unsent = self.read_stretch(end, millis).inspect_err(|_| self.is_broken = true)?;
            self.is_broken = self.unsent.is_none();
            self.move_hold();
            self.send(storage, &sent)?;
            stretches += 1;
            if stretches % STRETCHES_PER_LOOK == 0 {
                self.look()?;
            }
        }
        self.is_broken |= self.has_changed && self.looks.is_empty();
        Ok((!self.is_broken).then_some(goal))
    }

    /// Notes and syncs the end of the log, also while nothing can be sent. Returns the last write.
    fn look(&mut self) -> Result<SeqNo> {
        let committer = &self.core.committer;
        let (lsn, end, last, _) = committer.log_end_and_seqnos();
        let millis = self.core.store.env.now_millis();
        // After the look at the log, so that no commit up to `end` can follow a change that goes unseen.
        self.has_changed = self.has_changed || self.has_other_shape();
        if !self.has_changed && last >= self.looks.back().map_or(self.next, |look| look.last + 1) {
            committer.sync_to_device(lsn)?;
            self.looks.push_back(Look { end, last, millis });
        }
        Ok(last)
    }

    fn send(&mut self, storage: &Storage, sent: &impl Fn(usize) -> Result<()>) -> Result<()> {
        if let Some((stretch, bytes)) = &self.unsent {
            if let Err(error) = stretch.write(storage, bytes) {
                let is_removed =
                    matches!(&error, Error::Io { source, .. } if source.kind() == io::ErrorKind::NotFound);
                self.is_broken |= is_removed || self.is_overrun();
                return Err(error);
            }
            let len = bytes.len();
            self.unsent = None;
            sent(len)?;
        }
        Ok(())
    }

    /// A keyspace that was dropped does not count: the drop has a sequence number, and the writes before it can still be sent.
    fn has_other_shape(&self) -> bool {
        let wrapped = |keys: &Keys| keys.keyring().map(|keyring| keyring.wrapped.clone());
        let has_other_keyspaces =
            keyspaces(&self.core).iter().any(|(id, now)| self.keyspaces.get(id) != Some(now));
        // A time to live that was shorter for a moment has ended entries for good.
        let had_other_options = self.core.option_changes.load(SeqCst) != self.option_changes;
        has_other_keyspaces || had_other_options || wrapped(&self.keys) != wrapped(self.core.store.keys())
    }

    /// Reads the next commits before `end`. `None` if the log lacks the next write.
    fn read_stretch(&mut self, end: LogPlace, millis: u64) -> Result<Option<(Stretch, Vec<u8>)>> {
        let (dir, first) = (&self.core.store.dir, self.next);
        let mut content =
            begin_stretch(self.trail, &self.keys).map_err(|error| Error::io(dir, "make a key for", error))?;
        while content.bytes_so_far() < STRETCH_BYTES {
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
            .then(|| (Stretch { trail: self.trail, first, last, millis, crc: crc32c(&bytes) }, bytes)))
    }

    /// A keyspace may have been created, written and dropped since the last look.
    fn names_unknown_keyspace(&self, payload: &[u8]) -> bool {
        let ops = decode_payload(payload);
        ops.is_none_or(|(_, ops)| ops.iter().any(|op| !self.keyspaces.contains_key(&op.keyspace)))
    }

    /// Whether the store has stopped keeping the log.
    fn is_overrun(&self) -> bool {
        !std_lock(&self.core.retention).feeds.contains_key(&self.hold)
    }

    fn move_hold(&self) {
        let mut retention = std_lock(&self.core.retention);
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
            let mut retention = std_lock(&self.core.retention);
            retention.feeds.remove(&self.hold);
            retention.prune(&self.core.store);
        }
    }
}
