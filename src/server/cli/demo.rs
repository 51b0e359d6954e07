//! `esker demo`: shows the embedded store, then starts a cluster on this machine and kills one of its nodes.

use super::failure::{Failure, Outcome, RunResult};
use super::output::{finish_with, say};
use crate::demo::{DemoError, Nodes, run_scenario};
use crate::runtime::Signals;
use clap::Args;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Use an embedded store; then start a cluster of real processes on this machine, kill a node under load, and
/// bring it back.
///
/// This takes about twenty seconds. At the end, also after an error, all processes are stopped and the
/// temporary directory is removed.
#[derive(Args)]
pub(crate) struct Demo {
    /// Number of nodes.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=9))]
    nodes: u8,
    /// Directory for the data, which is kept. It must be empty or not exist. [default: a temporary directory,
    /// removed at the end]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Leave the nodes running, and print how to connect to them.
    #[arg(long)]
    keep: bool,
}

/// The exit status after SIGINT, SIGTERM or SIGHUP. Shells report this number for SIGINT.
const STATUS_INTERRUPTED: u8 = 130;

impl Demo {
    pub(crate) fn run(&self) -> RunResult {
        let own = std::env::temp_dir().join(format!("esker-demo-{}", std::process::id()));
        let dir = self.dir.clone().unwrap_or(own);
        if std::fs::read_dir(&dir).is_ok_and(|mut entries| entries.next().is_some()) {
            return Err(Failure::new(format!(
                "the directory {} is not empty; choose another one with --dir, or remove it",
                dir.display()
            )));
        }
        let nodes = Arc::new(Nodes::new(&dir, usize::from(self.nodes)).map_err(no_system)?);
        let ended = self.show(&nodes, &dir);
        let kept = self.keep && matches!(ended, Ok(Outcome::Done));
        if !kept {
            nodes.end();
        }
        if self.dir.is_none() && !kept {
            let _ = std::fs::remove_dir_all(&dir);
        }
        ended
    }

    /// Runs the demonstration in a separate thread, so that a signal can end it at any point.
    fn show(&self, nodes: &Arc<Nodes>, dir: &Path) -> RunResult {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(no_system)?;
        let (result, end) = oneshot::channel();
        let teller = nodes.clone();
        runtime.block_on(async {
            let mut signals = Signals::listen().map_err(no_system)?;
            let telling = move || drop(result.send(run_scenario(&teller)));
            std::thread::Builder::new().spawn(telling).map_err(no_system)?;
            tokio::select! {
                end = end => match end {
                    Ok(Ok(())) => self.finish(nodes, dir),
                    Ok(Err(DemoError::Wrong(what))) => Err(Failure::new(what)),
                    Ok(Err(DemoError::Output(error))) => Err(Failure::output(&error)),
                    Err(_) => Err(Failure::new("the demonstration ended unexpectedly; run it again")),
                },
                _ = signals.next() => Ok(interrupted()),
            }
        })
    }

    fn finish(&self, nodes: &Nodes, dir: &Path) -> RunResult {
        let Some(first) = nodes.ports.first() else { return Ok(Outcome::Done) };
        if !self.keep {
            let kept = match &self.dir {
                Some(dir) => format!("The nodes are stopped; their data and logs are in {}.", dir.display()),
                None => "The nodes are stopped and their data is removed.".to_owned(),
            };
            return finish_with(format!("\n{kept} `esker demo --keep` leaves them running."));
        }
        let (kill, before_pid) = if cfg!(windows) { ("taskkill /F", "/PID ") } else { ("kill", "") };
        let pids: Vec<String> = nodes.keep().iter().map(|pid| format!("{before_pid}{pid}")).collect();
        finish_with(format!(
            "\nThe nodes run on, with their data and logs in {}.\n\n   redis-cli -p {} GET U+01F600\n   redis-cli -p {} EK.GET cart\n   \
             {} cluster status --at 127.0.0.1:{}\n\nWatch them: http://127.0.0.1:{}/\nStop them:  {kill} {}",
            dir.display(),
            first.resp,
            first.resp,
            std::env::current_exe()
                .map_or_else(|_| "esker".to_owned(), |binary| binary.display().to_string()),
            first.http,
            first.http,
            pids.join(" ")
        ))
    }
}

fn no_system(error: io::Error) -> Failure {
    Failure::new(format!("the demonstration cannot begin: {error}"))
}

fn interrupted() -> Outcome {
    say("interrupted; the nodes are stopped");
    Outcome::Status(ExitCode::from(STATUS_INTERRUPTED))
}
