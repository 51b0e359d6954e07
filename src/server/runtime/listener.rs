//! [`ReservedAddress`]: an address that is bound at the start. The socket starts to listen only when the
//! server can answer.
//!
//! Until then clients are refused at once and can try another node. They do not wait for a store that is
//! still opening.

use std::io;
use std::net::SocketAddr;
use tokio::net::{TcpListener, TcpSocket, lookup_host};

/// How many connections may wait to be accepted.
const BACKLOG: u32 = 1024;

/// An address that this process has bound.
#[derive(Debug)]
pub(super) struct ReservedAddress {
    option: &'static str,
    address: String,
    socket: TcpSocket,
    /// The address, with the port that the system chose.
    pub(super) at: SocketAddr,
}

impl ReservedAddress {
    /// Binds `address`. `option` names the configuration option that set it, for error messages.
    ///
    /// # Errors
    /// If the host name cannot be resolved, or the address cannot be bound, for example because it is in use.
    pub(super) async fn take(option: &'static str, address: &str) -> Result<ReservedAddress, String> {
        let failed = |source| cannot_listen(option, address, source);
        let mut refused = io::Error::new(io::ErrorKind::NotFound, "the host name has no address");
        for candidate in lookup_host(address).await.map_err(failed)? {
            match bound(candidate) {
                Ok((socket, at)) => {
                    return Ok(ReservedAddress { option, address: address.to_owned(), socket, at });
                }
                Err(error) => refused = error,
            }
        }
        Err(failed(refused))
    }

    /// Starts to listen.
    ///
    /// # Errors
    /// If another process has started to listen on the address since it was bound.
    pub(super) fn listen(self) -> Result<TcpListener, String> {
        self.socket.listen(BACKLOG).map_err(|source| cannot_listen(self.option, &self.address, source))
    }
}

fn cannot_listen(option: &str, address: &str, source: io::Error) -> String {
    let advice = match source.kind() {
        io::ErrorKind::AddrInUse => "another process listens there: stop it, or give another address",
        io::ErrorKind::PermissionDenied => "give a port above 1023, or the right to use this one",
        _ => "give an address of this machine",
    };
    format!("cannot listen on {address}: {source}; {advice} with `--{option}`")
}

fn bound(address: SocketAddr) -> io::Result<(TcpSocket, SocketAddr)> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    // Allows binding the port after a restart, while old connections are still closing. Windows allows that
    // anyway, and there the option would let this server bind a port on which another one listens.
    socket.set_reuseaddr(cfg!(unix))?;
    socket.bind(address)?;
    let at = socket.local_addr()?;
    Ok((socket, at))
}
