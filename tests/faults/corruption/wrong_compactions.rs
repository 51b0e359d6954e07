//! A compaction with a wrong result: the collector's factory notices it, and the old tables stay.

use super::STORE;
use esker::layers::{Collector, CollectorFactory};
use esker::stats::Event;
use esker::testing::SimEnv;
use esker::{Db, Error, KeyspaceOptions};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};

/// Counts the entries of a table. Its factory rejects the results of some compactions.
struct Entries(u64);

impl Collector for Entries {
    fn add(&mut self, _key: &[u8], _seqno: u64, _value: Option<&[u8]>) {
        self.0 += 1;
    }

    fn finish(self: Box<Self>) -> Vec<u8> {
        self.0.to_le_bytes().to_vec()
    }
}

#[derive(Default)]
struct Doubts {
    /// How many more results `check` rejects.
    left: AtomicU32,
    /// For each check, the numbers of entries that the compaction read and wrote, and whether it was a
    /// repetition.
    seen: Mutex<Vec<(u64, u64, bool)>>,
}

impl CollectorFactory for Doubts {
    fn name(&self) -> &str {
        "entries"
    }

    fn collector(&self) -> Box<dyn Collector> {
        Box::new(Entries(0))
    }

    fn check(&self, read: &[&[u8]], written: &[&[u8]], is_repeated: bool) -> Result<(), String> {
        let sum = |all: &[&[u8]]| all.iter().map(|one| u64::from_le_bytes((*one).try_into().unwrap())).sum();
        self.seen.lock().unwrap().push((sum(read), sum(written), is_repeated));
        let is_wrong = self.left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        is_wrong.map_or(Ok(()), |_| Err("entries are missing".to_owned()))
    }
}

fn open(env: &SimEnv, doubts: &Arc<Doubts>, warnings: &Arc<Mutex<Vec<String>>>) -> Db {
    let warnings = warnings.clone();
    let listener = move |event: &Event| {
        if let Event::BackgroundError { what } = event {
            warnings.lock().unwrap().push(what.clone());
        }
    };
    let options = KeyspaceOptions::new().collector(doubts.clone());
    Db::builder()
        .env(Arc::new(env.clone()))
        .listener(Arc::new(listener))
        .keyspace_defaults(options)
        .open(STORE)
        .unwrap()
}

fn tables(env: &SimEnv) -> usize {
    env.files().iter().filter(|(path, _)| path.contains(".sst")).count()
}

#[test]
fn a_wrong_compaction_is_repeated_and_never_replaces_the_old_tables() {
    let (env, doubts, warnings) = (SimEnv::new(), Arc::<Doubts>::default(), Arc::default());
    let db = open(&env, &doubts, &warnings);
    for round in 0..2 {
        (0..10).for_each(|key| db.put([key], [round]).unwrap());
        db.flush().unwrap();
    }
    doubts.left.store(1, Ordering::Relaxed);
    db.compact(..).unwrap();
    assert_eq!(*doubts.seen.lock().unwrap(), [(20, 10, false), (20, 10, true)]);
    let told = std::mem::take(&mut *warnings.lock().unwrap());
    assert!(told.len() == 1 && told[0].contains("entries are missing"), "{told:?}");

    (0..10).for_each(|key| db.put([key], [2]).unwrap());
    db.flush().unwrap();
    let before = tables(&env);
    doubts.left.store(2, Ordering::Relaxed);
    assert!(matches!(db.compact(..), Err(Error::Corruption { .. })));
    assert!(matches!(db.put("k", "v"), Err(Error::ReadOnly { .. })));
    assert_eq!(tables(&env), before, "the new tables are gone");
    drop(db);
    let db = open(&env, &doubts, &warnings);
    (0..10).for_each(|key| assert_eq!(db.get([key]).unwrap().unwrap(), [2]));
    db.compact(..).unwrap();
}
