//! [`Runtime`]: runs the tasks of one simulated server. Their timers follow the simulated time.
//!
//! Commands block while they wait for pages, so each runs on a thread. That thread runs only while the
//! simulation waits for it, so the seed still determines everything.

use esker_redis::value::{SIMULATED, Simulated};
use std::cell::RefCell;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, LazyLock, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::task::unconstrained;

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// What the running task sees of its runtime, and what it asks of it.
#[derive(Default)]
struct Present {
    now: Duration,
    spawned: Vec<Task>,
    timers: Vec<(Duration, Waker)>,
}

/// What a thread needs to go on.
type Turn = (Arc<Mutex<Present>>, Option<Simulated>, Waker);

/// How the thread of a task says that it waits, and how it gets its next turn.
type Lockstep = (Sender<()>, Receiver<Turn>);

thread_local! {
    static PRESENT: RefCell<Arc<Mutex<Present>>> = RefCell::default();
    /// Only the thread of a task has these.
    static LOCKSTEP: RefCell<Option<Lockstep>> = const { RefCell::new(None) };
    static WAKER: RefCell<Waker> = RefCell::new(Waker::noop().clone());
}

fn present<T>(look: impl FnOnce(&mut Present) -> T) -> T {
    PRESENT.with_borrow(|present| look(&mut present.lock().unwrap()))
}

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// The tasks of a process. They end wherever they are when it is dropped.
#[derive(Default)]
pub(super) struct Runtime {
    tasks: Vec<(Arc<Woken>, Task)>,
    present: Arc<Mutex<Present>>,
}

impl Runtime {
    pub(super) fn add(&mut self, task: Task) {
        self.tasks.push((Arc::new(Woken(true.into())), task));
    }

    /// Runs the tasks until all wait. Returns when the next timer is due.
    pub(super) fn run(&mut self, now: Duration) -> Option<Duration> {
        PRESENT.set(self.present.clone());
        present(|present| {
            present.now = now;
            present.timers.extract_if(.., |(at, _)| *at <= now).for_each(|(_, waker)| waker.wake());
        });
        while let Some(at) = self.tasks.iter().position(|(woken, _)| woken.0.swap(false, Ordering::Relaxed)) {
            let (woken, task) = &mut self.tasks[at];
            if task.as_mut().poll(&mut Context::from_waker(&woken.clone().into())).is_ready() {
                drop(self.tasks.remove(at));
            }
            present(|present| std::mem::take(&mut present.spawned))
                .into_iter()
                .for_each(|task| self.add(task));
        }
        present(|present| present.timers.iter().map(|(at, _)| *at).min())
    }
}

/// Starts a task.
pub(super) fn spawn(task: impl Future<Output = ()> + Send + 'static) {
    present(|present| present.spawned.push(Box::pin(task)));
}

/// The thread of a task. Without further turns it unwinds.
struct Thread(Option<(Sender<Turn>, JoinHandle<()>)>);

impl Drop for Thread {
    fn drop(&mut self) {
        if let Some((turns, thread)) = self.0.take() {
            drop(turns);
            drop(thread.join());
        }
    }
}

/// Makes a task of one that may block.
pub(super) fn on_thread(task: impl Future<Output = ()> + Send + 'static) -> Task {
    // `wait_for` wants a runtime. It never uses it, because `blocking` is ready whenever it returns.
    static IDLE: LazyLock<tokio::runtime::Runtime> =
        LazyLock::new(|| tokio::runtime::Builder::new_current_thread().build().unwrap());
    let ((waits, has_stopped), (turns, next)) = (channel(), channel());
    let run = move || {
        let _entered = IDLE.enter();
        take_turn(&next);
        LOCKSTEP.set(Some((waits, next)));
        let ended = catch_unwind(AssertUnwindSafe(|| block_on(task)));
        LOCKSTEP.set(None);
        ended.unwrap_or_else(|panic| resume_unwind(panic));
    };
    let mut thread = Thread(Some((turns, std::thread::spawn(run))));
    Box::pin(poll_fn(move |context| {
        let turn = (PRESENT.with_borrow(Arc::clone), SIMULATED.get(), context.waker().clone());
        thread.0.as_ref().unwrap().0.send(turn).unwrap();
        if has_stopped.recv().is_ok() {
            return Poll::Pending;
        }
        thread.0.take().unwrap().1.join().unwrap_or_else(|panic| resume_unwind(panic));
        Poll::Ready(())
    }))
}

fn take_turn(turns: &Receiver<Turn>) {
    let (present, clock, waker) = turns.recv().unwrap_or_else(|_| resume_unwind(Box::new("killed")));
    PRESENT.set(present);
    SIMULATED.set(clock);
    WAKER.set(waker);
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(unconstrained(future));
    loop {
        let waker = WAKER.with_borrow(Waker::clone);
        if let Poll::Ready(result) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return result;
        }
        LOCKSTEP.with_borrow(|lockstep| {
            let (waits, turns) = lockstep.as_ref().unwrap();
            waits.send(()).unwrap();
            take_turn(turns);
        });
    }
}

/// Awaits `future`, but blocks for it on the thread of a task.
pub(super) async fn blocking<T>(future: impl Future<Output = T>) -> T {
    if LOCKSTEP.with_borrow(Option::is_some) { block_on(future) } else { future.await }
}

/// Stands for the start of each simulation. Only differences from it are used, so its value does not matter.
static START: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The simulated time.
pub(super) fn now() -> Instant {
    *START + present(|present| present.now)
}

pub(super) async fn sleep_until(end: Instant) {
    poll_fn(|context| {
        if now() >= end {
            return Poll::Ready(());
        }
        present(|present| present.timers.push((end - *START, context.waker().clone())));
        Poll::Pending
    })
    .await;
}
