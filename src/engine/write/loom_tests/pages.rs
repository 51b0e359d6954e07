//! [`Pages`]: the ready pages of a simulated segment. A record reaches the [`Log`] once no hole lies before
//! it.
//!
//! This file implements an `unsafe` method in safe code, and checks what its callers must guarantee.

#![allow(unsafe_code)]

use super::store::Log;
use crate::fs::ReadyPages;
use crate::sync::std_lock;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

/// How often a record was filled behind a hole.
pub(super) static HOLES: AtomicUsize = AtomicUsize::new(0);

#[derive(Debug)]
pub(super) struct Pages {
    log: Arc<Log>,
    number: u64,
    end: u64,
    state: Mutex<Filling>,
}

#[derive(Debug, Default)]
struct Filling {
    is_leased: bool,
    /// The end of what counts as appended, and the offset of the first hole.
    len: u64,
    filled: u64,
    behind_holes: BTreeMap<u64, Vec<u8>>,
}

impl Pages {
    pub(super) fn new(log: Arc<Log>, number: u64, end: u64) -> Pages {
        Pages { log, number, end, state: Mutex::default() }
    }

    pub(super) fn note_append(&self, len: usize) {
        let state = &mut *std_lock(&self.state);
        assert!(state.len == state.filled && state.behind_holes.is_empty(), "an append overwrites a record");
        state.len += len as u64;
        (state.filled, state.is_leased) = (state.len, false);
    }
}

impl ReadyPages for Pages {
    fn lease(&self) -> bool {
        std_lock(&self.state).is_leased = true;
        true
    }

    fn end(&self) -> u64 {
        self.end
    }

    unsafe fn fill(&self, offset: u64, len: usize, write: &mut dyn FnMut(&mut [u8])) {
        self.log.step();
        let (state, mut bytes) = (&mut *std_lock(&self.state), vec![0; len]);
        assert!(state.is_leased && offset >= state.filled && offset + len as u64 <= self.end);
        write(&mut bytes);
        assert!(state.behind_holes.insert(offset, bytes).is_none());
        while let Some(bytes) = state.behind_holes.remove(&state.filled) {
            self.log.extend(self.number, &bytes).unwrap();
            state.filled += bytes.len() as u64;
        }
        HOLES.fetch_add(state.behind_holes.len(), Ordering::Relaxed);
    }

    fn advance(&self, offset: u64) {
        let state = &mut *std_lock(&self.state);
        assert!(offset <= state.filled, "a hole counts as appended");
        state.len = state.len.max(offset);
    }
}
