//! [`Key`] and [`AsKey`]: keys whose bytes sort as their values do.

use super::value::{Text, Value, ValueError};
use esker_table::Slice;

/// A type of keys. If one key is less than another, its bytes must be less too.
///
/// The easy way to make one is to pass on to a built-in type:
///
/// ```
/// use esker::typed::{AsKey, Key, KeyWriter};
///
/// struct Day { year: i16, number: u16 }
///
/// impl AsKey<Day> for Day {
///     fn write_key(&self, out: &mut KeyWriter, is_last: bool) {
///         AsKey::<(i16, u16)>::write_key(&(self.year, self.number), out, is_last);
///     }
/// }
///
/// impl Key for Day {
///     fn name() -> String {
///         "Day".to_owned()
///     }
///
///     fn read_key(bytes: &mut &[u8], is_last: bool) -> Option<Day> {
///         Key::read_key(bytes, is_last).map(|(year, number)| Day { year, number })
///     }
/// }
///
/// let db = esker::Db::in_memory()?;
/// let rain = db.typed_keyspace::<(Day, String), f32>("rain", Default::default())?;
/// rain.put((Day { year: 2031, number: 45 }, "Bergen"), &31.5)?;
/// assert_eq!(rain.prefix(Day { year: 2031, number: 45 }).next().unwrap()?.1, 31.5);
/// # Ok::<(), esker::Error>(())
/// ```
pub trait Key: AsKey<Self> + Sized {
    /// The name that the keyspace records. Change it when the bytes change.
    fn name() -> String;

    /// Takes a key from the front of `bytes`. Returns `None` if there is none. If `is_last` is set, no other
    /// part follows.
    fn read_key(bytes: &mut &[u8], is_last: bool) -> Option<Self>;
}

/// What can be passed for a key of the type `K`: the key, a reference, `&str` for a `String`, any bytes for a
/// `Vec<u8>`, and tuples of these.
#[diagnostic::on_unimplemented(message = "`{Self}` cannot be passed for a key of the type `{K}`")]
pub trait AsKey<K> {
    /// Appends the bytes of the key. Unless `is_last` is set, another part follows, so the bytes must show
    /// where they end.
    fn write_key(&self, out: &mut KeyWriter, is_last: bool);
}

/// Keys of up to this many bytes need no allocation.
const INLINE: usize = 96;

/// The bytes of a key.
#[derive(Debug)]
pub struct KeyWriter {
    len: usize,
    inline: [u8; INLINE],
    /// All bytes, if `inline` is too short.
    long: Vec<u8>,
}

impl KeyWriter {
    #[inline]
    pub(super) fn new() -> KeyWriter {
        KeyWriter { len: 0, inline: [0; INLINE], long: Vec::new() }
    }

    /// The bytes of a whole key of the type `K`, for the calls that take bytes.
    #[inline]
    pub fn of<K>(key: &impl AsKey<K>) -> KeyWriter {
        let mut out = KeyWriter::new();
        key.write_key(&mut out, true);
        out
    }

    /// Appends bytes as they are.
    #[inline]
    pub fn push(&mut self, bytes: &[u8]) {
        match self.inline.get_mut(self.len..self.len + bytes.len()) {
            Some(room) => room.copy_from_slice(bytes),
            None => self.push_long(bytes),
        }
        self.len += bytes.len();
    }

    #[cold]
    fn push_long(&mut self, bytes: &[u8]) {
        self.long.extend_from_slice(self.inline.get(..self.len).unwrap_or_default());
        self.long.extend_from_slice(bytes);
    }
}

impl AsRef<[u8]> for KeyWriter {
    #[inline]
    fn as_ref(&self) -> &[u8] {
        self.inline.get(..self.len).unwrap_or(&self.long)
    }
}

/// The key that takes up all of `bytes`.
#[inline]
pub(super) fn decode<K: Key>(mut bytes: &[u8]) -> Option<K> {
    K::read_key(&mut bytes, true).filter(|_| bytes.is_empty())
}

impl<K, T: AsKey<K> + ?Sized> AsKey<K> for &T {
    #[inline]
    fn write_key(&self, out: &mut KeyWriter, is_last: bool) {
        T::write_key(self, out, is_last);
    }
}

impl<const N: usize> AsKey<[u8; N]> for [u8; N] {
    #[inline]
    fn write_key(&self, out: &mut KeyWriter, _: bool) {
        out.push(self);
    }
}

impl<const N: usize> Key for [u8; N] {
    fn name() -> String {
        format!("[u8; {N}]")
    }

    #[inline]
    fn read_key(bytes: &mut &[u8], _: bool) -> Option<[u8; N]> {
        let key;
        (key, *bytes) = bytes.split_first_chunk()?;
        Some(*key)
    }
}

/// Implements keys that map to an unsigned number in the same order, and back.
macro_rules! numbers {
    ($($key:ty as $bits:ty),* => $to:expr, $from:expr) => {$(
        impl AsKey<$key> for $key {
            #[inline]
            fn write_key(&self, out: &mut KeyWriter, _: bool) {
                let to: fn($key) -> $bits = { type _Key = $key; type _Bits = $bits; $to };
                out.push(&to(*self).to_be_bytes());
            }
        }

        impl Key for $key {
            fn name() -> String {
                stringify!($key).to_owned()
            }

            #[inline]
            fn read_key(bytes: &mut &[u8], is_last: bool) -> Option<$key> {
                let from: fn($bits) -> $key = { type _Key = $key; type _Bits = $bits; $from };
                Key::read_key(bytes, is_last).map(<$bits>::from_be_bytes).map(from)
            }
        }
    )*};
}

numbers!(u8 as u8, u16 as u16, u32 as u32, u64 as u64, u128 as u128 => |key| key, |bits| bits);
numbers!(bool as u8 => u8::from, |bits| bits != 0);
// With the sign flipped, negative numbers come first.
numbers!(i8 as u8, i16 as u16, i32 as u32, i64 as u64, i128 as u128 =>
    |key| (key ^ _Key::MIN).cast_unsigned(),
    |bits| bits.cast_signed() ^ _Key::MIN);
// Among negative floats, larger bits mean a smaller number. So all their bits are flipped.
numbers!(f32 as u32, f64 as u64 =>
    |key| if key.is_sign_negative() { !key.to_bits() } else { (-key).to_bits() },
    |bits| if bits.leading_zeros() > 0 { _Key::from_bits(!bits) } else { -_Key::from_bits(bits) });

/// Implements numbers of the machine's width as those of 64 bits, so that every machine reads the same store.
macro_rules! sizes {
    ($($key:ty as $stored:ty),*) => {$(
        impl AsKey<$key> for $key {
            #[inline]
            fn write_key(&self, out: &mut KeyWriter, is_last: bool) {
                (*self as $stored).write_key(out, is_last);
            }
        }

        impl Key for $key {
            fn name() -> String {
                stringify!($stored).to_owned()
            }

            #[inline]
            fn read_key(bytes: &mut &[u8], is_last: bool) -> Option<$key> {
                <$stored>::read_key(bytes, is_last)?.try_into().ok()
            }
        }
    )*};
}

sizes!(usize as u64, isize as i64);

#[inline]
fn write_bytes(bytes: &[u8], out: &mut KeyWriter, is_last: bool) {
    if is_last {
        return out.push(bytes);
    }
    let mut rest = bytes;
    while rest.contains(&0) {
        let piece = rest.split_inclusive(|&byte| byte == 0).next().unwrap_or_default();
        out.push(piece);
        out.push(&[0xff]);
        rest = &rest[piece.len()..];
    }
    out.push(rest);
    out.push(&[0, 0]);
}

macro_rules! byte_strings {
    ($key:ty: $($passed:ty),*) => {$(
        impl AsKey<$key> for $passed {
            #[inline]
            fn write_key(&self, out: &mut KeyWriter, is_last: bool) {
                write_bytes(self.as_ref(), out, is_last);
            }
        }
    )*};
}

byte_strings!(Vec<u8>: Vec<u8>, [u8], Slice);
byte_strings!(String: String, str, Text);

impl<const N: usize> AsKey<Vec<u8>> for [u8; N] {
    fn write_key(&self, out: &mut KeyWriter, is_last: bool) {
        write_bytes(self, out, is_last);
    }
}

impl Key for Vec<u8> {
    fn name() -> String {
        "bytes".to_owned()
    }

    #[inline]
    fn read_key(bytes: &mut &[u8], is_last: bool) -> Option<Vec<u8>> {
        if is_last {
            return Some(std::mem::take(bytes).to_vec());
        }
        let mut key = Vec::new();
        loop {
            let zero = bytes.iter().position(|&byte| byte == 0)?;
            key.extend_from_slice(&bytes[..zero]);
            let mark = *bytes.get(zero + 1)?;
            *bytes = &bytes[zero + 2..];
            match mark {
                0 => return Some(key),
                0xff => key.push(0),
                _ => return None,
            }
        }
    }
}

impl Key for String {
    fn name() -> String {
        "text".to_owned()
    }

    #[inline]
    fn read_key(bytes: &mut &[u8], is_last: bool) -> Option<String> {
        String::from_utf8(Key::read_key(bytes, is_last)?).ok()
    }
}

/// The first byte of an `Option`.
const NONE: u8 = 0;
const SOME: u8 = 1;

impl<K, P: AsKey<K>> AsKey<Option<K>> for Option<P> {
    #[inline]
    fn write_key(&self, out: &mut KeyWriter, is_last: bool) {
        let Some(key) = self else { return out.push(&[NONE]) };
        out.push(&[SOME]);
        key.write_key(out, is_last);
    }
}

impl<K: Key> Key for Option<K> {
    fn name() -> String {
        format!("Option<{}>", K::name())
    }

    #[inline]
    fn read_key(bytes: &mut &[u8], is_last: bool) -> Option<Option<K>> {
        match *bytes.split_off_first()? {
            NONE => Some(None),
            SOME => K::read_key(bytes, is_last).map(Some),
            _ => None,
        }
    }
}

/// Implements a tuple, as a key and as a value.
/// Each part has its type, the type that is passed for it, and its index. The last part comes after the
/// semicolon.
macro_rules! tuples {
    ($(($($part:ident $passed:ident $at:tt),*; $last:ident $last_passed:ident $last_at:tt))*) => {$(
        impl<$($part, $passed: AsKey<$part>,)* $last, $last_passed: AsKey<$last>> AsKey<($($part,)* $last)>
            for ($($passed,)* $last_passed)
        {
            #[inline]
            fn write_key(&self, out: &mut KeyWriter, is_last: bool) {
                $(self.$at.write_key(out, false);)*
                self.$last_at.write_key(out, is_last);
            }
        }

        impl<$($part: Key,)* $last: Key> Key for ($($part,)* $last) {
            fn name() -> String {
                format!("({})", [$($part::name(),)* $last::name()].join(", "))
            }

            #[inline]
            fn read_key(bytes: &mut &[u8], is_last: bool) -> Option<Self> {
                Some(($($part::read_key(bytes, false)?,)* $last::read_key(bytes, is_last)?))
            }
        }

        impl<$($part: Key,)* $last: Key> Value for ($($part,)* $last) {
            type Written = Self;
            type Read = Self;

            fn name() -> String {
                <Self as Key>::name()
            }

            fn encode(value: &Self) -> Result<impl AsRef<[u8]>, ValueError> {
                Ok(KeyWriter::of::<Self>(value))
            }

            fn decode(bytes: Slice) -> Result<Self, ValueError> {
                decode(&bytes).ok_or_else(|| "its bytes do not make up these parts".into())
            }

            fn suits_operator(_: &str) -> bool {
                false
            }
        }
    )*};
}

tuples! {
    (A P 0; B Q 1)
    (A P 0, B Q 1; C R 2)
    (A P 0, B Q 1, C R 2; D S 3)
    (A P 0, B Q 1, C R 2, D S 3; E T 4)
    (A P 0, B Q 1, C R 2, D S 3, E T 4; F U 5)
}
