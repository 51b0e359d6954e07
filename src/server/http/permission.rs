//! [`check_operator`]: who may give commands.

use super::call::Refused;
use crate::access::{Access, NotAllowed, check_basic};
use std::net::SocketAddr;
use tonic::codegen::http::{HeaderMap, StatusCode, header};

/// Accepts only unrestricted users. Refuses requests that a web page has caused. In protected mode without a password, it also
/// refuses other machines.
pub(super) fn check_operator(access: &Access, from: SocketAddr, headers: &HeaderMap) -> Result<(), Refused> {
    if access.refuses(from.ip()) {
        let why = "this server is in protected mode and has no password: it takes commands only from its own machine";
        return Err((StatusCode::FORBIDDEN, why.to_owned()));
    }
    // Browsers send this header with requests that any web page may have caused. Other clients do not send it.
    if headers.contains_key(header::ORIGIN) {
        let why = "a web page asks for this, perhaps without your knowledge; ask with `esker cluster`, or with curl";
        return Err((StatusCode::FORBIDDEN, why.to_owned()));
    }
    let authorization = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    #[test]
    fn protected_mode_refuses_commands_of_other_machines() {
        let protected = Access::new(&Config { protected_mode: true, ..Config::default() });
        let open = Access::new(&Config::default());
        let check = |access, from: &str| check_operator(access, from.parse().unwrap(), &HeaderMap::new());
        assert_eq!(check(&protected, "192.0.2.1:9").unwrap_err().0, StatusCode::FORBIDDEN);
        assert!(check(&protected, "127.0.0.1:9").is_ok());
        assert!(check(&open, "192.0.2.1:9").is_ok());
    }
}
