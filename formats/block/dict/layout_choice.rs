//! [`LayoutChoice`]: lets the short values of a `dict` table take the columns of `block`, where those are
//! clearly smaller.
//!
//! A row costs about six bytes, and a coded value a few more. LZ4 over a whole block of columns removes most
//! of that. Which is smaller depends on the data. So from time to time, a *trial* encodes one block in both
//! layouts. Its blocks are not written.

use super::builder::RowsBuilder;
use crate::block_builder::BlockBuilder;
use esker_table::codec::Compression;
use esker_table::key::Kind;
use esker_table::layout::stored;
use esker_table::{Trailer, WriteOptions};

/// Values are short up to this average length. Longer ones stay in rows, where a read decodes far less.
const SHORT: usize = 64;

/// Columns must save this share, because their readers decode whole blocks: a get takes half as long again.
const SAVING: f64 = 1.0 / 6.0;

/// The bytes of keys and values between two trials.
const PERIOD: usize = 512 << 10;

/// A trial closes its block of columns when the keys, each counted whole, have this many bytes.
const MAX_KEY_BYTES: usize = 32 << 10;

/// Chooses the layout of the next entries.
pub(super) struct LayoutChoice {
    block_size: usize,
    wants_columns: bool,
    /// The bytes of keys and values until the next trial.
    rest: usize,
    trial: Option<Box<Trial>>,
}

impl LayoutChoice {
    /// The choice for a table with rows. Without compression, it is always rows.
    pub(super) fn new(block_size: usize, compression: Compression) -> LayoutChoice {
        let rest = if compression == Compression::Lz4 { 0 } else { usize::MAX };
        LayoutChoice { block_size, wants_columns: false, rest, trial: None }
    }

    #[inline]
    pub(super) fn wants_columns(&self) -> bool {
        self.wants_columns
    }

    /// Notes the entry after that with the key `last_key`.
    #[inline]
    pub(super) fn add(&mut self, last_key: &[u8], user_key: &[u8], trailer: Trailer, value: &[u8]) {
        self.rest = self.rest.saturating_sub(user_key.len() + value.len());
        if self.rest == 0
            && let Some(wants_columns) = self.try_with(last_key, user_key, trailer, value)
        {
            (self.wants_columns, self.rest, self.trial) = (wants_columns, PERIOD, None);
        }
    }

    /// Adds an entry to the trial. Returns whether columns have won, once that is known.
    fn try_with(&mut self, last_key: &[u8], user_key: &[u8], trailer: Trailer, value: &[u8]) -> Option<bool> {
        // Pointers take little space beside their values, and estimates of size are finer with small blocks.
        if trailer.kind() == Some(Kind::ValuePointer) || value.len() > self.block_size.min(4 * SHORT) {
            return Some(false);
        }
        if self.trial.is_none() {
            let options = WriteOptions::default().with_compression(Compression::Lz4);
            self.trial = RowsBuilder::new(self.block_size, &options).map(Trial::new);
        }
        let Some(trial) = &mut self.trial else { return Some(false) };
        trial.add(last_key, user_key, trailer, value, self.block_size);
        let (rows, columns) = (trial.cost_of_rows?, trial.cost_of_columns?);
        Some(trial.value_bytes <= SHORT * trial.entries && columns <= rows * (1.0 - SAVING))
    }
}

/// One block in each layout. Both begin with the same entry.
struct Trial {
    rows: RowsBuilder,
    columns: BlockBuilder,
    /// Once the block is full: its stored bytes for each entry.
    cost_of_rows: Option<f64>,
    cost_of_columns: Option<f64>,
    entries: usize,
    value_bytes: usize,
}

impl Trial {
    fn new(rows: RowsBuilder) -> Box<Trial> {
        let columns = BlockBuilder::default();
        Box::new(Trial {
            rows,
            columns,
            cost_of_rows: None,
            cost_of_columns: None,
            entries: 0,
            value_bytes: 0,
        })
    }

    fn add(&mut self, last_key: &[u8], user_key: &[u8], trailer: Trailer, value: &[u8], block_size: usize) {
        self.entries += 1;
        self.value_bytes += value.len();
        let mut body = Vec::new();
        if self.cost_of_rows.is_none() {
            self.rows.add(last_key, user_key, trailer, value);
            if self.rows.is_full() {
                let compression = self.rows.finish(&mut body);
                self.cost_of_rows = Some(self.cost(&body, compression));
            }
        }
        if self.cost_of_columns.is_none() {
            self.columns.add(user_key, trailer, value);
            if self.columns.estimate() >= block_size || self.columns.key_bytes() >= MAX_KEY_BYTES {
                body.clear();
                self.columns.finish(&mut body);
                self.cost_of_columns = Some(self.cost(&body, Compression::Lz4));
            }
        }
    }

    fn cost(&self, body: &[u8], compression: Compression) -> f64 {
        let mut stored = Vec::new();
        stored::seal(body, compression, &mut stored);
        stored.len() as f64 / self.entries as f64
    }
}
