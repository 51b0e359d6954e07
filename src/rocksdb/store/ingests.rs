//! The calls of a [`Store`] that add table files.

use super::Store;
use crate::family::Family;
use crate::listeners::Notice;
use crate::status::{Code, Result, Status};
use esker::{Db, Keyspace};
use std::path::PathBuf;

fn is_overlap(status: &Status) -> bool {
    status.message.contains(" overlap; ")
}

impl Store {
    /// Adds table files atomically, and with `moves` removes them afterwards. Of equal keys, the later file
    /// wins. Only if such files have range deletes or operands are they added one by one.
    pub fn ingest(&self, family: &Family, files: &[PathBuf], moves: bool) -> Result<()> {
        match self.ingest_all(&[(family, files, moves)]) {
            Err(status) if files.len() > 1 && is_overlap(&status) => {
                files.chunks(1).try_for_each(|file| self.ingest_all(&[(family, file, moves)]))
            }
            ingested => ingested,
        }
    }

    /// Adds the table files of several families in one atomic step, or none. The flag says whether the files
    /// are removed afterwards.
    pub fn ingest_all(&self, parts: &[(&Family, &[PathBuf], bool)]) -> Result<()> {
        self.ingest_by(parts, Db::ingest_files_in)
    }

    /// Like [`ingest_all`](Store::ingest_all), without `allow_global_seqno`. `InvalidArgument` if the range
    /// of a file has a key of its family, or meets that of another file.
    pub fn ingest_in_gaps(&self, parts: &[(&Family, &[PathBuf], bool)]) -> Result<()> {
        match self.ingest_by(parts, Db::ingest_files_in_gaps) {
            // Programs search the error for its first words.
            Err(status) if is_overlap(&status) => Err(Code::InvalidArgument.with(format!(
                "Global seqno is required, but disabled: {}, or set `allow_global_seqno`",
                status.message
            ))),
            ingested => ingested,
        }
    }

    fn ingest_by(
        &self,
        parts: &[(&Family, &[PathBuf], bool)],
        ingest: impl FnOnce(&Db, &[(&Keyspace, &[PathBuf])]) -> esker::Result<u64>,
    ) -> Result<()> {
        self.check_writable()?;
        if parts.is_empty() || parts.iter().any(|(_, files, _)| files.is_empty()) {
            return Err(Code::InvalidArgument.with("no table file was given"));
        }
        if parts.iter().any(|(family, ..)| crate::lock(&family.options).default_fifo_ttl().is_some()) {
            return Err(Code::NotSupported.with(
                "the default `ttl` of a FIFO family would delete these files after 30 days, and RocksDB keeps them; set \
                 `ttl` to 0, or to the age at which they may go",
            ));
        }
        if let Some(space) = &self.options.sst_file_manager {
            space.check_space_now()?;
        }
        ingest(&self.db, &Vec::from_iter(parts.iter().map(|(family, files, _)| (&family.keyspace, *files))))?;
        for (family, files, _) in parts {
            for file in *files {
                self.listeners
                    .tell(|| Notice::Ingested { family: family.name().to_owned(), file: file.clone() });
            }
        }
        self.wait_for_listeners();
        // The entries are in the store, so the call has succeeded even if a file stays.
        for file in parts.iter().filter(|(.., moves)| *moves).flat_map(|(_, files, _)| *files) {
            let _ = std::fs::remove_file(file);
        }
        Ok(())
    }
}
