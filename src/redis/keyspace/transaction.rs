//! [`Transaction`]: reads and writes of some keys that take effect together. [`Attempt`]: one that other
//! nodes must accept.

use super::pages::PageChanges;
use crate::error_reply::ErrorReply;
use crate::value::StoredValue;
use esker::Commit;
use std::any::Any;
use std::borrow::Cow;
use std::pin::Pin;
use std::time::Duration;

/// A result that takes a while. Nothing may happen before the future is first polled.
pub type Later<T> = Pin<Box<dyn Future<Output = Result<T, ErrorReply>> + Send>>;

/// The state of a key at `WATCH`, in a form that the keyspace chooses.
pub type Watch = Box<dyn Any + Send + Sync>;

/// Adds a key to the transaction that gave it, and reads it. It may be called on another thread.
pub type Reader = Box<dyn Fn(&[u8]) -> Result<Option<StoredValue>, ErrorReply> + Send + Sync>;

/// What runs in a transaction, once. It returns whether the transaction is to be committed.
pub type Work<'a> = &'a mut dyn FnMut(&mut dyn Transaction) -> bool;

/// Reads and writes of the keys with which the transaction began. Read a key before you write it: reads need
/// not show the transaction's own writes.
pub trait Transaction {
    /// What a key holds.
    fn get(&mut self, key: &[u8]) -> Result<Option<StoredValue>, ErrorReply>;

    /// Writes a value. `expires_at` is in milliseconds since 1970.
    fn put(&mut self, key: &[u8], value: Cow<'_, [u8]>, expires_at: Option<u64>);

    /// Deletes a key.
    fn delete(&mut self, key: &[u8]);

    /// Whether there is anything to commit.
    fn has_changes(&self) -> bool;

    /// The way to further keys, if the transaction of an [`Attempt`] can take any.
    fn reader(&self) -> Option<Reader> {
        None
    }

    /// Names a new page that the changes need. The transaction of a cache fails if the page goes before the
    /// commit.
    fn rest_on(&mut self, _page: &[u8]) {}

    /// Hands the transaction of an [`Attempt`] the pages to remove once its outcome is known.
    fn add_pages(&mut self, _pages: PageChanges) {}

    /// Starts to watch a key. Only the transaction of an [`Attempt`] is asked.
    fn watch(&mut self, _key: &[u8]) -> Result<Watch, ErrorReply> {
        Ok(Box::new(()))
    }

    /// Whether a key was neither written nor has expired since `watch` began. A keyspace that cannot tell
    /// says no.
    fn is_intact(&mut self, _key: &[u8], _watch: &Watch) -> Result<bool, ErrorReply> {
        Ok(false)
    }
}

/// A transaction on the values that its keys are assumed to hold.
pub trait Attempt: Send + Sync {
    /// The assumed values, and the changes to them.
    fn transaction(&mut self) -> &mut dyn Transaction;

    /// Has the values confirmed, and writes the changes. If the keys hold other values, returns the next
    /// attempt instead.
    fn commit(self: Box<Self>) -> Later<Option<Box<dyn Attempt>>>;

    /// Whether the values were read from the replicas. Otherwise they are a guess, on which no reply may
    /// rest.
    fn is_confirmed(&self) -> bool {
        true
    }

    /// Says that the command has needed this long to make the changes, and may need as long again.
    fn allow_for(&mut self, _long_run: Duration) {}

    /// Says that the command has stopped halfway, because a page was gone. Other writers should wait for its
    /// next attempt.
    fn missed_page(&mut self) {}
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
