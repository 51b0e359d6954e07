//! [`Clocks`]: the two times of a node. Neither is simply its wall clock, which may be wrong and may jump.
//!
//! | time | decides | follows |
//! |---|---|---|
//! | [time of day](time_of_day) | when values expire | the clocks of the majority, forth and back |
//! | [time of writes](write_time) | counters, ballots, periods | the time of day, but never back |
//!
//! The two are equal until a counter comes from a clock that is ahead, or clocks are set back. From then on
//! the time of writes runs ahead, at the pace of real time. So later writes still win, and periods are still
//! settled. The members agree on that [`Lead`], and add it to expiry times before they remove a value.

mod note;
mod time_of_day;
mod write_time;

pub use time_of_day::TimeOfDay;

use crate::causality::{Lead, Periods};
use crate::cluster_view::ClusterView;
use crate::event::Moment;
use crate::id::NodeId;
use crate::membership::Gossip;
use note::ClockNote;
use std::time::Duration;
use time_of_day::WallClocks;
use write_time::WriteTime;

/// How long a lead must be wrong before the node proposes another. Each one costs a recount of the digests.
const PATIENCE: Duration = Duration::from_secs(10);

/// A lead is wrong if it is off by more than a period and this. Clocks that agree differ by less.
const MARGIN_MILLIS: u64 = 10_000;

/// What a node knows of time.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    pub(crate) walls: WallClocks,
    pub(crate) writes: WriteTime,
    /// The latest lead that this node has stored, heard or proposed.
    lead: Lead,
    /// Since when that lead is wrong.
    wrong_since: Option<Duration>,
}

impl Clocks {
    pub(crate) fn new(lead: Lead) -> Clocks {
        Clocks { lead, ..Clocks::default() }
    }

    /// The marks that tell other members of this node's clocks.
    pub(crate) fn marks(&self, now: Duration) -> [(NodeId, u64); 3] {
        ClockNote { lead: self.lead, floor_millis: self.writes.floor(now), jumps: self.walls.jumps() }
            .to_marks()
    }

    pub(crate) fn on_gossip(&mut self, gossip: &Gossip, now: Moment) {
        let (info, note) = (&gossip.from.info, ClockNote::among(&gossip.marks));
        let setting = note.map(|note| (info.generation, note.jumps));
        self.walls.hear(info.id, Moment { wall_millis: info.wall_ms, ..now }, setting);
        if let Some(note) = note {
            self.lead = self.lead.max(note.lead);
            self.writes.hear(note.floor_millis, now);
        }
    }

    /// Returns the lead that the store should have. Proposes a new one if the last has been wrong for a while.
    pub(crate) fn tick_lead(&mut self, periods: Periods, view: &ClusterView, now: Moment) -> Lead {
        self.writes.lead_millis = self.lead.millis(periods);
        let (write_millis, period_millis) = (self.writes.at(now), 1 << periods.log2_millis);
        let actual = write_millis - now.wall_millis;
        let is_wrong = actual.abs_diff(self.writes.lead_millis) > period_millis + MARGIN_MILLIS;
        // Members with different times of day would outbid each other for ever.
        let is_common =
            || self.walls.wrong().next().is_none() && view.others().all(|node| self.walls.knows_leads(node));
        if !is_wrong || !is_common() {
            self.wrong_since = None;
        } else if now.monotonic >= *self.wrong_since.get_or_insert(now.monotonic) + PATIENCE {
            let since = periods.at(write_millis).max(self.lead.since.next());
            self.lead = Lead { since, periods: periods.at(actual.next_multiple_of(period_millis)).0 };
            self.wrong_since = None;
        }
        self.lead
    }
}
