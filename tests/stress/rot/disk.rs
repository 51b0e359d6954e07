//! [`Disk`]: a simulated or a real directory, in which bits are flipped and flipped back.

use esker::env::Env;
use esker::layers::random::Random;
use esker::testing::SimEnv;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

/// Holds a link to each damaged file, so that a flip can be undone under all names that the file gets.
const DAMAGED: &str = "damaged";

/// Half of the flips are this close to the end of a file, where tables have their indexes and filters.
const TAIL: usize = 4096;

enum Kind {
    Simulated(SimEnv),
    /// Only here does a flip reach the memory of a map while somebody reads it.
    Real(tempfile::TempDir),
}

struct Flip {
    link: PathBuf,
    offset: usize,
    mask: u8,
    /// The byte after the flip.
    damaged: u8,
}

pub(super) struct Disk {
    kind: Kind,
    pub(super) env: Arc<dyn Env>,
    flips: Mutex<Vec<Flip>>,
}

impl Disk {
    pub(super) fn simulated(env: SimEnv) -> Disk {
        Disk { env: Arc::new(env.clone()), kind: Kind::Simulated(env), flips: Mutex::default() }
    }

    pub(super) fn real() -> Disk {
        let kind = Kind::Real(tempfile::tempdir().unwrap());
        Disk { env: Arc::new(esker::env::LocalEnv), kind, flips: Mutex::default() }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        match &self.kind {
            Kind::Simulated(_) => PathBuf::from(name),
            Kind::Real(dir) => dir.path().join(name),
        }
    }

    /// The files in `dir` and below it, in order.
    pub(super) fn files(&self, dir: &Path) -> Vec<PathBuf> {
        let Ok(mut names) = self.env.read_dir(dir) else { return vec![dir.to_owned()] };
        names.sort();
        names.iter().flat_map(|name| self.files(&dir.join(name))).collect()
    }

    pub(super) fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        match &self.kind {
            Kind::Simulated(env) => env.read_file(path),
            Kind::Real(_) => std::fs::read(path),
        }
    }

    /// Flips a bit of a file. Returns its offset, or `None` if the file is gone or has no content.
    pub(super) fn flip(&self, path: &Path, random: &mut Random) -> Option<usize> {
        let mut flips = self.flips.lock().unwrap();
        self.env.create_dir_all(&self.path(DAMAGED)).unwrap();
        let link = self.path(DAMAGED).join(random.next_u64().to_string());
        self.env.hard_link(path, &link).ok()?;
        let content = self.read(&link).unwrap();
        // The zeros at the end of a log are room for records, which would overwrite the flip.
        let len = content.iter().rposition(|&byte| byte != 0)? + 1;
        let reach = if random.one_in(2) { len.min(TAIL) } else { len };
        let offset = len - 1 - random.index(reach);
        let mask = 1 << random.index(8);
        self.change(&link, offset, mask).unwrap();
        flips.push(Flip { link, offset, mask, damaged: content[offset] ^ mask });
        Some(offset)
    }

    /// Undoes all flips.
    pub(super) fn heal(&self) {
        for Flip { link, offset, mask, damaged } in self.flips.lock().unwrap().drain(..).rev() {
            if self.read(&link).unwrap().get(offset) == Some(&damaged) {
                self.change(&link, offset, mask).unwrap();
            }
            self.env.remove_file(&link).unwrap();
        }
    }

    fn change(&self, path: &Path, offset: usize, mask: u8) -> io::Result<()> {
        if let Kind::Simulated(env) = &self.kind {
            return env.flip(path, offset as u64, mask);
        }
        let mut file = std::fs::File::options().read(true).write(true).open(path)?;
        let mut byte = [0];
        file.seek(SeekFrom::Start(offset as u64))?;
        file.read_exact(&mut byte)?;
        file.seek(SeekFrom::Start(offset as u64))?;
        file.write_all(&[byte[0] ^ mask])
    }
}
