//! What a crash leaves on the disk.

use super::disk::{Disk, File, SECTOR};
use esker_table::random::Random;

/// What a power loss does to data and names that were never synced. Synced data always stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashMode {
    /// All of it is lost.
    LoseAll,
    /// All of it is kept.
    KeepAll,
    /// Each sector, each length and each name change is lost or kept independently, as the seed decides. A
    /// rename is one change: the file has the old name or the new one.
    Subset(u64),
    /// All of it is kept, except for a part of the last sector of each unsynced file. The seed decides where
    /// the sector is torn.
    TornLast(u64),
}

/// The disk after a power loss.
pub(super) fn after_power_loss(disk: &Disk, mode: CrashMode) -> Disk {
    let mut random = Random::new(match mode {
        CrashMode::Subset(seed) | CrashMode::TornLast(seed) => seed,
        _ => 0,
    });
    // Each unsynced sector or name change survives with a probability of `survivors` / 8. The probability
    // varies: if it were always one half, a crash would almost never lose just one piece of many.
    let survivors = [1, 4, 4, 7][random.below(4) as usize];
    let mut disk = disk.clone();
    for change in std::mem::take(&mut disk.pending) {
        let kept = match mode {
            CrashMode::LoseAll => false,
            CrashMode::KeepAll | CrashMode::TornLast(_) => true,
            CrashMode::Subset(_) => random.below(8) < survivors,
        };
        if kept {
            disk.apply(&change);
        }
    }
    for dir in disk.dirs.values_mut() {
        dir.live = dir.durable.clone();
    }
    // Sorted, so that a seed always gives the same result.
    let mut files: Vec<_> = disk.files.iter_mut().collect();
    files.sort_by_key(|(id, _)| **id);
    for (_, file) in files {
        let content = match mode {
            CrashMode::LoseAll => file.durable.clone(),
            CrashMode::KeepAll => file.kept(),
            CrashMode::Subset(_) => subset(file, survivors, &mut random),
            CrashMode::TornLast(_) => torn(file, &mut random),
        };
        file.settle(content);
        file.forget_handles();
    }
    disk.report_all();
    disk
}

/// The disk after the process was killed. Everything written is still in the page cache, and no more durable
/// than before.
pub(super) fn after_kill(disk: &Disk) -> Disk {
    let mut disk = disk.clone();
    disk.files.values_mut().for_each(File::forget_handles);
    disk
}

fn subset(file: &File, survivors: u64, random: &mut Random) -> Vec<u8> {
    let (old, new) = (&file.durable, file.kept());
    if *old == new {
        return new;
    }
    let (short, long) = (old.len().min(new.len()), old.len().max(new.len()));
    let len = match random.below(4) {
        0 => old.len(),
        1 => short + random.below((long - short + 1) as u64) as usize,
        _ => new.len(),
    };
    let mut content = vec![0; len];
    for start in (0..len).step_by(SECTOR) {
        let source = if random.below(8) < survivors { &new } else { old };
        let end = (start + SECTOR).min(len).min(source.len());
        if start < end {
            content[start..end].copy_from_slice(&source[start..end]);
        }
    }
    content
}

fn torn(file: &File, random: &mut Random) -> Vec<u8> {
    let (old, mut new) = (&file.durable, file.kept());
    if *old == new || new.is_empty() {
        return new;
    }
    let last = (new.len() - 1) / SECTOR * SECTOR;
    let cut = last + random.below((new.len() - last) as u64) as usize;
    for (at, byte) in new.iter_mut().enumerate().skip(cut) {
        *byte = old.get(at).copied().unwrap_or(0);
    }
    if random.below(2) == 0 {
        // The new length is lost too.
        new.truncate(cut.max(old.len()));
    }
    new
}
