//! The geometric mean, the worst case and the best case of Esker's ratios to each other store.

use super::{heading, row};
use crate::cells::Group;
use crate::named::Named as _;
use crate::peer::PeerName;
use crate::workload::Workload;

pub(super) fn table(group: &Group<'_>, out: &mut String) {
    let mut rows = String::new();
    for (own, other) in group.pairs() {
        let ratios = ratios(group, own, other);
        let (Some(worst), Some(best)) = (ratios.first(), ratios.last()) else { continue };
        let logarithms: f64 = ratios.iter().map(|(ratio, _)| ratio.ln()).sum();
        let mean = (logarithms / ratios.len() as f64).exp();
        let case = |(ratio, workload): &(f64, Workload)| format!("{ratio:.2} ({})", workload.name());
        let cells = [ratios.len().to_string(), format!("{mean:.2}"), case(worst), case(best)];
        row(&mut rows, &format!("{} / {}", own.name(), other.name()), cells.map(Some).into());
    }
    if !rows.is_empty() {
        out.push('\n');
        heading(out, "ratio", &["workloads", "geometric mean", "worst", "best"].map(String::from));
        out.push_str(&rows);
    }
}

/// The ratio for each workload in which both stores have a rate, lowest first.
fn ratios(group: &Group<'_>, own: PeerName, other: PeerName) -> Vec<(f64, Workload)> {
    let ratio = |&workload| Some((group.rate(workload, own)? / group.rate(workload, other)?, workload));
    let mut ratios: Vec<_> = group.workloads.iter().filter_map(ratio).collect();
    ratios.sort_by(|a, b| a.0.total_cmp(&b.0));
    ratios
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cells::groups;
    use crate::example;

    #[test]
    fn the_mean_is_geometric_and_skips_workloads_that_lost_data() {
        let mut measured = example::measured();
        for one in measured.iter_mut().filter(|one| one.peer == PeerName::Rocksdb) {
            match one.workload {
                Workload::Fillrandom => one.ops_per_s = 60_000.0,
                Workload::Readrandom => one.ops_per_s = 1_920_000.0,
                Workload::Syncedputs => one.ops_per_s = 960_000.0,
                _ => one.kept = Some(0.5),
            }
        }
        let mut text = String::new();
        table(&groups(&measured)[0], &mut text);
        let expected = "| esker / rocksdb | 3 | 2.00 | 0.50 (readrandom) | 16.00 (fillrandom) |";
        assert!(text.contains(expected), "{text}");
        assert!(!text.contains("array"), "{text}");
    }
}
