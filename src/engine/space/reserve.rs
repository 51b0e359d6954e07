//! [`Reserve`]: the space that a store holds, in a file of its own and perhaps in a
//! [shared floor](super::SharedFloors). Lengths are those of both files together.
//!
//! The shared floor is filled first and lent last. All that a store has accepted is covered by its own file,
//! which no other store can take.

use super::reserve_file::{MIN_FLOOR, MIN_PIECE, ReserveFile, round_up};
use crate::fs::Env;
use crate::fs::filename::{RESERVE, SHARED_RESERVE};
use std::path::Path;
use std::sync::Arc;

/// The lengths of the two files.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lengths {
    own: u64,
    shared: u64,
}

/// See the head of this file.
#[derive(Debug)]
pub(super) struct Reserve {
    own: ReserveFile,
    /// Other stores resize it too, so its length is read anew for each use.
    shared: ReserveFile,
    /// The bytes that only small writes may take.
    pub(super) floor: u64,
}

impl Reserve {
    /// It holds nothing until it is [opened](Reserve::open).
    pub(super) fn new(env: &Arc<dyn Env>, dir: &Path) -> Reserve {
        let [own, shared] =
            [RESERVE, SHARED_RESERVE].map(|name| ReserveFile::new(env.clone(), dir.join(name)));
        Reserve { own, shared, floor: MIN_FLOOR }
    }

    /// Takes over what the last opening has left, if the free space `is_known`.
    pub(super) fn open(&mut self, is_known: bool) {
        self.own.open(is_known);
        if is_known {
            self.shared.open_shared();
        }
    }

    /// Leaves the files to the next opening.
    pub(super) fn close(&mut self) {
        self.own.close();
        self.shared.close();
    }

    /// Gives all space back, but leaves the shared floor to the other stores.
    pub(super) fn give_up(&mut self) {
        self.own.shrink(0);
        self.shared.remove();
    }

    /// The floor takes whole pieces. The rest of its last one cannot be lent, so no write may count on it.
    pub(super) fn set_floor(&mut self, bytes: u64) {
        let Lengths { own, shared } = self.divide(bytes);
        self.floor = round_up(own) + shared;
    }

    pub(super) fn note_removal(&mut self) {
        (self.own.has_removed, self.shared.has_removed) = (true, true);
    }

    pub(super) fn held(&self) -> u64 {
        let Lengths { own, shared } = self.lengths();
        own + shared
    }

    pub(super) fn lengths(&self) -> Lengths {
        Lengths { own: self.own.held(), shared: self.shared.len_on_disk() }
    }

    /// The lengths that a reserve of so many bytes should have.
    pub(super) fn divide(&self, bytes: u64) -> Lengths {
        let shared = if self.shared.is_open() { bytes.min(MIN_FLOOR) } else { 0 };
        Lengths { own: bytes - shared, shared }
    }

    /// See [`ReserveFile::grow`].
    pub(super) fn grow(&mut self, wanted: u64, free: u64) -> bool {
        let (wanted, before) = (self.divide(wanted), self.shared.look_again());
        let has_room = self.shared.grow(wanted.shared, free);
        let left = free.saturating_sub(self.shared.held().saturating_sub(before));
        self.own.grow(wanted.own, left) && has_room
    }

    /// Grows to the floor of an empty store. That creates its own file, also if the floor is shared.
    pub(super) fn hold_floor(&mut self, free: u64) {
        self.grow(MIN_FLOOR + if self.shared.is_open() { MIN_PIECE } else { 0 }, free);
    }

    /// Takes back what is left of the loans since the files had these lengths.
    pub(super) fn grow_back(&mut self, before: Lengths, free: impl Fn() -> u64) {
        self.shared.look_again();
        for (file, before) in [(&mut self.own, before.own), (&mut self.shared, before.shared)] {
            if file.held() < before {
                file.grow_back(before, free());
            }
        }
    }

    /// Gives back the pieces beyond `wanted` bytes. Returns how many bytes it has freed.
    pub(super) fn shrink(&mut self, wanted: u64) -> u64 {
        self.own.shrink(wanted.saturating_sub(self.shared.look_again()))
    }

    /// Frees at least `bytes` for a write, but keeps `kept` bytes, which are nothing or the floor. Returns
    /// how many it has freed.
    pub(super) fn lend(&mut self, bytes: u64, kept: u64) -> u64 {
        let kept = self.divide(kept);
        let lent = self.own.lend(bytes, round_up(kept.own));
        if lent >= bytes {
            return lent;
        }
        self.shared.look_again();
        lent + self.shared.lend(bytes - lent, kept.shared)
    }
}
