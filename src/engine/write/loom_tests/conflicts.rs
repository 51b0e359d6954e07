//! Model checker tests of transactions that commit concurrently with each other and with plain writes.

use super::check;
use super::store::{Setup, Store};
use crate::batch::{DEFAULT_KEYSPACE, Op, Ops};
use crate::conflicts::ReadSet;
use crate::error::Error;
use crate::options::Durability::Buffered;
use crate::sync::std_lock;
use crate::write::WriteOptions;
use crate::write::committer::Until;
use esker_table::{Kind, LookupKey, ReadOptions};

/// Writes `key` in a transaction if the key `absent` does not exist. Counts successful commits in
/// `store.outcome`.
fn write_if_absent(store: &Store, absent: &[u8], key: &[u8]) {
    let is_absent = |seqno| {
        let found = store.keyspace.read_state().get(&LookupKey::new(absent, seqno), &ReadOptions::default());
        found.unwrap().is_none()
    };
    let mut reads = ReadSet::default();
    reads.since = store.committer.visible();
    reads.add_key(&store.keyspace, absent, false);
    if !is_absent(reads.since) {
        return;
    }
    let ops = Ops::Single(Op { kind: Kind::Put, keyspace: DEFAULT_KEYSPACE, key, value: b"" });
    let options = WriteOptions::new(Buffered);
    match store.committer.write(None, &ops, Some(&mut reads), options, Until::Visible, &|| Ok(false)) {
        Ok(committed) => {
            assert!(is_absent(committed.last_seqno - 1));
            std_lock(&store.outcome).0 += 1;
        }
        Err(Error::Conflict { .. }) => assert!(!is_absent(store.committer.visible())),
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn loom_of_two_transactions_in_write_skew_exactly_one_commits() {
    let first: fn(&Store) = |store| write_if_absent(store, b"x", b"y");
    let second: fn(&Store) = |store| write_if_absent(store, b"y", b"x");
    let unrelated: fn(&Store) = |store| drop(store.commit(Buffered));
    let one_commit: fn(&Store) = |store| assert_eq!(std_lock(&store.outcome).0, 1);
    check(3, Setup::default(), [first, second], one_commit);
    check(1, Setup::default(), [first, unrelated, second], one_commit);
}
