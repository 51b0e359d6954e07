//! [`Gathered`]: the records from one source that are not durable yet.

use crate::ring::Token;
use crate::store::{Record, storage_key_of};
use std::collections::VecDeque;

/// About how much memory a record takes beside its key and its values, in bytes.
const RECORD_BYTES: usize = 256;

/// Records of one keyspace, in the order of their storage keys.
#[derive(Debug, Default)]
pub(super) struct Gathered {
    /// Those that wait, with their memory in bytes. No page is empty.
    pages: VecDeque<(Vec<Record>, usize)>,
    /// The storage key of the first one that is being stored.
    pub(super) storing: Option<Vec<u8>>,
}

impl Gathered {
    /// The memory of the records that wait.
    pub(super) fn bytes(&self) -> usize {
        self.pages.iter().map(|(_, bytes)| bytes).sum()
    }

    /// Adds records whose keys and values have `pair_bytes`. Returns their memory.
    pub(super) fn add(&mut self, records: Vec<Record>, pair_bytes: usize) -> usize {
        let bytes = pair_bytes + records.len() * RECORD_BYTES;
        self.pages.push_back((records, bytes));
        bytes
    }

    /// The storage key of the first record that is not durable.
    pub(super) fn first(&self) -> Option<Vec<u8>> {
        self.storing.clone().or_else(|| self.pages.front()?.0.first().map(storage_key))
    }

    /// Takes the records before the storage key `end`, or all, to store them.
    pub(super) fn take(&mut self, end: Option<&[u8]>) -> Vec<Vec<Record>> {
        let (first, mut taken) = (self.first(), Vec::new());
        let is_due = |record: &Record| end.is_none_or(|end| storage_key(record)[..] < *end);
        while self.pages.front().is_some_and(|(page, _)| is_due(&page[0]))
            && let Some((mut page, bytes)) = self.pages.pop_front()
        {
            let rest = page.split_off(page.partition_point(is_due));
            if !rest.is_empty() {
                let bytes = bytes / (page.len() + rest.len()) * rest.len();
                self.pages.push_front((rest, bytes));
            }
            taken.push(page);
        }
        self.storing = first.filter(|_| !taken.is_empty());
        taken
    }
}

fn storage_key(record: &Record) -> Vec<u8> {
    storage_key_of(Token::of_key(&record.key), &record.key)
}
