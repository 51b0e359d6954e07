//! [`Data`]: the kinds of keys and values.
//!
//! Except in `db-bench`, a value ends with four hex digits: a checksum of the record's number, its key and
//! the rest of the value. So a reader checks a pair in much less time than it would take to make the value
//! again.

use crate::peer::{Longest, Result};
use clap::ValueEnum;
use esker_tools::bench::choice::{Random, mix};
use esker_tools::bench::record::KEY_LEN;
use esker_tools::bench::{DbBench, Shape};
use serde::{Deserialize, Serialize};
use std::path::Path;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A kind of keys and values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Data {
    /// Keys of 16 digits. Values of `--value-size` bytes, half of them compressible.
    #[default]
    DbBench,
    /// Keys of 63 bytes with several long shared parts, eight for each user. Values are JSON of about 220
    /// bytes.
    Paths,
    /// Random keys of 24 bytes. Random values of `--value-size` bytes.
    Random,
    /// Keys are the name of a series and a time. Values are measurements.
    Series,
    /// The pairs of `--file`, repeated under other prefixes until there are enough.
    File,
}

impl Data {
    /// Whether `--value-size` decides the length of values.
    pub(crate) fn is_sized(self) -> bool {
        matches!(self, Data::DbBench | Data::Random)
    }

    /// The shape of `records` records.
    pub(crate) fn shape(
        self,
        records: u64,
        value_size: usize,
        file: Option<&Path>,
    ) -> Result<Box<dyn Shape>> {
        Ok(match self {
            Data::DbBench => Box::new(DbBench { value_size }),
            Data::Paths => Box::new(Summed(Paths)),
            Data::Random => Box::new(Summed(Noise { records, value_size })),
            Data::Series => Box::new(Summed(Series)),
            Data::File => Box::new(Summed(Lines::read(file)?)),
        })
    }

    /// The greatest lengths of keys and values.
    pub(crate) fn longest(self, value_size: usize, file: Option<&Path>) -> Result<Longest> {
        Ok(match self {
            Data::DbBench => Longest { key: KEY_LEN, value: value_size },
            Data::Paths => Longest { key: 63, value: 256 },
            Data::Random => Longest { key: 24, value: value_size.max(SUM) },
            Data::Series => Longest { key: 47, value: 8 + SUM },
            Data::File => Lines::read(file)?.longest(),
        })
    }
}

/// Appends keys and values to empty buffers.
trait Pairs: Send + Sync {
    fn key(&self, number: u64, out: &mut Vec<u8>);
    fn value(&self, number: u64, random: &mut Random, out: &mut Vec<u8>);
}

/// Ends each value with its checksum.
struct Summed<P>(P);

const SUM: usize = 4;

fn sum(number: u64, key: &[u8], value: &[u8]) -> [u8; SUM] {
    hex(xxh3_64_with_seed(value, 0) ^ mix(xxh3_64_with_seed(key, 0) ^ number))
}

impl<P: Pairs> Shape for Summed<P> {
    fn key(&self, number: u64, out: &mut Vec<u8>) {
        out.clear();
        self.0.key(number, out);
    }

    fn value(&self, number: u64, key: &[u8], stamp: u64, out: &mut Vec<u8>) {
        out.clear();
        self.0.value(number, &mut Random::new(stamp), out);
        let sum = sum(number, key, out);
        out.extend_from_slice(&sum);
    }

    fn is_record(&self, number: u64, key: &[u8], value: &[u8]) -> bool {
        value.split_last_chunk().is_some_and(|(value, found)| *found == sum(number, key, value))
    }
}

/// The last `N` hex digits of a number.
fn hex<const N: usize>(number: u64) -> [u8; N] {
    std::array::from_fn(|at| b"0123456789abcdef"[(number >> (4 * (N - 1 - at))) as usize & 15])
}

/// The last `N` decimal digits of a number.
fn decimal<const N: usize>(number: u64) -> [u8; N] {
    std::array::from_fn(|at| b'0' + (number / 10u64.pow((N - 1 - at) as u32) % 10) as u8)
}

fn append<const N: usize>(out: &mut Vec<u8>, parts: [&[u8]; N]) {
    parts.iter().for_each(|part| out.extend_from_slice(part));
}

/// `application/region-000002/tenant-3/user/ID/item/5`. A region has 4 tenants, and a tenant 16,384 users.
struct Paths;

const NAMES: &str =
    "Ada Alan Barbara Claude Donald Edsger Frances Grace Hedy John Ken Leslie Margaret Niklaus Radia Tony";
const WORDS: &str = "anchor basket candle desk engine folder garden hammer island jacket kettle ladder mirror needle orange pencil \
                     quilt ribbon saddle tablet umbrella violin wallet yarn zipper blanket cabinet drawer feather guitar helmet lantern";
const STATES: [&str; 4] = ["active", "pending", "shipped", "cancelled"];

impl Pairs for Paths {
    fn key(&self, number: u64, out: &mut Vec<u8>) {
        let (user, tenant) = (number >> 3, number >> 17);
        // Identifiers look random, and ascend within a tenant.
        let id = hex::<16>(user << 50 | mix(user) >> 14);
        append(out, [b"application/region-", &hex::<6>(tenant >> 2), b"/tenant-", &hex::<1>(tenant & 3)]);
        append(out, [b"/user/", &id, b"/item/", &hex::<1>(number & 7)]);
    }

    fn value(&self, number: u64, random: &mut Random, out: &mut Vec<u8>) {
        static LISTS: std::sync::LazyLock<[Vec<&str>; 2]> =
            std::sync::LazyLock::new(|| [NAMES, WORDS].map(|list| list.split(' ').collect()));
        let ([names, words], user) = (&*LISTS, mix(number >> 3));
        let name = names[user as usize % names.len()].as_bytes();
        let [a, b, c] = [(); 3].map(|()| words[random.below(words.len() as u64) as usize].as_bytes());
        let (price, time) = (random.bits(), 1_760_000_000 + random.below(30_000_000));
        append(
            out,
            [br#"{"id":"#, &decimal::<8>(number), br#","owner":{"name":""#, name, br#"","email":""#, name],
        );
        append(
            out,
            [&decimal::<4>(user >> 8), br#"@example.com"},"title":""#, a, b" and ", b, br#"","status":""#],
        );
        append(
            out,
            [STATES[random.below(4) as usize].as_bytes(), br#"","price":"#, &decimal::<3>(price), b"."],
        );
        append(
            out,
            [&decimal::<2>(price >> 32), br#","currency":"EUR","quantity":"#, &decimal::<1>(price >> 48)],
        );
        append(
            out,
            [
                br#","tags":[""#,
                c,
                br#"","home"],"created_at":"#,
                &decimal::<10>(time),
                br#","deleted":false}"#,
            ],
        );
    }
}

/// Random bytes. Records that are inserted later lie above the others.
struct Noise {
    records: u64,
    value_size: usize,
}

impl Pairs for Noise {
    fn key(&self, number: u64, out: &mut Vec<u8>) {
        let (stride, noise) = (u64::MAX / (self.records + 1), mix(number));
        let (first, second) = if number < self.records {
            (number * stride + ((u128::from(noise) * u128::from(stride)) >> 64) as u64, mix(noise))
        } else {
            (u64::MAX, number)
        };
        append(out, [&first.to_be_bytes(), &second.to_be_bytes(), &mix(second).to_be_bytes()]);
    }

    fn value(&self, _: u64, random: &mut Random, out: &mut Vec<u8>) {
        let len = self.value_size.saturating_sub(SUM);
        (0..len.div_ceil(8)).for_each(|_| out.extend_from_slice(&random.bits().to_le_bytes()));
        out.truncate(len);
    }
}

/// Four series for each host, each with 4,096 measurements that are ten seconds apart.
struct Series;

const METRICS: [&str; 4] = ["cpu.load", "disk.used_percent", "memory.available", "network.received"];

impl Pairs for Series {
    fn key(&self, number: u64, out: &mut Vec<u8>) {
        let (series, millis) = (number >> 12, 1_760_000_000_000 + (number & 4095) * 10_000);
        let metric = METRICS[series as usize % METRICS.len()].as_bytes();
        append(out, [b"metrics/host-", &hex::<7>(series >> 2), b"/", metric, b"/", &millis.to_be_bytes()]);
    }

    fn value(&self, number: u64, random: &mut Random, out: &mut Vec<u8>) {
        let hundredths = mix(number >> 12) % 8000 + random.below(200);
        out.extend_from_slice(&(hundredths as f64 / 100.0).to_le_bytes());
    }
}

/// The pairs of a file, in order.
struct Lines(Vec<Pair>);

/// The hex digits before a key, which count the repetitions of the file.
const REPETITION: usize = 10;

pub(crate) type Pair = (Box<[u8]>, Box<[u8]>);

/// Reads lines of a key, a tab and a value, and sorts them. Empty lines are skipped. Of equal keys the first
/// counts.
pub(crate) fn read_pairs(path: &Path) -> Result<Vec<Pair>> {
    let name = path.display();
    let bytes = std::fs::read(path).map_err(|error| format!("{name}: {error}"))?;
    let mut pairs: Vec<Pair> = Vec::new();
    for (line, number) in bytes.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii_end).zip(1..) {
        match line.iter().position(|byte| *byte == b'\t') {
            Some(tab) => pairs.push((line[..tab].into(), line[tab + 1..].into())),
            None if line.is_empty() => {}
            None => {
                return Err(format!("{name}, line {number}: a key, a tab and a value are expected").into());
            }
        }
    }
    pairs.sort_by(|a, b| a.0.cmp(&b.0));
    pairs.dedup_by(|a, b| a.0 == b.0);
    if pairs.is_empty() { Err(format!("{name} has no pairs").into()) } else { Ok(pairs) }
}

impl Longest {
    pub(crate) fn of(pairs: &[Pair]) -> Longest {
        let most = |len: fn(&Pair) -> usize| pairs.iter().map(len).max().unwrap_or(0);
        Longest { key: most(|pair| pair.0.len()), value: most(|pair| pair.1.len()) }
    }
}

impl Lines {
    fn read(path: Option<&Path>) -> Result<Lines> {
        read_pairs(path.ok_or("`--data file` needs `--file FILE`")?).map(Lines)
    }

    fn longest(&self) -> Longest {
        let Longest { key, value } = Longest::of(&self.0);
        Longest { key: REPETITION + 1 + key, value: value + SUM }
    }

    fn pair(&self, number: u64) -> &Pair {
        &self.0[(number % self.0.len() as u64) as usize]
    }
}

impl Pairs for Lines {
    fn key(&self, number: u64, out: &mut Vec<u8>) {
        append(out, [&hex::<REPETITION>(number / self.0.len() as u64), b"/", &self.pair(number).0]);
    }

    fn value(&self, number: u64, _: &mut Random, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.pair(number).1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_ascend_and_a_pair_belongs_to_one_record() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "b\tsecond\r\n\na\tfirst\nab\tthird\na\tagain\n").unwrap();
        for data in Data::value_variants() {
            let shape = data.shape(1 << 19, 40, Some(file.path())).unwrap();
            let longest = data.longest(40, Some(file.path())).unwrap();
            let (mut before, mut key, mut value) = (Vec::new(), Vec::new(), Vec::new());
            for number in
                [0, 1 << 12, 1 << 17, 1 << 19, 1 << 36].into_iter().flat_map(|edge| edge.max(9) - 9..edge + 9)
            {
                shape.key(number, &mut key);
                assert!(before < key, "{data:?} {number}");
                assert_eq!(shape.number_of(&key, 1 << 37), Some(number), "{data:?}");
                shape.value(number, &key, 7, &mut value);
                assert!(key.len() <= longest.key && value.len() <= longest.value, "{data:?} {number}");
                assert!(shape.is_record(number, &key, &value), "{data:?} {number}");
                assert!(
                    !shape.is_record(number + 1, &key, &value) && !shape.is_record(number, &before, &value)
                );
                value[0] ^= 1;
                assert!(!shape.is_record(number, &key, &value), "{data:?} {number}");
                before.clone_from(&key);
            }
        }
    }
}
