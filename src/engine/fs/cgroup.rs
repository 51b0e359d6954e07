//! How much memory this process may use, page cache included.
//!
//! The limit may come from control groups (cgroups) of version 1, version 2, or both. `/proc/self/cgroup`
//! names the groups of the process, and `/proc/self/mountinfo` says where their files are. A group's limit
//! holds for all groups below it, so the smallest limit counts. In a container, the container's own group may
//! appear as the root. Then the limits of the groups above it can be read only in version 1, from
//! `memory.stat`. See cgroups(7), proc_pid_mountinfo(5) and the kernel's `admin-guide/cgroup-v1/memory.rst`
//! and `admin-guide/cgroup-v2.rst`.

use std::fs;
use std::path::{Component, Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The files are read at most once in this time. Each flush and compaction of each store asks for the limit.
const READ_EVERY: Duration = Duration::from_secs(1);

/// Returns the size of the machine's memory or the lowest cgroup limit of the process, whichever is smaller.
/// Returns `None` if neither is known. `now` is the time of a monotonic clock.
pub(super) fn limit(now: Duration) -> Option<u64> {
    static LIMIT: AtomicU64 = AtomicU64::new(u64::MAX);
    static VALID_UNTIL_MILLIS: AtomicU64 = AtomicU64::new(0);
    if now.as_millis() as u64 >= VALID_UNTIL_MILLIS.load(Ordering::Acquire) {
        LIMIT.store(limit_below(Path::new("/")).unwrap_or(u64::MAX), Ordering::Relaxed);
        VALID_UNTIL_MILLIS.store((now + READ_EVERY).as_millis() as u64, Ordering::Release);
    }
    Some(LIMIT.load(Ordering::Relaxed)).filter(|&bytes| bytes != u64::MAX)
}

/// Like [`limit`], with `root` instead of the root of the file system.
fn limit_below(root: &Path) -> Option<u64> {
    let read = |path: &str| fs::read_to_string(root.join(path)).unwrap_or_default();
    let (groups, mounts) = (read("proc/self/cgroup"), read("proc/self/mountinfo"));
    let grouped = groups.lines().filter_map(|line| limit_of(line, &mounts, root)).min();
    grouped.into_iter().chain(installed(&read("proc/meminfo"))).min()
}

/// Returns the lowest memory limit of a cgroup and its ancestors. `line` is the cgroup's line in
/// `/proc/self/cgroup`.
fn limit_of(line: &str, mounts: &str, root: &Path) -> Option<u64> {
    let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
    let has_memory = |names: &str| names.split(',').any(|name| name == "memory");
    let is_first = match controllers {
        "" => false,
        names if has_memory(names) => true,
        _ => return None,
    };
    let mounts = mounts.lines().filter_map(Mount::of).filter(|mount| {
        if is_first { mount.kind == "cgroup" && has_memory(mount.options) } else { mount.kind == "cgroup2" }
    });
    let limits = mounts.flat_map(|mount| {
        let own = mount.directory_of(Path::new(group));
        let at = |directory: &Path, file: &str| {
            let directory = directory.strip_prefix("/").unwrap_or(directory);
            fs::read_to_string(root.join(directory).join(file)).ok()
        };
        let above = own.ancestors().take_while(|directory| directory.starts_with(&mount.point));
        let files: &[&str] =
            if is_first { &["memory.limit_in_bytes"] } else { &["memory.max", "memory.high"] };
        let mut found: Vec<u64> = above
            .flat_map(|directory| files.iter().filter_map(move |file| number(&at(directory, file)?)))
            .collect();
        if is_first {
            let stat = at(&own, "memory.stat").unwrap_or_default();
            let line = stat.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
            found.extend(line.and_then(number));
        }
        found
    });
    limits.min()
}

/// A line of `/proc/self/mountinfo`.
struct Mount<'a> {
    /// The part of the group tree that is mounted.
    root: PathBuf,
    /// The directory where it is mounted.
    point: PathBuf,
    kind: &'a str,
    options: &'a str,
}

impl<'a> Mount<'a> {
    fn of(line: &'a str) -> Option<Mount<'a>> {
        let (before, after) = line.split_once(" - ")?;
        let mut before = before.split(' ').skip(3);
        let (root, point) = (before.next()?, before.next()?);
        let mut after = after.split(' ');
        let (kind, options) = (after.next()?, after.nth(1)?);
        Some(Mount { root: unescaped(root), point: unescaped(point), kind, options })
    }

    /// The directory with the files of a group. For a group outside of the mounted part this is the mount
    /// point.
    fn directory_of(&self, group: &Path) -> PathBuf {
        let is_outside = group.components().any(|part| part == Component::ParentDir);
        match group.strip_prefix(&self.root) {
            Ok(inside) if !is_outside => self.point.join(inside),
            _ => self.point.clone(),
        }
    }
}

/// Decodes the octal escapes for spaces, tabs, line ends and backslashes.
fn unescaped(text: &str) -> PathBuf {
    let codes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
    codes.iter().fold(text.to_owned(), |text, (code, character)| text.replace(code, character)).into()
}

/// Parses a limit. "No limit" is written as a word, or as a number that no machine reaches.
fn number(text: &str) -> Option<u64> {
    text.trim().parse().ok().filter(|&bytes| bytes < 1 << 60)
}

/// The machine's memory.
fn installed(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib << 10)
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    const FIRST: &str = "36 32 0:33 / /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory\n";
    const SECOND: &str = "42 32 0:39 / /sys/fs/cgroup rw,relatime shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";

    /// The limit in MiB on a machine of 16 GiB whose file system has these files.
    fn found(groups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        let all = [
            ("proc/self/cgroup", groups),
            ("proc/self/mountinfo", mounts),
            ("proc/meminfo", "MemTotal:       16777216 kB\nMemFree: 1 kB\n"),
        ];
        for (path, text) in all.iter().chain(files) {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        limit_below(root.path()).map(|bytes| bytes >> 20)
    }

    #[test]
    fn without_a_limit_it_is_the_machine() {
        assert_eq!(found("", "", &[]), Some(16 << 10));
        let files = [("sys/fs/cgroup/a/memory.max", "max\n")];
        assert_eq!(found("0::/a\n", SECOND, &files), Some(16 << 10));
        let files = [("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n")];
        assert_eq!(found("3:memory:/\n", FIRST, &files), Some(16 << 10));
        assert_eq!(found("nonsense\n0::\n:::\n", "nonsense - x\n", &[]), Some(16 << 10));
    }

    #[test]
    fn the_least_limit_of_all_groups_above_counts_in_either_version() {
        let files = [
            ("sys/fs/cgroup/system.slice/memory.max", "536870912\n"),
            ("sys/fs/cgroup/system.slice/esker.service/memory.max", "1073741824\n"),
            ("sys/fs/cgroup/system.slice/esker.service/memory.high", "max\n"),
        ];
        assert_eq!(found("0::/system.slice/esker.service\n", SECOND, &files), Some(512));
        let files = [
            ("sys/fs/cgroup/memory/a/memory.limit_in_bytes", "268435456\n"),
            ("sys/fs/cgroup/memory/a/b/memory.limit_in_bytes", "9223372036854771712\n"),
        ];
        assert_eq!(found("4:cpu,cpuacct:/c\n3:memory,hugetlb:/a/b\n0::/\n", FIRST, &files), Some(256));
    }

    #[test]
    fn a_container_sees_its_group_as_the_root() {
        // The files of a container, with and without a name space of its own.
        let files = [
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n"),
            ("sys/fs/cgroup/memory/memory.stat", "cache 0\nhierarchical_memory_limit 134217728\n"),
        ];
        assert_eq!(found("3:memory:/\n", FIRST, &files), Some(128));
        let mounted = "36 32 0:33 /docker/7f /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n";
        assert_eq!(found("3:memory:/docker/7f\n", mounted, &files), Some(128));
        assert_eq!(found("3:memory:/../elsewhere\n", FIRST, &files), Some(128));
        let files = [("sys/fs/cgroup/memory.max", "268435456\n")];
        assert_eq!(found("0::/\n", SECOND, &files), Some(256));
    }

    #[test]
    fn groups_may_be_mounted_anywhere() {
        let mounts = "42 32 0:39 / /my\\040groups rw - cgroup2 none rw\n";
        assert_eq!(found("0::/a\n", mounts, &[("my groups/a/memory.high", "67108864\n")]), Some(64));
    }
}
