//! [`Halt`]: why an operation did not reach its end.

use esker::Error;
use std::fmt;

/// Why an operation did not reach its end.
#[derive(Debug)]
pub(super) struct Halt {
    pub(super) what: String,
    /// Whether the engine reported a failure of the disk. That is right if the case has caused one. Anything
    /// else is a finding.
    pub(super) blames_disk: bool,
    /// Whether it said that the failure passes by itself.
    pub(super) is_shortage: bool,
}

pub(super) type Check<T = ()> = Result<T, Halt>;

impl From<String> for Halt {
    fn from(what: String) -> Halt {
        Halt { what, blames_disk: false, is_shortage: false }
    }
}

impl From<Error> for Halt {
    fn from(error: Error) -> Halt {
        let what = error.to_string();
        // Under `keep_unreadable`, the first failed read marks a table as damaged, and later ones say so.
        let is_unreadable = error.is_corruption() && what.contains("the device cannot read a part of it");
        Halt {
            what,
            blames_disk: is_unreadable || matches!(error, Error::Io { .. } | Error::ReadOnly { .. }),
            is_shortage: error.is_shortage(),
        }
    }
}

impl From<std::io::Error> for Halt {
    fn from(error: std::io::Error) -> Halt {
        // The case has made the call itself.
        Halt { what: error.to_string(), blames_disk: true, is_shortage: true }
    }
}

/// Says in what an error occurred.
pub(super) fn ok<T>(what: impl fmt::Display, result: Result<T, impl Into<Halt>>) -> Check<T> {
    result.map_err(Into::into).map_err(|halt| Halt { what: format!("{what}: {}", halt.what), ..halt })
}

/// A finding.
macro_rules! wrong {
    ($($text:tt)*) => { Err($crate::run::halt::Halt::from(format!($($text)*))) };
}

/// Returns a finding unless the condition holds.
macro_rules! ensure {
    ($holds:expr, $($text:tt)*) => {
        if !$holds {
            return $crate::run::halt::wrong!($($text)*);
        }
    };
}

/// Checks that a call fails with this error.
macro_rules! refused {
    ($result:expr, $error:pat) => {
        match $result {
            Err($error) => Ok(()),
            Err(other) => $crate::run::halt::ok(stringify!($result), Err(other)),
            Ok(_) => $crate::run::halt::wrong!("{} is not refused", stringify!($result)),
        }
    };
}

pub(super) use {ensure, refused, wrong};
