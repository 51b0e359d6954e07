//! [`PipelineWrites`]: the blind writes of one pipeline, collected in one batch.
//!
//! A blind write does not depend on what is stored, so its reply is known at once. The reply goes to the output while the write
//! is still in the batch: such a reply is *unconfirmed*. The batch becomes visible before anything that could see its writes: a
//! read, a read-modify-write, a change of the database, the end of the input. Nothing is sent before the last write is durable.
//! If a write fails, [`PipelineWrites::correct_replies`] replaces its reply by an error.

use super::error_reply::ErrorReply;
use super::reply::Reply;
use crate::database::{Expiry, PlainKeyspace, ReplicatedKeyspace, Stripes, hash};
use esker::{Commit, WriteBatch};
use esker_cluster::store::{KeyspaceId, Pair};
use std::ops::Range;
use std::sync::Arc;

/// The batch is written as soon as it reaches this many bytes.
const BATCH_BYTES: usize = 128 << 10;

/// A key in the batch. Its bytes end at `end` in [`PipelineWrites::keys`].
#[derive(Debug)]
struct BatchedKey {
    hash: u64,
    expires_at: Option<u64>,
    end: usize,
}

/// The pairs of one command. They end at `end` in [`PipelineWrites::pairs`].
#[derive(Debug)]
struct CommandPairs {
    end: usize,
    /// Whether this command has an entry in `PipelineWrites::unconfirmed`.
    has_reply: bool,
}

/// The blind writes of a pipeline.
#[derive(Debug, Default)]
pub(crate) struct PipelineWrites {
    /// The plain keyspace that `batch` is written to.
    plain: Option<Arc<PlainKeyspace>>,
    batch: WriteBatch,
    /// The replicated keyspace that `pairs` are written to. This node has its only copy.
    replicated: Option<(Arc<ReplicatedKeyspace>, KeyspaceId)>,
    pairs: Vec<Pair>,
    pair_bytes: usize,
    commands: Vec<CommandPairs>,
    /// The keys in `batch`, one after the other.
    keys: Vec<u8>,
    batched_keys: Vec<BatchedKey>,
    /// The byte ranges in the output of the *unconfirmed* replies: those whose writes are not yet known to be durable.
    unconfirmed: Vec<Range<usize>>,
    /// How many of the unconfirmed replies are to writes that are visible already.
    visible: usize,
    /// Replies to writes that failed, and the errors.
    failed: Vec<(Range<usize>, ErrorReply)>,
    /// The last write that became visible. When it is durable, so are all before it.
    last: Option<Commit>,
}

/// Whether the writes are durable.
#[derive(Debug)]
pub(crate) enum WritesStatus {
    /// They are durable, or have failed, or there were none.
    Done,
    /// They are durable once this commit is.
    Pending(Commit),
}

impl PipelineWrites {
    /// Adds a blind write to a plain keyspace.
    pub(crate) fn put(&mut self, keyspace: &Arc<PlainKeyspace>, key: &[u8], value: &[u8], expiry: Expiry) {
        if !self.plain.as_ref().is_some_and(|now| Arc::ptr_eq(now, keyspace)) || !self.pairs.is_empty() {
            self.flush();
            self.plain = Some(keyspace.clone());
        }
        let expires_at = keyspace.put_to(&mut self.batch, key, value, expiry, None);
        self.keys.extend_from_slice(key);
        self.batched_keys.push(BatchedKey { hash: hash(key), expires_at, end: self.keys.len() });
    }

    /// Adds a blind write to a replicated keyspace of which this node has the only copy.
    pub(crate) fn put_replicated(&mut self, keyspace: &Arc<ReplicatedKeyspace>, id: KeyspaceId, pair: Pair) {
        let is_same = |(now, _): &(Arc<ReplicatedKeyspace>, KeyspaceId)| Arc::ptr_eq(now, keyspace);
        if !self.replicated.as_ref().is_some_and(is_same) || !self.batch.is_empty() {
            self.flush();
            self.replicated = Some((keyspace.clone(), id));
        }
        self.pair_bytes += pair.key.len() + pair.value.len();
        self.pairs.push(pair);
    }

    /// Whether any reply may still be replaced by an error. A replacement shifts later offsets in the output.
    pub(crate) fn has_unconfirmed(&self) -> bool {
        !self.unconfirmed.is_empty() || !self.failed.is_empty()
    }

    /// Ends the writes of one command. `reply` is the byte range of that command's reply in the output.
    pub(crate) fn add_reply(&mut self, reply: Range<usize>) {
        self.unconfirmed.push(reply);
        self.commands.push(CommandPairs { end: self.pairs.len(), has_reply: true });
        if self.batch.byte_len() + self.pair_bytes >= BATCH_BYTES {
            self.flush();
        }
    }

    /// Records a write that became visible outside of the batch, and where its reply is in the output.
    pub(crate) fn add_commit(&mut self, commit: Commit, reply: Range<usize>) {
        debug_assert!(self.batch.is_empty() && self.pairs.is_empty(), "an earlier write is not visible yet");
        self.unconfirmed.push(reply);
        self.visible = self.unconfirmed.len();
        self.last = Some(commit);
    }

    /// Stops tracking the replies at or after offset `from`, which the caller removes from the output. Their writes still take
    /// effect.
    pub(crate) fn forget_replies(&mut self, from: usize) {
        while self.unconfirmed.last().is_some_and(|reply| reply.start >= from) {
            self.unconfirmed.pop();
            if let Some(command) = self.commands.iter_mut().rfind(|command| command.has_reply) {
                command.has_reply = false;
            }
        }
        self.visible = self.visible.min(self.unconfirmed.len());
        self.failed.retain(|(reply, _)| reply.start < from);
    }

    /// Makes the collected writes visible.
    pub(crate) fn flush(&mut self) {
        if !self.pairs.is_empty() {
            self.flush_pairs();
        } else if !self.batch.is_empty() {
            match self.submit() {
                Ok(commit) => self.last = Some(commit),
                Err(error) => {
                    let error = ErrorReply::from(error);
                    let replies = self.unconfirmed.drain(self.visible..);
                    self.failed.extend(replies.map(|reply| (reply, error.clone())));
                }
            }
            self.batch.clear();
            self.keys.clear();
            self.batched_keys.clear();
        } else {
            return;
        }
        self.commands.clear();
        self.visible = self.unconfirmed.len();
    }

    /// Writes all pairs atomically. If that fails, the pairs of each command are written separately, because only one of the
    /// commands may be the cause.
    fn flush_pairs(&mut self) {
        let pairs = std::mem::take(&mut self.pairs);
        self.pair_bytes = 0;
        let Some((keyspace, id)) = &self.replicated else { return };
        let error = match keyspace.put_here(*id, &pairs) {
            Ok(commit) => return self.last = commit.or(self.last.take()),
            Err(failure) => ErrorReply::from(failure),
        };
        let mut replies = self.unconfirmed.split_off(self.visible).into_iter();
        let mut start = 0;
        for &CommandPairs { end, has_reply } in &self.commands {
            let own = pairs.get(start..end).unwrap_or_default();
            start = end;
            let retried = match own.len() == pairs.len() {
                true => Err(error.clone()),
                false => keyspace.put_here(*id, own).map_err(ErrorReply::from),
            };
            // A command whose reply is suppressed is retried too.
            let reply = if has_reply { replies.next() } else { None };
            match retried {
                Ok(commit) => {
                    self.last = commit.or(self.last.take());
                    self.unconfirmed.extend(reply);
                }
                Err(error) => self.failed.extend(reply.map(|reply| (reply, error))),
            }
        }
    }

    fn submit(&mut self) -> esker::Result<Commit> {
        let Some(keyspace) = &self.plain else { return Err(esker::Error::Closed) };
        let mut stripes = Stripes::default();
        self.batched_keys.iter().for_each(|key| stripes.add(Stripes::of(key.hash)));
        let _held = keyspace.locks.shared(stripes);
        let mut start = 0;
        for BatchedKey { expires_at, end, .. } in &self.batched_keys {
            keyspace.note_write(self.keys.get(start..*end).unwrap_or_default(), *expires_at);
            start = *end;
        }
        keyspace.submit_deferred(&self.batch)
    }

    /// Makes all writes visible, and returns whether they are durable.
    pub(crate) fn finish(&mut self) -> WritesStatus {
        self.flush();
        match self.last.take() {
            Some(commit) if commit.poll().is_none() => WritesStatus::Pending(commit),
            Some(commit) => {
                if let Some(Err(error)) = commit.poll() {
                    self.fail_all(error);
                }
                WritesStatus::Done
            }
            None => WritesStatus::Done,
        }
    }

    /// Records that the visible writes did not become durable.
    pub(crate) fn fail_all(&mut self, error: esker::Error) {
        let error = ErrorReply::from(error);
        let replies = self.unconfirmed.drain(..);
        self.failed.extend(replies.map(|reply| (reply, error.clone())));
    }

    /// Replaces the replies to failed writes by errors. All other writes must be durable.
    pub(crate) fn correct_replies(&mut self, output: &mut Vec<u8>) {
        if !self.failed.is_empty() {
            self.failed.sort_by_key(|(reply, _)| reply.start);
            let before = std::mem::take(output);
            let mut copied = 0;
            for (reply, error) in self.failed.drain(..) {
                output.extend_from_slice(before.get(copied..reply.start).unwrap_or_default());
                Reply::new(output, false).error(error.text());
                copied = reply.end;
            }
            output.extend_from_slice(before.get(copied..).unwrap_or_default());
        }
        self.unconfirmed.clear();
        self.commands.clear();
        self.visible = 0;
        (self.plain, self.replicated) = (None, None);
    }
}

/// Makes a write durable, and waits until it is.
pub(crate) async fn wait_durable(commit: Commit) -> esker::Result<()> {
    commit.begin();
    if let Some(result) = commit.poll() {
        return result;
    }
    let (done, result) = tokio::sync::oneshot::channel();
    commit.on_done(move |result| drop(done.send(result)));
    result.await.unwrap_or(Err(esker::Error::Closed))
}

#[cfg(test)]
mod tests {
    use super::*;
    use esker::{Db, Durability};

    fn put(writes: &mut PipelineWrites, keyspace: &Arc<PlainKeyspace>, output: &mut Vec<u8>, key: &str) {
        let start = output.len();
        writes.put(keyspace, key.as_bytes(), b"v", Expiry::Never);
        output.extend_from_slice(b"+OK\r\n");
        writes.add_reply(start..output.len());
    }

    #[test]
    fn the_reply_to_a_failed_write_becomes_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::open(dir.path()).unwrap();
        let keyspace = Arc::new(PlainKeyspace::open(&db, "default", Durability::Buffered).unwrap());
        let (mut writes, mut output) = (PipelineWrites::default(), Vec::new());
        put(&mut writes, &keyspace, &mut output, "a");
        writes.flush();
        assert!(keyspace.get(b"a").unwrap().is_some());
        output.extend_from_slice(b":7\r\n");
        db.close().unwrap();
        put(&mut writes, &keyspace, &mut output, "b");
        put(&mut writes, &keyspace, &mut output, "c");
        output.extend_from_slice(b"$1\r\nx\r\n");
        // This reply is suppressed, so nothing is corrected.
        put(&mut writes, &keyspace, &mut output, "d");
        writes.forget_replies(output.len() - 5);
        output.truncate(output.len() - 5);
        assert!(matches!(writes.finish(), WritesStatus::Done));
        // Offsets are not final until the replies to failed writes are replaced.
        assert!(writes.has_unconfirmed());
        writes.correct_replies(&mut output);
        assert!(!writes.has_unconfirmed());
        let error = ErrorReply::from(esker::Error::Closed);
        let error = format!("-{error}\r\n");
        assert_eq!(String::from_utf8(output).unwrap(), format!("+OK\r\n:7\r\n{error}{error}$1\r\nx\r\n"));
    }

    #[test]
    fn writes_that_do_not_become_durable_get_errors() {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::open(dir.path()).unwrap();
        let keyspace = Arc::new(PlainKeyspace::open(&db, "default", Durability::Synced).unwrap());
        let (mut writes, mut output) = (PipelineWrites::default(), Vec::new());
        put(&mut writes, &keyspace, &mut output, "a");
        output.extend_from_slice(b"_\r\n");
        put(&mut writes, &keyspace, &mut output, "b");
        let _ = writes.finish();
        writes.fail_all(esker::Error::Closed);
        writes.correct_replies(&mut output);
        let error = format!("-{}\r\n", ErrorReply::from(esker::Error::Closed));
        assert_eq!(String::from_utf8(output).unwrap(), format!("{error}_\r\n{error}"));
        // The next pipeline is not affected.
        let mut output = Vec::new();
        put(&mut writes, &keyspace, &mut output, "c");
        let _ = writes.finish();
        writes.correct_replies(&mut output);
        assert_eq!(output, b"+OK\r\n");
    }
}
