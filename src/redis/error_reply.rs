//! [`ErrorReply`]: the error reply to a command. Where Redis has such an error, its text is the same.

use std::fmt;

/// An error reply: a code in capitals, and a sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ErrorReply {
    /// A text that is the same each time.
    Fixed(&'static str),
    /// A text that was made for this command.
    Built(Box<str>),
    /// Esker refuses a command that Redis would run. A client cannot expect that, so a transaction or script
    /// that fails on a refusal writes nothing.
    Refusal(Box<str>),
}

impl ErrorReply {
    /// The command has no such option.
    pub const SYNTAX: ErrorReply = ErrorReply::fixed("ERR syntax error");
    pub(crate) const NOT_AN_INTEGER: ErrorReply =
        ErrorReply::fixed("ERR value is not an integer or out of range");
    pub(crate) const NOT_A_FLOAT: ErrorReply = ErrorReply::fixed("ERR value is not a valid float");
    /// The key holds a value of another type.
    pub const WRONG_TYPE: ErrorReply =
        ErrorReply::fixed("WRONGTYPE Operation against a key holding the wrong kind of value");

    /// A transaction on several nodes has lost to other clients until its time was up.
    pub const CONTENDED: ErrorReply =
        ErrorReply::fixed("TRYAGAIN other clients kept using these keys, and nothing was done");

    /// There is no database with the given number.
    pub const NO_DATABASE: ErrorReply = ErrorReply::fixed("ERR DB index is out of range");

    /// The task that ran the command has panicked.
    pub const PANICKED: ErrorReply = ErrorReply::fixed("ERR the server failed in this command; see its log");

    /// Creates an error from `text`: a code in capitals, followed by the message.
    pub const fn fixed(text: &'static str) -> ErrorReply {
        ErrorReply::Fixed(text)
    }

    /// Creates an error from `text`: a code in capitals, followed by the message.
    pub fn new(text: impl Into<String>) -> ErrorReply {
        ErrorReply::Built(text.into().into())
    }

    /// Creates a [refusal](ErrorReply::Refusal).
    pub fn refusal(text: impl Into<String>) -> ErrorReply {
        ErrorReply::Refusal(text.into().into())
    }

    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self, ErrorReply::Refusal(_))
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
    pub fn text(&self) -> &str {
        match self {
            ErrorReply::Fixed(text) => text,
            ErrorReply::Built(text) | ErrorReply::Refusal(text) => text,
        }
    }
}

impl fmt::Display for ErrorReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

/// A cache has no room for a write.
pub(crate) const OUT_OF_MEMORY: ErrorReply =
    ErrorReply::fixed("OOM command not allowed when used memory > 'maxmemory'.");

/// A cache has lost a collection while it was written. The command runs again, so no client gets this.
pub(crate) const EVICTED: ErrorReply =
    ErrorReply::fixed("TRYAGAIN the collection was evicted, and nothing was done");

impl From<esker::Error> for ErrorReply {
    /// `READONLY` and `BUSY` are for states that may need an operator. `LOADING` is for a closed store.
    fn from(error: esker::Error) -> ErrorReply {
        let code = match &error {
            esker::Error::Full { .. } => return OUT_OF_MEMORY,
            _ if error.is_outcome_unknown() => "UNKNOWN",
            esker::Error::ReadOnly { .. } => "READONLY",
            _ if error.is_out_of_space() => "READONLY",
            esker::Error::Busy { .. } => "BUSY",
            esker::Error::Closed => "LOADING",
            _ => "ERR",
        };
        ErrorReply::new(format!("{code} {error}"))
    }
}
