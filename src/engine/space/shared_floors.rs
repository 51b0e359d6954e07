//! [`SharedFloors`]: lets the stores of a pool hold one floor for each disk, and not one each.
//!
//! The floor is a file with a hard link in the directory of each store. So a store finds it also if it is
//! opened alone, and any store may be removed. A link can be made only within one mount and one project
//! quota, which is just where one store can use the space that another frees.

use super::reserve_file::{MIN_FLOOR, MIN_PIECE};
use crate::fs::Env;
use crate::fs::filename::SHARED_RESERVE;
use crate::sync::std_lock;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

/// The most floors that a store tries to link to. Each store may have a quota of its own.
const MAX_KNOWN: usize = 16;

/// A path of each floor that was used lately, the latest last.
#[derive(Debug, Default)]
pub(crate) struct SharedFloors(Mutex<Vec<PathBuf>>);

impl SharedFloors {
    /// Gives the store in `dir` a shared floor, unless it has one. After a failure it has none, and holds a
    /// floor in its own file.
    pub(super) fn join(&self, env: &dyn Env, dir: &Path) {
        let path = dir.join(SHARED_RESERVE);
        let Ok(absolute) = env.absolute(&path) else { return };
        let known = &mut *std_lock(&self.0);
        let same = if env.file_len(&path).is_ok() {
            let own = env.fingerprint(&path);
            known.iter().rposition(|other| env.fingerprint(other) == own)
        } else {
            let is_whole = |other: &Path| env.file_len(other).is_ok_and(|len| len >= MIN_FLOOR);
            let linked =
                known.iter().rposition(|other| is_whole(other) && env.hard_link(other, &path).is_ok());
            if linked.is_none() && !create(env, &path) {
                return;
            }
            linked
        };
        if let Some(replaced) = same.or((known.len() == MAX_KNOWN).then_some(0)) {
            known.remove(replaced);
        }
        known.push(absolute);
    }
}

/// Makes a whole floor, or leaves no file.
fn create(env: &dyn Env, path: &Path) -> bool {
    let is_whole = (1..=MIN_FLOOR / MIN_PIECE).all(|pieces| env.allocate(path, pieces * MIN_PIECE).is_ok());
    if !is_whole {
        let _ = env.remove_file(path);
    }
    is_whole
}
