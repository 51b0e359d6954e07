//! The hash tag of a key. Redis Cluster keeps the keys of one tag on one node, so programs count on the order
//! and the atomicity of their commands.

/// The bytes between the first `{` of `key` and the next `}`, unless there are none.
pub fn hash_tag(key: &[u8]) -> Option<&[u8]> {
    let behind = &key[memchr::memchr(b'{', key)? + 1..];
    let tag = &behind[..memchr::memchr(b'}', behind)?];
    (!tag.is_empty()).then_some(tag)
}
