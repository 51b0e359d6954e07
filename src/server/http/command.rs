//! Commands of an operator: who may give them, and how they report their progress.

use super::ClientAddress;
use crate::resp::{Access, NotAllowed, check_basic};
use axum::extract::{ConnectInfo, FromRequestParts};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use std::net::SocketAddr;

/// Why a request is refused: a status and a sentence.
pub(super) type Refused = (StatusCode, String);

/// The sender of a request: its address, and the headers that it sent.
#[derive(Debug)]
pub(super) struct Caller {
    headers: HeaderMap,
    address: SocketAddr,
}

impl<S: Send + Sync> FromRequestParts<S> for Caller {
    type Rejection = <ConnectInfo<ClientAddress> as FromRequestParts<S>>::Rejection;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Caller, Self::Rejection> {
        let ConnectInfo(ClientAddress(address)) = ConnectInfo::from_request_parts(parts, state).await?;
        Ok(Caller { headers: parts.headers.clone(), address })
    }
}

/// Accepts only unrestricted users. Refuses requests that a web page has caused. In protected mode without a password, it also
/// refuses other machines.
pub(super) fn check_operator(access: &Access, caller: &Caller) -> Result<(), Refused> {
    if access.refuses(caller.address.ip()) {
        let why = "this server is in protected mode and has no password: it takes commands only from its own machine";
        return Err((StatusCode::FORBIDDEN, why.to_owned()));
    }
    // Browsers send this header with requests that any web page may have caused. Other clients do not send it.
    if caller.headers.contains_key(header::ORIGIN) {
        let why = "a web page asks for this, perhaps without your knowledge; ask with `esker cluster`, or with curl";
        return Err((StatusCode::FORBIDDEN, why.to_owned()));
    }
    let authorization = caller.headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    check_basic(access, authorization).map_err(|refused| match refused {
        NotAllowed::Unauthenticated => (
            StatusCode::UNAUTHORIZED,
            "the node needs a user and a password; set ESKER_USER or --user to NAME:PASSWORD".to_owned(),
        ),
        NotAllowed::Restricted => {
            (StatusCode::FORBIDDEN, "this user is restricted; use an unrestricted one".to_owned())
        }
    })
}

/// The response of a command that runs for a while: its progress, or why it was refused.
pub(super) fn progress(answer: Result<Value, Refused>) -> Response {
    let (status, body) = match answer {
        Ok(progress) => (StatusCode::OK, progress),
        Err((status, why)) => (status, json!({ "state": "refused", "reason": why })),
    };
    let kind = [(header::CONTENT_TYPE, "application/json")];
    (status, kind, format!("{body}\n")).into_response()
}

/// Decodes a percent-encoded text. `None` if it is invalid.
pub(super) fn decoded(text: &str) -> Option<String> {
    let mut bytes = Vec::new();
    let mut rest = text.as_bytes();
    while let Some((&byte, after)) = rest.split_first() {
        rest = after;
        if byte != b'%' {
            bytes.push(byte);
            continue;
        }
        let (digits, after) = rest.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()?);
        rest = after;
    }
    String::from_utf8(bytes).ok().filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    #[test]
    fn protected_mode_refuses_commands_of_other_machines() {
        let protected = Access::new(&Config { protected_mode: true, ..Config::default() });
        let open = Access::new(&Config::default());
        let from = |address: &str| Caller { headers: HeaderMap::new(), address: address.parse().unwrap() };
        assert_eq!(check_operator(&protected, &from("192.0.2.1:9")).unwrap_err().0, StatusCode::FORBIDDEN);
        assert!(check_operator(&protected, &from("127.0.0.1:9")).is_ok());
        assert!(check_operator(&open, &from("192.0.2.1:9")).is_ok());
    }

    #[test]
    fn names_are_decoded() {
        assert_eq!(decoded("a%20b%c3%bc").as_deref(), Some("a bü"));
        for wrong in ["", "%", "%4", "%zz", "%ff"] {
            assert_eq!(decoded(wrong), None, "{wrong}");
        }
    }
}
