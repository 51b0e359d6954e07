//! [`CodecFormat`]: the table format of a codec. `block` and `dict` are two such formats.

use crate::codec::{BlockCodec, Decoder};
use crate::columns::Columns;
use crate::dict::Dict;
use crate::reader::BlockTable;
use crate::salvage::{DataBlocks, salvage};
use crate::table_reader::CodecTable;
use crate::version::expected;
use crate::writer::BlockWriter;
use esker_table::{
    BlockSource, Capabilities, EachEntry, FormatId, Result, TableFormat, TableReader, TableWriter,
    WriteOptions,
};
use std::fmt;
use std::io::Write;
use std::marker::PhantomData;
use std::sync::Arc;

/// The table format whose data blocks have the codec `C`. It has all [`Capabilities`].
pub struct CodecFormat<C>(PhantomData<fn() -> C>);

impl<C> CodecFormat<C> {
    /// Returns the format.
    pub const fn new() -> CodecFormat<C> {
        CodecFormat(PhantomData)
    }
}

impl<C> Default for CodecFormat<C> {
    fn default() -> CodecFormat<C> {
        CodecFormat::new()
    }
}

impl<C: BlockCodec> fmt::Debug for CodecFormat<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("CodecFormat").field(&C::NAME).finish()
    }
}

/// Makes `$format` the format of `$codec`. Unlike an alias of [`CodecFormat`], a type of its own is compiled
/// in this crate, and not in each crate that uses it.
macro_rules! table_format {
    ($(<$parameter:ident>)? for $format:ty, $codec:ty) => {
        impl$(<$parameter: BlockCodec>)? TableFormat for $format {
            fn id(&self) -> FormatId {
                <$codec>::ID
            }

            fn name(&self) -> &'static str {
                <$codec>::NAME
            }

            fn capabilities(&self) -> Capabilities {
                Capabilities::ALL
            }

            fn writer<'a>(
                &self,
                out: Box<dyn Write + Send + 'a>,
                options: &WriteOptions,
            ) -> Result<Box<dyn TableWriter + 'a>> {
                Ok(Box::new(BlockWriter::<$codec>::new(out, options)?))
            }

            fn open(&self, source: BlockSource) -> Result<Arc<dyn TableReader>> {
                let expected = expected(self.id(), self.name());
                let table = BlockTable::open(source, &expected, Decoder::of::<$codec>())?;
                Ok(Arc::new(CodecTable::<$codec>::new(table)))
            }

            fn salvage(&self, source: BlockSource, each: &mut EachEntry<'_>) -> Result<bool> {
                let may_be_unmarked = [FormatId::BLOCK, FormatId::DICT].contains(&self.id());
                salvage(&source, DataBlocks { decoder: Decoder::of::<$codec>(), may_be_unmarked }, each)?;
                Ok(true)
            }
        }
    };
}

table_format!(<C> for CodecFormat<C>, C);
table_format!(for BlockFormat, Columns);
table_format!(for DictFormat, Dict);

/// The format `block`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BlockFormat(());

impl BlockFormat {
    /// Returns the format.
    pub const fn new() -> BlockFormat {
        BlockFormat(())
    }
}

/// The format `dict`.
///
#[doc = include_str!("dict/FORMAT.md")]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DictFormat(());

impl DictFormat {
    /// Returns the format.
    pub const fn new() -> DictFormat {
        DictFormat(())
    }
}
