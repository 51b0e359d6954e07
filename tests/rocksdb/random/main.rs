//! A seeded random program for the crate `rocksdb`: `program DIR SEED OPERATIONS`.
//!
//! It prints a line for each operation, and nothing that depends on when flushes and compactions happen, so
//! every engine must give the same output. The last phase is closed in order, which takes a few operations
//! more.

mod dice;
mod reading;
mod report;
mod session;
mod store;
mod transactions;
mod upkeep;

use std::{path::Path, time::Duration};

use rocksdb::{
    DB, Error, OptimisticTransactionDB, OptimisticTransactionOptions, TransactionDB, TransactionDBOptions,
    TransactionOptions, WriteOptions,
    checkpoint::{Checkpoint, TransactionDBCheckpoint},
};

use dice::Dice;
use report::{Show, lines, say};
use session::Session;
use store::{FAMILIES, Store, described, options};
use transactions::interleave;
use upkeep::{CHORES, inspect};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [folder, seed, total] = &arguments[..] else {
        return Err("usage: program DIR SEED OPERATIONS".into());
    };
    let (folder, mut dice, total) = (Path::new(folder), Dice(seed.parse()?), total.parse::<usize>()?);
    std::fs::create_dir_all(folder)?;
    if folder.read_dir()?.next().is_some() {
        return Err(format!("{} is not empty", folder.display()).into());
    }
    // The first rounds are short, so that a short run meets everything.
    let mut length = 700;
    while lines() < total {
        for (kind, share) in [("plain", 1), ("optimistic", 1), ("locking", 1), ("ttl", 4)] {
            if lines() < total {
                phase(&mut dice, folder, kind, total.min(lines() + length / share))?;
            }
        }
        length = (length * 3 / 2).min(10_000);
    }
    Ok(())
}

/// Opens a store as `kind`, works up to the line `end`, and closes it.
fn phase(dice: &mut Dice, folder: &Path, kind: &str, end: usize) -> Result<(), Error> {
    let (path, copy) = (folder.join(if kind == "ttl" { "ttl" } else { "store" }), folder.join("copy"));
    let (mut options, families, how) = (options(""), described(&FAMILIES), WriteOptions::default());
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    match kind {
        "optimistic" => {
            let db = opened(
                dice,
                kind,
                &path,
                OptimisticTransactionDB::open_cf_descriptors(&options, &path, families)?,
            );
            interleave(dice, &db, end, true, |snapshot| {
                let mut options = OptimisticTransactionOptions::default();
                options.set_snapshot(snapshot);
                db.transaction_opt(&how, &options)
            });
            inspect("optimistic.checkpoint", &copy, Checkpoint::new(&db)?.create_checkpoint(&copy));
        }
        "locking" => {
            let mut locks = TransactionDBOptions::default();
            locks.set_default_lock_timeout(0);
            locks.set_txn_lock_timeout(0);
            let db = opened(
                dice,
                kind,
                &path,
                TransactionDB::open_cf_descriptors(&options, &locks, &path, families)?,
            );
            interleave(dice, &db, end, false, |snapshot| {
                let mut options = TransactionOptions::default();
                options.set_snapshot(snapshot);
                db.transaction_opt(&how, &options)
            });
            inspect("locking.checkpoint", &copy, TransactionDBCheckpoint::new(&db)?.create_checkpoint(&copy));
        }
        "ttl" => {
            let year = Duration::from_secs(365 * 86_400);
            let db =
                opened(dice, kind, &path, DB::open_cf_descriptors_with_ttl(&options, &path, families, year)?);
            work(dice, &db, &mut Session::new(&db), end);
            say("dump", db.dump());
        }
        _ => {
            let mut db = opened(dice, kind, &path, DB::open_cf_descriptors(&options, &path, families)?);
            let (mut session, stretch) = (Session::new(&db), end.saturating_sub(lines()) / CHORES.len());
            for chore in CHORES {
                work(dice, &db, &mut session, end.min(lines() + stretch));
                chore(dice, &db, folder)?;
            }
            drop(session);
            upkeep::filter(&db);
            // Not before the chores: a secondary of RocksDB 11.8 crashes when it catches up with a store
            // that has dropped a family since its opening.
            db.renew_scratch();
            drop(db);
            open_wrongly(folder, &path);
        }
    }
    Ok(())
}

fn opened<S: Store>(dice: &mut Dice, kind: &str, path: &Path, mut db: S) -> S {
    say(format!("open {kind}"), db.dump());
    say("open locked", DB::open_cf_descriptors(&options(""), path, described(&FAMILIES)).map(drop));
    if ["optimistic", "locking"].contains(&kind) && (lines() < 2_000 || dice.one_in(3)) {
        db.renew_scratch();
    }
    db
}

/// Everyday operations, with those that only `DB` has.
fn work(dice: &mut Dice, db: &DB, session: &mut Session<DB>, end: usize) {
    while lines() < end {
        let family = dice.family();
        match dice.below(200) {
            0 => {
                let (from, to) = dice.range();
                let result = db.delete_range_cf(db.family(family), &from, &to);
                say(format!("delete_range {family} {}..{}", from.show(), to.show()), result);
            }
            1..=8 => {
                let mut keys: Vec<_> = (0..=dice.below(8)).map(|_| dice.key()).collect();
                let ((view, at), sorted) = (session.view(dice), dice.one_in(2));
                if sorted {
                    keys.sort();
                }
                let found = db.batched_multi_get_cf_opt(db.family(family), &keys, sorted, &view);
                say(format!("batched_multi_get_cf {at} {family} {}", keys.show()), found);
            }
            _ => session.act(dice, true),
        }
    }
}

fn open_wrongly(folder: &Path, path: &Path) {
    let mut options = options("");
    let open = |options: &_, path: &Path, names: &[&str]| {
        DB::open_cf_descriptors(options, path, described(names)).map(drop)
    };
    let names = DB::list_cf(&options, path).map(|mut names| (names.sort(), names).1);
    say("list_cf", names);
    say("open with a missing family", open(&options, path, &[&FAMILIES[..], &["missing"]].concat()));
    say("open with a family unnamed", open(&options, path, &FAMILIES[..3]));
    say("open a missing store", open(&options, &folder.join("missing"), &[]));
    options.set_error_if_exists(true);
    say("open with error_if_exists", open(&options, path, &FAMILIES));
}
