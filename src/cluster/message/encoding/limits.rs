//! The limits of messages. A decoder rejects larger values before it allocates memory for them.

/// The largest size of a user key, in bytes.
pub const KEY_MAX: usize = esker::MAX_KEY_LEN;
/// The largest size of a value, in bytes.
pub const VALUE_MAX: usize = esker::MAX_VALUE_LEN;
/// The largest size of the cursor at which a page or a scan continues, in bytes: a storage key plus some
/// headroom.
pub const POSITION_MAX: usize = KEY_MAX + 64;
/// The largest number of siblings of a key, and of exceptions in a context.
pub const SIBLINGS_MAX: usize = 1024;
/// The largest number of actors in a version vector.
pub const CLOCK_MAX: usize = 1024;
/// The largest number of members of a cluster.
pub const MEMBERS_MAX: usize = 1024;
/// The largest number of keyspaces of a cluster.
pub const KEYSPACES_MAX: usize = 1024;
/// The largest number of records in a page, and of keys in a page of a scan or in a key list.
pub const RECORDS_MAX: usize = 65_536;
/// The largest number of ranges that a message compares or copies, and of leaves whose keys it lists.
pub const RANGES_MAX: usize = 1024;
/// The largest size of a name, an address or an error text, in bytes. Strings in a `MemberInfo` have gossip's
/// lower limit.
pub const TEXT_MAX: usize = 1024;
