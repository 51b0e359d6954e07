//! [`Port`]: the ports of a node, and what a client without TLS is told at each.

/// A port of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Port {
    /// For Redis clients.
    Resp,
    /// For other nodes and gRPC clients.
    Peer,
    /// For HTTP clients.
    Http,
}

/// The first words of the message to a client that does not use TLS although the port requires it.
pub(crate) const TLS_ONLY: &str = "this port takes only TLS";

/// An empty HTTP/2 frame SETTINGS, which each side must send first.
const SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];
/// The type of the HTTP/2 frame GOAWAY, and the error code INADEQUATE_SECURITY.
const GOAWAY: u8 = 7;
const INADEQUATE_SECURITY: u8 = 0xc;

impl Port {
    /// Its name in options and messages.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Port::Resp => "resp",
            Port::Peer => "peer",
            Port::Http => "http",
        }
    }

    /// The response to a client that does not use TLS although the port requires it, in the protocol of the
    /// port.
    pub(super) fn needs_tls(self) -> Vec<u8> {
        match self {
            Port::Resp => {
                format!("-ERR {TLS_ONLY}: connect with it, as in redis-cli --tls --cacert ca.pem\r\n")
                    .into_bytes()
            }
            Port::Http => {
                let body = format!(
                    "{TLS_ONLY}: use https:// and the file of the authority, as in curl --cacert ca.pem\n"
                );
                format!(
                    "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain; charset=utf-8\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}",
                    body.len()
                )
                .into_bytes()
            }
            Port::Peer => {
                let why = TLS_ONLY.as_bytes();
                let mut frames = SETTINGS.to_vec();
                frames.extend([0, 0, 8 + why.len() as u8, GOAWAY, 0, 0, 0, 0, 0]);
                frames.extend([0, 0, 0, 0, 0, 0, 0, INADEQUATE_SECURITY]);
                frames.extend(why);
                frames
            }
        }
    }

    /// Returns the response for a client that starts a TLS handshake on a port without TLS. The client cannot
    /// decode the response, and so reports that the server does not speak TLS.
    pub(super) fn has_no_tls(self) -> &'static [u8] {
        match self {
            Port::Resp => b"-ERR this port does not use TLS\r\n",
            Port::Http => {
                b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\n\r\nthis port does not use TLS\n"
            }
            Port::Peer => &SETTINGS,
        }
    }
}
