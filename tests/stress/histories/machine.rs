//! [`Machine`]: a disk, a clock, and a store that is backed up continuously. Each write has a key of its own.

use esker::testing::SimEnv;
use esker::tools::{ContinuousBackup, ContinuousOptions};
use esker::{Builder, Db, MIN_MEMORY_BUDGET};
use esker_tests::bucket::SimBucket;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

pub(super) const STORE: &str = "store";
pub(super) const HOUR: Duration = Duration::from_secs(3600);
pub(super) const KEEP_FOR: Duration = Duration::from_secs(3 * 3600);

/// The keys of a store.
pub(super) type Writes = BTreeSet<u64>;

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

pub(super) fn writes_of(db: &Db) -> Writes {
    db.range(..).map(|pair| u64::from_be_bytes(pair.unwrap().0[..].try_into().unwrap())).collect()
}

impl Machine {
    pub(super) fn start(env: SimEnv, bucket: &SimBucket, is_encrypted: bool, max_kept_bytes: u64) -> Machine {
        let db = builder(&env, is_encrypted).open(STORE).unwrap();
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
