//! [`LazyFile`]: a file that is read by pread, and has a descriptor only while it is in demand.

use super::Env;
use super::eviction::Evictable;
use esker_table::{Advice, ByteSource, Slice};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The result of opening or mapping a file.
pub(crate) type Opened = io::Result<Arc<dyn ByteSource>>;

/// A file whose descriptor may be evicted. The next read opens it again.
pub(crate) struct LazyFile {
    env: Arc<dyn Env>,
    len: u64,
    open: Box<dyn Fn() -> Opened + Send + Sync>,
    descriptor: Arc<Evictable<dyn ByteSource>>,
    /// Whether each new descriptor needs [`Advice::Random`].
    is_random: AtomicBool,
}

impl LazyFile {
    /// A file of `len` bytes. `open` must always yield the same bytes, and may return a map of them.
    pub(crate) fn new(
        env: &Arc<dyn Env>,
        len: u64,
        open: impl Fn() -> Opened + Send + Sync + 'static,
    ) -> LazyFile {
        let (descriptor, is_random) = Default::default();
        LazyFile { env: env.clone(), len, open: Box::new(open), descriptor, is_random }
    }

    /// Opens a file that keeps its path as long as it is read.
    pub(crate) fn open(env: &Arc<dyn Env>, path: &Path) -> Opened {
        let (first, opener, path) = (env.open(path)?, env.clone(), path.to_owned());
        let file = LazyFile::new(env, first.len(), move || opener.open(&path));
        file.keep(first);
        Ok(Arc::new(file))
    }

    /// Uses `file` until it is evicted.
    pub(crate) fn keep(&self, file: Arc<dyn ByteSource>) {
        self.env.table_quota().cache_descriptor(&self.descriptor, file, self.env.file_limit());
    }

    fn file(&self) -> Opened {
        if let Some(file) = self.descriptor.get() {
            return Ok(file);
        }
        super::no_wait::check()?;
        let file = (self.open)()?;
        if self.is_random.load(Ordering::Relaxed) && !file.is_mapped() {
            file.advise(Advice::Random, 0, self.len);
        }
        self.keep(file.clone());
        Ok(file)
    }
}

impl ByteSource for LazyFile {
    fn len(&self) -> u64 {
        self.len
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        let file = self.file()?;
        if !file.is_mapped() {
            return file.read(offset, len);
        }
        // The caller may cache the bytes, which must not keep the map alive.
        file.populate(offset, len)?;
        Slice::try_copy_from(&file.read(offset, len)?)
    }

    fn is_mapped(&self) -> bool {
        false
    }

    fn advise(&self, advice: Advice, offset: u64, len: u64) {
        if advice == Advice::Random {
            self.is_random.store(true, Ordering::Relaxed);
        }
        let file = if advice == Advice::WillNeed { self.file().ok() } else { self.descriptor.peek() };
        // Advice would split a map, and the quota has counted only one.
        if let Some(file) = file.filter(|file| !file.is_mapped()) {
            file.advise(advice, offset, len);
        }
    }
}
