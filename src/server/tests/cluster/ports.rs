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

fn next_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let begin = 20_000 + (std::process::id() % 100) as u16 * 100;
    begin + NEXT.fetch_add(1, Ordering::Relaxed)
}

/// An address on loopback at which nobody listens.
pub(crate) fn free_address() -> SocketAddr {
    loop {
        let address = SocketAddr::from(([127, 0, 0, 1], next_port()));
        if TcpListener::bind(address).is_ok() {
            return address;
        }
    }
}
