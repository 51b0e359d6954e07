//! Gets that do not block their caller, from encrypted tables.

use crate::{KEY, PAIRS, fill, pair};
use esker::Db;
use esker_tests::block_on;

#[test]
fn a_fetch_decrypts() {
    let dir = tempfile::tempdir().unwrap();
    let open = || Db::builder().encryption_key(KEY).open(dir.path()).unwrap();
    let db = open();
    fill(&db);
    db.close().unwrap();
    let db = open();
    assert!(db.fetch(pair(0).0).if_ready().is_none());
    for (key, value) in (0..PAIRS).map(pair) {
        assert_eq!(block_on(db.fetch(key)).unwrap().unwrap(), value);
    }
}
