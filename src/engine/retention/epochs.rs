//! [`Epochs`]: lets a position in the change feed name the store whose writes it follows.
//!
//! A copy of a store uses the same sequence numbers for other writes, and so does a store that has lost its
//! last writes. Neither can write before it is opened. So each writable opening of a store with a
//! subscription begins an *epoch*, with a random id. A position holds a sequence number, and a part of the id
//! of the epoch in which the store reached that number:
//!
//! ```text
//!   ┌───┬────────────────┬─────────────────────────────────────┬──────────────────────────┐
//!   │ 0 │ width, 6 bits  │ the number, without its highest bit │ the highest bits of the  │
//!   │   │ of the number  │ width - 1 bits                      │ id, 58 - width bits      │
//!   └───┴────────────────┴─────────────────────────────────────┴──────────────────────────┘
//! ```
//!
//! So positions ascend with their numbers, fit into an `i64`, and lie above all sequence numbers. After a
//! billion writes, 28 bits of the id are left. A number that no epoch covers is its own position.

use crate::record::text::numbers;
use esker_table::SeqNo;
use esker_table::key::MAX_SEQNO;

/// The bits of a position below its width.
const BODY_BITS: u32 = 57;

/// The width of the number after the highest sequence number.
const MAX_WIDTH: u64 = (MAX_SEQNO + 1).ilog2() as u64 + 1;

/// Returns the sequence number of the first change after a position of the change feed. A sequence number
/// stands for itself.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// let db = esker::Db::open(dir.path())?;
/// let position = db.keep_changes("mirror")?;
/// db.put("k", "v")?;
/// let unread = db.seqno() + 1 - esker::changes::seqno_at(position);
/// assert_eq!(unread, 1);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn seqno_at(position: u64) -> u64 {
    let width = position >> BODY_BITS;
    if !(1..=MAX_WIDTH).contains(&width) {
        return position;
    }
    let highest_bit = 1 << BODY_BITS;
    let body = position % highest_bit;
    (highest_bit | body) >> id_bits(width)
}

/// How many bits of an id fit beside a number of this width.
fn id_bits(width: u64) -> u64 {
    u64::from(BODY_BITS) + 1 - width
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Epoch {
    /// The number in its first position. The write before that is its first.
    first: SeqNo,
    id: u64,
}

/// The epochs of a store, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Epochs(Vec<Epoch>);

impl Epochs {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Gives `id` to the positions from the number `first` on. An epoch without writes is replaced too,
    /// because a copy of the store may have writes in it.
    pub(crate) fn begin(&mut self, first: SeqNo, id: u64) {
        self.0.retain(|epoch| epoch.first < first);
        self.0.push(Epoch { first, id });
    }

    /// Forgets the epochs that have ended before the number `since`.
    pub(super) fn forget_before(&mut self, since: SeqNo) {
        self.0.drain(..self.index_of(since).unwrap_or(0));
    }

    /// Whether the position before the change `seqno` names its store.
    pub(crate) fn cover(&self, seqno: SeqNo) -> bool {
        self.index_of(seqno).is_some()
    }

    fn index_of(&self, seqno: SeqNo) -> Option<usize> {
        self.0.partition_point(|epoch| epoch.first <= seqno).checked_sub(1)
    }

    /// The position before the change `seqno`, which is at least 1.
    pub(crate) fn position(&self, seqno: SeqNo) -> u64 {
        let Some(index) = self.index_of(seqno) else { return seqno };
        let width = u64::from(seqno.ilog2()) + 1;
        let id_bits = id_bits(width);
        let body = (seqno << id_bits) % (1 << BODY_BITS);
        let id = self.0[index].id >> (u64::from(u64::BITS) - id_bits);
        (width << BODY_BITS) | body | id
    }

    /// Whether `position` names other writes than those of this store. A sequence number names none.
    pub(crate) fn is_foreign(&self, position: u64) -> bool {
        let seqno = seqno_at(position);
        position != seqno && (seqno > MAX_SEQNO + 1 || position != self.position(seqno))
    }

    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|Epoch { first, id }| format!("epoch {first} {id:016x}"))
    }

    /// Reads the words of one of those lines. Returns `None` if they are not valid.
    pub(super) fn read_line(&mut self, words: &str) -> Option<()> {
        let ([first], id) = numbers(words)?;
        self.begin(first.max(1), u64::from_str_radix(id, 16).ok()?);
        Some(())
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    fn one_epoch(id: u64) -> Epochs {
        let mut epochs = Epochs::default();
        epochs.begin(1, id);
        epochs
    }

    #[test]
    fn positions_of_every_width_keep_their_number_and_their_order_and_name_their_epoch() {
        let zeros = one_epoch(0);
        let ones = one_epoch(u64::MAX);
        for seqno in (1..MAX_WIDTH).flat_map(|bit| [(1 << bit) - 1, 1 << (bit - 1)]) {
            let position = ones.position(seqno);
            let next = zeros.position(seqno + 1);
            assert_eq!([position, next, seqno].map(seqno_at), [seqno, seqno + 1, seqno]);
            assert!(MAX_SEQNO + 1 < position && position < next && next < i64::MAX as u64);
            assert!(zeros.is_foreign(position) && !ones.is_foreign(position) && !ones.is_foreign(seqno));
        }
    }

    #[test]
    fn the_epoch_of_the_oldest_position_is_not_forgotten() {
        let mut epochs = Epochs::default();
        for first in [5, 10, 20] {
            epochs.begin(first, first << 56);
        }
        let positions = [9, 10, 19, 20].map(|seqno| epochs.position(seqno));
        epochs.forget_before(19);
        assert_eq!(positions.map(|position| epochs.is_foreign(position)), [true, false, false, false]);
    }
}
