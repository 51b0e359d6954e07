//! [`DeviceBytes`]: how much this process has read from and written to devices.

use std::fs;

/// How much this process has read and written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DeviceBytes {
    /// Bytes that were read from a device, and not from the system's cache.
    pub(crate) read: u64,
    /// Bytes that the system has to write, now or later, less those whose file was deleted before they
    /// reached the device. So this number can fall.
    pub(crate) written: u64,
}

impl DeviceBytes {
    /// The current numbers. `None` without `/proc`.
    pub(crate) fn now() -> Option<DeviceBytes> {
        DeviceBytes::parse(&fs::read_to_string("/proc/self/io").ok()?)
    }

    fn parse(io: &str) -> Option<DeviceBytes> {
        let written = field(io, "write_bytes:")?.saturating_sub(field(io, "cancelled_write_bytes:")?);
        Some(DeviceBytes { read: field(io, "read_bytes:")?, written })
    }

    /// The difference from an earlier reading.
    pub(crate) fn since(self, before: DeviceBytes) -> DeviceBytes {
        DeviceBytes {
            read: self.read.saturating_sub(before.read),
            written: self.written.saturating_sub(before.written),
        }
    }
}

fn field(io: &str, name: &str) -> Option<u64> {
    io.lines().find_map(|line| line.strip_prefix(name))?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_s_words_are_understood() {
        let io = "rchar: 9\nwchar: 8\nsyscr: 7\nsyscw: 6\nread_bytes: 4096\nwrite_bytes: 512\ncancelled_write_bytes: 1\n";
        let bytes = DeviceBytes::parse(io).unwrap();
        assert_eq!(bytes, DeviceBytes { read: 4096, written: 511 });
        assert_eq!(
            bytes.since(DeviceBytes { read: 96, written: 600 }),
            DeviceBytes { read: 4000, written: 0 }
        );
        assert_eq!(DeviceBytes::parse("rchar: 9\n"), None);
    }
}
