//! [`Updates`]: the batches that were written since a sequence number, read from the engine's change feed.

use super::Store;
use crate::batch::{Batch, Write};
use crate::status::{Code, Result, Status};
use esker::changes::{ChangeKind, Changes};
use esker::{Db, Durability, Error};
use esker_migrate::{OLD_STORE, OldBatches};
use std::collections::BTreeMap;

/// A position among the batches in the log. Ingests and writes without a log are missing, as in RocksDB, and
/// leave a gap in the numbers.
#[derive(Debug)]
pub struct Updates {
    /// The batches from before a take-over, which come first, and the last sequence number that they can
    /// have.
    old: Option<(OldBatches, u64)>,
    feed: Changes,
    db: Db,
    /// The id of each family, by its name.
    ids: BTreeMap<String, u32>,
    /// The newest sequence number when these were read. Later batches may be of other families.
    last: u64,
    /// Whether batches too large for the log are refused. Otherwise the feed shows one as it shows an ingest.
    keeps_log: bool,
    current: Result<Option<(u64, Batch)>>,
}

fn ids_of(db: &Db) -> BTreeMap<String, u32> {
    db.keyspaces()
        .into_iter()
        .filter_map(|name| Some((name.clone(), db.keyspace(&name).ok()?.id())))
        .collect()
}

impl Store {
    /// The batches from the one with this sequence number on. If the log no longer has that one, they begin
    /// with its oldest.
    ///
    /// If the options keep the log, the batches from before a take-over come from the folder `before-esker`.
    /// `NotFound` if one of them is asked for and the folder is gone.
    pub fn updates_since(&self, seqno: u64) -> Result<Updates> {
        let last = self.seqno();
        if seqno > last {
            return Err(Code::NotFound
                .with(format!("the sequence number {seqno} is not written yet; the newest is {last}")));
        }
        // The feed can begin at `high`, and nowhere below `low`.
        let (mut low, mut high, mut probe, mut feed) = (seqno, last + 1, seqno, None);
        while low < high {
            match self.db.changes(probe) {
                Err(Error::ChangesGone { .. }) => low = probe + 1,
                begun => (high, feed) = (probe, Some(begun?)),
            }
            probe = low.midpoint(high);
        }
        let feed = feed.map_or_else(|| self.db.changes(last + 1), Ok)?.durability(Durability::Buffered);
        // Once the engine's own log has lost its start, RocksDB's logs have outlived their time too.
        let old = match self.taken_over_at.map(|at| (at, self.last_of_rocksdb.unwrap_or(at))) {
            Some((at, last_old)) if self.keeps_log && seqno <= last_old && low <= at.saturating_add(1) => {
                Some((self.old_batches(seqno, last_old)?, last_old))
            }
            _ => None,
        };
        let mut updates = Updates {
            old,
            feed,
            db: self.db().clone(),
            ids: ids_of(&self.db),
            last,
            keeps_log: self.keeps_log,
            current: Ok(None),
        };
        updates.advance();
        updates.status().map(|()| updates)
    }

    fn old_batches(&self, seqno: u64, last_old: u64) -> Result<OldBatches> {
        let old = self.path.join(OLD_STORE);
        if !old.exists() {
            return Err(Code::NotFound.with(format!(
                "the updates up to {last_old} were in {}, which is gone; start the follower from a new checkpoint",
                old.display()
            )));
        }
        Ok(OldBatches::since(&self.path, &self.options.source(), seqno)?)
    }
}

impl Updates {
    /// The current batch, with the sequence number of its first operation. `None` after the last one, and
    /// after an error.
    pub fn current(&self) -> Option<&(u64, Batch)> {
        self.current.as_ref().ok()?.as_ref()
    }

    /// The error that has ended it, if any.
    pub fn status(&self) -> Result<()> {
        self.current.as_ref().map(drop).map_err(Status::clone)
    }

    /// Goes to the next batch. After the last one, it finds those that were written since.
    pub fn advance(&mut self) {
        if self.current.is_ok() {
            self.current = self.read();
        }
    }

    fn read(&mut self) -> Result<Option<(u64, Batch)>> {
        if let Some((batches, last)) = &mut self.old {
            match batches.try_next()? {
                Some((seqno, bytes)) if seqno <= *last => return Ok(Some((seqno, Batch::from_data(&bytes)))),
                _ => self.old = None,
            }
        }
        while let Some(changes) = self.feed.try_next()?.map(|batch| batch.changes) {
            let Some(seqno) = changes.first().map(|first| first.seqno) else { continue };
            if seqno > self.last {
                (self.last, self.ids) = (self.db.seqno(), ids_of(&self.db));
            }
            let mut batch = Batch::with_capacity(0);
            for change in &changes {
                // The family of a write may be dropped by now. It gets an id that no family has.
                let family = self.ids.get(&*change.keyspace).copied().unwrap_or(u32::MAX);
                match &change.kind {
                    ChangeKind::Put { key, value } | ChangeKind::PutExpiring { key, value, .. } => {
                        batch.add(Write::Put, family, key, value)
                    }
                    ChangeKind::Merge { key, operand } => batch.add(Write::Merge, family, key, operand),
                    ChangeKind::Delete { key } => batch.add(Write::Delete, family, key, &[]),
                    ChangeKind::DeleteRange { start, end } => {
                        batch.add(Write::DeleteRange, family, start, end)
                    }
                    ChangeKind::Ingested if !self.keeps_log => {
                        return Err(Code::NotFound.with(format!(
                            "Gap in sequence numbers: the log lacks the ingest or large batch at {seqno}; copy the store \
                             again, and set `WAL_ttl_seconds`"
                        )));
                    }
                    _ => {}
                }
            }
            if batch.count() > 0 {
                batch.set_seqno(seqno);
                return Ok(Some((seqno, batch)));
            }
        }
        Ok(None)
    }
}
