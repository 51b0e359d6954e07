//! [`SimEnv`]: a file system in memory that can fail like a real one, with a clock that tests set.
//!
//! It tracks what was synced: the data of files by sector, and the names in directories. Every call has a
//! number. At any number the power can fail or the device can return an error. A crash then yields a disk as
//! a machine could find it afterwards. If background work is stepped (the default), a store makes the same
//! calls in the same order every time, so the number and the seed reproduce a failure.

mod call;
mod crash;
mod disk;
mod open_files;
mod pages;

pub use call::{Call, Fault, Op, PowerLoss};
pub use crash::CrashMode;
pub use open_files::HeldSyncs;

use super::{Background, DirLock, Env, LockMode, TableQuota, WritableFile};
use crate::sync::std_lock;
#[cfg(test)]
use disk::SECTOR;
use disk::{Disk, Id, Inode};
use esker_table::ByteSource;
use open_files::{Gate, SimFile, SimLock, SimMap, SimSource};
use std::collections::HashMap;
use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// See [`SimEnv::report_space_late`].
const LATEST_REPORT: Duration = Duration::from_secs(30);

/// A file system in memory with a clock that tests set. Clones share everything.
///
/// ```
/// use esker::testing::{CrashMode, Fault, SimEnv};
/// use esker::env::{Env, WritableFile};
/// use std::path::Path;
///
/// let env = SimEnv::new();
/// let file = env.create(Path::new("log")).unwrap();
/// env.sync_dir(Path::new("")).unwrap();
/// file.append(b"durable").unwrap();
/// file.sync().unwrap();
/// file.append(b", and not").unwrap();
/// let after = env.power_loss(CrashMode::LoseAll);
/// assert_eq!(after.read_file("log").unwrap(), b"durable");
/// ```
#[derive(Clone, Debug)]
pub struct SimEnv {
    shared: Arc<SimShared>,
    background: Background,
    memory_limit: Option<u64>,
    quota: Arc<TableQuota>,
    forbidden: &'static [&'static [u8]],
    has_ready_pages: bool,
}

#[derive(Debug)]
struct SimShared {
    state: Mutex<SimState>,
    gate: Gate,
}

impl SimShared {
    fn new(disk: Disk, clock: Duration) -> Arc<SimShared> {
        let state = Mutex::new(SimState { disk, clock, ..SimState::default() });
        Arc::new(SimShared { state, gate: Gate::default() })
    }
}

#[derive(Debug, Default)]
struct SimState {
    leaks: Vec<PathBuf>,
    disk: Disk,
    locks: HashMap<Id, Holders>,
    calls: u64,
    /// The planned faults, each with the numbers of the calls that it meets.
    rules: Vec<(RangeInclusive<u64>, Fault)>,
    stopped: bool,
    fired: u64,
    trace: Option<Vec<Call>>,
    clock: Duration,
    /// How many milliseconds the time of day is ahead of `clock`.
    clock_error: i64,
    descriptors: usize,
    /// Each running thread holds a clone.
    threads: Arc<()>,
}

impl SimState {
    /// The error of a call that exceeds the disk's capacity.
    fn refuse_space(&mut self) -> io::Error {
        self.fired += 1;
        Fault::NoSpace.error()
    }
}

/// Who holds a lock.
#[derive(Clone, Copy, Debug, Default)]
struct Holders {
    writer: bool,
    readers: usize,
}

impl Default for SimEnv {
    fn default() -> SimEnv {
        SimEnv::new()
    }
}

impl SimEnv {
    /// An empty disk. The clock stands at a fixed time in 2024, and background work is
    /// [stepped](Background::Stepped).
    pub fn new() -> SimEnv {
        let shared = SimShared::new(Disk::default(), Duration::from_secs(1_704_067_200));
        SimEnv {
            shared,
            background: Background::Stepped,
            memory_limit: None,
            quota: TableQuota::unlimited(),
            forbidden: &[],
            has_ready_pages: false,
        }
    }

    /// Sets how background work runs. The disk stays the same.
    #[must_use]
    pub fn with_background(mut self, background: Background) -> SimEnv {
        self.background = background;
        self
    }

    /// Sets the memory size of the simulated machine. The disk stays the same. `None` means unlimited memory.
    #[must_use]
    pub fn with_memory_limit(mut self, bytes: Option<u64>) -> SimEnv {
        self.memory_limit = bytes;
        self
    }

    /// Gives this handle and its clones a new [quota](Env::table_quota), as if they were a process. `open`
    /// tables may stay open, as many more until they are evicted, and as many have a descriptor. `held` maps
    /// and as many descriptors may keep removed files.
    #[must_use]
    pub fn with_table_quota(mut self, open: usize, held: usize) -> SimEnv {
        self.quota = TableQuota::new(open, held);
        self
    }

    /// Makes this handle and its clones watch for these byte strings in everything that they append. See
    /// [`leaks`](SimEnv::leaks).
    #[must_use]
    pub fn with_forbidden(mut self, markers: &'static [&'static [u8]]) -> SimEnv {
        self.forbidden = markers;
        self
    }

    /// Lets writers fill the pages of a mapped log side by side, as on Linux. Such a write is no call, and
    /// meets no [`Fault`].
    #[must_use]
    pub fn with_ready_pages(mut self) -> SimEnv {
        self.has_ready_pages = true;
        self
    }

    fn is_leak(&self, bytes: &[u8]) -> bool {
        self.forbidden
            .iter()
            .any(|marker| bytes.windows(marker.len()).any(|part| part[0] == marker[0] && part == *marker))
    }

    /// The files to which [forbidden](SimEnv::with_forbidden) bytes were appended since the last crash.
    pub fn leaks(&self) -> Vec<PathBuf> {
        self.state().leaks.clone()
    }

    fn state(&self) -> MutexGuard<'_, SimState> {
        std_lock(&self.shared.state)
    }

    /// Sets the size of the disk in bytes, which outlasts crashes. `None`, the default, means unlimited. A
    /// call that needs more fails as with [`Fault::NoSpace`], and counts as a [fault](SimEnv::faults_fired).
    /// [`Env::free_space`] reports what is left.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state().disk.capacity = bytes;
    }

    /// Makes [`Env::free_space`] lag as on btrfs, also after crashes. Written bytes count as free until their
    /// file is synced, and freed ones as taken. The report is right again after [`Env::update_free_space`],
    /// and when the clock advances by 30 seconds at once.
    pub fn report_space_late(&self) {
        let disk = &mut self.state().disk;
        disk.reported = Some(disk.spaces().collect());
    }

    /// The bytes that files take, in blocks of 4 KiB. A removed file counts while it is open or mapped.
    pub fn used_space(&self) -> u64 {
        self.state().disk.used()
    }

    /// How many files are open. Maps and locks do not count.
    pub fn descriptors(&self) -> usize {
        self.state().descriptors
    }

    /// How many threads of [`Env::spawn`] are running.
    pub fn threads(&self) -> usize {
        Arc::strong_count(&self.state().threads) - 1
    }

    /// The number of calls so far, which is also the number of the next call.
    pub fn calls(&self) -> u64 {
        self.state().calls
    }

    /// Makes call `number` fail, if calls of its kind can fail in this way.
    pub fn fail_at(&self, number: u64, fault: Fault) {
        self.state().rules.push((number..=number, fault));
    }

    /// Makes call `number` and all later calls fail, if calls of their kind can fail in this way.
    pub fn fail_from(&self, number: u64, fault: Fault) {
        self.state().rules.push((number..=u64::MAX, fault));
    }

    /// Removes all planned faults. Does not undo a power failure that has already happened.
    pub fn clear_faults(&self) {
        self.state().rules.clear();
    }

    /// How many calls failed because of a fault. Calls after a power failure do not count.
    pub fn faults_fired(&self) -> u64 {
        self.state().fired
    }

    /// Whether the power has failed; see [`Fault::Stop`].
    pub fn is_stopped(&self) -> bool {
        self.state().stopped
    }

    /// Starts to record all calls. Forgets those that were recorded before.
    pub fn start_trace(&self) {
        self.state().trace = Some(Vec::new());
    }

    /// The recorded calls. [`Call`]'s `Display` prints one as a line.
    pub fn trace(&self) -> Vec<Call> {
        self.state().trace.clone().unwrap_or_default()
    }

    /// Returns the machine after a power loss at this moment: its disk and clock, without locks and planned
    /// faults. The new environment counts its calls from 0. This one stays as it is.
    #[must_use]
    pub fn power_loss(&self, mode: CrashMode) -> SimEnv {
        let state = self.state();
        SimEnv {
            shared: SimShared::new(crash::after_power_loss(&state.disk, mode), state.clock),
            ..self.clone()
        }
    }

    /// The machine after the process was killed: written data is readable, but no more durable than before.
    /// This environment does not change.
    #[must_use]
    pub fn kill(&self) -> SimEnv {
        let state = self.state();
        SimEnv { shared: SimShared::new(crash::after_kill(&state.disk), state.clock), ..self.clone() }
    }

    /// Advances the clock.
    pub fn advance(&self, by: Duration) {
        let mut state = self.state();
        state.clock += by;
        if by >= LATEST_REPORT {
            state.disk.report_all();
        }
    }

    /// Sets the time of day so many milliseconds ahead of the true time, or behind it, until the next call,
    /// kill or power loss. The monotonic clock does not jump.
    pub fn set_clock_error(&self, millis: i64) {
        self.state().clock_error = millis;
    }

    /// Makes every sync of a file wait until the returned guard is dropped. Other calls continue.
    #[must_use]
    pub fn hold_syncs(&self) -> HeldSyncs {
        HeldSyncs::new(self.shared.clone())
    }

    /// The content of a file as readers see it. This and the following methods do not count as calls.
    ///
    /// # Errors
    /// If the file does not exist.
    pub fn read_file(&self, path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
        Ok(self.state().disk.file_at(path.as_ref())?.live.clone())
    }

    /// Creates a file or replaces its content, durably. For tests that damage files.
    ///
    /// # Errors
    /// If the directory does not exist.
    pub fn write_file(&self, path: impl AsRef<Path>, content: &[u8]) -> io::Result<()> {
        let mut state = self.state();
        let id = state.disk.create(path.as_ref())?;
        state.disk.file(id).settle(content.to_vec());
        if let Some(parent) = path.as_ref().parent() {
            let dir = state.disk.find_dir(parent)?;
            state.disk.sync_names(dir);
        }
        Ok(())
    }

    /// Flips bits of one byte of a file, in the page cache and on the device.
    ///
    /// # Errors
    /// If the file does not exist.
    pub fn flip(&self, path: impl AsRef<Path>, offset: u64, mask: u8) -> io::Result<()> {
        self.state().disk.file_at(path.as_ref())?.flip(offset as usize, mask);
        Ok(())
    }

    /// How many bytes of a file a power loss could destroy now.
    ///
    /// # Errors
    /// If the file does not exist.
    pub fn unsynced_bytes(&self, path: impl AsRef<Path>) -> io::Result<u64> {
        Ok(self.state().disk.file_at(path.as_ref())?.unsynced() as u64)
    }

    /// All files by their paths from the root, with their lengths.
    pub fn files(&self) -> Vec<(String, u64)> {
        let mut state = self.state();
        let paths = state.disk.paths();
        paths.into_iter().map(|(path, id)| (path, state.disk.file(id).live.len() as u64)).collect()
    }

    /// Numbers a call and returns its fault, if one is planned. After a power failure, calls fail and are not
    /// counted.
    fn begin(&self, op: Op, path: &Path, len: u64) -> io::Result<(MutexGuard<'_, SimState>, Option<Fault>)> {
        let mut state = self.state();
        if state.stopped {
            return Err(Fault::Stop.error());
        }
        let number = state.calls;
        state.calls += 1;
        if let Some(trace) = &mut state.trace {
            trace.push(Call { number, op, path: path.to_owned(), len });
        }
        let rule = state.rules.iter().find(|(numbers, fault)| numbers.contains(&number) && fault.meets(op));
        let fault = rule.map(|&(_, fault)| fault);
        state.fired += u64::from(fault.is_some());
        state.stopped = fault == Some(Fault::Stop);
        Ok((state, fault))
    }

    /// Runs a call that changes directory entries or a file's zeros. A failed call has no effect, unless the
    /// fault is a power failure. In that case the change is made but is not durable, except that a new
    /// directory is always durable.
    fn change<T>(
        &self,
        op: Op,
        path: &Path,
        len: u64,
        act: impl FnOnce(&mut Disk) -> io::Result<T>,
    ) -> io::Result<T> {
        match self.begin(op, path, len)? {
            (mut state, None) => act(&mut state.disk),
            (mut state, Some(fault)) => {
                if fault == Fault::Stop {
                    // The result does not matter any more.
                    let _ = act(&mut state.disk);
                }
                Err(fault.error())
            }
        }
    }

    /// Runs a call that changes a file and syncs it.
    fn change_durably(
        &self,
        op: Op,
        path: &Path,
        len: u64,
        act: impl FnOnce(&mut disk::File),
    ) -> io::Result<()> {
        let (mut state, fault) = self.begin(op, path, len)?;
        if !matches!(fault, Some(Fault::Io | Fault::NoDescriptors)) {
            let file = state.disk.file_at(path)?;
            act(file);
            match fault {
                None => file.sync(),
                Some(Fault::FailedSync) => file.lose(),
                Some(_) => {}
            }
        }
        outcome(fault)
    }

    /// Runs a call that has no effect if it fails, even if the fault is a power failure.
    fn look<T>(
        &self,
        op: Op,
        path: &Path,
        len: u64,
        act: impl FnOnce(&mut SimState) -> io::Result<T>,
    ) -> io::Result<T> {
        let (mut state, fault) = self.begin(op, path, len)?;
        outcome(fault).and_then(|()| act(&mut state))
    }

    fn create_file(&self, path: &Path, makes_room: bool) -> io::Result<Box<dyn WritableFile>> {
        let id = self.change(Op::Create, path, 0, |disk| {
            let id = disk.create(path)?;
            disk.file(id).truncate(0);
            disk.hold(id);
            Ok(id)
        })?;
        Ok(Box::new(SimFile::new(self.clone(), id, path, makes_room)))
    }
}

/// The result of a call that has met `fault`.
fn outcome(fault: Option<Fault>) -> io::Result<()> {
    fault.map_or(Ok(()), |fault| Err(fault.error()))
}

/// An offset or a length as an index into the bytes of a file.
fn place(at: u64) -> usize {
    usize::try_from(at).unwrap_or(usize::MAX)
}

impl Env for SimEnv {
    fn create(&self, path: &Path) -> io::Result<Box<dyn WritableFile>> {
        self.create_file(path, false)
    }

    fn create_mapped(&self, path: &Path) -> io::Result<Box<dyn WritableFile>> {
        self.create_file(path, true)
    }

    fn reopen(&self, path: &Path, len: u64, is_mapped: bool) -> io::Result<Box<dyn WritableFile>> {
        let id = self.look(Op::Open, path, len, |state| {
            let id = state.disk.find_file(path)?;
            state.disk.hold(id);
            state.disk.file(id).append_at(place(len));
            Ok(id)
        })?;
        Ok(Box::new(SimFile::new(self.clone(), id, path, is_mapped)))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn ByteSource>> {
        let (id, len) = self.look(Op::Open, path, 0, |state| {
            let id = state.disk.find_file(path)?;
            state.disk.hold(id);
            Ok((id, state.disk.file(id).live.len() as u64))
        })?;
        Ok(Arc::new(SimSource { file: SimFile::new(self.clone(), id, path, false), len }))
    }

    fn map(&self, path: &Path, len: u64) -> io::Result<Arc<dyn ByteSource>> {
        let id = self.look(Op::Map, path, 0, |state| {
            let id = state.disk.find_file(path)?;
            if state.disk.file(id).live.len() < place(len) {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            state.disk.hold(id);
            Ok(id)
        })?;
        Ok(Arc::new(SimMap { env: self.clone(), path: path.to_owned(), len, id }))
    }

    fn truncate(&self, path: &Path, len: u64) -> io::Result<()> {
        self.change_durably(Op::Truncate, path, len, |file| file.truncate(place(len)))
    }

    fn write_again(&self, path: &Path, from: u64, end: u64) -> io::Result<()> {
        self.change_durably(Op::WriteAgain, path, end, |file| file.write_again(place(from), place(end)))
    }

    fn sync_beside_writer(&self, path: &Path) -> io::Result<()> {
        self.look(Op::Sync, path, 0, |state| state.disk.file_at(path).map(disk::File::sync))
    }

    fn file_len(&self, path: &Path) -> io::Result<u64> {
        self.look(Op::FileLen, path, 0, |state| {
            state.disk.file_at(path).map(|file| file.allocated.max(file.live.len() as u64))
        })
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<String>> {
        self.look(Op::ReadDir, path, 0, |state| {
            let dir = state.disk.find_dir(path)?;
            Ok(state.disk.dirs[&dir].live.keys().cloned().collect())
        })
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.change(Op::CreateDirAll, path, 0, |disk| disk.create_dir_all(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.change(Op::RemoveDirAll, path, 0, |disk| disk.remove(path, true))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.change(Op::RemoveFile, path, 0, |disk| disk.remove(path, false))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change(Op::Rename, from, 0, |disk| disk.rename(from, to))
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change(Op::HardLink, from, 0, |disk| disk.link(from, to))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        // A failed call leaves the changes as they are. A later sync can still make them durable.
        self.look(Op::SyncDir, path, 0, |state| {
            let dir = state.disk.find_dir(path)?;
            state.disk.sync_names(dir);
            Ok(())
        })
    }

    fn lock(&self, path: &Path, mode: LockMode) -> io::Result<Box<dyn DirLock>> {
        let id = self.look(Op::Lock, path, 0, |state| {
            let id = match (state.disk.find(path), mode) {
                (Ok(Inode::File(id)), _) => id,
                (Err(error), LockMode::Shared) if error.kind() == io::ErrorKind::NotFound => {
                    return Ok(None);
                }
                _ => state.disk.create(path)?,
            };
            let holders = state.locks.entry(id).or_default();
            match mode {
                _ if holders.writer => return Err(io::ErrorKind::WouldBlock.into()),
                LockMode::Exclusive if holders.readers > 0 => return Err(io::ErrorKind::WouldBlock.into()),
                LockMode::Exclusive => holders.writer = true,
                LockMode::Shared => holders.readers += 1,
            }
            Ok(Some(id))
        })?;
        Ok(Box::new(SimLock { env: self.clone(), id, mode }))
    }

    fn now_millis(&self) -> u64 {
        let state = self.state();
        (state.clock.as_millis() as u64).saturating_add_signed(state.clock_error)
    }

    fn monotonic(&self) -> Duration {
        self.state().clock
    }

    fn free_space(&self, _dir: &Path) -> Option<u64> {
        self.state().disk.reported_free()
    }

    fn update_free_space(&self, _dir: &Path) {
        self.state().disk.report_all();
    }

    fn allocate(&self, path: &Path, len: u64) -> io::Result<()> {
        let grows = !self.state().disk.file_at(path).is_ok_and(|file| file.allocated >= len);
        self.change(if grows { Op::Reserve } else { Op::TakeBack }, path, len, |disk| {
            let id = disk.create(path)?;
            if disk.reach(id, len) < len {
                return Err(Fault::NoSpace.error());
            }
            disk.file(id).allocated = len;
            disk.report(id);
            Ok(())
        })
    }

    fn is_linked(&self, path: &Path) -> bool {
        let disk = &self.state().disk;
        disk.find_file(path).is_ok_and(|id| disk.names_of(id, disk::ROOT) > 1)
    }

    fn memory_limit(&self) -> Option<u64> {
        self.memory_limit
    }

    fn table_quota(&self) -> Arc<TableQuota> {
        self.quota.clone()
    }

    fn background(&self) -> Background {
        self.background
    }

    fn spawn(&self, name: &str, work: Box<dyn FnOnce() + Send>) -> io::Result<std::thread::JoinHandle<()>> {
        let running = self.state().threads.clone();
        std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            work();
            drop(running);
        })
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests;
