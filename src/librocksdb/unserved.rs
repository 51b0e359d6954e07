//! The macros that declare what Esker does not serve. A binding links all its functions, whether a program
//! calls them or not.
//!
//! This file has `unsafe` code: it stores an error where the caller has promised a place for one.

/// The type of a callback that is never called.
macro_rules! callback {
    (($($kind:ty),*) $(-> $result:ty)?) => { Option<unsafe extern "C" fn($($kind),*) $(-> $result)?> };
}

/// Declares functions that fail with their names. Each has a last parameter for the error.
macro_rules! refused {
    ($($name:ident($($kind:ty),*) $(-> $result:ty)?;)*) => {$(
        #[cfg_attr(feature = "symbols", unsafe(no_mangle))]
        pub unsafe extern "C" fn $name($(_: $kind,)* error: *mut *mut std::ffi::c_char) $(-> $result)? {
            let refusal = esker_rocksdb::Status::refused(concat!("`", stringify!($name), "`"));
            // SAFETY: See the head of this file.
            unsafe { $crate::boundary::report(error, &refusal) };
            $(<$result>::default())?
        }
    )*};
}

/// Declares functions that have no way to fail. They end the process with their names, because any result
/// would be false.
macro_rules! fatal {
    ($($name:ident($($kind:ty),*) $(-> $result:ty)?;)*) => {$(
        #[cfg_attr(feature = "symbols", unsafe(no_mangle))]
        pub unsafe extern "C" fn $name($(_: $kind),*) $(-> $result)? {
            panic!("{}", esker_rocksdb::Status::refused(concat!("`", stringify!($name), "`")))
        }
    )*};
}

/// Declares getters of what Esker does not record. They return 0, null or an empty text, as RocksDB does for
/// what it does not know.
macro_rules! unrecorded {
    ($handle:ty: $($name:ident($($kind:ty),*) -> $result:tt $($to:ident)*;)*) => {$(
        unrecorded! { @ $handle, $name($($kind),*) $result $($to)* }
    )*};
    (@ $handle:ty, $name:ident($($kind:ty)?) text) => {
        functions! { fn $name(_of: *const $handle, $(_index: $kind,)? len: out usize) -> *const std::ffi::c_char { len.lend(&[]) } }
    };
    (@ $handle:ty, $name:ident($($kind:ty),*) $result:ty) => {
        #[cfg_attr(feature = "symbols", unsafe(no_mangle))]
        pub unsafe extern "C" fn $name(_: *const $handle, $(_: $kind),*) -> $result {
            <$result>::default()
        }
    };
}
