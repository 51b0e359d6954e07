//! [`check_operator`]: who may give commands. [`check_reader`]: who may read a key.
//! [`check_viewer`]: who may see names, paths and addresses.

use super::call::Refused;
use crate::access::{Access, NotAllowed, User, check_basic, user_of};
use crate::limited_listener::Caller;
use crate::server::Server;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::uri::Authority;
use tonic::codegen::http::{HeaderMap, StatusCode, header};

/// Refuses requests that a page of another site has caused. In protected mode without a password, it also
/// refuses other machines.
fn check_source(access: &Access, from: SocketAddr, headers: &HeaderMap) -> Result<(), Refused> {
    if access.refuses(from.ip()) {
        let why = "this server is in protected mode and has no password: it takes commands only from its own machine";
        return Err((StatusCode::FORBIDDEN, why.to_owned()));
    }
    // Browsers send this header with requests that any web page may have caused. Other clients do not send
    // it.
    if headers.contains_key(header::ORIGIN) {
        let why = "a web page asks for this, perhaps without your knowledge; ask with `esker cluster`, or with curl";
        return Err((StatusCode::FORBIDDEN, why.to_owned()));
    }
    Ok(())
}

/// Accepts those who could read `keyspace` as a Redis client.
pub(super) fn check_reader(server: &Server, head: &Parts, keyspace: &str) -> Result<(), Refused> {
    let forbidden = |why: &str| (StatusCode::FORBIDDEN, why.to_owned());
    let text = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
    let caller = head.extensions.get::<Caller>().ok_or_else(|| forbidden("the request has no sender"))?;
    check_source(&server.access, caller.from, &head.headers)?;
    if server.access.unauthenticated_user().is_some() {
        let host = text(header::HOST).or(head.uri.authority().map(Authority::as_str));
        let own = [server.config.advertise_http.as_deref().unwrap_or_default(), &server.config.listen_http];
        let why = "without a password, keys are shown only at an IP address, at `localhost`, or at the name in `advertise-http`";
        return host.is_some_and(|host| is_own_host(host, &own)).then_some(()).ok_or_else(|| forbidden(why));
    }
    match text(header::AUTHORIZATION).map(|header| user_of(&server.access, header)) {
        Some(Some(user)) if user.may_use(keyspace) => Ok(()),
        Some(Some(user)) => {
            Err(forbidden(&format!("the user `{}` may not read the keyspace `{keyspace}`", user.name)))
        }
        Some(None) => {
            server.metrics.auth_failures.add(1);
            Err((StatusCode::UNAUTHORIZED, "the user or the password is wrong".to_owned()))
        }
        None => Err((StatusCode::UNAUTHORIZED, "reading a key needs a user and a password".to_owned())),
    }
}

/// Whether no stranger controls the host of `address`. A web page can point its own name at this machine, and
/// the browser then lets it read the answers (DNS rebinding).
fn is_own_host(address: &str, own: &[&str]) -> bool {
    let host_of = |address: &str| Some(address.parse::<Authority>().ok()?.host().to_ascii_lowercase());
    host_of(address).is_some_and(|host| {
        host == "localhost"
            || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || own.iter().any(|own| host_of(own).as_ref() == Some(&host))
    })
}

/// Accepts those who may give commands, also through the console.
pub(super) fn check_viewer(access: &Access, head: &Parts) -> Result<(), Refused> {
    if head.extensions.get::<Caller>().is_none_or(|caller| access.refuses(caller.from.ip())) {
        let why =
            "this server is in protected mode and has no password: it shows this only on its own machine";
        return Err((StatusCode::FORBIDDEN, why.to_owned()));
    }
    check_unrestricted(access, &head.headers)
}

/// The user whose right name and password a request has.
pub(super) fn named_user(access: &Access, head: &Parts) -> Option<Arc<User>> {
    user_of(access, head.headers.get(header::AUTHORIZATION)?.to_str().ok()?)
}

/// Accepts only unrestricted users.
pub(super) fn check_operator(access: &Access, from: SocketAddr, headers: &HeaderMap) -> Result<(), Refused> {
    check_source(access, from, headers)?;
    check_unrestricted(access, headers)
}

fn check_unrestricted(access: &Access, headers: &HeaderMap) -> Result<(), Refused> {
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
    fn only_addresses_and_configured_names_are_own_hosts() {
        let is_own = |host| is_own_host(host, &["", "node.example:8379"]);
        assert!(["127.0.0.1:1", "[::1]:1", "LocalHost", "Node.example:80"].into_iter().all(is_own));
        assert!(!["", "other.example", "127.0.0.1.example:1", "localhost.example"].into_iter().any(is_own));
    }

    #[test]
    fn protected_mode_refuses_commands_of_other_machines() {
        let protected = Access::new(&Config::default());
        let open = Access::new(&Config { protected_mode: false, ..Config::default() });
        let check = |access, from: &str| check_operator(access, from.parse().unwrap(), &HeaderMap::new());
        assert_eq!(check(&protected, "192.0.2.1:9").unwrap_err().0, StatusCode::FORBIDDEN);
        assert!(check(&protected, "127.0.0.1:9").is_ok());
        assert!(check(&open, "192.0.2.1:9").is_ok());
    }
}
