//! Feeds and backups together with transactions, merge operators and entries that expire.

use super::{lines, open};
use esker::changes::ChangeKind;
use esker::operator::Counter;
use esker::testing::SimEnv;
use esker::tools::Backups;
use esker::{KeyspaceOptions, Writable};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

#[test]
fn operands_and_times_of_expiry_are_given_as_they_were_written() {
    let env = SimEnv::new();
    let db = open(&env);
    db.keep_changes("reader").unwrap();
    let counts =
        db.create_keyspace("counts", KeyspaceOptions::new().merge_operator(Arc::new(Counter))).unwrap();
    let at = |millis| SystemTime::UNIX_EPOCH + Duration::from_millis(millis);
    counts.merge("n", Counter::encode(2)).unwrap();
    db.put_expiring("past", "", at(1)).unwrap();
    db.transaction(|tx| {
        tx.keyspace(&counts).merge("n", Counter::encode(3))?;
        tx.put_expiring("future", "v", at(1 << 45))
    })
    .unwrap();
    db.backup("backups").unwrap();
    db.compact(..).unwrap();
    drop((counts, db));

    let merge = |n| ChangeKind::Merge { key: "n".into(), operand: Counter::encode(n).to_vec().into() };
    let put = |key: &'static str, value: &'static str, expires_millis| ChangeKind::PutExpiring {
        key: key.into(),
        value: value.into(),
        expires_millis,
    };
    let db = open(&env);
    let mut feed = db.changes(1).unwrap();
    for expected in [vec![merge(2)], vec![put("past", "", 1)], vec![merge(3), put("future", "v", 1 << 45)]] {
        let changes = feed.try_next().unwrap().unwrap().changes;
        assert_eq!(changes.into_iter().map(|change| change.kind).collect::<Vec<_>>(), expected);
    }
    assert_eq!(feed.try_next().unwrap(), None);

    Backups::open_in(Arc::new(env.clone()), "backups").unwrap().restore(None, "restored").unwrap();
    let copy = super::builder(&env).open("restored").unwrap();
    assert_eq!(copy.keyspace("counts").unwrap().get("n").unwrap().and_then(Counter::decode), Some(5));
    assert_eq!(copy.get_expiring("future").unwrap().unwrap().1, Some(at(1 << 45)));
    assert_eq!(copy.get("past").unwrap(), None);
}

#[test]
fn what_a_transaction_does_not_commit_is_no_change() {
    let db = open(&SimEnv::new());
    let mut feed = db.changes(1).unwrap();
    let refused = db.begin();
    refused.get("a").unwrap();
    refused.put("refused", "").unwrap();
    let committed = db.begin();
    committed.put("a", "1").unwrap();
    committed.set_savepoint();
    committed.put("undone", "").unwrap();
    committed.rollback_to_savepoint().unwrap();
    committed.delete("b").unwrap();
    committed.commit().unwrap();
    refused.commit().unwrap_err();
    db.begin().commit().unwrap();
    db.put("c", "").unwrap();
    assert_eq!(lines(&mut feed), ["1 default a=1, 2 default -b", "3 default c="]);
}
