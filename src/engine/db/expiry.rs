//! Time to live: records how old entries are, and flushes expired entries from memtables.
//!
//! ```text
//!   note_ages     reads the clock, keeps the ages in memory    covers entries in memtables too
//!   ages_up_to    called by flushes, ingests, `record_ages`    returns the ages for the MANIFEST, of durable entries only
//!   seal_expired  seals memtables with expired entries         they become tables, which compaction drops or merges
//! ```
//!
//! The MANIFEST must never record the age of a sequence number that a power loss could undo. That number would be
//! assigned to another entry, which would then be younger than the MANIFEST says.

use super::core::Core;
use crate::error::Result;
use crate::manifest::{Ages, KeyspaceEdit, VersionEdit};
use crate::sync::std_lock;
use crate::write::keyspace_state::KeyspaceState;
use esker_table::SeqNo;

impl Core {
    /// The sequence number up to which entries of this keyspace have expired. 0 if none have.
    pub(crate) fn horizon(&self, keyspace: &KeyspaceState) -> SeqNo {
        let Some(ttl) = keyspace.options.ttl_millis() else { return 0 };
        std_lock(&keyspace.ages).horizon(self.store.env.now_millis(), ttl)
    }

    /// Records the current time as the latest possible write time of all visible entries.
    pub(crate) fn note_ages(&self) {
        for keyspace in self.all_keyspaces() {
            if let Some(ttl) = keyspace.options.ttl_millis() {
                let visible = self.committer.visible();
                std_lock(&keyspace.ages).note(visible, self.store.env.now_millis(), ttl);
            }
        }
    }

    /// Returns the ages to record in the MANIFEST once all entries of `keyspace` up to `seqno` are in tables.
    pub(crate) fn ages_up_to(&self, keyspace: &KeyspaceState, seqno: SeqNo) -> Ages {
        let Some(ttl) = keyspace.options.ttl_millis() else { return Ages::default() };
        let now = self.store.env.now_millis();
        let mut ages = std_lock(&keyspace.ages);
        let mut durable = ages.up_to(seqno);
        durable.note(seqno, now, ttl);
        ages.note(seqno, now, ttl);
        durable
    }

    /// Seals memtables with expired entries, so that compaction removes these entries even if nothing more is written.
    /// This happens to a keyspace at most once per time to live, because entries that are written after the flush live
    /// that long.
    pub(crate) fn seal_expired(&self) {
        for keyspace in self.all_keyspaces() {
            let horizon = self.horizon(&keyspace);
            let flushed =
                |id| self.store.versions.with_state(|state| state.keyspaces.get(id).map(|k| k.flushed_seqno));
            if horizon > 0 && flushed(&keyspace.id).is_some_and(|flushed| flushed < horizon) {
                self.committer.seal(keyspace.id);
            }
        }
    }

    /// Records the current time as the write time of table entries whose age is unknown. Such entries were written before the
    /// keyspace had a time to live, or were recovered by a repair.
    pub(crate) fn record_ages(&self) -> Result<()> {
        let mut keyspaces = Vec::new();
        for keyspace in self.all_keyspaces() {
            let newest = keyspace.version().tables().map(|t| t.max_seqno).max().unwrap_or(0);
            if keyspace.options.ttl.is_some() && std_lock(&keyspace.ages).newest() < newest {
                let ages = self.ages_up_to(&keyspace, newest);
                keyspaces.push(KeyspaceEdit { id: keyspace.id, ages, ..KeyspaceEdit::default() });
            }
        }
        if keyspaces.is_empty() {
            return Ok(());
        }
        self.store.versions.log_and_apply(VersionEdit { keyspaces, ..VersionEdit::default() }, |_| ())
    }
}
