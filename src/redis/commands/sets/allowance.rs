//! [`Allowance`]: bounds the memory of a command that must collect members before it can answer.

use crate::collection::Collection;
use crate::error_reply::ErrorReply;
use crate::execution::CommandContext;

/// What a collected item costs besides its bytes: its vector, and the overhead of the allocator.
const ITEM_BYTES: usize = 48;

/// The memory that a command has used, and may use.
#[derive(Clone, Copy)]
pub(crate) struct Allowance {
    used: usize,
    limit: usize,
    /// What sets the limit.
    source: &'static str,
}

impl Allowance {
    pub(crate) fn new(context: &CommandContext<'_>) -> Allowance {
        let options = &context.redis.options;
        Allowance { used: 0, limit: options.max_batch_bytes, source: options.batch_limit_source }
    }

    /// Counts an item of this size, and refuses the command if that is too much.
    pub(crate) fn take(&mut self, bytes: usize) -> Result<(), ErrorReply> {
        self.used += bytes + ITEM_BYTES;
        self.check(0)
    }

    /// Refuses the command if the result that it is going to store has become too large. Its pages wait in
    /// memory until then.
    pub(crate) fn check_result(&self, result: &Collection) -> Result<(), ErrorReply> {
        self.check(result.held_bytes())
    }

    /// Refuses the command if it may not hold `more` bytes besides those that are counted.
    pub(crate) fn check(&self, more: usize) -> Result<(), ErrorReply> {
        if self.used + more <= self.limit {
            Ok(())
        } else {
            Err(ErrorReply::refusal(format!(
                "ERR the command needs more memory than the {} bytes that {}; nothing was done",
                self.limit, self.source
            )))
        }
    }
}
