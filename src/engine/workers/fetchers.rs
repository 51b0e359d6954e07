//! [`Fetchers`]: threads that wait for the device in place of async tasks, or of the thread that watches
//! the logs of a pool. They start on demand, and end when they are idle.

use crate::fs::{Background, Env};
use crate::sync::std_lock;
use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

/// Enough for the queue of a device.
const MAX_THREADS: usize = 64;

/// A thread ends after this time without a job.
const LINGER: Duration = Duration::from_millis(100);

/// It must not panic.
type Job = Box<dyn FnOnce() + Send>;

#[derive(Default)]
pub(crate) struct Fetchers {
    queue: Mutex<Queue>,
    added: Condvar,
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Job>,
    threads: usize,
    idle: usize,
}

impl Fetchers {
    /// Runs `job` on another thread. If there is none, and none can be started, runs it on this one.
    pub(crate) fn run(self: &Arc<Self>, env: &dyn Env, job: Job) {
        let mut queue = std_lock(&self.queue);
        if queue.jobs.len() >= queue.idle
            && queue.threads < MAX_THREADS
            && env.background() == Background::Threads
        {
            let this = self.clone();
            if env.spawn("esker-fetch", Box::new(move || this.serve())).is_ok() {
                queue.threads += 1;
            }
        }
        if queue.threads == 0 {
            drop(queue);
            return job();
        }
        queue.jobs.push_back(job);
        drop(queue);
        self.added.notify_one();
    }

    fn serve(&self) {
        while let Some(job) = self.next_job() {
            job();
        }
    }

    /// `None` tells the calling thread to end.
    fn next_job(&self) -> Option<Job> {
        let mut queue = std_lock(&self.queue);
        queue.idle += 1;
        let waited = self.added.wait_timeout_while(queue, LINGER, |queue| queue.jobs.is_empty());
        queue = waited.unwrap_or_else(PoisonError::into_inner).0;
        queue.idle -= 1;
        if queue.jobs.is_empty() {
            queue.threads -= 1;
        }
        queue.jobs.pop_front()
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use crate::fs::LocalEnv;
    use std::sync::Barrier;

    #[test]
    fn jobs_wait_side_by_side_on_a_bounded_number_of_threads_that_end() {
        let (fetchers, barrier) = (Arc::new(Fetchers::default()), Arc::new(Barrier::new(MAX_THREADS + 1)));
        for barrier in vec![barrier.clone(); 2 * MAX_THREADS] {
            fetchers.run(&LocalEnv, Box::new(move || _ = barrier.wait()));
        }
        assert_eq!(std_lock(&fetchers.queue).threads, MAX_THREADS);
        barrier.wait();
        barrier.wait();
        while Arc::strong_count(&fetchers) > 1 {
            std::thread::sleep(LINGER);
        }
    }
}
