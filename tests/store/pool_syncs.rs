//! The stores of a pool do not wait for each other's syncs.

use esker::env::Background;
use esker::memory::Pool;
use esker::testing::SimEnv;
use esker::{Db, Durability, WriteBatch, WriteOptions};
use std::sync::{Arc, mpsc};

#[test]
fn a_store_is_synced_while_fifty_others_wait_for_their_devices() {
    let pool = Pool::new(64 << 20, 2).unwrap();
    let envs = [(); 51].map(|()| SimEnv::new().with_background(Background::Threads));
    let stores =
        envs.each_ref().map(|env| Db::builder().env(Arc::new(env.clone())).pool(&pool).open("/db").unwrap());
    let held = Vec::from_iter(envs[..50].iter().map(SimEnv::hold_syncs));
    let (mut batch, (done, told)) = (WriteBatch::new(), mpsc::channel());
    batch.put("k", "v");
    for (number, db) in stores.iter().enumerate() {
        let (commit, done) =
            (db.submit(&batch, WriteOptions::new(Durability::Synced)).unwrap(), done.clone());
        commit.on_done(move |result| done.send(result.map(|()| number)).unwrap());
    }
    assert_eq!(told.recv().unwrap().unwrap(), 50);
    drop(held);
    assert!(told.iter().take(50).all(|result| result.is_ok()));
}
