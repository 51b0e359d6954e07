//! [`Addresses`]: where a server listens.

use std::net::IpAddr;

pub(crate) use crate::server::Addresses;

/// Whether an address can be reached only from this machine.
pub(crate) fn is_local(address: IpAddr) -> bool {
    address.to_canonical().is_loopback()
}
