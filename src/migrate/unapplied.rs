//! [`Unapplied`]: stands in for a merge operator that only the store's program has, so that an export can
//! pass the operands on.

use esker::operator::MergeOperator;
use esker_table::codec::varint::{self, Reader};
use esker_table::key::Kind;
use std::hash::{BuildHasher, RandomState};

/// Its results are a random mark, and then the value and each operand with its kind.
#[derive(Debug)]
pub(crate) struct Unapplied {
    name: String,
    mark: Vec<u8>,
}

impl Unapplied {
    pub(crate) fn new(name: String) -> Unapplied {
        let mark = [0, 1].iter().flat_map(|half| RandomState::new().hash_one(half).to_le_bytes()).collect();
        Unapplied { name, mark }
    }

    /// The entries that a value stands for, oldest first. `None` for a plain value.
    pub(crate) fn entries<'a>(&self, value: &'a [u8]) -> Option<Vec<(Kind, &'a [u8])>> {
        let mut rest = Reader::new(value.strip_prefix(&self.mark[..])?);
        let entry =
            || Some((if rest.u8()? == Kind::Put as u8 { Kind::Put } else { Kind::Merge }, rest.bytes()?));
        Some(std::iter::from_fn(entry).collect())
    }
}

impl MergeOperator for Unapplied {
    fn name(&self) -> &str {
        &self.name
    }

    fn merge(&self, _key: &[u8], value: Option<&[u8]>, operands: &[&[u8]]) -> Result<Vec<u8>, String> {
        let begun = value.filter(|value| value.starts_with(&self.mark));
        let mut all = begun.unwrap_or(&self.mark).to_vec();
        let plain = if begun.is_none() { value.map(|value| (Kind::Put, value)) } else { None };
        for (kind, bytes) in plain.into_iter().chain(operands.iter().map(|operand| (Kind::Merge, *operand))) {
            all.push(kind as u8);
            varint::put_bytes(&mut all, bytes);
        }
        Ok(all)
    }
}
