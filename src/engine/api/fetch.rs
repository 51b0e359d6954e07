//! [`Fetch`]: a get that does not block its caller.

use super::Keyspace;
use crate::fork::Origin;
use crate::fs::no_wait;
use crate::read::{Reach, ReadOptions, ReadPoint, ReadState};
use crate::wal::Lsn;
use crate::workers::{Awaited, Fetchers};
use crate::write::committer::Committer;
use crate::{Error, Result, Slice};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

type Answer = Result<Option<Slice>>;

/// The future that [`Keyspace::fetch`] returns. Its output is that of [`Keyspace::get`].
///
/// Like a cursor, it keeps the tables of its moment, but does not keep the store open. Dropping it cancels a
/// read that has not begun.
#[must_use = "await it, or ask `if_ready`"]
pub struct Fetch(Stage);

enum Stage {
    Ready(Answer),
    WouldWait(Arc<Request>, Arc<Fetchers>),
    Running(Arc<Awaited<Answer>>, Origin),
}

struct Request {
    state: Arc<ReadState>,
    point: ReadPoint,
    key: Vec<u8>,
    options: ReadOptions,
    /// Set if the log must first be synced up to this position.
    awaited: Option<(Arc<Committer>, Lsn)>,
}

/// # Read in async code
impl Keyspace {
    /// Like [`get`](Keyspace::get), but does not wait for the device. If the answer is in memory, the result
    /// [has it](Fetch::if_ready) at once. Otherwise await the result, with any runtime. One of up to 64
    /// threads of the store then reads the value that the key had during this call. If no thread can be
    /// started, the awaiting task reads it.
    ///
    /// This call opens no file. It takes what the page cache has if the system can tell that: Linux can for
    /// files of the process's user, on most file systems. If in doubt, it says that a get would wait. It can
    /// still wait itself in these cases:
    /// - The system has evicted a page of a memory map since the store saw it in memory. Nothing tells the
    ///   store of that. Once the tables exceed memory, this concerns only indexes and filters.
    ///   [`TableIo::Pread`](crate::options::TableIo::Pread) avoids maps.
    /// - The system has swapped out memory of the process.
    /// - A compaction replaces tables during the call. The last reader of a table closes it.
    /// - The files come from an [`Env`](crate::env::Env) of your own, which the store reads as usual.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// async fn is_known(db: &esker::Db, user: &str) -> esker::Result<bool> {
    ///     Ok(db.fetch(user).await?.is_some())
    /// }
    ///
    /// db.put("ada", "1815")?;
    /// match db.fetch("ada").if_ready() {
    ///     Some(value) => assert_eq!(value?.unwrap(), "1815"),
    ///     None => println!("that would wait for the device"),
    /// }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias("async", "get_async"))]
    pub fn fetch(&self, key: impl AsRef<[u8]>) -> Fetch {
        self.fetch_with(key.as_ref(), &ReadOptions::default())
    }

    pub(crate) fn fetch_with(&self, key: &[u8], options: &ReadOptions) -> Fetch {
        if let Some(answer) = no_wait::attempt(|| self.get_with(key, options)) {
            return Fetch(Stage::Ready(answer));
        }
        Fetch(match self.published_parts(options) {
            Ok((state, point)) => {
                let (seqno, lsn) = self.plan_read(&state, Reach::Keys(&[key]), point.seqno, options);
                let awaited = (lsn > 0).then(|| (self.core().committer.clone(), lsn));
                let point = ReadPoint { seqno, ..point };
                let request = Request { state, point, key: key.to_vec(), options: options.clone(), awaited };
                Stage::WouldWait(Arc::new(request), self.handle.fetchers.clone())
            }
            Err(error) => Stage::Ready(Err(error)),
        })
    }
}

impl Fetch {
    /// The answer, if it was in memory. `None` says that a get would have waited.
    pub fn if_ready(&self) -> Option<Result<Option<Slice>>> {
        if let Stage::Ready(answer) = &self.0 { Some(answer.clone()) } else { None }
    }
}

impl Request {
    fn start(self: &Arc<Self>, fetchers: &Arc<Fetchers>) -> Result<Stage> {
        let origin = self.state.origin();
        origin.check()?;
        let awaited = Arc::new(Awaited::new());
        let (request, wanted) = (self.clone(), Arc::downgrade(&awaited));
        let job = move || {
            if let Some(awaited) = wanted.upgrade() {
                awaited.deliver(request.read());
            }
        };
        fetchers.run(self.state.env(), Box::new(job));
        Ok(Stage::Running(awaited, origin))
    }

    /// Consumes the request, so that the task finds its snapshot released.
    fn read(self: Arc<Self>) -> Answer {
        if let Some((committer, lsn)) = &self.awaited {
            committer.sync_under_locks(*lsn)?;
        }
        let read = || self.state.value_at(&self.key, &self.point, &self.options.tables);
        let value =
            catch_unwind(AssertUnwindSafe(read)).map_err(|panic| Error::panicked("a read", &*panic))??;
        Ok(value.map(|value| value.bytes))
    }
}

impl Future for Fetch {
    type Output = Result<Option<Slice>>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Answer> {
        match &self.0 {
            Stage::Ready(answer) => Poll::Ready(answer.clone()),
            Stage::WouldWait(request, fetchers) => {
                self.0 = request.start(fetchers)?;
                self.poll(context)
            }
            Stage::Running(awaited, origin) => {
                origin.check()?;
                awaited.poll(context)
            }
        }
    }
}

impl fmt::Debug for Fetch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Fetch").field(&self.if_ready()).finish()
    }
}
