//! `iter` and `keys` in every scope, and `clear`.

use esker::{Db, Keys, Keyspace, KeyspaceOptions, Readable, Result, Slice, Writable};

/// The default keyspace has `a` in a table and `b` in memory. The other one has `x`.
fn filled() -> (Db, Keyspace) {
    let db = Db::in_memory().unwrap();
    let other = db.create_keyspace("other", KeyspaceOptions::new()).unwrap();
    db.put("a", "1").unwrap();
    db.flush().unwrap();
    db.put("b", "2").unwrap();
    other.put("x", "9").unwrap();
    (db, other)
}

fn all<T>(items: impl Iterator<Item = Result<T>>) -> Vec<T> {
    items.map(Result::unwrap).collect()
}

fn pairs(texts: &[(&'static str, &'static str)]) -> Vec<(Slice, Slice)> {
    texts.iter().map(|&(key, value)| (key.into(), value.into())).collect()
}

#[track_caller]
fn check(scope: &impl Readable, expected: &[(&'static str, &'static str)]) {
    assert_eq!(all(scope.iter()), pairs(expected));
    let mut keys: Vec<&str> = expected.iter().map(|pair| pair.0).collect();
    assert_eq!(all(scope.keys()), keys);
    keys.reverse();
    assert_eq!(all(scope.keys().rev()), keys);
}

#[test]
fn iter_and_keys_show_what_their_scope_sees() {
    let (db, other) = filled();
    let snapshot = db.snapshot();
    db.delete("a").unwrap();
    other.put("y", "8").unwrap();
    let tx = db.begin();
    tx.put("c", "3").unwrap();
    tx.keyspace(&other).delete("x").unwrap();

    assert_eq!(all(other.iter()), pairs(&[("x", "9"), ("y", "8")]));
    assert_eq!(all(snapshot.iter()), pairs(&[("a", "1"), ("b", "2")]));
    assert_eq!(all(snapshot.keys()), ["a", "b"]);
    check(&db, &[("b", "2")]);
    check(&snapshot.keyspace(&other), &[("x", "9")]);
    check(&tx, &[("b", "2"), ("c", "3")]);
    check(&tx.keyspace(&other), &[("y", "8")]);
}

/// Released programs rely on this type, also with `Readable` in scope.
#[test]
fn the_keys_of_a_store_do_not_borrow_its_handle() {
    let (db, _other) = filled();
    let keys: Keys = db.keys();
    drop(db);
    assert_eq!(all(keys), ["a", "b"]);
}

#[test]
fn clear_empties_one_keyspace_and_spares_snapshots() {
    let (db, other) = filled();
    let before = db.snapshot();
    db.put([0xff_u8; 40], "last").unwrap();
    db.clear().unwrap();
    check(&db, &[]);
    check(&other, &[("x", "9")]);
    check(&before, &[("a", "1"), ("b", "2")]);
}
