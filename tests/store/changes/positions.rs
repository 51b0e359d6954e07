//! A position is valid wherever the writes before it are, and nowhere else.

use super::{builder, fill, lines, open};
use esker::changes::seqno_at;
use esker::testing::{CrashMode, SimEnv};
use esker::{Db, Durability, Error};

const NAME: &str = "mirror";

/// Reads a feed to its end, and returns the position there.
fn read(db: &Db, position: u64) -> u64 {
    let mut feed = db.changes(position).unwrap().durability(Durability::Buffered);
    lines(&mut feed);
    feed.position()
}

fn assert_foreign(db: &Db, position: u64) {
    assert!(seqno_at(position) <= db.seqno(), "the store has not used the number again");
    let before = db.subscriptions().unwrap();
    let calls = [
        db.resume_changes(NAME, position).map(drop),
        db.changes(position).map(drop),
        db.confirm_changes(NAME, position),
    ];
    for refused in calls {
        assert!(matches!(refused, Err(Error::ChangesGone { .. })), "{refused:?}");
    }
    assert_eq!(db.subscriptions().unwrap(), before);
}

#[test]
fn a_new_store_refuses_the_positions_of_the_old_one() {
    let [old, new] = [(); 2].map(|()| open(&SimEnv::new()));
    let start = old.keep_changes(NAME).unwrap();
    new.keep_changes(NAME).unwrap();
    fill(&old, 10);
    fill(&new, 15);
    assert_foreign(&new, read(&old, start));
    assert!(matches!(new.resume_changes(NAME, start), Err(Error::ChangesGone { .. })));
}

/// The copy of the disk has the same paths and the same files.
#[test]
fn a_copy_takes_the_positions_from_before_it_and_refuses_the_later_ones() {
    for is_closed in [true, false] {
        let env = SimEnv::new();
        let mut db = open(&env);
        let start = db.keep_changes(NAME).unwrap();
        fill(&db, 3);
        let shared = read(&db, start);
        // The last opening before the copy has written nothing.
        db.close().unwrap();
        db = open(&env);
        let mut copy = env.power_loss(CrashMode::LoseAll);
        if is_closed {
            db.close().unwrap();
            copy = env.power_loss(CrashMode::LoseAll);
            db = open(&env);
        }
        fill(&db, 1);
        let later = read(&db, shared);

        for _ in ["first opening", "second opening"] {
            let db = open(&copy);
            fill(&db, 15);
            // A reader of its own does not make the numbers those of the original.
            read(&db, shared);
            assert_foreign(&db, later);
            assert!(lines(&mut db.resume_changes(NAME, shared).unwrap())[0].starts_with("4 "));
        }
    }
}

#[test]
fn a_position_after_writes_that_a_power_loss_took_is_refused_when_their_numbers_are_used_again() {
    let env = SimEnv::new();
    let db = open(&env);
    let start = db.keep_changes(NAME).unwrap();
    fill(&db, 1);
    let durable = read(&db, start);
    db.put("lost", "").unwrap();
    let lost = read(&db, durable);
    let db = open(&env.power_loss(CrashMode::LoseAll));
    fill(&db, 5);
    assert_foreign(&db, lost);
    assert_eq!(lines(&mut db.resume_changes(NAME, durable).unwrap()).len(), 5);
}

#[test]
fn positions_ascend_and_stay_valid_over_restarts_also_those_of_a_reader() {
    let env = SimEnv::new();
    let start = open(&env).keep_changes(NAME).unwrap();
    let reader = builder(&env).open_reader("store").unwrap();
    let mut feed = reader.resume_changes(NAME, start).unwrap();
    let mut positions = vec![start];
    for count in [2, 0, 0, 1, 3] {
        fill(&open(&env), count);
        reader.catch_up().unwrap();
        positions.extend(feed.by_ref().map(|batch| batch.unwrap().next));
    }
    assert!(positions.is_sorted());
    assert_eq!(Vec::from_iter(positions.iter().copied().map(seqno_at)), [1, 2, 3, 4, 5, 6, 7]);
    for (read, position) in positions.into_iter().enumerate() {
        let db = open(&env);
        assert_eq!(lines(&mut db.resume_changes(NAME, position).unwrap()).len(), 6 - read);
        db.confirm_changes(NAME, position).unwrap();
    }
    let ledger = String::from_utf8(env.read_file("store/CHANGES").unwrap()).unwrap();
    assert_eq!(ledger.matches("epoch").count(), 2, "{ledger}");
}

/// Turns the subscriptions into those of 0.1.4, which knew no epochs.
fn forget_epochs(env: &SimEnv) {
    let ledger = String::from_utf8(env.read_file("store/CHANGES").unwrap()).unwrap();
    let lines = ledger.lines().filter(|line| !line.starts_with("epoch") && !line.starts_with("crc"));
    let text = String::from_iter(lines.map(|line| format!("{line}\n"))).replace("changes 3", "changes 1");
    let sum = esker_table::codec::checksum::crc32c(text.as_bytes());
    env.write_file("store/CHANGES", format!("{text}crc {sum:08x}\n").as_bytes()).unwrap();
}

#[test]
fn a_number_that_an_earlier_release_gave_out_holds_only_up_to_the_last_write_of_that_release() {
    let env = SimEnv::new();
    open(&env).keep_changes(NAME).unwrap();
    fill(&open(&env), 5);
    forget_epochs(&env);
    let db = open(&env);
    fill(&db, 5);
    db.confirm_changes(NAME, 3).unwrap();
    for saved in 3..=6 {
        assert_eq!(lines(&mut db.resume_changes(NAME, saved).unwrap()).len() as u64, 11 - saved);
    }
    // The reader has seen a sixth write of that release, so this is an older copy of its store.
    assert!(matches!(db.resume_changes(NAME, 7), Err(Error::ChangesGone { .. })));
    assert_eq!(lines(&mut db.changes(7).unwrap()).len(), 4);
}

#[test]
fn a_feed_from_before_the_subscription_gives_positions_that_resume_it() {
    let db = open(&SimEnv::new());
    let mut feed = db.changes(1).unwrap();
    let first = feed.position();
    db.keep_changes(NAME).unwrap();
    fill(&db, 3);
    let second = feed.try_next().unwrap().unwrap().next;
    let left = [first, second].map(|position| lines(&mut db.resume_changes(NAME, position).unwrap()).len());
    assert_eq!(left, [3, 2]);
}
