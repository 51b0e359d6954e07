//! [`Noted`]: options whose getters return what their setters got, also if Esker ignores it.

use std::ops::{Deref, DerefMut};

/// The most options of one [`Noted`].
pub(crate) const NOTES: usize = 14;

/// Options, and what each of their setters has got.
#[derive(Clone, Default)]
pub(crate) struct Noted<T> {
    options: T,
    pub(crate) notes: [Option<u64>; NOTES],
}

impl<T> From<T> for Noted<T> {
    fn from(options: T) -> Noted<T> {
        Noted { options, notes: Default::default() }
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

/// A whole number of C, which a `u64` can stand for.
pub(crate) trait Word {
    fn of_word(word: u64) -> Self;
}

macro_rules! words {
    ($($kind:ty)*) => {$(
        impl Word for $kind {
            fn of_word(word: u64) -> $kind {
                word as $kind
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
}

/// Declares the setters and getters of a [`Noted`] handle. A row has both names, the value with RocksDB's default, and
/// the effect of the setter unless the option is ignored.
macro_rules! noted {
    ($slots:ident, $handle:ty, $this:ident: $($set:ident, $get:ident($value:ident: $kind:ty = $default:expr) $(=> $effect:expr)?;)*) => {
        enum $slots { $($get),* }

        const _: () = assert!([$($slots::$get),*].len() <= $crate::noted::NOTES);

        functions! {$(
            fn $set($this: &mut $handle, $value: $kind) {
                $this.notes[$slots::$get as usize] = Some($value as u64);
                $($effect)?
            }
            fn $get($this: &$handle) -> $kind {
                $this.notes[$slots::$get as usize].map_or($default, $crate::noted::Word::of_word)
            }
        )*}
    };
}
