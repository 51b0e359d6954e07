//! `keep_newest` removes a generation only if a newer one is known to be of the same store.

use esker::Db;
use esker::tools::Backups;
use std::fs;
use std::path::{Path, PathBuf};

struct Place(tempfile::TempDir);

impl Place {
    fn new() -> Place {
        Place(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn backups(&self) -> Backups {
        Backups::open(self.path("backups")).unwrap()
    }

    /// Backs up `db`, and returns the generations that `keep_newest(1)` then removes.
    fn replaces(&self, db: &Db) -> Vec<u64> {
        db.backup(self.path("backups")).unwrap();
        self.backups().keep_newest(1).unwrap()
    }

    fn open(&self, name: &str) -> Db {
        Db::builder().memory_budget(1 << 20).open(self.path(name)).unwrap()
    }

    fn read(&self, name: &str) -> Db {
        Db::builder().memory_budget(1 << 20).read_only(true).open(self.path(name)).unwrap()
    }
}

/// Copies a directory with the times of its files, like `cp -a`.
pub(super) fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let copy = to.join(entry.file_name());
        fs::copy(entry.path(), &copy).unwrap();
        let modified = entry.metadata().unwrap().modified().unwrap();
        fs::File::options().write(true).open(copy).unwrap().set_modified(modified).unwrap();
    }
}

#[test]
fn another_store_at_the_same_path_replaces_nothing() {
    let successors: [fn(&Place); 4] = [
        |_| {},
        |place| copy(&place.path("first"), &place.path("data")),
        |place| drop(place.backups().restore(None, place.path("data")).unwrap()),
        |place| place.open("first").checkpoint(place.path("data")).unwrap(),
    ];
    for (kind, make) in successors.into_iter().enumerate() {
        for open in [Place::open, Place::read] {
            let place = Place::new();
            drop(place.open("data"));
            assert_eq!(place.replaces(&open(&place, "data")), [0u64; 0]);
            fs::rename(place.path("data"), place.path("first")).unwrap();
            make(&place);
            drop(place.open("data"));
            assert_eq!(place.replaces(&open(&place, "data")), [0u64; 0], "{kind}");
            assert_eq!(place.replaces(&open(&place, "first")), [1], "{kind}: renamed");
            assert_eq!(place.replaces(&open(&place, "data")), [2], "{kind}");
        }
    }
}

#[test]
fn each_store_in_memory_has_its_own_identity() {
    let (place, stores) = (Place::new(), [Db::in_memory().unwrap(), Db::in_memory().unwrap()]);
    let removed = [0, 1, 1, 0].map(|number| place.replaces(&stores[number]));
    assert_eq!(removed, [vec![], vec![], vec![2], vec![1]]);
}

/// In a clone of a volume, every file has its old inode and times. Putting the old `STORE-ID` back looks the
/// same.
#[test]
fn a_clone_of_the_volume_is_found_once_its_twin_has_made_a_backup() {
    for open in [Place::open, Place::read] {
        let place = Place::new();
        place.replaces(&place.open("data"));
        let cloned = fs::read(place.path("data/STORE-ID")).unwrap();
        assert_eq!(place.replaces(&place.open("data")), [1]);
        assert_eq!(place.replaces(&place.read("data")), [2], "a reader uses the saved identity");
        fs::write(place.path("data/STORE-ID"), cloned).unwrap();
        assert_eq!(place.replaces(&open(&place, "data")), [0u64; 0]);
    }
}

#[test]
fn a_checkpoint_that_is_only_read_has_the_identity_that_the_caller_names_or_none() {
    let place = Place::new();
    let db = place.open("data");
    place.replaces(&db);
    db.checkpoint(place.path("checkpoint")).unwrap();
    let checkpoint = place.read("checkpoint");
    assert!(place.replaces(&checkpoint).is_empty() && place.replaces(&checkpoint).is_empty());
    checkpoint.backup_for(place.path("data"), place.path("backups")).unwrap();
    assert_eq!(place.backups().keep_newest(1).unwrap(), [1]);
}
