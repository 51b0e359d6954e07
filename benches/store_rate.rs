//! Measures store operations on one thread and a real directory: `store_rate [directory] [rounds] [keys]`.
//!
//! Prints the elapsed time and, where the system reports it, the thread's CPU time. Values have 100 bytes and
//! writes are buffered. The program first writes every key once (100,000 keys by default). At the end it
//! measures reopening the store.

use esker::env::LocalEnv;
use esker::{Durability, Slice};
use esker_cluster::causality::{ConflictMode, SiblingSet};
use esker_cluster::store::{
    Change, Continuity, Copy, DigestRange, KeyspaceDefinition, KeyspaceId, LEAVES, Pair, Store, StoreConfig,
    StoreOperation, StoreOutcome,
};
use std::error::Error;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

const KEYSPACE: KeyspaceId = KeyspaceId(1);
static KEYS: OnceLock<u64> = OnceLock::new();
const NOW: u64 = 1_704_067_200_000;

fn open(dir: &Path, entropy: u64) -> Result<Store, Box<dyn Error>> {
    let config = StoreConfig { env: Arc::new(LocalEnv), ..StoreConfig::default() };
    let store = Store::open(dir, config, Continuity { fingerprint: 1, boot: 1 }, entropy, NOW)?;
    let (name, mode) = ("rate".to_owned(), ConflictMode::Causal);
    let keyspaces = vec![KeyspaceDefinition { id: KEYSPACE, name, mode, replicas: 3 }];
    store.execute(StoreOperation::KeepClusterState { bytes: Vec::new(), keyspaces, gained: None });
    Ok(store)
}

/// The number of different keys.
fn keys() -> u64 {
    *KEYS.get_or_init(|| 100_000)
}

fn key(i: u64) -> Slice {
    Slice::from(format!("user/{:08}", i.wrapping_mul(0x9e37_79b9_7f4a_7c15) % keys()).into_bytes())
}

fn create_version(store: &Store, i: u64) -> Result<SiblingSet, Box<dyn Error>> {
    let change = Change::Put { value: Slice::from(vec![i as u8; 100]), expires_at: None };
    let (copy, durability) = (Copy::Own, Durability::Buffered);
    let create_version = StoreOperation::Mint {
        keyspace: KEYSPACE,
        key: key(i),
        change,
        seen: None,
        copy,
        durability,
        wall_millis: NOW + i / 300,
    };
    match store.execute(create_version) {
        (StoreOutcome::Minted { set, .. }, Some(commit)) => commit.wait().map(|()| set).map_err(Into::into),
        (other, _) => Err(format!("{other:?}").into()),
    }
}

fn join(store: &Store, i: u64, set: SiblingSet) -> Result<(), Box<dyn Error>> {
    let (copy, durability, wall_millis) = (Copy::Own, Durability::Buffered, NOW);
    let join = StoreOperation::Join { keyspace: KEYSPACE, key: key(i), set, copy, durability, wall_millis };
    match store.execute(join) {
        (StoreOutcome::Joined { .. }, Some(commit)) => commit.wait().map_err(Into::into),
        (other, _) => Err(format!("{other:?}").into()),
    }
}

/// The processor time of this thread on Linux, and 0 elsewhere.
fn on_cpu_nanos() -> u64 {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    text.split(' ').next().and_then(|nanos| nanos.parse().ok()).unwrap_or(0)
}

fn measure<T>(
    what: &str,
    rounds: u64,
    mut each: impl FnMut(u64) -> Result<T, Box<dyn Error>>,
) -> Result<Vec<T>, Box<dyn Error>> {
    let mut results = Vec::with_capacity(rounds as usize);
    let (begun, on_cpu) = (Instant::now(), on_cpu_nanos());
    for i in 0..rounds {
        results.push(each(i)?);
    }
    let nanos = begun.elapsed().as_nanos() as u64 / rounds.max(1);
    let on_cpu = on_cpu_nanos().saturating_sub(on_cpu) / rounds.max(1);
    println!("{what:32} {nanos:6} ns, {on_cpu:6} ns on the processor");
    Ok(results)
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let dir = arguments.next().unwrap_or_else(|| "store-rate".to_owned());
    let rounds: u64 = arguments.next().map_or(Ok(200_000), |rounds| rounds.parse())?;
    let (a, b) = (open(&Path::new(&dir).join("a"), 1)?, open(&Path::new(&dir).join("b"), 2)?);
    if let Some(keys) = arguments.next() {
        let keys = keys.parse()?;
        KEYS.get_or_init(|| keys);
    }
    measure("first put", keys(), |i| create_version(&a, i).map(drop))?;
    let sets = measure("Mint over a record", rounds, |i| create_version(&a, i))?;
    let mut fresh = sets.into_iter();
    measure("Join of something new", rounds, |i| join(&b, i, fresh.next().unwrap_or_default()))?;
    let sets = measure("Read", rounds, |i| {
        let read = StoreOperation::Read { keyspace: KEYSPACE, key: key(i), bodies: true };
        match a.execute(read).0 {
            StoreOutcome::Set { set, .. } => Ok(set),
            other => Err(format!("{other:?}").into()),
        }
    })?;
    let mut known = sets.into_iter();
    measure("Join of something known", rounds, |i| join(&a, i, known.next().unwrap_or_default()))?;
    measure("get of one value", rounds, |i| a.get(KEYSPACE, &key(i), NOW).map_err(Into::into))?;
    measure("put_all of 16 pairs", rounds / 16, |i| {
        let pairs: Vec<Pair> = (i * 16..i * 16 + 16)
            .map(|i| Pair { key: key(i), value: Slice::from(vec![i as u8; 100]), expires_at: None })
            .collect();
        a.put_all(KEYSPACE, &pairs, NOW + i / 20, Durability::Buffered).map_err(Into::into)
    })?;
    let engine = a.db().create_keyspace("plain", esker::KeyspaceOptions::new())?;
    measure("for comparison: engine put", rounds, |i| {
        engine.put(key(i), [i as u8; 100]).map_err(Into::into)
    })?;
    measure("for comparison: engine get", rounds, |i| engine.get(key(i)).map_err(Into::into))?;
    a.close()?;
    b.close()?;
    drop(a);
    let begun = Instant::now();
    let store = open(&Path::new(&dir).join("a"), 3)?;
    let (ranges, shared) = (vec![DigestRange::ALL], std::iter::once(0..LEAVES).collect());
    let settled = store.settlement().settled;
    let digests = StoreOperation::Digests { keyspace: KEYSPACE, ranges, shared, settled };
    let are_known = matches!(store.execute(digests).0, StoreOutcome::Digests(Some(_)));
    println!("open with digests of {} keys ({are_known}): {:?}", keys(), begun.elapsed());
    Ok(())
}
