//! What the backup and the restore of a cluster download from a bucket, with and without a key.

use crate::KEY;
use esker::layers::random::Random;
use esker::layers::{BackupSource, ClusterBackup};
use esker::testing::SimEnv;
use esker::tools::{BackupReport, Backups};
use esker::{Builder, Db};
use esker_tests::bucket::SimBucket;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const FLUSHES: usize = 40;
const VALUES_IN_FLUSH: usize = 10;
const VALUE_LEN: usize = 20_000;

struct Checkpoint(PathBuf);

impl BackupSource for Checkpoint {
    fn files(&self) -> Vec<(String, u64)> {
        let entries = fs::read_dir(&self.0).unwrap().map(Result::unwrap);
        let files =
            entries.map(|file| (file.file_name().into_string().unwrap(), file.metadata().unwrap().len()));
        files.filter(|(name, _)| name != "LOCK").collect()
    }

    fn read(&self, name: &str, offset: u64, len: usize) -> std::io::Result<Vec<u8>> {
        Ok(fs::read(self.0.join(name))?[offset as usize..][..len].to_vec())
    }
}

fn builder(key: Option<[u8; 32]>) -> Builder {
    key.into_iter().fold(Db::builder(), Builder::encryption_key)
}

/// A scan of it visits many value tables in turn.
fn checkpoint(dir: &Path, key: Option<[u8; 32]>) -> Arc<Checkpoint> {
    let db = builder(key).open(dir.join("store")).unwrap();
    let mut random = Random::new(1);
    for _ in 0..FLUSHES {
        for _ in 0..VALUES_IN_FLUSH {
            db.put(random.bytes(8), random.bytes(VALUE_LEN)).unwrap();
        }
        db.flush().unwrap();
    }
    db.checkpoint(dir.join("checkpoint")).unwrap();
    Arc::new(Checkpoint(dir.join("checkpoint")))
}

fn scan(db: &Db) {
    let bytes: usize = db.range(..).map(|pair| pair.unwrap().1.len()).sum();
    assert_eq!(bytes, FLUSHES * VALUES_IN_FLUSH * VALUE_LEN);
}

fn back_up(bucket: &SimBucket, node: &Arc<Checkpoint>, key: Option<[u8; 32]>) -> esker::Result<BackupReport> {
    let backup = key
        .into_iter()
        .map(Into::into)
        .fold(ClusterBackup::begin(bucket.place())?, ClusterBackup::encryption_key);
    backup.add_lasting_node("a", node.clone())?;
    backup.complete_with(7, 1000, false, "", |_, db| scan(&db))
}

#[test]
fn a_backup_downloads_only_what_is_new_and_a_restore_each_byte_once() {
    for key in [None, Some(KEY)] {
        let dir = tempfile::tempdir().unwrap();
        let node = checkpoint(dir.path(), key);
        let backed_up = node.files().into_iter().filter(|(name, _)| !name.ends_with(".mirror"));
        let size: u64 = backed_up.map(|(_, len)| len).sum();
        let bucket = SimBucket::new(&SimEnv::new(), 0);
        let percent_downloaded = |work: &dyn Fn()| {
            let before = bucket.traffic().bytes_out;
            work();
            (bucket.traffic().bytes_out - before) * 100 / size
        };
        for expected in [100, 0] {
            assert_eq!(percent_downloaded(&|| drop(back_up(&bucket, &node, key).unwrap())), expected);
        }
        for (room, expected) in [(size, 100..101), (size / 2, 140..180), (0, 190..250)] {
            let percent = percent_downloaded(&|| {
                let backups =
                    Backups::open(bucket.place()).unwrap().with_spool(tempfile::tempfile().unwrap(), room);
                assert!(backups.verify(Some(2)).unwrap().is_intact());
                scan(&backups.open_node(2, "a", builder(key)).unwrap());
            });
            assert!(expected.contains(&percent), "{percent} % with a spool of {room} bytes");
        }
    }
}

#[test]
fn a_table_that_was_copied_but_never_verified_is_not_trusted() {
    for key in [None, Some(KEY)] {
        let dir = tempfile::tempdir().unwrap();
        let node = checkpoint(dir.path(), key);
        let tables = node.files().into_iter().filter(|(name, _)| name.ends_with(".sst"));
        let table = node.0.join(tables.max_by_key(|(_, len)| *len).unwrap().0);
        let mut bytes = fs::read(&table).unwrap();
        bytes[VALUE_LEN / 2] ^= 1;
        fs::write(&table, bytes).unwrap();

        let bucket = SimBucket::new(&SimEnv::new(), 0);
        assert_eq!(back_up(&bucket, &node, None).is_ok(), key.is_some());
        assert!(back_up(&bucket, &node, key).unwrap_err().is_corruption());
    }
}
