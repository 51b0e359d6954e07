//! [`Origin`]: tells whether a value was made in this process, or inherited through fork(2).
//!
//! A child has a copy of its parent's memory, but only one of its threads. The others may have held any lock,
//! and the files of an open store are still the parent's. So an inherited store takes no lock and touches no
//! file: calls fail, and drops leave things alone. Calls that cannot fail need a few locks all the same.
//! Whoever holds one of these [holds off](hold_off) forks.
//!
//! This file uses `unsafe` to register handlers with pthread_atfork(3). That is sound because they only use
//! atomics, yield, and close descriptors whose owners know of that.

#![allow(unsafe_code)]

use std::fs::File;
use std::io;
use std::mem::ManuallyDrop;
#[cfg(unix)]
use std::os::fd::AsRawFd;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

/// Grows with each fork, in the child. Reading it is far cheaper than asking for the process id.
static GENERATION: AtomicU32 = AtomicU32::new(0);
/// The number of [`HeldOff`] guards, or [`FORKING`].
static GUARDS: AtomicU32 = AtomicU32::new(0);
const FORKING: u32 = u32::MAX;

/// The process in which a value was made. The default is this one.
#[derive(Clone, Copy, Debug)]
pub struct Origin(u32);

impl Default for Origin {
    fn default() -> Origin {
        register_handlers();
        Origin(GENERATION.load(Ordering::Relaxed))
    }
}

impl Origin {
    /// Whether this process is a forked child of that one.
    #[inline]
    pub fn is_inherited(self) -> bool {
        self.0 != GENERATION.load(Ordering::Relaxed)
    }
}

/// Forks wait while this exists.
pub(crate) struct HeldOff(());

/// Makes forks wait, for a moment in which this thread waits for nobody and runs no code of the program.
pub(crate) fn hold_off() -> HeldOff {
    register_handlers();
    let add = |count| (count != FORKING).then(|| count + 1);
    while GUARDS.try_update(Ordering::Acquire, Ordering::Relaxed, add).is_err() {
        std::thread::yield_now();
    }
    HeldOff(())
}

impl Drop for HeldOff {
    fn drop(&mut self) {
        GUARDS.fetch_sub(1, Ordering::Release);
    }
}

/// The descriptors of all [`Uninherited`] files. Locked while forks are held off.
#[cfg(unix)]
static UNINHERITED: std::sync::Mutex<Vec<std::os::fd::RawFd>> = std::sync::Mutex::new(Vec::new());

/// An open file that a forked child closes at once. A lock on a file lasts as long as any copy of its
/// descriptor.
#[derive(Debug)]
pub(crate) struct Uninherited {
    file: ManuallyDrop<File>,
    pub(crate) origin: Origin,
}

impl Uninherited {
    /// Forks wait for `open`, which must make only that one call.
    pub(crate) fn open(open: impl FnOnce() -> io::Result<File>) -> io::Result<Uninherited> {
        let _forks = hold_off();
        let file = open()?;
        #[cfg(unix)]
        if let Ok(mut all) = UNINHERITED.lock() {
            all.push(file.as_raw_fd());
        }
        Ok(Uninherited { file: ManuallyDrop::new(file), origin: Origin::default() })
    }
}

impl std::ops::Deref for Uninherited {
    type Target = File;

    fn deref(&self) -> &File {
        assert!(!self.origin.is_inherited(), "a forked child has closed this file");
        &self.file
    }
}

impl Drop for Uninherited {
    fn drop(&mut self) {
        if self.origin.is_inherited() {
            return;
        }
        let _forks = hold_off();
        #[cfg(unix)]
        if let Ok(mut all) = UNINHERITED.lock() {
            all.retain(|&descriptor| descriptor != self.file.as_raw_fd());
        }
        // SAFETY: nothing uses the file after this.
        unsafe { ManuallyDrop::drop(&mut self.file) };
    }
}

/// [`OnceLock::get_or_init`] for a static. A child that inherited it half done would wait for ever. Several
/// threads may call `make`.
pub(crate) fn get_or_init<T>(cell: &OnceLock<T>, make: impl FnOnce() -> T) -> &T {
    cell.get().unwrap_or_else(|| {
        let value = make();
        let _forks = hold_off();
        cell.get_or_init(|| value)
    })
}

#[cfg(unix)]
fn register_handlers() {
    extern "C" fn before() {
        while GUARDS.compare_exchange(0, FORKING, Ordering::Acquire, Ordering::Relaxed).is_err() {
            std::thread::yield_now();
        }
    }
    extern "C" fn in_parent() {
        GUARDS.store(0, Ordering::Release);
    }
    extern "C" fn in_child() {
        GENERATION.fetch_add(1, Ordering::Relaxed);
        // Nobody holds this lock during a fork.
        for descriptor in UNINHERITED.try_lock().iter_mut().flat_map(|all| all.drain(..)) {
            // SAFETY: it belongs to an `Uninherited`, which a child neither uses nor closes.
            unsafe { libc::close(descriptor) };
        }
        GUARDS.store(0, Ordering::Release);
    }
    // Not a `Once`, which a child could inherit in the middle of its run.
    static IS_REGISTERED: std::sync::atomic::AtomicBool = std::sync::atomic::AtomicBool::new(false);
    if !IS_REGISTERED.load(Ordering::Relaxed) && !IS_REGISTERED.swap(true, Ordering::Relaxed) {
        // SAFETY: see the head of this file.
        let error = unsafe { libc::pthread_atfork(Some(before), Some(in_parent), Some(in_child)) };
        IS_REGISTERED.store(error == 0, Ordering::Relaxed);
    }
}

#[cfg(not(unix))]
fn register_handlers() {}
