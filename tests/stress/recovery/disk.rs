//! [`Disk`]: a simulated disk, or the folder of a real one.

use esker::env::{Background, Env, LocalEnv};
use esker::layers::random::Random;
use esker::testing::SimEnv;
use esker_tests::tally::count;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The folder of the other program.
const OTHERS: &str = "others";

pub(super) struct Disk {
    pub(super) simulated: Option<SimEnv>,
    pub(super) root: PathBuf,
    /// Its size, unless it is roomy. Each store has enough keys to write this much.
    pub(super) bytes: u64,
    pub(super) is_roomy: bool,
    pub(super) description: String,
}

impl Disk {
    pub(super) fn simulated(random: &mut Random) -> Disk {
        let (bytes, is_roomy) = (random.pick(&[8, 12, 20]) << 20, random.one_in(4));
        let (background, is_late) =
            (random.pick(&[Background::Stepped, Background::Threads]), random.one_in(2));
        let env = SimEnv::new().with_background(background);
        env.set_capacity(Some(if is_roomy { 1 << 40 } else { bytes }));
        if is_late {
            env.report_space_late();
        }
        let description = format!("{} MiB, roomy: {is_roomy}, late: {is_late}, {background:?}", bytes >> 20);
        Disk { simulated: Some(env), root: "/".into(), bytes, is_roomy, description }
    }

    pub(super) fn env(&self) -> Arc<dyn Env> {
        match &self.simulated {
            Some(env) => Arc::new(env.clone()),
            None => Arc::new(LocalEnv),
        }
    }

    pub(super) fn has_threads(&self) -> bool {
        self.env().background() == Background::Threads
    }

    /// Only simulated time passes.
    pub(super) fn pass(&self, seconds: u64) {
        self.simulated.iter().for_each(|env| env.advance(Duration::from_secs(seconds)));
    }

    /// The bytes of the files in `dir` whose names end with `suffix`.
    pub(super) fn bytes_in(&self, dir: &Path, suffix: &str) -> u64 {
        let env = self.env();
        let names = env.read_dir(dir).unwrap_or_default().into_iter().filter(|name| name.ends_with(suffix));
        names.filter_map(|name| env.file_len(&dir.join(name)).ok()).sum()
    }

    /// Lets another program take the last block.
    pub(super) fn fill(&self) {
        count("disks that others filled", 1);
        if let Some(env) = &self.simulated {
            return env.set_capacity(Some(env.used_space()));
        }
        let (env, dir) = (self.env(), self.root.join(OTHERS));
        let files = env.create_dir_all(&dir).and_then(|()| env.read_dir(&dir));
        let Ok(file) = files.and_then(|files| env.create(&dir.join(files.len().to_string()))) else { return };
        // Root could also take the blocks that ext4 reserves. What a store frees would then refill those.
        let is_ext4 = self.root.join("lost+found").exists();
        let has_room = || !is_ext4 || env.free_space(&dir).is_some_and(|free| free > 0);
        for len in [1 << 20, 4096, 4096] {
            while has_room() && file.append(&vec![1; len]).is_ok() {}
            let _ = file.sync();
        }
    }

    /// Lets that program remove its files.
    pub(super) fn give_back(&self) {
        match &self.simulated {
            Some(env) => env.set_capacity(Some(if self.is_roomy { 1 << 40 } else { self.bytes })),
            None => drop(self.env().remove_dir_all(&self.root.join(OTHERS))),
        }
    }
}
