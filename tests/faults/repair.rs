//! Repair of stores with a long random history, after one file was lost or damaged.

use esker::layers::random::Random;
use esker::options::CompactionStrategy;
use esker::testing::SimEnv;
use esker::tools::{RepairOptions, RepairReport};
use esker::{Db, Durability, Error, KeyspaceOptions, Writable, WriteBatch, WriteOptions};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

pub(crate) const STORE: &str = "disk/store";

const KEYSPACES: [&str; 2] = ["default", "users"];

pub(crate) const LIFE: Duration = Duration::from_secs(3600);

type Content = BTreeMap<Vec<u8>, Vec<u8>>;

/// One value in twenty is so long that it goes to a value table.
fn random_value(random: &mut Random) -> Vec<u8> {
    let (byte, len) = (random.below(256) as u8, random.index(200));
    vec![byte; if len < 10 { 9000 } else { len }]
}

/// A store after a long random life, and what it should show.
struct Life {
    env: SimEnv,
    content: BTreeMap<&'static str, Content>,
    /// Every value that each key ever had.
    history: BTreeMap<&'static str, BTreeMap<Vec<u8>, BTreeSet<Vec<u8>>>>,
}

fn open(env: &SimEnv) -> Db {
    let small = CompactionStrategy::Leveled { l0_trigger: 3, ratio: 4, table_bytes: 8 << 10 };
    Db::builder()
        .env(Arc::new(env.clone()))
        .memory_budget(1 << 20)
        .segment_bytes(1 << 14)
        .keyspace_defaults(KeyspaceOptions::new().compaction(small))
        .open(STORE)
        .unwrap()
}

impl Life {
    fn new(seed: u64) -> Life {
        let env = SimEnv::new();
        let mut life = Life {
            env,
            content: KEYSPACES.iter().map(|name| (*name, Content::new())).collect(),
            history: KEYSPACES.iter().map(|name| (*name, BTreeMap::new())).collect(),
        };
        let mut random = Random::new(seed);
        for part in 0..3 {
            let db = open(&life.env);
            if part == 0 {
                db.create_keyspace(KEYSPACES[1], KeyspaceOptions::new()).unwrap();
            }
            for _ in 0..600 {
                life.step(&db, &mut random);
            }
            db.close().unwrap();
        }
        life
    }

    fn step(&mut self, db: &Db, random: &mut Random) {
        let name = KEYSPACES[random.below(2) as usize];
        let keyspace = db.keyspace(name).unwrap();
        let key = |random: &mut Random| format!("key{:04}", random.below(1500)).into_bytes();
        match random.below(100) {
            0..80 => {
                let mut batch = WriteBatch::new();
                for _ in 0..1 + random.below(4) {
                    let (key, value) = (key(random), random_value(random));
                    batch.keyspace(&keyspace).put(&key, &value).unwrap();
                    self.history.get_mut(name).unwrap().entry(key.clone()).or_default().insert(value.clone());
                    self.content.get_mut(name).unwrap().insert(key, value);
                }
                db.write_with(&batch, WriteOptions::new(Durability::Synced)).unwrap();
            }
            80..90 => {
                let key = key(random);
                keyspace.delete(&key).unwrap();
                self.content.get_mut(name).unwrap().remove(&key);
            }
            90..92 => {
                let start = key(random);
                let end = [&start[..], b"~"].concat();
                keyspace.delete_range(&start[..]..&end[..]).unwrap();
                self.content.get_mut(name).unwrap().retain(|k, _| k < &start || k >= &end);
            }
            92..95 => keyspace.flush().unwrap(),
            95..97 => {
                let first = random.below(1500);
                let value = random_value(random);
                let keys: Vec<Vec<u8>> =
                    (first..first + random.below(80)).map(|i| format!("key{i:04}").into_bytes()).collect();
                keyspace.ingest(|writer| keys.iter().try_for_each(|key| writer.put(key, &value))).unwrap();
                for key in keys {
                    self.history.get_mut(name).unwrap().entry(key.clone()).or_default().insert(value.clone());
                    self.content.get_mut(name).unwrap().insert(key, value.clone());
                }
            }
            97 => keyspace.compact(..).unwrap(),
            _ => while db.step_background().unwrap() {},
        }
    }

    /// A copy of the disk that shares nothing with this one.
    fn copy(&self) -> SimEnv {
        let env = SimEnv::new();
        esker::env::Env::create_dir_all(&env, Path::new(STORE)).unwrap();
        for (path, _) in self.env.files() {
            env.write_file(&path, &self.env.read_file(&path).unwrap()).unwrap();
        }
        env
    }

    /// Checks that nothing is shown that was never written, and that the store is sound. Returns how many
    /// pairs differ from what the undamaged store showed.
    fn check(&self, env: &SimEnv, what: &str) -> usize {
        let db = open(env);
        let problems = db.verify().unwrap().problems;
        assert!(problems.is_empty(), "{what}: {problems:?}");
        let mut different = 0;
        for name in KEYSPACES {
            let Ok(keyspace) = db.keyspace(name) else {
                different += self.content[name].len();
                continue;
            };
            let mut found = Content::new();
            for pair in keyspace.range(..) {
                let (key, value) = pair.unwrap_or_else(|e| panic!("{what}: {e}"));
                let (key, value) = (key.to_vec(), value.to_vec());
                let known = self.history[name].get(&key).is_some_and(|values| values.contains(&value));
                assert!(known, "{what}: {name} shows {} as it never was", key.escape_ascii());
                let got = keyspace.get(&key).unwrap();
                assert_eq!(got.as_deref(), Some(&value[..]), "{what}: a lookup differs from the scan");
                found.insert(key, value);
            }
            let expected = &self.content[name];
            different += expected.iter().filter(|(key, value)| found.get(*key) != Some(value)).count();
            different += found.keys().filter(|key| !expected.contains_key(*key)).count();
        }
        db.put("after", "repair").unwrap();
        assert_eq!(db.get("after").unwrap().as_deref(), Some(&b"repair"[..]));
        db.close().unwrap();
        different
    }
}

pub(crate) fn repair(env: &SimEnv) -> Result<RepairReport, Error> {
    esker::tools::repair(STORE, RepairOptions::new().env(Arc::new(env.clone())))
}

fn files(env: &SimEnv, wanted: impl Fn(&str) -> bool) -> Vec<(String, u64)> {
    env.files().into_iter().filter(|(path, _)| wanted(path)).collect()
}

pub(crate) fn remove(env: &SimEnv, path: &str) {
    esker::env::Env::remove_file(env, Path::new(path)).unwrap();
}

#[test]
fn a_store_without_its_manifest_is_found_again_whole() {
    for seed in 1..6 {
        let life = Life::new(seed);
        let env = life.copy();
        remove_both_manifests(&env);
        assert!(matches!(
            Db::builder().env(Arc::new(env.clone())).open(STORE),
            Err(Error::MissingFile { .. })
        ));
        let report = repair(&env).unwrap();
        let tables = files(&env, |path| path.ends_with(".sst") && !path.contains("/lost/"));
        assert!(!tables.is_empty(), "seed {seed}: {report}");
        assert_eq!(report.keyspaces, KEYSPACES, "seed {seed}: {report}");
        assert_eq!(life.check(&env, &format!("seed {seed}: {report}")), 0, "seed {seed}: {report}");
        assert!(repair(&env).unwrap().is_intact());
    }
}

#[test]
fn whatever_one_file_suffers_the_rest_is_kept() {
    let (mut tried, mut lossless, mut reported) = (0, 0, 0);
    for seed in 11..14 {
        let life = Life::new(seed);
        let mut random = Random::new(seed);
        assert_eq!(life.check(&life.copy(), "undamaged"), 0);
        for round in 0..40 {
            let env = life.copy();
            let victims = files(&env, |path| !path.ends_with("LOCK"));
            let (path, len) = &victims[random.below(victims.len() as u64) as usize];
            let what = match random.below(6) {
                0 => {
                    remove(&env, path);
                    format!("seed {seed}.{round}: {path} removed")
                }
                1 if *len > 0 => {
                    let cut = random.below(*len);
                    let whole = env.read_file(path).unwrap();
                    env.write_file(path, &whole[..cut as usize]).unwrap();
                    format!("seed {seed}.{round}: {path} cut at {cut} of {len}")
                }
                _ if *len > 0 => {
                    let at = random.below(*len);
                    env.flip(path, at, 1 << random.below(8)).unwrap();
                    format!("seed {seed}.{round}: {path} flipped at {at} of {len}")
                }
                _ => continue,
            };
            let report = repair(&env).unwrap_or_else(|e| panic!("{what}: {e}"));
            let what = format!("{what}\n{report}\n");
            let different = life.check(&env, &what);
            // The store was closed, so a missing end of the log cannot pass for unsynced writes.
            assert!(
                different == 0 || report.has_losses,
                "{what}: {different} pairs differ, and nobody says so"
            );
            if path.contains("MANIFEST") || path.ends_with("CURRENT") {
                assert_eq!(different, 0, "{what}: the tables and the log were intact");
                assert!(!report.has_losses, "{what}");
            }
            tried += 1;
            lossless += usize::from(different == 0);
            reported += usize::from(!report.is_intact());
        }
    }
    println!("{tried} damages, {reported} reported, {lossless} without any loss");
    assert!(lossless > 0 && lossless < tried);
}

#[test]
fn a_store_in_use_is_refused() {
    let env = SimEnv::new();
    let db = open(&env);
    db.put("k", "v").unwrap();
    assert!(matches!(repair(&env), Err(Error::Locked { .. })));
    db.close().unwrap();
    assert!(repair(&env).unwrap().is_intact());
}

/// Removes CURRENT and the MANIFEST, but not its mirror, and repairs the store.
pub(crate) fn without_manifest(env: &SimEnv) -> RepairReport {
    for (path, _) in files(env, |path| path.contains("MANIFEST") || path.ends_with("CURRENT")) {
        remove(env, &path);
    }
    repair(env).unwrap()
}

fn remove_both_manifests(env: &SimEnv) {
    let is_meant = |path: &str| ["MANIFEST", ".mirror", "CURRENT"].iter().any(|part| path.contains(part));
    for (path, _) in files(env, is_meant) {
        remove(env, &path);
    }
}

pub(crate) fn without_both_manifests(env: &SimEnv) -> RepairReport {
    remove_both_manifests(env);
    let report = repair(env).unwrap();
    assert!(report.has_losses, "{report}");
    report
}

/// The path of the mirror of a MANIFEST.
pub(crate) fn mirror_of(manifest: &str) -> String {
    format!("{}.mirror", manifest.replace("MANIFEST-", ""))
}

/// Ingested entries hide those that were in memory before, but not later ones. This must hold even if only
/// the tables are left.
#[test]
fn ingested_tables_keep_their_place_without_a_manifest() {
    let env = SimEnv::new();
    let never = KeyspaceOptions::new().compaction(CompactionStrategy::Leveled {
        l0_trigger: 1000,
        ratio: 4,
        table_bytes: 4 << 10,
    });
    let db = Db::builder().env(Arc::new(env.clone())).keyspace_defaults(never).open(STORE).unwrap();
    let key = |i: u32| format!("key{i:04}");
    let ingest = |range: std::ops::Range<u32>, value: &str| {
        db.ingest(|writer| range.into_iter().try_for_each(|i| writer.put(key(i), value.repeat(40)))).unwrap();
    };
    db.put("flushed", "1").unwrap();
    db.flush().unwrap();
    (0..300).for_each(|i| db.put(key(i), "in memory").unwrap());
    // Each ingest adds several tables. The second one overwrites a part of the first.
    ingest(0..250, "first");
    ingest(100..280, "second");
    // These writes overwrite the last key of the second ingest and a key of the first.
    db.put(key(279), "after").unwrap();
    db.put(key(90), "after").unwrap();
    db.flush().unwrap();
    ingest(50..60, "third");
    let show = |db: &Db| -> Content {
        db.range(..).map(|pair| pair.map(|(k, v)| (k.to_vec(), v.to_vec())).unwrap()).collect()
    };
    let shown = show(&db);
    assert!(db.view().unwrap().tables().len() > 6);
    db.close().unwrap();
    let report = without_both_manifests(&env);
    let db = Db::builder().env(Arc::new(env.clone())).open(STORE).unwrap();
    let found = show(&db);
    for (key, value) in &shown {
        let text = |value: Option<&Vec<u8>>| value.map(|v| v[..v.len().min(12)].escape_ascii().to_string());
        assert_eq!(text(found.get(key)), text(Some(value)), "{}: {report}", key.escape_ascii());
    }
    assert!(found == shown, "{report}");
    assert_eq!(report.tables_rewritten, 0, "{report}");
}

#[test]
fn a_repair_without_a_manifest_names_the_keyspaces_whose_expired_entries_are_back() {
    let env = SimEnv::new();
    let open = || Db::builder().env(Arc::new(env.clone())).open(STORE).unwrap();
    let (db, expiring) = (open(), KeyspaceOptions::new().ttl(LIFE));
    db.set_options(expiring.clone()).unwrap();
    let logged = db.create_keyspace("logged", expiring.clone()).unwrap();
    let flushed = db.create_keyspace("flushed", expiring).unwrap();
    let lasting = db.create_keyspace("lasting", KeyspaceOptions::new()).unwrap();
    for keyspace in [&flushed, &lasting] {
        keyspace.put("key", "value").unwrap();
        keyspace.flush().unwrap();
    }
    db.put("key", "value").unwrap();
    logged.put("key", "value").unwrap();
    env.advance(2 * LIFE);
    assert_eq!(flushed.get("key").unwrap(), None);
    db.close().unwrap();

    let report = without_both_manifests(&env);
    let is_named = |name: &str| {
        report.notes.iter().any(|note| note.contains(&format!("`{name}`")) && note.contains("may be back"))
    };
    for name in ["default", "recovered-1", "flushed"] {
        assert!(is_named(name), "{name}: {report}");
    }
    assert!(!is_named("lasting"), "{report}");
    assert!(report.to_string().contains("may be lost, such as a new name"), "{report}");
}

pub(crate) fn open_plainly(env: &SimEnv) -> Db {
    Db::builder().env(Arc::new(env.clone())).open(STORE).unwrap()
}

/// Runs `change`. Returns the MANIFEST, and an offset within the edit of that change.
pub(crate) fn edit_of(env: &SimEnv, change: impl FnOnce()) -> (String, u64) {
    let (path, before) = files(env, |path| path.contains("MANIFEST")).pop().unwrap();
    change();
    let after = env.read_file(&path).unwrap().len() as u64;
    (path, before.midpoint(after))
}

#[test]
fn a_merge_operator_that_was_added_in_a_damaged_edit_stays() {
    let env = SimEnv::new();
    let db = open_plainly(&env);
    let appending = KeyspaceOptions::new().merge_operator(Arc::new(esker::operator::Append));
    let (manifest, edit) = edit_of(&env, || db.set_options(appending).unwrap());
    for _ in 0..2 {
        db.merge("list", "item").unwrap();
        db.flush().unwrap();
    }
    let list = db.get("list").unwrap().unwrap().to_vec();
    db.close().unwrap();
    env.flip(mirror_of(&manifest), edit, 1).unwrap();
    env.flip(manifest, edit, 1).unwrap();
    let report = repair(&env).unwrap();
    assert_eq!(open_plainly(&env).get("list").unwrap().unwrap().to_vec(), list, "{report}");
}

#[test]
fn a_repair_has_losses_exactly_if_the_damage_of_a_table_has_taken_entries() {
    for is_in_footer in [true, false] {
        let env = SimEnv::new();
        let db = open_plainly(&env);
        let mut random = Random::new(1);
        db.ingest(|to| (0..500u32).try_for_each(|row| to.put(row.to_be_bytes(), random.bytes(100)))).unwrap();
        db.close().unwrap();
        let (table, len) = files(&env, |path| path.ends_with(".sst")).pop().unwrap();
        env.flip(table, if is_in_footer { len - 20 } else { 100 }, 1).unwrap();
        let report = repair(&env).unwrap();
        let is_whole = open_plainly(&env).range(..).count() == 500;
        assert_eq!((is_whole, report.has_losses), (is_in_footer, !is_in_footer), "{report}");
    }
}

#[test]
fn a_repair_that_spills_keeps_what_one_in_memory_keeps() {
    let life = Life::new(21);
    let repaired = |memory_budget| {
        let env = life.copy();
        for (table, len) in files(&env, |path| path.ends_with(".sst")) {
            env.flip(table, len / 3, 1).unwrap();
        }
        let mut options = RepairOptions::new().env(Arc::new(env.clone()));
        options.memory_budget = memory_budget;
        env.start_trace();
        esker::tools::repair(STORE, options).unwrap();
        let has_spilled =
            env.trace().iter().any(|call| call.path.extension().is_some_and(|kind| kind == "spill"));
        assert_eq!(files(&env, |path| path.ends_with(".spill")), []);
        (life.check(&env, "all tables are damaged"), has_spilled)
    };
    let (different, has_spilled) = repaired(256 << 20);
    assert!(!has_spilled);
    assert_eq!(repaired(16 << 10), (different, true));
}

#[test]
fn a_repair_takes_no_shortage_for_damage() {
    let env = SimEnv::new();
    let db = open_plainly(&env);
    db.ingest(|to| (0..500u32).try_for_each(|row| to.put(row.to_be_bytes(), "value"))).unwrap();
    db.close().unwrap();
    let calls = env.calls();
    repair(&env).unwrap();
    for call in 0..env.calls() - calls {
        let env = env.kill();
        env.fail_at(env.calls() + call, esker::testing::Fault::NoDescriptors);
        match repair(&env) {
            Ok(report) => assert!(report.is_intact(), "call {call}: {report}"),
            Err(error) => assert!(error.is_shortage(), "call {call}: {error}"),
        }
    }
}
