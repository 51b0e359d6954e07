//! A batch can be read, and sent to another store as bytes.

use esker::layers::random::Random;
use esker::operator::Counter;
use esker::scope::BatchOp;
use esker::{Db, Durability, Error, KeyspaceOptions, Writable, WriteBatch};
use esker_table::codec::checksum::crc32c;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

const FAR_MILLIS: u64 = 1 << 44;

/// What `sample` makes, without its checksum. Programs store such bytes, so they must stay readable.
const STORED: &[u8] = b"\x01\x02\x00\x07default\0\0\x01\x06counts\0\x0desker.counter\x01\x06\
    \x01\x00\x01a\x011\
    \x00\x00\x01b\
    \x03\x00\x01c\x093\0\0\0\0\0\x10\0\0\
    \x0f\x00\x01d\x01e\
    \x02\x01\x01f\x08\0\0\0\0\0\0\0\x06\
    \x0f\x01\x01g\x00";

/// Its keyspace `counts` comes after these others, so it has another id in each store.
fn store(others: &[&str]) -> Db {
    let db = Db::in_memory().unwrap();
    others.iter().for_each(|name| drop(db.create_keyspace(name, KeyspaceOptions::new()).unwrap()));
    db.create_keyspace("counts", KeyspaceOptions::new().merge_operator(Arc::new(Counter))).unwrap();
    db
}

fn sample(db: &Db) -> WriteBatch {
    let (mut batch, counts) = (WriteBatch::new(), db.keyspace("counts").unwrap());
    batch.put("a", "1").delete("b");
    batch.keyspace(db).put_expiring("c", "3", UNIX_EPOCH + Duration::from_millis(FAR_MILLIS)).unwrap();
    batch.keyspace(db).delete_range("d".."e").unwrap();
    batch.keyspace(&counts).merge("f", Counter::encode(6)).unwrap();
    batch.keyspace(&counts).delete_range("g"..).unwrap();
    batch
}

fn with_checksum(bytes: &[u8]) -> Vec<u8> {
    [bytes, &crc32c(bytes).to_le_bytes()].concat()
}

#[test]
fn another_store_takes_the_same_operations_by_the_names_of_their_keyspaces() {
    let (leader, follower, six) = (store(&[]), store(&["other"]), Counter::encode(6));
    assert_eq!(
        sample(&leader).to_bytes(&leader).unwrap().escape_ascii().to_string(),
        with_checksum(STORED).escape_ascii().to_string()
    );
    let batch = WriteBatch::from_bytes(&follower, &with_checksum(STORED)).unwrap();
    let (keyspaces, ops): (Vec<_>, Vec<_>) = batch.operations(&follower).unwrap().unzip();
    assert!(keyspaces.iter().map(|one| one.name()).eq([["default"; 4].as_slice(), &["counts"; 2]].concat()));
    let expected = [
        BatchOp::Put { key: b"a", value: b"1", expires_millis: None },
        BatchOp::Delete { key: b"b" },
        BatchOp::Put { key: b"c", value: b"3", expires_millis: Some(FAR_MILLIS) },
        BatchOp::DeleteRange { start: b"d", end: Some(b"e") },
        BatchOp::Merge { key: b"f", operand: six.as_ref() },
        BatchOp::DeleteRange { start: b"g", end: None },
    ];
    assert_eq!(ops, expected);
    let counts = follower.keyspace("counts").unwrap();
    counts.put("z", "").and_then(|()| follower.write(batch, Durability::Buffered)).unwrap();
    assert_eq!(Vec::from_iter(counts.keys().map(Result::unwrap)), ["f"]);
}

#[test]
fn a_store_refuses_what_it_would_refuse_from_its_own_program() {
    let (db, bytes) = (Db::in_memory().unwrap(), with_checksum(STORED));
    assert!(
        matches!(WriteBatch::from_bytes(&db, &bytes), Err(Error::NoSuchKeyspace { name }) if name == "counts")
    );
    db.create_keyspace("counts", KeyspaceOptions::new()).unwrap();
    assert!(matches!(WriteBatch::from_bytes(&db, &bytes), Err(Error::Invalid { option: "batch", .. })));
    let (numbers, texts, mut typed) = (Db::in_memory().unwrap(), Db::in_memory().unwrap(), WriteBatch::new());
    let rows = numbers.typed_keyspace::<u8, u64>("rows", KeyspaceOptions::new()).unwrap();
    texts.typed_keyspace::<u8, str>("rows", KeyspaceOptions::new()).unwrap();
    typed.keyspace(&rows).put(1, &2).unwrap();
    let typed = typed.to_bytes(&numbers).unwrap();
    assert!(WriteBatch::from_bytes(&numbers, &typed).is_ok());
    assert!(matches!(WriteBatch::from_bytes(&texts, &typed), Err(Error::Invalid { option: "batch", .. })));
    let own = store(&[]);
    let batch = sample(&own);
    assert!(matches!(batch.to_bytes(&db), Err(Error::Invalid { option: "batch", .. })));
    own.drop_keyspace("counts").unwrap();
    assert!(matches!(batch.to_bytes(&own), Err(Error::NoSuchKeyspace { .. })));
}

#[test]
fn damage_is_refused_and_no_bytes_harm_the_store() {
    let (db, bytes, mut random) = (store(&[]), with_checksum(STORED), Random::new(1));
    let is_refused = |bytes: &[u8]| matches!(WriteBatch::from_bytes(&db, bytes), Err(Error::Invalid { .. }));
    assert!((0..bytes.len()).all(|len| is_refused(&bytes[..len])));
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert!(is_refused(&flipped), "bit {bit}");
    }
    for _ in 0..5000 {
        let mut forged = STORED.to_vec();
        let most = [8, 256][random.index(2)];
        forged[random.index(STORED.len())] = random.index(most) as u8;
        if let Ok(batch) = WriteBatch::from_bytes(&db, &with_checksum(&forged)) {
            db.write(batch, Durability::Buffered).unwrap();
        }
    }
    db.flush().unwrap();
    assert!(db.verify().unwrap().is_intact());
}
