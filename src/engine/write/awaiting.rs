//! [`CommitFuture`]: lets async code await a [`Commit`], with any runtime or none.

use super::submitted::Commit;
use crate::error::Result;
use crate::fork::Origin;
use crate::workers::Awaited;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

/// A future that resolves when a submitted write is as durable as requested. Its output is the same as the
/// result of [`Commit::wait`]. `commit.await` creates this future. Dropping the future does not cancel the
/// write.
///
/// The store's sync thread wakes the task, so no thread of the runtime waits for the device. However,
/// `submit` itself blocks while flushes or compactions are behind, unless
/// [`no_stall`](crate::WriteOptions::no_stall) is set.
///
/// ```
/// use esker::{Db, Durability, WriteBatch, WriteOptions};
///
/// async fn save(db: &Db, key: &str, value: &str) -> esker::Result<()> {
///     let mut batch = WriteBatch::new();
///     batch.put(key, value);
///     db.submit(&batch, WriteOptions::new(Durability::Synced))?.await
/// }
/// # let dir = tempfile::tempdir()?;
/// # let db = Db::open(dir.path())?;
/// # let mut saving = std::pin::pin!(save(&db, "k", "v"));
/// # let mut context = std::task::Context::from_waker(std::task::Waker::noop());
/// # while saving.as_mut().poll(&mut context)?.is_pending() {}
/// # assert!(db.contains_key("k")?);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
#[must_use = "await it to learn whether the write is durable"]
pub struct CommitFuture {
    shared: Arc<Awaited<Result<()>>>,
    origin: Origin,
}

impl IntoFuture for Commit {
    type Output = Result<()>;
    type IntoFuture = CommitFuture;

    fn into_future(self) -> CommitFuture {
        let shared = Arc::new(Awaited::new());
        let future = CommitFuture { shared: shared.clone(), origin: self.origin() };
        self.on_done(move |result| shared.deliver(result));
        future
    }
}

impl Future for CommitFuture {
    type Output = Result<()>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        self.origin.check()?;
        self.shared.poll(context)
    }
}
