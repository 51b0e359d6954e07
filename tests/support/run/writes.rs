//! Commits: what they do to the model, and what they promise.

use super::World;
use super::halt::{Check, ensure, ok, refused};
use crate::data::{Edit, Key, Write};
use crate::held::Moment;
use crate::history::{Entry, Path};
use crate::op::{How, Load, Route, Waits};
use crate::settings::{Hook, Workers};
use crate::tally::{call, count};
use esker::{Db, Durability, Error, MAX_KEY_LEN, Writable, WriteBatch, WriteOptions};
use std::time::Duration;

/// A table may repeat a key this often: in its index, its properties and its range deletes.
const KEY_COPIES: usize = 6;

/// The most bytes that a table needs for an entry, beside its key and its value.
const ENTRY_OVERHEAD: usize = 100;

/// The most bytes that an entry takes in a table.
pub(super) fn stored_size(key: usize, value: usize) -> u64 {
    (KEY_COPIES * key + value + value / 16 + ENTRY_OVERHEAD) as u64
}

impl World {
    pub(super) fn write(&mut self, writes: &[Write], how: How) -> Check {
        let writes: Vec<Write> = writes.iter().filter_map(|write| self.fitted(write, how)).collect();
        match how.route {
            Route::Single => writes.into_iter().try_for_each(|write| self.write_together(vec![write], how)),
            Route::File if how.variant % 2 == 1 => self.ingest_together(&writes),
            Route::Ingest if how.variant % 3 == 2 => self.ingest_batch(&writes),
            Route::Ingest | Route::File => {
                (0..self.open.len()).try_for_each(|keyspace| self.ingest(keyspace, &writes, how))
            }
            _ => self.write_together(writes, how),
        }
    }

    /// The nearest write that the keyspace takes.
    fn fitted(&self, Write(keyspace, edit): &Write, how: How) -> Option<Write> {
        let choice = self.choice(*keyspace)?;
        let is_logged = choice.log && !how.waits.is_some_and(|waits| waits.unlogged);
        let edit = match (edit.clone(), choice.hook) {
            // Empty values look alike, so nothing would tell which of them a crash has left.
            (Edit::Put(_, value), hook)
                if value.bytes.is_empty() && (!is_logged || self.may_fail() || hook == Hook::Operator) =>
            {
                return None;
            }
            (Edit::PutExpiring(key, value, _), Hook::Fold | Hook::Operator) => Edit::Put(key, value),
            (Edit::Merge(key, value), hook) if hook != Hook::Operator => Edit::Put(key, value),
            (edit, _) => edit,
        };
        Some(Write(*keyspace, edit))
    }

    fn has_log(&self, write: &Write) -> bool {
        self.choice(write.0).is_some_and(|choice| choice.log)
    }

    fn write_together(&mut self, mut writes: Vec<Write>, how: How) -> Check {
        let mut waits = how.waits.unwrap_or(Waits { synced: self.store.synced, ..Waits::default() });
        // A commit is logged if any of its keyspaces is. An empty range adds nothing to it, so a range must
        // not decide that.
        if writes.iter().any(|write| !self.has_log(write)) {
            writes.retain(|write| write.1.key().is_some() || !self.has_log(write));
        }
        let is_logged = !waits.unlogged && writes.iter().any(|write| self.has_log(write));
        // Nothing shows a lost write below a later one, until a fold counts it. So a fold gets only writes of
        // one sort.
        writes.retain(|write| {
            self.choice(write.0).is_some_and(|choice| choice.hook != Hook::Fold || choice.log == is_logged)
        });
        waits.synced &= is_logged;
        let (path, before) = (if is_logged { Path::Log } else { Path::Unlogged }, self.watch.counts());
        let Some(commit) = self.commit(&writes, path, |world| world.send_or_refuse(&writes, how, waits))?
        else {
            return Ok(());
        };
        ensure!(
            !waits.no_stall || self.store.workers != Workers::Stepped || self.watch.counts() == before,
            "a write that was not to stall did"
        );
        match (commit, how.route) {
            (Some(commit), Route::Submit(then)) => self.submitted(commit, then, waits, is_logged)?,
            _ if is_logged => self.acknowledged(self.history.last, waits.synced),
            _ => {}
        }
        Ok(())
    }

    /// Sends the writes. Returns `None` if the store has refused them with good reason.
    fn send_or_refuse(
        &self,
        writes: &[Write],
        how: How,
        waits: Waits,
    ) -> Check<Option<Option<esker::Commit>>> {
        let needs_log = waits.no_stall || matches!(how.route, Route::Submit(_));
        let (db, before) = (self.db()?, self.db()?.seqno());
        match call!(Db::numbered(db, || self.send(db, writes, how, waits))) {
            Ok((sent, seqno)) => {
                let is_newest = seqno.unwrap_or(before) == db.seqno();
                ensure!(is_newest, "a commit has the number {seqno:?}, and the store {}", db.seqno());
                return Ok(Some(sent));
            }
            Err(Error::Busy { .. }) if waits.no_stall => count("writes refused as busy", 1),
            Err(Error::BatchTooLarge { len, max })
                if len > max && max == self.store.memory / 2 && needs_log => {}
            Err(Error::Invalid { option: "delete_range", what })
                if what.contains("greatest possible key") => {}
            Err(error) => return ok("write", Err(error)),
        }
        Ok(None)
    }

    pub(super) fn acknowledged(&mut self, order: u64, synced: bool) {
        self.history.written_up_to(order);
        if synced {
            self.history.log_synced_up_to(order);
        }
    }

    /// Runs a call that commits `writes`, and updates the model. Both return `None` if nothing was written.
    pub(super) fn commit<T>(
        &mut self,
        writes: &[Write],
        path: Path,
        call: impl FnOnce(&World) -> Check<Option<T>>,
    ) -> Check<Option<T>> {
        let before = self.before_commit()?;
        let at = Moment { order: self.next_number().into(), now: self.state.now };
        let mut entry =
            Entry { at, writes: writes.to_vec(), path, seqno: before.seqno + 1, has_failed: true };
        writes.iter().for_each(|write| self.note_size(write));
        let answer = match call(self) {
            Ok(Some(answer)) => answer,
            Ok(None) => return Ok(None),
            Err(halt) => {
                // After any other error, the commit must have left no trace.
                if halt.what.contains("outcome unknown") {
                    count("unknown outcomes", 1);
                    self.history.entries.push(entry);
                }
                return Err(halt);
            }
        };
        let numbers = self.db()?.seqno() - before.seqno;
        writes.iter().for_each(|write| self.state.apply(write, at, &self.gone));
        // Empty ranges make no commit, and so promise nothing.
        if numbers == 0 {
            return Ok(None);
        }
        // A write takes two sequence numbers at most, but a large commit skips many.
        if path != Path::Tables && numbers > 2 * writes.len() as u64 {
            count("large commits", 1);
            entry.path = Path::Tables;
            // It runs the keyspace's fold, though it counts as neither a flush nor a compaction.
            self.seen = None;
        }
        count("writes", writes.len() as u64);
        count("unlogged commits", (entry.path == Path::Unlogged).into());
        self.history.last = at.order;
        if entry.path == Path::Tables {
            self.history.synced();
            writes
                .iter()
                .filter(|write| write.1.key().is_some())
                .for_each(|write| self.history.flushed(write.0));
        }
        self.record(before, entry.path)?;
        self.history.entries.push(Entry { has_failed: false, ..entry });
        Ok(Some(answer))
    }

    fn note_size(&mut self, Write(keyspace, edit): &Write) {
        let (Some(open), Some(tree)) = (&mut self.open[*keyspace], &self.state.trees[*keyspace]) else {
            return;
        };
        let key = edit.key().map_or(edit.size(), |key| key.0.len());
        let below = match edit {
            Edit::Merge(key, _) => tree.map.get(key.as_ref()).map_or(0, |held| held.written().len()),
            _ => 0,
        };
        let size = stored_size(key, edit.size() - key + below);
        open.largest_entry = open.largest_entry.max(size);
        open.written_bytes += size;
        self.user_bytes += size;
        open.longest_key = open.longest_key.max(key);
        open.shrinks |= edit.key().is_none() || matches!(edit, Edit::PutExpiring(_, _, 0));
        open.had_expiries |= matches!(edit, Edit::PutExpiring(..));
    }

    pub(super) fn load(&mut self, keyspace: usize, load: Load, how: How) -> Check {
        for first in (load.first..).step_by(load.puts).take(load.commits) {
            let put = |index| Write(keyspace, Edit::Put(Key::scattered(index), self.fresh_value(load.len)));
            let writes: Vec<Write> = (first..first + load.puts).map(put).collect();
            self.write(&writes, how)?;
            if load.flushed {
                self.flush(Some(keyspace))?;
            }
            self.check_bounds()?;
        }
        Ok(())
    }

    pub(super) fn refusals(&self, keyspace: usize) -> Check {
        let (Some(handle), Some(choice)) = (self.handle(keyspace), self.choice(keyspace)) else {
            return Ok(());
        };
        let (long, key) = (vec![b'x'; MAX_KEY_LEN + 1], "must not be there");
        let mut batch = WriteBatch::new();
        refused!(batch.keyspace(handle).put(&long, ""), Error::KeyTooLong { .. })?;
        batch.keyspace(handle).put(key, "").unwrap();
        batch.put(&long, "");
        refused!(self.db()?.write(batch, Durability::Buffered), Error::KeyTooLong { .. })?;
        refused!(handle.put(&long, ""), Error::KeyTooLong { .. })?;
        refused!(handle.delete(&long), Error::KeyTooLong { .. })?;
        refused!(
            handle.with(WriteOptions::new(Durability::Synced).unlogged(choice.log)).put(key, ""),
            Error::Invalid { .. }
        )?;
        match choice.hook {
            Hook::Operator => {
                refused!(handle.put_expiring(key, "", Duration::from_secs(9)), Error::Invalid { .. })?
            }
            _ => refused!(handle.merge(key, ""), Error::Invalid { .. })?,
        }
        let given_up = handle.ingest(|writer| writer.put(key, "").and_then(|()| writer.put(key, "twice")));
        refused!(given_up, Error::Invalid { .. })?;
        if choice.hook == Hook::Fold {
            refused!(handle.ingest(|writer| writer.put(key, "")), Error::Invalid { .. })?;
        } else {
            self.refuse_tables(handle, key)?;
        }
        ensure!(
            handle.get(&long)?.is_none() && handle.get(key)?.is_none(),
            "a refused write has left a value"
        );
        Ok(())
    }
}
