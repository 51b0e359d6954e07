//! The cases that all stores run. Processor time is that of the whole process, with its background work.

use super::stores::{Open, Pair, Subject};
use super::{Embedded, Figures};
use crate::cells::median;
use crate::device::DeviceBytes;
use crate::files::{self, disk_bytes};
use crate::peer::Result;
use esker_tools::bench::process;
use rustix::time::{ClockId, clock_gettime};
use std::path::Path;
use std::time::{Duration, Instant};
use xxhash_rust::xxh3::xxh3_64;

const KIB: f64 = 1024.0;

/// So many keyspaces are created and dropped again beside the others.
const EXTRA: u32 = 100;

/// A key of 8 bytes, and a value of 100 that compresses to about half.
pub(super) fn pair(number: u64) -> Pair {
    let hash = |part: u64| xxh3_64(&(number ^ part << 56).to_le_bytes());
    let mut value = [b'.'; 100];
    for (part, n) in value.as_chunks_mut::<16>().0.iter_mut().zip(1..) {
        part[..8].copy_from_slice(&hash(n).to_le_bytes());
    }
    (hash(0).to_be_bytes(), value)
}

fn three_pairs(run: u32) -> [Pair; 3] {
    [0, 1, 2].map(|n| pair(3 * u64::from(run) + n))
}

fn check(store: &dyn Subject, keyspace: usize, (key, value): Pair) -> Result<()> {
    if store.get(keyspace, &key)?.as_deref() == Some(&value) { Ok(()) } else { Err("a pair is lost".into()) }
}

/// The anonymous memory of the process in bytes, or 0 if the system does not tell.
fn memory() -> f64 {
    process::memory().map_or(0.0, |memory| memory.anon as f64)
}

fn descriptors() -> f64 {
    std::fs::read_dir("/proc/self/fd").map_or(0, Iterator::count) as f64
}

fn processor_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}

/// The processor time and the real time of a step, in µs.
struct Cost {
    processor: f64,
    real: f64,
}

/// The mean cost of `count` steps. `None` if they take longer than `patience`.
fn cost(count: u32, patience: Duration, mut step: impl FnMut(u32) -> Result<()>) -> Result<Option<Cost>> {
    let (began, before) = (Instant::now(), processor_time());
    for number in 0..count {
        step(number)?;
        if number.is_multiple_of(16) && began.elapsed() > patience {
            return Ok(None);
        }
    }
    let each = |time: Duration| time.as_secs_f64() * 1e6 / f64::from(count);
    let processor = processor_time().saturating_sub(before);
    Ok(Some(Cost { processor: each(processor), real: each(began.elapsed()) }))
}

pub(super) fn keyspaces(embedded: &Embedded, open: Open, count: u32, dir: &Path) -> Result<Figures> {
    let (mut store, mut figures, patience) = (open(dir, None)?, Figures::new(), embedded.patience());
    let mut add = |name: &str, figure| figures.push((format!("{count} keyspaces: {name}"), figure));
    let (before, each) = (memory(), |bytes: f64| bytes / KIB / f64::from(count));
    if cost(count, patience, |n| store.create(&format!("tenant-{n}")))?.is_none() {
        return Ok(figures);
    }
    add("KiB of memory for an empty one", each(memory() - before));
    let extra = |n| format!("extra-{n}");
    if let Some(cost) =
        cost(EXTRA, patience, |n| store.create(&extra(n)).and_then(|()| store.drop_last(&extra(n))))?
    {
        add("processor µs to create and drop one", cost.processor);
    }
    (1..=count as usize).try_for_each(|keyspace| store.put(keyspace, &pair(0)))?;
    add("KiB of memory for one with one key", each(memory() - before));
    let keyspace_of = |n: u32| 1 + (xxh3_64(&n.to_le_bytes()) % u64::from(count)) as usize;
    let watch = process::MemoryWatch::start();
    if let Some(cost) = cost(embedded.puts, patience, |n| store.put(keyspace_of(n), &pair(n.into())))? {
        add("processor µs for a put", cost.processor);
        add("µs for a put", cost.real);
        watch.finish().inspect(|peak| add("peak MiB of memory", peak.anon as f64 / KIB / KIB));
        (0..embedded.puts).step_by(997).try_for_each(|n| check(&*store, keyspace_of(n), pair(n.into())))?;
    }
    Ok(figures)
}

pub(super) fn stores(embedded: &Embedded, open: Open, count: u32, dir: &Path) -> Result<Figures> {
    let pool = esker::memory::Pool::new(256 << 20, 2)?;
    let (before, mut stores) = ((memory(), descriptors()), Vec::new());
    let create = |n: u32| {
        let store = open(&dir.join(n.to_string()), Some(&pool))?;
        store.write_durably(&three_pairs(n))?;
        stores.push(store);
        Ok(())
    };
    let Some(cost) = cost(count, embedded.patience(), create)? else { return Ok(Figures::new()) };
    stores.iter().zip(0..).try_for_each(|(store, n)| check(&**store, 0, three_pairs(n)[0]))?;
    let [own, shared] = ["ESKER-RESERVE", "ESKER-RESERVE.shared"]
        .map(|name| std::fs::metadata(dir.join("0").join(name)).map_or(0, |file| file.len()) as f64);
    let each = |all: f64| all / f64::from(count);
    let figures = [
        ("processor µs to create and write one", cost.processor),
        ("KiB of memory for each", each(memory() - before.0) / KIB),
        ("descriptors for each", each(descriptors() - before.1)),
        ("KiB of disk for each, without a reserve", (each(disk_bytes(dir)? as f64) - own - shared) / KIB),
        ("KiB of reserve for each", (own + each(shared)) / KIB),
    ];
    Ok(figures.map(|(name, figure)| (format!("{count} stores: {name}"), figure)).into())
}

pub(super) fn runs(embedded: &Embedded, open: Open, count: u32, dir: &Path) -> Result<Figures> {
    open(dir, None)?.write_durably(&three_pairs(count))?;
    let mut figures = Figures::new();
    for (name, writes) in [("a run that writes", true), ("a run that reads", false)] {
        files::sync(dir)?;
        let (device, mut times) = (DeviceBytes::of(dir), Vec::new());
        let run = |n: u32| {
            let (began, store) = (Instant::now(), open(dir, None)?);
            check(&*store, 0, three_pairs(count)[0])?;
            if writes {
                store.write_durably(&three_pairs(n))?;
            }
            drop(store);
            times.push(began.elapsed().as_secs_f64() * 1e3);
            Ok(())
        };
        let Some(cost) = cost(count, embedded.patience(), run)? else { continue };
        files::sync(dir)?;
        let written = DeviceBytes::of(dir).zip(device).map(|(now, before)| now.since(before).written as f64);
        let measured = [
            ("ms", median(times.into_iter())),
            ("processor ms", Some(cost.processor / 1e3)),
            ("KiB at the device", written.map(|bytes| bytes / KIB / f64::from(count))),
        ];
        figures.extend(
            measured.into_iter().filter_map(|(unit, figure)| Some((format!("{name}: {unit}"), figure?))),
        );
    }
    Ok(figures)
}
