//! Runs the parts of one job on threads that end with it.

use crate::error::Result;
use crate::fs::Background;
use std::panic::resume_unwind;
use std::thread;

/// Calls `work` for each of `parts`, and returns the results in their order. The caller's thread takes the
/// first part, and those for which no thread can be started. It takes all if the environment has no threads.
pub(crate) fn side_by_side<P: Sync, T: Send>(
    background: Background,
    name: &str,
    parts: &[P],
    work: impl Fn(&P) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    if parts.len() <= 1 || background == Background::Stepped {
        return parts.iter().map(work).collect();
    }
    let work = &work;
    let results: Vec<Result<T>> = thread::scope(|scope| {
        let spawn =
            |part| thread::Builder::new().name(name.to_owned()).spawn_scoped(scope, move || work(part)).ok();
        let threads: Vec<_> = [None].into_iter().chain(parts[1..].iter().map(spawn)).collect();
        let results = parts.iter().zip(threads).map(|(part, thread)| match thread {
            Some(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            None => work(part),
        });
        results.collect()
    });
    // A shortage must not hide a failure that makes the store read-only.
    match results.iter().filter_map(|result| result.as_ref().err()).find(|error| !error.is_shortage()) {
        Some(error) => Err(error.clone()),
        None => results.into_iter().collect(),
    }
}
