//! File descriptors: each connection needs one, and so do the files of the store.
//!
//! A store that cannot open its next file refuses writes. So the number of connections is limited to what the
//! system allows, less a reserve for the store.

use crate::{http, rpc};
use esker::env::{Env as _, LocalEnv};

/// The number of file descriptors reserved for the store and for HTTP and gRPC connections, under this limit.
/// The first summand is for tables that are read with `pread`.
fn reserve(limit: u64) -> u64 {
    (limit / 32).max(1024) + 512 + (http::CONNECTIONS + rpc::CONNECTIONS) as u64
}

/// Raises the process's limit as far as needed and possible. Returns how many connections are possible, at
/// most `wanted`.
pub(super) fn available_connections(wanted: usize) -> usize {
    #[cfg(unix)]
    raise_limit(wanted as u64 + reserve(2 * wanted as u64));
    LocalEnv.file_limit().map_or(wanted, |limit| connections_within(limit, wanted))
}

#[cfg(unix)]
fn raise_limit(needed: u64) {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    /// macOS reports no maximum, but may refuse more than this (setrlimit(2)). Its default is 256.
    const OPEN_MAX: u64 = 10_240;
    let Rlimit { current: Some(current), maximum } = getrlimit(Resource::Nofile) else { return };
    let most = maximum.map_or(needed, |maximum| maximum.min(needed));
    for files in [most, most.min(OPEN_MAX)] {
        if files <= current || setrlimit(Resource::Nofile, Rlimit { current: Some(files), maximum }).is_ok() {
            return;
        }
    }
}

/// Warns if fewer connections are possible than wanted.
pub(super) fn warn_if_fewer(possible: usize, wanted: usize) {
    if possible < wanted {
        tracing::warn!(
            "the system lets this process open so few files that there is room for {possible} connections and not for the {wanted} \
             of max-clients; raise the limit (ulimit -n), or lower max-clients"
        );
    }
}

/// Returns how many of `wanted` connections are possible if the process may open `descriptors` files.
/// Connections get what [`reserve`] leaves. Under a low limit that would be nothing, so they always get at
/// least half.
fn connections_within(descriptors: u64, wanted: usize) -> usize {
    let possible = descriptors - reserve(descriptors).min(descriptors / 2);
    usize::try_from(possible).unwrap_or(usize::MAX).min(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn some_descriptors_are_reserved_for_the_store() {
        assert_eq!(connections_within(100_000, 20_000), 20_000);
        assert_eq!(connections_within(64_000, 64_000), 60_192);
        assert_eq!(connections_within(20_000, 20_000), 17_168);
        assert_eq!(connections_within(1024, 20_000), 512);
        assert_eq!(connections_within(64, 20_000), 32);
        assert_eq!(connections_within(0, 20_000), 0);
    }
}
