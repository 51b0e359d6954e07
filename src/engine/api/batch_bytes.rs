//! Lets a program read a [`WriteBatch`], and turn it into bytes that any store with the same keyspaces takes.
//!
//! ```text
//!   version: 1 │ count varint │ count × (id varint, name, kind, operator) │ payload │ CRC32C of the rest
//! ```
//!
//! Name, kind and operator are text after its length as a varint. A keyspace without an operator has "".
//! The payload is [that of a log record](crate::batch), with the sequence number 1. The checksum has four
//! bytes, the lowest first. Programs store these bytes, so every later release must read them.

use super::{Db, Keyspace};
use crate::batch::{Op, Ops, PayloadHeader, WriteBatch, decode_payload};
use crate::entry::Entry;
use crate::error::{Error, Result};
use crate::manifest::KeyspaceId;
use esker_table::codec::checksum::crc32c;
use esker_table::codec::varint::{self, Reader};
use std::collections::BTreeMap;
use std::time::Duration;

const VERSION: u8 = 1;

/// An operation of a [`WriteBatch`]; see [`operations`](WriteBatch::operations).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BatchOp<'a> {
    /// Sets a key to a value.
    Put {
        /// The key.
        key: &'a [u8],
        /// The value.
        value: &'a [u8],
        /// When the value expires, in milliseconds since 1970.
        expires_millis: Option<u64>,
    },
    /// Has the keyspace's merge operator combine an operand with the value of a key.
    Merge {
        /// The key.
        key: &'a [u8],
        /// The operand.
        operand: &'a [u8],
    },
    /// Deletes a key.
    Delete {
        /// The key.
        key: &'a [u8],
    },
    /// Deletes the keys of a range.
    DeleteRange {
        /// Its start, inclusive.
        start: &'a [u8],
        /// Its end, exclusive. `None` if it has none.
        end: Option<&'a [u8]>,
    },
}

impl<'a> BatchOp<'a> {
    /// `None` for what no batch has.
    fn of(op: Op<'a>) -> Option<BatchOp<'a>> {
        let key = op.key;
        Some(match op.entry()? {
            Entry::Value { bytes, expires_at } => {
                BatchOp::Put { key, value: bytes, expires_millis: expires_at }
            }
            Entry::Operand { bytes, .. } => BatchOp::Merge { key, operand: bytes },
            Entry::Delete => BatchOp::Delete { key },
            Entry::RangeDelete { end: [] } => BatchOp::DeleteRange { start: key, end: None },
            Entry::RangeDelete { end } if key < end => BatchOp::DeleteRange { start: key, end: Some(end) },
            Entry::RangeDelete { .. } | Entry::Pointer { .. } => return None,
        })
    }
}

/// # Read a batch, or send it to another store
impl WriteBatch {
    /// The operations in their order, each with its keyspace. `db` is the store that the batch is for.
    ///
    /// # Errors
    /// That of the first operation that was refused. `Invalid` if the batch is for another store.
    /// `NoSuchKeyspace` if one of its keyspaces was dropped.
    #[doc(alias("iter", "iterate"))]
    pub fn operations(&self, db: &Db) -> Result<impl Iterator<Item = (Keyspace, BatchOp<'_>)> + use<'_>> {
        let ops = self.checked(db.core().id)?;
        let keyspaces = keyspaces_of(db, &ops)?;
        Ok(ops.iter().filter_map(move |op| Some((keyspaces.get(&op.keyspace)?.clone(), BatchOp::of(op)?))))
    }

    /// The batch as bytes, for example for the log of a replicated program. They have a checksum, name the
    /// keyspaces by their names, and are not encrypted. Later releases read them.
    ///
    /// # Errors
    /// Those of [`operations`](WriteBatch::operations).
    ///
    /// ```
    /// use esker::{Db, Durability, WriteBatch};
    /// let (leader, follower) = (Db::in_memory()?, Db::in_memory()?);
    /// let mut batch = WriteBatch::new();
    /// batch.put("user/2", "alan").delete("user/1");
    /// let bytes = batch.to_bytes(&leader)?;
    /// follower.write(WriteBatch::from_bytes(&follower, &bytes)?, Durability::Buffered)?;
    /// assert_eq!(follower.get("user/2")?.unwrap(), "alan");
    /// # Ok::<(), esker::Error>(())
    /// ```
    #[doc(alias("serialize", "data"))]
    pub fn to_bytes(&self, db: &Db) -> Result<Vec<u8>> {
        let ops = self.checked(db.core().id)?;
        let (keyspaces, mut bytes) = (keyspaces_of(db, &ops)?, vec![VERSION]);
        varint::put(&mut bytes, keyspaces.len() as u64);
        for (&id, keyspace) in &keyspaces {
            varint::put(&mut bytes, id.into());
            for text in [keyspace.name(), keyspace.kind(), &operator_of(keyspace)] {
                varint::put_bytes(&mut bytes, text.as_bytes());
            }
        }
        bytes.reserve(self.byte_len() + size_of::<u32>());
        bytes.extend_from_slice(PayloadHeader::dated(None, 1, ops.count()).bytes());
        bytes.extend_from_slice(self.encoded());
        bytes.extend_from_slice(&crc32c(&bytes).to_le_bytes());
        Ok(bytes)
    }

    /// The batch of [`to_bytes`](WriteBatch::to_bytes), for the keyspaces of `db` that have the same names.
    /// A value keeps its own expiry, and the time to live of a keyspace counts from the write to `db`.
    ///
    /// # Errors
    /// `Invalid` if the bytes are no intact batch, or if a keyspace has other types or another operator than
    /// the batch was made for, or refuses an operand or an expiry.
    /// `NoSuchKeyspace`, `Closed`.
    pub fn from_bytes(db: &Db, bytes: &[u8]) -> Result<WriteBatch> {
        let (names, ops) = decode(bytes)?;
        let mut keyspaces = BTreeMap::new();
        for (id, [name, kind, operator]) in names {
            let keyspace = db.keyspace(name)?;
            if keyspace.kind() != kind || operator_of(&keyspace) != operator {
                let what = format!(
                    "it needs keyspace `{name}` with the kind `{kind}` and the operator `{operator}`; create it so"
                );
                return Err(Error::invalid("batch", what));
            }
            keyspaces.insert(id, keyspace);
        }
        let mut batch = WriteBatch::with_capacity(ops.encoded_len());
        for op in ops.iter() {
            let keyspace = keyspaces.get(&op.keyspace).ok_or_else(malformed)?;
            match BatchOp::of(op).ok_or_else(malformed)? {
                BatchOp::Merge { operand, .. } => _ = keyspace.operand(operand)?,
                BatchOp::Put { value, expires_millis: Some(_), .. } => {
                    _ = keyspace.expiring_value(value, Duration::ZERO.into())?;
                }
                _ => {}
            }
            batch.in_store(db.core().id).add_op(Op { keyspace: keyspace.state.id, ..op });
        }
        Ok(batch)
    }
}

fn operator_of(keyspace: &Keyspace) -> String {
    keyspace.state.record_and_options().0.merge_operator.clone().unwrap_or_default()
}

fn keyspaces_of(db: &Db, ops: &Ops<'_>) -> Result<BTreeMap<KeyspaceId, Keyspace>> {
    db.core().store.health.origin.check()?;
    let (all, mut named) = (db.core().keyspaces.read(), BTreeMap::new());
    for op in ops.iter() {
        let dropped = || Error::NoSuchKeyspace { name: format!("number {}, which was dropped", op.keyspace) };
        let state = all.by_id.get(&op.keyspace).ok_or_else(dropped)?;
        named.entry(op.keyspace).or_insert_with(|| Keyspace::new(db.handle.clone(), state.clone()));
    }
    Ok(named)
}

/// The keyspaces of a batch, each with the id that its operations have, and its name, kind and operator.
type Names<'a> = Vec<(KeyspaceId, [&'a str; 3])>;

fn decode(bytes: &[u8]) -> Result<(Names<'_>, Ops<'_>)> {
    let intact = bytes.split_last_chunk().filter(|(body, checksum)| crc32c(body).to_le_bytes() == **checksum);
    match intact.and_then(|(body, _)| body.split_first()) {
        Some((&VERSION, rest)) => decode_body(rest).ok_or_else(malformed),
        Some((version, _)) => {
            Err(Error::invalid("batch", format!("its bytes are of version {version}; use a newer Esker")))
        }
        None => {
            Err(Error::invalid("batch", "its checksum is wrong; pass all bytes of `to_bytes`, unchanged"))
        }
    }
}

fn decode_body(bytes: &[u8]) -> Option<(Names<'_>, Ops<'_>)> {
    let (mut reader, mut names) = (Reader::new(bytes), Vec::new());
    for _ in 0..reader.varint()? {
        let id = reader.varint()?.try_into().ok()?;
        let mut text = || str::from_utf8(reader.bytes()?).ok();
        names.push((id, [text()?, text()?, text()?]));
    }
    Some((names, decode_payload(reader.rest())?.1))
}

fn malformed() -> Error {
    Error::invalid("batch", "its checksum is right, but `to_bytes` has not made these bytes")
}
