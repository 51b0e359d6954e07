//! [`Prefix`] and [`PrefixRange`]: the first parts of a tuple stand for all keys that begin with them.

use super::key::{AsKey, KeyWriter};
use crate::read::Bounds;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::{Range, RangeBounds, RangeFrom, RangeFull, RangeInclusive, RangeTo, RangeToInclusive};

/// The beginning of a key of the type `K`: its first part, a tuple of its first parts, or a whole key. The
/// compiler chooses `M`.
///
/// For keys of the type `(String, u32, u64)`, these are `"ada"`, `("ada", 7)` and `("ada", 7, 1)`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not the beginning of a key of the type `{K}`",
    note = "pass the first part of the key, a tuple of its first parts, or a whole key"
)]
pub trait Prefix<K, M> {
    #[doc(hidden)]
    const IS_WHOLE: bool = false;

    #[doc(hidden)]
    fn prefix_bytes(&self) -> KeyWriter;
}

/// Tells apart the implementations for a whole key, a bare first part, and a tuple of first parts.
#[derive(Debug)]
pub struct Shape<const SHAPE: char>;

impl<K, P: AsKey<K>> Prefix<K, Shape<'w'>> for P {
    const IS_WHOLE: bool = true;

    #[inline]
    fn prefix_bytes(&self) -> KeyWriter {
        KeyWriter::of(self)
    }
}

/// Implements the prefixes of one tuple. Each group in brackets is one prefix: its parts, the types passed
/// for them, and their indexes.
macro_rules! prefixes {
    ($all:tt: $($first:tt)*) => {
        prefixes!(@bare $all);
        $(prefixes!(@tuple $all $first);)*
    };
    (@bare ($($all:ident),*)) => {
        impl<$($all,)* P: AsKey<A>> Prefix<($($all),*), Shape<'b'>> for P {
            #[inline]
            fn prefix_bytes(&self) -> KeyWriter {
                let mut out = KeyWriter::new();
                self.write_key(&mut out, false);
                out
            }
        }
    };
    (@tuple ($($all:ident),*) [$($part:ident $passed:ident $at:tt),*]) => {
        impl<$($all,)* $($passed: AsKey<$part>),*> Prefix<($($all),*), Shape<'t'>> for ($($passed,)*) {
            #[inline]
            fn prefix_bytes(&self) -> KeyWriter {
                let mut out = KeyWriter::new();
                $(self.$at.write_key(&mut out, false);)*
                out
            }
        }
    };
}

prefixes!((A, B): [A P 0]);
prefixes!((A, B, C): [A P 0] [A P 0, B Q 1]);
prefixes!((A, B, C, D): [A P 0] [A P 0, B Q 1] [A P 0, B Q 1, C R 2]);
prefixes!((A, B, C, D, E): [A P 0] [A P 0, B Q 1] [A P 0, B Q 1, C R 2] [A P 0, B Q 1, C R 2, D S 3]);
prefixes!((A, B, C, D, E, F):
    [A P 0] [A P 0, B Q 1] [A P 0, B Q 1, C R 2] [A P 0, B Q 1, C R 2, D S 3] [A P 0, B Q 1, C R 2, D S 3, E T 4]);

/// A range whose ends are [prefixes](Prefix) of the same shape, or `..`. An end that is included includes all
/// keys that begin with its parts. An end that is excluded excludes them all. Text and bytes are compared as
/// a whole: `"a"..="b"` leaves out `"ba"`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a range of keys of the type `{K}`, or of their first parts"
)]
pub trait PrefixRange<K, M> {
    #[doc(hidden)]
    fn key_bounds(&self) -> Bounds;
}

impl<K> PrefixRange<K, ()> for RangeFull {
    fn key_bounds(&self) -> Bounds {
        Bounds::all()
    }
}

macro_rules! ranges {
    ($($range:ty),*) => {$(
        impl<K, M, P: Prefix<K, M>> PrefixRange<K, M> for $range {
            fn key_bounds(&self) -> Bounds {
                let (start, end) = (self.start_bound().map(P::prefix_bytes), self.end_bound().map(P::prefix_bytes));
                let (start, end) = (start.as_ref().map(AsRef::as_ref), end.as_ref().map(AsRef::as_ref));
                if P::IS_WHOLE { Bounds::new(start, end) } else { between_prefixes(start, end) }
            }
        }
    )*};
}

ranges!(Range<P>, RangeFrom<P>, RangeTo<P>, RangeInclusive<P>, RangeToInclusive<P>, (Bound<P>, Bound<P>));

/// The keys whose first parts equal those of `prefix`.
pub(super) fn exact_bounds<K, M, P: Prefix<K, M>>(prefix: &P) -> Bounds {
    let bytes = prefix.prefix_bytes();
    let bytes = bytes.as_ref();
    if P::IS_WHOLE { Bounds::new(Included(bytes), Included(bytes)) } else { Bounds::prefix(bytes) }
}

fn between_prefixes(start: Bound<&[u8]>, end: Bound<&[u8]>) -> Bounds {
    let upper = match end {
        Included(end) => Bounds::prefix(end).upper,
        end => Bounds::new(Unbounded, end).upper,
    };
    match start {
        Excluded(start) => match Bounds::prefix(start).upper {
            // No key lies after those that begin with `start`.
            None => Bounds::all().before(&[]),
            lower => Bounds { lower, upper },
        },
        start => Bounds { upper, ..Bounds::new(start, Unbounded) },
    }
}
