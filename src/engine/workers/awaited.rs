//! [`Awaited`]: a result that one thread delivers, and a task awaits.

use crate::sync::std_lock;
use std::sync::Mutex;
use std::task::{Context, Poll, Waker};

#[derive(Debug)]
pub(crate) struct Awaited<T>(Mutex<State<T>>);

#[derive(Debug)]
enum State<T> {
    Pending(Option<Waker>),
    Done(T),
}

impl<T: Clone> Awaited<T> {
    pub(crate) fn new() -> Awaited<T> {
        Awaited(Mutex::new(State::Pending(None)))
    }

    pub(crate) fn deliver(&self, result: T) {
        // The lock is released before the wake-up, because a runtime may poll at once.
        let before = std::mem::replace(&mut *std_lock(&self.0), State::Done(result));
        if let State::Pending(Some(task)) = before {
            task.wake();
        }
    }

    pub(crate) fn poll(&self, context: &Context<'_>) -> Poll<T> {
        match &mut *std_lock(&self.0) {
            State::Done(result) => Poll::Ready(result.clone()),
            State::Pending(task) => {
                *task = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }
}
