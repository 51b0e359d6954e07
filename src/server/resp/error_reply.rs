//! [`ErrorReply`]: the error reply to a command. Where Redis has such an error, its text is the same.

use crate::database::ADOPTING;
use std::borrow::Cow;
use std::fmt;

/// An error reply: a code in capitals, and a sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ErrorReply(Cow<'static, str>);

impl ErrorReply {
    pub(crate) const SYNTAX: ErrorReply = ErrorReply(Cow::Borrowed("ERR syntax error"));
    pub(crate) const NOT_AN_INTEGER: ErrorReply =
        ErrorReply(Cow::Borrowed("ERR value is not an integer or out of range"));
    pub(crate) const NOT_A_FLOAT: ErrorReply = ErrorReply(Cow::Borrowed("ERR value is not a valid float"));
    pub(crate) const WRONG_TYPE: ErrorReply =
        ErrorReply(Cow::Borrowed("WRONGTYPE Operation against a key holding the wrong kind of value"));
    pub(crate) const NO_AUTH: ErrorReply = ErrorReply(Cow::Borrowed("NOAUTH Authentication required."));

    pub(crate) const STOPPING: ErrorReply = ErrorReply(Cow::Borrowed(
        "ERR the connection is being closed; it is unknown whether the command was executed",
    ));

    /// The task that ran the command has panicked.
    pub(crate) const PANICKED: ErrorReply =
        ErrorReply(Cow::Borrowed("ERR the server failed in this command; see its log"));

    /// Creates an error from `text`: a code in capitals, followed by the message.
    pub(crate) const fn fixed(text: &'static str) -> ErrorReply {
        ErrorReply(Cow::Borrowed(text))
    }

    /// Creates an error from `text`: a code in capitals, followed by the message.
    pub(crate) fn new(text: impl Into<String>) -> ErrorReply {
        ErrorReply(Cow::Owned(text.into()))
    }

    /// The error for a wrong number of arguments.
    pub(crate) fn arity(command: &str) -> ErrorReply {
        ErrorReply::new(format!("ERR wrong number of arguments for '{command}' command"))
    }

    /// The error for an invalid expiry.
    pub(crate) fn expire_time(command: &str) -> ErrorReply {
        ErrorReply::new(format!("ERR invalid expire time in '{command}' command"))
    }

    /// Returns the whole text: the code and the message.
    pub(crate) fn text(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for ErrorReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<esker::Error> for ErrorReply {
    /// `READONLY` and `BUSY` are for states that may need an operator. `TRYAGAIN` is for an adoption, which usually ends by
    /// itself. `LOADING` is for a closed store.
    fn from(error: esker::Error) -> ErrorReply {
        let code = match &error {
            esker::Error::ReadOnly { reason } if **reason == *ADOPTING => {
                return ErrorReply::new(format!("TRYAGAIN {ADOPTING}"));
            }
            esker::Error::Full { .. } => {
                return ErrorReply::fixed("OOM command not allowed when used memory > 'maxmemory'.");
            }
            esker::Error::ReadOnly { .. } => "READONLY",
            esker::Error::Busy { .. } => "BUSY",
            esker::Error::Closed => "LOADING",
            _ => "ERR",
        };
        ErrorReply::new(format!("{code} {error}"))
    }
}
