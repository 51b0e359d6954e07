//! [`Value`]: how a value becomes bytes, and back.

use crate::operator::{self, Append, Counter, MergeOperator};
use esker_table::Slice;
use std::fmt;
use std::ops::Deref;

/// Why a value cannot be encoded or decoded. Any error and any text converts into it.
pub type ValueError = Box<dyn std::error::Error + Send + Sync>;

/// A type of values.
///
/// ```
/// use esker::{Slice, typed::{Value, ValueError}};
///
/// #[derive(Debug, PartialEq)]
/// struct Colour { red: u8, green: u8, blue: u8 }
///
/// impl Value for Colour {
///     type Written = Colour;
///     type Read = Colour;
///
///     fn name() -> String {
///         "Colour".to_owned()
///     }
///
///     fn encode(colour: &Colour) -> Result<impl AsRef<[u8]>, ValueError> {
///         Ok([colour.red, colour.green, colour.blue])
///     }
///
///     fn decode(bytes: Slice) -> Result<Colour, ValueError> {
///         let [red, green, blue] = bytes[..].try_into()?;
///         Ok(Colour { red, green, blue })
///     }
/// }
///
/// let db = esker::Db::in_memory()?;
/// let colours = db.typed_keyspace::<String, Colour>("colours", Default::default())?;
/// colours.put("teal", &Colour { red: 0, green: 128, blue: 128 })?;
/// assert_eq!(colours.get("teal")?.unwrap().blue, 128);
/// # Ok::<(), esker::Error>(())
/// ```
pub trait Value {
    /// What a write takes a reference to.
    type Written: ?Sized;

    /// What a read returns. It may keep the [`Slice`], or parts of it, and then borrows the store's memory
    /// instead of copying it.
    type Read;

    /// The name that the keyspace records. Types with the same bytes may have the same name.
    fn name() -> String;

    /// The bytes of a value.
    ///
    /// # Errors
    /// The write then fails with `Invalid`.
    fn encode(value: &Self::Written) -> Result<impl AsRef<[u8]>, ValueError>;

    /// The value of these bytes.
    ///
    /// # Errors
    /// The read then fails with `Undecodable`.
    fn decode(bytes: Slice) -> Result<Self::Read, ValueError>;

    /// Whether the built-in [operator](crate::operator) of this name makes right values of this type. If not,
    /// a typed keyspace refuses the operator and its merges. The default accepts all.
    fn suits_operator(name: &str) -> bool {
        let _ = name;
        true
    }
}

/// Text that shares the store's memory, as a [`Slice`] does. It dereferences to `str`, and checks the bytes
/// each time, because they may lie in a file.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Text(Slice);

impl Deref for Text {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        str::from_utf8(&self.0).unwrap_or_default()
    }
}

impl AsRef<[u8]> for Text {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl PartialEq<&str> for Text {
    fn eq(&self, other: &&str) -> bool {
        self.0 == other
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&**self, f)
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, f)
    }
}

/// Whether the built-in type and the built-in operator of these names go together.
#[inline]
fn suits(value: &str, operator: &str) -> bool {
    match value {
        "bytes" => true,
        "text" | "()" => operator == Append.name(),
        "i64" => operator::adds(operator),
        // A sum that wraps around has the same bytes with and without a sign.
        "u64" => operator == Counter.name(),
        _ => false,
    }
}

macro_rules! values {
    ($($value:ty, $name:expr, $written:ty => $read:ty: |$new:pat_param| $encode:expr, |$bytes:ident| $decode:expr;)*) => {$(
        impl Value for $value {
            type Written = $written;
            type Read = $read;

            fn name() -> String {
                $name.to_owned()
            }

            #[inline]
            fn encode($new: &$written) -> Result<impl AsRef<[u8]>, ValueError> {
                Ok($encode)
            }

            #[inline]
            fn decode($bytes: Slice) -> Result<$read, ValueError> {
                Ok($decode)
            }

            #[inline]
            fn suits_operator(name: &str) -> bool {
                suits($name, name)
            }
        }
    )*};
}

values! {
    [u8], "bytes", [u8] => Slice: |value| value, |bytes| bytes;
    Vec<u8>, "bytes", [u8] => Vec<u8>: |value| value, |bytes| bytes.to_vec();
    str, "text", str => Text: |value| value, |bytes| str::from_utf8(&bytes).map(drop).map(|()| Text(bytes))?;
    String, "text", str => String: |value| value, |bytes| str::from_utf8(&bytes)?.to_owned();
    (), "()", () => (): |_| [], |bytes| exactly::<0>(&bytes).map(drop)?;
    bool, "bool", bool => bool: |value| [u8::from(*value)], |bytes| exactly(&bytes)? != [0];
}

macro_rules! numbers {
    ($($number:ty),*) => {
        values!($($number, stringify!($number), $number => $number:
            |value| value.to_be_bytes(), |bytes| <$number>::from_be_bytes(exactly(&bytes)?);)*);
    };
}

numbers!(u8, u16, u32, u64, u128, i8, i16, i32, i64, i128, f32, f64);

impl<const N: usize> Value for [u8; N] {
    type Written = [u8; N];
    type Read = [u8; N];

    fn name() -> String {
        format!("[u8; {N}]")
    }

    fn encode(value: &[u8; N]) -> Result<impl AsRef<[u8]>, ValueError> {
        Ok(value)
    }

    fn decode(bytes: Slice) -> Result<[u8; N], ValueError> {
        exactly(&bytes)
    }

    fn suits_operator(_: &str) -> bool {
        false
    }
}

#[inline]
fn exactly<const N: usize>(bytes: &[u8]) -> Result<[u8; N], ValueError> {
    bytes.try_into().map_err(|_| format!("it has {} bytes instead of {N}", bytes.len()).into())
}
