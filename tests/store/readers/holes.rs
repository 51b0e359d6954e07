//! A reader beside a writer whose thread has lost its core within a record.

use esker::Db;
use esker::options::Recovery;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::time::Duration;

/// The offset of a segment's first record.
const FIRST_RECORD: u64 = 64;

#[test]
fn a_hole_that_a_living_writer_fills_late_is_no_torn_tail() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path()).unwrap();
    db.put("first", "").and_then(|()| db.put("second", "")).unwrap();
    let mut paths = fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path());
    let log = paths.find(|path| path.extension().is_some_and(|kind| kind == "wal")).unwrap();
    let (whole, file) = (fs::read(&log).unwrap(), File::options().write(true).open(log).unwrap());
    file.write_all_at(&[0; 12], FIRST_RECORD).unwrap();
    std::thread::scope(|scope| {
        let reader = scope.spawn(|| Db::builder().recovery(Recovery::Absolute).open_reader(dir.path()));
        std::thread::sleep(Duration::from_millis(300));
        file.write_all_at(&whole, 0).unwrap();
        let reader = reader.join().unwrap().unwrap();
        reader.catch_up().unwrap();
        assert_eq!(reader.keys().map(Result::unwrap).collect::<Vec<_>>(), ["first", "second"]);
    });
}
