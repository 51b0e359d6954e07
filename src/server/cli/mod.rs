//! The command line, with one file per subcommand.
//!
//! Exit status 0: success. 1: a negative result, such as a missing key or a failed verification. 2: wrong
//! usage, or an error. 130: ended early by a signal. Results go to standard output. Everything else goes to
//! standard error, and an error is one sentence.

mod backup;
mod bench;
mod borrowed;
mod certificates;
mod checkpoint;
mod cluster;
mod compact;
mod demo;
mod export;
mod failure;
mod generations;
mod histories;
mod import;
mod inspect;
mod key_files;
mod keys;
#[cfg(test)]
mod kubernetes;
mod kv;
mod load;
mod output;
mod pair_source;
mod progress;
mod repair;
mod restore;
mod scan;
mod serve;
mod stats;
mod store;
mod subscriptions;
mod time;
mod verify;

use crate::table_formats;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand, ValueHint};
use esker_table::TableFormat;
use failure::{Failure, Outcome, RunResult};
use std::ffi::OsString;
use std::process::ExitCode;
use std::sync::Arc;

/// A key-value store: run a node, manage a cluster, or work with the files of a store.
///
/// `esker demo` shows what it does. Exit status: 0 done; 1 not found, or verification failed; 2 wrong usage,
/// or an error.
#[derive(Parser)]
#[command(name = "esker", version, propagate_version = true)]
struct CommandLine {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Demo(demo::Demo),
    Serve(serve::Serve),
    Cluster(cluster::Cluster),
    Certificates(certificates::Certificates),
    Load(load::Load),
    Import(import::Import),
    Export(export::Export),
    Get(kv::Get),
    Put(kv::Put),
    Delete(kv::Delete),
    DeleteRange(kv::DeleteRange),
    Scan(scan::Scan),
    Stats(stats::Stats),
    Verify(verify::Verify),
    Compact(compact::Compact),
    Encrypt(keys::Encrypt),
    Keys(keys::Keys),
    Repair(repair::Repair),
    Checkpoint(checkpoint::Checkpoint),
    Backup(backup::Backup),
    Restore(restore::Restore),
    Subscriptions(subscriptions::Subscriptions),
    Keyspaces(kv::Keyspaces),
    Inspect(inspect::Inspect),
    Bench(bench::Bench),
}

impl Command {
    fn run(&self) -> RunResult {
        let variables = std::env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned());
        key_files::refuse_misspelt_variable(&Vec::from_iter(variables))?;
        // Certificates are public, and their keys get a mode of their own.
        #[cfg(unix)]
        if !matches!(self, Command::Certificates(_)) {
            keep_new_files_private();
        }
        match self {
            Command::Demo(c) => c.run(),
            Command::Serve(c) => c.run(),
            Command::Cluster(c) => c.run(),
            Command::Certificates(c) => c.run(),
            Command::Load(c) => c.run(),
            Command::Import(c) => c.run(),
            Command::Export(c) => c.run(),
            Command::Get(c) => c.run(),
            Command::Put(c) => c.run(),
            Command::Delete(c) => c.run(),
            Command::DeleteRange(c) => c.run(),
            Command::Scan(c) => c.run(),
            Command::Stats(c) => c.run(),
            Command::Verify(c) => c.run(),
            Command::Compact(c) => c.run(),
            Command::Encrypt(c) => c.run(),
            Command::Keys(c) => c.run(),
            Command::Repair(c) => c.run(),
            Command::Checkpoint(c) => c.run(),
            Command::Backup(c) => c.run(),
            Command::Restore(c) => c.run(),
            Command::Subscriptions(c) => c.run(),
            Command::Keyspaces(c) => c.run(),
            Command::Inspect(c) => c.run(),
            Command::Bench(c) => c.run(),
        }
    }
}

/// Gives other users no access to what this process creates, even in a directory that is open to them.
#[cfg(unix)]
fn keep_new_files_private() {
    use rustix::fs::Mode;
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
}

/// Runs the command line of this process, as the binary `esker` does.
pub fn main() -> ExitCode {
    main_with([])
}

/// Like [`main`], but every subcommand also knows these table formats. Call it once in a process.
pub fn main_with(formats: impl IntoIterator<Item = Arc<dyn TableFormat>>) -> ExitCode {
    table_formats::add(formats.into_iter().collect());
    let ended = match parse(std::env::args_os()) {
        Ok(command_line) => command_line.command.run(),
        Err(error) => wrong_usage(&error),
    };
    match ended {
        Ok(outcome) => outcome.into(),
        Err(Failure::OutputClosed) => ExitCode::SUCCESS,
        Err(Failure::Said(sentence)) => {
            output::say(&sentence);
            ExitCode::from(2)
        }
    }
}

/// Parses a command line. Values from a fixed list of choices are case-insensitive. Expands a leading `~` in
/// a path after `=`, because shells do not.
fn parse(arguments: impl Iterator<Item = OsString>) -> Result<CommandLine, clap::Error> {
    let mut command = ignoring_case(CommandLine::command());
    let arguments = resolve_home(arguments, &command);
    CommandLine::from_arg_matches(&command.try_get_matches_from_mut(arguments)?)
}

fn ignoring_case(command: clap::Command) -> clap::Command {
    command
        .mut_args(|argument| {
            let takes_values = argument.get_action().takes_values();
            if takes_values { argument.ignore_case(true) } else { argument }
        })
        .mut_subcommands(ignoring_case)
}

/// Expands the `~` in arguments such as `--db=~/data`.
fn resolve_home(arguments: impl Iterator<Item = OsString>, mut command: &clap::Command) -> Vec<OsString> {
    let mut resolve = |argument: OsString| {
        let text = argument.to_str()?;
        command = command.find_subcommand(text).unwrap_or(command);
        let (name, path) = text.strip_prefix("--")?.split_once('=')?;
        let mut options =
            command.get_arguments().filter(|option| option.get_value_hint() == ValueHint::AnyPath);
        options.find(|option| option.get_long() == Some(name))?;
        Some(OsString::from(format!("--{name}={}", crate::config::path(path).ok()?)))
    };
    arguments.map(|argument| resolve(argument.clone()).unwrap_or(argument)).collect()
}

/// Reports an error from `clap`. Prints help and version output unchanged, and shortens any other message to
/// one sentence.
fn wrong_usage(error: &clap::Error) -> RunResult {
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => {
            error.print().map(|()| Outcome::Done).map_err(|e| Failure::output(&e))
        }
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            Err(Failure::new("no command was given; `esker help` lists them"))
        }
        _ => Err(Failure::new(sentence(error))),
    }
}

/// Formats an error from `clap` as one line: its first paragraph, a suggestion if there is one, and a pointer
/// to `esker help`.
fn sentence(error: &clap::Error) -> String {
    let message = error.to_string();
    let paragraph = message.strip_prefix("error: ").unwrap_or(&message);
    let paragraph = paragraph.split("\n\n").next().unwrap_or(paragraph);
    let words: Vec<&str> = paragraph.split_whitespace().collect();
    let message = words.join(" ");
    let advice = if let Some(meant) = suggestion(error) {
        format!("; did you mean `{meant}`?")
    } else if message.contains("unexpected argument '-") || message.contains("a value is required for '--") {
        "; put arguments that begin with a dash after `--`, or after `=` for an option;".to_owned()
    } else {
        ";".to_owned()
    };
    format!("{}{advice} `esker help` shows how to use it", message.trim_end_matches('.'))
}

/// The option, command or value that `clap` suggests.
fn suggestion(error: &clap::Error) -> Option<String> {
    [ContextKind::SuggestedArg, ContextKind::SuggestedSubcommand, ContextKind::SuggestedValue]
        .into_iter()
        .find_map(|kind| match error.get(kind)? {
            ContextValue::String(meant) => Some(meant.clone()),
            ContextValue::Strings(meant) => meant.first().cloned(),
            _ => None,
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(arguments: &[&str]) -> Result<CommandLine, clap::Error> {
        parse(arguments.iter().map(OsString::from))
    }

    #[test]
    fn the_definition_of_the_command_line_is_consistent() {
        ignoring_case(CommandLine::command()).debug_assert();
    }

    #[test]
    fn the_subcommands_know_an_added_format() {
        table_formats::add(vec![Arc::new(third_party_format::COLUMNAR)]);
        let dir = tempfile::tempdir().unwrap();
        let db = dir.path().to_str().unwrap();
        let run = |arguments: &[&str]| {
            let outcome = parsed(&[&["esker"], arguments].concat()).unwrap().command.run();
            assert!(matches!(outcome, Ok(Outcome::Done)), "{arguments:?}");
        };
        run(&["put", "--db", db, "--table-format", "columnar", "key", "value"]);
        run(&["compact", "--db", db]);
        assert!(matches!(esker::Db::open(db), Err(esker::Error::Unsupported { .. })));
        let mut files = std::fs::read_dir(db).unwrap().map(|entry| entry.unwrap().path());
        let table = files.find(|path| path.extension().is_some_and(|kind| kind == "sst")).unwrap();
        run(&["inspect", table.to_str().unwrap()]);
        run(&["repair", "--db", db]);
        run(&["get", "--db", db, "key"]);
    }

    #[test]
    fn wrong_usage_is_one_sentence() {
        for arguments in [
            &["esker", "get"][..],
            &["esker", "get", "--db"],
            &["esker", "nonsense"],
            &["esker", "load", "--db", "d", "--memory-budget", "lots", "f"],
            &["esker", "scan", "--db", "d", "--limit", "x"],
            &["esker", "put", "--db", "d", "k", "v", "w"],
            &["esker", "load", "--db", "d", "--durability", "maybe", "f"],
        ] {
            let error = parsed(arguments).err().unwrap();
            assert_eq!(error.exit_code(), 2);
            let sentence = sentence(&error);
            assert!(!sentence.contains('\n') && !sentence.contains("error:"), "{sentence}");
            assert!(sentence.len() > 40, "{sentence}");
            println!("{sentence}");
        }
    }

    #[test]
    fn options_as_people_type_them() {
        for arguments in [
            &["esker", "load", "--db", "d", "--format", "TSV", "--durability", "Synced", "f", "g"][..],
            &["esker", "load", "--db", "d", "--format", "json", "--memory-budget", "64 MB", "f"],
            &["esker", "scan", "--db", "d", "--format", "JSONL"],
        ] {
            parsed(arguments).unwrap();
        }
        for (arguments, meant) in [
            (&["esker", "load", "--db", "d", "--memory_budget=64MB", "f"][..], "`--memory-budget`"),
            (&["esker", "serve", "--memory_budget", "64MB"], "`--memory-budget`"),
            (&["esker", "lod"], "`load`"),
        ] {
            let sentence = sentence(&parsed(arguments).err().unwrap());
            assert!(sentence.contains(&format!("did you mean {meant}?")), "{sentence}");
        }
        let Command::Load(load) = parsed(&["esker", "load", "--db=~/data", "f"]).unwrap().command else {
            panic!()
        };
        assert_eq!(load.location.db, std::env::home_dir().unwrap().join("data"));
    }
}
