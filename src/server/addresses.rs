//! [`Addresses`]: where a server listens.

use std::net::{IpAddr, SocketAddr};

/// The addresses of the listeners, with the ports that the system chose.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Addresses {
    pub(crate) resp: SocketAddr,
    pub(crate) peer: SocketAddr,
    pub(crate) http: SocketAddr,
}

/// Whether an address can be reached only from this machine.
pub(crate) fn is_local(address: IpAddr) -> bool {
    address.to_canonical().is_loopback()
}
