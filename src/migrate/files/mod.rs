//! The bytes of the logs and the MANIFEST of LevelDB and RocksDB. Nothing here opens a file.

mod batch;
#[doc(hidden)]
pub mod batch_record;
mod edit;
mod log;
mod manifest;

pub(crate) use batch::{Batch, Op, Write};
pub(crate) use edit::{Edit, TableRecord};
pub(crate) use log::{HEAD, Log, frame};
pub(crate) use manifest::{Family, Manifest};

/// The decoders as functions of arbitrary bytes, for fuzzing. If `is_payload`, the bytes get an intact frame
/// first.
pub mod fuzz {
    use super::{Batch, Log, Manifest, frame};
    use esker_table::Result;

    /// Reads a log. Returns the number of its operations.
    pub fn log(bytes: &[u8], is_payload: bool) -> Result<usize> {
        let file = if is_payload { frame([bytes]) } else { bytes.to_vec() };
        let (mut log, mut ops) = (Log::new(&file, None), 0);
        while let Some((at, record)) = log.next()? {
            ops += Batch::decode(&record, at)?.ops.len();
        }
        Ok(ops)
    }

    /// Reads a MANIFEST. Returns the number of its tables.
    pub fn manifest(bytes: &[u8], is_payload: bool) -> Result<usize> {
        let file = if is_payload { frame([bytes]) } else { bytes.to_vec() };
        Ok(Manifest::read(&file, &mut |_, _| ())?.families.values().map(|family| family.tables.len()).sum())
    }
}
