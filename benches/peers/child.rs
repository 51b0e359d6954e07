//! What a child process does with one store: it runs a workload and measures it, fills the store, or writes
//! to it and aborts.

use crate::cells::Kind;
use crate::files;
use crate::latency::Quantiles;
use crate::measured::Measured;
use crate::pace::longfill;
use crate::peer::{Order, Peer, PeerName, Result, Setup};
use crate::spent::Spent;
use crate::work::{Scale, warm_up, work};
use crate::workload::{Start, Tree, Workload};
use esker_tools::bench::latency::{histogram, nanos};
use esker_tools::bench::process::MemoryWatch;
use esker_tools::bench::{Dataset, Done};
use std::path::Path;
use std::time::{Duration, Instant};

/// The bytes of keys and values that a store receives before its process is killed.
const KILLED_BYTES: u64 = 40 << 20;

/// Runs a workload and returns the measurements.
pub(crate) fn measure(
    peer: PeerName,
    workload: Workload,
    dir: &Path,
    setup: Setup,
    scale: Scale<'_>,
    kind: Kind,
) -> Result<Measured> {
    let Kind { memory_limit_mib, data, value_bytes, keys, tree, threads } = kind;
    // With a memory limit, the measurement is about reads from the device, so no file may be in the system's
    // cache.
    let is_cold = memory_limit_mib.is_some() || tree == Tree::Cold;
    if is_cold {
        files::cool(dir)?;
    } else if workload.start() != Start::Empty {
        files::warm(dir)?;
    }
    let records = scale.dataset()?;
    let before_opening = Spent::now(dir);
    let (store, opened) = open(peer, dir, setup)?;
    // A scan fills the store's cache and touches its pages, as a long run would have done. LMDB refuses an
    // empty key.
    if !is_cold && workload.needs_records() {
        store.scan(&[0], Order::Forwards, &mut |_, _| true)?;
        if workload.warms_up() {
            warm_up(&*store, workload, scale)?;
        }
    }
    let before = if workload == Workload::Reopen { before_opening } else { Spent::now(dir) };
    let syncs_before = store.syncs();
    let watch = MemoryWatch::start();
    let (done, mut long) = match workload {
        Workload::Reopen => (opened, None),
        Workload::Longfill => longfill(&*store, scale, &records).map(|(done, long)| (done, Some(long)))?,
        _ => (work(&*store, workload, scale, &records)?, None),
    };
    let syncs = store.syncs().zip(syncs_before).map(|(after, before)| after - before);
    let settling = Instant::now();
    if workload.settles() {
        store.settle()?;
    }
    let settle_s = workload.settles().then(|| settling.elapsed().as_secs_f64());
    let peak = watch.finish();
    let Spent { cpu, device } = Spent::now(dir).since(before);
    if let Some(long) = &mut long {
        long.read_idle(&*store, scale)?;
    }
    let written = device.filter(|_| workload.settles()).map(|device| device.written);
    let (seconds, latencies) = (done.elapsed.as_secs_f64(), Quantiles::of(&done.latencies));
    let (paced, series) = long.map_or((None, Vec::new()), |long| (Some(long.paced), long.series));
    Ok(Measured {
        peer,
        workload,
        data,
        tree,
        threads,
        keys,
        value_bytes,
        memory_limit_mib,
        operations: done.operations,
        seconds,
        ops_per_s: done.operations as f64 / seconds.max(1e-9),
        p50_us: latencies.p50_us,
        p99_us: latencies.p99_us,
        p999_us: latencies.p999_us,
        p9999_us: latencies.p9999_us,
        max_us: latencies.max_us,
        cut_short: workload.writes_all().is_some_and(|times| done.operations < times * scale.keys),
        kept: (workload == Workload::Reopen)
            .then(|| kept(&*store, &records, killed_keys(&records)))
            .transpose()?,
        settle_s,
        beside_ops_per_s: done.beside,
        peak_anon_bytes: peak.map(|peak| peak.anon),
        disk_bytes: files::disk_bytes(dir)?,
        write_amp: written.map(|bytes| bytes as f64 / done.user_bytes as f64),
        cpu_s: cpu.map(|cpu| cpu.as_secs_f64()),
        device_read_bytes: device.map(|device| device.read),
        device_written_bytes: device.map(|device| device.written),
        syncs,
        paced,
        series,
    })
}

/// Fills a store with all records in random order.
pub(crate) fn load(peer: PeerName, dir: &Path, setup: Setup, scale: Scale<'_>) -> Result<()> {
    #[cfg(feature = "rocksdb")]
    if peer == PeerName::EskerAttached {
        let theirs = dir.with_extension("rocksdb");
        load(PeerName::Rocksdb, &theirs, setup, scale)?;
        esker_migrate::import(&theirs, dir, esker_migrate::Mode::Attach)?;
        return Ok(std::fs::remove_dir_all(theirs)?);
    }
    let store = peer.open(dir, setup)?;
    // Writes all records, without a time limit.
    work(
        &*store,
        Workload::Fillbatch100,
        Scale { time: Duration::from_secs(1 << 30), threads: None, ..scale },
        &scale.dataset()?,
    )?;
    if scale.tree == Tree::Compacted {
        store.compact()?;
    }
    store.settle()?;
    // SurrealKV begins the compaction that its last flush has made due only when it is opened again.
    if peer == PeerName::Surrealkv {
        drop(store);
        peer.open(dir, setup)?.settle()?;
    }
    Ok(())
}

/// Writes records to a store and aborts.
pub(crate) fn be_killed(peer: PeerName, dir: &Path, setup: Setup, scale: Scale<'_>) -> Result<()> {
    let store = peer.open(dir, setup)?;
    let records = scale.dataset()?;
    let keys = killed_keys(&records);
    work(&*store, Workload::Fillrandom, Scale { keys, ..scale }, &Dataset::shaped(keys, records.shape, 0))?;
    std::process::abort();
}

/// How many records a store had received when its process was killed.
fn killed_keys(records: &Dataset) -> u64 {
    let (mut key, mut value) = (Vec::new(), Vec::new());
    records.shape.key(0, &mut key);
    records.shape.value(0, &key, 0, &mut value);
    (KILLED_BYTES / (key.len() + value.len()) as u64).max(1)
}

/// Opens a store, and measures the time until the first read.
fn open(peer: PeerName, dir: &Path, setup: Setup) -> Result<(Box<dyn Peer>, Done)> {
    let began = Instant::now();
    let store = peer.open(dir, setup)?;
    store.get(b"any", &mut |_| ())?;
    let elapsed = began.elapsed();
    let mut latencies = histogram()?;
    latencies.saturating_record(nanos(elapsed));
    Ok((store, Done::new(1, elapsed, latencies)))
}

/// Which part of the first `records` records a store still has, from 0 to 1.
fn kept(store: &dyn Peer, data: &Dataset, records: u64) -> Result<f64> {
    let (mut kept, mut key) = (0, Vec::new());
    for number in 0..records {
        let mut is_right = false;
        data.shape.key(number, &mut key);
        store.get(&key, &mut |value| is_right = data.shape.is_record(number, &key, value))?;
        kept += u64::from(is_right);
    }
    Ok(kept as f64 / records as f64)
}
