//! [`Wiped`]: bytes of keys, which are overwritten before their memory is freed.

use std::ops::{Deref, DerefMut};

/// The length of a master key or a data key.
pub(super) const SECRET_LEN: usize = 32;

/// A master key or a data key.
pub(super) type Secret = Wiped<[u8; SECRET_LEN]>;

/// The bytes are boxed, so a collection that moves its entries leaves no copies of them.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Wiped<T: AsMut<[u8]>>(Box<T>);

impl<T: AsMut<[u8]>> Wiped<T> {
    /// A vector must not grow afterwards, because that frees its old memory as it is.
    pub(super) fn new(bytes: T) -> Wiped<T> {
        Wiped(Box::new(bytes))
    }
}

impl Secret {
    /// `None` unless `bytes` have the length of a key.
    pub(super) fn copy_of(bytes: &[u8]) -> Option<Secret> {
        (bytes.len() == SECRET_LEN).then(|| {
            let mut secret = Secret::default();
            secret.copy_from_slice(bytes);
            secret
        })
    }
}

impl<T: AsMut<[u8]>> Deref for Wiped<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: AsMut<[u8]>> DerefMut for Wiped<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

impl<T: AsMut<[u8]>> Drop for Wiped<T> {
    fn drop(&mut self) {
        wipe(T::as_mut(&mut self.0));
    }
}

/// Overwrites a key. Copies that the compiler has made on the stack stay.
pub(super) fn wipe(bytes: &mut [u8]) {
    bytes.fill(0);
    std::hint::black_box(bytes);
}
