//! Ports for nodes that stop or restart, or whose address must be known before they start.
//!
//! Port 0 does not serve these: while nobody listens at a port that the system chose, it may give that port
//! to another test or to an outgoing connection. The ports here lie below the system's range, and a process
//! hands each out once.
//!
//! A cluster takes a new node at the port of a dead member for that member with a new disk, and sends it
//! data. So these ports also lie above those of `esker demo`, which kills a node beside other tests.

use std::net::{SocketAddr, TcpListener};
use std::sync::atomic::{AtomicU16, Ordering};

/// The first of the three peer ports that the cluster of each release in `tests/golden` has recorded.
pub(crate) const GOLDEN_PORTS: [u16; 5] = [20_521, 28_911, 29_311, 29_511, 29_811];

fn next_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let begin = 20_000 + (std::process::id() % 100) as u16 * 100;
    begin + NEXT.fetch_add(1, Ordering::Relaxed)
}

/// An address on loopback at which nobody listens.
pub(crate) fn free_address() -> SocketAddr {
    loop {
        let address = SocketAddr::from(([127, 0, 0, 1], next_port()));
        let is_golden = GOLDEN_PORTS.iter().any(|first| (*first..first + 3).contains(&address.port()));
        if !is_golden && TcpListener::bind(address).is_ok() {
            return address;
        }
    }
}
