//! Turns TLS errors into readable messages. In these messages, `it` means the other side of the connection.

use rustls::{AlertDescription, CertificateError, Error};
use std::io;

/// Describes a certificate error. The result completes a sentence that begins with "the certificate".
pub(super) fn certificate_fault(error: &CertificateError) -> String {
    use CertificateError as E;
    match error {
        E::Expired | E::ExpiredContext { .. } => "has expired".to_owned(),
        E::NotValidYet | E::NotValidYetContext { .. } => "is not valid yet: compare the clocks".to_owned(),
        E::UnknownIssuer | E::BadSignature => "is not signed by the authority of this side".to_owned(),
        E::NotValidForNameContext { expected, presented } => {
            let names: Vec<&str> = presented.iter().map(|name| plain_name(name)).collect();
            let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
            format!("does not have the name {}; it has {names}", expected.to_str())
        }
        E::InvalidPurpose | E::InvalidPurposeContext { .. } => {
            "is not allowed for this purpose: nodes need one for servers and clients".to_owned()
        }
        // rustls has no variant for this error.
        E::Other(_) if format!("{error:?}").contains("CaUsedAsEndEntity") => {
            "belongs to an authority: the file must begin with the certificate of the node itself".to_owned()
        }
        other => format!("is not valid: {other}"),
    }
}

/// Extracts the bare name from a text such as `DnsName("a")` or `IpAddress(10.0.0.1)`.
fn plain_name(name: &str) -> &str {
    let inside = name.split_once('(').map_or(name, |(_, rest)| rest.trim_end_matches(')'));
    inside.trim_matches('"')
}

/// Explains a TLS alert with which the other side ended the connection. Returns `None` if the alert is not
/// about a certificate.
fn alert(alert: AlertDescription) -> Option<&'static str> {
    use AlertDescription as A;
    Some(match alert {
        A::UnknownCA | A::DecryptError => {
            "it refuses the certificate of this side, which its authority has not signed"
        }
        A::CertificateExpired => "it refuses the certificate of this side, which has expired",
        A::BadCertificate => {
            "it refuses the certificate of this side, which lacks the name that it asked for, or is damaged"
        }
        A::CertificateUnknown | A::UnsupportedCertificate | A::CertificateRevoked | A::AccessDenied => {
            "it refuses the certificate of this side"
        }
        A::CertificateRequired => "it wants a certificate, and this side has none",
        _ => return None,
    })
}

fn tls_fault(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(error) => format!("its certificate {}", certificate_fault(error)),
        Error::AlertReceived(received) => alert(*received)
            .map_or_else(|| format!("it has ended the connection: {received:?}"), str::to_owned),
        Error::InvalidMessage(_) => "it does not use TLS".to_owned(),
        Error::PeerIncompatible(why) => {
            format!("both sides have no version or method of TLS in common: {why:?}")
        }
        other => other.to_string(),
    }
}

/// Returns the TLS error that `error` wraps, if any.
pub(super) fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref::<Error>()
}

/// Replaces a TLS error with a readable message. Returns other errors unchanged.
pub(super) fn explained(error: io::Error) -> io::Error {
    match tls_error(&error) {
        Some(fault) => io::Error::new(error.kind(), tls_fault(fault)),
        None => error,
    }
}
