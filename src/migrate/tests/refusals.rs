//! Stores that an import or a take-over must refuse before it changes anything.

use super::*;
use crate::files::{Edit, TableRecord};
use crate::{OldBatches, take_over};
use esker_format_leveldb::family::masked_crc;
use esker_format_rocksdb::{Purpose, RocksDbFormat, SEQNO_SHIFT};
use esker_table::{Kind, TableFormat, Trailer, WriteOptions};

fn refusal(env: &SimEnv) -> String {
    env.write_file("db/LOCK", b"").unwrap();
    let before = env.files();
    let error = take_over("db", &options(env), builder(env)).unwrap_err();
    assert_eq!(env.files(), before);
    error.to_string()
}

/// Checks that a take-over names the log 8 and the way out, and that this way keeps exactly these keys, for
/// followers too.
fn check_gap(env: &SimEnv, kept: &str) {
    let said = refusal(env);
    assert!(said.contains("000008.log") && said.contains("--accept-loss"), "{said}");
    let report = take_over("db", &SourceOptions { accept_loss: true, ..options(env) }, builder(env)).unwrap();
    assert!(
        report.notes.iter().any(|note| note.contains("000008.log") && note.contains("dropped")),
        "{report:?}"
    );
    assert_eq!(keys(&builder(env).open("db").unwrap()), kept);
    assert!(report.notes.iter().all(|note| !note.contains("point in time")), "{report:?}");
    let mut old = OldBatches::since("db", &options(env), 0).unwrap();
    let logged =
        std::iter::from_fn(|| old.try_next().unwrap()).map(|(_, batch)| char::from(*batch.last().unwrap()));
    assert_eq!(String::from_iter(logged), kept.replace(['a', 'z', ' '], ""));
}

/// Appends an edit of these varints to the MANIFEST.
fn edit(env: &SimEnv, numbers: &[u64]) {
    let (path, mut record) = ("db/MANIFEST-000001", Vec::new());
    numbers.iter().for_each(|number| varint::put(&mut record, *number));
    env.write_file(path, &[env.read_file(path).unwrap(), frame([record])].concat()).unwrap();
}

/// The start of a log that follows the log 8.
fn after_log_8(len: u64) -> Vec<u8> {
    let checked = [&[130], [8, len, 4].map(u64::to_le_bytes).as_flattened()].concat();
    [&masked_crc(&checked).to_le_bytes()[..], &24u16.to_le_bytes(), &checked].concat()
}

#[test]
fn a_tracked_log_must_be_whole_while_it_is_needed() {
    let len = log(3, &["b", "c"]).len() as u64;
    // Both encodings in the MANIFEST, and the record in the next log.
    for (added, head) in
        [(&[8196, 8, 2, len, 1][..], vec![]), (&[8199, 4, 8, 2, len, 1], vec![]), (&[], after_log_8(len))]
    {
        let missing = with_rocksdb();
        edit(&missing, added);
        missing.write_file("db/000009.log", &[head, log(5, &["d"])].concat()).unwrap();
        let [whole, short, obsolete] = [(); 3].map(|()| missing.kill());
        check_gap(&missing, "a z");
        short.write_file("db/000008.log", &log(3, &["b"])).unwrap();
        check_gap(&short, "a b z");
        whole.write_file("db/000008.log", &log(3, &["b", "c"])).unwrap();
        assert_eq!(their_keys("db", &options(&whole)).unwrap(), "a b c d z");
        // The log 9 becomes the oldest one to keep, or the first one to track.
        edit(&obsolete, if added.is_empty() { &[10, 9] } else { &[8200, 1, 9] });
        assert_eq!(their_keys("db", &options(&obsolete)).unwrap(), "a d z");
    }
}

#[test]
fn a_store_that_tracks_its_logs_must_have_one() {
    let env = with_rocksdb();
    env.write_file("db/OPTIONS-000020", b"[DBOptions]\n  track_and_verify_wals=true\n").unwrap();
    assert!(refusal(&env).contains("track_and_verify_wals"));
}

#[test]
fn a_hole_in_a_log_ends_it_only_if_the_loss_is_accepted() {
    // The engine continues with the number 4 if it has recovered from the hole itself.
    for (next_seqno, kept) in [(6, "a b z"), (4, "a b e z")] {
        let (env, mut holed) = (with_rocksdb(), log(3, &["b", "c", "d"]));
        let record = holed.len() / 3;
        holed[record..2 * record].fill(0);
        env.write_file("db/000008.log", &holed).unwrap();
        env.write_file("db/000009.log", &log(next_seqno, &["e"])).unwrap();
        check_gap(&env, kept);
    }
}

#[test]
fn a_family_that_was_flushed_after_an_accepted_loss_is_named() {
    let (env, mut holed) = (with_rocksdb(), log(3, &["b", "c"]));
    holed[0] ^= 1;
    env.write_file("db/000008.log", &holed).unwrap();
    // The family 1 needs only the logs from 9 on.
    edit(&env, &[200, 1, 2, 9]);
    let options = SourceOptions { accept_loss: true, ..options(&env) };
    let mut notes = take_over("db", &options, builder(&env)).unwrap().notes;
    notes.retain(|note| note.contains("point in time"));
    assert!(notes.len() == 1 && notes[0].contains("`other`"), "{notes:?}");
    assert_eq!(OldBatches::since("db", &options, 0).unwrap().try_next().unwrap(), None);
}

#[test]
fn every_block_of_a_large_store_is_read_before_the_take_over() {
    let (env, mut parts) = (SimEnv::new(), esker::layers::KeyspaceParts::new("default"));
    let value = vec![0; 1 << 20];
    (0..70).for_each(|key| parts.put(&[key], &value).unwrap());
    export_to(&env, &Db::builder().open_assembled(&[parts], None).unwrap(), Engine::RocksDb, "db").unwrap();
    let tables = Vec::from_iter(env.files().into_iter().filter(|(path, _)| path.ends_with(".sst")));
    assert_eq!(tables.len(), 3);
    for (path, len) in tables {
        env.flip(&path, len - (1 << 19), 1).unwrap();
        assert!(refusal(&env).contains(path.trim_start_matches("/db/")));
        env.flip(&path, len - (1 << 19), 1).unwrap();
    }
}

/// A store that has ingested a table with `c` and `e`, and has recorded these bounds for it.
fn with_ingested(smallest: &str, largest: &str) -> SimEnv {
    let mut bytes = Vec::new();
    let format = RocksDbFormat::writing_for(Purpose::Ingest);
    let mut writer = format.writer(Box::new(&mut bytes), &WriteOptions::default()).unwrap();
    for key in [b"c", b"e"] {
        writer.add(key, Trailer::new(SEQNO_SHIFT, Kind::Put), key).unwrap();
    }
    let size = writer.finish(Vec::new()).unwrap().file_size;
    let bound = |key: &str| (key.into(), Trailer::new(0, Kind::Put));
    let table = TableRecord {
        number: 20,
        size,
        smallest: bound(smallest),
        largest: bound(largest),
        seqnos: Some((2, 2)),
        ..TableRecord::default()
    };
    let record = frame([Edit { added: vec![table], ..Edit::default() }.encode()]);
    let (env, manifest) = (with_rocksdb(), "db/MANIFEST-000001");
    env.write_file("db/000020.sst", &bytes).unwrap();
    env.write_file(manifest, &[env.read_file(manifest).unwrap(), record].concat()).unwrap();
    env
}

#[test]
fn an_ingested_table_must_lie_within_its_bounds() {
    assert_eq!(their_keys("db", &options(&with_ingested("c", "e"))).unwrap(), "a c e z");
    for (smallest, largest) in [("", ""), ("d", "e"), ("c", "d")] {
        let said = refusal(&with_ingested(smallest, largest));
        assert!(said.contains("000020.sst") && said.contains("outside the range"), "{said}");
    }
}
