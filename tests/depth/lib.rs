//! How deep the tests go. `cargo test` runs every test with few seeds and small sizes. `THOROUGH=1 cargo test`, which `.ci/run`
//! calls, runs them at full depth.
//!
//! The variable does not begin with `ESKER_`, because the servers that tests start would warn of an unknown option.

/// Whether `THOROUGH` is set to anything but `0` or nothing.
pub fn is_thorough() -> bool {
    std::env::var_os("THOROUGH").is_some_and(|value| !value.is_empty() && value != "0")
}

/// Returns `thorough` in a thorough run, and `quick` otherwise.
pub fn by_depth<T>(quick: T, thorough: T) -> T {
    if is_thorough() { thorough } else { quick }
}
