//! The [`ReadyPages`] of a simulated log.
//!
//! This file implements an `unsafe` method in safe code, and checks what its callers must guarantee.

#![allow(unsafe_code)]

use super::open_files::SimFile;
use super::place;
use crate::fs::ReadyPages;

impl ReadyPages for SimFile {
    fn lease(&self) -> bool {
        self.make_pages_ready()
    }

    fn end(&self) -> u64 {
        self.env.state().disk.file(self.id).live.len() as u64
    }

    unsafe fn fill(&self, offset: u64, len: usize, write: &mut dyn FnMut(&mut [u8])) {
        // Later records overtake this one.
        std::thread::yield_now();
        let mut state = self.env.state();
        let bytes = &mut state.disk.file(self.id).live[place(offset)..][..len];
        assert!(bytes.iter().all(|&byte| byte == 0), "a record overwrites another");
        write(bytes);
        if self.env.is_leak(bytes) {
            state.leaks.push(self.path.clone());
        }
    }

    fn advance(&self, offset: u64) {
        self.env.state().disk.file(self.id).advance(place(offset));
    }
}
