//! [`Call`]: a request as a route gets it, and the ways to refuse it.

use super::recent::Recent;
use crate::backup::Checkpoints;
use crate::server::Server;
use std::fmt::Display;
use std::sync::Arc;
use tonic::body::Body;
use tonic::codegen::http::StatusCode;
use tonic::codegen::http::request::Parts;

/// A request that its sender may make, and the state that the routes share.
pub(super) struct Call {
    pub(super) server: Arc<Server>,
    pub(super) checkpoints: Arc<Checkpoints>,
    pub(super) recent: Arc<Recent>,
    pub(super) head: Parts,
    /// For a command that runs for a while: POST begins it, and GET only asks for its progress.
    pub(super) is_post: bool,
    pub(super) query: Query,
    pub(super) body: Body,
}

/// Why a request is refused: a status and a sentence.
pub(super) type Refused = (StatusCode, String);

pub(super) fn bad_request(why: impl Display) -> Refused {
    (StatusCode::BAD_REQUEST, why.to_string())
}

pub(super) fn not_found(why: impl Display) -> Refused {
    (StatusCode::NOT_FOUND, why.to_string())
}

pub(super) fn conflict(why: impl Display) -> Refused {
    (StatusCode::CONFLICT, why.to_string())
}

pub(super) fn unavailable(why: impl Display) -> Refused {
    (StatusCode::SERVICE_UNAVAILABLE, why.to_string())
}

/// What follows the `?` of a request.
pub(super) struct Query(pub(super) Option<String>);

impl Query {
    /// The value of a parameter, unless it is missing or empty.
    pub(super) fn given(&self, name: &str) -> Option<String> {
        self.0.as_ref()?.split('&').find_map(|word| value(word, name))
    }

    /// The value of a parameter that may be empty, and need not be text. As in forms, `+` stands for a space.
    pub(super) fn bytes(&self, name: &str) -> Option<Vec<u8>> {
        let given =
            self.0.as_ref()?.split('&').find_map(|word| word.strip_prefix(name)?.strip_prefix('='))?;
        decoded_bytes(&given.replace('+', " "))
    }

    /// The value of a parameter, or an empty text.
    pub(super) fn get(&self, name: &str) -> String {
        self.given(name).unwrap_or_default()
    }
}

/// The decoded value in `word`, if that is `name=VALUE`.
pub(super) fn value(word: &str, name: &str) -> Option<String> {
    decoded(word.strip_prefix(name)?.strip_prefix('=')?)
}

/// Decodes a percent-encoded text. `None` if it is invalid.
fn decoded(text: &str) -> Option<String> {
    String::from_utf8(decoded_bytes(text)?).ok().filter(|name| !name.is_empty())
}

fn decoded_bytes(text: &str) -> Option<Vec<u8>> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_decoded() {
        assert_eq!(decoded("a%20b%c3%bc").as_deref(), Some("a bü"));
        for wrong in ["", "%", "%4", "%zz", "%ff"] {
            assert_eq!(decoded(wrong), None, "{wrong}");
        }
    }
}
