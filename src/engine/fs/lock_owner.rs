//! Finds the process that holds a lock, from the kernel's list of locks.

use std::fs::File;

/// Names a process that holds a lock on this file. `None` if that is unknown.
#[cfg(target_os = "linux")]
pub(super) fn of(file: &File) -> Option<String> {
    let process = process_of(&file.metadata().ok()?)?;
    if process == std::process::id() {
        return Some("this process itself".to_owned());
    }
    Some(match std::fs::read_to_string(format!("/proc/{process}/comm")) {
        Ok(name) => format!("process {process} ({})", name.trim_end()),
        // The process has ended, but a child that inherited the open file still holds the lock.
        Err(_) => format!("a process that process {process} started before it ended"),
    })
}

/// The id of such a process. The list leaves out those of other PID namespaces.
#[cfg(target_os = "linux")]
pub(super) fn process_of(file: &std::fs::Metadata) -> Option<u32> {
    use std::os::unix::fs::MetadataExt;
    let device = (rustix::fs::major(file.dev()), rustix::fs::minor(file.dev()));
    let locks = std::fs::read_to_string("/proc/locks").ok()?;
    locks.lines().find_map(|line| holder_in(line, device, file.ino()))
}

#[cfg(not(target_os = "linux"))]
pub(super) fn of(_file: &File) -> Option<String> {
    None
}

/// Parses a line of `/proc/locks` (proc(5)). Returns the process id if the line shows a held lock on the file
/// with this `device` and `inode`. An example line: `3: FLOCK  ADVISORY  WRITE 4711 fd:0a:1234 0 EOF`.
#[cfg(target_os = "linux")]
fn holder_in(line: &str, device: (u32, u32), inode: u64) -> Option<u32> {
    let [_, kind, _, _, process, place, ..] = line.split_whitespace().collect::<Vec<_>>()[..] else {
        return None;
    };
    let is_meant =
        ["FLOCK", "POSIX"].contains(&kind) && place == format!("{:02x}:{:02x}:{inode}", device.0, device.1);
    is_meant.then(|| process.parse().ok())?
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn a_line_names_the_process_that_holds_a_lock() {
        let line = "3: FLOCK  ADVISORY  WRITE 4711 fd:0a:1234 0 EOF";
        assert_eq!(holder_in(line, (0xfd, 10), 1234), Some(4711));
        assert_eq!(holder_in(&line.replace("FLOCK", "POSIX"), (0xfd, 10), 1234), Some(4711));
        assert_eq!(holder_in(line, (0xfd, 10), 123), None);
        for other in [
            "3: -> FLOCK  ADVISORY  WRITE 4711 fd:0a:1234 0 EOF",
            "3: OFDLCK ADVISORY  WRITE -1 fd:0a:1234 0 EOF",
            "",
        ] {
            assert_eq!(holder_in(other, (0xfd, 10), 1234), None, "{other}");
        }
    }
}
