//! Which workloads a store cannot run. A campaign leaves their cells empty.

use crate::peer::{Extra, Longest, PeerName};
use crate::workload::Workload;

/// What the store lacks for this workload on pairs of these lengths, if anything.
pub(crate) fn lack(peer: PeerName, workload: Workload, longest: Longest) -> Option<&'static str> {
    use {PeerName as P, Workload as W};
    match (peer, workload, workload.extra()) {
        _ if !peer.holds(longest) => Some("support for pairs of these lengths"),
        (P::BfTree, W::Readreverse, _) => Some("backward scans"),
        (P::BfTree, W::Syncedputs | W::Syncedputs8 | W::Reopen, _) => Some("log"),
        (P::BfTree, W::Bulkload, _) => Some("transactions"),
        (P::Array | P::Lmdb | P::Redb | P::BfTree, _, Some(Extra::Transactions)) => {
            Some("optimistic transactions")
        }
        (_, _, Some(Extra::Counters)) if !peer.is_own() && peer != P::Rocksdb => Some("merge operator"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::ValueEnum as _;

    #[test]
    fn esker_runs_everything_and_bf_tree_does_not() {
        let (short, long) = (Longest { key: 16, value: 100 }, Longest { key: 16, value: 1 << 16 });
        for &workload in Workload::value_variants() {
            assert_eq!(lack(PeerName::Esker, workload, long), None);
            assert!(!PeerName::BfTree.is_built() || lack(PeerName::BfTree, workload, long).is_some());
        }
        assert_eq!(lack(PeerName::BfTree, Workload::Readseq, short), None);
        assert_eq!(lack(PeerName::BfTree, Workload::Readreverse, short), Some("backward scans"));
    }
}
