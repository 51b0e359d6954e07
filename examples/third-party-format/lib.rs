//! `columnar`: a table format from outside of Esker. It only encodes and searches a block.
//!
//! ```text
//!   entries n u32 │ n × trailer u64 │ n × key end u32 │ n × value end u32 │ keys │ values
//! ```

use esker_format_block::{BlockCodec, CodecFormat, NewEntry};
use esker_table::{FormatId, Result, Run, Slice, Trailer, WriteOptions, key};
use std::ops::Range;

/// The format, for `Builder::table_format`.
pub const COLUMNAR: CodecFormat<Columnar> = CodecFormat::new();

/// The columns of the block that is being written.
#[derive(Debug, Default)]
pub struct Columnar {
    trailers: Vec<u8>,
    key_ends: Vec<u8>,
    value_ends: Vec<u8>,
    keys: Vec<u8>,
    values: Vec<u8>,
}

impl BlockCodec for Columnar {
    const ID: FormatId = FormatId(1_426_803_517);
    const NAME: &'static str = "columnar";

    fn new(_: &WriteOptions) -> Columnar {
        Columnar::default()
    }

    fn add(&mut self, entry: &NewEntry<'_>) -> Result<()> {
        self.keys.extend_from_slice(entry.key);
        self.values.extend_from_slice(entry.value);
        self.trailers.extend(entry.trailer.0.to_le_bytes());
        self.key_ends.extend((self.keys.len() as u32).to_le_bytes());
        self.value_ends.extend((self.values.len() as u32).to_le_bytes());
        Ok(())
    }

    fn size(&self) -> usize {
        let ends = self.key_ends.len() + self.value_ends.len();
        self.trailers.len() + ends + self.keys.len() + self.values.len()
    }

    fn finish(&mut self, body: &mut Vec<u8>) {
        body.extend(((self.trailers.len() / size_of::<u64>()) as u32).to_le_bytes());
        body.append(&mut self.trailers);
        body.append(&mut self.key_ends);
        body.append(&mut self.value_ends);
        body.append(&mut self.keys);
        body.append(&mut self.values);
    }

    fn count(body: &[u8]) -> Option<usize> {
        Some(Block::parse(body)?.trailers.len())
    }

    fn search(body: &[u8], key: &[u8], trailer: Trailer) -> Option<usize> {
        let block = Block::parse(body)?;
        let (mut low, mut high) = (0, block.trailers.len());
        while low < high {
            let middle = low.midpoint(high);
            if key::compare(block.key(middle)?, block.trailer(middle), key, trailer).is_lt() {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Some(low)
    }

    fn read(body: &Slice, entries: Range<usize>, run: &mut Run) -> Option<()> {
        let block = Block::parse(body)?;
        let values_at = body.len() - block.values.len();
        run.begin(body.clone());
        for i in entries {
            let value = range(block.value_ends, i);
            let len = block.values.get(value.clone())?.len();
            run.push([block.key(i)?], block.trailer(i), values_at + value.start, len);
        }
        Some(())
    }
}

/// The columns of a block that is being read.
struct Block<'a> {
    trailers: &'a [[u8; 8]],
    key_ends: &'a [[u8; 4]],
    value_ends: &'a [[u8; 4]],
    keys: &'a [u8],
    values: &'a [u8],
}

impl<'a> Block<'a> {
    fn parse(body: &'a [u8]) -> Option<Block<'a>> {
        let (count, rest) = body.split_first_chunk()?;
        let count = u32::from_le_bytes(*count) as usize;
        let (trailers, rest) = rest.split_at_checked(count.checked_mul(size_of::<u64>())?)?;
        let (ends, rest) = rest.split_at_checked(2 * count * size_of::<u32>())?;
        let (key_ends, value_ends) = ends.as_chunks().0.split_at(count);
        let (keys, values) = rest.split_at_checked(u32::from_le_bytes(*key_ends.last()?) as usize)?;
        Some(Block { trailers: trailers.as_chunks().0, key_ends, value_ends, keys, values })
    }

    fn key(&self, i: usize) -> Option<&'a [u8]> {
        self.keys.get(range(self.key_ends, i))
    }

    fn trailer(&self, i: usize) -> Trailer {
        Trailer(u64::from_le_bytes(self.trailers[i]))
    }
}

/// Where item `i` lies among those that have these ends.
fn range(ends: &[[u8; 4]], i: usize) -> Range<usize> {
    let start = if i == 0 { 0 } else { u32::from_le_bytes(ends[i - 1]) };
    start as usize..u32::from_le_bytes(ends[i]) as usize
}
