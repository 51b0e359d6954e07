//! [`Backed`]: what the tests of continuous backups begin with.

use super::buckets::opened;
use super::{Contents, builder, contents};
use esker::env::Env;
use esker::testing::SimEnv;
use esker::tools::{Backups, ContinuousBackup, ContinuousOptions, Restored, Until};
use esker::{Db, Error};
use esker_tests::bucket::SimBucket;
use std::time::{Duration, SystemTime};

pub(super) const PATIENCE: Duration = Duration::from_secs(600);
pub(super) const HOUR: Duration = Duration::from_secs(3600);

/// A store whose continuous backup has its first generation.
pub(super) struct Backed {
    pub(super) env: SimEnv,
    pub(super) db: Db,
    pub(super) bucket: SimBucket,
    pub(super) backup: ContinuousBackup,
}

impl Backed {
    pub(super) fn new(options: ContinuousOptions) -> Backed {
        let env = SimEnv::new();
        let backed = Backed::start(env.clone(), &SimBucket::new(&env, 0), options);
        backed.wait();
        backed
    }

    /// Starts the store in `env` with a backup to `bucket`, and does not wait.
    pub(super) fn start(env: SimEnv, bucket: &SimBucket, options: ContinuousOptions) -> Backed {
        let db = builder(&env).open("store").unwrap();
        let backup = db.back_up_continuously(bucket.place(), options).unwrap();
        Backed { env, db, bucket: bucket.clone(), backup }
    }

    /// Writes a second later, and waits for the backup.
    pub(super) fn put(&self, key: &str) -> esker::Result<()> {
        self.env.advance(Duration::from_secs(1));
        self.db.put(key, "v").and_then(|()| self.backup.wait(PATIENCE))
    }

    /// Whether a restore fails because it would lose writes. It must then have written nothing.
    pub(super) fn is_lossy(&self, until: Until) -> bool {
        let restored = self.backups().restore_until(None, until, builder(&self.env), "restored");
        if let Err(Error::Invalid { option: "accept_loss", .. }) = restored {
            assert!(self.env.read_dir("restored".as_ref()).is_err());
            return true;
        }
        restored.unwrap();
        self.env.remove_dir_all("restored".as_ref()).unwrap();
        false
    }

    /// What a restore says that accepts losses.
    pub(super) fn report(&self, until: Until) -> esker::Result<Restored> {
        let backups = self.backups().accept_loss(true);
        let restored = backups.restore_until(None, until, builder(&self.env), "restored")?;
        self.env.remove_dir_all("restored".as_ref()).unwrap();
        Ok(restored)
    }

    pub(super) fn wait(&self) {
        self.backup.wait(PATIENCE).unwrap();
    }

    pub(super) fn backups(&self) -> Backups {
        opened(&self.env, &self.bucket)
    }

    pub(super) fn now(&self) -> Until {
        Until::Time(SystemTime::UNIX_EPOCH + Duration::from_millis(self.env.now_millis()))
    }

    pub(super) fn at(&self, until: Until) -> esker::Result<Contents> {
        self.backups().restore_until(None, until, builder(&self.env), "restored")?;
        let db = builder(&self.env).open("restored")?;
        assert!(db.verify()?.is_intact());
        let found = contents(&db);
        db.close()?;
        self.env.remove_dir_all("restored".as_ref()).unwrap();
        Ok(found)
    }
}
