//! The stores of a pool on their disks: their syncs, their reserves and their descriptors.

use esker::env::{Background, Env};
use esker::memory::Pool;
use esker::testing::{Fault, SimEnv};
use esker::{Db, Durability, KeyspaceOptions, WriteBatch, WriteOptions};
use std::sync::{Arc, mpsc};

const KIB: u64 = 1 << 10;

/// So many stores of one pool, each with a durable key.
fn tenants(env: &SimEnv, count: usize) -> Vec<Db> {
    let pool = Pool::new(64 << 20, 2).unwrap();
    let open = |number: usize| {
        let db = Db::builder().env(Arc::new(env.clone())).pool(&pool).open(format!("/{number}")).unwrap();
        db.put("number", number.to_string()).and_then(|()| db.sync()).unwrap();
        db
    };
    (0..count).map(open).collect()
}

fn disk() -> SimEnv {
    let env = SimEnv::new().with_background(Background::Threads);
    env.set_capacity(Some(1 << 30));
    env
}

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

#[test]
fn each_store_gets_out_of_a_full_disk_by_the_shared_floor_even_without_its_pool() {
    let env = disk();
    let stores = tenants(&env, 40);
    assert!(env.used_space() < 320 * KIB + 40 * 160 * KIB, "{} KiB", env.used_space() / KIB);

    // Another program fills the disk. Each store still flushes what it has accepted.
    env.set_capacity(Some(env.used_space()));
    stores[20..].iter().for_each(|db| db.flush().unwrap());
    drop(stores);
    // The floor stays when the store that has made it goes.
    env.remove_dir_all("/0".as_ref()).unwrap();
    for number in 1..40 {
        let dir = std::path::PathBuf::from(format!("/{number}"));
        // Without this file, the opening begins a new MANIFEST and a new segment, as after a crash.
        env.remove_file(&dir.join("LOCK"))
            .and_then(|()| env.remove_file(&dir.join("ESKER-RESERVE")))
            .unwrap();
        env.set_capacity(Some(env.used_space()));
        let db = Db::builder().env(Arc::new(env.clone())).open(&dir).unwrap();
        assert_eq!(db.get("number").unwrap().as_deref(), Some(number.to_string().as_bytes()));
        drop(db);
        env.set_capacity(Some(1 << 30));
        Db::builder().env(Arc::new(env.clone())).open(&dir).unwrap();
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_later_pool_links_new_stores_to_the_floor_of_the_old_ones() {
    use std::os::unix::fs::MetadataExt;
    let dir = tempfile::tempdir().unwrap();
    for count in [2, 30] {
        let pool = Pool::new(64 << 20, 2).unwrap();
        for number in 0..count {
            Db::builder().pool(&pool).open(dir.path().join(number.to_string())).unwrap();
        }
    }
    Db::builder().reserve_space(false).open(dir.path().join("1")).unwrap();
    Db::destroy(dir.path().join("2")).unwrap();
    let floor = dir.path().join("0/ESKER-RESERVE.shared").metadata().unwrap();
    assert_eq!((floor.nlink(), floor.len()), (28, 320 * KIB));
}

#[test]
fn a_store_opens_its_manifest_for_each_edit_and_replaces_one_that_was_removed() {
    let env = disk();
    let (alone, stores) = (disk(), tenants(&env, 1));
    let _db = Db::builder().env(Arc::new(alone.clone())).open("/0").unwrap();
    stores[0].create_keyspace("first", KeyspaceOptions::new()).unwrap();
    assert_eq!(env.descriptors(), alone.descriptors() - 2);

    env.fail_from(env.calls(), Fault::NoDescriptors);
    assert!(stores[0].create_keyspace("second", KeyspaceOptions::new()).unwrap_err().is_shortage());
    assert_eq!(stores[0].stats().read_only, None);
    env.clear_faults();

    env.remove_file("/0/MANIFEST-000001".as_ref()).unwrap();
    stores[0].create_keyspace("second", KeyspaceOptions::new()).unwrap();
    drop(stores);
    let db = Db::builder().env(Arc::new(env)).open("/0").unwrap();
    assert!(db.keyspace("first").is_ok() && db.keyspace("second").is_ok());
}
