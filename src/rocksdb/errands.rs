//! [`Errands`]: work that its caller does not wait for. It runs in order, on a thread that lives while there
//! is any.

use crate::lock;
use crate::status::{Code, Result};
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex};
use std::thread::ThreadId;
use std::time::Duration;

#[derive(Default)]
pub(crate) struct Errands(Arc<(Mutex<Queue>, Condvar)>);

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Box<dyn FnOnce() + Send>>,
    thread: Option<ThreadId>,
    added: u64,
    done: u64,
}

impl Errands {
    /// `Io` if no thread can be started. The errand is then dropped.
    pub(crate) fn add(&self, errand: impl FnOnce() + Send + 'static) -> Result<()> {
        let mut queue = lock(&self.0.0);
        if queue.thread.is_none() {
            let same = Errands(self.0.clone());
            let thread =
                std::thread::Builder::new().name("esker-errands".to_owned()).spawn(move || same.run());
            let thread = thread.map_err(|error| Code::Io.with(format!("cannot start a thread: {error}")))?;
            queue.thread = Some(thread.thread().id());
        }
        queue.waiting.push_back(Box::new(errand));
        queue.added += 1;
        Ok(())
    }

    fn run(&self) {
        let (queue, progress) = &*self.0;
        let mut locked = lock(queue);
        while let Some(errand) = locked.waiting.pop_front() {
            drop(locked);
            // The panic hook has printed it.
            let _ = catch_unwind(AssertUnwindSafe(errand));
            locked = lock(queue);
            locked.done += 1;
            progress.notify_all();
        }
        locked.thread = None;
    }

    /// Waits for the errands that were added so far, unless one of them calls this.
    pub(crate) fn wait(&self) {
        self.wait_at_most(Duration::MAX);
    }

    /// Returns `false` if the time has passed first.
    pub(crate) fn wait_at_most(&self, time: Duration) -> bool {
        let queue = lock(&self.0.0);
        let added = queue.added;
        queue.thread == Some(std::thread::current().id())
            || self
                .0
                .1
                .wait_timeout_while(queue, time, |queue| queue.done < added)
                .is_ok_and(|(_, end)| !end.timed_out())
    }
}

impl std::fmt::Debug for Errands {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Errands").finish_non_exhaustive()
    }
}
