//! [`Sizes`]: compares the tables of Esker and RocksDB for the pairs of files, exactly as they are.
//!
//! The workloads add a checksum to each value and a prefix to each key, which would change the sizes.

use crate::data::{Pair, read_pairs};
use crate::named::Named as _;
use crate::peer::{Longest, PeerName, Result, Setup};
use clap::Args;
use esker_tools::bench::choice::Permutation;
use std::fs;
use std::path::{Path, PathBuf};

#[derive(Args, Debug)]
pub(crate) struct Sizes {
    /// Files with lines of a key, a tab and a value.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// The directory for the stores.
    #[arg(long)]
    dir: PathBuf,
}

const MEMORY: usize = 64 << 20;

pub(crate) fn run(sizes: &Sizes) -> Result<()> {
    let peers = [PeerName::Esker, PeerName::Rocksdb];
    if let Some(missing) = peers.iter().find(|peer| !peer.is_built()) {
        return Err(missing.not_built());
    }
    fs::create_dir_all(&sizes.dir)?;
    println!("| file | pairs | esker, bytes | rocksdb | ratio |\n|---|--:|--:|--:|--:|");
    let mut logarithms = 0.0;
    for file in &sizes.files {
        let pairs = read_pairs(file)?;
        let [own, other] = peers.map(|peer| table_bytes(peer, &pairs, &sizes.dir));
        let (own, other) = (own?, other?);
        let ratio = own as f64 / other as f64;
        logarithms += ratio.ln();
        println!("| {} | {} | {own} | {other} | {ratio:.2} |", file.display(), pairs.len());
    }
    println!("| geometric mean | | | | {:.2} |", (logarithms / sizes.files.len() as f64).exp());
    Ok(())
}

/// Loads the pairs in random order, compacts them, and returns the length of all tables.
fn table_bytes(peer: PeerName, pairs: &[Pair], parent: &Path) -> Result<u64> {
    let dir = tempfile::tempdir_in(parent)?;
    let setup = Setup {
        cache: MEMORY,
        write_buffer: MEMORY,
        background_threads: 2,
        writes: true,
        synced: false,
        limited: false,
        large_values: false,
        longest: Longest::of(pairs),
        extra: None,
    };
    let store = peer.open(dir.path(), setup)?;
    let order = Permutation::new(pairs.len() as u64, 1);
    for i in 0..pairs.len() as u64 {
        let (key, value) = &pairs[order.at(i) as usize];
        store.put(key, value)?;
    }
    store.compact()?;
    store.settle()?;
    for (key, value) in pairs {
        let mut is_right = false;
        store.get(key, &mut |found| is_right = *found == **value)?;
        if !is_right {
            return Err(format!("{} has lost the value of {}", peer.name(), key.escape_ascii()).into());
        }
    }
    drop(store);
    let mut bytes = 0;
    for entry in fs::read_dir(dir.path())? {
        let entry = entry?;
        if entry.path().extension().is_some_and(|extension| extension == "sst") {
            bytes += entry.metadata()?.len();
        }
    }
    Ok(bytes)
}
