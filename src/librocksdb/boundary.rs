//! [`functions!`]: makes a C function of a safe one. It turns pointers into references, and errors and panics
//! into strings.
//!
//! This file has `unsafe` code. It is sound for these reasons:
//! - Every C function is `unsafe`, and its caller promises what the crate's documentation says. Each
//!   conversion here needs only that.
//! - The references live no longer than the call, and the bodies are safe code.
//! - A pointer to a [`Handle`] type always points to that type's `Rust` value, because only [`give`],
//!   [`show`] and [`give_plain`] make one. The one cast that programs make is provided for: see `Locking`.
//! - What the caller will `free` comes from `malloc`, and owns nothing.
//! - A [`Lent`] points into an `Arc`, and never into a handle that a later call may borrow mutably. Safe code
//!   cannot follow it.

use esker_rocksdb::{Code, Result, Status};
use std::borrow::Cow;
use std::ffi::{CStr, c_char, c_void};
use std::mem::MaybeUninit;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::ptr::null_mut;
use std::sync::Arc;

/// An opaque C type.
pub(crate) trait Handle {
    /// What a pointer to it really points to.
    type Rust;
}

/// Declares opaque C types.
macro_rules! handles {
    ($($name:ident => $rust:ty,)*) => {$(
        #[repr(C)]
        #[derive(Clone, Copy, Debug)]
        pub struct $name([u8; 0]);

        impl $crate::boundary::Handle for $name {
            type Rust = $rust;
        }
    )*};
}

/// Declares C functions. With `fails`, a function has a last parameter for an error, and its body gives a
/// `Result`. Without it, a panic that the body does not [`contain`] aborts the process, as in any
/// `extern "C"` function.
///
/// | parameter | in C | in the body |
/// |---|---|---|
/// | `&H`, `&mut H` | a pointer to a handle | a reference to its Rust value. Null is an error |
/// | `?&H`, `Box<H>` | the same | an `Option` of a reference, or of the value itself, which is then the function's |
/// | `Clone<H>` | the same | a copy, for where a later parameter may be the same object |
/// | `Lent<H>` | a pointer to a handle that is a [`Lent`] | an `Option` of an `Arc` with the value |
/// | `&Lent<H>` | the same | the `Arc`. Null is an error |
/// | `copied bytes` | a pointer and a length | a copy that is made first, for bytes that may lie in a `&mut H` |
/// | `kept bytes` | a pointer and a length | an `Option` of [`Kept`] |
/// | `bytes`, `?bytes` | a pointer and a length | `&[u8]`, or an `Option` of it |
/// | `text`, `path` | a C string | `Cow<str>`, `PathBuf` |
/// | `out T` | a pointer, which may be null | [`Out`] |
/// | `[X; n]` | an array, or two for `bytes` | a slice or a `Vec` of such parameters. `n` may name any parameter |
/// | any other type | itself | itself |
macro_rules! functions {
    ($($(#[$meta:meta])* fn $name:ident $parameters:tt $(-> $result:ty)? $(, $fails:ident)? $body:block)*) => {$(
        function! { [$(#[$meta])* $name [$($result)?] [$($fails)?] $body] [] [] $parameters }
    )*};
}

macro_rules! function {
    ([$(#[$meta:meta])* $name:ident [$($result:ty)?] [] $body:block] [$($c:tt)*] [$($convert:tt)*] ()) => {
        $(#[$meta])*
        #[cfg_attr(feature = "symbols", unsafe(no_mangle))]
        #[cfg_attr(not(feature = "symbols"), inline)]
        pub unsafe extern "C" fn $name($($c)*) $(-> $result)? {
            // Only a null pointer is an error here.
            $crate::boundary::run(|| -> esker_rocksdb::Result<_> { $($convert)* Ok($crate::boundary::run(|| $body)) }).unwrap_or_default()
        }
    };
    ([$(#[$meta:meta])* $name:ident [$($result:ty)?] [fails] $body:block] [$($c:tt)*] [$($convert:tt)*] ()) => {
        $(#[$meta])*
        #[cfg_attr(feature = "symbols", unsafe(no_mangle))]
        #[cfg_attr(not(feature = "symbols"), inline)]
        pub unsafe extern "C" fn $name($($c)* error: *mut *mut std::ffi::c_char) $(-> $result)? {
            $crate::boundary::contain(|| { $($convert)* $body }).unwrap_or_else(|status| {
                // SAFETY: The caller's promise; see the head of this file.
                unsafe { $crate::boundary::report(error, &status) };
                Default::default()
            })
        }
    };
    (@ $head:tt [$($c:tt)*] [$($convert:tt)*] ($($rest:tt)*) ($($more:tt)*) $p:pat => $value:expr) => {
        function! { $head [$($c)* $($more)*,] [$($convert)*
            // SAFETY: The caller's promise; see the head of this file.
            let $p = unsafe { use $crate::boundary::*; $value };
        ] ($($rest)*) }
    };
    ($h:tt $c:tt $v:tt ($p:ident: &Lent<$t:ty> $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *const $t) $p => shared($p).ok_or_else(is_null)? }
    };
    ($h:tt $c:tt $v:tt ($p:ident: &mut $t:ty $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *mut $t) $p => exclusive($p)? }
    };
    ($h:tt $c:tt $v:tt ($p:ident: &$t:ty $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *const $t) $p => borrowed($p).ok_or_else(is_null)? }
    };
    ($h:tt $c:tt $v:tt ($p:ident: ?&$t:ty $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *const $t) $p => borrowed($p) }
    };
    ($h:tt $c:tt $v:tt ($p:ident: Clone<$t:ty> $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *const $t) $p => borrowed($p).ok_or_else(is_null)?.clone() }
    };
    ($h:tt $c:tt $v:tt ($p:ident: Box<$t:ty> $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *const $t) $p => taken($p) }
    };
    ($h:tt $c:tt $v:tt ($p:ident: Lent<$t:ty> $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *const $t) $p => shared($p) }
    };
    ($h:tt [$($c:tt)*] [$($convert:tt)*] ($p:ident: copied bytes $(, $($r:tt)*)?)) => {
        function! { $h [$($c)* $p: *const std::ffi::c_char, len: usize,] [
            // SAFETY: The caller's promise; see the head of this file.
            let $p = unsafe { $crate::boundary::array($p.cast::<u8>(), len) }.to_vec();
            $($convert)*
        ] ($($($r)*)?) }
    };
    ($h:tt $c:tt $v:tt ($p:ident: kept bytes $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *const std::ffi::c_char, len: usize) $p => Kept::new($p, len) }
    };
    ($h:tt $c:tt $v:tt ($p:ident: bytes $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *const std::ffi::c_char, len: usize) $p => array($p.cast::<u8>(), len) }
    };
    ($h:tt $c:tt $v:tt ($p:ident: ?bytes $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *const std::ffi::c_char, len: usize) $p => (!$p.is_null()).then_some(array($p.cast::<u8>(), len)) }
    };
    ($h:tt $c:tt $v:tt ($p:ident: text $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *const std::ffi::c_char) $p => text($p) }
    };
    ($h:tt $c:tt $v:tt ($p:ident: path $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *const std::ffi::c_char) $p => path($p) }
    };
    ($h:tt $c:tt $v:tt ($p:ident: out $t:ty $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *mut $t) $p => Out::new($p, 1) }
    };
    ($h:tt $c:tt $v:tt ($p:ident: [out $t:ty; $n:ident] $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *mut $t) $p => Out::new($p, length($n)) }
    };
    ($h:tt $c:tt $v:tt ($p:ident: [bytes; $n:ident] $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *const *const std::ffi::c_char, lens: *const usize) $p => strings($p, lens, length($n)) }
    };
    ($h:tt $c:tt $v:tt ($p:ident: [slice; $n:ident] $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *const $crate::boundary::rocksdb_slice_t) $p => slices($p, length($n)) }
    };
    ($h:tt $c:tt $v:tt ($p:ident: [text; $n:ident] $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *const *const std::ffi::c_char) $p => Vec::from_iter(array($p, length($n)).iter().map(|one| text(*one))) }
    };
    ($h:tt $c:tt $v:tt ($p:ident: [path; $n:ident] $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *const *const std::ffi::c_char) $p => Vec::from_iter(array($p, length($n)).iter().map(|one| path(*one))) }
    };
    ($h:tt $c:tt $v:tt ($p:ident: [&mut $t:ty; $n:ident] $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *const *mut $t) $p => all_borrowed($p.cast::<*const $t>(), length($n))? }
    };
    ($h:tt $c:tt $v:tt ($p:ident: [&$t:ty; $n:ident] $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *const *const $t) $p => all_borrowed($p, length($n))? }
    };
    ($h:tt $c:tt $v:tt ($p:ident: [$t:ty; $n:ident] $(, $($r:tt)*)?)) => {
        function! { @ $h $c $v ($($($r)*)?) ($p: *const $t) $p => array($p, length($n)) }
    };
    ($h:tt [$($c:tt)*] $v:tt ($p:ident: $t:ty $(, $($r:tt)*)?)) => { function! { $h [$($c)* $p: $t,] $v ($($($r)*)?) } };
}

/// Declares the functions that create and destroy a handle whose value has a default.
macro_rules! create_and_destroy {
    ($($handle:ty: $create:ident, $destroy:ident;)*) => {$(
        functions! {
            fn $create() -> *mut $handle { $crate::boundary::give(Default::default()) }
            fn $destroy(_handle: Box<$handle>) {}
        }
    )*};
}

/// Declares functions that set one field each.
macro_rules! setters {
    ($handle:ty, $this:ident: $($name:ident($value:ident: $kind:ty) => $body:expr;)*) => {$(
        functions! { fn $name($this: &mut $handle, $value: $kind) { $body } }
    )*};
}

/// Declares functions for options that `docs/library/rocksdb-options.md` lists as ignored, and that nothing
/// reads back.
macro_rules! ignored {
    ($handle:ty: $($name:ident($($kind:ty),*))*) => {$(
        #[cfg_attr(feature = "symbols", unsafe(no_mangle))]
        pub unsafe extern "C" fn $name(_: *mut $handle, $(_: $kind),*) {}
    )*};
}

/// Keeps `?` out of the body of a function that cannot report an error.
#[inline(always)]
pub(crate) fn run<T>(body: impl FnOnce() -> T) -> T {
    body()
}

/// Makes an error of a panic. The panic hook has printed it.
#[inline(always)]
pub(crate) fn contain<T>(body: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(body)).unwrap_or_else(|panic| {
        let what =
            panic.downcast_ref::<&str>().copied().or(panic.downcast_ref::<String>().map(String::as_str));
        Err(Code::Aborted.with(format!("Esker has panicked: {}", what.unwrap_or("it does not say why"))))
    })
}

/// Stores an error, and frees one that was there.
#[cold]
pub(crate) unsafe fn report(error: *mut *mut c_char, status: &Status) {
    // SAFETY: The caller gives null, or a place that holds null or an earlier error.
    if let Some(error) = unsafe { error.as_mut() } {
        // SAFETY: The same.
        unsafe { libc::free(std::mem::replace(error, copy_of(status.to_string().as_bytes())).cast()) };
    }
}

#[cold]
pub(crate) fn is_null() -> Status {
    Code::InvalidArgument.with("a pointer is null")
}

#[inline]
pub(crate) fn length(number: impl TryInto<usize>) -> usize {
    number.try_into().unwrap_or(0)
}

#[inline]
pub(crate) unsafe fn borrowed<'a, H: Handle>(handle: *const H) -> Option<&'a H::Rust> {
    // SAFETY: See the head of this file. So for the functions below.
    unsafe { handle.cast::<H::Rust>().as_ref() }
}

pub(crate) unsafe fn all_borrowed<'a, H: Handle>(
    handles: *const *const H,
    count: usize,
) -> Result<Vec<&'a H::Rust>> {
    // SAFETY: As above.
    unsafe { array(handles, count).iter().map(|handle| borrowed(*handle).ok_or_else(is_null)).collect() }
}

#[inline]
pub(crate) unsafe fn exclusive<'a, H: Handle>(handle: *mut H) -> Result<&'a mut H::Rust> {
    // SAFETY: As above.
    unsafe { handle.cast::<H::Rust>().as_mut() }.ok_or_else(is_null)
}

#[inline]
pub(crate) unsafe fn taken<H: Handle>(handle: *const H) -> Option<Box<H::Rust>> {
    // SAFETY: As above. `give` has made the pointer of a box.
    (!handle.is_null()).then(|| unsafe { Box::from_raw(handle.cast::<H::Rust>().cast_mut()) })
}

#[inline]
pub(crate) unsafe fn array<'a, T>(first: *const T, len: usize) -> &'a [T] {
    // SAFETY: As above.
    if first.is_null() { &[] } else { unsafe { std::slice::from_raw_parts(first, len) } }
}

pub(crate) unsafe fn strings<'a>(
    starts: *const *const c_char,
    lens: *const usize,
    count: usize,
) -> Vec<&'a [u8]> {
    // SAFETY: As above.
    unsafe {
        array(starts, count)
            .iter()
            .zip(array(lens, count))
            .map(|(start, len)| array(start.cast(), *len))
            .collect()
    }
}

/// Bytes that the program keeps, and may change between calls. RocksDB's header has it do so for the bounds
/// of iterators, for as long as they are set and an iterator uses them.
pub(crate) struct Kept(rocksdb_slice_t);

// SAFETY: The bytes are only read, and no thread changes them during a call that reads them.
unsafe impl Send for Kept {}
// SAFETY: The same.
unsafe impl Sync for Kept {}

impl Kept {
    pub(crate) unsafe fn new(data: *const c_char, size: usize) -> Option<Kept> {
        (!data.is_null()).then_some(Kept(rocksdb_slice_t { data, size }))
    }
}

impl AsRef<[u8]> for Kept {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: `IterBound` asks only when RocksDB would read the bytes too, and copies them at once.
        unsafe { array(self.0.data.cast(), self.0.size) }
    }
}

/// The address of bytes. An empty slice may have the address 1, for which Go's runtime ends a program.
#[inline]
pub(crate) fn address(bytes: &[u8]) -> *const c_char {
    if bytes.is_empty() { c"".as_ptr() } else { bytes.as_ptr().cast() }
}

/// Bytes that somebody else owns.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct rocksdb_slice_t {
    pub data: *const c_char,
    pub size: usize,
}

impl From<&[u8]> for rocksdb_slice_t {
    #[inline]
    fn from(bytes: &[u8]) -> rocksdb_slice_t {
        rocksdb_slice_t { data: address(bytes), size: bytes.len() }
    }
}

impl Default for rocksdb_slice_t {
    fn default() -> rocksdb_slice_t {
        rocksdb_slice_t::from(&[][..])
    }
}

pub(crate) unsafe fn slices<'a>(first: *const rocksdb_slice_t, count: usize) -> Vec<&'a [u8]> {
    // SAFETY: As above.
    unsafe { array(first, count).iter().map(|slice| array(slice.data.cast(), slice.size)).collect() }
}

pub(crate) unsafe fn text<'a>(start: *const c_char) -> Cow<'a, str> {
    // SAFETY: As above.
    if start.is_null() { "".into() } else { unsafe { CStr::from_ptr(start) }.to_string_lossy() }
}

pub(crate) unsafe fn path(start: *const c_char) -> PathBuf {
    #[cfg(unix)]
    if !start.is_null() {
        // SAFETY: As above.
        return <std::ffi::OsStr as std::os::unix::ffi::OsStrExt>::from_bytes(
            unsafe { CStr::from_ptr(start) }.to_bytes(),
        )
        .into();
    }
    // SAFETY: As above.
    unsafe { text(start) }.into_owned().into()
}

/// The caller's places for results. There are none behind a null pointer.
pub(crate) struct Out<'a, T>(&'a mut [MaybeUninit<T>]);

impl<T> Out<'_, T> {
    #[inline]
    pub(crate) unsafe fn new(first: *mut T, len: usize) -> Self {
        Out(if first.is_null() {
            &mut []
        } else {
            // SAFETY: As above.
            unsafe { std::slice::from_raw_parts_mut(first.cast(), len) }
        })
    }

    /// Whether there is a place.
    pub(crate) fn is_wanted(&self) -> bool {
        !self.0.is_empty()
    }

    /// Fills the first place.
    #[inline]
    pub(crate) fn set(self, value: T) {
        self.fill([value]);
    }

    /// Fills the places in order.
    #[inline]
    pub(crate) fn fill(self, values: impl IntoIterator<Item = T>) {
        self.0.iter_mut().zip(values).for_each(|(place, value)| _ = place.write(value));
    }
}

impl Out<'_, usize> {
    /// Stores the length of bytes that outlive the call, and returns their start.
    #[inline]
    pub(crate) fn lend(self, bytes: &[u8]) -> *const c_char {
        self.set(bytes.len());
        address(bytes)
    }

    #[inline]
    pub(crate) fn lend_or_null(self, bytes: Option<&[u8]>) -> *const c_char {
        let start = self.lend(bytes.unwrap_or_default());
        bytes.map_or(std::ptr::null(), |_| start)
    }

    /// Stores the length of a value, and returns a [copy](copy_of), or null.
    pub(crate) fn copy(self, value: Option<&[u8]>) -> *mut c_char {
        self.set(value.map_or(0, <[u8]>::len));
        value.map_or(null_mut(), copy_of)
    }
}

/// Hands a value to the caller, who destroys it with the function of its type.
#[inline]
pub(crate) fn give<H: Handle>(value: H::Rust) -> *mut H {
    Box::into_raw(Box::new(value)).cast()
}

/// Shows a value to the caller, who only reads it, and only while it lives.
pub(crate) fn show<H: Handle>(value: &H::Rust) -> *const H {
    std::ptr::from_ref(value).cast()
}

/// Hands a value to the caller, who will `free` it.
pub(crate) fn give_plain<H: Handle<Rust: Copy>>(value: H::Rust) -> *mut H {
    allocated(&[value], 0).cast()
}

/// A copy of bytes with a zero after them, which the caller will `free`.
pub(crate) fn copy_of(bytes: &[u8]) -> *mut c_char {
    allocated(bytes, 1).cast()
}

/// A copy of an array in memory from `malloc`, with some zero bytes after it.
pub(crate) fn allocated<T: Copy>(items: &[T], zeros: usize) -> *mut T {
    // SAFETY: The memory is large enough for both writes, and `malloc` aligns it for the pointers and numbers
    // that are stored here.
    unsafe {
        let copy = libc::malloc((size_of_val(items) + zeros).max(1)).cast::<T>();
        if copy.is_null() {
            std::alloc::handle_alloc_error(std::alloc::Layout::for_value(items));
        }
        copy.copy_from_nonoverlapping(items.as_ptr(), items.len());
        copy.add(items.len()).cast::<u8>().write_bytes(0, zeros);
        copy
    }
}

/// A value in a handle that the caller may `free`, and which therefore cannot own it.
#[derive(Debug)]
pub(crate) struct Lent<T> {
    value: *const T,
    /// Whether it holds a count of the `Arc` itself.
    is_kept: bool,
}

impl<T> Clone for Lent<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Lent<T> {}

impl<T> Lent<T> {
    /// Lends a value that belongs to another handle. The C interface says that the caller uses the loan only
    /// while that one lives.
    pub(crate) fn of(value: Option<&Arc<T>>) -> Lent<T> {
        let Some(value) = value else { return Lent { value: std::ptr::null(), is_kept: false } };
        let pointer = Arc::into_raw(value.clone());
        // SAFETY: This gives up the count of the clone above.
        unsafe { Arc::decrement_strong_count(pointer) };
        Lent { value: pointer, is_kept: false }
    }

    /// Keeps a value until [`release`].
    pub(crate) fn keeping(value: T) -> Lent<T> {
        Lent { value: Arc::into_raw(Arc::new(value)), is_kept: true }
    }
}

/// The value of a loan. `None` if the handle is null or lends nothing.
pub(crate) unsafe fn shared<T, H: Handle<Rust = Lent<T>>>(handle: *const H) -> Option<Arc<T>> {
    // SAFETY: The pointer comes from `Arc::into_raw`. The caller promises that the lender lives, and that one
    // holds a count.
    unsafe {
        let value = borrowed(handle).filter(|lent| !lent.value.is_null())?.value;
        Arc::increment_strong_count(value);
        Some(Arc::from_raw(value))
    }
}

/// Declares functions that end a loan. The handle may follow that of its store.
macro_rules! releases {
    ($($name:ident($($db:ty)?; $handle:ty);)*) => {$(
        #[cfg_attr(feature = "symbols", unsafe(no_mangle))]
        pub unsafe extern "C" fn $name($(_: *mut $db,)? handle: *const $handle) {
            // SAFETY: The caller gives such a handle, once.
            let _ = $crate::boundary::contain(|| unsafe { $crate::boundary::release(handle) });
        }
    )*};
}

/// Frees the handle of a loan, and drops its value if [`Lent::keeping`] has kept that.
pub(crate) unsafe fn release<T, H: Handle<Rust = Lent<T>>>(handle: *const H) -> Result<()> {
    // SAFETY: The caller gives such a handle, once.
    unsafe {
        let lent = *borrowed(handle).ok_or_else(is_null)?;
        libc::free(handle.cast_mut().cast());
        if lent.is_kept {
            drop(Arc::from_raw(lent.value));
        }
    }
    Ok(())
}

#[cfg_attr(feature = "symbols", unsafe(no_mangle))]
pub unsafe extern "C" fn rocksdb_free(memory: *mut c_void) {
    // SAFETY: The caller gives what a function here has returned for that.
    unsafe { libc::free(memory) }
}

#[cfg_attr(feature = "symbols", unsafe(no_mangle))]
pub unsafe extern "C" fn rocksdb_list_column_families_destroy(names: *mut *mut c_char, count: usize) {
    // SAFETY: The caller gives the result of `rocksdb_list_column_families`.
    unsafe {
        array(names, count).iter().for_each(|name| libc::free(name.cast()));
        libc::free(names.cast());
    }
}

/// Declares a function that frees an array, and not its elements.
macro_rules! frees {
    ($name:ident($element:ty)) => {
        #[cfg_attr(feature = "symbols", unsafe(no_mangle))]
        pub unsafe extern "C" fn $name(array: *mut $element) {
            // SAFETY: The caller gives what a function here has returned for that.
            unsafe { $crate::boundary::rocksdb_free(array.cast()) }
        }
    };
}

/// Declares the function that frees the results of `rocksdb_load_latest_options`.
macro_rules! destroys_options {
    ($name:ident($handle:ty)) => {
        #[cfg_attr(feature = "symbols", unsafe(no_mangle))]
        pub unsafe extern "C" fn $name(
            store: *mut $handle,
            names: *mut *mut c_char,
            families: *mut *mut $handle,
            count: usize,
        ) {
            use $crate::boundary::*;
            // SAFETY: The caller gives those results, or null for each that it keeps.
            unsafe {
                array(families, count).iter().chain([&store]).for_each(|options| drop(taken(*options)));
                rocksdb_free(families.cast());
                rocksdb_list_column_families_destroy(names, count);
            }
        }
    };
}

#[cfg(test)]
mod tests {
    #![allow(unreachable_pub, reason = "the macro makes its functions public")]
    use super::*;
    use crate::*;
    use esker_rocksdb::{Access, MemoryEnv, Options, Prefix, Store, Transaction, Write};

    functions! {
        fn panics_with_a_place_for_it(why: text) -> u32, fails { if why.is_empty() { Ok(1) } else { panic!("{why}") } }
        fn panics_without_one(divisor: u32) -> u32 { 6 / divisor }
    }

    #[test]
    fn no_panic_leaves_a_function() {
        let mut error = null_mut();
        // SAFETY: The strings end with a zero, and the error is freed once.
        unsafe {
            assert_eq!((panics_with_a_place_for_it(c"".as_ptr(), &raw mut error), error), (1, null_mut()));
            assert_eq!(panics_with_a_place_for_it(c"oh".as_ptr(), &raw mut error), 0);
            assert_eq!(text(error), "Operation aborted: Esker has panicked: oh");
            rocksdb_free(error.cast());
        }
    }

    #[test]
    fn a_panic_that_cannot_be_reported_ends_the_process() {
        const DIVISOR: &str = "ESKER_TEST_DIVISOR";
        if let Ok(divisor) = std::env::var(DIVISOR) {
            // SAFETY: It takes only a number.
            unsafe { panics_without_one(divisor.parse().unwrap()) };
            return;
        }
        let (program, dir) = (std::env::current_exe().unwrap(), tempfile::tempdir().unwrap());
        let survives = |divisor| {
            let mut child = std::process::Command::new(&program);
            child
                .arg("cannot_be_reported")
                .env(DIVISOR, divisor)
                .current_dir(&dir)
                .output()
                .unwrap()
                .status
                .success()
        };
        assert_eq!(["2", "0"].map(survives), [true, false]);
    }

    struct Panics;

    impl esker::operator::MergeOperator for Panics {
        fn name(&self) -> &str {
            "panics"
        }

        fn merge(&self, _: &[u8], _: Option<&[u8]>, _: &[&[u8]]) -> std::result::Result<Vec<u8>, String> {
            panic!("in a merge")
        }
    }

    /// A store with the keys `a` and `b`. Each merge panics, and so does the prefix of `b`.
    fn store() -> Arc<Store> {
        let mut options = Options::default().with_text("create_if_missing=true").unwrap();
        (options.env, options.merge_operator) = (Some(MemoryEnv::default()), Some(Arc::new(Panics) as _));
        options.set_prefix(Some(Prefix::Custom(Arc::new(|key| {
            if key == b"b" { panic!("in a prefix") } else { Some(Vec::new()) }
        }))));
        let store =
            Store::open("store".as_ref(), &options, &[("default", &options)], Access::Write).unwrap().0;
        for key in [b"a", b"b"] {
            store.put(&Default::default(), store.default_family(), key, key).unwrap();
        }
        Arc::new(store)
    }

    #[test]
    fn a_panic_in_a_read_is_an_error_and_no_absent_key() {
        let store = store();
        let mut txn = Transaction::optimistic(&store, Default::default(), Default::default());
        txn.write(Write::Merge, store.default_family(), b"c", b"").unwrap();
        let txn: *mut rocksdb_transaction_t = give((txn, Default::default()));
        let (mut value, mut len, mut error) = (std::ptr::dangling_mut(), 7, null_mut());
        // SAFETY: Each object lives until it is destroyed, once.
        unsafe {
            let options = rocksdb_readoptions_create();
            rocksdb_transaction_multi_get(
                txn,
                options,
                1,
                &c"c".as_ptr(),
                &1,
                &raw mut value,
                &raw mut len,
                &raw mut error,
            );
            assert!(value.is_null() && len == 0 && text(error).contains("in a merge"));

            rocksdb_readoptions_set_prefix_same_as_start(options, 1);
            let iter = rocksdb_transaction_create_iterator(txn, options);
            rocksdb_iter_seek_to_first(iter);
            rocksdb_iter_seek(iter, rocksdb_iter_key(iter, null_mut()), 1);
            assert_eq!(rocksdb_iter_valid(iter), 1);
            rocksdb_iter_next(iter);
            rocksdb_iter_get_error(iter, &raw mut error);
            assert!(rocksdb_iter_valid(iter) == 0 && text(error).contains("in a prefix"));
            rocksdb_free(error.cast());
            drop((taken(iter), taken(options), taken(txn)));
        }
    }

    #[test]
    fn read_options_do_not_keep_a_released_snapshot() {
        let (store, mut error) = (store(), null_mut());
        let db: *mut rocksdb_t = give(store.clone());
        // SAFETY: Each object lives until it is destroyed, once.
        unsafe {
            let (options, snapshot) = (rocksdb_readoptions_create(), rocksdb_create_snapshot(db));
            rocksdb_readoptions_set_snapshot(options, snapshot);
            store.put(&Default::default(), store.default_family(), b"a", b"new").unwrap();
            assert_eq!(
                *taken(rocksdb_get_pinned(db, options, c"a".as_ptr(), 1, &raw mut error)).unwrap(),
                "a"
            );
            rocksdb_release_snapshot(db, snapshot);
            assert_eq!(store.stats().snapshots, 0);
            assert!(rocksdb_get_pinned(db, options, c"a".as_ptr(), 1, &raw mut error).is_null());
            assert!(text(error).contains("was released"));
            rocksdb_free(error.cast());
            drop((taken(options), taken(db)));
        }
    }

    #[test]
    fn the_loans_of_a_transaction_outlive_its_later_calls() {
        let options = esker_rocksdb::TransactionOptions { set_snapshot: true, ..Default::default() };
        let txn: *mut rocksdb_transaction_t =
            give((Transaction::optimistic(&store(), Default::default(), options), Default::default()));
        // SAFETY: The loans end before the transaction does.
        unsafe {
            let (snapshot, batch) =
                (rocksdb_transaction_get_snapshot(txn), rocksdb_transaction_get_writebatch_wi(txn));
            rocksdb_transaction_delete(txn, c"a".as_ptr(), 1, null_mut());
            rocksdb_free(rocksdb_transaction_get_writebatch_wi(txn).cast());
            assert_eq!(
                (
                    rocksdb_snapshot_get_sequence_number(snapshot),
                    lock(&shared(batch).unwrap()).batch().count()
                ),
                (2, 1)
            );
            rocksdb_free(snapshot.cast_mut().cast());
            rocksdb_free(batch.cast());
            rocksdb_transaction_destroy(txn);
        }
    }
}
