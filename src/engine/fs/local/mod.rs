//! [`LocalEnv`]: the operating system's files.

#[cfg(target_os = "linux")]
pub(super) mod dir_handle;
#[cfg(any(test, not(target_os = "linux")))]
#[cfg_attr(target_os = "linux", allow(dead_code, reason = "tests hold it against the other one"))]
mod resolved;

use super::local_file::{LocalFile, allocate, fingerprint, truncate, write_again};
#[cfg(target_os = "linux")]
use super::mapped_log::MappedLog;
use super::positioned::Positioned;
use super::{DirLock, Env, LockMode, WritableFile, lock, mmap, system};
use esker_table::ByteSource;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The operating system's files, clock and threads.
#[derive(Clone, Copy, Debug, Default)]
pub struct LocalEnv;

/// See [`Env::reopen`]. Only on Unix can a store tell that it shares no file with another directory.
#[cfg(unix)]
fn reopened(file: File, len: u64, is_mapped: bool) -> Box<dyn WritableFile> {
    match is_mapped {
        #[cfg(target_os = "linux")]
        true => Box::new(MappedLog::new(file, len)),
        _ => Box::new(LocalFile::new(file, len)),
    }
}

impl Env for LocalEnv {
    #[cfg(target_os = "linux")]
    fn hold(&self, dir: &Path) -> io::Result<Option<Arc<dyn Env>>> {
        Ok(Some(Arc::new(dir_handle::DirHandleEnv::new(dir)?)))
    }

    #[cfg(not(target_os = "linux"))]
    fn hold(&self, dir: &Path) -> io::Result<Option<Arc<dyn Env>>> {
        Ok(Some(Arc::new(resolved::ResolvedEnv::new(dir)?)))
    }

    fn absolute(&self, path: &Path) -> io::Result<PathBuf> {
        std::path::absolute(or_here(path))
    }

    fn canonicalize(&self, path: &Path) -> io::Result<PathBuf> {
        or_here(path).canonicalize()
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn WritableFile>> {
        let file = OpenOptions::new().write(true).create(true).truncate(true).open(path)?;
        Ok(Box::new(LocalFile::new(file, 0)))
    }

    #[cfg(target_os = "linux")]
    fn create_mapped(&self, path: &Path) -> io::Result<Box<dyn WritableFile>> {
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create(true).truncate(true).open(path)?;
        Ok(Box::new(MappedLog::new(file, 0)))
    }

    #[cfg(unix)]
    fn reopen(&self, path: &Path, len: u64, is_mapped: bool) -> io::Result<Box<dyn WritableFile>> {
        use std::os::unix::fs::OpenOptionsExt;
        let file = OpenOptions::new().read(true).write(true).custom_flags(libc::O_NOFOLLOW).open(path)?;
        Ok(reopened(file, len, is_mapped))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn ByteSource>> {
        Ok(Arc::new(Positioned::new(File::open(path)?)?))
    }

    #[cfg(target_os = "linux")]
    fn open_direct(&self, path: &Path) -> io::Result<Arc<dyn ByteSource>> {
        Ok(Arc::new(super::direct::Direct::new(File::open(path)?)?))
    }

    fn map(&self, path: &Path, len: u64) -> io::Result<Arc<dyn ByteSource>> {
        mmap::map(&File::open(path)?, len)
    }

    fn truncate(&self, path: &Path, len: u64) -> io::Result<()> {
        truncate(&OpenOptions::new().write(true).open(path)?, len)
    }

    fn write_again(&self, path: &Path, from: u64, end: u64) -> io::Result<()> {
        write_again(&OpenOptions::new().read(true).write(true).open(path)?, from, end)
    }

    fn sync_file(&self, path: &Path) -> io::Result<()> {
        // Windows syncs only a file that is open for writing.
        let file = OpenOptions::new().read(true).write(cfg!(windows)).open(path)?;
        system::sync(&file, File::sync_all)
    }

    fn file_len(&self, path: &Path) -> io::Result<u64> {
        fs::metadata(path).map(|m| m.len())
    }

    fn fingerprint(&self, path: &Path) -> Option<u64> {
        fingerprint(&fs::metadata(path).ok()?)
    }

    #[cfg(target_os = "linux")]
    fn is_locked(&self, path: &Path) -> bool {
        fs::metadata(path).is_ok_and(|file| super::lock_owner::process_of(&file).is_some())
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<String>> {
        // Esker's file names are ASCII, so the lossy conversion of a non-UTF-8 name never matches one of
        // them.
        fs::read_dir(path)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let missing: Vec<&Path> =
            path.ancestors().take_while(|p| !p.as_os_str().is_empty() && !p.exists()).collect();
        let mut builder = fs::DirBuilder::new();
        // Stores, checkpoints, backups and exports are private, unless the user makes their directories.
        #[cfg(unix)]
        std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
        builder.recursive(true).create(path)?;
        missing.iter().rev().try_for_each(|created| self.sync_dir(parent_of(created)))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        system::rename(from, to)
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::hard_link(from, to).map_err(|error| {
            if system::is_unsupported(&error) {
                io::Error::new(io::ErrorKind::Unsupported, error)
            } else {
                error
            }
        })
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        system::sync_dir(or_here(path))
    }

    fn lock(&self, path: &Path, mode: LockMode) -> io::Result<Box<dyn DirLock>> {
        #[cfg(target_os = "linux")]
        let parent = dir_handle::DirHandle::open(parent_of(path))?;
        #[cfg(not(target_os = "linux"))]
        let parent = lock::ByPath::new(&self.absolute(parent_of(path))?);
        lock::take(Arc::new(parent), path, mode)
    }

    fn now_millis(&self) -> u64 {
        // A clock set before 1970 reads as 1970.
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .map_or(0, |d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX))
    }

    // On Linux, nice(2) changes the priority of the calling thread only.
    #[cfg(all(target_os = "linux", not(miri)))]
    fn lower_priority(&self, niceness: u8) {
        let _ = rustix::process::nice(i32::from(niceness));
    }

    #[cfg(all(target_os = "linux", not(miri)))]
    fn are_reads_cold(&self, reads: usize) -> bool {
        super::cold_reads::are_cold(reads)
    }

    fn free_space(&self, dir: &Path) -> Option<u64> {
        system::free_space(or_here(dir))
    }

    #[cfg(target_os = "linux")]
    fn update_free_space(&self, dir: &Path) {
        if let Ok(dir) = File::open(or_here(dir)) {
            system::update_free_space(&dir);
        }
    }

    fn allocate(&self, path: &Path, len: u64) -> io::Result<()> {
        allocate(&OpenOptions::new().write(true).create(true).truncate(false).open(path)?, len)
    }

    #[cfg(unix)]
    fn is_linked(&self, path: &Path) -> bool {
        fs::metadata(path).is_ok_and(|found| std::os::unix::fs::MetadataExt::nlink(&found) > 1)
    }

    #[cfg(target_os = "linux")]
    fn memory_limit(&self) -> Option<u64> {
        super::cgroup::limit(self.monotonic())
    }

    #[cfg(not(target_os = "linux"))]
    fn memory_limit(&self) -> Option<u64> {
        system::memory()
    }

    #[cfg(unix)]
    fn file_limit(&self) -> Option<u64> {
        rustix::process::getrlimit(rustix::process::Resource::Nofile).current
    }

    // Each process may have this many handles.
    #[cfg(windows)]
    fn file_limit(&self) -> Option<u64> {
        Some(1 << 24)
    }

    fn monotonic(&self) -> Duration {
        static START: OnceLock<Instant> = OnceLock::new();
        crate::fork::get_or_init(&START, Instant::now).elapsed()
    }
}

/// An empty path means the working directory, but the system refuses it.
fn or_here(path: &Path) -> &Path {
    if path.as_os_str().is_empty() { Path::new(".") } else { path }
}

/// The parent directory of a path. An empty path is the working directory.
fn parent_of(path: &Path) -> &Path {
    path.parent().unwrap_or(Path::new(""))
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn written_bytes_are_read_and_mapped() {
        let dir = tempfile::tempdir().unwrap();
        let env = LocalEnv;
        let path = dir.path().join("a/b/file");
        env.create_dir_all(&dir.path().join("a/b")).unwrap();
        env.create_dir_all(&dir.path().join("a/b")).unwrap();
        let content: Vec<u8> = (0..100_000u32).flat_map(u32::to_le_bytes).collect();
        let file = env.create(&path).unwrap();
        file.append(&content[..7]).unwrap();
        file.append(&content[7..]).unwrap();
        file.sync().unwrap();
        env.sync_dir(path.parent().unwrap()).unwrap();
        assert_eq!(env.file_len(&path).unwrap(), content.len() as u64);
        assert_eq!(env.read_dir(path.parent().unwrap()).unwrap(), ["file"]);
        for source in [env.open(&path).unwrap(), env.map(&path, content.len() as u64).unwrap()] {
            assert_eq!(source.len(), content.len() as u64);
            source.populate(5_000, 200_000).unwrap();
            assert_eq!(source.read(5_000, 200_000).unwrap(), content[5_000..205_000]);
            assert_eq!(source.read(0, 0).unwrap(), b"");
            for (offset, len) in
                [(content.len() as u64, 1), (u64::MAX, 1), (0, usize::MAX), (1, content.len())]
            {
                let error = source.read(offset, len).unwrap_err();
                assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
            }
        }
        env.truncate(&path, 3).unwrap();
        assert_eq!(env.open(&path).unwrap().read(0, 3).unwrap(), content[..3]);
        let error = env.map(&path, 4).err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    }

    #[test]
    fn a_removed_file_stays_with_those_who_have_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        LocalEnv.create(&path).unwrap().append(b"content").unwrap();
        let sources = [LocalEnv.open(&path).unwrap(), LocalEnv.map(&path, 7).unwrap()];
        LocalEnv.remove_file(&path).unwrap();
        for source in sources {
            assert_eq!(source.read(0, 7).unwrap(), b"content");
        }
        assert_eq!(LocalEnv.open(&path).err().unwrap().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn a_renamed_or_replaced_file_stays_with_those_who_have_it() {
        let dir = tempfile::tempdir().unwrap();
        let [first, second, third] = ["first", "second", "third"].map(|name| dir.path().join(name));
        LocalEnv.create(&first).unwrap().append(b"content").unwrap();
        let (opened, mapped) = (LocalEnv.open(&first).unwrap(), LocalEnv.map(&first, 7).unwrap());
        LocalEnv.rename(&first, &second).unwrap();
        assert_eq!(mapped.read(0, 7).unwrap(), b"content");
        drop(mapped);
        LocalEnv.create(&third).unwrap().append(b"another").unwrap();
        // On some file systems of Windows, the rename has to wait for the reader.
        let reader = std::thread::spawn(move || {
            std::thread::sleep(Duration::from_millis(50));
            opened.read(0, 7).unwrap()
        });
        LocalEnv.rename(&third, &second).unwrap();
        assert_eq!(reader.join().unwrap(), b"content");
        assert_eq!(fs::read(second).unwrap(), b"another");
    }

    /// The suites in `tests` do this thoroughly, but only the unit tests run under emulators.
    #[test]
    #[cfg(not(loom))]
    fn a_store_is_written_compacted_and_copied() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        let db = crate::Db::open(at("store")).unwrap();
        for round in 0..4 {
            (0..5000).for_each(|key| db.put(format!("{key}"), format!("{round:200}")).unwrap());
            db.flush().unwrap();
        }
        let snapshot = db.snapshot();
        db.compact(..).unwrap();
        assert_eq!(snapshot.get("7").unwrap().unwrap().trim_ascii(), b"3");
        drop(snapshot);
        db.put("in the log", "v").unwrap();
        db.checkpoint(at("checkpoint")).unwrap();
        db.backup(at("backups")).unwrap();
        db.close().unwrap();
        crate::tools::Backups::open(at("backups")).unwrap().restore(None, at("restored")).unwrap();
        crate::tools::repair(at("store"), crate::tools::RepairOptions::default()).unwrap();
        for name in ["store", "checkpoint", "restored"] {
            let db = crate::Db::open(at(name)).unwrap();
            assert!(db.contains_key("4999").unwrap() && db.contains_key("in the log").unwrap());
            assert!(db.verify().unwrap().problems.is_empty());
            db.close().unwrap();
            crate::Db::destroy(at(name)).unwrap();
        }
    }

    #[test]
    fn the_system_tells_its_limits() {
        let dir = tempfile::tempdir().unwrap();
        let env = LocalEnv.hold(dir.path()).unwrap().unwrap();
        assert!(env.free_space(dir.path()).unwrap() > 0 && LocalEnv.free_space(Path::new("")).is_some());
        assert_eq!(env.free_space(&dir.path().join("missing")), None);
        assert!(env.memory_limit().unwrap() > 1 << 20);
        assert!(env.file_limit().is_none_or(|files| files > 16));
    }

    #[test]
    fn a_locked_store_lets_nobody_in_whatever_happens_to_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("LOCK");
        let writer = LocalEnv.lock(&path, LockMode::Exclusive).unwrap();
        assert_eq!(fs::remove_file(&path).is_err(), cfg!(windows));
        for mode in [LockMode::Exclusive, LockMode::Shared] {
            assert_eq!(LocalEnv.lock(&path, mode).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        }
        drop(writer);
        LocalEnv.lock(&path, LockMode::Exclusive).unwrap();
    }

    #[test]
    #[cfg(unix)]
    fn room_is_made_and_filled_and_taken_back() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let file = LocalEnv.create(&path).unwrap();
        file.append(b"abc").unwrap();
        file.reserve(3, 10).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"abc\0\0\0\0\0\0\0");
        file.append(b"def").unwrap();
        file.reserve(10, 12).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"abcdef\0\0\0\0\0\0");
        file.append(b"ghijklmno").unwrap();
        file.reserve(15, 150_000).unwrap();
        let zeros = |bytes: &[u8]| bytes.iter().all(|&byte| byte == 0);
        assert!(fs::read(&path).unwrap().split_at(15).1.len() == 149_985);
        assert!(zeros(&fs::read(&path).unwrap()[15..]));
        file.take_back(15).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"abcdefghijklmno");
    }
}
