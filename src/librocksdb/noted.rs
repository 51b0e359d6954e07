//! [`Noted`]: options whose getters return what their setters got, also if Esker ignores it.

use std::ops::{Deref, DerefMut};

/// The most options of one [`Noted`].
pub(crate) const NOTES: usize = 24;

/// Options, and what each of their setters has got.
#[derive(Clone, Default)]
pub(crate) struct Noted<T> {
    options: T,
    notes: [u64; NOTES],
    /// A bit for each note that was made.
    made: u32,
}

impl<T> Noted<T> {
    pub(crate) fn note(&mut self, slot: usize, value: impl Word) {
        self.notes[slot] = value.word();
        self.made |= 1 << slot;
    }

    pub(crate) fn forget(&mut self, slot: usize) {
        self.made &= !(1 << slot);
    }

    pub(crate) fn noted<W: Word>(&self, slot: usize) -> Option<W> {
        (self.made & (1 << slot) != 0).then(|| W::of_word(self.notes[slot]))
    }
}

impl<T> From<T> for Noted<T> {
    fn from(options: T) -> Noted<T> {
        Noted { options, notes: Default::default(), made: 0 }
    }
}

impl<T> Deref for Noted<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.options
    }
}

impl<T> DerefMut for Noted<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.options
    }
}

/// A number of C, which a `u64` can stand for.
pub(crate) trait Word {
    fn of_word(word: u64) -> Self;
    fn word(self) -> u64;
}

macro_rules! words {
    ($($kind:ty)*) => {$(
        impl Word for $kind {
            fn of_word(word: u64) -> $kind {
                word as $kind
            }

            fn word(self) -> u64 {
                self as u64
            }
        }
    )*};
}

words!(i32 u32 i64 u64 usize);

/// A byte is a flag.
impl Word for u8 {
    fn of_word(word: u64) -> u8 {
        (word != 0).into()
    }

    fn word(self) -> u64 {
        self.into()
    }
}

impl Word for f64 {
    fn of_word(word: u64) -> f64 {
        f64::from_bits(word)
    }

    fn word(self) -> u64 {
        self.to_bits()
    }
}

/// Declares the setters and getters of a [`Noted`] handle. A row has both names, the value with RocksDB's
/// default, and the effect of the setter unless the option is ignored.
macro_rules! noted {
    ($slots:ident, $handle:ty, $this:ident: $($set:ident, $get:ident($value:ident: $kind:ty = $default:expr) $(=> $effect:expr)?;)*) => {
        enum $slots { $($get),* }

        const _: () = assert!([$($slots::$get),*].len() <= $crate::noted::NOTES);

        functions! {$(
            fn $set($this: &mut $handle, $value: $kind) {
                $this.note($slots::$get as usize, $value);
                $($effect)?
            }
            fn $get($this: &$handle) -> $kind {
                $this.noted($slots::$get as usize).unwrap_or($default)
            }
        )*}
    };
}
