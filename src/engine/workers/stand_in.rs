//! Lets a thread of a pool leave it before work that sleeps. A *stand-in* takes its place, and it ends after
//! that work.

use std::cell::{Cell, RefCell};

/// Starts a stand-in. Returns whether the system has allowed that.
type Start = Box<dyn Fn() -> bool>;

thread_local! {
    /// Set while the thread belongs to a pool.
    static START: RefCell<Option<Start>> = const { RefCell::new(None) };
    static HAS_LEFT: Cell<bool> = const { Cell::new(false) };
}

/// Makes this thread one of a pool.
pub(crate) fn offer(start: impl Fn() -> bool + 'static) {
    START.set(Some(Box::new(start)));
}

/// Leaves the pool, if this thread belongs to one.
pub(crate) fn call() {
    if START.with_borrow(|start| start.as_ref().is_some_and(|start| start())) {
        START.set(None);
        HAS_LEFT.set(true);
    }
}

/// Whether this thread has left a pool.
pub(crate) fn was_called() -> bool {
    HAS_LEFT.get()
}
