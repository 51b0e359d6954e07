//! Placement: creates a ring from members, and optionally a previous ring.
//!
//! 1. [`shares`] computes the number of places of each member.
//! 2. Each row keeps as many previous replicas as its [`Spread`] allows. The free places are then filled row
//!    by row. At every point, each member has about its share of the places filled so far, with some
//!    variation.
//! 3. [`Balancer`] trades places until all members have their shares, and moves as few replicas as possible.
//! 4. [`order`] sorts the replicas within each row.
//!
//! The variation is a jitter that comes from a fixed hash of the partition and the member's id. It keeps two
//! nodes from sharing more rows than they must. If they did, later changes would have to move more replicas
//! than the number of places that members gain.

use super::balancer::Balancer;
use super::previous_rows::{GONE, PreviousRows};
use super::spread::{Spread, Tally};
use super::{MAX_MEMBERS, MAX_NAME_LEN, MAX_PARTITIONS, MAX_REPLICAS};
use super::{Ring, RingError, RingMember, order, scatter, shares};
use std::cmp::Reverse;

/// The number 1 in the fixed-point format that this file uses to count places.
const ONE: u64 = 1 << 16;

/// The largest pseudo-random offset that `fill` adds to the number of places that a member is owed: three
/// places.
const JITTER: u64 = 3 * ONE;

pub(super) fn place(
    partitions: u32,
    replicas: usize,
    members: &[RingMember],
    previous: Option<&Ring>,
) -> Result<Ring, RingError> {
    let members = checked(partitions, replicas, members)?;
    let n = replicas.min(members.len());
    let spread = Spread::new(&members, n);
    let weights: Vec<u32> = members.iter().map(|member| member.weight).collect();
    let previous_rows = PreviousRows::new(&members, partitions, previous);
    let before = previous_rows.places();
    let shares = shares::places(&spread, &weights, partitions, &before);
    if let Some(previous) = previous
        && previous.members == members
        && previous.replicas() == n
        && previous_rows.holds(&spread, &shares)
    {
        return Ok(Ring { partitions, asked: replicas, members, places: previous_rows.rows });
    }
    let draft = fill(keep(&spread, &shares, &before, &previous_rows), &spread, &shares, &members);
    let mut balancer = Balancer::new(&spread, &previous_rows, draft.clone());
    balancer.balance(&shares);
    if balancer.is_wasteful() {
        // The rules force more moves than the shares grow by. A ring that is balanced only within the
        // tolerance may move fewer replicas.
        let mut minimal = Balancer::new(&spread, &previous_rows, draft);
        minimal.balance_minimally(&shares);
        if minimal.moved() < balancer.moved() {
            balancer = minimal;
        }
    }
    let mut places = balancer.into_rows();
    order::arrange(&mut places, n, &weights, &previous_rows, &members);
    Ok(Ring { partitions, asked: replicas, members, places })
}

/// Checks the arguments and returns the members sorted by id.
fn checked(partitions: u32, replicas: usize, members: &[RingMember]) -> Result<Vec<RingMember>, RingError> {
    if !partitions.is_power_of_two() || partitions > MAX_PARTITIONS {
        return Err(RingError::Partitions { asked: partitions });
    }
    if !(1..=MAX_REPLICAS).contains(&replicas) {
        return Err(RingError::Replicas { asked: replicas });
    }
    if members.is_empty() {
        return Err(RingError::NoMembers);
    }
    if members.len() > MAX_MEMBERS {
        return Err(RingError::TooManyMembers { count: members.len() });
    }
    let mut members = members.to_vec();
    members.sort_by_key(|member| member.id);
    if let Some(pair) = members.windows(2).find(|pair| pair[0].id == pair[1].id) {
        return Err(RingError::DuplicateMember { id: pair[0].id });
    }
    for member in &members {
        if member.weight == 0 {
            return Err(RingError::NoWeight { id: member.id });
        }
        let len = member.zone.len().max(member.dc.len());
        if len > MAX_NAME_LEN {
            return Err(RingError::LongName { id: member.id, len });
        }
    }
    Ok(members)
}

/// Rows that are not full yet.
struct Draft {
    n: usize,
    rows: Vec<Vec<u16>>,
}

/// Builds a draft that keeps as many replicas of each previous row as possible. If a row must drop replicas,
/// it first drops members that have more than their share.
fn keep(spread: &Spread, shares: &[u32], before: &[u32], previous_rows: &PreviousRows) -> Draft {
    let mut tally = Tally::new(spread, 1);
    let mut seen = vec![0u64; spread.members()];
    let mut kept = vec![0u64; spread.members()];
    let mut rows = Vec::new();
    for p in 0..previous_rows.partitions {
        tally.clear();
        let mut row: Vec<u16> = Vec::new();
        if previous_rows.is_some() {
            let mut old: Vec<u16> = previous_rows.row(p).iter().copied().filter(|at| *at != GONE).collect();
            old.sort_by_cached_key(|at| {
                let member = usize::from(*at);
                seen[member] += 1;
                let stays = u64::from(shares[member].min(before[member])) * ONE / u64::from(before[member]);
                let owed = seen[member] * stays + scatter(u64::from(p), u64::from(*at)) % ONE;
                Reverse(owed as i64 - (kept[member] * ONE) as i64)
            });
            row.extend(old.into_iter().filter(|at| tally.add(*at)));
            for at in &row {
                kept[usize::from(*at)] += 1;
            }
        }
        rows.push(row);
    }
    Draft { n: spread.places as usize, rows }
}

/// Fills the free places of `draft`, and returns all rows in one vector. Each place goes to the member that
/// is furthest behind its share of the places filled so far. A pseudo-random offset of up to [`JITTER`]
/// varies the choice.
fn fill(mut draft: Draft, spread: &Spread, shares: &[u32], members: &[RingMember]) -> Vec<u16> {
    let mut wanted: Vec<u64> = shares.iter().copied().map(u64::from).collect();
    for at in draft.rows.iter().flatten() {
        let wanted = &mut wanted[usize::from(*at)];
        *wanted = wanted.saturating_sub(1);
    }
    let all = wanted.iter().sum::<u64>().max(1);
    let mut given = vec![0u64; members.len()];
    let mut filled = 0;
    let mut tally = Tally::new(spread, 1);
    let mut queue: Vec<(Reverse<i64>, u16)> = Vec::with_capacity(members.len());
    for (p, row) in draft.rows.iter_mut().enumerate().filter(|(_, row)| row.len() < draft.n) {
        tally.clear();
        for at in row.iter() {
            tally.add(*at);
        }
        filled += (draft.n - row.len()) as u64;
        queue.clear();
        queue.extend((0..members.len()).map(|at| {
            let owed = wanted[at] * filled * ONE / all + scatter(members[at].id.0, p as u64) % JITTER;
            (Reverse(owed as i64 - (given[at] * ONE) as i64), at as u16)
        }));
        queue.sort_unstable();
        for (_, at) in &queue {
            if row.len() < draft.n && tally.add(*at) {
                given[usize::from(*at)] += 1;
                row.push(*at);
            }
        }
    }
    draft.rows.concat()
}
