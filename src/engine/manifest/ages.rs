//! [`Ages`]: when the entries of a keyspace with a time to live were written, as the MANIFEST records it.
//!
//! A *sample* states that everything up to a sequence number was written by some time. The time 0 states that
//! these entries have expired for good, whatever time to live the keyspace gets later.

use esker_table::SeqNo;

/// States that all entries up to `seqno` were written at or before `millis`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AgeSample {
    pub(crate) seqno: SeqNo,
    /// Milliseconds since 1970.
    pub(crate) millis: u64,
}

/// The samples of a keyspace, ascending in sequence number and time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ages(Vec<AgeSample>);

impl Ages {
    /// `None` if the samples are not ascending.
    pub(crate) fn from_samples(samples: Vec<AgeSample>) -> Option<Ages> {
        let ascend = |pair: &[AgeSample]| pair[0].seqno < pair[1].seqno && pair[0].millis <= pair[1].millis;
        samples.windows(2).all(ascend).then_some(Ages(samples))
    }

    pub(crate) fn samples(&self) -> &[AgeSample] {
        &self.0
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The largest sequence number with a known age. 0 if there is none.
    pub(crate) fn newest(&self) -> SeqNo {
        self.0.last().map_or(0, |sample| sample.seqno)
    }

    /// Replaces empty ages, which mean "no change" in an edit, by a sample that states nothing.
    pub(crate) fn or_none_known(self) -> Ages {
        if self.is_empty() { Ages(vec![AgeSample { seqno: 0, millis: 0 }]) } else { self }
    }

    /// Adds a sample, unless the ages reach its sequence number already. Its time must not be before that of
    /// the last one.
    pub(crate) fn push(&mut self, sample: AgeSample) {
        if sample.seqno > self.newest() {
            self.0.push(sample);
        }
    }
}
