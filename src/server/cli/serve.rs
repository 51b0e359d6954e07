//! `esker serve`: runs the server.

use super::failure::{Failure, Outcome, RunResult};
use super::key_files::KEY_VARIABLE;
use super::output::{print_line, say};
use crate::config::{Config, OPTIONS, Sources};
use crate::runtime::{self, ServeError};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, error::Error};
use esker_cluster::store::OpenError;
use std::path::PathBuf;

/// The advice that is appended to the error for a damaged store. `esker repair` refuses a member's directory.
const IF_OTHERS_HAVE_ITS_DATA: &str = ". If other nodes have all its data, move the directory aside instead, and \
                                       start the node with an empty directory and --join";

/// The flags of `serve`: `--config`, and one flag for each entry of `OPTIONS`.
pub(crate) struct Serve {
    config: Option<PathBuf>,
    /// The options that were given as flags.
    pub(super) options: Vec<(String, String)>,
}

impl FromArgMatches for Serve {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Serve, Error> {
        let given = |name: &str| matches.get_one::<String>(name).cloned();
        // A list may be spread over several flags.
        let all = |name: &str| {
            let values = matches.get_many::<String>(name)?;
            Some(values.map(String::as_str).collect::<Vec<_>>().join(","))
        };
        Ok(Serve {
            config: given("config").map(PathBuf::from),
            options: OPTIONS
                .iter()
                .filter_map(|option| Some((option.name.to_owned(), all(option.name)?)))
                .collect(),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = Serve::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for Serve {
    fn augment_args(command: Command) -> Command {
        let defaults = Config::default();
        let file = Arg::new("config").long("config").value_name("FILE");
        let mut command = command
            .about("Serve a store to Redis clients")
            .long_about(
                "Serve a store to Redis clients, until SIGTERM or SIGINT.\n\nEach option can also be set in the file of \
                 --config, or in the environment. docs/server/configuration.md is the reference.",
            )
            .arg(file.help("A file of options, in TOML"));
        for option in OPTIONS {
            let shown = (option.show)(&defaults);
            let what = option.what.trim_end_matches('.');
            let help = if shown.is_empty() { what.to_owned() } else { format!("{what} [default: {shown}]") };
            let action = if option.kind.starts_with("list") { ArgAction::Append } else { ArgAction::Set };
            let flag = Arg::new(option.name).long(option.name).action(action);
            command = command.arg(flag.value_name(placeholder(option.kind)).help(help));
        }
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        Serve::augment_args(command)
    }
}

/// The placeholder for the value in the help text.
fn placeholder(kind: &str) -> &'static str {
    match kind {
        "directory" => "DIR",
        "file" => "FILE",
        "address" => "HOST:PORT",
        "list of addresses" => "HOST:PORT,...",
        "list of names" => "NAME,...",
        "number" => "N",
        "size" => "SIZE",
        "time" => "TIME",
        "name" => "NAME",
        "level" => "LEVEL",
        _ => "VALUE",
    }
}

impl Serve {
    pub(crate) fn run(&self) -> RunResult {
        // To skip it like other such variables would give a plain store.
        if std::env::var_os(KEY_VARIABLE).is_some_and(|path| path.to_str().is_none()) {
            return Err(format!("{KEY_VARIABLE} is not UTF-8; set it to the path of the key's file").into());
        }
        let environment = std::env::vars_os()
            .filter_map(|(name, text)| Some((name.into_string().ok()?, text.into_string().ok()?)));
        let sources = Sources {
            file: self.config.clone(),
            environment: environment.collect(),
            flags: self.options.clone(),
        };
        let config = sources.load()?;
        let is_given = |name: &str| self.options.iter().any(|(given, _)| given == name);
        for name in OPTIONS
            .iter()
            .filter(|option| option.is_secret())
            .map(|option| option.name)
            .filter(|name| is_given(name))
        {
            let variable = name.to_uppercase().replace('-', "_");
            say(&format!(
                "warning: other users of this machine can see --{name} in the process list; set `{name}` in the file of --config, or set ESKER_{variable}"
            ));
        }
        // The server runs even if nobody reads its output.
        let announce = |lines: &[String]| lines.iter().for_each(|line| drop(print_line(line)));
        match runtime::run(config, sources, announce) {
            Ok(status) => Ok(Outcome::Status(status)),
            Err(ServeError::Store(OpenError::Engine(error))) if error.is_corruption() => {
                Err(Failure::from(error).reworded(|why| format!("{why}{IF_OTHERS_HAVE_ITS_DATA}")))
            }
            Err(ServeError::Store(error)) => Err(error.into()),
            Err(ServeError::Said(why)) => Err(Failure::new(why)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_may_be_given_in_several_flags() {
        let flags = ["serve", "--join", "a:1", "--zone", "z", "--join", "b:1,c:1"];
        let matches = Serve::augment_args(Command::new("serve")).try_get_matches_from(flags).unwrap();
        let serve = Serve::from_arg_matches(&matches).unwrap();
        let join = serve.options.iter().find(|(name, _)| name == "join").unwrap();
        assert_eq!(join.1, "a:1,b:1,c:1");
        let twice = ["serve", "--zone", "a", "--zone", "b"];
        assert!(Serve::augment_args(Command::new("serve")).try_get_matches_from(twice).is_err());
    }
}
