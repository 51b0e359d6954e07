//! Damage to the MANIFEST never brings back a time to live or a FIFO limit that was lifted, nor an entry
//! that has expired.

use crate::repair::{
    LIFE, STORE, edit_of, open_plainly, remove, repair, without_both_manifests, without_manifest,
};
use esker::layers::random::Random;
use esker::options::CompactionStrategy;
use esker::testing::{Fault, SimEnv};
use esker::tools::RepairOptions;
use esker::{Builder, Db, Keyspace, KeyspaceOptions};
use std::sync::Arc;

/// Pairs of options: the first removes the entries of [`write_rows`], and the second keeps them.
fn limits() -> [(KeyspaceOptions, KeyspaceOptions); 4] {
    let options = KeyspaceOptions::new;
    let fifo = |max_bytes| options().compaction(CompactionStrategy::Fifo { max_bytes });
    [
        (options().ttl(LIFE), options().no_ttl()),
        (options().ttl(LIFE), options().ttl(10 * LIFE)),
        (fifo(1 << 20), fifo(1 << 30)),
        (fifo(1 << 20), options().compaction(CompactionStrategy::default())),
    ]
}

const ROWS: u32 = 3000;

fn put_rows(db: &Keyspace) {
    let mut random = Random::new(1);
    (0..ROWS).for_each(|row| db.put(row.to_be_bytes(), random.bytes(1000)).unwrap());
}

fn write_rows(db: &Db) {
    put_rows(db);
    db.flush().unwrap();
}

/// The number of those rows that are left after twice their short life.
fn rows_left(env: &SimEnv, db: &Keyspace) -> u32 {
    env.advance(2 * LIFE);
    db.compact(..).unwrap();
    (0..ROWS).map(|row| u32::from(db.contains_key(row.to_be_bytes()).unwrap())).sum()
}

/// How a program gives the default keyspace its limit.
#[derive(Clone, Copy, Debug)]
enum Given {
    ByCall,
    ByName,
    AsDefault,
}

impl Given {
    const ALL: [Given; 3] = [Given::ByCall, Given::ByName, Given::AsDefault];

    fn builder(self, env: &SimEnv, limit: &KeyspaceOptions) -> Builder {
        let builder = Db::builder().env(Arc::new(env.clone()));
        match self {
            Given::ByCall => builder,
            Given::ByName => builder.keyspace_options("default", limit.clone()),
            Given::AsDefault => builder.keyspace_defaults(limit.clone()),
        }
    }

    fn create(self, env: &SimEnv, limit: &KeyspaceOptions) -> Db {
        let db = self.builder(env, limit).open(STORE).unwrap();
        if matches!(self, Given::ByCall) {
            db.set_options(limit.clone()).unwrap();
        }
        db
    }
}

/// What happens to the edit that lifts a limit.
#[derive(Clone, Copy, Debug)]
enum Damage {
    Flipped,
    /// The MANIFEST ends within it, as if the edit had never been finished.
    Cut,
    ManifestLost,
}

impl Damage {
    const ALL: [Damage; 3] = [Damage::Flipped, Damage::Cut, Damage::ManifestLost];

    fn apply(self, env: &SimEnv, (manifest, edit): (String, u64)) {
        match self {
            Damage::Flipped => env.flip(manifest, edit, 1).unwrap(),
            Damage::Cut => {
                let bytes = env.read_file(&manifest).unwrap();
                env.write_file(&manifest, &bytes[..edit as usize]).unwrap();
            }
            Damage::ManifestLost => remove(env, &manifest),
        }
    }
}

/// No table knows of the change: the rows are in the log, and the only table is older.
#[test]
fn a_lifted_limit_does_not_come_back_after_any_damage_to_its_edit() {
    for (narrow, wide) in limits() {
        for (given, damage) in Given::ALL.into_iter().flat_map(|given| Damage::ALL.map(|d| (given, d))) {
            let env = SimEnv::new();
            let db = given.create(&env, &narrow);
            db.put("oldest", "value").unwrap();
            db.flush().unwrap();
            put_rows(&db);
            let edit = edit_of(&env, || db.set_options(wide.clone()).unwrap());
            db.sync().unwrap();
            let env = env.kill();
            damage.apply(&env, edit);
            let (case, open) =
                (format!("{wide}, {given:?}, {damage:?}"), || given.builder(&env, &narrow).open(STORE));
            assert!(open().is_err(), "{case}");
            // A checkpoint or a backup would keep the old limit, and lose the sign of damage.
            assert!(given.builder(&env, &narrow).read_only(true).open(STORE).is_err(), "{case}");
            let report = repair(&env).unwrap();
            assert_eq!(rows_left(&env, &open().unwrap()), ROWS, "{case}: {report}");
            assert!(!report.has_losses, "{case}: {report}");
        }
    }
}

#[test]
fn a_limit_that_an_opening_has_lifted_does_not_come_back() {
    for (narrow, wide) in limits() {
        let env = SimEnv::new();
        let db = Given::ByName.create(&env, &narrow);
        db.put("oldest", "value").unwrap();
        db.flush().unwrap();
        db.close().unwrap();
        let db = Given::ByName.create(&env, &wide);
        put_rows(&db);
        db.sync().unwrap();
        let env = env.kill();
        let report = without_manifest(&env);
        assert_eq!(rows_left(&env, &open_plainly(&env)), ROWS, "{wide}: {report}");
    }
}

#[test]
fn a_limit_that_still_holds_survives_the_manifest_in_a_store_and_its_checkpoint() {
    for ((narrow, _), given) in limits().into_iter().flat_map(|pair| Given::ALL.map(|g| (pair.clone(), g))) {
        let env = SimEnv::new();
        let db = given.create(&env, &narrow);
        db.put("key", "value").unwrap();
        db.checkpoint("disk/checkpoint").unwrap();
        db.close().unwrap();
        without_manifest(&env);
        esker::tools::repair("disk/checkpoint", RepairOptions::new().env(Arc::new(env.clone()))).unwrap();
        for dir in [STORE, "disk/checkpoint"] {
            let db = Db::builder().env(Arc::new(env.clone())).open(dir).unwrap();
            let options = db.options();
            assert_eq!(
                (options.ttl, options.compaction),
                (narrow.ttl, narrow.compaction),
                "{dir}, {given:?}"
            );
        }
    }
}

#[test]
fn a_limit_that_was_narrowed_after_the_last_table_survives_the_manifest() {
    for (narrow, wide) in limits() {
        let env = SimEnv::new();
        let db = Given::ByCall.create(&env, &wide);
        write_rows(&db);
        db.set_options(narrow.clone()).unwrap();
        let env = env.kill();
        let report = without_manifest(&env);
        let db = open_plainly(&env);
        let options = db.options();
        assert_eq!((options.ttl, options.compaction), (narrow.ttl, narrow.compaction), "{report}");
    }
}

#[test]
fn an_entry_that_an_earlier_time_to_live_has_ended_stays_expired() {
    let env = SimEnv::new();
    let db = Given::ByCall.create(&env, &KeyspaceOptions::new().ttl(LIFE));
    db.put("token", "valid").and_then(|()| db.flush()).unwrap();
    env.advance(2 * LIFE);
    db.set_options(KeyspaceOptions::new().no_ttl()).and_then(|()| db.close()).unwrap();
    let report = without_manifest(&env);
    assert!(!report.has_losses && !open_plainly(&env).contains_key("token").unwrap(), "{report}");
}

#[test]
fn without_any_manifest_the_builders_time_to_live_counts_from_the_writes() {
    for (given, is_flushed) in
        [Given::ByName, Given::AsDefault].into_iter().flat_map(|g| [(g, true), (g, false)])
    {
        let (env, limit) = (SimEnv::new(), KeyspaceOptions::new().ttl(LIFE));
        let db = given.create(&env, &limit);
        db.put("expired", "").unwrap();
        env.advance(LIFE / 2);
        db.put("living", "").unwrap();
        if is_flushed {
            db.flush().unwrap();
        }
        db.close().unwrap();
        env.advance(LIFE * 3 / 4);
        let report = without_both_manifests(&env);
        let db = given.create(&env, &limit);
        let found = || ["expired", "living"].map(|key| db.contains_key(key).unwrap());
        assert_eq!(found(), [false, true], "{given:?}: {report}");
        env.advance(LIFE / 2);
        assert_eq!(found(), [false, false], "{given:?}: {report}");
    }
}

/// A call may have lifted the limit, and the defaults have never applied to this keyspace.
#[test]
fn without_any_manifest_a_limit_that_no_builder_names_removes_nothing() {
    for (narrow, wide) in limits() {
        let env = SimEnv::new();
        let db = Given::ByCall.create(&env, &narrow);
        db.put("oldest", "value").and_then(|()| db.flush()).unwrap();
        put_rows(&db);
        db.set_options(wide).and_then(|()| db.sync()).unwrap();
        let env = env.kill();
        let report = without_both_manifests(&env);
        assert!(report.to_string().contains("`default` once had the limit"), "{report}");
        assert_eq!(rows_left(&env, &Given::AsDefault.create(&env, &narrow)), ROWS, "{report}");
    }
}

/// Release 0.1.4 had no mirror, but the file BYPASSED.
#[test]
fn the_side_file_of_an_earlier_release_serves_a_repair_until_the_store_is_opened() {
    let env = SimEnv::new();
    let db = Given::ByCall.create(&env, &KeyspaceOptions::new().ttl(LIFE));
    db.create_keyspace("dropped", KeyspaceOptions::new()).unwrap().put("key", "value").unwrap();
    db.put("key", "value").and_then(|()| Keyspace::flush(&db)).unwrap();
    db.drop_keyspace("dropped").and_then(|_| db.close()).unwrap();
    // The time to live of keyspace 0 is 100 seconds.
    let text = "esker-bypassed 2\ndropped 1 2\nmanifest 1 0 100\nlimits 06026400,, 0\n";
    let sum = esker_table::codec::checksum::crc32c(text.as_bytes());
    let path = format!("{STORE}/BYPASSED");
    env.write_file(&path, format!("{text}crc {sum:08x}\n").as_bytes()).unwrap();
    let report = without_both_manifests(&env);
    assert_eq!(report.keyspaces, ["default"], "{report}");
    assert_eq!(open_plainly(&env).options().ttl, Some(std::time::Duration::from_secs(100)), "{report}");
    assert!(env.read_file(&path).is_err());
}

#[test]
fn a_lift_succeeds_on_a_full_disk_only_with_its_copy() {
    let (mut refused, mut lifted) = (0, 0);
    for call in 0..40 {
        let env = SimEnv::new();
        let db = Given::ByCall.create(&env, &KeyspaceOptions::new().ttl(LIFE));
        write_rows(&db);
        env.fail_from(env.calls() + call, Fault::NoSpace);
        let is_lifted = db.set_options(KeyspaceOptions::new().no_ttl()).is_ok();
        if is_lifted {
            let env = env.kill();
            let report = without_manifest(&env);
            assert_eq!(rows_left(&env, &open_plainly(&env)), ROWS, "call {call}: {report}");
            lifted += 1;
        } else {
            assert_eq!(db.options().ttl, Some(LIFE), "call {call}");
            refused += 1;
        }
    }
    assert!(refused > 0 && lifted > 0, "{refused} refused, {lifted} lifted");
}

#[test]
fn a_keyspace_whose_name_is_lost_does_not_get_the_limit_of_the_defaults() {
    let own_options = || limits().map(|(_, wide)| wide).into_iter().chain([KeyspaceOptions::new()]);
    for ((narrow, wide), own) in limits().iter().flat_map(|pair| own_options().map(move |own| (pair, own))) {
        let env = SimEnv::new();
        let builder = |env: &SimEnv| {
            let builder = Given::AsDefault.builder(env, narrow);
            builder.keyspace_options("default", wide.clone()).keyspace_options("kept", own.clone())
        };
        let db = builder(&env).open(STORE).unwrap();
        put_rows(&db.create_keyspace("kept", KeyspaceOptions::new()).unwrap());
        db.sync().unwrap();
        let env = env.kill();
        let report = without_both_manifests(&env);
        let recovered = builder(&env).open(STORE).unwrap().keyspace("recovered-1").unwrap();
        assert_eq!(rows_left(&env, &recovered), ROWS, "{narrow}, {own}: {report}");
    }
}

#[test]
fn a_limit_that_the_damaged_manifest_still_records_outranks_older_tables() {
    let env = SimEnv::new();
    let db = open_plainly(&env);
    write_rows(&db);
    db.set_options(KeyspaceOptions::new().ttl(LIFE)).unwrap();
    let (manifest, edit) =
        edit_of(&env, || drop(db.create_keyspace("other", KeyspaceOptions::new()).unwrap()));
    db.close().unwrap();
    env.flip(manifest, edit, 1).unwrap();
    let report = repair(&env).unwrap();
    assert!(!report.is_intact() && !report.to_string().contains("is lifted"), "{report}");
    assert_eq!(rows_left(&env, &open_plainly(&env)), 0, "{report}");
}

#[test]
fn the_table_with_the_newest_entry_does_not_bring_back_a_shorter_time_to_live() {
    let env = SimEnv::new();
    let db = open_plainly(&env);
    db.set_options(KeyspaceOptions::new().ttl(LIFE)).unwrap();
    write_rows(&db);
    db.compact(..).unwrap();
    db.put("newest", "value").unwrap();
    db.compact("newest"..).unwrap();
    db.set_options(KeyspaceOptions::new().ttl(10 * LIFE)).unwrap();
    // This rewrites the table of the rows, and leaves no newer entry in it.
    db.delete([0, 0, 0, 1, 0]).unwrap();
    db.compact(.."a").unwrap();
    db.close().unwrap();
    let report = without_both_manifests(&env);
    assert_eq!(rows_left(&env, &open_plainly(&env)), ROWS, "{report}");
}

#[test]
fn a_limit_of_the_builder_that_was_lifted_stays_lifted_beside_a_table_from_before_both() {
    for (narrow, wide) in limits() {
        for given in [Given::ByName, Given::AsDefault] {
            let env = SimEnv::new();
            let db = open_plainly(&env);
            db.put("oldest", "value").unwrap();
            db.flush().unwrap();
            db.close().unwrap();
            let open = || given.create(&env, &narrow);
            let db = open();
            db.set_options(wide.clone()).unwrap();
            write_rows(&db);
            db.close().unwrap();
            let report = without_both_manifests(&env);
            assert_eq!(rows_left(&env, &open()), ROWS, "{wide}, {given:?}: {report}");
        }
    }
}
