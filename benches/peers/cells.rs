//! [`Group`]: measurements with the same data, tree, number of records and memory limit. It has them by
//! workload and by peer (a compared store), with their medians.

use crate::data::Data;
use crate::measured::Measured;
use crate::named::Named as _;
use crate::peer::PeerName;
use crate::workload::{Tree, Workload};
use std::collections::BTreeMap;
use std::fmt;

/// Measurements that can be compared.
pub(crate) struct Group<'a> {
    pub(crate) kind: Kind,
    pub(crate) peers: Vec<PeerName>,
    pub(crate) workloads: Vec<Workload>,
    cells: BTreeMap<(Workload, PeerName), Vec<&'a Measured>>,
}

/// What distinguishes groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Kind {
    pub(crate) memory_limit_mib: Option<u64>,
    pub(crate) data: Data,
    pub(crate) value_bytes: usize,
    pub(crate) keys: u64,
    pub(crate) tree: Tree,
    pub(crate) threads: Option<u64>,
}

/// All groups, sorted by memory limit, data, number of records, tree and threads. Those without a memory
/// limit come first.
pub(crate) fn groups(measured: &[Measured]) -> Vec<Group<'_>> {
    let mut kinds: BTreeMap<Kind, BTreeMap<(Workload, PeerName), Vec<&Measured>>> = BTreeMap::new();
    for one in measured {
        let Measured { memory_limit_mib, data, tree, value_bytes, keys, threads, .. } = *one;
        let cells =
            kinds.entry(Kind { memory_limit_mib, data, tree, value_bytes, keys, threads }).or_default();
        cells.entry((one.workload, one.peer)).or_default().push(one);
    }
    let group = |(kind, cells): (Kind, BTreeMap<(Workload, PeerName), Vec<_>>)| {
        let mut peers: Vec<PeerName> = cells.keys().map(|(_, peer)| *peer).collect();
        let mut workloads: Vec<Workload> = cells.keys().map(|(workload, _)| *workload).collect();
        peers.sort_unstable();
        peers.dedup();
        workloads.dedup();
        Group { kind, peers, workloads, cells }
    };
    kinds.into_iter().map(group).collect()
}

impl<'a> Group<'a> {
    /// The stores with which Esker is compared.
    pub(crate) fn others(&self) -> impl Iterator<Item = &PeerName> {
        self.peers.iter().filter(|peer| !peer.is_own() && **peer != PeerName::Array)
    }

    /// Each variant of Esker with each other store.
    pub(crate) fn pairs(&self) -> Vec<(PeerName, PeerName)> {
        let own = self.peers.iter().filter(|peer| peer.is_own());
        own.flat_map(|own| self.others().map(|other| (*own, *other))).collect()
    }

    /// The measurements of a workload on a peer, in order.
    pub(crate) fn cell(&self, workload: Workload, peer: PeerName) -> &[&'a Measured] {
        self.cells.get(&(workload, peer)).map_or(&[], Vec::as_slice)
    }

    /// The median of a number, among the measurements that have it.
    pub(crate) fn median(
        &self,
        workload: Workload,
        peer: PeerName,
        figure: impl Fn(&Measured) -> Option<f64>,
    ) -> Option<f64> {
        median(self.cell(workload, peer).iter().filter_map(|one| figure(one)))
    }

    /// The rate for comparisons. `None` if it was not measured, or if the store has lost data.
    pub(crate) fn rate(&self, workload: Workload, peer: PeerName) -> Option<f64> {
        let kept_all = self.cell(workload, peer).iter().all(|one| one.kept.is_none_or(|kept| kept == 1.0));
        self.median(workload, peer, |one| Some(one.ops_per_s)).filter(|_| kept_all)
    }
}

impl fmt::Display for Group<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.kind.fmt(f)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Kind { memory_limit_mib, data, tree, value_bytes, keys, threads } = *self;
        let values =
            if data.is_sized() { format!(" with values of {value_bytes} bytes") } else { String::new() };
        write!(f, "{}{values}, {keys} records, {}", data.name(), tree.name())?;
        if let Some(threads) = threads {
            write!(f, ", threads: {threads}")?;
        }
        memory_limit_mib.map_or(Ok(()), |limit| write!(f, ", {limit} MiB of memory"))
    }
}

/// The median. For an even count it is the lower of the two middle numbers.
pub(crate) fn median(figures: impl Iterator<Item = f64>) -> Option<f64> {
    let mut figures: Vec<f64> = figures.collect();
    figures.sort_by(f64::total_cmp);
    figures.get(figures.len().checked_sub(1)? / 2).copied()
}

/// Formats a rate with three digits.
pub(crate) fn short(rate: f64) -> String {
    let (scaled, unit) = match rate {
        1e6.. => (rate / 1e6, "M"),
        1e3.. => (rate / 1e3, "k"),
        _ => (rate, ""),
    };
    match scaled {
        100.0.. => format!("{scaled:.0}{unit}"),
        10.0.. => format!("{scaled:.1}{unit}"),
        _ => format!("{scaled:.2}{unit}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::example;

    #[test]
    fn figures_are_short_and_medians_are_in_the_middle() {
        assert_eq!(
            [24_900_000.0, 370_123.0, 4_700.0, 99.5, 0.25].map(short),
            ["24.9M", "370k", "4.70k", "99.5", "0.25"]
        );
        assert_eq!(median([3.0, 1.0, 2.0].into_iter()), Some(2.0));
        assert_eq!(median([4.0, 1.0, 2.0, 3.0].into_iter()), Some(2.0));
        assert_eq!(median(std::iter::empty()), None);
    }

    #[test]
    fn sizes_and_limits_are_not_mixed() {
        let small = example::measured();
        let large: Vec<Measured> = small
            .iter()
            .map(|one| Measured { value_bytes: 1024, keys: 500, ops_per_s: 1.0, ..one.clone() })
            .collect();
        let limited: Vec<Measured> =
            small.iter().map(|one| Measured { memory_limit_mib: Some(64), ..one.clone() }).collect();
        let all = [limited, large, small].concat();
        let names: Vec<String> = groups(&all).iter().map(Group::to_string).collect();
        assert_eq!(
            names,
            [
                "db-bench with values of 100 bytes, 5000 records, loaded",
                "db-bench with values of 1024 bytes, 500 records, loaded",
                "db-bench with values of 100 bytes, 5000 records, loaded, 64 MiB of memory"
            ]
        );
        let groups = groups(&all);
        assert_eq!(groups[1].rate(Workload::Readrandom, PeerName::Esker), Some(1.0));
        assert_eq!(groups[0].rate(Workload::Readrandom, PeerName::Lmdb), Some(800_000.0));
    }
}
