//! [`Machine`]: a disk, a clock, and a store that is backed up continuously. Each write is unique.

use esker::operator::Counter;
use esker::testing::SimEnv;
use esker::tools::{ContinuousBackup, ContinuousOptions};
use esker::{Builder, Db, Keyspace, KeyspaceOptions, MIN_MEMORY_BUDGET};
use esker_tests::bucket::SimBucket;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

pub(super) const STORE: &str = "store";
pub(super) const HOUR: Duration = Duration::from_secs(3600);
pub(super) const KEEP_FOR: Duration = Duration::from_secs(3 * 3600);

/// The keys of a store, with their counts and expiries. An operand that is replayed twice changes a count.
pub(super) type Writes = BTreeSet<(u64, Option<i64>, Option<SystemTime>)>;

pub(super) struct Machine {
    pub(super) env: SimEnv,
    pub(super) backup: Option<ContinuousBackup>,
    pub(super) db: Db,
}

pub(super) fn builder(env: &SimEnv, is_encrypted: bool) -> Builder {
    let builder =
        Db::builder().env(Arc::new(env.clone())).memory_budget(MIN_MEMORY_BUDGET).segment_bytes(4096);
    if is_encrypted { builder.encryption_key([0x5a; 32]) } else { builder }
}

/// The keyspace for operands, which cannot share one with expiries.
pub(super) fn counts(db: &Db) -> esker::Result<Keyspace> {
    db.keyspace_or_create("counts", KeyspaceOptions::new().merge_operator(Arc::new(Counter)))
}

pub(super) fn writes_of(db: &Db) -> Writes {
    let mut writes = Writes::new();
    for keyspace in db.keyspaces().iter().map(|name| db.keyspace(name).unwrap()) {
        for (key, value) in keyspace.range(..).map(Result::unwrap) {
            let (_, expiry) = keyspace.get_expiring(&key).unwrap().unwrap();
            writes.insert((u64::from_be_bytes(key[..].try_into().unwrap()), Counter::decode(value), expiry));
        }
    }
    writes
}

impl Machine {
    pub(super) fn start(env: SimEnv, bucket: &SimBucket, is_encrypted: bool, max_kept_bytes: u64) -> Machine {
        let db = builder(&env, is_encrypted).open(STORE).unwrap();
        counts(&db).unwrap();
        let options = ContinuousOptions::new().interval(Duration::from_millis(2)).keep_for(KEEP_FOR);
        let backup = db.back_up_continuously(bucket.place_for(&env), options.max_kept_bytes(max_kept_bytes));
        Machine { env, backup: Some(backup.unwrap()), db }
    }

    pub(super) fn wait(&self) -> esker::Result<()> {
        self.backup.as_ref().unwrap().wait(Duration::MAX)
    }

    /// Returns when its last request has ended.
    pub(super) fn stop(&mut self) {
        self.backup = None;
        self.db.clone().close().unwrap();
        while self.env.threads() > 0 {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}
