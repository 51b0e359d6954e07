//! [`Options`]: the limits of commands.

use crate::error_reply::ErrorReply;
use crate::value::refuse_collection;
use std::time::Duration;

/// The longest value that Redis takes.
const REDIS_VALUE_BYTES: usize = 512 << 20;

/// The limits of commands. Errors call them by the names of the options of `esker serve`.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The most bytes of a key and its value.
    pub max_pair_bytes: usize,
    /// The most bytes of a key.
    pub max_key_bytes: usize,
    /// The most bytes of the commands that `MULTI` queues, and of the watched keys.
    pub max_request_bytes: usize,
    /// The most bytes of a reply that is made of many keys or values.
    pub client_output_limit: usize,
    /// How long a script may run.
    pub script_time_limit: Duration,
    /// The most bytes that a transaction or script may read and write.
    pub max_batch_bytes: usize,
    /// What sets `max_batch_bytes`, to end a sentence such as "it writes more than the 9 bytes that".
    pub batch_limit_source: &'static str,
}

impl Options {
    /// Limits that suit `db`: nothing is larger than one of its batches, and a script gets five seconds.
    pub fn of(db: &esker::Db) -> Options {
        let bytes = db.max_batch_bytes();
        Options {
            max_pair_bytes: bytes,
            max_key_bytes: esker::MAX_KEY_LEN,
            max_request_bytes: bytes,
            client_output_limit: bytes,
            script_time_limit: Duration::from_secs(5),
            max_batch_bytes: bytes,
            batch_limit_source: "the memory budget allows",
        }
    }

    /// Refuses a pair that is over the limits.
    pub fn check_pair(&self, key: &[u8], value_len: usize) -> Result<(), ErrorReply> {
        let (len, limit) = (key.len().saturating_add(value_len), self.max_pair_bytes);
        let what = if len > limit {
            format!(
                "ERR the pair has {len} bytes and the limit is {limit}; the option max-pair-bytes sets it"
            )
        } else if key.len() > self.max_key_bytes {
            format!("ERR the key has {} bytes and the limit is {}", key.len(), self.max_key_bytes)
        } else {
            return Ok(());
        };
        Err(if value_len > REDIS_VALUE_BYTES { ErrorReply::new(what) } else { ErrorReply::refusal(what) })
    }

    /// Refuses a string that is over the limits, or that would be read as a collection.
    pub fn check_string(&self, key: &[u8], value: &[u8]) -> Result<(), ErrorReply> {
        self.check_pair(key, value.len())?;
        refuse_collection(value)
    }
}
