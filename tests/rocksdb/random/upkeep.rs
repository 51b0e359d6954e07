//! Operations that work on files, and are therefore rare: compactions, ingestion, copies, readers of the log.

use std::{collections::BTreeSet, fs, path::Path, sync::atomic::Ordering::SeqCst};

use rocksdb::{
    BottommostLevelCompaction, CompactOptions, DB, Env, Error, SstFileWriter, WaitForCompactOptions,
    WriteBatchIteratorCf, WriteOptions,
    backup::{BackupEngine, BackupEngineOptions, RestoreOptions},
    checkpoint::Checkpoint,
};

use crate::{
    dice::{Dice, Write},
    report::{Show, say},
    session::batch,
    store::{FAMILIES, FILTERED, FILTERING, LIST, SCRATCH, Store, described, options},
};

type Chore = fn(&mut Dice, &DB, &Path) -> Result<(), Error>;

/// Each is given the folder of the run, for files of its own.
pub const CHORES: [Chore; 10] =
    [sync, ingest, checkpoint, compact, backup, ingest, readers, flush, updates, ingest];

/// Opens a copy of the store, dumps it and removes it.
pub fn inspect(name: &str, copy: &Path, made: Result<(), Error>) {
    say(
        name,
        made.and_then(|()| DB::open_cf_descriptors(&options(""), copy, described(&FAMILIES)))
            .map(|db| db.dump()),
    );
    fs::remove_dir_all(copy).ok();
}

/// Shows every value to the filter. No snapshot, iterator or transaction may live.
pub fn filter(db: &DB) {
    let mut how = CompactOptions::default();
    how.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
    FILTERING.store(true, SeqCst);
    db.compact_range_cf_opt(db.family(FILTERED), None::<&[u8]>, None::<&[u8]>, &how);
    FILTERING.store(false, SeqCst);
    say("filter", db.dump());
}

fn sync(dice: &mut Dice, db: &DB, _: &Path) -> Result<(), Error> {
    let mut how = WriteOptions::default();
    how.set_sync(true);
    say("put synced", db.put_opt(dice.key(), dice.value(), &how));
    how.disable_wal(true);
    say("put synced and unlogged", db.put_opt(dice.key(), dice.value(), &how));
    say("merge without an operator", db.merge(dice.key(), dice.value()));
    Ok(say("flush_wal", db.flush_wal(true)))
}

fn flush(dice: &mut Dice, db: &DB, _: &Path) -> Result<(), Error> {
    Ok(db.flush_family(dice.family()))
}

fn compact(dice: &mut Dice, db: &DB, _: &Path) -> Result<(), Error> {
    let (family, (from, to)) = (dice.family(), dice.range());
    let (from, to) = (dice.one_in(2).then_some(from), dice.one_in(2).then_some(to));
    db.compact_range_cf(db.family(family), from.as_ref(), to.as_ref());
    Ok(say(format!("compact_range {family} {}..{}", from.show(), to.show()), db.dump()))
}

fn ingest(dice: &mut Dice, db: &DB, folder: &Path) -> Result<(), Error> {
    let family = if dice.one_in(3) { LIST } else { dice.family() };
    let (options, path) = (options(family), folder.join("ingested.sst"));
    let mut writer = SstFileWriter::create(&options);
    writer.open(&path)?;
    for key in (0..=dice.below(12)).map(|_| dice.key()).collect::<BTreeSet<_>>() {
        let write = dice.write(family);
        let result = match &write {
            Write::Put(value) => writer.put(&key, value),
            Write::Merge(value) => writer.merge(&key, value),
            Write::Delete => writer.delete(&key),
        };
        say(format!("table.{} {}={}", write.name(), key.show(), write.show()), result);
    }
    say("table.put out of order", writer.put(b"", b""));
    if !dice.one_in(3) {
        // It hides what the store has, but nothing in the same file.
        let (from, to) = dice.range();
        say(format!("table.delete_range {}..{}", from.show(), to.show()), writer.delete_range(&from, &to));
    }
    writer.finish()?;
    say(
        format!("ingest {family}"),
        db.ingest_external_file_cf(db.family(family), vec![&path]).map(|()| db.dump()),
    );
    fs::remove_file(path).expect("an ingested file is copied, not moved");
    Ok(())
}

fn checkpoint(_: &mut Dice, db: &DB, folder: &Path) -> Result<(), Error> {
    let copy = folder.join("copy");
    Ok(inspect("checkpoint", &copy, Checkpoint::new(db)?.create_checkpoint(&copy)))
}

fn backup(_: &mut Dice, db: &DB, folder: &Path) -> Result<(), Error> {
    let mut engine = BackupEngine::open(&BackupEngineOptions::new(folder.join("backups"))?, &Env::new()?)?;
    say("backup", engine.create_new_backup_flush(db, true));
    say("purge_old_backups", engine.purge_old_backups(2));
    for id in engine.get_backup_info().iter().map(|backup| backup.backup_id) {
        say(format!("verify_backup {id}"), engine.verify_backup(id));
        let copy = folder.join("copy");
        inspect(
            &format!("restore {id}"),
            &copy,
            engine.restore_from_backup(&copy, &copy, &RestoreOptions::default(), id),
        );
    }
    Ok(())
}

/// Leaves nothing unlogged, no file about to vanish, and room for small writes that start no flush.
fn settle(db: &DB) -> Result<(), Error> {
    FAMILIES.iter().for_each(|family| db.flush_family(family));
    db.wait_for_compact(&WaitForCompactOptions::default())
}

fn write_small(dice: &mut Dice, db: &DB) {
    // The id of the family that is created again and again is nobody's promise.
    let fits = |(batch, parts): &(rocksdb::WriteBatch, String)| {
        !batch.is_empty() && batch.size_in_bytes() < 1_000 && !parts.contains(SCRATCH)
    };
    let (batch, parts) = std::iter::repeat_with(|| batch(dice, db, false)).find(fits).expect("it has no end");
    say(format!("write logged {} {parts}", batch.len()), db.write(batch));
}

fn readers(dice: &mut Dice, db: &DB, folder: &Path) -> Result<(), Error> {
    settle(db)?;
    write_small(dice, db);
    let (mut options, own) = (options(""), folder.join("secondary"));
    options.set_max_open_files(-1);
    let reader = DB::open_cf_descriptors_read_only(&options, db.path(), described(&FAMILIES), false)?;
    let follow = || DB::open_cf_descriptors_as_secondary(&options, db.path(), &own, described(&FAMILIES));
    let secondary = follow()?;
    say("dump", db.dump());
    write_small(dice, db);
    for (name, instance) in [("read_only", &reader), ("secondary", &secondary)] {
        say(format!("{name}.dump"), instance.dump());
        say(format!("{name}.put"), instance.put(b"a", b"b"));
    }
    say("secondary.catch_up", secondary.try_catch_up_with_primary().map(|()| secondary.dump()));
    say("dump", db.dump());
    // Across a flush with a new one: RocksDB 11.8 gives wrong results for merges that a secondary has
    // read from the log and then finds in a table.
    drop((reader, secondary));
    settle(db)?;
    let secondary = follow()?;
    write_small(dice, db);
    settle(db)?;
    say("secondary.catch_up", secondary.try_catch_up_with_primary().map(|()| secondary.dump()));
    Ok(say("dump", db.dump()))
}

struct Contents(Vec<String>);

impl WriteBatchIteratorCf for Contents {
    fn put_cf(&mut self, family: u32, key: &[u8], value: &[u8]) {
        self.0.push(format!("put {family} {}", (key, value).show()));
    }
    fn delete_cf(&mut self, family: u32, key: &[u8]) {
        self.0.push(format!("delete {family} {}", key.show()));
    }
    fn merge_cf(&mut self, family: u32, key: &[u8], value: &[u8]) {
        self.0.push(format!("merge {family} {}", (key, value).show()));
    }
}

fn updates(dice: &mut Dice, db: &DB, _: &Path) -> Result<(), Error> {
    settle(db)?;
    // So that the log holds the number that is asked for.
    write_small(dice, db);
    let start = db.latest_sequence_number();
    (0..3).for_each(|_| write_small(dice, db));
    for update in db.get_updates_since(start)? {
        let ((number, batch), mut contents) = (update?, Contents(Vec::new()));
        batch.iterate_cf(&mut contents);
        say(format!("update +{}", number - start), contents.0);
    }
    Ok(say("latest_sequence_number", format!("+{}", db.latest_sequence_number() - start)))
}
