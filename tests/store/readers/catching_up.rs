//! What it costs a reader to catch up, in bytes read and entries inserted, and what must hold although it
//! keeps its memtables.

use crate::{key, ordered_key};
use esker::env::Background;
use esker::layers::random::Random;
use esker::testing::{Fault, Op, SimEnv, steps};
use esker::{
    Builder, Db, Durability, Keyspace, KeyspaceOptions, Range, Readable, Slice, Writable, WriteBatch,
};
use std::sync::Arc;
use std::time::Duration;

/// The entries in a long log, which has about 2.5 MB.
const UNFLUSHED: u64 = 20_000;

/// A time to live whose buckets last a second.
const TTL: Duration = Duration::from_secs(32);

/// A writer that flushes only when it is told to, and its reader.
struct Pair {
    env: SimEnv,
    writer: Db,
    reader: Db,
}

fn builder(env: &SimEnv) -> Builder {
    Db::builder().env(Arc::new(env.clone())).memory_budget(64 << 20)
}

impl Pair {
    fn new(options: impl Fn(Builder) -> Builder) -> Pair {
        let env = SimEnv::new().with_background(Background::Stepped);
        let writer = options(builder(&env)).open("store").unwrap();
        Pair { reader: builder(&env).open_reader("store").unwrap(), env, writer }
    }

    fn with_long_log(prepare: impl Fn(&Db)) -> Pair {
        let pair = Pair::new(|builder| builder);
        prepare(&pair.writer);
        (0..UNFLUSHED).for_each(|n| pair.writer.put(key(n), [7; 100]).unwrap());
        pair.reader.catch_up().unwrap();
        pair
    }

    /// Catches up. Returns the bytes that it has read of the files whose paths contain `part`, and its steps.
    fn cost(&self, part: &str) -> (u64, u64) {
        let (began, first) = (steps(), self.env.calls());
        self.env.start_trace();
        self.reader.catch_up().unwrap();
        let calls = self.env.trace().into_iter().filter(|call| call.number >= first && call.op == Op::Read);
        let of_part = calls.filter(|call| call.path.to_str().unwrap().contains(part));
        (of_part.map(|call| call.len).sum(), steps() - began)
    }

    /// Catches up, and checks that neither the long log is read nor its entries are inserted again.
    #[track_caller]
    fn catch_up_cheaply(&self) {
        let (bytes, steps) = self.cost("");
        assert!(bytes < 25 * UNFLUSHED && steps < 100, "{bytes} bytes and {steps} steps");
        assert_eq!(self.reader.seqno(), self.writer.seqno());
    }

    #[track_caller]
    fn check_contents(&self) {
        assert_eq!(self.reader.keyspaces(), self.writer.keyspaces());
        for name in self.writer.keyspaces() {
            let of = |db: &Db| pairs(db.keyspace(&name).unwrap().range(..));
            assert!(of(&self.reader) == of(&self.writer), "the reader differs in `{name}`");
        }
    }

    /// The writer's and the reader's handle of a new keyspace.
    fn create(&self, name: &str, options: KeyspaceOptions) -> (Keyspace, Keyspace) {
        let written = self.writer.create_keyspace(name, options).unwrap();
        self.reader.catch_up().unwrap();
        (written, self.reader.keyspace(name).unwrap())
    }
}

fn pairs(range: Range) -> Vec<(Slice, Slice)> {
    range.map(Result::unwrap).collect()
}

#[test]
fn work_on_another_keyspace_does_not_replay_the_log() {
    let pair = Pair::with_long_log(|_| ());
    let other = pair.writer.create_keyspace("other", KeyspaceOptions::new()).unwrap();
    let changes: [&dyn Fn() -> esker::Result<()>; 5] = [
        &|| other.flush(),
        &|| other.compact(..),
        &|| other.ingest(|writer| writer.put("ingested", "")).map(drop),
        &|| pair.writer.keep_changes("begins a segment").map(drop),
        &|| pair.writer.drop_keyspace("other"),
    ];
    for (n, change) in changes.iter().enumerate() {
        other.put([n as u8], "").and_then(|()| pair.writer.put([n as u8], "")).unwrap();
        pair.catch_up_cheaply();
        change().unwrap();
        pair.catch_up_cheaply();
        pair.check_contents();
    }
}

#[test]
fn a_compaction_leaves_the_memtables_of_its_keyspace() {
    let pair = Pair::with_long_log(|db| {
        (0..12).for_each(|n| db.put("flushed", [n]).and_then(|()| db.flush()).unwrap());
        db.pause_compaction().unwrap();
    });
    let (before, stats) = (pair.reader.snapshot(), pair.writer.stats());
    pair.writer.resume_compaction().unwrap();
    while pair.writer.step_background().unwrap() {}
    assert!(
        pair.writer.stats().compactions > stats.compactions && pair.writer.stats().flushes == stats.flushes
    );
    pair.catch_up_cheaply();
    pair.check_contents();
    assert_eq!(before.get("flushed").unwrap().unwrap(), [11]);
}

#[test]
fn feeds_and_expired_buckets_do_not_replay_the_log() {
    let pair = Pair::with_long_log(|db| {
        db.keep_changes("search").unwrap();
        db.create_keyspace("codes", KeyspaceOptions::new().ttl(TTL)).unwrap().put("old", "").unwrap();
    });
    let mut watch = pair.reader.watch("new").unwrap().durability(Durability::Buffered);
    let codes = pair.writer.keyspace("codes").unwrap();
    let mut snapshots = Vec::new();
    for n in 0..4 {
        pair.env.advance(2 * TTL);
        pair.writer.put("new", [n]).unwrap();
        if n % 2 == 1 {
            codes.put([n], "").unwrap();
        }
        pair.catch_up_cheaply();
        assert_eq!(watch.by_ref().map(Result::unwrap).count(), 1);
        snapshots.push((n, pair.reader.snapshot()));
    }
    let codes = pair.reader.keyspace("codes").unwrap();
    for (n, snapshot) in snapshots {
        assert_eq!(snapshot.get("new").unwrap().unwrap(), [n]);
        assert_eq!(snapshot.keyspace(&codes).len().unwrap(), u64::from(n % 2));
    }
}

#[test]
fn only_the_new_edits_of_the_manifest_are_read() {
    let pair = Pair::new(|builder| builder);
    let flush = |n: u8| pair.writer.put([n; 2000], "").and_then(|()| pair.writer.flush()).unwrap();
    (0..100).for_each(flush);
    let (all, _) = pair.cost("MANIFEST");
    flush(100);
    let (new, _) = pair.cost("MANIFEST");
    assert!(all > 400_000 && new < all / 10, "{new} of {all} bytes");
    pair.check_contents();
}

#[test]
fn a_flush_leaves_the_entries_that_came_after_its_memtable() {
    let pair = Pair::new(|builder| builder.memory_budget(4 << 20));
    let (written, read) = pair.create("timed", KeyspaceOptions::new().ttl(TTL));
    let (mut count, mut bytes) = (0, 0);
    while bytes <= pair.writer.stats().memtable_bytes {
        bytes = pair.writer.stats().memtable_bytes;
        written.put(ordered_key(count), [7; 100]).unwrap();
        count += 1;
    }
    pair.env.advance(TTL / 2);
    written.put(ordered_key(1), "deleted").unwrap();
    written.delete_range(ordered_key(0)..ordered_key(5)).unwrap();
    written.put(ordered_key(2), "older").and_then(|()| written.put(ordered_key(2), "newer")).unwrap();
    pair.reader.catch_up().unwrap();
    let (before, range) = (pair.reader.snapshot(), read.range(..));
    while pair.writer.step_background().unwrap() {}
    assert_eq!(pair.writer.stats().flushes, 1);

    let (_, steps) = pair.cost("");
    assert!(steps < 100 && pair.reader.stats().memtable_bytes < 1000, "{steps} steps");
    pair.check_contents();
    pair.env.advance(TTL / 2);
    assert_eq!(pairs(read.range(..)), [(ordered_key(2).to_vec().into(), b"newer".to_vec().into())]);
    assert_eq!((pairs(range).len() as u64, before.keyspace(&read).len().unwrap()), (count - 4, count - 4));
    pair.env.advance(TTL / 2);
    assert_eq!(read.range(..).count(), 0);
}

#[test]
fn a_reader_equals_its_writer_whenever_the_flushes_come() {
    let pair = Pair::new(|builder| builder.memory_budget(1 << 20).segment_bytes(64 << 10));
    let keyspaces = [("plain", KeyspaceOptions::new()), ("timed", KeyspaceOptions::new().ttl(TTL))];
    let keyspaces = keyspaces.map(|(name, options)| pair.create(name, options).0);
    let mut random = Random::new(1);
    for _ in 0..6000 {
        let (keyspace, n) = (&keyspaces[random.index(2)], random.index(200) as u64);
        match random.index(100) {
            0 => _ = pair.writer.step_background().unwrap(),
            1..3 => keyspace.delete_range(ordered_key(n)..ordered_key(n + 10)).unwrap(),
            3..8 => pair.env.advance(Duration::from_millis(10 * n)),
            8..13 => {
                pair.reader.catch_up().unwrap();
                pair.check_contents();
            }
            13..30 => keyspace.delete(ordered_key(n)).unwrap(),
            _ => keyspace.put(ordered_key(n), random.bytes(1000)).unwrap(),
        }
    }
    assert!(pair.writer.stats().flushes > 20);
}

#[test]
fn a_write_that_prolongs_a_bucket_changes_no_snapshot() {
    let pair = Pair::new(|builder| builder);
    let (written, read) = pair.create("timed", KeyspaceOptions::new().ttl(TTL));
    (0..100).for_each(|n| written.put(ordered_key(n), "").unwrap());
    pair.reader.catch_up().unwrap();
    pair.env.advance(Duration::from_millis(10));
    written.put("late", "").unwrap();
    pair.env.advance(TTL - Duration::from_millis(5));
    let behind = pair.reader.snapshot();
    // The scan leaves a gap.
    assert_eq!((read.range(..).count(), written.range(..).count()), (0, 101));
    written.delete(ordered_key(0)).unwrap();
    pair.reader.catch_up().unwrap();
    pair.check_contents();
    assert_eq!(behind.keyspace(&read).get(ordered_key(1)).unwrap(), None);
}

#[test]
fn what_has_expired_between_two_changes_of_options_stays_expired() {
    let pair = Pair::new(|builder| builder);
    let (written, read) = pair.create("timed", KeyspaceOptions::new().no_ttl());
    written.put("key", "").and_then(|()| pair.reader.catch_up()).unwrap();
    written.set_options(KeyspaceOptions::new().ttl(TTL)).unwrap();
    pair.env.advance(2 * TTL);
    written.set_options(KeyspaceOptions::new().no_ttl()).unwrap();
    pair.reader.catch_up().unwrap();
    assert_eq!((read.get("key").unwrap(), read.range(..).count()), (None, 0));
}

#[test]
fn a_snapshot_keeps_the_keys_that_a_compaction_has_dropped_among_deletes() {
    let pair = Pair::new(|builder| builder);
    let (db, life) = (&pair.writer, Duration::from_millis(10));
    for _ in 0..12 {
        db.put_expiring(ordered_key(50), "", life).and_then(|()| db.flush()).unwrap();
    }
    (0..100).filter(|&n| n != 50).for_each(|n| db.delete(ordered_key(n)).unwrap());
    pair.reader.catch_up().unwrap();
    let (before, flushes) = (pair.reader.snapshot(), db.stats().flushes);
    pair.env.advance(life);
    while db.step_background().unwrap() {}
    assert_eq!(db.stats().flushes, flushes);
    pair.reader.catch_up().unwrap();
    // The first scan leaves a gap.
    assert_eq!((pair.reader.range(..).count(), before.range(..).count()), (0, 1));
}

#[test]
fn feeds_get_what_those_of_a_new_reader_get() {
    let pair = Pair::new(|builder| builder.segment_bytes(1 << 12));
    let (other, _) = pair.create("other", KeyspaceOptions::new());
    let since = pair.writer.keep_changes("all").unwrap();
    pair.reader.catch_up().unwrap();
    let feed = |db: &Db, durability| db.changes(since).unwrap().durability(durability);
    let mut feeds =
        [Durability::Buffered, Durability::Synced].map(|one| (one, feed(&pair.reader, one), vec![]));
    let mut random = Random::new(1);
    for n in 0..300 {
        match random.index(20) {
            0 => other.flush(),
            1 => pair.writer.flush(),
            2 | 3 => pair.writer.sync(),
            4..10 => other.put(key(n), [0; 200]),
            _ => pair.writer.put(key(n), [0; 200]),
        }
        .unwrap();
        if random.index(2) == 0 {
            pair.reader.catch_up().unwrap();
            let new = builder(&pair.env).open_reader("store").unwrap();
            for (durability, old, got) in &mut feeds {
                got.extend(old.map(|batch| batch.unwrap().next));
                let expected = Vec::from_iter(feed(&new, *durability).map(|batch| batch.unwrap().next));
                assert_eq!(*got, expected, "{durability:?}");
            }
        }
    }
}

#[test]
fn an_error_at_any_call_leaves_the_reader_where_it_was() {
    for failing in 0.. {
        let pair = Pair::new(|builder| builder.segment_bytes(1 << 12));
        let (other, read) = pair.create("other", KeyspaceOptions::new());
        let write = |n: u64| {
            let mut batch = WriteBatch::new();
            batch.put(key(n), [0; 1000]).keyspace(&other).put(key(n), "").unwrap();
            pair.writer.write(batch, Durability::Buffered).unwrap();
        };
        write(0);
        pair.reader.catch_up().unwrap();
        (1..6).for_each(write);
        other.flush().unwrap();
        (6..10).for_each(write);
        pair.env.fail_at(pair.env.calls() + failing, Fault::Io);
        let expected = if pair.reader.catch_up().is_ok() { 10 } else { 1 };
        let has_failed = pair.env.faults_fired() > 0;
        pair.env.clear_faults();
        assert_eq!([pair.reader.range(..).count(), read.range(..).count()], [expected; 2], "call {failing}");
        pair.reader.catch_up().unwrap();
        pair.check_contents();
        if !has_failed {
            return;
        }
    }
}

#[test]
fn a_store_that_was_made_in_the_emptied_directory_is_not_continued() {
    let dir = tempfile::tempdir().unwrap();
    Db::open(dir.path()).unwrap().put("old", "").unwrap();
    let reader = Db::open_reader(dir.path()).unwrap();
    std::fs::read_dir(dir.path())
        .unwrap()
        .for_each(|file| std::fs::remove_file(file.unwrap().path()).unwrap());
    let db = Db::open(dir.path()).unwrap();
    (0..3).for_each(|n| db.put(format!("ne{n}"), "").unwrap());
    db.close().unwrap();
    let expected = if reader.catch_up().is_ok() { (false, 3) } else { (true, 1) };
    assert_eq!((reader.contains_key("old").unwrap(), reader.range(..).count()), expected);
}

#[test]
fn a_snapshot_notices_a_delete_that_the_writer_has_dropped() {
    let Pair { writer, reader, .. } = Pair::new(|builder| builder);
    writer.put("goes", "").unwrap();
    writer.put("stays", "").unwrap();
    reader.catch_up().unwrap();
    let snapshot = reader.snapshot();
    writer.delete("goes").unwrap();
    writer.compact(..).unwrap();
    reader.catch_up().unwrap();
    let changed = ["goes", "stays", "never"].map(|key| snapshot.has_changed(&reader, key).unwrap());
    assert_eq!(changed, [true, false, false]);
}
