//! A small encrypted store, and what somebody without its key can do to its files.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

use esker::env::Env;
use esker::testing::SimEnv;
use esker::tools::RepairOptions;
use esker::{Builder, Db, Error, MIN_MEMORY_BUDGET};
use esker_table::codec::checksum::{crc32c, crc32c_append};
use esker_table::codec::varint::Reader;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, LazyLock};

/// The master key of the sample.
pub const KEY: [u8; 32] = [9; 32];

const DIR: &str = "store";
const HEADER_LEN: usize = 64;

/// The names and the bytes of a store's files.
pub type Files = Vec<(String, Vec<u8>)>;

/// The pairs of the sample in the order of their writes. All but the last [`LOGGED`] are in tables.
static PAIRS: LazyLock<Vec<(Vec<u8>, Vec<u8>)>> = LazyLock::new(|| {
    let mut random = esker::layers::random::Random::new(1);
    let pair = |number: usize| {
        (format!("key {number:03}").into_bytes(), random.bytes(if number == 7 { 9000 } else { 150 }))
    };
    (0..2 * IN_A_TABLE + LOGGED).map(pair).collect()
});
const IN_A_TABLE: usize = 60;
/// The number of pairs that only the log has.
pub const LOGGED: usize = 4;

fn builder(env: &SimEnv) -> Builder {
    Db::builder().env(Arc::new(env.clone())).memory_budget(MIN_MEMORY_BUDGET).encryption_key(KEY)
}

/// The files of a closed store with two data keys, two tables, a value table, records in its log, a
/// subscription and a dropped keyspace.
pub fn sample() -> Files {
    static SAMPLE: LazyLock<Files> = LazyLock::new(|| {
        let env = SimEnv::new();
        let db = builder(&env).open(DIR).unwrap();
        db.create_keyspace("dropped", Default::default()).unwrap();
        db.drop_keyspace("dropped").unwrap();
        for (number, pairs) in PAIRS.chunks(IN_A_TABLE).enumerate() {
            if pairs.len() == LOGGED {
                db.keep_changes("subscriber").unwrap();
            }
            pairs.iter().for_each(|(key, value)| db.put(key, value).unwrap());
            if pairs.len() == IN_A_TABLE {
                db.flush().unwrap();
            }
            if number == 0 {
                db.change_key(KEY).unwrap();
            }
        }
        db.close().unwrap();
        let mut names = env.read_dir(DIR.as_ref()).unwrap();
        names.retain(|name| name != "LOCK");
        names.sort();
        names
            .into_iter()
            .map(|name| (name.clone(), env.read_file(format!("{DIR}/{name}")).unwrap()))
            .collect()
    });
    SAMPLE.clone()
}

/// Whether a file is a segment of the log, or a MANIFEST.
pub fn is_log(name: &str) -> bool {
    name.ends_with(".wal") || name.starts_with("MANIFEST") || name.ends_with(".mirror")
}

/// Where the records of a log lie, by their lengths alone.
pub fn records(log: &[u8]) -> Vec<Range<usize>> {
    let mut at = HEADER_LEN;
    let next = || {
        let mut reader = Reader::new(log.get(at + 8..)?);
        let (len, _synced) = (usize::try_from(reader.varint()?).ok()?, reader.varint()?);
        let end = (log.len() - reader.rest().len()).checked_add(len).filter(|&end| end <= log.len())?;
        Some(std::mem::replace(&mut at, end)..end)
    };
    std::iter::from_fn(next).collect()
}

/// Makes all checksums right that need no key.
pub fn correct_checksums(name: &str, file: &mut [u8]) {
    let put = |bytes: &mut [u8], at: usize, crc: u32| bytes[at..at + 4].copy_from_slice(&crc.to_le_bytes());
    if is_log(name) && file.len() >= HEADER_LEN {
        put(file, 60, crc32c(&file[..60]));
        let number: u64 = name.trim_matches(|letter: char| !letter.is_ascii_digit()).parse().unwrap();
        let tag = crc32c(&number.to_le_bytes());
        for Range { start, end } in records(file) {
            put(file, start + 4, tag);
            put(
                file,
                start,
                crc32c_append(crc32c_append(tag, &(start as u64).to_le_bytes()), &file[start + 4..end]),
            );
        }
    } else if let Some(footer) = file.last_chunk_mut::<64>().filter(|_| name.ends_with(".sst")) {
        let crc = crc32c(&footer[..52]);
        put(footer, 52, crc);
    } else if let Some((text, last)) = file.split_last_chunk_mut::<13>().filter(|_| name != "CURRENT") {
        last.copy_from_slice(format!("crc {:08x}\n", crc32c(text)).as_bytes());
    }
}

fn disk(files: &Files) -> SimEnv {
    let env = SimEnv::new();
    env.create_dir_all(DIR.as_ref()).unwrap();
    files.iter().for_each(|(name, bytes)| env.write_file(format!("{DIR}/{name}"), bytes).unwrap());
    env
}

fn expect_refusal(error: &Error) {
    assert!(
        error.is_corruption() || matches!(error, Error::WrongKey { .. } | Error::Unsupported { .. }),
        "{error:?}"
    );
}

/// Reads the store in these files. Returns whether that, or a verification, gives an error.
///
/// # Panics
/// If an answer is wrong. Only the end of the log may be missing, which nothing can tell from a crash.
pub fn is_noticed(files: &Files) -> bool {
    let db = match builder(&disk(files)).read_only(true).open(DIR) {
        Ok(db) => db,
        Err(error) => {
            expect_refusal(&error);
            return true;
        }
    };
    let (mut has_failed, mut has_ended) = (false, false);
    for (number, (key, value)) in PAIRS.iter().enumerate() {
        match db.get(key).inspect_err(expect_refusal) {
            Ok(Some(found)) => {
                assert!(found == value[..] && !has_ended, "pair {number} is wrong, or follows a hole")
            }
            Ok(None) => has_ended = true,
            Err(_) => has_failed = true,
        }
        assert!(!has_ended || number >= PAIRS.len() - LOGGED, "pair {number} is missing");
    }
    for (found, (key, value)) in db.range(..).map_while(Result::ok).zip(&*PAIRS) {
        assert!(found.0 == key[..] && found.1 == value[..], "a scan is wrong");
    }
    has_failed || !db.verify().unwrap().is_intact()
}

/// Repairs the store in these files. Returns how many pairs it then has, or `None` if the repair refuses.
///
/// # Panics
/// If one of them was never written, or a refusal has changed a file.
pub fn repair(files: &Files) -> Option<usize> {
    let env = disk(files);
    if let Err(error) =
        esker::tools::repair(DIR, RepairOptions::new().env(Arc::new(env.clone())).encryption_key(KEY))
    {
        expect_refusal(&error);
        let is_unchanged =
            |(name, bytes): &(String, Vec<u8>)| env.read_file(format!("{DIR}/{name}")).unwrap() == *bytes;
        assert!(files.iter().all(is_unchanged), "a repair has changed a file, and then says: {error}");
        return None;
    }
    let db = builder(&env).open(DIR).inspect_err(expect_refusal).ok()?;
    let written = BTreeMap::from_iter(PAIRS.iter().map(|(key, value)| (&key[..], &value[..])));
    let is_right =
        |(key, value): &(esker::Slice, esker::Slice)| assert_eq!(written.get(&key[..]), Some(&&value[..]));
    Some(db.range(..).map(Result::unwrap).inspect(is_right).count())
}
