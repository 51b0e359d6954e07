//! The subcommand `embedded`: what a store costs with many tenants, with three keys, and in a short run.
//!
//! Each [case](cases), store and round has a process of its own. All stores have their default options.

mod cases;
mod esker_only;
mod stores;

use crate::campaign::empty;
use crate::cells::{median, short};
use crate::machine::Machine;
use crate::named::Named as _;
use crate::peer::{PeerName, Result};
use crate::rerun::rerun;
use crate::table::{heading, row};
use clap::{Args, ValueEnum, value_parser};
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(Args, Debug)]
pub(crate) struct Embedded {
    /// The directory for the stores, on a device of its own. Its contents are overwritten.
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// The cases.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = Case::value_variants().to_vec())]
    cases: Vec<Case>,
    /// The numbers of keyspaces in the case `keyspaces`.
    #[arg(long, value_delimiter = ',', default_value = "10,1000,10000", value_parser = value_parser!(u32).range(1..))]
    keyspaces: Vec<u32>,
    /// The numbers of stores in the case `stores`. Esker has them in a pool. Raise the limit of open files.
    #[arg(long, value_delimiter = ',', default_value = "200", value_parser = value_parser!(u32).range(1..))]
    stores: Vec<u32>,
    /// The number of puts to the keyspaces.
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u32).range(1..))]
    puts: u32,
    /// The number of short runs.
    #[arg(long, default_value_t = 500, value_parser = value_parser!(u32).range(1..))]
    runs: u32,
    /// MiB of Esker's budget in the case `transaction`.
    #[arg(long, value_name = "MIB", default_value_t = 64)]
    budget: usize,
    /// A store gives up a step after so many seconds, and gets no figure for it.
    #[arg(long, value_name = "S", default_value_t = 30)]
    seconds: u64,
    /// Number of rounds. The table shows medians.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// The stores, of esker, rocksdb, fjall, redb and lmdb.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "esker,rocksdb,fjall,redb,lmdb",
        hide_possible_values = true
    )]
    peers: Vec<PeerName>,
    /// Run one case of this store in this process.
    #[arg(long, value_enum, hide = true, requires = "child_case")]
    child: Option<PeerName>,
    #[arg(long, value_enum, hide = true)]
    child_case: Option<Case>,
    #[arg(long, hide = true, default_value_t = 0)]
    child_size: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Case {
    /// Create keyspaces, put to random ones, and drop some.
    Keyspaces,
    /// Keep many stores of three keys open.
    Stores,
    /// Open, write three keys durably or read one, and close.
    Runs,
    /// Esker only: a durable submit to each of fifty stores of a pool.
    Submits,
    /// Esker only: the memory of a transaction of ten times the budget.
    Transaction,
}

/// What a case has measured, by name.
type Figures = Vec<(String, f64)>;

impl Embedded {
    fn patience(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }

    /// The sizes of a case, each for a process of its own.
    fn sizes(&self, case: Case) -> Vec<u32> {
        match case {
            Case::Keyspaces => self.keyspaces.clone(),
            Case::Stores => self.stores.clone(),
            Case::Runs => vec![self.runs],
            Case::Submits => vec![esker_only::SUBMITS],
            Case::Transaction => Vec::from_iter(0..esker_only::TRANSACTIONS.len() as u32),
        }
    }

    fn measure(&self, peer: PeerName, case: Case, size: u32, dir: &Path) -> Result<Figures> {
        let open = stores::opener(peer)?;
        match case {
            Case::Keyspaces => cases::keyspaces(self, open, size, dir),
            Case::Stores => cases::stores(self, open, size, dir),
            Case::Runs => cases::runs(self, open, size, dir),
            _ if peer != PeerName::Esker => Ok(Figures::new()),
            Case::Submits => esker_only::submits(size, dir),
            Case::Transaction => esker_only::transaction(self.budget << 20, size as usize, dir),
        }
    }
}

/// Runs the rounds, and prints the table. In a child, runs one case and prints its figures.
pub(crate) fn run(embedded: &Embedded) -> Result<()> {
    if let Some((peer, case)) = embedded.child.zip(embedded.child_case) {
        let dir = empty(embedded.dir.join(peer.name()))?;
        println!("{}", serde_json::to_string(&embedded.measure(peer, case, embedded.child_size, &dir)?)?);
        return Ok(std::fs::remove_dir_all(dir)?);
    }
    let peers = &embedded.peers;
    peers.iter().try_for_each(|&peer| stores::opener(peer).map(drop))?;
    let mut measured = Vec::new();
    for round in 0..embedded.rounds {
        for (case, size) in embedded
            .cases
            .iter()
            .flat_map(|&case| embedded.sizes(case).into_iter().map(move |size| (case, size)))
        {
            for &peer in peers.iter().cycle().skip(round as usize).take(peers.len()) {
                eprintln!("round {}: {} ({size}) on {}", round + 1, case.name(), peer.name());
                let arguments =
                    [&format!("--child-case={}", case.name())[..], &format!("--child-size={size}")];
                let figures: Figures = rerun(peer, &arguments)?;
                measured.extend(figures.into_iter().map(|(name, figure)| (name, peer, figure)));
            }
        }
    }
    println!("{}", Machine::here(&embedded.dir));
    println!("{}\n", Vec::from_iter(std::env::args().skip(1)).join(" "));
    print!("{}", table(peers, &measured));
    Ok(())
}

/// A row for each name, in the order in which they were first measured.
fn table(peers: &[PeerName], measured: &[(String, PeerName, f64)]) -> String {
    let mut out = String::new();
    heading(&mut out, "", &Vec::from_iter(peers.iter().map(|peer| peer.name())));
    for (at, (name, ..)) in measured.iter().enumerate() {
        if measured[..at].iter().all(|(earlier, ..)| earlier != name) {
            let cell = |peer| {
                let own = measured.iter().filter(|(other, of, _)| other == name && of == peer);
                median(own.map(|&(.., figure)| figure)).map(short)
            };
            row(&mut out, name, peers.iter().map(cell).collect());
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Action, Command};
    use clap::Parser as _;

    #[test]
    fn each_case_gives_figures_for_esker() {
        let arguments = ["--keyspaces=12", "--stores=3", "--puts=500", "--runs=5", "--budget=1"];
        let command = Command::parse_from(["peers", "embedded", "--dir=unused"].iter().chain(&arguments));
        let Action::Embedded(embedded) = command.action else { unreachable!() };
        for &case in &embedded.cases {
            let dir = tempfile::tempdir().unwrap();
            let figures =
                embedded.measure(PeerName::Esker, case, embedded.sizes(case)[0], dir.path()).unwrap();
            assert!(
                !figures.is_empty() && figures.iter().all(|(_, figure)| figure.is_finite()),
                "{figures:?}"
            );
        }
    }
}
