//! [`Secret`]: a key that is overwritten before its memory is freed.

use zeroize::Zeroizing;

/// The length of a master key or a data key.
pub(super) const SECRET_LEN: usize = 32;

/// A master key or a data key. It is boxed, so a collection that moves its entries leaves no copies of it.
pub(super) type Secret = Box<Zeroizing<[u8; SECRET_LEN]>>;

pub(super) fn new(bytes: [u8; SECRET_LEN]) -> Secret {
    Box::new(Zeroizing::new(bytes))
}

/// Copies a key. Returns `None` unless `bytes` have the length of one.
pub(super) fn copy_of(bytes: &[u8]) -> Option<Secret> {
    if bytes.len() != SECRET_LEN {
        return None;
    }
    let mut secret = Secret::default();
    secret.copy_from_slice(bytes);
    Some(secret)
}
