//! Asks Linux where the bytes of a file lie, and makes it evict them as it does when memory is short.

#![allow(unsafe_code)]

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;

/// The request of `linux/fs.h` that turns a block of a file into a block of its device.
const FIBMAP: u8 = 1;

/// The offset on the device of the byte at `offset` of a synced file.
pub(super) fn offset_on_device(file: &File, offset: u64) -> io::Result<u64> {
    let block_len = file.metadata()?.blksize();
    let mut block = (offset / block_len) as libc::c_int;
    // SAFETY: the request reads and writes one `int`.
    if unsafe { libc::ioctl(file.as_raw_fd(), FIBMAP.into(), &raw mut block) } != 0 {
        return Err(io::Error::last_os_error());
    }
    if block == 0 {
        return Err(io::Error::other(format!("no block of the device holds offset {offset}")));
    }
    Ok(block as u64 * block_len + offset % block_len)
}

/// Drops the pages of a synced file from the page cache, also those that this process has mapped.
pub(super) fn evict(file: &File) -> io::Result<()> {
    let inode = file.metadata()?.ino().to_string();
    // The kernel keeps a page as long as it is in a page table.
    for line in std::fs::read_to_string("/proc/self/maps")?.lines() {
        if let [range, "r--s", _, _, mapped, ..] = Vec::from_iter(line.split_whitespace())[..]
            && mapped == inode
            && let Some((start, end)) = range.split_once('-')
        {
            let [start, end] = [start, end].map(|address| usize::from_str_radix(address, 16).unwrap());
            // SAFETY: this is a shared map of a file, whose pages come back from the file. No other thread
            // replaces it, because the store is idle.
            unsafe { libc::madvise(start as *mut libc::c_void, end - start, libc::MADV_DONTNEED) };
        }
    }
    // SAFETY: the call touches no memory of this process.
    match unsafe { libc::posix_fadvise(file.as_raw_fd(), 0, 0, libc::POSIX_FADV_DONTNEED) } {
        0 => Ok(()),
        code => Err(io::Error::from_raw_os_error(code)),
    }
}
