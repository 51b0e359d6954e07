//! What a store tells the crates `tracing` and `log`.

use crate::sync::std_lock;
use std::sync::Mutex;
use tracing::log;

struct Lines(Mutex<Vec<String>>);

impl log::Log for Lines {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        std_lock(&self.0).push(record.args().to_string());
    }

    fn flush(&self) {}
}

#[test]
fn spans_and_events_name_their_store_also_for_the_crate_log() {
    static LINES: Lines = Lines(Mutex::new(Vec::new()));
    log::set_logger(&LINES).unwrap();
    log::set_max_level(log::LevelFilter::Info);
    let dir = tempfile::tempdir().unwrap();
    let db = crate::Db::open(dir.path()).unwrap();
    db.put("key", "value").and_then(|()| db.compact(..)).and_then(|()| db.close()).unwrap();
    let store = format!("store={}", dir.path().display());
    for what in ["open;", "flush;", "compaction;", "close;", "event=FlushEnd"] {
        let has = |line: &String| line.contains(what) && line.contains(&store);
        assert!(std_lock(&LINES.0).iter().any(has), "{what} {:?}", LINES.0);
    }
}
