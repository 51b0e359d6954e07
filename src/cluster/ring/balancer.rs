//! [`Balancer`]: moves places between members until each has its share, and moves as few replicas as
//! possible.
//!
//! A *place* is one position in a partition's preference list, which is called its *row*. A *trade* takes a
//! place of one row from a member and gives it to a member that is not in the row. The row must still satisfy
//! the [`Spread`]. A replica has *moved* if the previous ring did not have it on that node. The *cost* of a
//! trade is the change in the number of moved replicas: 1, 0, or -1 if the trade undoes an earlier move.
//!
//! The members are the vertices of a graph. The graph has an edge from v to w if any row allows v to give a
//! place to w, and the edge costs as much as the cheapest such trade. A path from a member with too many
//! places to one with too few corrects both by one place:
//!
//! ```text
//!   row 17:  a b c         a has one place too many, d one too few. Only row 17 can take d, and there only b can give.
//!   row 40:  a e f         So the path is  a ──(row 40: a gives to b)──► b ──(row 17: b gives to d)──► d
//! ```
//!
//! Initially the rows have as few moved replicas as possible. Some moves are unavoidable: one for each place
//! that a member gains over the previous ring. The *price* of a path is its number of avoidable moves: the
//! path's cost, minus the places that it makes members gain over the previous ring.
//!
//! The algorithm takes the cheapest paths first, and the shortest among equals (successive shortest paths).
//! Single trades suffice, because the valid rows are the bases of a matroid. The algorithm takes a path with
//! a price above 0 in only two cases: a member would otherwise miss its share by more than the promised
//! tolerance, or few such paths were taken so far.
//!
//! Invariant: every row satisfies the [`Spread`] at all times.

use super::previous_rows::PreviousRows;
use super::scatter;
use super::shares::tolerance;
use super::spread::Spread;

/// The number of possible costs: -1, 0 and 1.
const CLASSES: usize = 3;

/// The weights that make up a path's length. `MOVE` counts for each moved replica, `UNFAIR` for each end of
/// the path that takes a member further from its share, and `STEP` for each trade. The weights are so far
/// apart that no total of a smaller weight reaches the next larger one.
const MOVE: i64 = 1 << 32;
const UNFAIR: i64 = 1 << 16;
const STEP: i64 = 1;

/// Limits avoidable moves, which only improve the balance, to 1/`SPENT_FOR_BALANCE` of the places that
/// members have gained.
const SPENT_FOR_BALANCE: i64 = 50;

pub(super) struct Balancer<'a> {
    spread: &'a Spread,
    previous_rows: &'a PreviousRows,
    n: usize,
    rows: Vec<u16>,
    places: Vec<u32>,
    /// The number of places that each member had in the previous ring.
    before: Vec<u32>,
    /// The number of rows that allow each trade, indexed by giver, taker and cost.
    possible: Vec<u32>,
    /// The number of replicas moved so far.
    moved: i64,
    /// Seeds the choice of the next row.
    row_seed: u64,
}

/// The members at which a path may begin (`give`) or end (`take`), by index. `Some` holds a penalty that is
/// added to the path's length. `None` excludes the member.
struct Ends {
    give: Vec<Option<i64>>,
    take: Vec<Option<i64>>,
}

impl<'a> Balancer<'a> {
    /// Creates a balancer. `rows` must be full, satisfy `spread`, and keep as many previous replicas as
    /// possible.
    pub(super) fn new(spread: &'a Spread, previous_rows: &'a PreviousRows, rows: Vec<u16>) -> Balancer<'a> {
        let n = spread.places as usize;
        let members = spread.members();
        let mut balancer = Balancer {
            spread,
            previous_rows,
            n,
            places: vec![0; members],
            before: previous_rows.places(),
            possible: vec![0; members * members * CLASSES],
            moved: 0,
            row_seed: 0,
            rows,
        };
        for p in 0..balancer.count() {
            balancer.count_row(p, 1);
            for at in 0..n {
                let member = balancer.row(p)[at];
                balancer.places[usize::from(member)] += 1;
                balancer.moved += i64::from(!previous_rows.row(p).contains(&member));
            }
        }
        balancer
    }

    pub(super) fn into_rows(self) -> Vec<u16> {
        self.rows
    }

    fn count(&self) -> u32 {
        (self.rows.len() / self.n) as u32
    }

    fn row(&self, p: u32) -> &[u16] {
        &self.rows[p as usize * self.n..][..self.n]
    }

    /// Trades places until all members have their shares, or until more trades would move too much.
    pub(super) fn balance(&mut self, shares: &[u32]) {
        for cost in 0..=1 {
            self.trade_directly(shares, cost);
        }
        self.trade_all(|balancer| Some((balancer.unsettled(shares), 0)));
        self.trade_all(|balancer| Some((balancer.broken(shares), i64::MAX)));
        for price in 1..=2 {
            self.trade_all(|balancer| balancer.affords(price).then(|| (balancer.unsettled(shares), price)));
        }
    }

    /// Trades places only until every member is within the promised tolerance, and moves as little as
    /// possible.
    pub(super) fn balance_minimally(&mut self, shares: &[u32]) {
        // Pretend that every member had the maximum number of places before. Then no trade counts as a gain,
        // so only the number of moves decides between paths.
        self.before.fill(u32::MAX);
        self.trade_all(|balancer| Some((balancer.broken(shares), i64::MAX)));
    }

    /// Returns whether the moved replicas exceed the unavoidable moves (the places that members gained) by
    /// more than 4 %.
    pub(super) fn is_wasteful(&self) -> bool {
        self.previous_rows.is_some() && self.moved * 25 > self.grown() * 26
    }

    /// The number of replicas on nodes where they were not before.
    pub(super) fn moved(&self) -> i64 {
        self.moved
    }

    /// Returns the total number of places that members have gained over the previous ring. Members that lost
    /// places count as 0.
    fn grown(&self) -> i64 {
        let grown = |(new, old): (&u32, &u32)| i64::from(new.saturating_sub(*old));
        self.places.iter().zip(&self.before).map(grown).sum()
    }

    /// Trades along one path after another, until no path is left. Before each path, `ends` returns the
    /// allowed ends and the highest allowed price, or `None` to stop. Each path corrects one place, so the
    /// number of places bounds the loop.
    fn trade_all(&mut self, ends: impl Fn(&Self) -> Option<(Ends, i64)>) {
        for _ in 0..self.rows.len() {
            match ends(self) {
                Some((ends, price)) if self.trade(&ends, price) => {}
                _ => break,
            }
        }
    }

    /// Whether one more path of this price stays within [`SPENT_FOR_BALANCE`].
    fn affords(&self, price: i64) -> bool {
        let grown = self.grown();
        self.moved - grown + price <= grown / SPENT_FOR_BALANCE
    }

    /// Returns by how much `grown` decreases if `giver` gives up a place: 1 or 0.
    fn shrinks(&self, giver: usize) -> i64 {
        i64::from(self.places[giver] > self.before[giver])
    }

    /// Returns by how much `grown` increases if `taker` takes a place: 1 or 0.
    fn grows(&self, taker: usize) -> i64 {
        i64::from(self.places[taker] >= self.before[taker])
    }

    /// Returns the ends for paths that lead from members with more places than their share to members with
    /// fewer.
    fn unsettled(&self, shares: &[u32]) -> Ends {
        let members = || shares.iter().copied().enumerate();
        let gives = |(at, share)| (self.places[at] > share).then(|| self.shrinks(at) * MOVE);
        let takes = |(at, share)| (self.places[at] < share).then(|| -self.grows(at) * MOVE);
        Ends { give: members().map(gives).collect(), take: members().map(takes).collect() }
    }

    /// Returns the ends for paths that begin or end at a member whose places miss its share by more than the
    /// promised tolerance. The member at the other end may move away from its own share, within the
    /// tolerance. But members that move closer to their share are preferred.
    fn broken(&self, shares: &[u32]) -> Ends {
        let mut ends = Ends { give: Vec::new(), take: Vec::new() };
        let missing = |(has, share): (&u32, &u32)| has + tolerance(*share) < *share;
        let short = self.places.iter().zip(shares).any(missing);
        for (at, share) in shares.iter().copied().enumerate() {
            let has = self.places[at];
            let (least, most) = (share - tolerance(share), share + tolerance(share));
            let unfair = |unfair: bool| if unfair { UNFAIR } else { 0 };
            let give = self.shrinks(at) * MOVE + unfair(has <= share);
            let take = -self.grows(at) * MOVE + unfair(has >= share);
            let (may_give, may_take) =
                if short { (has > least, has < least) } else { (has > most, has < most) };
            ends.give.push(may_give.then_some(give));
            ends.take.push(may_take.then_some(take));
        }
        ends
    }

    /// Makes direct trades (paths of one edge) that cost `cost`, many at a time, as long as they add no
    /// avoidable move. Each giver distributes its surplus over all takers, in proportion to the places that
    /// they lack. So no member gets all its new places from a single giver.
    fn trade_directly(&mut self, shares: &[u32], cost: i64) {
        let mut part = 4;
        while part > 0 {
            let mut traded = false;
            for (giver, share) in shares.iter().enumerate() {
                let lack = |(has, share): (&u32, &u32)| u64::from(share.saturating_sub(*has));
                let lack: u64 = self.places.iter().zip(shares).map(lack).sum();
                let over = u64::from(self.places[giver].saturating_sub(*share));
                for (taker, wanted) in shares.iter().enumerate() {
                    let lacks = u64::from(wanted.saturating_sub(self.places[taker]));
                    let left = u64::from(self.places[giver].saturating_sub(*share));
                    let amount = (over * lacks).div_ceil(lack.max(1)).div_ceil(part).min(lacks).min(left);
                    for _ in 0..amount {
                        let price = cost + self.shrinks(giver) - self.grows(taker);
                        if price > 0 || self.possible[self.index(giver, taker, cost)] == 0 {
                            break;
                        }
                        self.give(giver, taker, cost);
                        traded = true;
                    }
                }
            }
            if !traded {
                part -= 1;
            }
        }
    }

    /// Trades along a shortest path whose price is at most `limit`. Returns whether there was one.
    fn trade(&mut self, ends: &Ends, limit: i64) -> bool {
        let Some(path) = self.shortest_path(ends, limit) else { return false };
        for (step, pair) in path.windows(2).enumerate() {
            let (giver, taker) = (usize::from(pair[0]), usize::from(pair[1]));
            // An earlier trade on this path may have changed the row that this trade needs. In that case stop
            // here. A later path will start from this giver.
            let Some(cost) = self.cheapest(giver, taker) else { return step > 0 };
            self.give(giver, taker, cost);
        }
        true
    }

    fn shortest_path(&self, ends: &Ends, limit: i64) -> Option<Vec<u16>> {
        const FAR: i64 = i64::MAX / 2;
        let members = self.places.len();
        let mut length: Vec<i64> = ends.give.iter().map(|handicap| handicap.unwrap_or(FAR)).collect();
        let mut from: Vec<u16> = (0..members as u16).collect();
        // The Bellman-Ford algorithm: costs may be negative, but there are no negative cycles.
        for _ in 0..members {
            let mut shorter = false;
            for giver in 0..members {
                if length[giver] >= FAR {
                    continue;
                }
                for taker in 0..members {
                    let Some(cost) = self.cheapest(giver, taker) else { continue };
                    let through = length[giver] + cost * MOVE + STEP;
                    if through < length[taker] {
                        length[taker] = through;
                        from[taker] = giver as u16;
                        shorter = true;
                    }
                }
            }
            if !shorter {
                break;
            }
        }
        let whole = |taker: usize| ends.take[taker].map(|handicap| (length[taker] + handicap, taker as u16));
        let (total, mut at) = (0..members).filter_map(whole).min()?;
        if total >= limit.saturating_add(1).saturating_mul(MOVE) || total >= FAR {
            return None;
        }
        let mut path = vec![at];
        while from[usize::from(at)] != at {
            at = from[usize::from(at)];
            path.push(at);
            if path.len() > members {
                return None;
            }
        }
        path.reverse();
        Some(path)
    }

    fn index(&self, giver: usize, taker: usize, cost: i64) -> usize {
        (giver * self.places.len() + taker) * CLASSES + (cost + 1) as usize
    }

    fn cheapest(&self, giver: usize, taker: usize) -> Option<i64> {
        (-1..=1).find(|cost| self.possible[self.index(giver, taker, *cost)] > 0)
    }

    /// Moves one place from `giver` to `taker`, in a pseudo-randomly chosen row that allows this trade at
    /// `cost`. The caller has checked that such a row exists.
    fn give(&mut self, giver: usize, taker: usize, cost: i64) {
        self.row_seed += 1;
        let count = self.count();
        let start = scatter(self.row_seed, 0) % u64::from(count);
        let rows = (start as u32..count).chain(0..start as u32);
        let allowed = |p: &u32| {
            let row = self.row(*p);
            row.contains(&(giver as u16)) && !row.contains(&(taker as u16)) && {
                let (gives, takes) = (self.position_in(*p, giver as u16), self.position_in(*p, taker as u16));
                takes.cost - gives.cost == cost && gives.may_give_to(&takes)
            }
        };
        let Some(p) = rows.into_iter().find(allowed) else { return };
        self.count_row(p, -1);
        for at in &mut self.rows[p as usize * self.n..][..self.n] {
            if usize::from(*at) == giver {
                *at = taker as u16;
            }
        }
        self.count_row(p, 1);
        self.places[giver] -= 1;
        self.places[taker] += 1;
        self.moved += cost;
    }

    /// Returns the [`Position`] of `member` relative to row `p`. The member need not be in the row.
    fn position_in(&self, p: u32, member: u16) -> Position {
        let (row, spread) = (self.row(p), self.spread);
        let (zone, dc) = (spread.zone(member), spread.dc(member));
        let in_zone = row.iter().filter(|at| spread.zone(**at) == zone).count() as u32;
        let in_dc = row.iter().filter(|at| spread.dc(**at) == dc).count() as u32;
        let (zone_bounds, dc_bounds) = (spread.zone_bounds(member), spread.dc_bounds(member));
        Position {
            zone,
            dc,
            cost: i64::from(!self.previous_rows.row(p).contains(&member)),
            zone_spares: in_zone > zone_bounds.least,
            zone_has_room: in_zone < zone_bounds.most,
            dc_spares: in_dc > dc_bounds.least,
            dc_has_room: in_dc < dc_bounds.most,
        }
    }

    /// Adds `sign` (1 or -1) to the count in `possible` of each trade that row `p` allows.
    fn count_row(&mut self, p: u32, sign: i32) {
        let givers: Vec<(u16, Position)> =
            self.row(p).iter().map(|at| (*at, self.position_in(p, *at))).collect();
        for taker in 0..self.places.len() {
            if self.row(p).contains(&(taker as u16)) {
                continue;
            }
            let takes = self.position_in(p, taker as u16);
            for (giver, gives) in &givers {
                if gives.may_give_to(&takes) {
                    let index = self.index(usize::from(*giver), taker, takes.cost - gives.cost);
                    self.possible[index] = self.possible[index].wrapping_add_signed(sign);
                }
            }
        }
    }
}

/// A member's situation in one row: whether its zone and its data centre can give up a place there, or take
/// one more.
struct Position {
    zone: u16,
    dc: u16,
    /// 1 if the member was not in this row of the previous ring.
    cost: i64,
    zone_spares: bool,
    zone_has_room: bool,
    dc_spares: bool,
    dc_has_room: bool,
}

impl Position {
    /// Returns whether the row still satisfies the spread if this member gives its place to `taker`.
    fn may_give_to(&self, taker: &Position) -> bool {
        let between_dcs = self.dc == taker.dc || (self.dc_spares && taker.dc_has_room);
        self.zone == taker.zone || (self.zone_spares && taker.zone_has_room && between_dcs)
    }
}
