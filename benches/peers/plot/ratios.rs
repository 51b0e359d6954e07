//! Esker's rate divided by that of each other store: a row for each workload, and two panels abreast.

use super::axis::Axis;
use super::legend::{colour, heading};
use super::svg::{Anchor, FAINT, INK, MARGIN, PALE, Svg, WIDTH};
use crate::cells::{Group, median, short};
use crate::measured::PatternRate;
use crate::named::Named as _;
use crate::peer::PeerName;
use std::collections::BTreeSet;

const ROW: f64 = 17.0;
const PANEL: f64 = WIDTH / 2.0 - 2.0 * MARGIN;
/// The width of the name of a row, and of each of its numbers.
const NAME: f64 = 110.0;
const NUMBER: f64 = 36.0;
/// The ends of the axis. They are fixed, so that one outlier does not crowd the rest.
const MIN_RATIO: f64 = 0.25;
const MAX_RATIO: f64 = 16.0;

struct Panel {
    title: String,
    others: Vec<PeerName>,
    rows: Vec<Row>,
}

struct Row {
    name: String,
    /// One for each of the other stores.
    ratios: Vec<Option<f64>>,
}

/// `None` unless Esker and another store have run the same work.
pub(super) fn plot(groups: &[Group<'_>], patterns: &[PatternRate]) -> Option<String> {
    let mut panels = Vec::from_iter(groups.iter().map(Panel::of_group));
    let with_rates = patterns.iter().filter(|one| one.steps_per_s.is_some());
    for conditions in BTreeSet::from_iter(with_rates.map(|one| &one.conditions)) {
        panels.push(Panel::of_patterns(patterns, conditions));
    }
    panels.retain(|panel| panel.rows.iter().flat_map(|row| &row.ratios).any(Option::is_some));
    if panels.is_empty() {
        return None;
    }
    let others = BTreeSet::from_iter(panels.iter().flat_map(|panel| panel.others.clone()));
    let mut svg = Svg::new();
    let what = "Right of the dark line, Esker is faster. A ratio beyond the axis lies at its end.";
    heading(&mut svg, "Esker's speed divided by that of each other store", what, &Vec::from_iter(others));
    for pair in panels.chunks(2) {
        let top = svg.bottom;
        for (panel, left) in pair.iter().zip([MARGIN, WIDTH / 2.0 + MARGIN]) {
            panel.draw(&mut svg, left, top);
        }
    }
    svg.finish()
}

impl Row {
    fn new(name: &str, others: &[PeerName], rate: impl Fn(PeerName) -> Option<f64>) -> Row {
        let ratio = |other: &PeerName| Some(rate(PeerName::Esker)? / rate(*other).filter(|&of| of > 0.0)?);
        Row { name: name.to_owned(), ratios: others.iter().map(ratio).collect() }
    }
}

impl Panel {
    fn of_group(group: &Group<'_>) -> Panel {
        let others = Vec::from_iter(group.others().copied());
        let mut rows = Vec::new();
        for &workload in &group.workloads {
            rows.push(Row::new(&workload.name(), &others, |peer| group.rate(workload, peer)));
        }
        Panel { title: group.to_string(), others, rows }
    }

    fn of_patterns(all: &[PatternRate], conditions: &str) -> Panel {
        let rates = Vec::from_iter(all.iter().filter(|one| one.conditions == conditions));
        let peers = BTreeSet::from_iter(rates.iter().map(|one| one.peer));
        let others = Vec::from_iter(peers.into_iter().filter(|peer| !peer.is_own()));
        let mut rows = Vec::new();
        for pattern in BTreeSet::from_iter(rates.iter().map(|one| &one.pattern)) {
            rows.push(Row::new(pattern, &others, |peer| {
                let rounds = rates.iter().filter(|one| one.pattern == *pattern && one.peer == peer);
                median(rounds.filter_map(|one| one.steps_per_s))
            }));
        }
        Panel { title: format!("mixed use, {conditions}"), others, rows }
    }

    fn draw(&self, svg: &mut Svg, left: f64, top: f64) {
        let right = left + PANEL - NUMBER * self.others.len() as f64;
        let axis = Axis::doubling(MIN_RATIO, MAX_RATIO, left + NAME, right);
        let first = top + 1.5 * ROW;
        let bottom = first + ROW * self.rows.len() as f64;
        svg.text(left, top + ROW / 2.0, Anchor::Start, 13, INK, &self.title);
        for mark in axis.marks() {
            let x = axis.at(mark);
            svg.line((x, first), (x, bottom), 1.0, FAINT);
            let rounded = (mark * 100.0).round() / 100.0;
            svg.text(x, bottom + ROW / 2.0, Anchor::Middle, 11, PALE, &format!("{rounded}×"));
        }
        svg.line((axis.at(1.0), first), (axis.at(1.0), bottom), 1.0, INK);
        for (at, row) in self.rows.iter().enumerate() {
            let y = first + ROW * (at as f64 + 0.5);
            svg.text(left + NAME - 8.0, y, Anchor::End, 12, INK, &row.name);
            svg.line((left + NAME, y), (right, y), 0.5, FAINT);
            for (column, (&other, &ratio)) in self.others.iter().zip(&row.ratios).enumerate().rev() {
                let Some(ratio) = ratio else { continue };
                svg.dot(axis.at(ratio), y, 4.0, colour(other));
                let x = right + NUMBER * (column + 1) as f64;
                svg.text(x, y, Anchor::End, 11, colour(other), &short(ratio));
            }
        }
        svg.bottom = svg.bottom.max(bottom + 1.5 * ROW);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_divides_the_medians_of_one_pattern() {
        let rates = [
            ("index", PeerName::Esker, 600.0),
            ("index", PeerName::Esker, 900.0),
            ("index", PeerName::Esker, 100.0),
            ("index", PeerName::Lmdb, 800.0),
            ("posts", PeerName::Lmdb, 5.0),
        ];
        let mut rates = rates.map(|(pattern, peer, rate)| PatternRate {
            conditions: "in memory".to_owned(),
            pattern: pattern.to_owned(),
            peer,
            steps_per_s: Some(rate),
        });
        let svg = plot(&[], &rates).unwrap();
        assert_eq!(svg.matches("<circle").count(), 1);
        assert!(svg.contains(">0.75<") && svg.contains(">0.25×<") && svg.contains(">16×<"), "{svg}");
        rates[3].conditions = "beyond memory".to_owned();
        assert_eq!(plot(&[], &rates), None);
    }
}
