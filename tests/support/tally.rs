//! Counts what a case does: its events, and its calls of the engine's public methods.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;

/// How often each thing happened. The names of methods have the form `Type::method`.
#[derive(Clone, Debug, Default)]
pub struct Tally(BTreeMap<&'static str, u64>);

thread_local! {
    static TALLY: RefCell<Tally> = RefCell::default();
}

impl Tally {
    /// Takes what this thread has counted since the last call.
    pub fn take() -> Tally {
        TALLY.take()
    }

    /// How often this happened.
    pub fn of(&self, name: &str) -> u64 {
        self.0.get(name).copied().unwrap_or(0)
    }

    /// Adds the counts of another case.
    pub fn add(&mut self, other: &Tally) {
        for (name, count) in &other.0 {
            *self.0.entry(name).or_default() += count;
        }
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (calls, events): (Vec<_>, Vec<_>) = self.0.iter().partition(|(name, _)| name.contains("::"));
        for (name, count) in events {
            writeln!(f, "{count:12} {name}")?;
        }
        let total: u64 = calls.iter().map(|(_, count)| **count).sum();
        write!(f, "{total:12} calls of {} methods and options", calls.len())
    }
}

/// Counts an event on this thread.
pub fn count(name: &'static str, times: u64) {
    TALLY.with_borrow_mut(|tally| *tally.0.entry(name).or_default() += times);
}

/// Calls a method by its path, and counts that path. So no method counts unless it is called.
macro_rules! call {
    ($owner:ident$(<$($types:ty),*>)?::$method:ident($($argument:expr),* $(,)?)) => {{
        $crate::tally::count(concat!(stringify!($owner), "::", stringify!($method)), 1);
        $owner$(::<$($types),*>)?::$method($($argument),*)
    }};
}

/// Calls and counts a chain of setters.
macro_rules! set {
    ($owner:ident, $options:expr, $($method:ident($($argument:expr),*)),+ $(,)?) => {{
        let options = $options;
        $(let options = $crate::tally::call!($owner::$method(options $(, $argument)*));)+
        options
    }};
}

pub(crate) use {call, set};
