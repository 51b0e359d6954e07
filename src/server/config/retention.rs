//! [`Retention`]: the value of `backup-keep`. A misreading of it would delete the history of a backup.

use super::value::{self, InvalidValue};
use esker_tools::size::split_number;
use std::fmt;
use std::time::Duration;

/// A smaller number without a unit more likely means days or generations than seconds.
const SHORTEST_BARE: Duration = Duration::from_secs(3600);

/// How far back a continuous backup can be restored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Retention {
    Span(Duration),
    /// A text whose unit is in doubt. Releases have accepted it, so the node starts, but prunes nothing.
    Unclear(String),
}

impl Retention {
    pub(super) fn parse(text: &str) -> Result<Retention, InvalidValue> {
        let span = value::duration(text)?;
        let is_unclear = match split_number(text).1 {
            "" => span < SHORTEST_BARE,
            // Other tools for backups write months so.
            unit => unit == "M",
        };
        Ok(if is_unclear { Retention::Unclear(text.trim().to_owned()) } else { Retention::Span(span) })
    }

    pub(crate) fn span(&self) -> Duration {
        match self {
            Retention::Span(span) => *span,
            Retention::Unclear(_) => Duration::MAX,
        }
    }
}

impl fmt::Display for Retention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Retention::Span(span) => f.write_str(&value::show_duration(*span)),
            Retention::Unclear(text) => f.write_str(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clear_span_prunes() {
        let span = |text| Retention::parse(text).unwrap().span();
        for text in ["7", " 0.5 ", "3599", "3M", "120 M"] {
            assert_eq!(span(text), Duration::MAX, "{text}");
        }
        for (text, seconds) in [("7s", 7), ("3600", 3600), ("3m", 180), ("3MIN", 180), ("1H30M", 5400)] {
            assert_eq!(span(text), Duration::from_secs(seconds), "{text}");
        }
    }
}
