//! [`Settlement`]: the progress of a store towards settled periods, and its stored form.
//!
//! ```text
//! ┌───────────┬────────────┬────────────┬───────────┬────────────────────────────────┬──────┐
//! │ version 3 │ promised 4 │ verified 4 │ settled 4 │ lone: promised 8, verified 8   │ eras │   little-endian
//! └───────────┴────────────┴────────────┴───────────┴────────────────────────────────┴──────┘
//! ```
//! Only a store that has had a shift has [eras](Ends::encode). Versions 1 and 2 lack the [`LoneWrites`].

use super::LoneWrites;
use crate::bytes::Reader;
use crate::causality::{Ends, Period, Periods};
use crate::store::engine::load;
use crate::store::failure::OpenError;
use esker::Keyspace;

pub(crate) const SETTLEMENT_KEY: &str = "settlement";
const VERSION: u8 = 3;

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
    /// The same for the writes from before the cluster grew.
    pub lone: LoneWrites,
}

impl Settlement {
    pub(crate) fn encode(self, ends: &Ends) -> Vec<u8> {
        let mut out = vec![VERSION];
        for Period(number) in [self.promised, self.verified, self.settled] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out.extend_from_slice(&self.lone.promised.to_le_bytes());
        out.extend_from_slice(&self.lone.verified.to_le_bytes());
        out.extend(ends.encode());
        out
    }

    /// Reads the stored progress, with the eras in which it was made.
    pub(crate) fn load(node: &Keyspace, periods: Periods) -> Result<(Settlement, Ends), OpenError> {
        let decode = |bytes: &[u8]| {
            let [version @ 1..=VERSION, rest @ ..] = bytes else { return None };
            let mut reader = Reader::new(rest);
            let mut period = || reader.u32().map(Period);
            let (promised, verified, settled) = (period()?, period()?, period()?);
            let lone = match *version {
                VERSION => LoneWrites { promised: reader.u64()?, verified: reader.u64()? },
                _ => LoneWrites::default(),
            };
            Some((Settlement { promised, verified, settled, lone }, Ends::decode(periods, &mut reader)?))
        };
        Ok(load(node, SETTLEMENT_KEY, decode)?.unwrap_or((Settlement::default(), Ends::new(periods))))
    }

    /// Merges two settlements by taking the later value of each field. Which lone writes a store has
    /// verified is not merged, because `other` may be from before a loss.
    pub(crate) fn join(self, other: Settlement) -> Settlement {
        Settlement {
            promised: self.promised.max(other.promised),
            verified: self.verified.max(other.verified),
            settled: self.settled.max(other.settled),
            lone: LoneWrites { promised: self.lone.promised.max(other.lone.promised), ..self.lone },
        }
    }

    /// The settlement of a store that has lost data.
    pub(crate) fn withdrawn(self) -> Settlement {
        Settlement { verified: Period::default(), lone: LoneWrites { verified: 0, ..self.lone }, ..self }
    }

    /// The period whose beginning is the store's watermark.
    pub(super) fn watermark(self) -> Period {
        self.verified.min(self.settled)
    }

    /// Returns the lower bound for counters: every new write must have a higher counter.
    pub(crate) fn counter_floor(self, periods: Periods) -> u64 {
        periods.watermark(self.promised.max(self.settled)).max(self.lone.promised)
    }
}
