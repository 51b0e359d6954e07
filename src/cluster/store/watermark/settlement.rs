//! [`Settlement`]: the progress of a store towards settled periods, and its stored form.
//!
//! ```text
//! ┌───────────┬────────────┬────────────┬───────────┐
//! │ version 1 │ promised 4 │ verified 4 │ settled 4 │   numbers of periods, little-endian
//! └───────────┴────────────┴────────────┴───────────┘
//! ```

use crate::bytes::Reader;
use crate::causality::{Period, Periods};
use crate::store::engine::load;
use crate::store::failure::OpenError;
use esker::Keyspace;

pub(crate) const SETTLEMENT_KEY: &str = "settlement";
const VERSION: u8 = 1;

/// The progress of a store towards settled periods. No field ever decreases, except `verified` if the store lost data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Settlement {
    /// The store creates no more writes from before this period.
    pub promised: Period,
    /// The store has every write from before this period that any replica had, or has a later write that replaced it.
    pub verified: Period,
    /// Every replica has verified this period.
    pub settled: Period,
}

impl Settlement {
    pub(crate) fn encode(self) -> Vec<u8> {
        let mut out = vec![VERSION];
        for Period(number) in [self.promised, self.verified, self.settled] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out
    }

    /// Reads the stored progress.
    pub(crate) fn load(node: &Keyspace) -> Result<Settlement, OpenError> {
        let decode = |bytes: &[u8]| {
            let mut reader = Reader::new(bytes.strip_prefix(&[VERSION])?);
            let mut period = || reader.u32().map(Period);
            Some(Settlement { promised: period()?, verified: period()?, settled: period()? })
        };
        Ok(load(node, SETTLEMENT_KEY, decode)?.unwrap_or_default())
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
