//! [`Batch`]: consecutive commands of a pipeline that run on one workspace. So a header is read and written
//! once for all of them.

use super::run::Run;
use crate::args::{Args, KeptArgs};
use crate::execution::command::{Command, Flag, PipelineWrites, Role};
use crate::execution::storage::{Terms, WatchedKeys, write};
use crate::execution::waits::Reservation;
use crate::keyspace::KeyAccess;
use std::ops::Range;

/// A batch ends at this many commands, or at this many bytes of arguments.
const COMMANDS: usize = 256;
const BYTES: usize = 32 << 10;

/// Commands that were [deferred](crate::Executor::defer), and have not run yet.
#[derive(Debug, Default)]
pub struct Batch {
    words: KeptArgs,
    /// Each command, and which of the words it has.
    commands: Vec<(&'static Command, Range<usize>)>,
    /// Where their replies are in the output.
    replies: Vec<Range<usize>>,
}

impl Batch {
    /// The number of commands.
    pub fn len(&self) -> usize {
        self.commands.len()
    }

    /// Whether there is no command.
    pub fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// Adds a command, if its reply is short and there is room.
    pub(crate) fn add(&mut self, command: &'static Command, args: Args<'_>) -> bool {
        let has_count = args.len() > 2 && command.has_role(Role::MayPop);
        let bytes = self.words.cost() + args.iter().map(<[u8]>::len).sum::<usize>();
        if !command.has(Flag::Batched) || has_count || self.len() == COMMANDS || bytes > BYTES {
            return false;
        }
        let first = self.words.args().len();
        args.iter().for_each(|word| self.words.push(word));
        self.commands.push((command, first..first + args.len()));
        true
    }

    /// Runs the commands, and forgets them. Returns `false` if that has had no effect.
    pub(crate) fn run(&mut self, run: Run<'_>, writes: &mut PipelineWrites, output: &mut Vec<u8>) -> bool {
        let is_written = self.write(run, writes, output);
        self.words.clear();
        self.commands.clear();
        is_written
    }

    fn write(&mut self, mut run: Run<'_>, writes: &mut PipelineWrites, output: &mut Vec<u8>) -> bool {
        let (start, storage, words) =
            (output.len(), run.redis.collections.of(run.keyspace), self.words.args());
        let commands = || {
            self.commands.iter().map(|(command, own)| (*command, words.split_at(own.end).0.from(own.start)))
        };
        let terms = Terms {
            watched: &WatchedKeys::new(),
            database: 0,
            reservation: &Reservation::default(),
            is_locked: true,
        };
        if commands().any(|(command, _)| command.access == KeyAccess::Atomic) {
            run.host.note_atomic(run.session.database);
        }
        let keys = commands().flat_map(|(command, args)| command.keys_of(args));
        // One by one, the commands can wait for the end of a pause, or run again.
        let Ok(_held) = storage.collections.headers.lock(keys) else { return false };
        self.replies.clear();
        let ran = commands().try_for_each(|(command, args)| {
            let before = output.len();
            run.step(command, args, output, start).map(|()| self.replies.push(before..output.len()))
        });
        if ran.is_ok()
            && let Ok(commit) = write(storage, &mut run.workspace, terms)
        {
            writes.add_shared_commit(commit, self.replies.iter().cloned());
            let keys = commands().flat_map(|(command, args)| command.keys_read(args, run.session));
            writes.hold_reads(&**run.keyspace, keys, &self.replies);
            return true;
        }
        output.truncate(start);
        run.session.effects = Default::default();
        false
    }
}
