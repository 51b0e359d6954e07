//! [`StoredValue`]: what a key holds, and the unit of its expiry.

use esker::Slice;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// What a simulation supplies, so that it can be repeated.
#[cfg(feature = "testing")]
#[derive(Clone, Copy, Debug)]
pub struct Simulated {
    /// The result of [`now_ms`].
    pub now_ms: u64,
    /// The random bits of a new [`Redis`](crate::Redis).
    pub salt: u64,
}

#[cfg(feature = "testing")]
thread_local! {
    /// Set on the threads of a simulation.
    pub static SIMULATED: std::cell::Cell<Option<Simulated>> = const { std::cell::Cell::new(None) };
}

/// The current time in the unit of expiries: milliseconds since 1970 by the system's clock.
pub fn now_ms() -> u64 {
    #[cfg(feature = "testing")]
    if let Some(simulated) = SIMULATED.get() {
        return simulated.now_ms;
    }
    millis_of(SystemTime::now())
}

/// Converts `time` to milliseconds since 1970.
pub fn millis_of(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

/// Converts milliseconds since 1970 to the engine's expiry type.
pub fn time_of(millis: u64) -> esker::Expiry {
    let since = Duration::from_millis(millis);
    UNIX_EPOCH.checked_add(since).map_or(esker::Expiry::After(since), esker::Expiry::At)
}

/// A value and its expiry. Expired values are never returned as a `StoredValue`.
#[derive(Clone, Debug)]
pub struct StoredValue {
    /// A string, or the header of a collection.
    pub value: Slice,
    /// In milliseconds since 1970.
    pub expires_at: Option<u64>,
}
