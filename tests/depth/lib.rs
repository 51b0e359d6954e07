//! How deep the tests go. `cargo test` runs every test with few seeds and small sizes.
//! `THOROUGH=1 cargo test`, which `.ci/run` calls, runs them at full depth.
//!
//! The variable does not begin with `ESKER_`, because the servers that tests start would warn of an unknown
//! option.
//!
//! A test that lacks a tool, a privilege or a codec calls [`skip`].

use std::io::Write as _;

fn is_set(variable: &str) -> bool {
    std::env::var_os(variable).is_some_and(|value| !value.is_empty() && value != "0")
}

/// Whether `THOROUGH` is set to anything but `0` or nothing.
pub fn is_thorough() -> bool {
    is_set("THOROUGH")
}

/// Returns `thorough` in a thorough run, and `quick` otherwise.
pub fn by_depth<T>(quick: T, thorough: T) -> T {
    if is_thorough() { thorough } else { quick }
}

/// Reports that the calling test, or a part of it, cannot run here. `why` names what is missing.
///
/// # Panics
///
/// If `CI` is set to anything but `0` or nothing: there every test must run.
#[track_caller]
pub fn skip(why: &str) {
    assert!(!is_set("CI"), "`CI` is set, so this test must not be skipped: {why}");
    let line = format!("SKIPPED {}: {why}\n", std::thread::current().name().unwrap_or("a test"));
    // The harness would hide what `eprintln!` writes in a test that passes.
    let _ = std::io::stderr().write_all(line.as_bytes());
}
