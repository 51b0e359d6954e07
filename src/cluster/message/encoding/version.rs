//! The version that each frame carries.

/// The version of the protocol. Frames of other versions are rejected.
pub const VERSION: u8 = 1;
