//! Repeats calls on the file of a new table that a program's environment reports as interrupted.

use std::io;

/// A format would repeat its whole write, and the buffers below it would take some bytes twice. If the file
/// itself has taken a part of them, the MANIFEST refuses its length.
pub(crate) fn again_if_interrupted(mut call: impl FnMut() -> io::Result<()>) -> io::Result<()> {
    loop {
        match call() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            done => return done,
        }
    }
}
