//! The sequence numbers of commits.

use esker::{Db, Durability, Error, WriteBatch};

#[test]
fn every_way_to_write_tells_its_own_number_beside_other_writers() {
    let (dir, elsewhere) = (tempfile::tempdir().unwrap(), Db::in_memory().unwrap());
    let db = Db::builder().memory_budget(1 << 20).open(dir.path()).unwrap();
    let batch = |pairs: u64| {
        let mut batch = WriteBatch::new();
        (0..pairs).for_each(|n| _ = batch.put(n.to_be_bytes(), [7; 100]));
        db.write(batch, Durability::Synced)
    };
    let ways: [&dyn Fn() -> esker::Result<()>; 5] = [
        &|| db.put("key", "value"),
        &|| batch(3),
        &|| batch(10_000),
        &|| db.transaction(|tx| tx.delete("key")),
        &|| db.ingest(|writer| writer.put("key", "ingested")).map(drop),
    ];
    for write in ways {
        let before = db.seqno();
        let numbered = db.numbered(|| {
            write()?;
            let own = db.seqno();
            std::thread::scope(|scope| scope.spawn(|| db.put("other", "thread")).join().unwrap())?;
            elsewhere.put("other", "store").map(|()| own)
        });
        let (own, seqno) = numbered.unwrap();
        assert!(own > before && seqno == Some(own), "{before}, {own}, {seqno:?}");
    }
    assert_eq!(db.numbered(|| db.transaction(|tx| tx.get("absent"))).unwrap(), (None, None));
    assert!(matches!(db.numbered(|| db.put([0; 70_000], "")), Err(Error::KeyTooLong { .. })));
}
