//! [`Schedule`]: the random steps of one seed.

use super::disk::Disk;
use super::reads::{self, Damage, Model, Walk};
use super::shape::{Shape, Values};
use crate::recovery::{Check, ensure};
use esker::layers::random::Random;
use esker::testing::SimEnv;
use esker::tools::{BackupPlace, Backups};
use esker::{Builder, Db, Slice};
use esker_tests::tally::count;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

const STORE: &str = "store";
const BACKUPS: &str = "backups";

/// Each round ends by undoing all flips.
const ROUNDS: usize = 3;
const STEPS: usize = 25;

/// A copy of the store that was reported as made.
enum Copied {
    Checkpoint(PathBuf),
    Generation(u64),
}

pub(super) struct Schedule {
    random: Random,
    shape: Shape,
    disk: Arc<Disk>,
    model: Model,
    damage: Damage,
    /// Whether a log may be damaged. An opening can take that for a torn end.
    has_damaged_log: bool,
    walks: Vec<Walk>,
    /// Values that gets have returned, each with what it must stay.
    held: Vec<(Slice, Arc<[u8]>)>,
    copies: Vec<(Copied, Model)>,
    /// What has happened so far.
    pub(super) story: String,
}

impl Schedule {
    pub(super) fn new(seed: u64) -> Schedule {
        let mut random = Random::new(seed);
        let shape = Shape::draw(&mut random);
        let (disk, kind) = match random.below(6) {
            0 => (Disk::real(), "a real disk"),
            1 => (Disk::simulated(SimEnv::new().with_memory_limit(Some(0))), "no memory for tables"),
            _ => (Disk::simulated(SimEnv::new()), "a simulated disk"),
        };
        Schedule {
            random,
            shape,
            disk: Arc::new(disk),
            model: Model::new(),
            damage: Damage::None,
            has_damaged_log: false,
            walks: Vec::new(),
            held: Vec::new(),
            copies: Vec::new(),
            story: format!("{shape:?}, {kind}:"),
        }
    }

    pub(super) fn run(&mut self) -> Check {
        for _ in 0..ROUNDS {
            let mut db = self.builder().open(self.disk.path(STORE))?;
            self.write(&db, self.shape.keys())?;
            db.flush()?;
            self.count_value_tables(&db);
            reads::everything(&db, &self.model, &self.shape, Damage::None)?;
            for _ in 0..STEPS {
                if self.random.one_in(30) && !self.has_damaged_log {
                    self.tell("reopen");
                    let Some(reopened) = self.reopen(db)? else { return self.check_healed() };
                    db = reopened;
                }
                self.step(&db)?;
            }
            self.walks.clear();
            self.disk.heal();
            self.allow(db.close(), "closings that were refused")?;
            self.check_healed()?;
        }
        Ok(())
    }

    fn builder(&self) -> Builder {
        self.shape.builder().env(self.disk.env.clone())
    }

    fn tell(&mut self, what: &str) {
        self.story.push_str(&format!(" {what};"));
    }

    /// Returns `None` if a call has failed while there may be damage.
    fn allow<T>(&self, result: esker::Result<T>, refusals: &'static str) -> Check<Option<T>> {
        if result.is_err() && self.damage == Damage::Possible {
            count(refusals, 1);
            return Ok(None);
        }
        Ok(Some(result?))
    }

    fn count_value_tables(&self, db: &Db) {
        count("value tables", db.stats().keyspaces.iter().map(|keyspace| keyspace.value_tables).sum());
    }

    fn reopen(&mut self, db: Db) -> Check<Option<Db>> {
        self.walks.clear();
        self.allow(db.close(), "closings that were refused")?;
        self.allow(self.builder().open(self.disk.path(STORE)), "openings that were refused")
    }

    fn step(&mut self, db: &Db) -> Check {
        match self.random.below(16) {
            0..=3 => self.flip(),
            4 | 5 => {
                let writes = 1 + self.random.below(self.shape.keys() / 4);
                self.write(db, writes)?;
            }
            6 | 7 => {
                self.tell("read");
                reads::everything(db, &self.model, &self.shape, self.damage)?;
            }
            8 => self.hold_values(db)?,
            9..=11 => self.walk(db)?,
            12 => self.flush(db)?,
            13 => self.compact(db)?,
            14 => self.checkpoint(db)?,
            _ => self.backup(db)?,
        }
        ensure!(self.held.iter().all(|(value, expected)| value == expected), "a held value has changed");
        Ok(())
    }

    fn any_key(&mut self) -> Vec<u8> {
        Shape::key(self.random.below(self.shape.keys()))
    }

    fn flip(&mut self) {
        let dir = if self.random.one_in(8) { BACKUPS } else { STORE };
        let mut files = self.disk.files(&self.disk.path(dir));
        if self.random.one_in(2) {
            files.retain(|path| is_table(path));
        }
        for _ in 0..files.len().min(3) {
            let path = &files[self.random.index(files.len())];
            let Some(offset) = self.disk.flip(path, &mut self.random) else { continue };
            self.tell(&format!("flip {} at {offset}", path.display()));
            self.damage = Damage::Possible;
            if is_table(path) {
                count("flips in tables", 1);
            }
            // A table may be a segment of the log under a second name.
            if dir == STORE && self.disk.read(path).is_ok_and(|bytes| is_log(path, &bytes)) {
                count("flips in logs", 1);
                self.has_damaged_log = true;
            }
        }
    }

    fn write(&mut self, db: &Db, writes: u64) -> Check {
        self.tell("write");
        // Neighbouring keys let compactions copy the blocks of other keys.
        let first = self.random.below(self.shape.keys());
        for number in (first..first + writes).map(|number| number % self.shape.keys()) {
            let key = Shape::key(number);
            let value = self.shape.value(&mut self.random);
            let is_delete = self.shape.values != Values::Long && self.random.one_in(8);
            let written = if is_delete { db.delete(&key) } else { db.put(&key, &value) };
            if self.allow(written, "writes that were refused")?.is_none() {
                return Ok(());
            }
            if is_delete {
                self.model.remove(&key);
            } else {
                self.model.insert(key, value);
            }
        }
        Ok(())
    }

    fn flush(&mut self, db: &Db) -> Check {
        self.tell("delete a range and flush");
        let first = self.random.below(self.shape.keys());
        let range = Shape::key(first)..Shape::key(first + 1 + self.random.below(10));
        if self.allow(db.delete_range(range.clone()), "writes that were refused")?.is_some() {
            self.model.retain(|key, _| !range.contains(key));
        }
        self.allow(db.flush(), "flushes that were refused")?;
        for _ in 0..self.random.below(4) {
            self.allow(db.step_background(), "compactions that were refused")?;
        }
        Ok(())
    }

    fn hold_values(&mut self, db: &Db) -> Check {
        self.tell("hold values");
        for _ in 0..self.shape.keys() / 2 {
            let key = self.any_key();
            if let Some(value) = reads::get(db, &self.model, &key, self.damage)? {
                self.held.push((value, self.model[&key].clone()));
            }
        }
        Ok(())
    }

    fn walk(&mut self, db: &Db) -> Check {
        self.tell("walk");
        if self.walks.len() < 3
            && let Some(cursor) = self.damage.allows(db.cursor())?
        {
            self.walks.push(Walk::new(cursor, &self.model));
        }
        for mut walk in std::mem::take(&mut self.walks) {
            let is_forwards = self.random.one_in(2);
            let mut steps = self.random.below(60);
            while steps > 0 && walk.step(is_forwards, self.any_key(), self.damage)? {
                count("steps of cursors after a flip", u64::from(self.damage == Damage::Possible));
                steps -= 1;
            }
            if steps == 0 {
                self.walks.push(walk);
            }
        }
        Ok(())
    }

    fn compact(&mut self, db: &Db) -> Check {
        self.tell("compact");
        let compacted = db.compact_while(.., || {
            if self.random.one_in(8) {
                self.flip();
            }
            true
        });
        self.allow(compacted, "compactions that were refused").map(drop)
    }

    fn checkpoint(&mut self, db: &Db) -> Check {
        self.tell("checkpoint");
        let dir = self.disk.path(&format!("checkpoint-{}", self.random.next_u64()));
        if self.allow(db.checkpoint(&dir), "checkpoints that were refused")?.is_some() {
            self.copies.push((Copied::Checkpoint(dir), self.model.clone()));
        }
        Ok(())
    }

    /// Between two reads of the backup, new damage may come, or all damage may pass.
    fn backup(&mut self, db: &Db) -> Check {
        let (disk, random) = (self.disk.clone(), Mutex::new(Random::new(self.random.next_u64())));
        let mut place = BackupPlace::from(self.disk.path(BACKUPS));
        if self.random.one_in(2) {
            self.tell("backup while bits change");
            self.damage = Damage::Possible;
            self.has_damaged_log = true;
            place = place.on_progress(move |_| meddle(&disk, &mut random.lock().unwrap()));
        } else {
            self.tell("backup");
        }
        if let Some(report) = self.allow(db.backup(place), "backups that were refused")? {
            self.copies.push((Copied::Generation(report.generation.number), self.model.clone()));
        }
        Ok(())
    }

    /// Undoes all flips. Whatever is damaged or wrong after that was written so.
    fn check_healed(&mut self) -> Check {
        self.tell("heal");
        self.disk.heal();
        self.damage = Damage::None;
        self.has_damaged_log = false;
        self.held.clear();
        self.check_whole(&self.disk.path(STORE), &self.model)?;
        for (copied, model) in std::mem::take(&mut self.copies) {
            let dir = match copied {
                Copied::Checkpoint(dir) => dir,
                Copied::Generation(number) => self.restore(number)?,
            };
            self.check_whole(&dir, &model).map_err(|error| format!("{}: {error}", dir.display()))?;
            self.disk.env.remove_dir_all(&dir)?;
        }
        Ok(())
    }

    fn restore(&self, generation: u64) -> Check<PathBuf> {
        count("backups that were restored", 1);
        let dir = self.disk.path(&format!("generation-{generation}"));
        Backups::open_in(self.disk.env.clone(), self.disk.path(BACKUPS))?.restore(Some(generation), &dir)?;
        Ok(dir)
    }

    fn check_whole(&self, dir: &Path, model: &Model) -> Check {
        let db = self.builder().read_only(true).open(dir)?;
        let report = db.verify()?;
        ensure!(report.is_intact(), "damage was copied: {report}");
        reads::everything(&db, model, &self.shape, Damage::None)
    }
}

fn meddle(disk: &Disk, random: &mut Random) {
    match random.below(4) {
        0 => disk.heal(),
        1 => {
            let files = disk.files(&disk.path(STORE));
            disk.flip(&files[random.index(files.len())], random);
        }
        _ => {}
    }
}

fn is_table(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "sst")
}

fn is_log(path: &Path, content: &[u8]) -> bool {
    let name = path.file_name().unwrap().to_string_lossy();
    name.ends_with(".wal") || name.starts_with("MANIFEST") || content.starts_with(b"ESKERLOG")
}
