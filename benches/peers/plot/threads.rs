//! Operations per second by the number of threads, with a chart for each workload and a curve for each store.

use super::axis::Axis;
use super::legend::{colour, heading};
use super::svg::{Anchor, FAINT, INK, MARGIN, PALE, Svg, WIDTH};
use crate::cells::{Group, Kind, short};
use crate::named::Named as _;
use crate::peer::PeerName;
use crate::workload::Workload;
use std::collections::BTreeSet;

const LEFT: f64 = MARGIN + 60.0;
const RIGHT: f64 = WIDTH - MARGIN - 16.0;
const HEIGHT: f64 = 160.0;

/// `None` if no group has a chosen number of threads.
pub(super) fn plot(groups: &[Group<'_>]) -> Option<String> {
    let mut svg = Svg::new();
    let counted = Vec::from_iter(groups.iter().filter_map(|group| Some((group.kind.threads?, group))));
    let kind = |group: &Group<'_>| Kind { threads: None, ..group.kind };
    for series in counted.chunk_by(|a, b| kind(a.1) == kind(b.1)) {
        let peers =
            Vec::from_iter(BTreeSet::from_iter(series.iter().flat_map(|(_, group)| group.peers.clone())));
        heading(
            &mut svg,
            &kind(series[0].1).to_string(),
            "Operations a second, by the number of threads.",
            &peers,
        );
        for &workload in BTreeSet::from_iter(series.iter().flat_map(|(_, group)| &group.workloads)) {
            chart(&mut svg, workload, &peers, series);
        }
    }
    svg.finish()
}

fn chart(svg: &mut Svg, workload: Workload, peers: &[PeerName], series: &[(u64, &Group<'_>)]) {
    let (top, bottom) = (svg.bottom + 24.0, svg.bottom + 24.0 + HEIGHT);
    svg.text(MARGIN, top - 12.0, Anchor::Start, 12, INK, &workload.name());
    let curve = |peer| {
        series.iter().filter_map(move |(count, group)| Some((*count as f64, group.rate(workload, peer)?)))
    };
    let rates = Axis::linear(peers.iter().copied().flat_map(curve).map(|(_, rate)| rate), bottom, top);
    let threads = Axis::logarithmic(series.iter().map(|(count, _)| *count as f64), LEFT, RIGHT);
    for mark in rates.marks() {
        svg.line((LEFT, rates.at(mark)), (RIGHT, rates.at(mark)), 1.0, FAINT);
        svg.text(LEFT - 6.0, rates.at(mark), Anchor::End, 10, PALE, &short(mark));
    }
    for (count, _) in series {
        svg.text(threads.at(*count as f64), bottom + 12.0, Anchor::Middle, 10, PALE, &count.to_string());
    }
    for &peer in peers {
        let points = Vec::from_iter(curve(peer).map(|(count, rate)| (threads.at(count), rates.at(rate))));
        svg.path(&points, colour(peer));
        points.iter().for_each(|&(x, y)| svg.dot(x, y, 3.0, colour(peer)));
    }
    svg.bottom = bottom + 30.0;
}
