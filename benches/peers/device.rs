//! [`DeviceBytes`]: how much the device of a store has read and written.
//!
//! The kernel's figures for a process would charge a whole folio for each changed byte, and leave out the
//! journal of the file system. Those of a device count every program, so it should hold nothing else.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// The unit of the kernel's statistics, whatever the device has.
const SECTOR: u64 = 512;

/// The positions of the two counts of sectors; see Linux's `Documentation/block/stat.rst`.
const READ_FIELD: usize = 2;
const WRITTEN_FIELD: usize = 6;

/// How much a device has read and written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DeviceBytes {
    pub(crate) read: u64,
    pub(crate) written: u64,
}

impl DeviceBytes {
    /// The current numbers of the device that holds `dir`. `None` unless Linux names one block device for it,
    /// which it does not for tmpfs, overlayfs and btrfs.
    pub(crate) fn of(dir: &Path) -> Option<DeviceBytes> {
        let device = fs::metadata(dir).ok()?.dev() as rustix::fs::Dev;
        let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
        DeviceBytes::parse(&fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")).ok()?)
    }

    fn parse(stat: &str) -> Option<DeviceBytes> {
        let bytes = |field| Some(stat.split_whitespace().nth(field)?.parse::<u64>().ok()? * SECTOR);
        Some(DeviceBytes { read: bytes(READ_FIELD)?, written: bytes(WRITTEN_FIELD)? })
    }

    /// The difference from an earlier reading.
    pub(crate) fn since(self, before: DeviceBytes) -> DeviceBytes {
        DeviceBytes {
            read: self.read.saturating_sub(before.read),
            written: self.written.saturating_sub(before.written),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_s_words_are_understood() {
        let bytes = DeviceBytes::parse("  90  80  8  60  50  40  3  20  0  10  10\n").unwrap();
        assert_eq!(bytes, DeviceBytes { read: 4096, written: 1536 });
        let before = DeviceBytes { read: 96, written: 536 };
        assert_eq!(bytes.since(before), DeviceBytes { read: 4000, written: 1000 });
        assert_eq!(DeviceBytes::parse("90 80 8\n"), None);
    }
}
