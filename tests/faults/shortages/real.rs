//! Shortages under the limits of a real process.

use esker::Db;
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
