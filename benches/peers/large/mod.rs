//! The subcommand `large`: loads a store that is much larger than memory, and then reads it.
//!
//! Each store and round has one confined process, which runs all [`phases`] on the same files.

mod esker;
mod history;
mod phases;
#[cfg(feature = "rocksdb")]
mod rocksdb;
mod subject;

use crate::campaign::empty;
use crate::cells::{median, short};
use crate::command::Large;
use crate::confinement::Confinement;
use crate::machine::Machine;
use crate::named::Named as _;
use crate::peer::{PeerName, Result};
use crate::rerun::rerun;
use crate::table::{heading, row};
use phases::Figures;
use subject::Open;

/// Runs the rounds, and prints the table of medians. In a child, runs one store and prints its figures.
pub(crate) fn run(large: &Large) -> Result<()> {
    if let Some(peer) = large.child {
        let _confinement = Confinement::enter(large.memory_limit << 20)?;
        let dir = empty(large.dir.join(peer.name()))?;
        let figures = phases::run(opener(peer)?, &dir, large)?;
        println!("{}", serde_json::to_string(&figures)?);
        return Ok(std::fs::remove_dir_all(dir)?);
    }
    for peer in &large.peers {
        opener(*peer)?;
    }
    let mut measured = vec![Figures::new(); large.peers.len()];
    for round in 0..large.rounds as usize {
        for turn in 0..large.peers.len() {
            let at = (round + turn) % large.peers.len();
            eprintln!("round {} of {}: {}", round + 1, large.rounds, large.peers[at].name());
            measured[at].extend(rerun::<Figures>(large.peers[at], &[])?);
        }
    }
    let Large { pairs, keyspaces, churn, memory_limit, budget, rounds, .. } = large;
    println!("{}", Machine::here(&large.dir));
    println!("pairs: {pairs}, keyspaces: {keyspaces}, churn: {churn}, rounds: {rounds}");
    println!("memory: {memory_limit} MiB, budget: {budget} MiB\n");
    print!("{}", table(&large.peers, &measured));
    Ok(())
}

fn opener(peer: PeerName) -> Result<Open> {
    match peer {
        PeerName::Esker => Ok(esker::open),
        #[cfg(feature = "rocksdb")]
        PeerName::Rocksdb => Ok(rocksdb::open),
        _ => Err("`large` takes the peer esker, and rocksdb if built with `--features rocksdb`".into()),
    }
}

/// One column for each peer. `measured` has the figures of all its rounds.
fn table(peers: &[PeerName], measured: &[Figures]) -> String {
    let mut out = String::new();
    heading(&mut out, "", &Vec::from_iter(peers.iter().map(|peer| peer.name())));
    let mut shown = Vec::new();
    for (name, _) in measured.iter().flatten() {
        if !shown.contains(&name) {
            shown.push(name);
            let cell = |figures: &Figures| {
                median(figures.iter().filter(|(other, _)| other == name).map(|(_, figure)| *figure))
            };
            row(&mut out, name, measured.iter().map(|figures| cell(figures).map(short)).collect());
        }
    }
    out
}
