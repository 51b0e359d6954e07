//! [`Login`]: gives commands to a node, in the name of a user.

use super::at::At;
use super::document::{list, text};
use crate::cli::failure::{Failure, RunResult};
use crate::cli::output::{finish_with, say, say_plainly};
use crate::cli::progress;
use crate::http::HttpResponse;
use base64::Engine as _;
use clap::Args;
use serde_json::Value;
use std::ffi::OsString;
use std::time::{Duration, Instant};

/// How often a command polls a node for the progress of a long operation.
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// The minimum time between two progress lines. Without a terminal, these lines replace the spinner.
const SAY_EVERY: Duration = Duration::from_secs(10);

/// The status, without a text, of a node that knows a path but not its method.
const METHOD_UNKNOWN: u16 = 405;

/// The node to ask, and the user who asks.
#[derive(Args, Clone)]
pub(super) struct Login {
    #[command(flatten)]
    pub(super) at: At,
    /// The user, if the node has passwords: NAME:PASSWORD, or only the password of the user `default`. [env:
    /// ESKER_USER, or ESKER_PASSWORD as for `esker serve`]
    #[arg(long, value_name = "NAME:PASSWORD")]
    pub(super) user: Option<String>,
}

impl Login {
    /// The value of the `authorization` header.
    pub(super) fn authorization(&self) -> Option<String> {
        let variable = |name| std::env::var(name).ok();
        let user = self.user.clone().or_else(|| variable("ESKER_USER"));
        let user = name_and_password(user, variable("ESKER_PASSWORD"))?;
        Some(format!("Basic {}", base64::engine::general_purpose::STANDARD.encode(user)))
    }

    /// Asks for the node's `/status`.
    pub(super) fn status(&self) -> Result<Value, Failure> {
        let document = self.at.document(&self.ask("GET", "/status")?)?;
        match document["reason"].as_str() {
            Some(reason) if document["state"] == "refused" => Err(Failure::new(reason)),
            _ => Ok(document),
        }
    }

    /// The login at the member `id`, whose HTTP address this node knows. Without an id, the same login.
    pub(super) fn at_member(&self, id: Option<&str>) -> Result<Login, Failure> {
        let Some(id) = id else { return Ok(self.clone()) };
        let status = self.status()?;
        let member =
            list(&status["node"], "members").iter().find(|member| member["id"] == id.trim().to_lowercase());
        let address = member.map(|member| text(member, "http")).filter(|address| !address.is_empty());
        let address = address.ok_or_else(|| {
            format!("no member {id} is known that can be reached: see `esker cluster status`")
        })?;
        let scheme = if self.at.at.trim().starts_with("https://") { "https://" } else { "" };
        Ok(Login { at: At { at: format!("{scheme}{address}"), ..self.at.clone() }, ..self.clone() })
    }

    pub(super) fn ask(&self, method: &str, path: &str) -> Result<HttpResponse, Failure> {
        self.at.ask(method, path, self.authorization())
    }

    /// Gives a command that the node answers at once, and prints the answer.
    pub(super) fn command(&self, path: &str) -> RunResult {
        conclude(&self.ask("POST", path)?)
    }

    /// Starts an operation with a POST to `path`, and polls `path` until the operation ends. Meanwhile shows
    /// what `message` makes of each JSON response. Returns the last response if the operation is done.
    /// Otherwise fails with what `failed` makes of the node's reason, if it gives one.
    pub(super) fn follow(
        &self,
        path: &str,
        what: &str,
        message: fn(&Value) -> String,
        failed: &dyn Fn(Option<&str>) -> String,
    ) -> Result<Value, Failure> {
        let (spinner, mut method) = (progress::spinner(what), "POST");
        let (mut said, mut said_at) = (String::new(), Instant::now());
        let ended = loop {
            let document = self.at.document(&self.ask(method, path)?)?;
            // An adoption has its own words for the states.
            let message = match text(&document, "state") {
                "running" | "adopting" | "plain" => message(&document),
                "done" | "adopted" => break Ok(document),
                _ => break Err(Failure::new(failed(document["reason"].as_str()))),
            };
            // Without a terminal there is no spinner, so print the progress now and then to explain the wait.
            if spinner.is_hidden() && message != said && said_at.elapsed() > SAY_EVERY {
                say_plainly(&message);
                (said, said_at) = (message.clone(), Instant::now());
            }
            spinner.set_message(message);
            // Another POST would restart work that has failed.
            method = "GET";
            std::thread::sleep(CHECK_EVERY);
        };
        spinner.finish_and_clear();
        ended
    }
}

/// Prints the node's answer to a command, or returns it as a failure.
pub(super) fn conclude(response: &HttpResponse) -> RunResult {
    let message = response.body.trim();
    if response.status == METHOD_UNKNOWN {
        return Err(Failure::new("the node runs a release that lacks this command: upgrade it"));
    } else if response.status != 200 {
        return Err(Failure::new(message.to_owned()));
    }
    finish_with(message)
}

/// Returns the credentials as NAME:PASSWORD. If `user` has no colon, it is the password of the user
/// `default`. If `user` is `None`, `server_password` (the value of `ESKER_PASSWORD`) is used as that
/// password.
fn name_and_password(user: Option<String>, server_password: Option<String>) -> Option<String> {
    match user {
        Some(user) if user.contains(':') => Some(user),
        user => user.or(server_password).map(|password| format!("default:{password}")),
    }
}

/// The warning about `--user`.
const VISIBLE_PASSWORD: &str =
    "other users of this machine can see the password of --user in the process list; set ESKER_USER instead";

/// Warns if the arguments of this process include `--user`. A failure stays one line, so the warning becomes
/// part of it.
pub(super) fn warn_about_user_flag<T>(result: Result<T, Failure>) -> Result<T, Failure> {
    if !has_user_flag(std::env::args_os()) {
        return result;
    }
    if let Err(Failure::Said(why)) = &result {
        return Err(Failure::new(format!("{why} (warning: {VISIBLE_PASSWORD})")));
    }
    say(&format!("warning: {VISIBLE_PASSWORD}"));
    result
}

fn has_user_flag(arguments: impl Iterator<Item = OsString>) -> bool {
    let mut flags = arguments.take_while(|argument| argument != "--");
    flags.any(|flag| flag == "--user" || flag.as_encoded_bytes().starts_with(b"--user="))
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
