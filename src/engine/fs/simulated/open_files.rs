//! The handles of the simulated file system: open files, maps, locks, and the guard that holds back syncs.

use super::{Fault, Op, SimEnv, SimShared, outcome, place};
use crate::fs::{DirLock, LockMode, ReadyPages, WritableFile, within};
use crate::sync::std_lock;
use esker_table::{ByteSource, Slice};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};

/// How far the ready pages of a log reach beyond its records. Writers often use them up.
const READY_BYTES: usize = 6 << 10;

/// An open file.
#[derive(Debug)]
pub(super) struct SimFile {
    pub(super) env: SimEnv,
    pub(super) id: u64,
    pub(super) path: PathBuf,
    /// Whether each append leaves zeros after its data, like a log that is written through a map.
    makes_room: AtomicBool,
}

impl SimFile {
    /// The caller has already counted this handle with `Disk::hold`.
    pub(super) fn new(env: SimEnv, id: u64, path: &Path, makes_room: bool) -> SimFile {
        env.state().descriptors += 1;
        SimFile { env, id, path: path.to_owned(), makes_room: AtomicBool::new(makes_room) }
    }

    /// Returns whether the file still has pages.
    pub(super) fn make_pages_ready(&self) -> bool {
        let disk = &mut self.env.state().disk;
        let is_mapped = self.makes_room.load(Ordering::Relaxed);
        if is_mapped {
            let len = disk.room(self.id, READY_BYTES);
            disk.file(self.id).make_ready(len);
        }
        is_mapped
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        let mut state = self.env.state();
        state.descriptors -= 1;
        state.disk.release(self.id);
    }
}

impl WritableFile for SimFile {
    fn append(&self, bytes: &[u8]) -> io::Result<()> {
        let (mut state, fault) = self.env.begin(Op::Append, &self.path, bytes.len() as u64)?;
        if self.env.is_leak(bytes) {
            state.leaks.push(self.path.clone());
        }
        let room = state.disk.room(self.id, bytes.len());
        if fault.is_none() && room < bytes.len() {
            state.disk.file(self.id).spill(&bytes[..room]);
            return Err(state.refuse_space());
        }
        let (file, half) = (state.disk.file(self.id), &bytes[..bytes.len() / 2]);
        let makes_room = self.makes_room.load(Ordering::Relaxed);
        match fault {
            None if makes_room => state.disk.append_with_room(self.id, bytes),
            // This stands for a record in place too, of which a process that dies leaves a part. A system
            // call would leave all of it.
            Some(Fault::Stop) if makes_room && file.has_records() => {
                state.disk.append_with_room(self.id, half)
            }
            None | Some(Fault::Stop) => file.append(bytes),
            Some(Fault::NoSpace) => file.spill(half),
            Some(_) => file.append(half),
        }
        outcome(fault)
    }

    fn prepare(&self) {
        if self.env.has_ready_pages {
            self.make_pages_ready();
        }
    }

    fn ready_pages(&self) -> Option<&dyn ReadyPages> {
        self.env.has_ready_pages.then_some(self)
    }

    fn appends_again(&self) -> bool {
        true
    }

    fn reserve(&self, from: u64, end: u64) -> io::Result<()> {
        let fits = self.env.change(Op::Reserve, &self.path, end, |disk| {
            let reach = disk.reach(self.id, end);
            disk.file(self.id).reserve(place(from), place(reach));
            disk.file(self.id).allocate(reach);
            Ok(reach == end)
        })?;
        if fits { Ok(()) } else { Err(self.env.state().refuse_space()) }
    }

    fn take_back(&self, end: u64) -> io::Result<()> {
        self.makes_room.store(false, Ordering::Relaxed);
        self.env.change(Op::TakeBack, &self.path, end, |disk| {
            disk.file(self.id).take_back(place(end));
            Ok(())
        })
    }

    fn sync(&self) -> io::Result<()> {
        self.env.shared.gate.pass();
        let (mut state, fault) = self.env.begin(Op::Sync, &self.path, 0)?;
        match fault {
            None => state.disk.file(self.id).sync(),
            Some(Fault::Stop) => {}
            Some(_) => state.disk.file(self.id).lose(),
        }
        state.disk.report(self.id);
        outcome(fault)
    }
}

/// A file opened for positioned reads.
pub(super) struct SimSource {
    pub(super) file: SimFile,
    pub(super) len: u64,
}

impl ByteSource for SimSource {
    fn len(&self) -> u64 {
        self.len
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        let file = &self.file;
        file.env.look(Op::Read, &file.path, len as u64, |state| {
            let live = &state.disk.file(file.id).live;
            Ok(Slice::copy_from(&live[within(self.len.min(live.len() as u64), offset, len as u64)?]))
        })
    }

    fn is_mapped(&self) -> bool {
        false
    }
}

/// A mapped file. Each read shows the file as it is then, because a kernel may have evicted the page and read
/// it again.
pub(super) struct SimMap {
    pub(super) env: SimEnv,
    pub(super) path: PathBuf,
    pub(super) len: u64,
    /// The file, whose space the map holds.
    pub(super) id: u64,
}

impl Drop for SimMap {
    fn drop(&mut self) {
        self.env.state().disk.release(self.id);
    }
}

impl ByteSource for SimMap {
    fn len(&self) -> u64 {
        self.len
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        let mut state = self.env.state();
        let live = &state.disk.file(self.id).live;
        Ok(Slice::copy_from(&live[within(self.len.min(live.len() as u64), offset, len as u64)?]))
    }

    fn is_mapped(&self) -> bool {
        true
    }

    fn populate(&self, _offset: u64, len: usize) -> io::Result<()> {
        self.env.look(Op::Populate, &self.path, len as u64, |_| Ok(()))
    }
}

/// A held lock.
#[derive(Debug)]
pub(super) struct SimLock {
    pub(super) env: SimEnv,
    /// `None` if a reader found no file to lock.
    pub(super) id: Option<u64>,
    pub(super) mode: LockMode,
}

impl DirLock for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        let mut state = self.env.state();
        if let Some(holders) = self.id.and_then(|id| state.locks.get_mut(&id)) {
            match self.mode {
                LockMode::Exclusive => holders.writer = false,
                LockMode::Shared => holders.readers -= 1,
            }
        }
    }
}

/// A gate at which syncs wait while any `HeldSyncs` guard exists.
#[derive(Debug, Default)]
pub(super) struct Gate {
    state: Mutex<GateState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct GateState {
    /// The number of guards that keep the gate closed.
    held: usize,
    waiting: usize,
}

impl Gate {
    fn pass(&self) {
        let mut state = std_lock(&self.state);
        state.waiting += 1;
        self.changed.notify_all();
        while state.held > 0 {
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        state.waiting -= 1;
    }
}

/// Holds back syncs of files as long as it lives; see [`SimEnv::hold_syncs`].
#[derive(Debug)]
pub struct HeldSyncs {
    shared: Arc<SimShared>,
}

impl HeldSyncs {
    pub(super) fn new(shared: Arc<SimShared>) -> HeldSyncs {
        std_lock(&shared.gate.state).held += 1;
        HeldSyncs { shared }
    }

    /// Waits until at least `count` syncs are held back.
    pub fn wait_for(&self, count: usize) {
        let gate = &self.shared.gate;
        drop(gate.changed.wait_while(std_lock(&gate.state), |state| state.waiting < count));
    }

    /// How many syncs are held back now.
    pub fn waiting(&self) -> usize {
        std_lock(&self.shared.gate.state).waiting
    }
}

impl Drop for HeldSyncs {
    fn drop(&mut self) {
        std_lock(&self.shared.gate.state).held -= 1;
        self.shared.gate.changed.notify_all();
    }
}
