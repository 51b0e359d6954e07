//! Shortages under the limits of a real process.

use esker::layers::random::Random;
use esker::options::{ByLevel, TableIo};
use esker::{Db, KeyspaceOptions};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::process::Command;
use std::time::{Duration, Instant};

const IS_CHILD: &str = "ESKER_TEST_IS_CHILD";

/// Repeats the calling test in a process of its own, where it runs `test`. Limits hold for all threads.
fn in_own_process(test: impl FnOnce()) {
    if std::env::var_os(IS_CHILD).is_some() {
        return test();
    }
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", std::thread::current().name().unwrap(), "--nocapture"]).env(IS_CHILD, "1");
    // Otherwise glibc has addresses in stock for long buffers.
    child.env("MALLOC_ARENA_MAX", "1").env("MALLOC_MMAP_THRESHOLD_", "131072");
    let output = child.output().unwrap();
    let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && stdout.contains("1 passed"), "{}: {stdout}{stderr}", output.status);
}

fn with_limit<T>(resource: Resource, most: u64, work: impl FnOnce() -> T) -> T {
    let before = getrlimit(resource);
    setrlimit(resource, Rlimit { current: Some(most), ..before }).unwrap();
    let result = work();
    setrlimit(resource, before).unwrap();
    result
}

/// Repeats `work` until it succeeds. It may fail only for a shortage.
fn soon(work: impl Fn() -> esker::Result<()>) {
    let began = Instant::now();
    while let Err(error) = work() {
        assert!(error.is_shortage() && began.elapsed() < Duration::from_secs(60), "{error}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Writes under a limit until that fails, and then as much again without it.
fn write_through(resource: Resource, most: impl FnOnce() -> u64) {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::builder().memory_budget(16 << 20).open(dir.path()).unwrap();
    let put = |key: u32| db.put(key.to_be_bytes(), [7; 1000]);
    let first_failure = || (0..200_000).find_map(|key| Some((key, put(key).err()?)));
    let (written, error) = with_limit(resource, most(), first_failure).unwrap();
    assert!(error.is_shortage() && !error.is_out_of_space(), "{error}");
    (written..2 * written).for_each(|key| soon(|| put(key)));
    soon(|| db.flush());
    db.close().unwrap();
    assert_eq!(Db::open(dir.path()).unwrap().range(..).map(Result::unwrap).count() as u32, 2 * written);
}

#[test]
fn a_store_outlasts_a_process_without_descriptors() {
    in_own_process(|| write_through(Resource::Nofile, || 0));
}

/// The limit of addresses that leaves the process so many `more` bytes.
fn addresses_and(more: u64) -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let size = status.lines().find_map(|line| line.strip_prefix("VmSize:")?.strip_suffix("kB")).unwrap();
    (size.trim().parse::<u64>().unwrap() << 10) + more
}

/// There is room for the buffers of a flush, but for no memtable.
#[test]
fn a_store_outlasts_a_process_without_room_for_a_memtable() {
    in_own_process(|| write_through(Resource::As, || addresses_and(4 << 20)));
}

/// Each step finds room for ever more copies of the value, until it succeeds.
#[test]
fn a_lack_of_room_for_a_long_value_is_an_error() {
    const LEN: usize = 8 << 20;
    const MANY_HALVES: u64 = 200;
    /// Copies and stacks must not fill the room exactly. Rust aborts if a new thread gets no signal stack.
    const SPARE: u64 = 1 << 20;
    let with_growing_room = |step: &dyn Fn() -> esker::Result<()>| {
        let room = |halves: u64| addresses_and(halves * LEN as u64 / 2 + SPARE);
        let attempt = |halves: u64| with_limit(Resource::As, room(halves), step);
        let failures = (1..MANY_HALVES).map_while(|halves| attempt(halves).err());
        let count = failures.inspect(|error| assert!(error.is_shortage(), "{error}")).count();
        assert!(count + 1 < MANY_HALVES as usize, "no room is enough");
        count
    };
    in_own_process(|| {
        let values = [vec![7; LEN], Random::new(1).bytes(LEN)];
        let formats = ["dict", "block", "plain"];
        for (value, format) in values.iter().flat_map(|value| formats.map(|format| (value, format))) {
            let dir = tempfile::tempdir().unwrap();
            let mut options = KeyspaceOptions::new().format(ByLevel::all(format.to_owned()));
            if format != "dict" {
                // FIFO keeps long values in the tables of the format.
                options = options.compaction(esker::options::CompactionStrategy::Fifo { max_bytes: 1 << 40 });
            }
            let builder = Db::builder().memory_budget(64 << 20).keyspace_defaults(options);
            let db = builder.table_io(TableIo::Pread).open(dir.path()).unwrap();
            for key in ["a", "b"] {
                with_growing_room(&|| db.put(key, value));
                with_growing_room(&|| db.flush());
            }
            let get = || db.get("a").map(|found| assert!(found.unwrap() == value[..]));
            assert!((1..8).contains(&with_growing_room(&get)), "{format}");
            with_growing_room(&|| db.compact(..));
            assert_eq!((db.stats().read_only, db.stats().sealed_bytes), (None, 0));
            assert!(db.verify().unwrap().is_intact());
        }
    });
}
