//! [`PipelineWrites`]: the blind writes of one pipeline, collected in one batch.
//!
//! A blind write does not depend on what is stored, so its reply is known at once. The reply goes to the
//! output while the write is still in the batch: such a reply is *unconfirmed*. The batch becomes visible
//! before anything that could see its writes: a read, a read-modify-write, a change of the database, the end
//! of the input. Nothing is sent before the last write is durable, and so are the writes of others that a
//! reply shows. If a write fails, [`PipelineWrites::confirm`] replaces these replies by errors.

use crate::args::KeptArgs;
use crate::error_reply::ErrorReply;
use crate::keyspace::{Keyspace, Put, Reach, wait_durable};
use crate::reply::Reply;
use esker::Commit;
use std::ops::Range;
use std::sync::Arc;

/// The batch is written as soon as it reaches this many bytes.
const BATCH_BYTES: usize = 128 << 10;

/// A command with this many bytes is written on its own. A copy into the batch would cost more than the batch
/// saves.
const LARGE_BYTES: usize = 8 << 10;

/// The puts of one command. They end at `end` in [`PipelineWrites::expiries`].
struct CommandPuts {
    end: usize,
    /// Whether this command has an entry in `PipelineWrites::unconfirmed`.
    has_reply: bool,
}

/// The writes of a pipeline whose replies are not sent yet.
#[derive(Default)]
pub struct PipelineWrites {
    /// The local keyspace that the batch is written to.
    keyspace: Option<Arc<dyn Keyspace>>,
    /// The keys and values of the batch, in turn.
    pairs: KeptArgs,
    expiries: Vec<Option<u64>>,
    commands: Vec<CommandPuts>,
    /// The byte ranges in the output of the *unconfirmed* replies: those whose writes are not yet known to be
    /// durable.
    unconfirmed: Vec<Range<usize>>,
    /// How many of the unconfirmed replies are to writes that are visible already.
    visible: usize,
    /// Replies to writes that failed, and the errors.
    failed: Vec<(Range<usize>, ErrorReply)>,
    /// The last write that became visible. When it is durable, so are all before it.
    last: Option<Commit>,
    /// The sync of the writes of others that the replies show. They may have asked for more than `last`.
    shown: Option<Commit>,
}

fn put_all(keyspace: &dyn Keyspace, puts: &[Put<'_>]) -> Result<Option<Commit>, ErrorReply> {
    let Reach::Local(local) = keyspace.reach() else { unreachable!("only local keyspaces get batches") };
    local.put_all(puts)
}

impl PipelineWrites {
    /// Adds the blind writes of a command to a local keyspace. `reply` is the byte range of its reply in the
    /// output.
    pub(crate) fn put(
        &mut self,
        keyspace: &Arc<dyn Keyspace>,
        puts: &[Put<'_>],
        reply: Range<usize>,
    ) -> Result<(), ErrorReply> {
        if puts.iter().map(|put| put.key.len() + put.value.len()).sum::<usize>() >= LARGE_BYTES {
            self.flush();
            return put_all(&**keyspace, puts).map(|commit| self.add_commit(commit, reply));
        }
        if !self.keyspace.as_ref().is_some_and(|now| Arc::ptr_eq(now, keyspace)) {
            self.flush();
            self.keyspace = Some(keyspace.clone());
        }
        for put in puts {
            self.pairs.push(put.key);
            self.pairs.push(put.value);
            self.expiries.push(put.expires_at);
        }
        self.unconfirmed.push(reply);
        self.commands.push(CommandPuts { end: self.expiries.len(), has_reply: true });
        if self.pairs.cost() >= BATCH_BYTES {
            self.flush();
        }
        Ok(())
    }

    /// Whether any reply may still be replaced by an error. A replacement shifts later offsets in the output.
    pub(crate) fn has_unconfirmed(&self) -> bool {
        !self.unconfirmed.is_empty() || !self.failed.is_empty()
    }

    /// Records a write that became visible outside of the batch, if there is one, and where its reply is in
    /// the output.
    pub(crate) fn add_commit(&mut self, commit: Option<Commit>, reply: Range<usize>) {
        self.add_shared_commit(commit, std::iter::once(reply));
    }

    /// Like [`add_commit`](PipelineWrites::add_commit), for a write of several commands.
    pub(crate) fn add_shared_commit(
        &mut self,
        commit: Option<Commit>,
        replies: impl Iterator<Item = Range<usize>>,
    ) {
        if commit.is_some() {
            debug_assert!(self.commands.is_empty(), "an earlier write is not visible yet");
            self.unconfirmed.extend(replies);
            self.visible = self.unconfirmed.len();
            self.last = commit;
        }
    }

    /// Holds back replies that may show a write which is not durable yet. `keys` are those that their
    /// commands have read, and `None` among them stands for any. Call this after adding their commit.
    pub(crate) fn hold_reads<'k>(
        &mut self,
        keyspace: &dyn Keyspace,
        mut keys: impl Iterator<Item = Option<&'k [u8]>>,
        replies: &[Range<usize>],
    ) {
        let (Reach::Local(local), Some(first)) = (keyspace.reach(), replies.first()) else { return };
        let has_commit = self.holds_reply(first.start);
        // A command that reads has made the collected writes visible first.
        let is_blind = !self.commands.is_empty();
        if is_blind || first.is_empty() || has_commit && local.syncs_writes() {
            return;
        }
        let Some(sync) = keys.find_map(|key| local.pending_sync(key)) else { return };
        self.shown = Some(sync);
        if !has_commit {
            self.unconfirmed.extend_from_slice(replies);
            self.visible = self.unconfirmed.len();
        }
    }

    /// Whether a reply at or after offset `from` waits for a write.
    fn holds_reply(&self, from: usize) -> bool {
        self.unconfirmed.last().is_some_and(|reply| reply.start >= from)
    }

    /// Stops tracking the replies at or after offset `from`, which the caller removes from the output. Their
    /// writes still take effect.
    pub fn forget_replies(&mut self, from: usize) {
        while self.holds_reply(from) {
            self.unconfirmed.pop();
            if let Some(command) = self.commands.iter_mut().rfind(|command| command.has_reply) {
                command.has_reply = false;
            }
        }
        self.visible = self.visible.min(self.unconfirmed.len());
        self.failed.retain(|(reply, _)| reply.start < from);
    }

    /// Makes the collected writes visible.
    #[inline]
    pub fn flush(&mut self) {
        if !self.commands.is_empty() {
            self.write_batch();
        }
    }

    /// Writes the batch atomically. If that fails, the puts of each command are written separately, because
    /// only one of the commands may be the cause.
    fn write_batch(&mut self) {
        let Some(keyspace) = self.keyspace.as_deref() else { return };
        let pairs = self.pairs.args();
        let put = |at: usize| Put {
            key: pairs.get(2 * at),
            value: pairs.get(2 * at + 1),
            expires_at: self.expiries[at],
        };
        // A client without a pipeline causes no allocation.
        let puts: &[Put<'_>] = match self.expiries.len() {
            1 => &[put(0)],
            count => &(0..count).map(put).collect::<Vec<_>>(),
        };
        match put_all(keyspace, puts) {
            Ok(commit) => self.last = commit.or(self.last.take()),
            Err(error) => {
                let mut replies = self.unconfirmed.split_off(self.visible).into_iter();
                let mut start = 0;
                for &CommandPuts { end, has_reply } in &self.commands {
                    let own = &puts[start..end];
                    start = end;
                    // A command whose reply is suppressed is retried too.
                    let reply = if has_reply { replies.next() } else { None };
                    // A command that was alone in the batch has had its attempt.
                    let was_alone = own.len() == puts.len();
                    let result = if was_alone { Err(error.clone()) } else { put_all(keyspace, own) };
                    match result {
                        Ok(commit) => {
                            self.last = commit.or(self.last.take());
                            self.unconfirmed.extend(reply);
                        }
                        Err(error) => self.failed.extend(reply.map(|reply| (reply, error))),
                    }
                }
            }
        }
        self.pairs.clear();
        self.expiries.clear();
        self.commands.clear();
        self.visible = self.unconfirmed.len();
    }

    /// Waits until all writes are durable, and replaces the replies to those that failed by errors. Then
    /// `output` may be sent.
    pub async fn confirm(&mut self, output: &mut Vec<u8>) {
        self.flush();
        for commit in [self.last.take(), self.shown.take()].into_iter().flatten() {
            if let Err(error) = wait_durable(commit).await {
                self.fail_all(error);
            }
        }
        self.correct_replies(output);
    }

    /// Records that the visible writes did not become durable.
    fn fail_all(&mut self, error: esker::Error) {
        let error = ErrorReply::from(error);
        let replies = self.unconfirmed.drain(..);
        self.failed.extend(replies.map(|reply| (reply, error.clone())));
    }

    /// Replaces the replies to failed writes by errors. All other writes must be durable.
    fn correct_replies(&mut self, output: &mut Vec<u8>) {
        if !self.failed.is_empty() {
            self.failed.sort_unstable_by_key(|(reply, _)| reply.start);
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
        (self.visible, self.keyspace) = (0, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plain::PlainKeyspace;
    use esker::{Db, Durability};

    fn put(writes: &mut PipelineWrites, keyspace: &Arc<dyn Keyspace>, output: &mut Vec<u8>, key: &str) {
        let start = output.len();
        output.extend_from_slice(b"+OK\r\n");
        let put = Put { key: key.as_bytes(), value: b"v", expires_at: None };
        writes.put(keyspace, &[put], start..output.len()).unwrap();
    }

    #[test]
    fn the_reply_to_a_failed_write_becomes_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::open(dir.path()).unwrap();
        let keyspace: Arc<dyn Keyspace> =
            Arc::new(PlainKeyspace::open(&db, "default", Durability::Buffered).unwrap());
        let (mut writes, mut output) = (PipelineWrites::default(), Vec::new());
        put(&mut writes, &keyspace, &mut output, "a");
        writes.flush();
        assert!(db.get("a").unwrap().is_some());
        output.extend_from_slice(b":7\r\n");
        db.close().unwrap();
        put(&mut writes, &keyspace, &mut output, "b");
        put(&mut writes, &keyspace, &mut output, "c");
        output.extend_from_slice(b"$1\r\nx\r\n");
        // This reply is suppressed, so nothing is corrected.
        put(&mut writes, &keyspace, &mut output, "d");
        writes.forget_replies(output.len() - 5);
        output.truncate(output.len() - 5);
        writes.flush();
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
        let keyspace: Arc<dyn Keyspace> =
            Arc::new(PlainKeyspace::open(&db, "default", Durability::Synced).unwrap());
        let (mut writes, mut output) = (PipelineWrites::default(), Vec::new());
        put(&mut writes, &keyspace, &mut output, "a");
        output.extend_from_slice(b"_\r\n");
        put(&mut writes, &keyspace, &mut output, "b");
        writes.flush();
        writes.fail_all(esker::Error::Closed);
        writes.correct_replies(&mut output);
        let error = format!("-{}\r\n", ErrorReply::from(esker::Error::Closed));
        assert_eq!(String::from_utf8(output).unwrap(), format!("{error}_\r\n{error}"));
        // The next pipeline is not affected.
        let mut output = Vec::new();
        put(&mut writes, &keyspace, &mut output, "c");
        writes.flush();
        writes.correct_replies(&mut output);
        assert_eq!(output, b"+OK\r\n");
    }
}
