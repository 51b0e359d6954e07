//! [`Beside`]: threads that work on the store beside the driver, and report to its inbox.

use super::handle::Shared;
use super::inbox::InboxItem;
use crate::tasks;
use esker_cluster::Ticket;
use esker_cluster::store::StoreOutcome;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::Semaphore;

/// Only lends threads of low priority. A thread cannot get its priority back, so they serve nothing else.
static BACKGROUND: LazyLock<Option<Runtime>> = LazyLock::new(|| {
    // The panic below would be logged as a bug.
    std::thread::Builder::new().spawn(|| {}).ok()?.join().ok()?;
    let mut builder = Builder::new_current_thread();
    let runtime = builder
        .thread_name("esker-upkeep")
        .on_thread_start(lower_priority)
        .thread_keep_alive(Duration::from_secs(u32::MAX.into()))
        .build()
        .ok()?;
    // A runtime panics if it has no thread and gets none. So it takes its first one now, and keeps it.
    if catch_unwind(AssertUnwindSafe(|| runtime.spawn_blocking(|| {}))).is_err() {
        runtime.shutdown_background();
        return None;
    }
    Some(runtime)
});

#[cfg(target_os = "linux")]
fn lower_priority() {
    /// That of the engine's compactions.
    const NICENESS: i32 = 6;
    let _ = rustix::process::nice(NICENESS);
}

/// Only on Linux does nice(2) leave the other threads alone.
#[cfg(not(target_os = "linux"))]
fn lower_priority() {}

/// Runs a bounded number of jobs at a time.
pub(super) struct Beside {
    shared: Arc<Shared>,
    threads: u32,
    free: Arc<Semaphore>,
    runtime: Handle,
}

impl Beside {
    pub(super) fn new(shared: &Arc<Shared>, threads: u32) -> Beside {
        Beside {
            shared: shared.clone(),
            threads,
            free: Arc::new(Semaphore::new(threads as usize)),
            runtime: Handle::current(),
        }
    }

    /// For work that no client has asked for.
    pub(super) fn in_background(self) -> Beside {
        Beside {
            runtime: BACKGROUND.as_ref().map_or(self.runtime, |runtime| runtime.handle().clone()),
            ..self
        }
    }

    /// The result arrives as [`InboxItem::Returned`].
    pub(super) fn run(
        &self,
        ticket: Ticket,
        work: impl FnOnce(&Shared) -> Option<StoreOutcome> + Send + 'static,
    ) {
        let (shared, free, runtime) = (self.shared.clone(), self.free.clone(), self.runtime.clone());
        tasks::spawn(async move {
            let Ok(permit) = free.acquire_owned().await else { return };
            let run: Box<dyn FnOnce() + Send> = Box::new(move || {
                let result = catch_unwind(AssertUnwindSafe(|| work(&shared)));
                shared.inbox.push(InboxItem::Returned(ticket, result));
                drop((shared, permit));
            });
            runtime.spawn_blocking(run);
        });
    }

    /// Waits until no job runs, and begins no more.
    pub(super) async fn close(&self) {
        let _all = self.free.acquire_many(self.threads).await;
        self.free.close();
    }
}
