//! [`Held`]: what a key holds in the model, including what the store's hooks may have done to it.

use crate::data::Value;
use crate::hooks::{self, Carried};
use esker::hooks::FilterDecision;
use esker_table::codec::checksum::crc32c;
use std::fmt;
use std::rc::Rc;

/// How a store may change entries in background work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Liberties {
    /// The filter [`hooks::Verdict`] is active.
    pub filter: bool,
    /// The fold [`hooks::Carry`] is active.
    pub fold: bool,
    /// The oldest entries may have been dropped for a limit.
    pub evicts: bool,
    /// A failure may have stopped that halfway, so that some older entries stay.
    pub was_interrupted: bool,
    /// Entries of this age in seconds may have been dropped.
    pub ttl: Option<u64>,
}

impl Liberties {
    /// The union of both.
    pub fn or(self, other: Liberties) -> Liberties {
        Liberties {
            filter: self.filter || other.filter,
            fold: self.fold || other.fold,
            was_interrupted: self.was_interrupted || other.was_interrupted,
            evicts: self.evicts || other.evicts,
            ttl: self.ttl.into_iter().chain(other.ttl).min(),
        }
    }

    /// What may happen to entries that a snapshot sees: the filter does not change them.
    pub fn at_snapshot(self) -> Liberties {
        Liberties { filter: false, ..self }
    }

    /// Whether every result must be exactly that of the model.
    pub fn none(self) -> bool {
        self == Liberties::default()
    }
}

/// A value, and the values written before it since the key was last deleted.
struct Put {
    digest: u32,
    older: Option<Rc<Put>>,
}

/// The current form of the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Written,
    /// The filter has replaced it.
    Kept,
    /// This many older values are folded into it. The flag says whether it also carries a delete below them.
    Folded(usize, bool),
}

/// When something was written.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// The number of its commit.
    pub order: u64,
    /// The model's clock in seconds.
    pub now: u64,
}

/// A value or an operand in the store.
#[derive(Clone)]
pub struct Part {
    /// What was written.
    pub value: Value,
    /// When it was written.
    pub at: Moment,
}

/// What a key holds.
#[derive(Clone)]
pub struct Held {
    /// The value and the operands that were appended to it. Never empty.
    pub parts: Rc<[Part]>,
    /// When it expires, by the model's clock.
    pub expires: Option<u64>,
    form: Form,
    /// Only in keyspaces with a fold.
    older: Option<Rc<Put>>,
}

impl Held {
    /// A new value.
    pub fn new(value: &Value, at: Moment) -> Held {
        Held {
            parts: Rc::new([Part { value: value.clone(), at }]),
            expires: None,
            form: Form::Written,
            older: None,
        }
    }

    /// This value with an expiry.
    pub fn until(self, expires: u64) -> Held {
        Held { expires: Some(expires), ..self }
    }

    /// This value with one more operand.
    pub fn with_operand(self, value: &Value, at: Moment) -> Held {
        let parts = self.parts.iter().cloned().chain([Part { value: value.clone(), at }]).collect();
        Held { parts, ..self }
    }

    /// Whether both were written with the same bytes and expiry.
    pub fn was_written_like(&self, other: &Held) -> bool {
        self.expires == other.expires
            && (Rc::ptr_eq(&self.parts, &other.parts) || self.written() == other.written())
    }

    /// What was written last.
    pub fn newest(&self) -> &Part {
        &self.parts[self.parts.len() - 1]
    }

    /// The parts that a later form of this entry lacks.
    pub fn lost_in(&self, later: Option<&Held>) -> &[Part] {
        &self.parts[..self.parts.len() - later.map_or(0, |later| later.parts.len())]
    }

    /// The bytes before any hook has changed them.
    pub fn written(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for part in &*self.parts {
            bytes.extend_from_slice(&part.value.bytes);
        }
        bytes
    }

    /// This value, written over another one in a keyspace with a fold.
    pub fn upon(self, before: &Held) -> Held {
        let put = Put { digest: crc32c(&before.written()), older: before.older.clone() };
        Held { older: Some(Rc::new(put)), ..self }
    }

    /// The digests of the older values since the key was last deleted, the newest first.
    pub fn older(&self) -> impl Iterator<Item = u32> + '_ {
        std::iter::successors(self.older.as_deref(), |put| put.older.as_deref()).map(|put| put.digest)
    }

    /// The bytes that a reader gets.
    pub fn bytes(&self) -> Vec<u8> {
        let written = self.written();
        match self.form {
            Form::Written => written,
            Form::Kept => hooks::kept(&written),
            Form::Folded(count, deleted) => {
                Carried { written: &written, older: self.older().take(count).collect(), deleted }.encode()
            }
        }
    }

    /// Whether the filter removes the entry.
    pub fn is_filtered(&self, key: &[u8]) -> bool {
        matches!(self.verdict(key), FilterDecision::Remove)
    }

    /// Whether no hook will change the entry again.
    pub fn is_settled(&self, key: &[u8], liberties: Liberties) -> bool {
        let filtered = !liberties.filter || matches!(self.verdict(key), FilterDecision::Keep);
        let count = self.older().count();
        let folded = match self.form {
            Form::Folded(folded, _) => folded == count,
            _ => count == 0,
        };
        filtered && (!liberties.fold || folded)
    }

    fn verdict(&self, key: &[u8]) -> FilterDecision {
        match self.form {
            Form::Written => hooks::verdict(key, &self.written()),
            _ => FilterDecision::Keep,
        }
    }

    /// The new form of the entry if it reads as these bytes. `None` if that is impossible. Earlier changes
    /// cannot be undone.
    pub fn reads_as(&self, key: &[u8], bytes: &[u8], liberties: Liberties) -> Option<Held> {
        let is_as_put =
            matches!(&*self.parts, [part] if self.form == Form::Written && *part.value.bytes == *bytes);
        if is_as_put || self.bytes() == bytes {
            return Some(self.clone());
        }
        let written = self.written();
        if self.parts.len() > 1 {
            // The oldest parts may be gone.
            let len_from =
                |first: usize| self.parts[first..].iter().map(|part| part.value.bytes.len()).sum::<usize>();
            let first = (1..self.parts.len()).find(|&first| len_from(first) == bytes.len())?;
            return written
                .ends_with(bytes)
                .then(|| Held { parts: self.parts[first..].into(), ..self.clone() });
        }

        if liberties.filter
            && let FilterDecision::Replace(kept) = self.verdict(key)
            && kept == bytes
        {
            return Some(Held { form: Form::Kept, ..self.clone() });
        }
        let carried = Carried::decode(bytes);
        let (least, was_deleted) = match self.form {
            Form::Folded(count, deleted) => (count, deleted),
            _ => (0, false),
        };
        let count = carried.older.len();
        let right = liberties.fold
            && carried.encode() == bytes
            && carried.written == written
            && count >= least
            && (carried.deleted || !was_deleted)
            && self.older().take(count).eq(carried.older.iter().copied())
            // A delete is below all values that are carried.
            && (!carried.deleted || count == self.older().count());
        right.then(|| Held { form: Form::Folded(count, carried.deleted), ..self.clone() })
    }
}

impl fmt::Debug for Held {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.parts.iter().map(|part| &part.value)).finish()?;
        match self.form {
            Form::Written => {}
            form => write!(f, " {form:?}")?,
        }
        match self.older().count() {
            0 => Ok(()),
            count => write!(f, " upon {count}"),
        }
    }
}
