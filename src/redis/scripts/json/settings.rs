//! [`Settings`]: what a script can change about `cjson`.

use crate::scripts::limits::{MAX_DEPTH, Running};

/// The most significant digits of encoded numbers.
pub(super) const DIGITS: i32 = 14;

/// The value of a setting that is on or off. For `encode_invalid_numbers` it may also be null.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Switch {
    Off,
    On,
    Null,
}

/// The settings of one instance of the library.
#[derive(Clone, Copy, Debug)]
pub(in crate::scripts) struct Settings {
    /// Whether a sparse array becomes an object instead of an error.
    pub(super) converts_sparse: bool,
    /// An array is sparse if its largest index is above `sparse_from`, and more than `sparse_ratio` times the
    /// number of its elements. With a ratio of 0, none is.
    pub(super) sparse_ratio: i32,
    pub(super) sparse_from: i32,
    pub(super) encode_depth: i32,
    pub(super) decode_depth: i32,
    pub(super) digits: i32,
    /// This has no effect.
    pub(super) keeps_buffer: bool,
    pub(super) encodes_invalid_numbers: Switch,
    pub(super) decodes_invalid_numbers: bool,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            converts_sparse: false,
            sparse_ratio: 2,
            sparse_from: 10,
            encode_depth: MAX_DEPTH,
            decode_depth: MAX_DEPTH,
            digits: DIGITS,
            keeps_buffer: true,
            encodes_invalid_numbers: Switch::Off,
            decodes_invalid_numbers: true,
        }
    }
}

impl Settings {
    /// Whether a table within `depth` others is too deep for `setting`.
    pub(super) fn is_too_deep(depth: i32, setting: i32, running: &Running) -> bool {
        if depth == MAX_DEPTH && setting > MAX_DEPTH {
            running.is_refused.set(true);
        }
        depth >= setting.min(MAX_DEPTH)
    }
}
