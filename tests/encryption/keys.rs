//! Wrong keys, lost keys, and changes of keys.

use super::*;
use esker::Error;
use esker::encryption::{KeyWrapper, MasterKey};
use esker::env::Env;
use esker::testing::{CrashMode, Fault};
use esker::tools::{Backups, ContinuousOptions, RepairOptions, Until};
use std::io;

/// Neither an opening nor a repair gets past the keys, or changes a file.
fn assert_refused(env: &SimEnv, key: Option<[u8; 32]>, words: &str) {
    let before = contents(env);
    let builder = || key.into_iter().fold(builder(env), Builder::encryption_key);
    let options =
        key.into_iter().fold(RepairOptions::new().env(Arc::new(env.clone())), RepairOptions::encryption_key);
    for error in [
        builder().open(DIR).err(),
        builder().open_reader(DIR).err(),
        esker::tools::repair(DIR, options).err(),
    ] {
        assert!(
            matches!(&error, Some(error @ Error::WrongKey { .. }) if error.to_string().contains(words)),
            "{error:?}"
        );
    }
    assert!(contents(env) == before);
}

fn remove(env: &SimEnv, part: &str) {
    env.files()
        .iter()
        .filter(|(path, _)| path.contains(part))
        .for_each(|(path, _)| env.remove_file(path.as_ref()).unwrap());
}

#[test]
fn a_wrong_or_missing_key_changes_nothing() {
    let env = filled(Some(KEY)).kill();
    assert_refused(&env, None, "no key was given");
    assert_refused(&env, Some(OTHER_KEY), "does not open this store");
    assert_refused(&filled(None), Some(KEY), "esker encrypt");

    let of_another_store = filled(Some(KEY)).read_file("store/KEYS").unwrap();
    env.write_file("store/KEYS", &of_another_store).unwrap();
    assert_refused(&env, Some(KEY), "of another store");

    remove(&env, "KEYS");
    assert_refused(&env, None, "no key was given");
    assert_refused(&env, Some(KEY), "restore that file");
    let before = contents(&env);
    assert!(matches!(
        builder(&env).encryption_key(KEY).encrypt_existing(true).open(DIR),
        Err(Error::WrongKey { .. })
    ));
    assert!(contents(&env) == before);

    for part in ["MANIFEST", ".wal"] {
        remove(&env, part);
        let repaired = esker::tools::repair(DIR, RepairOptions::new().env(Arc::new(env.clone())));
        assert!(matches!(repaired, Err(Error::WrongKey { .. })), "without {part}: {repaired:?}");
    }
}

#[test]
fn one_intact_file_of_keys_is_enough() {
    let env = filled(Some(KEY));
    for name in ["store/KEYS", "store/KEYS.copy"] {
        env.write_file(name, b"damaged").unwrap();
        assert!(!builder(&env).encryption_key(KEY).open_reader(DIR).unwrap().verify().unwrap().is_intact());
        check(&builder(&env).encryption_key(KEY).open(DIR).unwrap());
        env.remove_file(name.as_ref()).unwrap();
        assert!(!builder(&env).encryption_key(KEY).open_reader(DIR).unwrap().verify().unwrap().is_intact());
        check(&builder(&env).encryption_key(KEY).open(DIR).unwrap());
    }
    ["store/KEYS", "store/KEYS.copy"].iter().for_each(|name| env.write_file(name, b"damaged").unwrap());
    assert_refused(&env, Some(KEY), "restore it from a backup");
}

/// Stops `work` at each of its calls, and passes what each kind of crash leaves to `after`, with whether it
/// had returned.
fn crash_everywhere(
    start: &SimEnv,
    work: impl Fn(&SimEnv) -> esker::Result<()>,
    after: impl Fn(&SimEnv, bool),
) {
    for call in 0.. {
        let env = start.kill();
        env.fail_from(env.calls() + call, Fault::Stop);
        let is_done = work(&env).is_ok();
        after(&env.kill(), is_done);
        [CrashMode::LoseAll, CrashMode::Subset(call)]
            .into_iter()
            .for_each(|mode| after(&env.power_loss(mode), is_done));
        if is_done {
            return;
        }
    }
}

#[test]
fn after_a_crash_in_a_change_exactly_one_key_opens_the_store() {
    let change = |env: &SimEnv| {
        let db = builder(env).encryption_key(KEY).open(DIR)?;
        db.change_key(OTHER_KEY).and_then(|()| db.retire_keys()).map(drop)
    };
    crash_everywhere(&filled(Some(KEY)), change, |env, is_done| {
        let db = match builder(env).encryption_key(KEY).open(DIR) {
            Err(Error::WrongKey { .. }) => builder(env).encryption_key(OTHER_KEY).open(DIR).unwrap(),
            opened => {
                assert!(!is_done && builder(env).encryption_key(OTHER_KEY).open_reader(DIR).is_err());
                opened.unwrap()
            }
        };
        check(&db);
    });
}

#[test]
fn encrypting_an_existing_store_goes_on_after_a_crash() {
    let encrypt = |env: &SimEnv| {
        let db = builder(env).encryption_key(KEY).encrypt_existing(true).open(DIR)?;
        db.retire_keys().map(|stats| assert!(stats.is_done() || env.faults_fired() > 0, "{stats:?}"))
    };
    let plain = filled(None);
    assert!(revealing(&plain).len() >= 4);
    crash_everywhere(&plain, encrypt, |env, _| {
        encrypt(env).unwrap();
        assert_eq!(revealing(env), [""; 0]);
        check(&builder(env).encryption_key(KEY).open(DIR).unwrap());
    });
}

#[test]
fn an_interrupted_creation_binds_to_no_key() {
    let create = |env: &SimEnv| builder(env).encryption_key(KEY).open(DIR).map(drop);
    crash_everywhere(&SimEnv::new(), create, |env, _| {
        let exists = env.file_len("store/CURRENT".as_ref()).is_ok();
        assert_eq!(builder(&env.kill()).open(DIR).map(drop).is_err(), exists);
        create(env).unwrap();
    });
}

#[test]
fn a_change_rewrites_no_table_and_retiring_rewrites_all() {
    let env = filled(Some(KEY));
    let tables = || Vec::from_iter(contents(&env).into_iter().filter(|(path, _)| path.ends_with(".sst")));
    let (before, old_keys) = (tables(), env.read_file("store/KEYS").unwrap());
    let db = builder(&env).encryption_key(KEY).open(DIR).unwrap();
    db.change_key(OTHER_KEY).unwrap();
    let stats = db.stats().encryption.unwrap();
    assert!(tables() == before && (stats.old_keys, stats.current_bytes) == (1, 0) && stats.old_bytes > 0);

    let stats = db.retire_keys().unwrap();
    assert!(stats.is_done() && stats.old_bytes == 0 && tables().iter().all(|table| !before.contains(table)));
    check(&db);
    db.close().unwrap();
    env.write_file("store/KEYS", &old_keys).unwrap();
    assert_refused(&env, Some(KEY), "too old");
}

#[test]
fn a_key_stays_while_a_subscription_a_cursor_or_an_ingest_needs_it() {
    let env = filled(Some(KEY));
    let db = builder(&env).encryption_key(KEY).open(DIR).unwrap();
    let change_and_retire = || db.change_key(KEY).and_then(|()| db.retire_keys()).unwrap().old_keys;

    let mut range = db.range(..);
    range.next().unwrap().unwrap();
    assert_eq!(change_and_retire(), 1);
    assert_eq!(range.map(Result::unwrap).count(), PAIRS - 1);
    assert!(db.retire_keys().unwrap().is_done());

    db.keep_changes("index").unwrap();
    db.put(pair(1).0, pair(1).1).unwrap();
    assert_eq!(change_and_retire(), 1);
    db.release_changes("index").unwrap();
    assert!(db.retire_keys().unwrap().is_done());

    let ingested = db.ingest(|writer| {
        writer.put(pair(2).0, pair(2).1)?;
        assert_eq!(change_and_retire(), 1);
        Ok(())
    });
    ingested.and_then(|_| db.close()).unwrap();
    check(&builder(&env).encryption_key(KEY).open(DIR).unwrap());
}

#[test]
fn a_key_stays_while_a_file_that_a_repair_has_set_aside_has_it() {
    for part in [".sst", ".wal", "MANIFEST"] {
        let env = filled(Some(KEY));
        let longest = contents(&env).into_iter().filter(|(path, _)| path.contains(part));
        let (path, mut bytes) = longest.max_by_key(|(_, bytes)| bytes.len()).unwrap();
        bytes[200] ^= 1;
        env.write_file(&path, &bytes).unwrap();
        let options = RepairOptions::new().env(Arc::new(env.clone())).encryption_key(KEY);
        assert!(!esker::tools::repair(DIR, options).unwrap().set_aside.is_empty(), "{part}");

        let db = builder(&env).encryption_key(KEY).open(DIR).unwrap();
        let stats = db.change_key(OTHER_KEY).and_then(|()| db.retire_keys()).unwrap();
        assert_eq!((stats.old_keys, stats.old_bytes), (1, 0), "{part}");
        remove(&env, "store/lost/");
        env.write_file("store/lost/notes.txt", b"of the user").unwrap();
        assert!(db.retire_keys().unwrap().is_done(), "{part}");
    }
}

#[test]
fn a_reader_follows_a_change_if_it_has_the_new_key() {
    let env = filled(Some(KEY));
    let db = builder(&env).encryption_key(KEY).open(DIR).unwrap();
    let reader = |key: MasterKey| builder(&env).encryption_key(key).open_reader(DIR).unwrap();
    let (with_old, with_both) = (reader(KEY.into()), reader(MasterKey::from(KEY).or(OTHER_KEY.into())));
    db.change_key(OTHER_KEY).and_then(|()| db.retire_keys()).and_then(|_| db.put("new", "")).unwrap();

    assert!(matches!(with_old.catch_up(), Err(Error::WrongKey { .. })));
    check(&with_old);
    assert!(with_both.catch_up().unwrap() && with_both.contains_key("new").unwrap());
}

#[test]
fn backups_need_no_key_and_keep_the_one_of_their_time() {
    let env = filled(Some(KEY));
    let db = builder(&env).encryption_key(KEY).open(DIR).unwrap();
    let first = db.backup("backups").unwrap();
    db.change_key(OTHER_KEY).unwrap();
    let second = db.backup("backups").unwrap();
    assert!(second.generation.is_encrypted && second.copied_bytes < first.copied_bytes / 2);

    let backups = Backups::open_in(Arc::new(env.clone()), "backups").unwrap();
    assert!(backups.verify(None).unwrap().is_intact());
    backups.restore(Some(1), "first").unwrap();
    assert_eq!(backups.keep_newest(1).unwrap(), [1]);
    backups.restore(None, "second").unwrap();
    check(&builder(&env).encryption_key(KEY).open("first").unwrap());
    check(&builder(&env).encryption_key(OTHER_KEY).open("second").unwrap());
    assert_eq!(revealing(&env), [""; 0]);
}

#[test]
fn a_continuous_backup_stays_encrypted_and_follows_a_change() {
    let (env, patience) = (SimEnv::new(), std::time::Duration::MAX);
    let db = builder(&env).encryption_key(KEY).open(DIR).unwrap();
    let backup = db.back_up_continuously("backups", ContinuousOptions::new()).unwrap();
    backup
        .wait(patience)
        .and_then(|()| db.change_key(OTHER_KEY))
        .and_then(|()| backup.wait(patience))
        .unwrap();
    fill(&db);
    backup.finish(patience).unwrap();

    let backups = Backups::open_in(Arc::new(env.clone()), "backups").unwrap();
    assert_eq!(backups.verify(None).unwrap().intact, [1, 2]);
    assert!(matches!(backups.restore(None, "restored"), Err(Error::WrongKey { .. })));
    let restore =
        |key| backups.restore_until(None, Until::End, builder(&env).encryption_key(key), "restored");
    assert!(matches!(restore(KEY), Err(Error::WrongKey { .. })));
    assert_eq!(restore(OTHER_KEY).unwrap().seqno, PAIRS as u64);
    check(&builder(&env).encryption_key(OTHER_KEY).open("restored").unwrap());
    assert_eq!(revealing(&env), [""; 0]);
}

#[test]
fn the_unsent_writes_before_a_change_keep_their_moments_under_the_old_key() {
    let (env, patience) = (SimEnv::new(), std::time::Duration::MAX);
    let db = builder(&env).encryption_key(KEY).open(DIR).unwrap();
    let backup = db.back_up_continuously("backups", ContinuousOptions::new()).unwrap();
    backup.wait(patience).unwrap();
    fill(&db);
    let filled = Until::Seqno(db.seqno());
    db.clear().and_then(|()| db.change_key(OTHER_KEY)).and_then(|()| backup.finish(patience)).unwrap();

    let backups = Backups::open_in(Arc::new(env.clone()), "backups").unwrap();
    let restored = backups.restore_until(None, filled, builder(&env).encryption_key(KEY), "restored");
    assert_eq!(restored.unwrap().warnings, []);
    check(&builder(&env).encryption_key(KEY).open("restored").unwrap());
    assert_eq!(revealing(&env), [""; 0]);
}

#[test]
fn only_a_change_gives_a_store_another_of_several_keys() {
    let env = filled(Some(KEY));
    builder(&env).encryption_key(KEY).open(DIR).unwrap().change_key(OTHER_KEY).unwrap();
    let both = MasterKey::from(KEY).or(OTHER_KEY.into());
    assert!(builder(&env).encryption_key(both).open(DIR).unwrap().retire_keys().unwrap().is_done());
    assert_refused(&env, Some(KEY), "does not open this store");
    check(&builder(&env).encryption_key(OTHER_KEY).open(DIR).unwrap());
}

#[test]
fn a_file_of_the_user_may_have_the_name_keys() {
    let env = SimEnv::new();
    env.create_dir_all(DIR.as_ref()).and_then(|()| env.write_file("store/KEYS", &KEY)).unwrap();
    let beside = || builder(&env).allow_other_files(true);
    for refused in [builder(&env), builder(&env).encryption_key(KEY), beside().encryption_key(KEY)] {
        assert!(matches!(refused.open(DIR), Err(Error::NotEmpty { .. })));
    }
    fill(&beside().open(DIR).unwrap());
    check(&builder(&env).open(DIR).unwrap());
    assert!(esker::tools::repair(DIR, RepairOptions::new().env(Arc::new(env.clone()))).unwrap().is_intact());
    assert!(builder(&env).encryption_key(KEY).encrypt_existing(true).open(DIR).is_err());
    assert_eq!(env.read_file("store/KEYS").unwrap(), KEY);
}

#[test]
fn the_removal_of_a_store_takes_only_its_own_keys() {
    let dir = tempfile::tempdir().unwrap();
    let (plain, encrypted) = (dir.path().join("plain"), dir.path().join("encrypted"));
    Db::open(&plain).and(Db::builder().encryption_key(KEY).open(&encrypted)).unwrap();
    std::fs::write(plain.join("KEYS"), KEY).unwrap();
    [&plain, &encrypted].into_iter().try_for_each(esker_migrate::remove_store).unwrap();
    assert!(std::fs::read(plain.join("KEYS")).unwrap() == KEY && !encrypted.exists());
}

#[test]
fn a_wrapper_that_loses_keys_is_refused_before_it_matters() {
    struct Forgetful;
    impl KeyWrapper for Forgetful {
        fn wrap_key(&self, _: &[u8; 32]) -> io::Result<Vec<u8>> {
            Ok(Vec::new())
        }
        fn unwrap_key(&self, _: &[u8]) -> io::Result<[u8; 32]> {
            Ok([0; 32])
        }
    }
    let env = filled(Some(KEY));
    let refused = builder(&env)
        .encryption_key(KEY)
        .open(DIR)
        .unwrap()
        .change_key(MasterKey::from_wrapper(Arc::new(Forgetful)));
    assert!(refused.unwrap_err().to_string().contains("does not give back"));
    check(&builder(&env).encryption_key(KEY).open(DIR).unwrap());
}

#[test]
fn a_key_file_may_be_saved_in_many_ways() {
    let (env, dir, digits) = (filled(Some([0xab; 32])), tempfile::tempdir().unwrap(), "ab".repeat(32));
    let read = |bytes: &[u8]| {
        std::fs::write(dir.path().join("key"), bytes).unwrap();
        MasterKey::from_file(dir.path().join("key"))
    };
    let texts =
        [format!("{digits}\n"), format!("\u{feff}0x{}\r\n\r\n", digits.to_uppercase()), "ab ".repeat(32)];
    let utf16 = format!("\u{feff}{digits}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in texts.map(String::into_bytes).into_iter().chain([utf16, vec![0xab; 32]]) {
        builder(&env).encryption_key(read(&bytes).unwrap()).open_reader(DIR).unwrap();
    }
    for wrong in ["", &digits[..32], &digits[..63], &digits.repeat(100), &digits.replace('b', "g")] {
        let message = read(wrong.as_bytes()).unwrap_err().to_string();
        assert!(message.contains("64 hexadecimal digits") && !message.contains("abab"), "{message}");
    }
}

#[test]
fn a_weak_key_file_opens_only_the_stores_that_have_it() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("key");
    let utf16 = "\u{feff}Abcdefgh12345\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [vec![0; 32], utf16, "zw\u{f6}lf Boxk\u{e4}mpfer jagen Viktor\n".into(), (0..32).collect()] {
        std::fs::write(&path, &bytes).unwrap();
        let weak = MasterKey::from_file(&path).unwrap();
        let with_weak = |env: &SimEnv| builder(env).encryption_key(weak.clone());
        let is_refusal = |error: Error| error.to_string().contains("too weak");
        assert!(with_weak(&SimEnv::new()).open(DIR).is_err_and(is_refusal));

        let plain = filled(None);
        assert!(with_weak(&plain).encrypt_existing(true).open(DIR).is_err_and(is_refusal));
        check(&with_weak(&plain).encrypt_existing(true).read_only(true).open(DIR).unwrap());
        check(&builder(&plain).open(DIR).unwrap());

        let db = with_weak(&filled(Some(bytes.try_into().unwrap()))).open(DIR).unwrap();
        db.checkpoint("copy").unwrap();
        db.change_key(weak.clone()).unwrap();
        db.change_key(KEY).unwrap();
        assert!(db.change_key(weak).is_err_and(is_refusal));
        check(&db);
    }
}

#[test]
fn background_work_on_a_removed_segment_keeps_no_key() {
    for _ in 0..100 {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::builder().encryption_key(KEY).open(dir.path()).unwrap();
        db.change_key(OTHER_KEY).unwrap();
        assert!(db.retire_keys().unwrap().is_done());
    }
}
