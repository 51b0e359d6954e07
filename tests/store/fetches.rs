//! Gets that do not block their caller.

use crate::{noise, ordered_key as key};
use esker::options::{ByLevel, TableIo};
use esker::{Db, Error, KeyspaceOptions, Typed};
use esker_tests::block_on;
use std::path::Path;

const PAIRS: u64 = 2000;

fn value(number: u64) -> Vec<u8> {
    noise(number, if number.is_multiple_of(100) { 10_000 } else { 400 })
}

/// A store whose tables are not open yet.
fn reopened(dir: &Path, format: &str, io: TableIo) -> Db {
    let options = KeyspaceOptions::new().format(ByLevel::all(format.to_owned()));
    let open = || Db::builder().keyspace_defaults(options.clone()).table_io(io).open(dir).unwrap();
    let db = open();
    (0..PAIRS).for_each(|number| db.put(key(number), value(number)).unwrap());
    db.flush().unwrap();
    db.close().unwrap();
    open()
}

#[test]
fn an_awaited_fetch_has_the_value_of_its_call_even_after_the_close() {
    for format in ["dict", "block", "plain"] {
        for io in [TableIo::Mmap, TableIo::Pread] {
            let dir = tempfile::tempdir().unwrap();
            let db = reopened(dir.path(), format, io);
            let fetches = Vec::from_iter((0..PAIRS).map(|number| db.fetch(key(number))));
            assert!(fetches[0].if_ready().is_none(), "{format}, {io:?}");
            db.delete_range(..).unwrap();
            assert!(matches!(db.fetch(key(0)).if_ready(), Some(Ok(None))));
            db.compact(..).unwrap();
            db.clone().close().unwrap();
            assert!(matches!(block_on(db.fetch(key(0))), Err(Error::Closed)));
            let _next = Db::open(dir.path()).unwrap();
            for (fetch, number) in fetches.into_iter().zip(0..) {
                assert_eq!(block_on(fetch).unwrap().unwrap(), value(number), "{format}, {io:?}");
            }
        }
    }
}

#[test]
fn a_typed_fetch_decodes_what_it_has_waited_for() {
    let dir = tempfile::tempdir().unwrap();
    let db = reopened(dir.path(), "dict", TableIo::Pread);
    let (rows, snapshot) = (Typed::<u64, Vec<u8>>::assume(db.keyspace("default").unwrap()), db.snapshot());
    let cold = rows.fetch(7);
    assert!(cold.if_ready().is_none());
    rows.delete(7).unwrap();
    assert!(matches!(rows.fetch(7).if_ready(), Some(Ok(None))));
    assert_eq!(block_on(cold).unwrap(), Some(value(7)));
    assert_eq!(block_on(snapshot.keyspace(&rows).fetch(7)).unwrap(), Some(value(7)));
    let misread = block_on(Typed::<u64, u32>::assume(rows.raw().clone()).fetch(8));
    assert!(matches!(misread, Err(Error::Undecodable { key: named, .. }) if named == key(8)));
}

#[test]
#[cfg(target_os = "linux")]
fn a_fetch_leaves_the_reads_of_a_cold_map_to_other_threads() {
    let from_device = || {
        let counts = std::fs::read_to_string("/proc/thread-self/io").unwrap();
        counts.lines().find_map(|line| line.strip_prefix("read_bytes: ")).unwrap().parse::<u64>().unwrap()
    };
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let db = reopened(dir.path(), "dict", TableIo::Mmap);
    for entry in std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path()) {
        if entry.extension().is_some_and(|kind| kind == "sst") {
            let mut evict = std::process::Command::new("dd");
            evict
                .args(["iflag=nocache", "count=0", "status=none"])
                .stdin(std::fs::File::open(entry).unwrap());
            assert!(evict.status().unwrap().success());
        }
    }
    let before = from_device();
    for number in 0..PAIRS {
        assert_eq!(block_on(db.fetch(key(number))).unwrap().unwrap(), value(number));
        assert_eq!(db.fetch(key(number)).if_ready().unwrap().unwrap().unwrap(), value(number));
    }
    // Pages of the program itself may come from the device.
    assert!(from_device() - before < PAIRS * 100, "{} bytes", from_device() - before);
}
