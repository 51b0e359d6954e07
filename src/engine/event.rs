//! [`EventListener`]: receives events about the engine's background work.

use crate::error::Error;
use crate::job::Job;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// An event in the engine.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Event {
    /// A flush begins.
    FlushBegin {
        /// The keyspace.
        keyspace: String,
    },
    /// A flush has ended.
    FlushEnd {
        /// The keyspace.
        keyspace: String,
        /// The number of tables written.
        tables: usize,
        /// Their total size in bytes.
        bytes: u64,
        /// The duration of the whole flush, which may include other keyspaces.
        took: Duration,
    },
    /// A compaction begins.
    CompactionBegin {
        /// The keyspace.
        keyspace: String,
        /// The output level.
        output_level: usize,
        /// The number of input tables.
        tables: usize,
        /// Their total size in bytes.
        bytes: u64,
        /// The reason.
        reason: &'static str,
    },
    /// A compaction has ended. If it only moved or dropped whole tables, it wrote nothing.
    CompactionEnd {
        /// The keyspace.
        keyspace: String,
        /// The output level.
        output_level: usize,
        /// The number of tables written or moved.
        tables: usize,
        /// The number of bytes written to tables.
        bytes: u64,
        /// The number of blocks that were copied without decoding.
        blocks_copied: u64,
        /// The number of input entries.
        entries_read: u64,
        /// The duration.
        took: Duration,
    },
    /// A segment of the log was created.
    LogSegmentCreated {
        /// The number in its name.
        number: u64,
    },
    /// A log segment was removed because nothing needs it any more.
    LogSegmentRemoved {
        /// The number in its name.
        number: u64,
    },
    /// The file of an obsolete table was removed after its last reader finished.
    TableRemoved {
        /// The number in its name.
        number: u64,
    },
    /// A write had to wait.
    Stalled {
        /// The reason.
        reason: &'static str,
        /// The duration.
        waited: Duration,
    },
    /// Something went wrong in the background, and the store stays writable. For example, background work
    /// failed and will be tried again, a hook or a callback panicked, or the store's directory was moved.
    BackgroundError {
        /// What went wrong.
        what: String,
    },
    /// The store has become read-only. It stays so until it is reopened or emits [`Event::Writable`].
    ReadOnly {
        /// The reason.
        reason: String,
    },
    /// The store accepts writes again, because a full disk has space again.
    Writable,
    /// [Scrubbing](crate::Db::set_scrubbing) has found a damaged file.
    Damage {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        what: String,
        /// Whether the store has replaced the file, and lost nothing.
        is_mended: bool,
    },
    /// A pass of scrubbing has ended.
    ScrubEnd {
        /// How many [damaged tables](crate::Keyspace::unreadable_tables) the store has now.
        unreadable_tables: usize,
    },
}

/// Receives events from the engine.
///
/// The engine calls the listener on the thread that does the work, which may be a thread that writes or
/// compacts. Return soon, and do not call the store. If the listener panics, the work goes on, and all
/// listeners get an [`Event::BackgroundError`].
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// use esker::stats::{Event, EventListener};
/// use esker::Db;
/// use std::sync::Arc;
/// use std::sync::atomic::{AtomicU64, Ordering};
///
/// #[derive(Default)]
/// struct Events(AtomicU64);
///
/// impl EventListener for Events {
///     fn on_event(&self, _event: &Event) {
///         self.0.fetch_add(1, Ordering::Relaxed);
///     }
/// }
///
/// let events = Arc::new(Events::default());
/// let db = Db::builder().listener(events.clone()).open(dir.path())?;
/// db.put("k", "v")?;
/// db.flush()?;
/// assert!(events.0.load(Ordering::Relaxed) > 0);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub trait EventListener: Send + Sync {
    /// Called for each event.
    fn on_event(&self, event: &Event);

    /// Called with the tables of each flush and compaction. By default it does nothing.
    fn on_job(&self, _job: &Job) {}
}

impl<F: Fn(&Event) + Send + Sync> EventListener for F {
    fn on_event(&self, event: &Event) {
        self(event);
    }
}

/// Enters a span of the crate `tracing` for the store in a directory, until the end of the block.
macro_rules! span {
    ($name:literal, $dir:expr) => {
        #[cfg(feature = "tracing")]
        let _span = tracing::info_span!($name, store = %$dir.display()).entered();
    };
}
pub(crate) use span;

/// All listeners of the store in `dir`.
pub(crate) struct Events {
    dir: PathBuf,
    listeners: Vec<Arc<dyn EventListener>>,
    jobs: AtomicU64,
}

impl Events {
    pub(crate) fn new(dir: &Path, listeners: Vec<Arc<dyn EventListener>>) -> Events {
        Events { dir: dir.to_owned(), listeners, jobs: AtomicU64::new(0) }
    }

    pub(crate) fn emit(&self, event: &Event) {
        if let Some(what) = self.tell(event) {
            // A listener that panics at this too is not told again.
            self.tell(&Event::BackgroundError { what });
        }
    }

    pub(crate) fn next_job(&self) -> u64 {
        self.jobs.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(crate) fn emit_job(&self, job: &Job) {
        if let Some(what) = self.call_all(|listener| listener.on_job(job)) {
            self.report(&what);
        }
    }

    /// Emits a [`Event::BackgroundError`].
    pub(crate) fn report(&self, what: &dyn fmt::Display) {
        self.emit(&Event::BackgroundError { what: what.to_string() });
    }

    /// Calls all listeners. Returns the message of the last one that panicked.
    fn tell(&self, event: &Event) -> Option<String> {
        #[cfg(feature = "tracing")]
        match event {
            Event::BackgroundError { .. } | Event::ReadOnly { .. } | Event::Damage { .. } => {
                tracing::error!(store = %self.dir.display(), ?event)
            }
            Event::Stalled { .. } => tracing::warn!(store = %self.dir.display(), ?event),
            _ => tracing::info!(store = %self.dir.display(), ?event),
        }
        self.call_all(|listener| listener.on_event(event))
    }

    fn call_all(&self, call: impl Fn(&dyn EventListener)) -> Option<String> {
        let mut failure = None;
        for listener in &self.listeners {
            // Events are emitted in the middle of operations, for example when records have left the log's
            // buffer and are not written yet. A panic must not interrupt such an operation.
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| call(&**listener))) {
                failure = Some(Error::panicked("a listener", &*panic).to_string());
            }
        }
        failure
    }
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Events({}, {})", self.dir.display(), self.listeners.len())
    }
}
