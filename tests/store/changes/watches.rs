//! Feeds with a filter give what the log has, at no cost while their keys do not change. Feeds begin where
//! they are asked to.

use super::{builder, fill, kept, lines, open};
use esker::changes::{Change, ChangeKind, Changes};
use esker::layers::random::Random;
use esker::memory::Eviction;
use esker::testing::{Op, SimEnv, steps};
use esker::{Db, Durability, Error, KeyspaceOptions, Writable, WriteBatch};
use std::time::Duration;

fn drain(feed: &mut Changes) -> Vec<Vec<Change>> {
    std::iter::from_fn(|| feed.try_next().unwrap()).map(|batch| batch.changes).collect()
}

fn random_key(random: &mut Random) -> Vec<u8> {
    (0..random.index(4)).map(|_| b'a' + random.index(2) as u8).collect()
}

/// The batches from `since` on, without the changes that do not concern a prefix of the default keyspace.
fn filtered(all: &[Vec<Change>], since: u64, prefix: &[u8]) -> Vec<Vec<Change>> {
    let concerns = |change: &&Change| match &change.kind {
        _ if change.seqno < since || &*change.keyspace != "default" => false,
        ChangeKind::DeleteRange { start, end } => {
            start < end && **end > *prefix && (**start <= *prefix || start.starts_with(prefix))
        }
        kind => kind.key().is_none_or(|key| key.starts_with(prefix)),
    };
    let batches = all.iter().map(|batch| batch.iter().filter(concerns).cloned().collect::<Vec<_>>());
    batches.filter(|batch| !batch.is_empty()).collect()
}

#[test]
fn watches_give_what_a_whole_feed_gives_however_seldom_they_are_read() {
    for seed in 0..12 {
        let (env, mut random) = (SimEnv::new(), Random::new(seed));
        let db = builder(&env).segment_bytes(64 << 10).open("store").unwrap();
        let cache = db.create_keyspace("cache", KeyspaceOptions::new().log(false)).unwrap();
        let other = db.create_keyspace("other", KeyspaceOptions::new()).unwrap();
        let (mut whole, mut all) = (db.changes(1).unwrap(), Vec::new());
        let mut watches: Vec<(Changes, u64, Vec<u8>, Vec<_>)> = Vec::new();
        for _ in 0..400 {
            let (key, which) = (random_key(&mut random), random.index(watches.len().max(1)));
            match random.index(40) {
                0 => drop(db.ingest(|writer| writer.put(&key, "")).unwrap()),
                1 => drop(other.ingest(|writer| writer.put(&key, "")).unwrap()),
                2..=4 => cache.put(key, "").unwrap(),
                5 => db.flush().and(other.flush()).unwrap(),
                6 => watches.push((db.watch(&key).unwrap(), db.snapshot().seqno() + 1, key, Vec::new())),
                7 => {
                    let feed = db.changes(whole.position()).and_then(|feed| feed.only(&db, &key)).unwrap();
                    watches.push((feed, whole.position(), key, Vec::new()));
                }
                8..=11 if !watches.is_empty() => {
                    let (feed, _, _, got) = &mut watches[which];
                    let batches = std::iter::from_fn(|| feed.try_next().unwrap());
                    got.extend(batches.take(1 << random.index(8)).map(|batch| batch.changes));
                }
                12..=15 => all.extend(drain(&mut whole)),
                _ => {
                    let mut batch = WriteBatch::new();
                    for _ in 0..=random.index(3) {
                        let (key, value) =
                            (random_key(&mut random), vec![7; [0, 9, 900, 50_000][random.index(4)]]);
                        match random.index(8) {
                            0 => batch.keyspace(&db).delete_range(key..random_key(&mut random)).unwrap(),
                            1 => batch.keyspace(&db).delete(key).unwrap(),
                            2 => batch.keyspace(&other).put(key, value).unwrap(),
                            _ => batch.keyspace(&db).put(key, value).unwrap(),
                        }
                    }
                    db.write(batch, Durability::Buffered).unwrap();
                }
            }
        }
        db.put("z", "").unwrap();
        all.extend(drain(&mut whole));
        for (mut feed, since, prefix, mut got) in watches {
            got.extend(drain(&mut feed));
            assert!(got == filtered(&all, since, &prefix), "seed {seed}, since {since}, prefix {prefix:?}");
            assert_eq!(feed.position(), whole.position());
        }
    }
}

#[test]
fn a_watch_keeps_no_log_for_other_keys_and_sleeps_through_their_writes() {
    let env = SimEnv::new();
    let db = open(&env);
    let (mut unread, sleeping) = (db.watch("room/").unwrap(), db.watch("room/").unwrap());
    let (sender, received) = std::sync::mpsc::channel();
    let sleeper = std::thread::spawn(move || {
        sleeping.for_each(|batch| sender.send(batch.unwrap().next).unwrap());
        steps()
    });
    db.put("room/1", "").unwrap();
    fill(&db, 300);
    assert_eq!(kept(&env), [""; 0]);
    assert_eq!(lines(&mut unread), ["1 default room/1="]);
    assert_eq!((unread.next_timeout(Duration::from_millis(1)).unwrap(), unread.position()), (None, 302));
    // The changes that the first filter left out are gone.
    let stale = db.watch("room/").unwrap();
    fill(&db, 300);
    assert!(matches!(stale.only(&db, "k"), Err(Error::ChangesGone { .. })));
    let widened = db.watch("room/").and_then(|watch| db.put("hall", "").and(watch.only(&db, "")));
    assert_eq!(lines(&mut widened.unwrap()), ["602 default hall="]);
    db.put("room/2", "").unwrap();
    assert_eq!(lines(&mut unread), ["603 default room/2="]);
    assert_eq!(Vec::from_iter(received.iter().take(2)), [2, 604]);
    fill(&db, 10);
    drop(db);
    assert_eq!(sleeper.join().unwrap(), 0, "it has decoded no operation, and ends without an error");
}

#[test]
fn a_cache_ends_only_the_feeds_whose_changes_do_not_fit() {
    let db = Db::builder().in_memory_limited(1 << 20, Eviction::LeastRecentlyUsed).unwrap();
    let (mut rare, mut reading) = (db.watch("set").unwrap(), db.changes(1).unwrap());
    let unread = [db.watch("page").unwrap(), db.changes(1).unwrap()];
    db.put("settings", "dark").unwrap();
    for _ in 0..150 {
        db.put("page", [7; 100_000]).unwrap();
        assert!(!drain(&mut reading).is_empty());
    }
    db.flush().unwrap();
    assert_eq!(lines(&mut rare), ["1 default settings=dark"]);
    for mut feed in unread {
        let error = std::iter::from_fn(|| feed.try_next().transpose()).find_map(Result::err);
        assert!(matches!(error, Some(Error::ChangesGone { since: ..=4, .. })), "{error:?}");
        assert!(matches!(feed.try_next(), Err(Error::ChangesGone { .. })));
    }
}

#[test]
fn a_feed_reads_little_of_the_log_before_its_position() {
    let env = SimEnv::new();
    let open = || Db::builder().env(std::sync::Arc::new(env.clone())).open("store").unwrap();
    let bytes_for = |db: &Db, since: u64| {
        env.start_trace();
        assert_eq!(db.changes(since).unwrap().try_next().unwrap().unwrap().changes[0].seqno, since);
        env.trace().iter().filter(|call| call.op == Op::Read).map(|call| call.len).sum::<u64>()
    };
    let db = open();
    db.keep_changes("reader").unwrap();
    (0..3000u32).for_each(|n| db.put(n.to_be_bytes(), [0; 1000]).unwrap());
    for since in [2999, 1500, 700] {
        assert!(bytes_for(&db, since) < 200_000, "{since}");
    }
    drop(db);
    // After an opening, only the first feed searches the segment.
    let db = open();
    bytes_for(&db, 2000);
    for since in [2000, 2001, 2002, 2001] {
        assert!(bytes_for(&db, since) < 100_000, "{since}");
    }
}

#[test]
fn a_range_delete_without_an_end_is_one_short_change_that_covers_all_keys() {
    let high = |len| vec![0xff; len];
    type Add = fn(&Db, &mut WriteBatch, &[u8]) -> esker::Result<()>;
    let places: [Add; 4] = [
        |db, _, key| db.put(key, ""),
        |db, _, key| db.put(key, "").and(db.flush()),
        |db, _, key| db.ingest(|writer| writer.put(key, "")).map(drop),
        |_, batch, key| Ok(_ = batch.put(key, "")),
    ];
    let keys = [(b"z".to_vec(), 1), (high(3), 4), ([high(2), vec![0]].concat(), 3), (high(65_535), 65_535)];
    for (add, (key, end_len)) in places.iter().flat_map(|add| keys.iter().map(move |key| (add, key))) {
        let (env, mut batch) = (SimEnv::new(), WriteBatch::new());
        let db = open(&env);
        db.put("a", "").and(add(&db, &mut batch, key)).unwrap();
        let mut feed = db.changes(db.snapshot().seqno() + 1).unwrap();
        let mut expected = vec![ChangeKind::DeleteRange { start: "b".into(), end: high(*end_len).into() }];
        if key.len() == 65_535 {
            expected.push(ChangeKind::Delete { key: key.clone().into() });
        }
        let earlier = batch.len();
        batch.keyspace(&db).delete_range("b"..).unwrap();
        db.write(batch, Durability::Buffered).unwrap();
        assert!(drain(&mut feed)[0][earlier..].iter().map(|change| &change.kind).eq(&expected));
        assert_eq!(open(&env.kill()).last().unwrap().unwrap().0, "a");
    }
    // The end does not grow from one delete to the next, and an empty end is not the same as none.
    let db = open(&SimEnv::new());
    let mut feed = db.watch("").unwrap();
    (0..3).for_each(|_| db.put("a", "").and(db.delete_range("b"..)).and(db.flush()).unwrap());
    assert_eq!(lines(&mut feed)[5], "6 default -b..\\xff");
    db.delete_range("".."").and(db.delete_range("a".."")).unwrap();
    assert!(db.contains_key("a").unwrap());
}
