//! Releases up to 0.1.4 made segments of the log their value tables. Those stay readable.

use esker::changes::ChangeKind;
use esker::env::Env;
use esker::layers::random::Random;
use esker::testing::SimEnv;
use esker::tools::{Backups, InspectOptions, RepairOptions};
use esker::{Db, Error, Readable, Slice};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

/// `tests/golden/README.md` says what it holds.
const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/golden/adopted-v5");

/// Its files that have two names: as a segment, and as a table.
const ADOPTED: [(&str, &str); 2] = [("000005.wal", "000009.sst"), ("000008.wal", "000012.sst")];

/// A store whose packed commits are only in its log. The same README describes it.
const PACKED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/golden/packed-v5");

/// When its key `expiring` expires.
const EXPIRES_MILLIS: u64 = 4_000_000_000_000;

const SECRET: &[u8] = b"a short value that must leave the disk";

fn in_store(name: &str) -> std::path::PathBuf {
    Path::new("store").join(name)
}

fn copy_of(folder: &str) -> SimEnv {
    let env = SimEnv::new();
    env.create_dir_all("store".as_ref()).unwrap();
    for file in std::fs::read_dir(folder).unwrap().map(Result::unwrap) {
        env.write_file(Path::new("store").join(file.file_name()), &std::fs::read(file.path()).unwrap())
            .unwrap();
    }
    env
}

fn golden() -> SimEnv {
    let env = copy_of(GOLDEN);
    for (segment, table) in ADOPTED {
        env.remove_file(&in_store(table)).unwrap();
        env.hard_link(&in_store(segment), &in_store(table)).unwrap();
    }
    env
}

fn open(env: &SimEnv) -> Db {
    Db::builder().env(Arc::new(env.clone())).open("store").unwrap()
}

fn content() -> BTreeMap<Vec<u8>, Vec<u8>> {
    let long =
        (0..70u8).map(|key| (vec![key], [Random::new(key.into()).bytes(500), vec![key; 9000]].concat()));
    long.chain([(b"secret".to_vec(), SECRET.to_vec())]).collect()
}

fn assert_has(db: &Db, content: BTreeMap<Vec<u8>, Vec<u8>>) {
    let pairs = db.range(..).map(|pair| pair.map(|(key, value)| (key.to_vec(), value.to_vec())).unwrap());
    assert!(pairs.eq(content));
    assert!(db.verify().unwrap().is_intact());
}

/// The store without its old log.
fn flushed() -> SimEnv {
    let env = golden();
    let db = open(&env);
    db.pause_compaction().unwrap();
    db.flush().and_then(|()| db.keyspace("other")?.flush()).and_then(|()| db.close()).unwrap();
    assert!(env.read_file(in_store(ADOPTED[1].0)).is_err());
    env
}

fn repair(env: &SimEnv) -> esker::tools::RepairReport {
    esker::tools::repair("store", RepairOptions::new().env(Arc::new(env.clone()))).unwrap()
}

#[test]
fn a_reader_a_writer_and_their_copies_have_all_values() {
    let env = golden();
    let builder = || Db::builder().env(Arc::new(env.clone()));
    assert_has(&builder().read_only(true).open("store").unwrap(), content());
    let db = open(&env);
    db.checkpoint("checkpoint").and_then(|()| db.backup("backups")).unwrap();
    Backups::open_in(Arc::new(env.clone()), "backups").unwrap().restore(None, "restored").unwrap();
    assert_has(&db, content());
    for copy in ["checkpoint", "restored"] {
        assert_has(&builder().open(copy).unwrap(), content());
    }
}

#[test]
fn compaction_removes_a_short_value_from_an_adopted_segment() {
    let env = flushed();
    let tables_with_secret = || {
        let tables = env.files().into_iter().filter(|(path, _)| path.ends_with(".sst"));
        let read = tables.map(|(path, _)| env.read_file(path).unwrap());
        Vec::from_iter(read.filter(|bytes| memchr::memmem::find(bytes, SECRET).is_some()))
    };
    let (db, mut content) = (open(&env), content());
    assert!(tables_with_secret().iter().any(|bytes| bytes.starts_with(b"ESKERLOG")));
    db.delete("secret").and_then(|()| db.compact("secret"..="secret")).unwrap();
    assert!(tables_with_secret().is_empty());
    content.remove(&b"secret"[..]);
    assert_has(&db, content);
}

#[test]
fn recovery_does_not_cut_a_segment_that_is_also_a_table() {
    const HEADER_AND_LINK: u64 = 64 + 24;
    let env = golden();
    let tables = || ADOPTED.map(|(_, table)| env.read_file(in_store(table)).unwrap());
    let before = tables();
    // Without the records of the last segment, nothing proves that the one before was synced.
    env.truncate(&in_store("000011.wal"), HEADER_AND_LINK).unwrap();
    let db = open(&env);
    assert!(tables() == before);
    assert!(db.verify().unwrap().is_intact() && db.len().unwrap() > 60);
}

#[test]
fn a_repair_finds_the_values_without_the_index() {
    let env = flushed();
    let [cut, flipped] = ADOPTED.map(|(_, table)| in_store(table));
    env.truncate(&cut, env.file_len(&cut).unwrap() - 200).unwrap();
    env.flip(&flipped, env.file_len(&flipped).unwrap() - 300, 1).unwrap();
    assert_eq!(repair(&env).damaged_tables.len(), 2);
    assert_has(&open(&env), content());
}

#[test]
fn a_repair_finds_the_values_without_the_manifest() {
    let env = flushed();
    for (path, _) in
        env.files().iter().filter(|(path, _)| path.contains("MANIFEST") || path.ends_with(".mirror"))
    {
        env.remove_file(path.as_ref()).unwrap();
    }
    assert!(repair(&env).damaged_tables.is_empty());
    assert_has(&open(&env), content());
}

#[test]
fn inspection_shows_an_adopted_segment_as_a_table() {
    let inspect = |name: &str| {
        let (path, mut text) = (Path::new(GOLDEN).join(name), String::new());
        esker::tools::inspect(&path, InspectOptions::new(), &mut |said| text += &said.to_string()).unwrap();
        text
    };
    let (segment, table) = ADOPTED[0];
    assert!(inspect(table).contains("of the log; its index begins at"));
    assert!(inspect(segment).contains("batch of 1"));
}

#[test]
fn a_flipped_bit_in_an_adopted_segment_gives_no_wrong_value() {
    let (content, mut random, mut errors) = (content(), Random::new(1), [0; 2]);
    for round in 0..200 {
        let (env, which) = (flushed(), round % 2);
        let table = in_store(ADOPTED[which].1);
        let (offset, bit) = (random.below(env.file_len(&table).unwrap()), random.below(8));
        env.flip(&table, offset, 1 << bit).unwrap();
        let flip = format!("bit {bit} at {offset} of {}", table.display());
        let assert_names_table = |error: Error| {
            assert!(error.to_string().contains(ADOPTED[which].1), "{flip}: {error}");
        };
        let db = open(&env);
        let mut check = || {
            for (key, value) in &content {
                match db.get(key) {
                    Ok(found) => assert!(found.as_deref() == Some(&value[..]), "{flip}: key {key:?}"),
                    Err(error) => {
                        assert_names_table(error);
                        errors[which] += 1;
                    }
                }
            }
        };
        check();
        // A compaction copies the values, and must not give a damaged one a valid checksum.
        db.compact(..).unwrap_or_else(assert_names_table);
        check();
    }
    assert!(errors.iter().all(|&count| count > 0), "no read has met the damage: {errors:?}");
}

/// The commits in the log of `PACKED`.
fn packed_commits() -> [Vec<ChangeKind>; 3] {
    let slice = |bytes: &[u8]| Slice::from(bytes.to_vec());
    let put = |key: &[u8], value: &[u8]| ChangeKind::Put { key: slice(key), value: slice(value) };
    let mut state = 1u32;
    let noise = [(); 9000].map(|()| {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        state.to_be_bytes()[0]
    });
    let batch = vec![
        put(b"first", b"short"),
        put(b"a", &[1; 9000]),
        put(b"b", &vec![2; 20_000]),
        ChangeKind::Delete { key: slice(b"gone") },
        put(b"c", &[3; 8192]),
        put(b"last", b"short"),
    ];
    let (key, value) = (slice(b"expiring"), slice(&[4; 9000]));
    let expiring = ChangeKind::PutExpiring { key, value, expires_millis: EXPIRES_MILLIS };
    [batch, vec![expiring], vec![put(b"noise", &noise)]]
}

/// Checks `PACKED` before a flush, after it, and after another opening.
fn around_a_flush(check: impl Fn(&Db)) {
    let env = copy_of(PACKED);
    let db = open(&env);
    assert!(db.stats().memtable_bytes > 0);
    check(&db);
    db.flush().unwrap();
    check(&db);
    db.close().unwrap();
    check(&open(&env));
}

#[test]
fn packed_commits_keep_their_pairs_and_their_expiry() {
    let mut content = BTreeMap::from([(b"flushed".to_vec(), vec![0; 9000])]);
    for change in packed_commits().concat() {
        if let ChangeKind::Put { key, value } | ChangeKind::PutExpiring { key, value, .. } = change {
            content.insert(key.to_vec(), value.to_vec());
        }
    }
    around_a_flush(|db| {
        assert_has(db, content.clone());
        for key in content.keys() {
            let expiry = (key == b"expiring").then(|| UNIX_EPOCH + Duration::from_millis(EXPIRES_MILLIS));
            assert_eq!(db.get_expiring(key).unwrap().unwrap().1, expiry);
        }
    });
}

#[test]
fn the_change_feed_gives_packed_commits() {
    const SUBSCRIBED_AT: u64 = 132;
    around_a_flush(|db| {
        let mut feed = db.resume_changes("reader", SUBSCRIBED_AT).unwrap();
        for commit in packed_commits() {
            let changes = feed.try_next().unwrap().unwrap().changes;
            assert!(changes.into_iter().map(|change| change.kind).eq(commit));
        }
        assert!(feed.try_next().unwrap().is_none());
    });
}
