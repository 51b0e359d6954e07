//! [`Campaign`]: runs measurements in several rounds, each in a child process.

use crate::ability::lack;
use crate::command::{Case, Size, Task};
use crate::confinement::Confinement;
use crate::lines::Out;
use crate::measured::Measured;
use crate::named::Named as _;
use crate::peer::{Longest, PeerName, Result};
use crate::workload::{Start, Workload};
use esker_tools::bench::choice::Random;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The signal of a process that aborts.
const SIGABRT: i32 = 6;

/// What to measure, and where.
#[derive(Debug)]
pub(crate) struct Campaign {
    pub(crate) case: Case,
    pub(crate) dir: PathBuf,
    pub(crate) peers: Vec<PeerName>,
    pub(crate) workloads: Vec<Workload>,
}

/// The results of campaigns.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    pub(crate) measured: Vec<Measured>,
    /// How many measurements failed.
    pub(crate) failed: usize,
}

impl Campaign {
    /// Runs the measurements. Each result is written at once, so that an interrupted campaign keeps what it
    /// has.
    ///
    /// If a workload fails on a store, this is reported and counted, and the other measurements continue. A
    /// workload that a store cannot run is left out.
    ///
    /// # Errors
    /// If the file of pairs cannot be read, or a result cannot be written.
    pub(crate) fn run(&self, rounds: u32, out: &mut Out, outcome: &mut Outcome) -> Result<()> {
        let mut choice = Random::new(1);
        let longest = self.case.scale().longest()?;
        let loaded = self.load(longest);
        for round in 0..rounds as usize {
            for workload in &self.workloads {
                let mut peers = self.peers.clone();
                while !peers.is_empty() {
                    let peer = peers.swap_remove(choice.below(peers.len() as u64) as usize);
                    let begun =
                        format!("round {} of {rounds}: {} on {}", round + 1, workload.name(), peer.name());
                    if let Some(lack) = lack(peer, *workload, longest) {
                        eprintln!("{begun}: left out, since it has no {lack}");
                        continue;
                    }
                    if workload.needs_records() && !loaded.contains(&peer) {
                        outcome.failed += 1;
                        continue;
                    }
                    match self.measure(peer, *workload) {
                        Ok(measured) => {
                            eprintln!("{begun}: {:.0} a second", measured.ops_per_s);
                            out.write(&measured)?;
                            outcome.measured.push(measured);
                        }
                        Err(error) => {
                            eprintln!("{begun}: {error}");
                            outcome.failed += 1;
                        }
                    }
                }
            }
        }
        Ok(())
    }

    /// The directory of a store with all records.
    fn loaded(&self, peer: PeerName) -> PathBuf {
        self.dir.join(peer.name()).join("loaded")
    }

    /// Fills a store for each peer, if a workload needs that. Returns the peers for which it worked.
    fn load(&self, longest: Longest) -> Vec<PeerName> {
        let Some(workload) = self.workloads.iter().find(|workload| workload.needs_records()) else {
            return Vec::new();
        };
        let fill = |peer: &PeerName| {
            eprintln!("filling {}", peer.name());
            let filled =
                empty(self.loaded(*peer)).and_then(|dir| self.child(Task::Load, *peer, *workload, &dir));
            filled.inspect_err(|error| eprintln!("{}: {error}", peer.name())).is_ok()
        };
        self.peers.iter().copied().filter(|peer| peer.holds(longest)).filter(fill).collect()
    }

    fn measure(&self, peer: PeerName, workload: Workload) -> Result<Measured> {
        let own = self.dir.join(peer.name()).join("run");
        let dir = match workload.start_in(self.case.tree) {
            // Esker compacts tables that seeks meet, and that must not help a later measurement.
            Start::Loaded if peer.name().starts_with("esker") => link_tables(&self.loaded(peer), own)?,
            // Even reads change the file of Bf-Tree.
            Start::Loaded if peer != PeerName::BfTree => self.loaded(peer),
            Start::Empty => empty(own)?,
            Start::Loaded | Start::Copied => {
                copy(&self.loaded(peer), &own)?;
                own
            }
            Start::Killed => {
                let dir = empty(own)?;
                self.child(Task::Die, peer, workload, &dir)?;
                dir
            }
        };
        // Without this, data that earlier processes left in the page cache would be written during the
        // measurement.
        run("sync", &[])?;
        let line = self.child(Task::Measure, peer, workload, &dir)?;
        Ok(serde_json::from_str(&line)?)
    }

    /// Runs a child process, and returns its output.
    fn child(&self, task: Task, peer: PeerName, workload: Workload, dir: &Path) -> Result<String> {
        let Case { size, value_size, data, tree, threads } = &self.case;
        let Size { keys, seconds, cache, write_buffer, memory_limit, file } = size;
        let mut command = Command::new(std::env::current_exe()?);
        command
            .args(["child", &task.name(), &peer.name(), &workload.name()])
            .arg(dir)
            .args(["--keys", &keys.to_string(), "--value-size", &value_size.to_string()])
            .args(["--data", &data.name(), "--tree", &tree.name()])
            .args(file.iter().flat_map(|file| ["--file".as_ref(), file.as_os_str()]))
            .args(["--seconds", &seconds.to_string()])
            .args(["--write-buffer", &write_buffer.to_string()])
            .stdin(Stdio::null())
            .stdout(Stdio::piped());
        if let Some(threads) = threads {
            command.args(["--threads", &threads.to_string()]);
        }
        if let Some(cache) = cache {
            command.args(["--cache", &cache.to_string()]);
        }
        if let Some(limit) = memory_limit {
            command.args(["--memory-limit", &limit.to_string()]);
        }
        let child = command.spawn()?;
        let process = child.id();
        let output = child.wait_with_output()?;
        if memory_limit.is_some() && Confinement::clear_after(process) {
            return Err("the child was killed since it needed more memory than its limit".into());
        }
        let ended_well = match task {
            Task::Die => output.status.signal() == Some(SIGABRT),
            _ => output.status.success(),
        };
        if ended_well {
            Ok(String::from_utf8(output.stdout)?)
        } else {
            Err(format!("the child ended with {}", output.status).into())
        }
    }
}

/// Creates an empty directory.
pub(crate) fn empty(dir: PathBuf) -> Result<PathBuf> {
    if dir.exists() {
        fs::remove_dir_all(&dir)?;
    }
    fs::create_dir_all(&dir)?;
    Ok(dir)
}

/// Copies a store. Sparse files stay sparse, because otherwise LMDB's map would take its full size.
fn copy(from: &Path, to: &Path) -> Result<()> {
    let to = empty(to.to_owned())?;
    let (from, to) = (from.join("."), to.as_os_str());
    run(
        "cp",
        &[
            "--recursive".as_ref(),
            "--sparse=always".as_ref(),
            "--reflink=auto".as_ref(),
            from.as_os_str(),
            to,
        ],
    )
}

/// Copies a store of Esker. Tables never change, so the copy shares them.
fn link_tables(from: &Path, to: PathBuf) -> Result<PathBuf> {
    let to = empty(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        if Path::new(&name).extension().is_some_and(|kind| kind == "sst") {
            fs::hard_link(from.join(&name), to.join(&name))?;
        } else {
            fs::copy(from.join(&name), to.join(&name))?;
        }
    }
    Ok(to)
}

fn run(program: &str, arguments: &[&OsStr]) -> Result<()> {
    let status = Command::new(program).args(arguments).status()?;
    if status.success() { Ok(()) } else { Err(format!("`{program}` ended with {status}").into()) }
}
