//! [`Shape`]: what the keys and values of a benchmark look like. [`DbBench`] is the shape of `esker bench`.

use super::record;

/// The keys and values of numbered records. Keys ascend with the numbers.
pub trait Shape: Send + Sync {
    /// Replaces the content of `out` with the key of record `number`.
    fn key(&self, number: u64, out: &mut Vec<u8>);

    /// Replaces the content of `out` with a value for record `number`, which has this key. `stamp` differs
    /// for each write.
    fn value(&self, number: u64, key: &[u8], stamp: u64, out: &mut Vec<u8>);

    /// Whether record `number` has this key, and can have this value.
    fn is_record(&self, number: u64, key: &[u8], value: &[u8]) -> bool;

    /// The number of the record with this key, if it is below `limit`. A shape may know greater numbers too.
    fn number_of(&self, key: &[u8], limit: u64) -> Option<u64> {
        let (mut low, mut high, mut other) = (0, limit, Vec::new());
        while low < high {
            let middle = low.midpoint(high);
            self.key(middle, &mut other);
            match other[..].cmp(key) {
                std::cmp::Ordering::Less => low = middle + 1,
                std::cmp::Ordering::Equal => return Some(middle),
                std::cmp::Ordering::Greater => high = middle,
            }
        }
        None
    }
}

/// The keys and values of [`record`], as in LevelDB's `db_bench`.
pub struct DbBench {
    /// The length of a value in bytes.
    pub value_size: usize,
}

impl Shape for DbBench {
    fn key(&self, number: u64, out: &mut Vec<u8>) {
        out.clear();
        out.extend_from_slice(&record::key(number));
    }

    fn value(&self, number: u64, _: &[u8], stamp: u64, out: &mut Vec<u8>) {
        record::fill_value(number, stamp, self.value_size, out);
    }

    fn is_record(&self, number: u64, key: &[u8], value: &[u8]) -> bool {
        record::number_of(key) == Some(number) && record::is_value_of(number, value)
    }

    fn number_of(&self, key: &[u8], _: u64) -> Option<u64> {
        record::number_of(key)
    }
}
