//! The subcommand `mixed`: stores that seek, overwrite and delete at once, as the backend of another store
//! does.
//!
//! Each [pattern](patterns), store, [pace](Pace) and round has a process of its own, with one client thread.

mod client;
mod clock;
mod patterns;
mod record;
mod report;
mod stores;
mod trial;

use crate::campaign::empty;
use crate::confinement::Confinement;
use crate::lines::Out;
use crate::machine::Machine;
use crate::named::Named as _;
use crate::peer::{PeerName, Result};
use crate::rerun::rerun;
use clap::{Args, ValueEnum, value_parser};
use patterns::Pattern;
use std::path::PathBuf;
use trial::Trial;

#[derive(Args, Debug)]
pub(crate) struct Mixed {
    /// The directory for the stores. Its contents are overwritten.
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// A file for the figures of each tenth of a second, as lines of JSON.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Number of rows at the start, with keys of 17 bytes and values of 120.
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u64).range(10_000..1 << 32))]
    rows: u64,
    /// MiB for the memtables and caches of a store.
    #[arg(long, value_name = "MIB", default_value_t = 256)]
    budget: usize,
    /// MiB of memory for the process, including the system's cache of its files. This needs control groups,
    /// and usually root. [default: no limit]
    #[arg(long, value_name = "MIB", value_parser = value_parser!(u64).range(1..1 << 30))]
    memory_limit: Option<u64>,
    /// The time of each trial in seconds. The second half counts for rates and latencies.
    #[arg(long, value_name = "S", default_value_t = 60, value_parser = value_parser!(u32).range(1..=86_400))]
    seconds: u32,
    /// The paces of the steps. `full` always runs, because the others follow from its rates.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = Pace::value_variants().to_vec())]
    paces: Vec<Pace>,
    /// Number of rounds. The tables show medians.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// The patterns.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = Pattern::value_variants().to_vec())]
    patterns: Vec<Pattern>,
    /// The stores: esker, rocksdb and lmdb. The first is compared with the others.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "esker,rocksdb,lmdb",
        hide_possible_values = true
    )]
    peers: Vec<PeerName>,
    /// Run one trial of this store in this process.
    #[arg(long, value_enum, hide = true, requires = "child_pattern")]
    child: Option<PeerName>,
    #[arg(long, value_enum, hide = true)]
    child_pattern: Option<Pattern>,
    #[arg(long, hide = true)]
    child_rate: Option<u32>,
}

/// How fast the client makes its steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Pace {
    /// As fast as the store takes them.
    Full,
    /// At half of RocksDB's full rate, or else of the first store's.
    Equal,
    /// At 70 % of the store's own full rate.
    Busy,
}

/// The trials of all stores for one pattern, at one pace, in one round.
struct Group {
    pattern: Pattern,
    pace: Pace,
    trials: Vec<(PeerName, Trial)>,
}

impl Group {
    fn trial_of(&self, peer: PeerName) -> Option<&Trial> {
        self.trials.iter().find(|(of, _)| *of == peer).map(|(_, trial)| trial)
    }

    /// The number of steps that all stores have done.
    fn equal_steps(&self) -> u64 {
        self.trials.iter().map(|(_, trial)| trial.steps()).min().unwrap_or(0)
    }
}

impl Pace {
    /// The steps a second for a store, given the trials at `full` speed.
    fn rate(self, peer: PeerName, first: PeerName, full: &Group) -> Option<u32> {
        let rate = match self {
            Pace::Full => return None,
            Pace::Equal => 0.5 * full.trial_of(PeerName::Rocksdb).or(full.trial_of(first))?.rate()?,
            Pace::Busy => 0.7 * full.trial_of(peer)?.rate()?,
        };
        Some((rate as u32).max(1))
    }
}

impl Mixed {
    fn conditions(&self, pace: Pace) -> String {
        let mut words = format!("{} rows, {} s, budget of {} MiB", self.rows, self.seconds, self.budget);
        if let Some(limit) = self.memory_limit {
            words += &format!(" in {limit} MiB");
        }
        if pace != Pace::Full {
            words += &format!(", at the pace `{}`", pace.name());
        }
        words
    }

    /// Runs one pattern on all stores, at all paces.
    fn run_pattern(&self, pattern: Pattern, round: u32, out: &mut Out) -> Result<Vec<Group>> {
        let mut groups: Vec<Group> = Vec::new();
        for &pace in
            Pace::value_variants().iter().filter(|&pace| *pace == Pace::Full || self.paces.contains(pace))
        {
            let mut trials = Vec::new();
            for &peer in self.peers.iter().cycle().skip(round as usize).take(self.peers.len()) {
                eprintln!("round {}: {} on {}, {}", round + 1, pattern.name(), peer.name(), pace.name());
                let mut arguments = vec![format!("--child-pattern={}", pattern.name())];
                let rate = groups.first().and_then(|full| pace.rate(peer, self.peers[0], full));
                arguments.extend(rate.map(|rate| format!("--child-rate={rate}")));
                let trial: Trial = rerun(peer, &Vec::from_iter(arguments.iter().map(String::as_str)))?;
                out.write(&serde_json::json!({
                    "conditions": self.conditions(pace),
                    "pattern": pattern.name(),
                    "peer": peer,
                    "steps_per_s": trial.rate().filter(|_| pace == Pace::Full),
                    "trial": trial,
                }))?;
                trials.push((peer, trial));
            }
            groups.push(Group { pattern, pace, trials });
        }
        Ok(groups)
    }
}

/// Runs the rounds, and prints the tables. In a child, runs one trial and prints its figures.
pub(crate) fn run(mixed: &Mixed) -> Result<()> {
    if let Some((peer, pattern)) = mixed.child.zip(mixed.child_pattern) {
        let _confinement = mixed.memory_limit.map(|limit| Confinement::enter(limit << 20)).transpose()?;
        let dir = empty(mixed.dir.join(peer.name()))?;
        println!("{}", serde_json::to_string(&Trial::run(pattern, peer, mixed.child_rate, &dir, mixed)?)?);
        return Ok(std::fs::remove_dir_all(dir)?);
    }
    for peer in &mixed.peers {
        stores::opener(*peer)?;
    }
    let (mut out, mut groups) = (Out::create(mixed.out.as_deref())?, Vec::new());
    for round in 0..mixed.rounds {
        for &pattern in &mixed.patterns {
            groups.extend(mixed.run_pattern(pattern, round, &mut out)?);
        }
    }
    println!("{}", Machine::here(&mixed.dir));
    println!("{}", Vec::from_iter(std::env::args().skip(1)).join(" "));
    print!("{}", report::tables(mixed, &groups));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::client::Client;
    use super::record::{Change, Key};
    use super::*;
    use crate::command::{Action, Command};
    use clap::Parser as _;

    #[test]
    fn each_pattern_accepts_a_store_until_it_loses_data() {
        let command = Command::parse_from(["peers", "mixed", "--dir=unused", "--rows=10000", "--budget=8"]);
        let Action::Mixed(mixed) = command.action else { unreachable!() };
        for &pattern in &mixed.patterns {
            let dir = tempfile::tempdir().unwrap();
            let mut client =
                Client::new(stores::opener(PeerName::Esker).unwrap()(dir.path(), &mixed).unwrap());
            let mut step = pattern.load(&mut client, mixed.rows).unwrap();
            (0..2000).for_each(|_| step(&mut client).unwrap());
            client.batch.push(Change::DeleteRange(Key::default()..[u8::MAX; _]));
            client.commit().unwrap();
            let is_noticed = (0..20_000).any(|_| step(&mut client).is_err());
            assert!(is_noticed, "{pattern:?}");
        }
    }
}
