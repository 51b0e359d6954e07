//! Runs the parts of one job on threads that end with it.

use crate::error::{Error, Result};
use crate::fs::Background;
use crate::sync::std_lock;
use std::panic::resume_unwind;
use std::sync::Mutex;
use std::thread;

/// Calls `work` for each of `parts`, and returns the results in their order. The caller's thread takes the
/// first part, and those for which no thread can be started. It takes all if the environment has no threads.
pub(crate) fn side_by_side<P: Sync, T: Send>(
    background: Background,
    name: &str,
    parts: &[P],
    work: impl Fn(&P) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    let results = Vec::from_iter(parts.iter().map(|_| Mutex::new(None)));
    run_parts(background, name, parts.len(), &|index| {
        *std_lock(&results[index]) = Some(work(&parts[index])?);
        Ok(())
    })?;
    Ok(results.iter().filter_map(|result| std_lock(result).take()).collect())
}

/// The same for parts that are numbered from 0. It is not generic, so that the threads are compiled once.
pub(crate) fn run_parts(
    background: Background,
    name: &str,
    count: usize,
    work: &(dyn Fn(usize) -> Result<()> + Sync),
) -> Result<()> {
    if count <= 1 || background == Background::Stepped {
        return (0..count).try_for_each(work);
    }
    let errors: Vec<Error> = thread::scope(|scope| {
        let spawn = |index| {
            thread::Builder::new().name(name.to_owned()).spawn_scoped(scope, move || work(index)).ok()
        };
        let threads: Vec<_> = [None].into_iter().chain((1..count).map(spawn)).collect();
        let results = threads.into_iter().enumerate().map(|(index, thread)| match thread {
            Some(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            None => work(index),
        });
        results.filter_map(Result::err).collect()
    });
    // A shortage must not hide a failure that makes the store read-only.
    match errors.iter().find(|error| !error.is_shortage()).or(errors.first()) {
        Some(error) => Err(error.clone()),
        None => Ok(()),
    }
}
