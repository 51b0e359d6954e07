//! [`Body`]: the body of a data block, of which a lookup loads only what it needs.

use crate::block::malformed_entry;
use esker_table::layout::pieces::Pieces;
use esker_table::layout::stored::Decoding;
use esker_table::{Result, Slice};
use std::ops::Range;

/// The body of a data block, as [`BlockCodec::get`](crate::BlockCodec::get) sees it. A compressed body is
/// decompressed only as far as it is loaded. Of a body [in pieces](crate::Storage::InPieces), only the
/// loaded pieces are copied and verified.
pub trait Body {
    /// The length of the whole body, in bytes.
    fn size(&self) -> usize;

    /// The offset of the block in its file, for errors.
    fn offset(&self) -> u64;

    /// Loads a part. Returns the body from its start up to the end of that part, or further. Only this part
    /// and those of earlier calls have a meaning there.
    ///
    /// # Errors
    /// `Corruption` if the part is damaged, or does not lie within the body.
    fn load(&mut self, part: Range<usize>) -> Result<&[u8]>;

    /// Loads a part, and returns it alone.
    ///
    /// # Errors
    /// As [`load`](Body::load).
    fn into_part(self, part: Range<usize>) -> Result<Slice>;
}

#[inline]
fn check_part(body: &impl Body, part: &Range<usize>) -> Result<()> {
    if part.start > part.end || part.end > body.size() {
        return Err(malformed_entry(body.offset()));
    }
    Ok(())
}

/// A body that is verified and not compressed.
pub(crate) struct Whole {
    pub(crate) bytes: Slice,
    pub(crate) at: u64,
}

impl Body for Whole {
    #[inline]
    fn size(&self) -> usize {
        self.bytes.len()
    }

    #[inline]
    fn offset(&self) -> u64 {
        self.at
    }

    #[inline]
    fn load(&mut self, part: Range<usize>) -> Result<&[u8]> {
        check_part(self, &part)?;
        Ok(&self.bytes)
    }

    #[inline]
    fn into_part(self, part: Range<usize>) -> Result<Slice> {
        check_part(&self, &part)?;
        Ok(self.bytes.into_part(part))
    }
}

/// A body that is verified, and still compressed.
pub(crate) struct Compressed<'a> {
    pub(crate) decoding: Decoding<'a>,
    pub(crate) at: u64,
}

impl Body for Compressed<'_> {
    fn size(&self) -> usize {
        self.decoding.plain_len()
    }

    fn offset(&self) -> u64 {
        self.at
    }

    fn load(&mut self, part: Range<usize>) -> Result<&[u8]> {
        check_part(self, &part)?;
        self.decoding.reach(part.end)
    }

    fn into_part(mut self, part: Range<usize>) -> Result<Slice> {
        self.load(part.clone())?;
        Ok(self.decoding.finish().into_part(part))
    }
}

impl Body for Pieces<'_> {
    #[inline]
    fn size(&self) -> usize {
        self.body_len()
    }

    #[inline]
    fn offset(&self) -> u64 {
        Pieces::offset(self)
    }

    #[inline]
    fn load(&mut self, part: Range<usize>) -> Result<&[u8]> {
        Pieces::load(self, part)
    }

    #[inline]
    fn into_part(mut self, part: Range<usize>) -> Result<Slice> {
        check_part(&self, &part)?;
        Ok(Slice::copy_from(&Pieces::load(&mut self, part.clone())?[part]))
    }
}
