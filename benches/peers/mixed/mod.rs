//! The subcommand `mixed`: stores that seek, overwrite and delete at once, as the backend of another store
//! does.
//!
//! Each [pattern](patterns), store and round has a process of its own, with one client thread.

mod client;
mod patterns;
mod record;
mod stores;
mod trial;

use crate::campaign::empty;
use crate::cells::{median, short};
use crate::confinement::Confinement;
use crate::lines::Out;
use crate::machine::Machine;
use crate::named::Named as _;
use crate::peer::{PeerName, Result};
use crate::rerun::rerun;
use crate::table::{heading, row};
use clap::{Args, ValueEnum as _, value_parser};
use patterns::Pattern;
use std::path::PathBuf;
use trial::Trial;

#[derive(Args, Debug)]
pub(crate) struct Mixed {
    /// The directory for the stores. Its contents are overwritten.
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// A file for the figures of each second, as lines of JSON.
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
    /// The time of each pattern in seconds. The second half counts.
    #[arg(long, value_name = "S", default_value_t = 60, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
    /// Steps a second: one number, or one for each pattern. Latencies then count from when a step was due.
    /// [default: as many as the store takes]
    #[arg(long, value_delimiter = ',', value_parser = value_parser!(u32).range(1..))]
    rate: Vec<u32>,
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
}

impl Mixed {
    fn conditions(&self) -> String {
        let mut words = format!("{} rows, {} s, budget of {} MiB", self.rows, self.seconds, self.budget);
        if let Some(limit) = self.memory_limit {
            words += &format!(" in {limit} MiB");
        }
        if !self.rate.is_empty() {
            words += ", paced";
        }
        words
    }

    fn rate_of(&self, pattern: Pattern) -> Option<u32> {
        let mut rates = self.patterns.iter().zip(self.rate.iter().cycle());
        rates.find(|(of, _)| **of == pattern).map(|(_, &rate)| rate)
    }
}

type Figure = fn(&Trial) -> Option<f64>;

const TABLES: [(&str, Figure); 6] = [
    ("steps a second", Trial::rate),
    ("p99, µs", |trial| Some(trial.latency.p99_us)),
    ("p99.9, µs", |trial| Some(trial.latency.p999_us)),
    ("longest step, µs", |trial| Some(trial.latency.max_us)),
    ("bytes to the device for a step", Trial::bytes_for_a_step),
    ("bytes on disk", Trial::disk_bytes),
];

/// Runs the rounds, and prints the tables. In a child, runs one trial and prints its figures.
pub(crate) fn run(mixed: &Mixed) -> Result<()> {
    if let Some((peer, pattern)) = mixed.child.zip(mixed.child_pattern) {
        let _confinement = mixed.memory_limit.map(|limit| Confinement::enter(limit << 20)).transpose()?;
        let dir = empty(mixed.dir.join(peer.name()))?;
        println!("{}", serde_json::to_string(&Trial::run(pattern, peer, &dir, mixed)?)?);
        return Ok(std::fs::remove_dir_all(dir)?);
    }
    if mixed.rate.len() > 1 && mixed.rate.len() != mixed.patterns.len() {
        return Err(
            format!("give --rate one number, or {}: one for each pattern", mixed.patterns.len()).into()
        );
    }
    for peer in &mixed.peers {
        stores::opener(*peer)?;
    }
    let (mut out, mut trials) = (Out::create(mixed.out.as_deref())?, Vec::new());
    for round in 0..mixed.rounds as usize {
        for &pattern in &mixed.patterns {
            for &peer in mixed.peers.iter().cycle().skip(round).take(mixed.peers.len()) {
                eprintln!("round {} of {}: {} on {}", round + 1, mixed.rounds, pattern.name(), peer.name());
                let trial: Trial = rerun(peer, &["--child-pattern", &pattern.name()])?;
                out.write(&serde_json::json!({
                    "conditions": mixed.conditions(),
                    "pattern": pattern.name(),
                    "peer": peer,
                    "steps_per_s": trial.rate(),
                    "trial": trial,
                }))?;
                trials.push(((pattern, peer), trial));
            }
        }
    }
    println!("{}", Machine::here(&mixed.dir));
    println!("{}", Vec::from_iter(std::env::args().skip(1)).join(" "));
    for (name, figure) in TABLES {
        let cell =
            |cell| median(trials.iter().filter(|(of, _)| *of == cell).filter_map(|(_, trial)| figure(trial)));
        print!("\n{}", table(mixed, name, cell));
    }
    Ok(())
}

/// A row for each pattern, with the figure of each store, and the ratios of the first store's to the others'.
fn table(mixed: &Mixed, name: &str, cell: impl Fn((Pattern, PeerName)) -> Option<f64>) -> String {
    let (mut out, peers) = (String::new(), &mixed.peers);
    let ratio =
        |pattern, peer| Some(cell((pattern, peers[0]))? / cell((pattern, peer)).filter(|&of| of > 0.0)?);
    let ratio_names = peers[1..].iter().map(|peer| format!("× {}", peer.name()));
    heading(&mut out, name, &Vec::from_iter(peers.iter().map(|peer| peer.name()).chain(ratio_names)));
    for &pattern in &mixed.patterns {
        let figures = peers.iter().map(|&peer| cell((pattern, peer)));
        let ratios = peers[1..].iter().map(|&peer| ratio(pattern, peer));
        row(&mut out, &pattern.name(), figures.chain(ratios).map(|figure| figure.map(short)).collect());
    }
    let means = peers[1..].iter().map(|&peer| {
        let product: Option<f64> = mixed.patterns.iter().map(|&pattern| ratio(pattern, peer)).product();
        Some(short(product?.powf(1.0 / mixed.patterns.len() as f64)))
    });
    row(&mut out, "geometric mean", peers.iter().map(|_| None).chain(means).collect());
    out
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
