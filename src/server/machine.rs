//! Machine statistics: the size and free space of a file system, and the CPU count and CPU time of this
//! process.

use std::path::Path;

/// A file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileSystem {
    /// Its size in bytes.
    pub(crate) size: u64,
    /// The bytes that the process can still write.
    pub(crate) free: u64,
}

/// The file system of a path. `None` if the path does not exist.
#[cfg(unix)]
pub(crate) fn file_system(path: &Path) -> Option<FileSystem> {
    let found = rustix::fs::statvfs(path).ok()?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
    Some(FileSystem { size: bytes(found.f_blocks), free: bytes(found.f_bavail) })
}

/// The file system of a path. `None` if the path does not exist.
#[cfg(windows)]
pub(crate) fn file_system(path: &Path) -> Option<FileSystem> {
    let found = fs4::statvfs(path.canonicalize().ok()?).ok()?;
    Some(FileSystem { size: found.total_space(), free: found.available_space() })
}

/// The processor time that all threads of this process have used, in seconds.
#[cfg(unix)]
pub(crate) fn processor_seconds() -> f64 {
    let used = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    used.tv_sec as f64 + used.tv_nsec as f64 / 1e9
}

/// The processor time that all threads of this process have used, in seconds.
#[cfg(windows)]
pub(crate) fn processor_seconds() -> f64 {
    cpu_time::ProcessTime::try_now().map_or(f64::NAN, |used| used.as_duration().as_secs_f64())
}

/// How many processors the process may use: those of the machine, or fewer under the limit of its control
/// group. A CPU request of Kubernetes is no limit.
pub(crate) fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_system_has_room() {
        let found = file_system(&std::env::temp_dir()).unwrap();
        assert!(found.free > 0 && found.free <= found.size, "{found:?}");
        assert_eq!(file_system(Path::new("/no such directory")), None);
    }

    #[test]
    fn work_takes_processor_time() {
        let before = processor_seconds();
        while processor_seconds() <= before {}
        assert!(processors() > 0);
    }
}
