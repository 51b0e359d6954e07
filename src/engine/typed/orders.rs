//! Keys that give another key a different order: [`Reverse`] and [`Numeric`].

use super::key::{AsKey, Key, KeyWriter};
use std::cmp::Reverse;

impl<K, P: AsKey<K>> AsKey<Reverse<K>> for Reverse<P> {
    fn write_key(&self, out: &mut KeyWriter, _: bool) {
        // Flipped bits reverse the order only if no key is the beginning of another. So even the last part
        // shows where it ends.
        let mut ascending = KeyWriter::new();
        self.0.write_key(&mut ascending, false);
        push_flipped(ascending.as_ref(), out);
    }
}

impl<K: Key> Key for Reverse<K> {
    fn name() -> String {
        format!("Reverse<{}>", K::name())
    }

    fn read_key(bytes: &mut &[u8], _: bool) -> Option<Reverse<K>> {
        let mut ascending = KeyWriter::new();
        push_flipped(bytes, &mut ascending);
        let mut rest = ascending.as_ref();
        let key = K::read_key(&mut rest, false)?;
        *bytes = &bytes[bytes.len() - rest.len()..];
        Some(Reverse(key))
    }
}

fn push_flipped(bytes: &[u8], out: &mut KeyWriter) {
    bytes.iter().for_each(|byte| out.push(&[!byte]));
}

/// An `f32` or `f64` as a key that compares like a number: -0.0 is the key 0.0. All NaNs are one key, which
/// comes last.
///
/// ```
/// use esker::typed::Numeric;
/// let db = esker::Db::in_memory()?;
/// let by_score = db.typed_keyspace::<Numeric<f64>, str>("by-score", Default::default())?;
/// by_score.put(Numeric((-0.2f64).round()), "ada")?;
/// assert!(by_score.contains_key(Numeric(0.0))?);
/// # Ok::<(), esker::Error>(())
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, PartialOrd)]
pub struct Numeric<F>(pub F);

/// Each float comes with the bits of its one NaN. Rust does not fix those of the constant `NAN`.
macro_rules! numerics {
    ($($float:ty: $nan:expr),*) => {$(
        impl AsKey<Numeric<$float>> for Numeric<$float> {
            #[inline]
            fn write_key(&self, out: &mut KeyWriter, is_last: bool) {
                // -0.0 + 0.0 is 0.0.
                let number = if self.0.is_nan() { <$float>::from_bits($nan) } else { self.0 + 0.0 };
                number.write_key(out, is_last);
            }
        }

        impl Key for Numeric<$float> {
            fn name() -> String {
                format!("Numeric<{}>", <$float>::name())
            }

            #[inline]
            fn read_key(bytes: &mut &[u8], is_last: bool) -> Option<Self> {
                Key::read_key(bytes, is_last).map(Numeric)
            }
        }
    )*};
}

numerics!(f32: 0x7fc0_0000, f64: 0x7ff8_0000_0000_0000);
