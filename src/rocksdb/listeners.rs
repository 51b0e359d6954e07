//! [`Listener`]: the program's own. RocksDB's listeners may call their store, and the engine's may not. So
//! these have a thread of their own.

use crate::errands::Errands;
use crate::lock;
use crate::status::{Code, Status};
use esker::stats::{Event, EventListener, Job};
use std::any::Any;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, Weak};

/// Gets the notices of a [shared](crate::Store::shared) store in order, each with that
/// [`Store`](crate::Store).
pub type Listener = Arc<dyn Fn(&Notice, Arc<dyn Any + Send + Sync>) + Send + Sync>;

/// What a [`Listener`] is told.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Notice {
    /// A flush or a compaction has begun, ended or failed.
    Job(Job),
    /// A table file was ingested.
    Ingested {
        /// The name of its family.
        family: String,
        /// The program's file.
        file: PathBuf,
    },
    /// The store takes no more writes.
    Failed(Status),
    /// It takes writes again after this failure.
    Recovered(Status),
}

/// A store may never be shared.
const MAX_EARLY: usize = 4096;

/// The listeners of one store.
#[derive(Default)]
pub(crate) struct Listeners {
    all: Arc<[Listener]>,
    state: Mutex<State>,
    pub(crate) errands: Errands,
}

#[derive(Default)]
struct State {
    store: Option<Weak<dyn Any + Send + Sync>>,
    /// The notices from before the store was shared.
    early: Vec<Notice>,
    failure: Option<Status>,
}

impl Listeners {
    pub(crate) fn new(all: &[Listener]) -> Listeners {
        Listeners { all: all.into(), ..Listeners::default() }
    }

    pub(crate) fn begin(&self, store: Weak<dyn Any + Send + Sync>) {
        let mut state = lock(&self.state);
        state.early.drain(..).for_each(|notice| self.send(notice, store.clone()));
        state.store = Some(store);
    }

    pub(crate) fn tell(&self, notice: impl FnOnce() -> Notice) {
        if self.all.is_empty() {
            return;
        }
        let mut state = lock(&self.state);
        match &state.store {
            Some(store) => self.send(notice(), store.clone()),
            None if state.early.len() < MAX_EARLY => state.early.push(notice()),
            None => {}
        }
    }

    fn send(&self, notice: Notice, store: Weak<dyn Any + Send + Sync>) {
        let all = self.all.clone();
        // The work that is told of must go on even without a thread.
        let _ = self.errands.add(move || {
            if let Some(store) = store.upgrade() {
                all.iter().for_each(|listener| listener(&notice, store.clone()));
            }
        });
    }
}

impl EventListener for Listeners {
    fn on_event(&self, event: &Event) {
        match event {
            Event::ReadOnly { reason } => {
                let failure = Code::Io.with(&**reason);
                lock(&self.state).failure = Some(failure.clone());
                self.tell(|| Notice::Failed(failure));
            }
            Event::Writable => {
                let failure = lock(&self.state).failure.take();
                if let Some(failure) = failure {
                    self.tell(|| Notice::Recovered(failure));
                }
            }
            _ => {}
        }
    }

    fn on_job(&self, job: &Job) {
        self.tell(|| Notice::Job(job.clone()));
    }
}

impl std::fmt::Debug for Listeners {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Listeners").field(&self.all.len()).finish()
    }
}
