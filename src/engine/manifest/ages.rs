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

    /// What they state about the entries up to `seqno`.
    pub(crate) fn up_to(&self, seqno: SeqNo) -> Ages {
        let mut ages = Ages::default();
        for sample in &self.0 {
            ages.push(AgeSample { seqno: sample.seqno.min(seqno), ..*sample });
        }
        ages
    }

    /// Joins two records of one keyspace. The one that reaches further counts, or else `later`. What has
    /// expired for good in either stays so.
    pub(crate) fn join(&self, later: &Ages) -> Ages {
        let ended = self.0.iter().chain(&later.0).filter(|sample| sample.millis == 0);
        let ended = ended.max_by_key(|sample| sample.seqno);
        let further = if self.newest() > later.newest() { self } else { later };
        let mut ages = Ages::default();
        ended.into_iter().chain(&further.0).for_each(|sample| ages.push(*sample));
        ages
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
