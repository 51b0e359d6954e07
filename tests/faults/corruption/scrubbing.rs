//! Scrubbing finds damage that no read has met, and keeps to its rate.

use super::STORE;
use esker::env::{Background, Env};
use esker::layers::random::Random;
use esker::options::{ByLevel, TableIo};
use esker::stats::Event;
use esker::testing::{CrashMode, Fault, Op, SimEnv};
use esker::{Builder, Db, KeyspaceOptions};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(24 * 3600);
const KEYS: u32 = 400;
/// Values of this length go to value tables.
const LONG: usize = 9000;

fn builder(env: &SimEnv) -> Builder {
    Db::builder().env(Arc::new(env.clone())).pause_compaction("default")
}

fn add_table(db: &Db, value_len: usize) {
    let mut random = Random::new(1);
    (0..KEYS).for_each(|n| db.put((n * 151 % KEYS).to_be_bytes(), random.bytes(value_len)).unwrap());
    db.flush().unwrap();
}

fn files(env: &SimEnv, part: &str) -> Vec<(String, u64)> {
    env.files().into_iter().filter(|(path, _)| path.contains(part)).collect()
}

fn step(db: &Db) {
    while db.step_background().unwrap() {}
}

fn scrub(db: &Db) {
    db.scrub_now().unwrap();
    step(db);
}

fn until(is_so: impl Fn() -> bool) {
    let began = Instant::now();
    while !is_so() {
        assert!(began.elapsed() < 60 * SECOND, "it does not happen");
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn damage_is_found_in_every_kind_of_table_and_reported_once() {
    let kinds = [("block", 1000), ("dict", 1000), ("plain", 1000), ("block", LONG)];
    for ((format, value_len), key) in kinds.into_iter().flat_map(|kind| [(kind, None), (kind, Some([7; 32]))])
    {
        let (env, events) = (SimEnv::new(), Arc::new(Mutex::new(Vec::new())));
        let heard = events.clone();
        let builder = builder(&env)
            .keyspace_defaults(KeyspaceOptions::new().format(ByLevel::all(format.to_owned())))
            .listener(Arc::new(move |event: &Event| heard.lock().unwrap().push(event.clone())));
        let db = key.into_iter().fold(builder, Builder::encryption_key).open(STORE).unwrap();
        add_table(&db, value_len);
        // The caches now have intact blocks.
        assert!(db.range(..).all(|pair| pair.is_ok()));
        step(&db);
        let cache = || (db.stats().cache_bytes, db.stats().cache_hits, db.stats().cache_misses);
        let before = cache();
        scrub(&db);
        assert_eq!((cache(), db.stats().unreadable_tables), (before, 0));
        let (path, len) = files(&env, ".sst").into_iter().max_by_key(|(_, len)| *len).unwrap();
        let read = db.scrub_stats().read_bytes;
        assert!((len * 9 / 10..len * 3 / 2).contains(&read), "{format}, {value_len}: {read} of {len} bytes");

        env.flip(&path, len / 2, 1).unwrap();
        events.lock().unwrap().clear();
        (0..2).for_each(|_| scrub(&db));
        let events = events.lock().unwrap().clone();
        let [Event::Damage { path: found, is_mended: false, .. }, ends @ ..] = &events[..] else {
            panic!("{format}: {events:?}")
        };
        assert!(path.ends_with(found.to_str().unwrap()));
        assert_eq!(ends, vec![Event::ScrubEnd { unreadable_tables: 1 }; 2]);
        db.put("the store", "stays writable").unwrap();
    }
}

#[test]
fn a_pass_keeps_to_its_rate_and_resumes_whatever_the_wall_clock_shows() {
    let mut env = SimEnv::new();
    let mut db = builder(&env).open(STORE).unwrap();
    (0..6).for_each(|_| add_table(&db, 100));
    let table = files(&env, ".sst")[0].1;
    let tables_read = |db: &Db| (db.scrub_stats().read_bytes + table / 2) / table;
    for (is_killed, error) in [(false, 1 << 40), (true, -(1 << 30)), (false, 0)] {
        db.set_scrubbing(Some(table / 100), DAY).unwrap();
        step(&db);
        env.set_clock_error(error);
        for (seconds, read) in [(90, 1), (20, 2)] {
            env.advance(seconds * SECOND);
            step(&db);
            assert_eq!((tables_read(&db), db.scrub_stats().all_read_since_millis), (read, None));
        }
        if is_killed {
            env = env.kill();
        }
        drop(db);
        db = builder(&env).open(STORE).unwrap();
    }
    db.set_scrubbing(Some(table), DAY).unwrap();
    for (time, read) in [(DAY / 2, 0), (DAY / 2, 1)] {
        env.advance(time);
        step(&db);
        assert_eq!((tables_read(&db), db.scrub_stats().passes), (read, 1));
    }
    assert!(db.scrub_stats().all_read_since_millis.is_some());
}

#[test]
fn known_damage_is_read_first_after_a_restart() {
    let env = SimEnv::new();
    let db = builder(&env).open(STORE).unwrap();
    (0..3).for_each(|_| add_table(&db, 100));
    let (last, len) = files(&env, ".sst").into_iter().max().unwrap();
    env.flip(&last, len / 2, 1).unwrap();
    scrub(&db);
    let found_at_once = |flipped: Option<(&str, u64)>| {
        let env = env.kill();
        flipped.into_iter().for_each(|(path, at)| env.flip(path, at, 1).unwrap());
        let db = builder(&env).open(STORE).unwrap();
        db.set_scrubbing(Some(1), DAY).unwrap();
        step(&db);
        db.stats().unreadable_tables
    };
    assert_eq!(found_at_once(None), 1);
    assert_eq!(found_at_once(Some((&last, len / 2))), 0, "the file was put back");
    assert_eq!(found_at_once(Some((&files(&env, "SCRUB")[0].0, 20))), 0, "a new pass begins");
}

#[test]
fn a_file_is_written_anew_if_nothing_is_lost() {
    for value_len in [100, LONG] {
        let env = SimEnv::new();
        let db = builder(&env).open(STORE).unwrap();
        add_table(&db, value_len);
        let pairs = |db: &Db| db.range(..).map(|pair| pair.unwrap().1.to_vec()).collect::<Vec<_>>();
        let before = pairs(&db);
        let (table, _) = files(&env, ".sst").into_iter().max_by_key(|(_, len)| *len).unwrap();
        scrub(&db);
        let first = env.calls();
        env.start_trace();
        scrub(&db);
        let mut reads = env.trace().into_iter().filter(|call| call.op == Op::Read);
        let read = reads.find(|call| table.ends_with(call.path.to_str().unwrap())).unwrap();
        env.fail_at(env.calls() + read.number - first, Fault::Io);
        env.flip(&files(&env, "MANIFEST")[0].0, 100, 1).unwrap();
        scrub(&db);
        assert_eq!((db.scrub_stats().mended_files, files(&env, &table)), (2, vec![]));
        assert_eq!(pairs(&builder(&env.kill()).open(STORE).unwrap()), before);
    }
}

#[test]
fn a_file_that_was_removed_under_the_store_is_written_anew() {
    let verify = |db: &Db| assert!(db.verify().unwrap().is_intact());
    let savers: [&dyn Fn(&Db); 2] = [&scrub, &verify];
    let kinds = [(100, TableIo::Mmap), (100, TableIo::Pread), (LONG, TableIo::Mmap)];
    for (save, (value_len, table_io)) in savers.into_iter().flat_map(|save| kinds.map(|kind| (save, kind))) {
        let env = SimEnv::new();
        let db = builder(&env).table_io(table_io).open(STORE).unwrap();
        add_table(&db, value_len);
        let pairs = |db: &Db| db.range(..).map(|pair| pair.unwrap().1.to_vec()).collect::<Vec<_>>();
        let (before, tables) = (pairs(&db), files(&env, ".sst"));
        tables.iter().for_each(|(path, _)| env.remove_file(path.as_ref()).unwrap());
        save(&db);
        assert_eq!((db.stats().unreadable_tables, db.scrub_stats().is_requested), (0, false));
        assert!(db.scrub_stats().mended_files > 0);
        assert_eq!(pairs(&builder(&env.power_loss(CrashMode::LoseAll)).open(STORE).unwrap()), before);
    }
}

#[test]
fn a_rescue_that_meets_a_shortage_is_repeated_before_the_pass_ends() {
    let env = SimEnv::new();
    let db = builder(&env).open(STORE).unwrap();
    add_table(&db, 100);
    db.get(0u32.to_be_bytes()).unwrap();
    env.remove_file(files(&env, ".sst")[0].0.as_ref()).unwrap();
    env.fail_from(env.calls(), Fault::NoInodes);
    scrub(&db);
    assert_eq!((db.stats().unreadable_tables, db.scrub_stats().is_requested), (1, true));
    env.clear_faults();
    env.advance(60 * SECOND);
    step(&db);
    assert_eq!((db.stats().unreadable_tables, db.scrub_stats().is_requested), (0, false));
    assert_eq!(builder(&env.kill()).open(STORE).unwrap().range(..).count(), KEYS as usize);
}

#[test]
fn a_failed_read_of_a_damaged_table_counts_as_damage() {
    let env = SimEnv::new();
    let db = builder(&env).table_io(TableIo::Pread).open(STORE).unwrap();
    add_table(&db, 100);
    db.get(0u32.to_be_bytes()).unwrap();
    let failure = || {
        env.fail_at(env.calls(), Fault::Io);
        db.get((KEYS - 1).to_be_bytes()).unwrap_err()
    };
    assert!(!failure().is_corruption());
    env.flip(&files(&env, ".sst")[0].0, 100, 1).unwrap();
    scrub(&db);
    assert!(failure().is_corruption());
}

#[test]
fn a_waiting_pass_holds_up_no_removal_no_request_and_no_close() {
    let env = SimEnv::new().with_background(Background::Threads);
    let db = builder(&env).open(STORE).unwrap();
    // The clock stands still, so a pass waits for ever after its first read.
    let begin_to_wait = || {
        let before = db.scrub_stats().read_bytes;
        db.set_scrubbing(Some(1), SECOND).unwrap();
        until(|| db.scrub_stats().read_bytes > before);
    };
    (0..2).for_each(|_| add_table(&db, 1000));
    let (old, descriptors) = (files(&env, ".sst"), env.descriptors());
    begin_to_wait();
    db.compact(..).unwrap();
    assert!(files(&env, ".sst").iter().all(|table| !old.contains(table)));
    until(|| env.descriptors() <= descriptors);
    db.scrub_now().unwrap();
    until(|| !db.scrub_stats().is_requested);
    db.set_scrubbing(None, SECOND).unwrap();
    env.advance(SECOND);
    begin_to_wait();
    db.clone().close().unwrap();
    assert_eq!((env.threads(), db.scrub_stats().mended_files), (0, 0));
}

#[test]
#[cfg(target_os = "linux")]
fn a_cached_table_is_read_from_the_device() {
    use std::os::unix::fs::MetadataExt;
    let from_device = || -> Option<u64> {
        let counts = std::fs::read_to_string("/proc/self/io").ok()?;
        counts.lines().find_map(|line| line.strip_prefix("read_bytes: ")?.parse().ok())
    };
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let has_device = libc::major(dir.path().metadata().unwrap().dev()) != 0;
    let db = Db::open(dir.path()).unwrap();
    add_table(&db, 5000);
    assert!(db.verify().unwrap().is_intact());
    let before = from_device().filter(|_| has_device);
    db.scrub_now().unwrap();
    until(|| !db.scrub_stats().is_requested);
    assert!(before.is_none_or(|before| from_device().unwrap() - before >= u64::from(KEYS) * 5000));
    assert_eq!((db.stats().unreadable_tables, db.scrub_stats().mended_files), (0, 0));
}

#[test]
#[cfg(debug_assertions)]
fn the_cost_of_a_pass_is_in_proportion_to_its_tables() {
    let [few, many] = [20u8, 200].map(|tables| {
        let db = builder(&SimEnv::new()).open(STORE).unwrap();
        (0..tables).for_each(|key| db.put([key], "v").and_then(|()| db.flush()).unwrap());
        step(&db);
        let before = esker::testing::steps();
        scrub(&db);
        assert_eq!((db.scrub_stats().passes, db.scrub_stats().left_bytes), (1, 0));
        esker::testing::steps() - before
    });
    assert!(few >= 20 && many <= 12 * few, "{few}, {many}");
}
