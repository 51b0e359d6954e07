//! [`Marks`]: an empty file beside each replaced table that is still on disk, for example because a cursor
//! reads it.
//!
//! A repair that has lost the MANIFEST would otherwise take such a table for a live one. That would bring
//! back the keys that were deleted since, and undo what hooks have done. Nothing else needs the marks, so
//! they are not synced, and a failure is no error.

use crate::context::StoreContext;
use crate::fs;
use crate::fs::filename::FileName;
use crate::sync::std_lock;
use std::collections::BTreeSet;
use std::sync::Mutex;

/// The numbers of the tables that have a mark.
#[derive(Debug, Default)]
pub(crate) struct Marks(Mutex<BTreeSet<u64>>);

impl Marks {
    /// Marks the replaced tables, and removes the marks of those that are gone. The next call repeats what
    /// fails.
    pub(super) fn update(&self, store: &StoreContext) {
        let mut marked = std_lock(&self.0);
        // A store that is closed may no longer own its directory. The next opening removes all marks.
        if store.health.check_writable().is_err() {
            return;
        }
        let replaced = store.versions.with_state(|state| state.obsolete.clone());
        let path = |number| FileName::Replaced(number).path(&store.dir);
        marked.retain(|&number| {
            replaced.contains(&number) || fs::remove_if_there(&*store.env, &path(number)).is_err()
        });
        for number in replaced {
            if !marked.contains(&number) && store.env.create(&path(number)).is_ok() {
                marked.insert(number);
            }
        }
    }
}
