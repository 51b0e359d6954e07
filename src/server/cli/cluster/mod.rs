//! `esker cluster`: shows a cluster and changes it, through one of its nodes.

mod adopt;
mod backup;
mod drain;
mod join;
mod keyspace;
mod operator;
mod plan;
mod remote;
mod repair;
mod restore;
mod status;
mod table;

use super::failure::{Failure, RunResult};
use super::output::say;
use super::progress;
use crate::http::{HttpResponse, request};
use crate::tls::TrustedAuthority;
use base64::Engine as _;
use clap::{Args, Subcommand, ValueHint};
use serde_json::Value;
use std::ffi::OsString;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Show a cluster, compare its replicas, add, remove and replace nodes, back it up and restore it, change or convert a keyspace, or decide about lost members.
#[derive(Args, Debug)]
pub(crate) struct Cluster {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    Status(status::Status),
    Adopt(adopt::Adopt),
    Join(join::Join),
    Drain(drain::Drain),
    Keyspace(keyspace::Keyspace),
    Forget(operator::Forget),
    Move(operator::Move),
    Replace(operator::Replace),
    AcceptLoss(operator::AcceptLoss),
    Repair(repair::Repair),
    Checkpoint(operator::Checkpoint),
    Backup(backup::Backup),
    Restore(restore::Restore),
}

impl Cluster {
    pub(crate) fn run(&self) -> RunResult {
        warn_about_user_flag(match &self.command {
            Command::Status(c) => c.run(),
            Command::Adopt(c) => c.run(),
            Command::Join(c) => c.run(),
            Command::Drain(c) => c.run(),
            Command::Keyspace(c) => c.run(),
            Command::Forget(c) => c.run(),
            Command::Move(c) => c.run(),
            Command::Replace(c) => c.run(),
            Command::AcceptLoss(c) => c.run(),
            Command::Repair(c) => c.run(),
            Command::Checkpoint(c) => c.run(),
            Command::Backup(c) => c.run(),
            Command::Restore(c) => c.run(),
        })
    }
}

/// The warning about `--user`.
const VISIBLE_PASSWORD: &str =
    "other users of this machine can see the password of --user in the process list; set ESKER_USER instead";

/// Warns if the arguments of this process include `--user`. A failure stays one line, so the warning becomes part of it.
fn warn_about_user_flag<T>(result: Result<T, Failure>) -> Result<T, Failure> {
    if !has_user_flag(std::env::args_os()) {
        return result;
    }
    if let Err(Failure::Said(why)) = &result {
        return Err(Failure::new(format!("{why} (warning: {VISIBLE_PASSWORD})")));
    }
    say(format_args!("esker: warning: {VISIBLE_PASSWORD}"));
    result
}

fn has_user_flag(arguments: impl Iterator<Item = OsString>) -> bool {
    let mut flags = arguments.take_while(|argument| argument != "--");
    flags.any(|flag| flag == "--user" || flag.as_encoded_bytes().starts_with(b"--user="))
}

/// Asks the node at `at` to write a checkpoint called `name`, and returns the node's reply. `name` must be safe in a URL without
/// percent-encoding.
pub(super) fn ask_for_checkpoint(
    at: String,
    ca: Option<PathBuf>,
    user: Option<String>,
    name: &str,
) -> Result<String, Failure> {
    let node = remote::Remote::new(&At { at, ca }, &User { user }, None)?;
    let reply = node.bytes("POST", &format!("/checkpoint?name={name}"), &[]);
    let message = warn_about_user_flag(reply.map_err(Failure::from))?;
    Ok(String::from_utf8_lossy(&message).trim().to_owned())
}

/// How often a command polls a node for the progress of a long operation.
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// The minimum time between two progress lines. Without a terminal, these lines replace the spinner.
const SAY_EVERY: Duration = Duration::from_secs(10);

/// The node to ask.
#[derive(Args, Debug)]
struct At {
    /// The HTTP address of a node, with `https://` if it uses TLS. The node prints this address when it starts, after `http`.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8379")]
    at: String,
    /// The file of the authority that signs the certificates of the nodes. With it, `https://` is the default. [env: ESKER_TLS_CA as
    /// for `esker serve`]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::AnyPath)]
    ca: Option<PathBuf>,
}

/// The user who asks.
#[derive(Args, Debug)]
struct User {
    /// The user, if the node has passwords: NAME:PASSWORD, or only the password of the user `default`. [env: ESKER_USER, or
    /// ESKER_PASSWORD as for `esker serve`]
    #[arg(long, value_name = "NAME:PASSWORD")]
    user: Option<String>,
}

impl User {
    /// The value of the `authorization` header.
    fn authorization(&self) -> Option<String> {
        let variable = |name| std::env::var(name).ok();
        let user = self.user.clone().or_else(|| variable("ESKER_USER"));
        let user = name_and_password(user, variable("ESKER_PASSWORD"))?;
        Some(format!("Basic {}", base64::engine::general_purpose::STANDARD.encode(user)))
    }
}

/// Returns the credentials as NAME:PASSWORD. If `user` has no colon, it is the password of the user `default`. If `user` is
/// `None`, `server_password` (the value of `ESKER_PASSWORD`) is used as that password.
fn name_and_password(user: Option<String>, server_password: Option<String>) -> Option<String> {
    match user {
        Some(user) if user.contains(':') => Some(user),
        user => user.or(server_password).map(|password| format!("default:{password}")),
    }
}

impl At {
    /// Asks this node for the HTTP address of the member `id`.
    fn of_member(&self, id: &str) -> Result<At, Failure> {
        let status = self.document(&self.ask("GET", "/status", None)?)?;
        let members = status.pointer("/node/members").and_then(Value::as_array);
        let text =
            |member: &Value, name| member.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
        let is_it = |member: &&Value| text(member, "id") == id.trim().to_lowercase();
        let address = members.into_iter().flatten().find(is_it).map(|member| text(member, "http"));
        match address.filter(|address| !address.is_empty()) {
            Some(at) => {
                let scheme = if self.at.trim().starts_with("https://") { "https://" } else { "" };
                Ok(At { at: format!("{scheme}{at}"), ca: self.ca.clone() })
            }
            None => Err(Failure::new(format!(
                "no member {id} is known that can be reached: see `esker cluster status`"
            ))),
        }
    }

    /// Sends a request to the node.
    fn ask(&self, method: &str, path: &str, authorization: Option<&str>) -> Result<HttpResponse, Failure> {
        let (scheme, at) = scheme_and_address(&self.at);
        let authority = self.authority(scheme)?;
        let response = request(at, authority.as_ref(), method, path, authorization).map_err(|error| {
            Failure::new(format!(
                "cannot ask the node at {}: {error}; pass the address that the node prints after `http` with --at",
                self.at
            ))
        })?;
        if response.needs_tls() {
            return Err(Failure::new(format!(
                "the node at {at} takes only TLS; use --at https://{at} and --ca FILE, the file of its authority"
            )));
        }
        Ok(response)
    }

    /// Returns the certificate authority to trust, or `None` if the connection does not use TLS.
    fn authority(&self, scheme: Option<Scheme>) -> Result<Option<TrustedAuthority>, Failure> {
        let variable = || std::env::var_os("ESKER_TLS_CA").filter(|file| !file.is_empty()).map(PathBuf::from);
        match (scheme, self.ca.clone().or_else(variable)) {
            (Some(Scheme::Http), _) | (None, None) => Ok(None),
            (_, Some(file)) => TrustedAuthority::read(&file).map(Some).map_err(Failure::new),
            (Some(Scheme::Https), None) => Err(Failure::new(format!(
                "`{}` needs the authority that signs the certificates of the nodes: give its file with --ca",
                self.at
            ))),
        }
    }

    /// Starts an operation with a POST to `path`, and polls `path` until the operation ends. `message` gets each JSON response
    /// and returns a progress message, or `None` once the operation has ended. Returns the last response.
    fn follow(
        &self,
        path: &str,
        user: &User,
        what: &str,
        message: impl Fn(&Value) -> Option<String>,
    ) -> Result<Value, Failure> {
        let (authorization, spinner) = (user.authorization(), progress::spinner(what));
        let mut method = "POST";
        let (mut said, mut said_at) = (String::new(), Instant::now());
        loop {
            let document = self.document(&self.ask(method, path, authorization.as_deref())?)?;
            let Some(message) = message(&document) else {
                spinner.finish_and_clear();
                return Ok(document);
            };
            // Without a terminal there is no spinner, so print the progress now and then to explain the wait.
            if spinner.is_hidden() && message != said && said_at.elapsed() > SAY_EVERY {
                say(format_args!("{message}"));
                (said, said_at) = (message.clone(), Instant::now());
            }
            spinner.set_message(message);
            // Another POST would restart work that has failed.
            method = "GET";
            std::thread::sleep(CHECK_EVERY);
        }
    }

    /// Parses the JSON document in a response.
    fn document(&self, response: &HttpResponse) -> Result<Value, Failure> {
        serde_json::from_str(&response.body).map_err(|_| {
            Failure::new(format!(
                "the server at {} is not an Esker node, or has another version; pass the address that the node prints after `http` with --at",
                self.at
            ))
        })
    }
}

/// Percent-encodes a text for a URL.
fn encoded(text: &str) -> String {
    let mut address = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._".contains(&byte) {
            address.push(char::from(byte));
        } else {
            let _ = write!(address, "%{byte:02x}");
        }
    }
    address
}

/// The URL scheme of an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scheme {
    Http,
    Https,
}

/// Extracts scheme, host and port from an address that may have been copied from a browser or a log.
fn scheme_and_address(at: &str) -> (Option<Scheme>, &str) {
    let at = at.trim();
    let (scheme, rest) = match at.split_once("://") {
        Some(("https", rest)) => (Some(Scheme::Https), rest),
        Some((_, rest)) => (Some(Scheme::Http), rest),
        None => (None, at),
    };
    (scheme, rest.split('/').next().unwrap_or(rest))
}

#[cfg(test)]
mod tests {
    use super::{OsString, Scheme, has_user_flag, name_and_password, scheme_and_address};

    #[test]
    fn the_user_flag_is_found_in_both_forms() {
        let has = |line: &str| has_user_flag(line.split(' ').map(OsString::from));
        assert!(has("esker cluster drain --user ada:x") && has("esker cluster drain --user=ada:x"));
        assert!(!has("esker cluster drain") && !has("esker cluster adopt -- --user"));
    }

    #[test]
    fn the_password_of_the_server_is_the_last_choice() {
        let found = |user: Option<&str>, password: Option<&str>| {
            name_and_password(user.map(str::to_owned), password.map(str::to_owned))
        };
        assert_eq!(found(Some("ada:x"), Some("y")).as_deref(), Some("ada:x"));
        assert_eq!(found(Some("x"), Some("y")).as_deref(), Some("default:x"));
        assert_eq!(found(None, Some("a:b")).as_deref(), Some("default:a:b"));
        assert_eq!(found(None, None), None);
    }

    #[test]
    fn copied_addresses_are_accepted() {
        for (at, scheme) in [
            ("127.0.0.1:8379", None),
            (" http://127.0.0.1:8379/ ", Some(Scheme::Http)),
            ("https://127.0.0.1:8379/status", Some(Scheme::Https)),
        ] {
            assert_eq!(scheme_and_address(at), (scheme, "127.0.0.1:8379"), "{at}");
        }
    }
}
