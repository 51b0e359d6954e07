//! The output: one line for each operation, `name arguments -> result`, with errors as `!Kind`.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use crate::dice::Write;

static LINES: AtomicUsize = AtomicUsize::new(0);

pub fn lines() -> usize {
    LINES.load(Relaxed)
}

pub fn say(operation: impl AsRef<str>, result: impl Show) {
    LINES.fetch_add(1, Relaxed);
    println!("{} -> {}", operation.as_ref(), result.show());
}

/// FNV-1a.
pub fn hash(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |sum, &byte| (sum ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
}

pub trait Show {
    fn show(&self) -> String;
}

macro_rules! show {
    ($([$($generics:tt)*] $type:ty: |$it:pat_param| $text:expr;)*) => {
        $(impl<$($generics)*> Show for $type {
            fn show(&self) -> String {
                let $it = self;
                $text
            }
        })*
    };
}

show! {
    [] (): |_| "ok".into();
    [] String: |text| text.clone();
    [] &[u8]: |bytes| match bytes.len() {
        0..=32 => format!("'{}'", bytes.escape_ascii()),
        length => format!("{length}#{:016x}", hash(bytes)),
    };
    [] Vec<u8>: |bytes| bytes.as_slice().show();
    [] rocksdb::DBPinnableSlice<'_>: |bytes| (&bytes[..]).show();
    [] Write: |write| match write {
        Write::Put(value) | Write::Merge(value) => value.show(),
        Write::Delete => "none".into(),
    };
    [A: Show, B: Show] (A, B): |(a, b)| format!("{}={}", a.show(), b.show());
    [T: Show] Option<T>: |option| option.as_ref().map_or("none".into(), T::show);
    [T: Show] Vec<T>: |list| format!("[{}]", list.iter().map(T::show).collect::<Vec<_>>().join(" "));
    [T: Show] Result<T, rocksdb::Error>: |result| result.as_ref().map_or_else(|e| format!("!{:?}", e.kind()), T::show);
}
