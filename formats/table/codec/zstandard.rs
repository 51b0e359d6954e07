//! Zstandard, if this build has it. Contexts are reused, because creating one takes about a third as long as
//! processing a small block.

use super::error::DecompressError;

/// Compresses `plain` into `out`, starting at index `at`. Leaves `out` empty on failure.
#[cfg(feature = "zstd")]
pub(super) fn compress(plain: &[u8], level: i32, out: &mut Vec<u8>, at: usize) {
    static IDLE: Idle<zstd::bulk::Compressor<'static>> = Idle::new();
    out.resize(at + zstd::zstd_safe::compress_bound(plain.len()), 0);
    let len = IDLE.with(zstd::bulk::Compressor::default, |compressor| {
        compressor.set_compression_level(level)?;
        compressor.compress_to_buffer(plain, &mut out[at..])
    });
    out.truncate(len.map_or(0, |len| at + len));
}

#[cfg(not(feature = "zstd"))]
pub(super) fn compress(_plain: &[u8], _level: i32, _out: &mut Vec<u8>, _at: usize) {}

/// Decompresses a whole frame into `out`. Returns the number of bytes written.
#[cfg(feature = "zstd")]
pub(super) fn decompress(frame: &[u8], out: &mut [u8]) -> Result<usize, DecompressError> {
    static IDLE: Idle<zstd::bulk::Decompressor<'static>> = Idle::new();
    IDLE.with(zstd::bulk::Decompressor::default, |decompressor| decompressor.decompress_to_buffer(frame, out))
        .map_err(|error| DecompressError::Damaged(format!("zstd: {error}")))
}

#[cfg(not(feature = "zstd"))]
pub(super) fn decompress(_frame: &[u8], _out: &mut [u8]) -> Result<usize, DecompressError> {
    Err(DecompressError::Unavailable("zstd was left out of this build (feature `zstd`)".into()))
}

/// A pool of idle zstd contexts. A decompression context takes about 100 KiB.
#[cfg(feature = "zstd")]
struct Idle<T>(std::sync::Mutex<Vec<T>>);

#[cfg(feature = "zstd")]
impl<T> Idle<T> {
    /// The maximum number of contexts in the pool.
    const MAX: usize = 16;

    const fn new() -> Idle<T> {
        Idle(std::sync::Mutex::new(Vec::new()))
    }

    /// Runs `work` with an idle context or a new one. Never waits for the lock, because a new context is
    /// cheaper. After an error the context is not used again.
    fn with<R, E>(&self, new: impl FnOnce() -> T, work: impl FnOnce(&mut T) -> Result<R, E>) -> Result<R, E> {
        let idle = self.0.try_lock().ok().and_then(|mut idle| idle.pop());
        let mut context = idle.unwrap_or_else(new);
        let result = work(&mut context)?;
        if let Ok(mut idle) = self.0.try_lock()
            && idle.len() < Self::MAX
        {
            idle.push(context);
        }
        Ok(result)
    }
}
