//! [`Settlement`]: the progress of a store towards settled periods, and its stored form.
//!
//! ```text
//! ┌───────────┬────────────┬────────────┬───────────┐
//! │ version 1 │ promised 4 │ verified 4 │ settled 4 │   numbers of periods, little-endian
//! └───────────┴────────────┴────────────┴───────────┘
//! ```
//! A store that has had a shift writes version 2, and appends its [eras](Ends::encode). Older releases refuse
//! that. They would remove values before they expire.

use crate::bytes::Reader;
use crate::causality::{Ends, Period, Periods};
use crate::store::engine::load;
use crate::store::failure::OpenError;
use esker::Keyspace;

pub(crate) const SETTLEMENT_KEY: &str = "settlement";
const VERSION: u8 = 1;
const VERSION_WITH_ERAS: u8 = 2;

/// The progress of a store towards settled periods. No field ever decreases, except `verified` if the store
/// lost data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Settlement {
    /// The store creates no more writes from before this period.
    pub promised: Period,
    /// The store has every write from before this period that any replica had, or has a later write that
    /// replaced it.
    pub verified: Period,
    /// Every replica has verified this period.
    pub settled: Period,
}

impl Settlement {
    pub(crate) fn encode(self, ends: &Ends) -> Vec<u8> {
        let mut out = vec![if ends.shift().is_some() { VERSION_WITH_ERAS } else { VERSION }];
        for Period(number) in [self.promised, self.verified, self.settled] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out.extend(ends.encode());
        out
    }

    /// Reads the stored progress, with the eras in which it was made.
    pub(crate) fn load(node: &Keyspace, periods: Periods) -> Result<(Settlement, Ends), OpenError> {
        let decode = |bytes: &[u8]| {
            let [VERSION | VERSION_WITH_ERAS, rest @ ..] = bytes else { return None };
            let mut reader = Reader::new(rest);
            let mut period = || reader.u32().map(Period);
            let settlement = Settlement { promised: period()?, verified: period()?, settled: period()? };
            Some((settlement, Ends::decode(periods, &mut reader)?))
        };
        Ok(load(node, SETTLEMENT_KEY, decode)?.unwrap_or((Settlement::default(), Ends::new(periods))))
    }

    /// Merges two settlements by taking the later period for each field.
    pub(crate) fn join(self, other: Settlement) -> Settlement {
        Settlement {
            promised: self.promised.max(other.promised),
            verified: self.verified.max(other.verified),
            settled: self.settled.max(other.settled),
        }
    }

    /// The period whose beginning is the store's watermark.
    pub(super) fn watermark(self) -> Period {
        self.verified.min(self.settled)
    }

    /// Returns the lower bound for counters: every new write must have a higher counter.
    pub(crate) fn counter_floor(self, periods: Periods) -> u64 {
        periods.watermark(self.promised.max(self.settled))
    }
}
