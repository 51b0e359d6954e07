//! The tables of `mixed`.

use super::trial::Trial;
use super::{Group, Mixed, Pace};
use crate::cells::{median, short};
use crate::named::Named as _;
use crate::table::{heading, row};

/// It also gets the number of steps that all stores have done.
type Figure = fn(&Trial, u64) -> Option<f64>;

const TABLES: [(Pace, &str, Figure); 11] = [
    (Pace::Full, "steps a second", |trial, _| trial.rate()),
    (Pace::Full, "bytes to the device for a step, after equal steps", Trial::bytes_for_a_step),
    (Pace::Full, "bytes on disk, after equal steps", Trial::disk_bytes),
    (Pace::Full, "longest step at full speed, µs", |trial, _| Some(trial.latency.max_us)),
    (Pace::Equal, "bytes to the device for a step, at equal rates", Trial::bytes_for_a_step),
    (Pace::Equal, "bytes on disk, at equal rates", Trial::disk_bytes),
    (Pace::Equal, "p99.9 at equal rates, µs", |trial, _| Some(trial.latency.p999_us)),
    (Pace::Equal, "longest step at equal rates, µs", |trial, _| Some(trial.latency.max_us)),
    (Pace::Equal, "stolen time at equal rates, ms", |trial, _| Some(trial.stolen_ms)),
    (Pace::Busy, "p99 at 70 % of a store's own rate, µs", |trial, _| Some(trial.latency.p99_us)),
    (Pace::Busy, "stolen time at 70 %, ms", |trial, _| Some(trial.stolen_ms)),
];

pub(super) fn tables(mixed: &Mixed, groups: &[Group]) -> String {
    let measured = TABLES.iter().filter(|(pace, ..)| groups.iter().any(|group| group.pace == *pace));
    measured.map(|&(pace, name, figure)| format!("\n{}", table(mixed, groups, pace, name, figure))).collect()
}

/// A row for each pattern, with the figure of each store, and the ratios of the first store's to the others'.
fn table(mixed: &Mixed, groups: &[Group], pace: Pace, name: &str, figure: Figure) -> String {
    let (mut out, peers) = (String::new(), &mixed.peers);
    let cell = |pattern, peer| {
        let rounds = groups.iter().filter(|group| group.pattern == pattern && group.pace == pace);
        median(rounds.filter_map(|group| figure(group.trial_of(peer)?, group.equal_steps())))
    };
    let ratio = |pattern, peer| Some(cell(pattern, peers[0])? / cell(pattern, peer).filter(|&of| of > 0.0)?);
    let ratio_names = peers[1..].iter().map(|peer| format!("× {}", peer.name()));
    heading(&mut out, name, &Vec::from_iter(peers.iter().map(|peer| peer.name()).chain(ratio_names)));
    for &pattern in &mixed.patterns {
        let figures = peers.iter().map(|&peer| cell(pattern, peer));
        let ratios = peers[1..].iter().map(|&peer| ratio(pattern, peer));
        row(&mut out, &pattern.name(), figures.chain(ratios).map(|figure| figure.map(short)).collect());
    }
    let means = peers[1..].iter().map(|&peer| {
        let product: Option<f64> = mixed.patterns.iter().map(|&pattern| ratio(pattern, peer)).product();
        Some(short(product?.powf(1.0 / mixed.patterns.len() as f64)))
    });
    row(&mut out, "geometric mean", peers.iter().map(|_| None).chain(means).collect());
    out
}
