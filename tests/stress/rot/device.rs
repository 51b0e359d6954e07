//! Bits change on a real device, beneath the file system. `.ci/deep disks` mounts the image `ESKER_IMAGE` at
//! `ESKER_DISK` through a loop device. The file system must keep no checksums of data, as ext4.

use super::kernel;
use super::reads::{self, Damage, Model};
use super::shape::{FORMATS, Shape, Values};
use crate::number;
use crate::recovery::{Check, ensure};
use esker::Db;
use esker::layers::random::Random;
use esker_tests::tally::{Tally, count};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// The bits that a trial flips.
const FLIPS: usize = 3;

#[test]
#[ignore = "damages the file system at ESKER_DISK"]
fn bits_that_change_beneath_the_file_system_give_no_wrong_answer() {
    let path = |name| PathBuf::from(std::env::var_os(name).unwrap_or_else(|| panic!("{name} is not set")));
    let image = File::options().read(true).write(true).open(path("ESKER_IMAGE")).unwrap();
    let dir = path("ESKER_DISK").join("store");
    let first = number("ESKER_SEED").unwrap_or(0);
    let trials = number("ESKER_TRIALS").unwrap_or(1000);
    let kinds = FORMATS.map(|format| (format, Values::Short));
    let mut failures = 0;
    for (format, values) in kinds.into_iter().chain([("dict", Values::Mixed), ("dict", Values::Long)]) {
        for seed in first..first + trials {
            let mut random = Random::new(seed);
            let mut shape = Shape::draw(&mut random);
            shape.format = format;
            shape.values = values;
            if let Err(error) = trial(&image, &dir, &shape, &mut random) {
                println!("FAILED: ESKER_SEED={seed}, {shape:?}: {error}");
                failures += 1;
            }
            std::fs::remove_dir_all(&dir).unwrap();
        }
        let tally = Tally::take();
        println!("{trials} trials of {format} with {values:?} values\n{tally}");
        assert!(tally.of("reads that were refused") > 0, "the store has never met the damage");
    }
    assert_eq!(failures, 0);
}

fn trial(image: &File, dir: &Path, shape: &Shape, random: &mut Random) -> Check {
    let db = shape.builder().open(dir)?;
    db.pause_compaction()?;
    let model = fill(&db, shape, random)?;
    reads::everything(&db, &model, shape, Damage::None)?;
    let mut flips = Vec::new();
    for _ in 0..FLIPS {
        let flip = Flip::draw(dir, random)?;
        flip.toggle(image)?;
        flips.push(flip);
    }
    reads::everything(&db, &model, shape, Damage::Possible)?;
    if db.resume_compaction().and_then(|()| db.compact(..)).is_err() {
        count("compactions that were refused", 1);
    }
    reads::everything(&db, &model, shape, Damage::Possible)?;
    // The failed compaction may be reported once more.
    let _ = db.close();
    flips.iter().rev().try_for_each(|flip| flip.toggle(image))?;
    reads::everything(&shape.builder().read_only(true).open(dir)?, &model, shape, Damage::None)
}

/// Writes two tables that overlap.
fn fill(db: &Db, shape: &Shape, random: &mut Random) -> Check<Model> {
    let mut model = Model::new();
    for step in [2, 50] {
        for key in (0..shape.keys()).step_by(step).map(Shape::key) {
            let value = shape.value(random);
            db.put(&key, &value)?;
            model.insert(key, value);
        }
        db.flush()?;
    }
    Ok(model)
}

/// A bit of a table.
struct Flip {
    /// It keeps the table's blocks from being given to another file.
    file: File,
    offset: u64,
    offset_in_image: u64,
    mask: u8,
}

impl Flip {
    fn draw(dir: &Path, random: &mut Random) -> Check<Flip> {
        let mut tables = Vec::from_iter(std::fs::read_dir(dir)?.map(|entry| entry.unwrap().path()));
        tables.retain(|path| path.extension().is_some_and(|extension| extension == "sst"));
        tables.sort();
        let path = tables.swap_remove(random.index(tables.len()));
        let file = File::open(&path)?;
        file.sync_all()?;
        let offset = random.below(file.metadata()?.len());
        let offset_in_image = kernel::offset_on_device(&file, offset)?;
        Ok(Flip { file, offset, offset_in_image, mask: 1 << random.index(8) })
    }

    /// Flips the bit in the image, and checks that the file then shows it.
    fn toggle(&self, image: &File) -> Check {
        let flipped = byte_at(&self.file, self.offset)? ^ self.mask;
        image.write_all_at(&[flipped], self.offset_in_image)?;
        kernel::evict(&self.file)?;
        ensure!(byte_at(&self.file, self.offset)? == flipped, "the page was not evicted");
        count("flips that the file showed", 1);
        Ok(())
    }
}

fn byte_at(file: &File, offset: u64) -> Check<u8> {
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)?;
    Ok(byte[0])
}
