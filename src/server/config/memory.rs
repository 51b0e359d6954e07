//! Default memory limits. Each is a fraction of the machine's memory, or of the cgroup's limit.

use esker::env::{Env as _, LocalEnv};

const MIN_DEFAULT: u64 = 256 << 20;
const MAX_DEFAULT: u64 = 1 << 30;

/// The default budget of the store: a sixteenth of the memory, between 256 MiB and 1 GiB. If there is less
/// than 1 GiB of memory, the budget is a quarter, but at least [`esker::MIN_MEMORY_BUDGET`]. If the memory is
/// unknown, the budget is 256 MiB.
pub(super) fn default_budget() -> u64 {
    budget_of(LocalEnv.memory_limit())
}

fn budget_of(memory: Option<u64>) -> u64 {
    let least = esker::MIN_MEMORY_BUDGET as u64;
    memory.map_or(MIN_DEFAULT, |memory| {
        (memory / 16).clamp(MIN_DEFAULT, MAX_DEFAULT).min(memory / 4).max(least)
    })
}

/// The default limit for clients' requests and replies: an eighth of the memory, at least 32 MiB. If the
/// memory is unknown, 256 MiB.
pub(super) fn default_client_memory() -> u64 {
    client_memory_of(LocalEnv.memory_limit())
}

fn client_memory_of(memory: Option<u64>) -> u64 {
    memory.map_or(MIN_DEFAULT, |memory| (memory / 8).max(32 << 20))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_machines_and_large_ones_have_their_bounds() {
        assert_eq!(budget_of(None), MIN_DEFAULT);
        assert_eq!(budget_of(Some(1 << 30)), MIN_DEFAULT);
        assert_eq!(budget_of(Some(8 << 30)), 512 << 20);
        assert_eq!(budget_of(Some(1 << 40)), MAX_DEFAULT);
        assert_eq!((client_memory_of(None), client_memory_of(Some(8 << 30))), (MIN_DEFAULT, 1 << 30));
    }

    #[test]
    fn a_small_container_keeps_room_for_clients() {
        for memory in [64 << 20, 256 << 20, 512 << 20, 1 << 30] {
            assert!(budget_of(Some(memory)) <= memory / 4, "{memory}");
        }
        assert_eq!(budget_of(Some(1 << 20)), esker::MIN_MEMORY_BUDGET as u64);
        assert_eq!(client_memory_of(Some(256 << 20)), 32 << 20);
    }
}
