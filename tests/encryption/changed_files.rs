//! Whoever changes the files, and corrects their checksums, causes errors and no answers.

use super::*;
use esker::Error;
use esker::env::Env;
use esker_test_depth::by_depth;
use esker_tests::tampering::{Files, LOGGED, correct_checksums, is_log, is_noticed, records, repair, sample};

const STORED_PAGE: usize = 4096 + 16;

fn changed(index: usize, change: impl FnOnce(&mut Vec<u8>)) -> Files {
    let mut files = sample();
    let (name, bytes) = &mut files[index];
    change(bytes);
    correct_checksums(name, bytes);
    files
}

fn indexes(is_wanted: impl Fn(&str) -> bool) -> Vec<usize> {
    let found = Vec::from_iter(
        sample().iter().enumerate().filter(|(_, (name, _))| is_wanted(name)).map(|(index, _)| index),
    );
    assert!(!found.is_empty());
    found
}

fn is_table(name: &str) -> bool {
    name.ends_with(".sst")
}

/// Whether an opening reads this log. It replaces the mirror unread.
fn is_replayed(name: &str) -> bool {
    is_log(name) && !name.ends_with(".mirror")
}

#[test]
fn correcting_checksums_alone_changes_nothing() {
    (0..sample().len())
        .for_each(|index| assert!(changed(index, |_| ()) == sample(), "{}", sample()[index].0));
    assert!(!is_noticed(&sample()));
    assert_eq!(repair(&sample()), Some(124));
}

#[test]
fn any_changed_byte_is_noticed() {
    let all = sample();
    for index in indexes(|name| is_table(name) || is_replayed(name) || ["KEYS", "CHANGES"].contains(&name)) {
        let (name, bytes) = &all[index];
        // A wrong length makes the last records of a MANIFEST look torn, and cutting a log's end is not
        // covered.
        let lengths = if name.starts_with("MANIFEST") { records(bytes) } else { Vec::new() };
        let may_tear =
            |at: usize| lengths.iter().any(|record| (8..12).contains(&at.wrapping_sub(record.start)));
        // A text means the same with a lower version.
        let is_version = |at: usize| {
            bytes[..=at].starts_with(b"esker-")
                && bytes.iter().position(|&byte| byte == b'\n') == Some(at + 1)
        };
        let step = if is_table(name) { by_depth(499, 29) } else { by_depth(7, 1) };
        for at in (0..bytes.len()).filter(|&at| at % step == 0 || at < 64 || at + 64 >= bytes.len()) {
            let files = changed(index, |bytes| bytes[at] ^= 1);
            assert!(is_noticed(&files) || files == all || may_tear(at) || is_version(at), "{name} at {at}");
        }
    }
}

#[test]
fn swapped_pages_records_and_files_are_noticed() {
    let all = sample();
    for index in indexes(is_table) {
        assert!(is_noticed(&changed(index, |bytes| bytes[..2 * STORED_PAGE].rotate_left(STORED_PAGE))));
        for other in indexes(is_table).into_iter().filter(|&other| other != index) {
            let page = &all[other].1[..STORED_PAGE];
            assert!(is_noticed(&changed(index, |bytes| bytes[..STORED_PAGE].copy_from_slice(page))));
        }
    }
    for index in indexes(is_replayed) {
        for pair in records(&all[index].1).windows(2) {
            let swap = |bytes: &mut Vec<u8>| bytes[pair[0].start..pair[1].end].rotate_left(pair[0].len());
            assert!(is_noticed(&changed(index, swap)), "{} at {pair:?}", all[index].0);
        }
    }
    for kind in [is_table, is_replayed] {
        for (index, other) in indexes(kind).into_iter().zip(indexes(kind).into_iter().skip(1)) {
            assert!(is_noticed(&changed(index, |bytes| bytes.clone_from(&all[other].1))), "{}", all[index].0);
        }
    }
}

#[test]
fn tables_of_one_length_cannot_take_the_place_of_each_other() {
    let env = SimEnv::new();
    let db = builder(&env).encryption_key(KEY).open(DIR).unwrap();
    for balance in ["111", "999"] {
        db.put("balance", balance).and_then(|()| db.flush()).unwrap();
    }
    db.close().unwrap();
    let tables = Vec::from_iter(contents(&env).into_iter().filter(|(path, _)| is_table(path)));
    assert_eq!(tables[0].1.len(), tables[1].1.len());
    env.write_file(&tables[1].0, &tables[0].1).unwrap();
    let read = builder(&env).encryption_key(KEY).open(DIR).and_then(|db| db.get("balance"));
    assert!(matches!(read, Err(Error::Corruption { .. })), "{read:?}");
}

#[test]
fn an_encrypted_store_takes_no_plain_file() {
    let plain = filled(None);
    let env = filled(Some(KEY));
    contents(&env)
        .iter()
        .filter(|(path, _)| !path.contains("KEYS"))
        .for_each(|(path, _)| env.remove_file(path.as_ref()).unwrap());
    contents(&plain).iter().for_each(|(path, bytes)| env.write_file(path, bytes).unwrap());
    let refused = builder(&env).encryption_key(KEY).open(DIR).unwrap_err();
    assert!(refused.to_string().contains("it is not encrypted"), "{refused}");
    esker::tools::repair(
        DIR,
        esker::tools::RepairOptions::new().env(Arc::new(env.clone())).encryption_key(KEY),
    )
    .unwrap();
    assert_eq!(builder(&env).encryption_key(KEY).open(DIR).unwrap().first().unwrap(), None);
}

#[test]
fn no_plain_file_is_taken_once_the_store_is_encrypted() {
    let env = filled(None);
    let plain = contents(&env);
    let encrypting = || builder(&env).encryption_key(KEY).encrypt_existing(true);
    let (db, reader) = (encrypting().open(DIR).unwrap(), encrypting().open_reader(DIR).unwrap());
    let early_keys = env.read_file("store/KEYS").unwrap();
    db.retire_keys().and_then(|_| db.close()).and_then(|()| reader.catch_up()).unwrap();
    let strict_reader = builder(&env).encryption_key(KEY).open_reader(DIR).unwrap();
    plain.iter().for_each(|(path, bytes)| env.write_file(path, bytes).unwrap());
    let refused = reader.catch_up().unwrap_err();
    assert!(refused.to_string().contains("it is not encrypted"), "{refused}");

    // These keys allow plain files, but only the program can ask for that.
    env.write_file("store/KEYS", &early_keys).unwrap();
    let strict = || builder(&env).encryption_key(KEY);
    let repair = esker::tools::RepairOptions::new().env(Arc::new(env.clone())).encryption_key(KEY);
    let openings = [strict().open(DIR).err(), strict().open_reader(DIR).err()];
    for refused in
        openings.into_iter().chain([strict_reader.catch_up().err(), esker::tools::repair(DIR, repair).err()])
    {
        let is_refused =
            refused.as_ref().is_some_and(|error| error.to_string().contains("not wholly encrypted"));
        assert!(is_refused, "{refused:?}");
    }
}

#[test]
fn an_early_manifest_vouches_for_no_plain_table() {
    let env = filled(None);
    let encrypting = || builder(&env).encryption_key(KEY).encrypt_existing(true).open(DIR).unwrap();
    encrypting().flush().unwrap();
    let early = contents(&env);
    assert!(encrypting().retire_keys().unwrap().is_done());
    let is_replaced = |(path, _): &&(String, Vec<u8>)| !path.contains("KEYS");
    contents(&env).iter().filter(is_replaced).for_each(|(path, _)| env.remove_file(path.as_ref()).unwrap());
    early.iter().filter(is_replaced).for_each(|(path, bytes)| env.write_file(path, bytes).unwrap());

    let refused = builder(&env).encryption_key(KEY).open(DIR).unwrap_err();
    assert!(refused.to_string().contains("a table that is not encrypted"), "{refused}");
    esker::tools::repair(
        DIR,
        esker::tools::RepairOptions::new().env(Arc::new(env.clone())).encryption_key(KEY),
    )
    .unwrap();
    assert!(!builder(&env).encryption_key(KEY).open(DIR).unwrap().contains_key(pair(1).0).unwrap());
}

#[test]
fn a_repair_loses_only_what_is_damaged() {
    let all = repair(&sample()).unwrap();
    let manifest = indexes(|name| name.starts_with("MANIFEST"))[0];
    assert_eq!(repair(&changed(manifest, Vec::clear)), Some(all));
    for index in indexes(is_table) {
        assert_eq!(
            repair(&changed(index, |bytes| bytes.truncate(bytes.len() - 10))),
            Some(all),
            "without its footer"
        );
        // The log may still have what the page had.
        let mut files = changed(index, |bytes| bytes[100] ^= 1);
        let in_log = all - repair(&files).unwrap();
        files.retain(|(name, _)| !name.ends_with(".wal"));
        let lost = all - LOGGED - repair(&files).unwrap();
        assert!(
            in_log <= lost && (1..55).contains(&lost),
            "a page costs {in_log} pairs, and {lost} without the log"
        );
    }
    let log = *indexes(|name| name.ends_with(".wal")).last().unwrap();
    let longest = records(&sample()[log].1).into_iter().max_by_key(|record| record.len()).unwrap();
    assert_eq!(repair(&changed(log, |bytes| bytes[longest.end - 1] ^= 1)), Some(all - 1));
}
