//! [`BlockCodec`]: the coding of one data block, which is all that a table format has to supply.

use crate::block::{malformed_entry, malformed_header};
use crate::body::Body;
use esker_table::codec::Compression;
use esker_table::layout::stored::Storage;
use esker_table::{FormatId, Found, LookupKey, Result, Run, Slice, Trailer, WriteOptions};
use std::ops::Range;

/// An entry on its way into a block.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct NewEntry<'a> {
    /// The user key, of up to 65,535 bytes.
    pub key: &'a [u8],
    /// The sequence number and the kind. Store all its 64 bits.
    pub trailer: Trailer,
    /// The value, of up to 64 MiB. It is the user's only if the kind is `Put`.
    pub value: &'a [u8],
    /// The user key of the entry before, which may be in another block. Empty at the start of a table.
    pub previous_key: &'a [u8],
}

/// The result of a lookup in a data block.
#[derive(Debug)]
pub enum Lookup {
    /// The block has the entry.
    Found(Found),
    /// The table does not have the entry.
    Absent,
    /// Every entry of the block is before the key. The next block may have the entry.
    Behind,
}

/// What a cursor asks of a block.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Wanted {
    /// The most entries that the run may get, at least 1.
    pub entries: usize,
    /// Whether the run's values may stay [coded](Run::set_coding).
    pub may_stay_coded: bool,
    /// The offset of the block in its file, for errors.
    pub at: u64,
}

/// Encodes and searches the *body* of one data block. [`CodecFormat`](crate::CodecFormat) makes a table
/// format of it: it adds the index, the filter, checksums, compression, the cache, cursors and salvage.
///
/// A value of the type collects the entries of one block at a time. The functions that read get a body that
/// [`finish`](BlockCodec::finish) has written, and whose checksum is right. Still they must not panic on
/// other bytes, but return `None`. Entries are numbered from 0, and a block has at least one.
///
/// The provided methods are right for every codec. Override them for speed.
pub trait BlockCodec: Send + Sized + 'static {
    /// The format's number: a random one above 1000. It never changes, so later codings must tell their
    /// bodies from earlier ones, or take a new number.
    const ID: FormatId;

    /// The name by which users choose the format: lower case, without spaces.
    const NAME: &'static str;

    /// Makes an empty block, for a table with these options.
    fn new(options: &WriteOptions) -> Self;

    /// Adds an entry. It comes after the others, in the order of [`esker_table::key::compare`].
    ///
    /// # Errors
    /// `Invalid` if the codec cannot hold the entry, or `Io` if there is no memory for it.
    fn add(&mut self, entry: &NewEntry<'_>) -> Result<()>;

    /// The approximate length of the body so far, in bytes.
    fn size(&self) -> usize;

    /// Appends the body to `body`, which is empty, and begins the next block.
    fn finish(&mut self, body: &mut Vec<u8>);

    /// The number of entries in a body.
    fn count(body: &[u8]) -> Option<usize>;

    /// The number of entries before `(key, trailer)`, in the order of [`esker_table::key::compare`].
    fn search(body: &[u8], key: &[u8], trailer: Trailer) -> Option<usize>;

    /// [Begins](Run::begin) `run`, and adds these entries to it. There is at least one.
    fn read(body: &Slice, entries: Range<usize>, run: &mut Run) -> Option<()>;

    /// What [`size`](BlockCodec::size) would be with one more entry.
    fn size_with(&self, entry: &NewEntry<'_>) -> usize {
        self.size() + entry.key.len() + size_of::<Trailer>() + entry.value.len()
    }

    /// Whether the block must end before this entry. `None` leaves that to the table, which goes by the size.
    fn ends_before(&self, entry: &NewEntry<'_>) -> Option<bool> {
        let _ = entry;
        None
    }

    /// How to store the body that was finished last. `compression` is that of the table's options.
    fn storage(&self, compression: Compression) -> Storage {
        Storage::Whole(compression)
    }

    /// Whether this table could have written an uncompressed body that another table has. A compaction then
    /// copies it.
    fn would_write(&self, body: &[u8], compression: Compression) -> bool {
        let _ = body;
        compression == Compression::None
    }

    /// Finds the first entry at or after `key`.
    ///
    /// # Errors
    /// `Corruption`.
    fn get(body: impl Body, key: &LookupKey<'_>) -> Result<Lookup> {
        let (at, size) = (body.offset(), body.size());
        let body = body.into_part(0..size)?;
        let mut run = Run::new();
        let wanted = Wanted { entries: 1, may_stay_coded: false, at };
        let entries = Self::seek(&body, key.user_key, key.trailer(), wanted, &mut run);
        if entries.ok_or_else(|| malformed_entry(at))?.is_empty() {
            return Ok(Lookup::Behind);
        }
        if run.key(0) != key.user_key {
            return Ok(Lookup::Absent);
        }
        Ok(Lookup::Found(Found { trailer: run.trailer(0), value: run.value_slice(0) }))
    }

    /// Makes `run` hold the first entries at or after `(key, trailer)`, and returns their numbers. Leaves
    /// the run alone if there are none.
    fn seek(
        body: &Slice,
        key: &[u8],
        trailer: Trailer,
        wanted: Wanted,
        run: &mut Run,
    ) -> Option<Range<usize>> {
        let from = Self::search(body, key, trailer)?;
        if from == Self::count(body)? {
            return Some(from..from);
        }
        Self::read_from(body, from, wanted, run)
    }

    /// Makes `run` hold entry `from` and some after it, and returns their numbers.
    fn read_from(body: &Slice, from: usize, wanted: Wanted, run: &mut Run) -> Option<Range<usize>> {
        let to = Self::count(body)?.min(from.saturating_add(wanted.entries));
        read_exactly::<Self>(body, from..to, run)
    }

    /// Makes `run` hold some entries that end just before entry `to`, and returns their numbers.
    fn read_before(body: &Slice, to: usize, wanted: Wanted, run: &mut Run) -> Option<Range<usize>> {
        read_exactly::<Self>(body, to.saturating_sub(wanted.entries)..to, run)
    }

    /// Checks what reading all entries would not, such as the parts that only a search uses. `at` is the
    /// offset of the block.
    ///
    /// # Errors
    /// `Corruption`.
    fn check(body: &Slice, at: u64) -> Result<()> {
        let _ = (body, at);
        Ok(())
    }
}

fn read_exactly<C: BlockCodec>(body: &Slice, entries: Range<usize>, run: &mut Run) -> Option<Range<usize>> {
    if entries.is_empty() || entries.end > C::count(body)? {
        return None;
    }
    C::read(body, entries.clone(), run)?;
    (run.len() == entries.len()).then_some(entries)
}

/// Gets the user key, the trailer and the value of an entry.
pub(crate) type Visitor<'a> = dyn FnMut(&[u8], Trailer, &[u8]) -> Result<()> + 'a;

/// A codec's functions, for code that is too seldom run to be compiled for each codec.
#[derive(Clone, Copy)]
pub(crate) struct Decoder {
    /// See [`each_entry`].
    pub(crate) each_entry: fn(&Slice, u64, &mut Visitor<'_>) -> Result<()>,
    /// See [`BlockCodec::count`].
    pub(crate) count: fn(&[u8]) -> Option<usize>,
    /// See [`BlockCodec::search`].
    pub(crate) search: fn(&[u8], &[u8], Trailer) -> Option<usize>,
}

impl Decoder {
    pub(crate) fn of<C: BlockCodec>() -> Decoder {
        Decoder { each_entry: each_entry::<C>, count: C::count, search: C::search }
    }
}

/// Checks that the body of the block at `at` is well formed, and calls `visit` for every entry.
fn each_entry<C: BlockCodec>(body: &Slice, at: u64, visit: &mut Visitor<'_>) -> Result<()> {
    let count = C::count(body).filter(|&count| count > 0).ok_or_else(|| malformed_header(at))?;
    C::check(body, at)?;
    let wanted = Wanted { entries: count, may_stay_coded: false, at };
    let mut run = Run::new();
    let mut from = 0;
    while from < count {
        from = C::read_from(body, from, wanted, &mut run).ok_or_else(|| malformed_entry(at))?.end;
        (0..run.len()).try_for_each(|i| visit(run.key(i), run.trailer(i), run.value(i)))?;
    }
    Ok(())
}
