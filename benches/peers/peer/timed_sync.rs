//! [`TimedSync`]: gives a store the safety that Esker has by default, where each write is synced within a
//! second.

use super::Result;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Esker begins a sync this long after the first write since the last one began.
const INTERVAL: Duration = Duration::from_millis(800);

/// A store, and a thread that syncs it at Esker's intervals.
pub(crate) struct TimedSync<T> {
    store: Arc<T>,
    /// The thread ends when the sender is dropped.
    thread: Option<(Sender<()>, JoinHandle<()>)>,
}

impl<T: Send + Sync + 'static> TimedSync<T> {
    pub(crate) fn new(store: T, sync: fn(&T) -> Result<()>) -> TimedSync<T> {
        let (store, (stop, stopped)) = (Arc::new(store), channel());
        let own = store.clone();
        let thread = std::thread::spawn(move || {
            let mut took = Duration::ZERO;
            while stopped.recv_timeout(INTERVAL.saturating_sub(took)) == Err(RecvTimeoutError::Timeout) {
                let began = Instant::now();
                sync(&own).expect("the store can be synced");
                took = began.elapsed();
            }
        });
        TimedSync { store, thread: Some((stop, thread)) }
    }
}

impl<T> Deref for TimedSync<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.store
    }
}

impl<T> Drop for TimedSync<T> {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.thread.take() {
            drop(stop);
            // A store that was not synced has had an unfair advantage.
            assert!(thread.join().is_ok() || std::thread::panicking(), "a timed sync has failed");
        }
    }
}
