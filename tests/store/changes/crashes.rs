//! A reader outside of the store keeps a mirror of it, and the machine fails at every call that changes the
//! disk.
//!
//! The reader loses nothing in a crash. So after the recovery, its mirror must become equal to the store from
//! the changes after its position alone. That fails if the feed skips a write, gives one that is lost, or if
//! a sequence number is used twice.

use super::builder;
use esker::changes::{Change, ChangeKind, seqno_at};
use esker::layers::random::Random;
use esker::operator::Append;
use esker::testing::{CrashMode, Fault, SimEnv};
use esker::{Db, Durability, Keyspace, KeyspaceOptions, Readable, Result, Writable, WriteBatch};
use esker_test_depth::by_depth;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// The first of these keyspaces gets entries that expire, and the second gets merge operands.
const LOGGED: [&str; 2] = ["default", "other"];

/// Two times of expiry, in milliseconds since 1970.
const PAST: u64 = 1;
const FUTURE: u64 = 1 << 45;

#[derive(Clone, Default)]
struct Reader {
    /// `None` until the subscription is acknowledged.
    position: Option<u64>,
    confirmed: u64,
    seen: Vec<Change>,
    mirror: BTreeMap<(String, Vec<u8>), Vec<u8>>,
}

fn is_logged(change: &Change) -> bool {
    !matches!(change.kind, ChangeKind::Unlogged { .. })
}

impl Reader {
    fn catch_up(&mut self, db: &Db) -> Result<u64> {
        let kept = db.keep_changes("mirror")?;
        assert!(kept >= self.confirmed && kept <= *self.position.get_or_insert(kept));
        let mut feed = db.changes(self.position.unwrap())?;
        while let Some(batch) = feed.try_next()? {
            assert_eq!(Some(batch.changes[0].seqno), self.position.map(seqno_at));
            self.position = Some(batch.next);
            batch.changes.into_iter().filter(is_logged).for_each(|change| self.apply(change));
        }
        Ok(feed.position())
    }

    fn apply(&mut self, change: Change) {
        let at = |key: &[u8]| (change.keyspace.to_string(), key.to_vec());
        match &change.kind {
            ChangeKind::Put { key, value }
            | ChangeKind::PutExpiring { key, value, expires_millis: FUTURE } => {
                drop(self.mirror.insert(at(key), value.to_vec()))
            }
            ChangeKind::Delete { key } | ChangeKind::PutExpiring { key, expires_millis: PAST, .. } => {
                drop(self.mirror.remove(&at(key)))
            }
            ChangeKind::Merge { key, operand } => {
                self.mirror.entry(at(key)).or_default().extend_from_slice(operand)
            }
            ChangeKind::DeleteRange { start, end } => {
                self.mirror.retain(|key, _| !(at(start)..at(end)).contains(key))
            }
            ChangeKind::Ingested => {
                drop(self.mirror.insert(at(b"ingested"), change.seqno.to_be_bytes().to_vec()))
            }
            ChangeKind::KeyspaceDropped => {
                self.mirror.retain(|(keyspace, _), _| **keyspace != *change.keyspace)
            }
            other => panic!("{other:?}"),
        }
        self.seen.push(change);
    }

    /// Opens the store, writes to it, and compares the mirror with it. The store is returned before it is
    /// closed.
    fn check(&mut self, env: &SimEnv) -> Db {
        let resting = self.position.map(|_| read_at_rest(env));
        let db = builder(env).open("store").unwrap();
        assert!(self.position.is_none() || db.subscriptions().unwrap().len() == 1);
        self.position.get_or_insert_with(|| db.keep_changes("mirror").unwrap());
        // If the store uses numbers again, these writes get them.
        (0..5).for_each(|i| db.put([b'n', i], db.snapshot().seqno().to_be_bytes()).unwrap());
        self.catch_up(&db).unwrap();
        let mut stored = BTreeMap::new();
        for (name, keyspace) in LOGGED.iter().filter_map(|name| Some((name, db.keyspace(name).ok()?))) {
            let pairs = keyspace.range(..).map(Result::unwrap);
            stored.extend(pairs.map(|(key, value)| ((name.to_string(), key.to_vec()), value.to_vec())));
        }
        assert!(stored == self.mirror, "{:?}\n{:?}", stored.keys(), self.mirror.keys());
        // All that is not confirmed can be read again, and is the same.
        let kept = db.keep_changes("mirror").unwrap();
        let mut feed = db.changes(kept).unwrap();
        let kept = seqno_at(kept);
        let again =
            std::iter::from_fn(|| feed.try_next().unwrap()).flat_map(|batch| batch.changes).filter(is_logged);
        assert!(again.eq(self.seen.iter().filter(|change| change.seqno >= kept).cloned()));
        let from_then = self.seen.iter().filter(|change| change.seqno >= kept);
        assert!(resting.is_none_or(|resting| from_then.clone().count() == resting.len() + 5
            && from_then.zip(&resting).all(|(seen, at_rest)| seen == at_rest)));
        db
    }
}

/// The unconfirmed changes that a store has before it is opened for writing.
fn read_at_rest(env: &SimEnv) -> Vec<Change> {
    let db = builder(env).read_only(true).open("store").unwrap();
    let feed = db.changes(db.keep_changes("mirror").unwrap()).unwrap().durability(Durability::Buffered);
    feed.flat_map(|batch| batch.unwrap().changes).filter(is_logged).collect()
}

fn logged(db: &Db, name: &str) -> Result<Keyspace> {
    let options = KeyspaceOptions::new();
    db.keyspace_or_create(
        name,
        if name == "other" { options.merge_operator(Arc::new(Append)) } else { options },
    )
}

/// Commits a transaction with a read, and with operands or entries that expire. One of those entries hides a
/// value.
fn transact(db: &Db, keyspace: &Keyspace, key: u8, value: &[u8]) -> Result<()> {
    let at = |millis| SystemTime::UNIX_EPOCH + Duration::from_millis(millis);
    db.transaction(|tx| {
        let old = tx.keyspace(keyspace).get([key])?.unwrap_or_default();
        tx.put([key + 1], old.len().to_string())?;
        if keyspace.name() == "other" {
            tx.keyspace(keyspace).merge([key], value)?;
            tx.keyspace(keyspace).merge("all", [key])
        } else {
            tx.put_expiring([key], value, at(FUTURE))?;
            tx.put_expiring([key + 1], "expired", at(PAST))
        }
    })
}

/// Writes and reads in an order that the seed decides, up to the first error.
fn run(env: &SimEnv, reader: &mut Reader, seed: u64) -> Result<()> {
    let mut random = Random::new(seed);
    let mut db = builder(env).open("store")?;
    db.create_keyspace("cache", KeyspaceOptions::new().log(false))?;
    reader.catch_up(&db)?;
    for step in 0..70 {
        let keyspace = logged(&db, LOGGED[random.below(2) as usize])?;
        let (key, value) = ([b'a' + random.below(20) as u8], vec![step; random.below(1500) as usize]);
        match random.below(24) {
            0 | 1 => keyspace.flush()?,
            2 => db.flush()?,
            3 => drop(
                keyspace
                    .ingest(|tables| tables.put("ingested", (db.snapshot().seqno() + 1).to_be_bytes()))?,
            ),
            4 if db.keyspace("other").is_ok() => db.drop_keyspace("other")?,
            5 => {
                db.close()?;
                db = builder(env).open("store")?;
            }
            6 | 7 => db.keyspace("cache")?.put(key, value)?,
            8 | 9 => drop(reader.catch_up(&db)?),
            10 => {
                db.keyspace("cache")?.put(key, value)?;
                let position = reader.catch_up(&db)?;
                db.confirm_changes("mirror", position)?;
                reader.confirmed = position;
            }
            11 | 12 => drop(db.step_background()?),
            13 => keyspace.delete(key)?,
            14 | 15 => {
                let mut batch = WriteBatch::new();
                batch.keyspace(&keyspace).put(key, &value)?;
                batch.keyspace(&db).delete_range(key..[key[0] + 2])?;
                batch.put([key[0] + 1], &value);
                db.write(batch, if step % 2 == 0 { Durability::Synced } else { Durability::Buffered })?;
            }
            16..=19 => transact(&db, &keyspace, key[0], &value)?,
            _ => keyspace.put(key, value)?,
        }
    }
    db.close()
}

/// Injects the fault at every `step`-th call that changes the disk.
fn fail_everywhere(seed: u64, fault: Fault, step: usize) {
    let whole = SimEnv::new();
    whole.start_trace();
    run(&whole, &mut Reader::default(), seed).unwrap();
    let calls: Vec<_> = whole.trace().into_iter().filter(|call| call.op.changes()).collect();
    assert!(
        calls.iter().any(|call| call.path.starts_with("store/kept-log")),
        "the seed sets no segment aside"
    );
    for call in calls.into_iter().step_by(step) {
        let (env, mut reader) = (SimEnv::new(), Reader::default());
        env.fail_at(call.number, fault);
        let _ = run(&env, &mut reader, seed);
        println!("seed {seed}, {fault:?} at {call}");
        let mode = [CrashMode::LoseAll, CrashMode::Subset(call.number), CrashMode::TornLast(call.number)]
            [call.number as usize % 3];
        reader.clone().check(&env.power_loss(mode));
        // The process is killed, and the power fails after the next start.
        let killed = env.kill();
        let db = reader.check(&killed);
        db.put("lost", "perhaps").unwrap();
        reader.check(&killed.power_loss(CrashMode::Subset(call.number)));
    }
}

/// One seed, or as many as `ESKER_CHANGES_SEEDS` says.
fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("ESKER_CHANGES_SEEDS").map_or(1, |seeds| seeds.parse().unwrap())
}

#[test]
fn a_mirror_survives_a_crash_at_every_call() {
    seeds().for_each(|seed| fail_everywhere(2 * seed, Fault::Stop, by_depth(13, 1)));
}

#[test]
fn a_mirror_survives_failures_of_the_device() {
    let step = if seeds().count() > 1 { 1 } else { by_depth(29, 5) };
    seeds().for_each(|seed| fail_everywhere(2 * seed + 1, Fault::Io, step));
}
