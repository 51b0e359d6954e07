//! [`Parts`]: where the index and the named blocks of a table are.

use super::block::Block;
use super::file::{BlockFile, Handle};
use super::index::IndexShape;
use esker_table::Result;
use esker_table::codec::varint::Reader;

/// The name of the block with the properties of a table that Esker has written.
pub(super) const OWN_PROPERTIES: &str = "esker.properties";

/// The parts of a table beside its data blocks.
#[derive(Clone, Debug)]
pub struct Parts {
    /// The index.
    pub index: Handle,
    /// How it is stored.
    pub shape: IndexShape,
    /// Whether the index lists partitions, which list the data blocks.
    pub is_partitioned: bool,
    /// The block of range tombstones. Its keys are their starts, and its values their ends.
    pub tombstones: Option<Handle>,
    /// What `describe` says about the footer.
    pub remark: String,
    pub(super) metaindex: Handle,
    pub(super) named: Vec<(Vec<u8>, Handle)>,
}

impl Parts {
    /// Reads the metaindex. The other fields get the values for a table of LevelDB.
    ///
    /// # Errors
    /// `Corruption`, `Unsupported`, `Io`.
    pub fn read(file: &BlockFile, metaindex: Handle, index: Handle) -> Result<Parts> {
        let bytes = file.meta(metaindex)?;
        let block = Block::parse(&bytes, metaindex.offset)?;
        let named = block
            .pairs()?
            .into_iter()
            .map(|(name, value)| Some((name, Handle::decode(&mut Reader::new(&bytes[value]))?)));
        let named = named.collect::<Option<_>>().ok_or_else(|| block.malformed())?;
        let (shape, remark) = Default::default();
        Ok(Parts { index, shape, is_partitioned: false, tombstones: None, remark, metaindex, named })
    }

    /// The block of this name.
    pub fn find(&self, name: &str) -> Option<Handle> {
        self.named.iter().find(|(other, _)| other == name.as_bytes()).map(|&(_, handle)| handle)
    }
}
