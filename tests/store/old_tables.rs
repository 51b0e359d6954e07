//! Tables that are older than the collector of their keyspace are rewritten once, in the background.

use esker::layers::{Collector, CollectorFactory};
use esker::options::CompactionStrategy;
use esker::testing::SimEnv;
use esker::{Db, KeyspaceOptions};
use std::sync::Arc;
use std::time::Duration;

/// Counts the entries of a table.
struct Count(u64);

impl Collector for Count {
    fn add(&mut self, _key: &[u8], _seqno: u64, _value: Option<&[u8]>) {
        self.0 += 1;
    }

    fn finish(self: Box<Self>) -> Vec<u8> {
        self.0.to_be_bytes().to_vec()
    }
}

/// Creates the collectors. With `wants_all`, tables that have a count are outdated too.
struct Counts {
    wants_all: bool,
}

impl CollectorFactory for Counts {
    fn name(&self) -> &str {
        "counts"
    }

    fn collector(&self) -> Box<dyn Collector> {
        Box::new(Count(0))
    }

    fn is_outdated(&self, collected: Option<&[u8]>) -> bool {
        self.wants_all || collected.is_none()
    }
}

fn open(env: &SimEnv, options: KeyspaceOptions) -> Db {
    Db::builder().env(Arc::new(env.clone())).keyspace_defaults(options).open("store").unwrap()
}

/// Eight seconds without writes. Returns how many compactions ran.
fn idle(env: &SimEnv, db: &Db) -> u64 {
    let before = db.stats().compactions;
    for _ in 0..16 {
        env.advance(Duration::from_millis(500));
        while db.step_background().unwrap() {}
    }
    db.stats().compactions - before
}

#[test]
fn tables_from_before_the_collector_get_its_bytes() {
    for strategy in [CompactionStrategy::default(), CompactionStrategy::tiered()] {
        let env = SimEnv::new();
        let options = KeyspaceOptions::new().compaction(strategy);
        let db = open(&env, options.clone());
        for table in 0..3u8 {
            (0..100u8).for_each(|key| db.put([table, key], [key; 100]).unwrap());
            db.delete_range([table, 10]..[table, 20]).unwrap();
            db.flush().unwrap();
        }
        idle(&env, &db);
        let tables = db.view().unwrap().tables().len();
        db.close().unwrap();

        let with = |wants_all| options.clone().collector(Arc::new(Counts { wants_all }));
        let db = open(&env, with(false));
        assert!(db.view().unwrap().tables().iter().all(|table| table.collected.is_none()));
        assert_eq!(idle(&env, &db), tables as u64);
        for table in db.view().unwrap().tables() {
            assert_eq!(table.collected, Some(table.entries.to_be_bytes().to_vec()), "{table:?}");
        }
        assert_eq!(db.range(..).count(), 270);
        assert!(db.verify().unwrap().is_intact());
        db.close().unwrap();

        let db = open(&env, with(false));
        assert_eq!(idle(&env, &db), 0, "all tables have a count");
        db.close().unwrap();
        let db = open(&env, with(true));
        assert_eq!((idle(&env, &db), idle(&env, &db)), (tables as u64, 0), "each table is rewritten once");
    }
}
