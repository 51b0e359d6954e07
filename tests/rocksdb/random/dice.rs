//! Seeded choices: numbers, keys, values and writes.

use crate::store::{FAMILIES, LIST, SUM};

/// SplitMix64, like the engine's `Random`. This program is also built for the real RocksDB, and so cannot
/// depend on Esker.
pub struct Dice(pub u64);

pub enum Write {
    Put(Vec<u8>),
    Merge(Vec<u8>),
    Delete,
}

impl Write {
    pub fn name(&self) -> &str {
        match self {
            Write::Put(_) => "put",
            Write::Merge(_) => "merge",
            Write::Delete => "delete",
        }
    }
}

impl Dice {
    pub fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let x = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((x ^ (x >> 31)) % end as u64) as usize
    }

    pub fn one_in(&mut self, n: usize) -> bool {
        self.below(n) == 0
    }

    pub fn family(&mut self) -> &'static str {
        FAMILIES[self.below(FAMILIES.len())]
    }

    pub fn letters(&mut self, count: usize) -> Vec<u8> {
        (0..count).map(|_| b"\0ab\xff"[self.below(4)]).collect()
    }

    /// Every length is as likely as any other, so the few short keys are where transactions meet.
    pub fn key(&mut self) -> Vec<u8> {
        let stem: &[u8] = if self.one_in(10) { b"ab/a/long/stem/of/keys/" } else { b"" };
        let count = self.below(5);
        [stem, &self.letters(count)].concat()
    }

    /// Two keys in strictly ascending order.
    pub fn range(&mut self) -> (Vec<u8>, Vec<u8>) {
        let (a, b) = (self.key(), self.key());
        if a == b { (a, [b, vec![0xff]].concat()) } else { (a.clone().min(b.clone()), a.max(b)) }
    }

    pub fn value(&mut self) -> Vec<u8> {
        let count = if self.one_in(200) { 10_240 + self.below(10_240) } else { self.below(20) };
        self.letters(count)
    }

    pub fn write(&mut self, family: &str) -> Write {
        match self.below(5) {
            0 => Write::Delete,
            1..=3 if [SUM, LIST].contains(&family) => Write::Merge(self.value()),
            _ => Write::Put(self.value()),
        }
    }
}
