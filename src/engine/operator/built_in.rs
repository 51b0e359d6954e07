//! The merge operators that every program knows: [`Counter`], [`CheckedCounter`], [`Append`] and [`Set`].
//! Their encodings are stored on disk, and so must never change.

use super::MergeOperator;
use esker_table::codec::varint::{self, Reader};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The built-in operator of this name.
pub(crate) fn by_name(name: &str) -> Option<Arc<dyn MergeOperator>> {
    let all: [Arc<dyn MergeOperator>; 4] =
        [Arc::new(Counter), Arc::new(CheckedCounter), Arc::new(Append), Arc::new(Set)];
    all.into_iter().find(|operator| operator.name() == name)
}

/// Whether only a built-in operator can have this name.
pub(crate) fn is_built_in(name: &str) -> bool {
    name.starts_with("esker.")
}

/// Whether the operator of this name adds `i64`s.
pub(crate) fn adds(name: &str) -> bool {
    name == Counter.name() || name == CheckedCounter.name()
}

/// Returns whether a custom operator uses a name that is reserved for built-in ones. If such a name were
/// allowed, a program without the custom operator would read the keyspace with the built-in operator of that
/// name.
pub(crate) fn has_reserved_name(operator: &dyn MergeOperator) -> bool {
    let is_this = |built_in: Arc<dyn MergeOperator>| (*built_in).type_id() == operator.type_id();
    is_built_in(operator.name()) && !by_name(operator.name()).is_some_and(is_this)
}

/// Adds numbers. Values and operands are big-endian `i64`s of 8 bytes. A missing value counts as 0. Sums wrap
/// around, unlike those of [`CheckedCounter`].
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let db = esker::Db::open(dir.path())?;
/// use esker::{KeyspaceOptions, operator::Counter};
/// use std::sync::Arc;
/// let stock = db.keyspace_or_create("stock", KeyspaceOptions::new().merge_operator(Arc::new(Counter)))?;
/// stock.merge("apples", Counter::encode(10))?;
/// stock.merge("apples", Counter::encode(-3))?;
/// assert_eq!(stock.get("apples")?.and_then(Counter::decode), Some(7));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Counter;

impl Counter {
    /// The bytes of a value, or of an operand that adds `number`.
    pub fn encode(number: i64) -> [u8; 8] {
        number.to_be_bytes()
    }

    /// The number in a value. `None` if the value does not have 8 bytes.
    pub fn decode(value: impl AsRef<[u8]>) -> Option<i64> {
        value.as_ref().try_into().ok().map(i64::from_be_bytes)
    }

    fn number(bytes: &[u8]) -> Result<i64, String> {
        let len = bytes.len();
        Counter::decode(bytes)
            .ok_or_else(|| format!("a counter has 8 bytes, not {len}; make them with `Counter::encode`"))
    }
}

impl MergeOperator for Counter {
    fn name(&self) -> &str {
        "esker.counter"
    }

    fn merge(&self, _: &[u8], value: Option<&[u8]>, operands: &[&[u8]]) -> Result<Vec<u8>, String> {
        let mut sum = 0i64;
        for bytes in value.iter().chain(operands) {
            sum = sum.wrapping_add(Counter::number(bytes)?);
        }
        Ok(Counter::encode(sum).to_vec())
    }

    fn combine(&self, key: &[u8], operands: &[&[u8]]) -> Option<Vec<u8>> {
        self.merge(key, None, operands).ok()
    }

    fn check(&self, operand: &[u8]) -> Result<(), String> {
        Counter::number(operand).map(drop)
    }
}

/// Adds numbers with the bytes of [`Counter`], but never wraps around. A merge reads nothing, so it cannot
/// refuse an overflow as [`increment`](crate::Atomic::increment) does. Instead, reads of the key fail with
/// `Unmergeable` until it is put or deleted.
#[derive(Clone, Copy, Debug, Default)]
pub struct CheckedCounter;

impl MergeOperator for CheckedCounter {
    fn name(&self) -> &str {
        "esker.checked-counter"
    }

    fn merge(&self, _: &[u8], value: Option<&[u8]>, operands: &[&[u8]]) -> Result<Vec<u8>, String> {
        let mut sum = 0i64;
        for bytes in value.iter().chain(operands) {
            let amount = Counter::number(bytes)?;
            sum = sum
                .checked_add(amount)
                .ok_or_else(|| format!("the counter overflows at {sum} + {amount}"))?;
        }
        Ok(Counter::encode(sum).to_vec())
    }

    fn combine(&self, key: &[u8], operands: &[&[u8]]) -> Option<Vec<u8>> {
        // The sum of amounts with both signs could hide an overflow on the way, which a reader has already
        // seen.
        let negative =
            operands.iter().filter(|bytes| Counter::decode(bytes).is_some_and(i64::is_negative)).count();
        if negative == 0 || negative == operands.len() { self.merge(key, None, operands).ok() } else { None }
    }

    fn check(&self, operand: &[u8]) -> Result<(), String> {
        Counter.check(operand)
    }
}

/// Appends each operand to the value, without a separator.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let db = esker::Db::open(dir.path())?;
/// use esker::{KeyspaceOptions, operator::Append};
/// use std::sync::Arc;
/// let logs = db.keyspace_or_create("logs", KeyspaceOptions::new().merge_operator(Arc::new(Append)))?;
/// logs.merge("job/7", "started\n")?;
/// logs.merge("job/7", "done\n")?;
/// assert_eq!(logs.get("job/7")?.unwrap(), "started\ndone\n");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Append;

impl MergeOperator for Append {
    fn name(&self) -> &str {
        "esker.append"
    }

    fn merge(&self, _: &[u8], value: Option<&[u8]>, operands: &[&[u8]]) -> Result<Vec<u8>, String> {
        Ok(value.iter().chain(operands).copied().collect::<Vec<_>>().concat())
    }

    fn combine(&self, _: &[u8], operands: &[&[u8]]) -> Option<Vec<u8>> {
        Some(operands.concat())
    }
}

/// Keeps a set of byte strings in each value. Removing the last member leaves an empty value and does not
/// delete the key.
///
/// A value lists the members in ascending order, each prefixed by its length as a varint. An operand lists
/// any number of changes. Each change is one byte (1 to insert, 0 to remove) followed by a length-prefixed
/// member. So concatenated operands form a valid operand.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let db = esker::Db::open(dir.path())?;
/// use esker::{KeyspaceOptions, operator::Set};
/// use std::sync::Arc;
/// let tags = db.keyspace_or_create("tags", KeyspaceOptions::new().merge_operator(Arc::new(Set)))?;
/// tags.merge("post/1", [Set::insert("rust"), Set::insert("draft"), Set::insert("lsm")].concat())?;
/// tags.merge("post/1", Set::remove("draft"))?;
/// let value = tags.get("post/1")?.unwrap();
/// assert_eq!(Set::members(&value).unwrap(), [b"lsm".as_slice(), b"rust"]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Set;

impl Set {
    /// The operand that inserts a member.
    pub fn insert(member: impl AsRef<[u8]>) -> Vec<u8> {
        Set::operand([(member.as_ref(), true)])
    }

    /// The operand that removes a member.
    pub fn remove(member: impl AsRef<[u8]>) -> Vec<u8> {
        Set::operand([(member.as_ref(), false)])
    }

    /// The members in a value, ascending. `None` if the value is not a set.
    pub fn members(value: &[u8]) -> Option<Vec<&[u8]>> {
        let (mut reader, mut members) = (Reader::new(value), Vec::new());
        while !reader.is_empty() {
            members.push(reader.bytes()?);
        }
        members.is_sorted_by(|a, b| a < b).then_some(members)
    }

    fn operand<'a>(changes: impl IntoIterator<Item = (&'a [u8], bool)>) -> Vec<u8> {
        let mut operand = Vec::new();
        for (member, is_inserted) in changes {
            operand.push(u8::from(is_inserted));
            varint::put_bytes(&mut operand, member);
        }
        operand
    }

    /// Returns the last change to each member in `operands`: `true` for an insert, and `false` for a removal.
    fn changes<'a>(operands: &[&'a [u8]]) -> Result<BTreeMap<&'a [u8], bool>, String> {
        let mut changes = BTreeMap::new();
        for operand in operands {
            let mut reader = Reader::new(operand);
            while let Some(change) = reader.u8() {
                let member = reader.bytes().filter(|_| change <= 1);
                let member =
                    member.ok_or("make the operands of a set with `Set::insert` and `Set::remove`")?;
                changes.insert(member, change == 1);
            }
        }
        Ok(changes)
    }
}

impl MergeOperator for Set {
    fn name(&self) -> &str {
        "esker.set"
    }

    fn merge(&self, _: &[u8], value: Option<&[u8]>, operands: &[&[u8]]) -> Result<Vec<u8>, String> {
        let members = Set::members(value.unwrap_or_default()).ok_or("the value is not a set")?;
        let mut members = BTreeSet::from_iter(members);
        for (member, is_inserted) in Set::changes(operands)? {
            if is_inserted {
                members.insert(member);
            } else {
                members.remove(member);
            }
        }
        let mut value = Vec::new();
        members.into_iter().for_each(|member| varint::put_bytes(&mut value, member));
        Ok(value)
    }

    fn combine(&self, _: &[u8], operands: &[&[u8]]) -> Option<Vec<u8>> {
        Set::changes(operands).ok().map(Set::operand)
    }

    fn check(&self, operand: &[u8]) -> Result<(), String> {
        Set::changes(&[operand]).map(drop)
    }
}
