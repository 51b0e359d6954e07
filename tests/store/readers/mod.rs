//! Readers beside a writer, as real processes and one step at a time. `ESKER_READERS_SECONDS=600` runs the
//! processes for longer.

mod catching_up;
#[cfg(target_os = "linux")]
mod holes;

use crate::ordered_key as key;
use esker::layers::random::Random;
use esker::options::{CompactionStrategy, TableIo};
use esker::tools::{Backups, RepairOptions, repair};
use esker::{Db, Durability, Error, Keyspace, KeyspaceOptions, Readable, Writable, WriteBatch};
use esker_test_depth::by_depth;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const KEYS: u64 = 2000;

fn open_writer(dir: &Path) -> (Db, Keyspace) {
    let options = KeyspaceOptions::new().compaction(CompactionStrategy::Leveled {
        l0_trigger: 2,
        ratio: 4,
        table_bytes: 64 << 10,
    });
    let db = Db::builder()
        .memory_budget(2 << 20)
        .segment_bytes(256 << 10)
        .keyspace_defaults(options)
        .open(dir)
        .unwrap();
    let values = db.keyspace_or_create("values", KeyspaceOptions::new()).unwrap();
    (db, values)
}

/// The value of write `n`. A few are long enough for a value table.
fn value(n: u64) -> Vec<u8> {
    [&key(n)[..], &Random::new(n).bytes(if n.is_multiple_of(97) { 9000 } else { 100 })].concat()
}

fn writes_in(db: &impl Readable) -> u64 {
    db.get("writes").unwrap().map_or(0, |count| u64::from_be_bytes(count[..].try_into().unwrap()))
}

/// Makes the writes with these numbers in one batch. Write `n` sets the key `n % KEYS`, and the count in
/// another keyspace.
fn write((db, values): &(Db, Keyspace), numbers: std::ops::Range<u64>, durability: Durability) {
    let mut batch = WriteBatch::new();
    batch.put("writes", key(numbers.end));
    numbers.for_each(|n| batch.keyspace(values).put(key(n % KEYS), value(n)).unwrap());
    db.write(batch, durability).unwrap();
}

/// Checks that a state is a prefix of the writes, and returns its length.
fn check(db: &impl Readable, values: &impl Readable) -> u64 {
    let writes = writes_in(db);
    let expected = (0..KEYS.min(writes)).map(|k| value(k + (writes - 1 - k) / KEYS * KEYS));
    assert!(values.range(..).map(|pair| pair.unwrap().1).eq(expected), "no prefix of {writes} writes");
    writes
}

fn check_store(db: &Db) -> u64 {
    check(db, &db.keyspace("values").unwrap())
}

/// The removed files of `dir` that this process keeps open or mapped.
#[cfg(target_os = "linux")]
fn removed_but_held(dir: &Path) -> Vec<String> {
    let files =
        std::fs::read_dir("/proc/self/fd").unwrap().filter_map(|entry| entry.ok()?.path().read_link().ok());
    let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
    let held = files.map(|path| path.display().to_string()).chain(maps.lines().map(str::to_owned));
    held.filter(|name| name.contains(dir.to_str().unwrap()) && name.ends_with("(deleted)")).collect()
}

#[cfg(not(target_os = "linux"))]
fn removed_but_held(_dir: &Path) -> Vec<String> {
    Vec::new()
}

fn write_forever(dir: &Path) -> ! {
    let store = open_writer(dir);
    let mut next = writes_in(&store.0);
    let mut random = Random::new(next);
    loop {
        // The largest batches pass the log by.
        let count = if random.index(3000) == 0 { 3 * KEYS } else { 1 + random.index(5) as u64 };
        write(
            &store,
            next..next + count,
            if random.index(50) == 0 { Durability::Synced } else { Durability::Buffered },
        );
        next += count;
        match random.index(2000) {
            0 => store.1.compact(..).unwrap(),
            1 => store.0.flush().unwrap(),
            _ => {}
        }
    }
}

/// Reads until the file `stop` appears. Holds an old snapshot all the time, and sometimes opens the store
/// anew.
fn read_until_stopped(dir: &Path, stop: &Path, io: TableIo) {
    let (mut seen, mut states, mut torn) = (0, 0u64, 0);
    loop {
        let db = Db::builder().table_io(io).memory_budget(16 << 20).open_reader(dir).unwrap();
        states += 1;
        torn += u64::from(!db.recovery().torn.is_empty());
        let (values, old) = (db.keyspace("values").unwrap(), db.snapshot());
        for _ in 0..20 {
            let is_last = stop.exists();
            db.catch_up().unwrap();
            let writes = check(&db, &values);
            assert!(writes >= std::mem::replace(&mut seen, writes), "it went back");
            states += 1;
            if is_last {
                drop(old);
                assert_eq!(removed_but_held(dir), [""; 0]);
                return println!("\nstates {states}, torn {torn}, writes {seen}");
            }
        }
        check(&old, &old.keyspace(&values));
        assert!(db.verify().unwrap().is_intact());
    }
}

#[test]
#[ignore = "the test below runs it as a process"]
fn one_of_the_processes() {
    let (Some(dir), Ok(role)) = (std::env::var_os("ESKER_READERS_DIR"), std::env::var("ESKER_READERS_ROLE"))
    else {
        return;
    };
    let (store, stop) = (Path::new(&dir).join("store"), Path::new(&dir).join("stop"));
    match role.as_str() {
        "writer" => write_forever(&store),
        role => {
            read_until_stopped(&store, &stop, if role == "pread" { TableIo::Pread } else { TableIo::Mmap })
        }
    }
}

/// A process that is killed when this is dropped.
struct Process(Child);

impl Process {
    fn start(dir: &Path, role: &str) -> Process {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command
            .args(["readers::one_of_the_processes", "--exact", "--ignored", "--nocapture"])
            .stdout(Stdio::piped());
        Process(command.env("ESKER_READERS_DIR", dir).env("ESKER_READERS_ROLE", role).spawn().unwrap())
    }

    fn is_running(&mut self) -> bool {
        self.0.try_wait().unwrap().is_none()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn four_readers_see_prefixes_beside_a_writer_that_is_killed() {
    let dir = tempfile::tempdir().unwrap();
    let (path, mut random, mut kills) = (dir.path().join("store"), Random::new(1), 0);
    drop(open_writer(&path));
    let seconds =
        std::env::var("ESKER_READERS_SECONDS").map_or(by_depth(1, 5), |seconds| seconds.parse().unwrap());
    let mut readers = ["map", "map", "map", "pread"].map(|role| Process::start(dir.path(), role));
    let began = Instant::now();
    while began.elapsed().as_secs() < seconds {
        let mut writer = Process::start(dir.path(), "writer");
        std::thread::sleep(Duration::from_millis(random.index(seconds.min(10) as usize * 400) as u64));
        assert!(writer.is_running() && readers.iter_mut().all(Process::is_running));
        kills += 1;
        if kills % 4 == 0 {
            readers[0] = Process::start(dir.path(), "map");
        }
    }
    let (db, values) = open_writer(&path);
    let writes = check(&db, &values);
    values.compact(..).and_then(|()| db.compact(..)).and_then(|()| db.close()).unwrap();
    std::fs::write(dir.path().join("stop"), "").unwrap();
    for reader in &mut readers {
        let said = std::io::read_to_string(reader.0.stdout.take().unwrap()).unwrap();
        assert!(reader.0.wait().unwrap().success() && said.contains(&format!("writes {writes}\n")), "{said}");
        println!("{}", said.lines().find(|line| line.starts_with("states")).unwrap());
    }
    let bytes: u64 =
        std::fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().metadata().unwrap().len()).sum();
    println!("{kills} writers were killed; {bytes} bytes are left");
    assert!(bytes < 2 << 20);
}

#[test]
fn a_reader_keeps_what_it_sees_through_compactions_and_copies_it() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name| dir.path().join(name);
    let store = open_writer(&at("store"));
    write(&store, 0..KEYS, Durability::Buffered);
    store.0.flush().unwrap();
    write(&store, KEYS..KEYS + 10, Durability::Buffered);
    let reader = Db::open_reader(at("store")).unwrap();
    let values = reader.keyspace("values").unwrap();
    let (range, tx) = (values.range(..), reader.begin());
    assert_eq!(writes_in(&tx), KEYS + 10);
    write(&store, KEYS + 10..2 * KEYS + 50, Durability::Buffered);
    store.1.compact(..).and_then(|()| store.0.flush()).unwrap();

    reader.checkpoint(at("copy")).unwrap();
    reader.backup_for(at("store"), at("backups")).unwrap();
    Backups::open(at("backups")).unwrap().restore(None, at("restored")).unwrap();
    for db in [&reader, &Db::open(at("copy")).unwrap(), &Db::open(at("restored")).unwrap()] {
        assert!(db.verify().unwrap().is_intact() && check_store(db) == KEYS + 10);
    }
    assert!(reader.catch_up().unwrap() && !reader.catch_up().unwrap());
    assert_eq!((check(&reader, &values), check(&tx, &tx.keyspace(&values))), (2 * KEYS + 50, KEYS + 10));
    assert_eq!(range.map(Result::unwrap).count() as u64, KEYS);
    assert!(matches!(values.put("k", "v"), Err(Error::ReadOnly { .. })));
    assert!(matches!(store.0.catch_up(), Err(Error::Invalid { option: "catch_up", .. })));
    drop((tx, store));
    assert_eq!(removed_but_held(&at("store")), [""; 0]);
}

#[test]
fn a_reader_follows_keyspaces_options_and_feeds() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path()).unwrap();
    let since = db.keep_changes("feed").unwrap();
    db.create_keyspace("dropped", KeyspaceOptions::new()).unwrap().put("k", "v").unwrap();
    let reader = Db::open_reader(dir.path()).unwrap();
    let (dropped, before) = (reader.keyspace("dropped").unwrap(), reader.snapshot());
    let mut feed = reader.changes(since).unwrap().durability(Durability::Buffered);
    assert_eq!(feed.by_ref().count(), 1);
    let mut watch = reader.watch("k").unwrap();
    db.put("k", "v")
        .and_then(|()| db.put("other", ""))
        .and_then(|()| db.flush())
        .and_then(|()| reader.catch_up())
        .unwrap();
    assert_eq!(
        (feed.by_ref().map(Result::unwrap).count(), watch.by_ref().map(Result::unwrap).count()),
        (2, 1)
    );
    db.drop_keyspace("dropped")
        .and_then(|()| db.set_options(KeyspaceOptions::new().block_bytes(999)))
        .unwrap();
    db.create_keyspace("new", KeyspaceOptions::new()).unwrap().put("k", "v").unwrap();
    reader.catch_up().unwrap();
    assert_eq!(
        (reader.keyspaces(), reader.options().block_bytes),
        (vec!["default".to_owned(), "new".to_owned()], 999)
    );
    assert!(
        matches!(dropped.get("k"), Err(Error::NoSuchKeyspace { .. }))
            && before.keyspace(&dropped).contains_key("k").unwrap()
    );
    let new = reader.keyspace("new").unwrap();
    assert_eq!(
        (new.len().unwrap(), before.keyspace(&new).len().unwrap(), feed.map(Result::unwrap).count()),
        (1, 0, 2)
    );
}

#[test]
fn a_reader_reports_damage_and_repairs_and_stays_where_it_was() {
    let dir = tempfile::tempdir().unwrap();
    let store = open_writer(dir.path());
    write(&store, 0..10, Durability::Synced);
    let reader = Db::open_reader(dir.path()).unwrap();
    (10..20).for_each(|n| write(&store, n..n + 1, Durability::Synced));
    let log = std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path());
    let log = log.filter(|path| path.extension().is_some_and(|end| end == "wal")).max().unwrap();
    let mut bytes = std::fs::read(&log).unwrap();
    let damaged = bytes.windows(108).position(|window| window == value(12)).unwrap();
    bytes[damaged] ^= 1;
    std::io::Write::write_all(&mut std::fs::File::options().write(true).open(&log).unwrap(), &bytes).unwrap();
    assert!(
        reader.catch_up().unwrap_err().is_corruption()
            && Db::open_reader(dir.path()).unwrap_err().is_corruption()
    );
    assert_eq!(check_store(&reader), 10);
    drop(store);
    repair(dir.path(), RepairOptions::new()).unwrap();
    assert!(reader.catch_up().unwrap_err().to_string().contains("open the store again"));
    assert_eq!(check_store(&reader), 10);
}

#[test]
fn a_reader_makes_no_call_that_changes_anything() {
    let env = esker::testing::SimEnv::new();
    let builder = Db::builder().env(std::sync::Arc::new(env.clone()));
    let db = builder.clone().open("/db").unwrap();
    db.put("a", "").and_then(|()| db.flush()).and_then(|()| db.put("b", "")).unwrap();
    env.start_trace();
    let reader = builder.open_reader("/db").unwrap();
    assert!(
        !reader.catch_up().unwrap() && reader.len().unwrap() == 2 && reader.verify().unwrap().is_intact()
    );
    reader.close().unwrap();
    // A sync changes no file, and needs no right to write.
    let reads = ["Open", "Map", "Read", "Populate", "FileLen", "ReadDir", "Sync"];
    let others: Vec<_> =
        env.trace().into_iter().filter(|call| !reads.contains(&&*format!("{:?}", call.op))).collect();
    assert!(others.is_empty(), "{others:?}");
}

#[test]
fn a_reader_reports_or_refuses_a_log_beyond_its_budget() {
    let dir = tempfile::tempdir().unwrap();
    let writer = Db::open(dir.path()).unwrap();
    let small = || Db::builder().memory_budget(1 << 20);
    let strict = small().strict_budget(true).open_reader(dir.path()).unwrap();
    (0..20u8).for_each(|i| writer.put([i], vec![0; 100_000]).unwrap());
    assert!(matches!(strict.catch_up(), Err(Error::Invalid { option: "memory_budget", .. })));
    assert_eq!(strict.range(..).count(), 0);

    let (tell, told) = std::sync::mpsc::channel();
    let listener = move |event: &esker::stats::Event| drop(tell.send(format!("{event:?}")));
    assert_eq!(
        small().listener(std::sync::Arc::new(listener)).open_reader(dir.path()).unwrap().range(..).count(),
        20
    );
    assert!(told.try_recv().unwrap().contains("memory_budget"));

    writer.flush().unwrap();
    assert!(strict.catch_up().unwrap() && strict.range(..).count() == 20);
}
