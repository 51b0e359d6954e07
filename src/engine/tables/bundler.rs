//! [`Bundler`]: collects small tables in memory, and writes them as [bundles](Bundle).

use super::bundle;
use crate::encryption::{FinishedFile, Keys, TableOutput};
use crate::error::{Error, Result};
use crate::fs::filename::FileName;
use crate::fs::{Env, WritableFile, again_if_interrupted};
use crate::manifest::{AddedFile, Bundle, Bundled, FileMeta, VersionSet};
use crate::sync::std_lock;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};

/// A bundle ends at this length. Freeing a dead table means copying all others of its bundle.
pub(crate) const BUNDLE_BYTES: u64 = 256 << 10;

/// The tables of one edit that have no file yet, by number.
#[derive(Default)]
pub(crate) struct Bundler(Mutex<BTreeMap<u64, InMemory>>);

#[derive(Clone, Debug, Default)]
struct InMemory(Arc<Mutex<Vec<u8>>>);

impl WritableFile for InMemory {
    fn append(&self, bytes: &[u8]) -> io::Result<()> {
        std_lock(&self.0).extend_from_slice(bytes);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

impl Bundler {
    /// What stands for the file of a table until it is [written](Bundler::write).
    pub(crate) fn create(&self, number: u64) -> Box<dyn WritableFile> {
        Box::new(std_lock(&self.0).entry(number).or_default().clone())
    }

    /// Adds a copy of a table with these `plain` bytes, under the current key. Returns its new record.
    ///
    /// # Errors
    /// The system has no random bytes for a salt.
    pub(crate) fn copy(&self, table: &FileMeta, plain: &[u8], keys: &Keys) -> io::Result<FileMeta> {
        let mut output = TableOutput::new(keys, || Ok(self.create(table.number)))?;
        output.append(plain)?;
        let FinishedFile { len, key_source, .. } = output.finish(plain.len() as u64)?;
        Ok(FileMeta { size: len, key_source, bundled: None, ..table.clone() })
    }

    /// Writes those of the `added` tables that it has to synced bundles under temporary names, and gives each
    /// its place. Returns the number of bundles. The caller must sync the directory.
    ///
    /// # Errors
    /// `Io`. The tables that have a place by then are in bundles that the caller must remove.
    pub(crate) fn write(
        &self,
        (env, dir): (&dyn Env, &Path),
        set: &VersionSet,
        added: Vec<&mut AddedFile>,
    ) -> Result<usize> {
        let mut waiting = std::mem::take(&mut *std_lock(&self.0));
        let mut tables =
            added.into_iter().filter_map(|file| Some((waiting.remove(&file.meta.number)?, file)));
        let mut count = 0;
        loop {
            let (mut bytes, mut placed) = (Vec::new(), Vec::new());
            while (bytes.len() as u64) < BUNDLE_BYTES
                && let Some((table, file)) = tables.next()
            {
                placed.push((bundle::append(&mut bytes, file.meta.number, &std_lock(&table.0)), file));
            }
            if placed.is_empty() {
                return Ok(count);
            }
            bundle::end(&mut bytes);
            // A repair gives out numbers above those of all files. So this one is above those of its tables.
            let number = set.new_file_number();
            write_file(env, &FileName::TableTmp(number).path(dir), &bytes)?;
            let (len, created_millis, guard) = (bytes.len() as u64, env.now_millis(), set.guard(number));
            let bundle = Arc::new(Bundle { number, len, created_millis, guard });
            for (offset, file) in placed {
                let bundled = Some(Bundled { bundle: bundle.clone(), offset });
                file.meta = Arc::new(FileMeta { bundled, ..FileMeta::clone(&file.meta) });
            }
            count += 1;
        }
    }
}

/// Writes and syncs a file, or leaves none.
fn write_file(env: &dyn Env, path: &Path, bytes: &[u8]) -> Result<()> {
    let file = env.create(path).map_err(|error| Error::io(path, "create", error))?;
    let written =
        again_if_interrupted(|| file.append(bytes)).map_err(|error| Error::io(path, "write", error));
    let synced = written.and_then(|()| file.sync().map_err(|error| Error::io(path, "sync", error)));
    drop(file);
    // If that fails too, the next opening removes it.
    synced.inspect_err(|_| drop(env.remove_file(path)))
}
