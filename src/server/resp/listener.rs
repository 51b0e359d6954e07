//! Accepts connections.

use super::connection::{Shared, serve};
use crate::backup::Mark;
use crate::server::Server;
use crate::tasks;
use crate::tls::{Port, Stream};
use rustix::net::sockopt;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

/// How long to wait after an error of `accept`, for example because the process has no file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The error that clients on other machines get in protected mode. It starts with the same words as in Redis.
const DENIED: &[u8] = b"-DENIED this server is in protected mode and has no password, so it accepts only clients on its own machine. Set `password` \
 (ESKER_PASSWORD), or turn `protected-mode` off to accept everybody\r\n";

/// Accepts connections until the future is dropped.
pub(crate) async fn accept(server: Arc<Server>, listener: TcpListener) {
    // From here on, a restore through this node or another turns clients away.
    Mark::announce(&server);
    let shared = Arc::new(Shared::default());
    loop {
        let (stream, address) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!("a connection could not be accepted: {error}");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        // The server sends only complete replies, so Nagle's algorithm would only add delay.
        let _ = stream.set_nodelay(true);
        let _ = probe_when_silent(&stream);
        let local = stream.local_addr().unwrap_or(address);
        let stream = Stream::accepted(stream, address, Port::Resp, server.node.tls());
        if server.clients.count() >= server.config.max_clients {
            server.metrics.connections_refused.add(1);
            tasks::spawn(refuse(stream, b"-ERR max number of clients reached\r\n"));
            continue;
        }
        if server.access.refuses(address.ip()) {
            server.metrics.connections_refused.add(1);
            tasks::spawn(refuse(stream, DENIED));
            continue;
        }
        server.metrics.connections_opened.add(1);
        let client = server.clients.add(address, local);
        tokio::spawn(serve(server.clone(), shared.clone(), stream, client));
    }
}

/// Enables TCP keepalive, so that the operating system closes the connection within ten minutes if the
/// client's machine vanishes, as in Redis. Otherwise a dead client in `BLPOP` would stay first in its queue
/// forever, and the next element would be lost.
fn probe_when_silent(stream: &TcpStream) -> rustix::io::Result<()> {
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, Duration::from_secs(300))?;
    sockopt::set_tcp_keepintvl(stream, Duration::from_secs(100))?;
    sockopt::set_tcp_keepcnt(stream, 3)
}

/// Limits how many refused connections are being sent their error at once. They do not count as clients, but
/// each takes a file descriptor.
static REFUSALS: Semaphore = Semaphore::const_new(64);

/// How long a refused client may take to complete the TLS handshake and read the error.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(2);

async fn refuse(mut stream: Stream, why: &'static [u8]) {
    let Ok(_permit) = REFUSALS.try_acquire() else { return };
    let told = async {
        stream.write_all(why).await?;
        stream.flush().await
    };
    let _ = tokio::time::timeout(REFUSAL_TIMEOUT, told).await;
}
