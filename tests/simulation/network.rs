//! [`Network`]: decides what happens to each message between two machines.
//!
//! Messages of a connection arrive in order, except late and duplicated ones. A random number decides for
//! each message whether it is lost, late, duplicated or damaged. Each direction of a connection can be
//! blocked or throttled separately.

use crate::history::MachineId;
use crate::plan::NetworkPlan;
use crate::random::Random;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A throttled connection drops a message that would wait longer than this, as a full queue does.
const LONGEST_BACKLOG: Duration = Duration::from_secs(5);

/// The bytes that a server queues for one connection.
const QUEUE_BYTES: u64 = 64 << 20;

/// One delivery of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Arrival {
    pub(crate) at: Duration,
    pub(crate) bytes: Vec<u8>,
    /// Whether the bytes were damaged.
    pub(crate) damaged: bool,
}

/// Decides what happens to each message.
pub(crate) struct Network {
    plan: NetworkPlan,
    random: Random,
    cut: BTreeSet<(MachineId, MachineId)>,
    /// The bytes a second of each throttled connection, and when it will have sent what it has taken.
    throttled: BTreeMap<(MachineId, MachineId), (u32, Duration)>,
    /// How long a message may wait for a throttled connection.
    longest_backlog: Duration,
    /// The latest arrival on each connection.
    latest: BTreeMap<(MachineId, MachineId), Duration>,
    /// How many of 1000 messages are lost in addition to those of the plan.
    pub(crate) lossy: u32,
    calm: bool,
}

impl Network {
    pub(crate) fn new(plan: NetworkPlan, random: Random) -> Network {
        let (cut, throttled, latest) = Default::default();
        Network {
            plan,
            random,
            cut,
            throttled,
            longest_backlog: LONGEST_BACKLOG,
            latest,
            lossy: 0,
            calm: false,
        }
    }

    /// Ends all faults of the network.
    pub(crate) fn heal(&mut self) {
        self.cut.clear();
        // What has queued up arrives at its old time, but holds up nothing any more.
        for way in std::mem::take(&mut self.throttled).keys().filter(|_| self.calm) {
            self.latest.remove(way);
        }
        self.lossy = 0;
        self.calm = true;
    }

    /// Blocks the connection from one machine to another.
    pub(crate) fn cut(&mut self, from: MachineId, to: MachineId) {
        self.cut.insert((from, to));
    }

    /// Limits the bytes that this connection carries in a second.
    pub(crate) fn throttle(&mut self, from: MachineId, to: MachineId, rate: u32) {
        self.throttled.entry((from, to)).or_default().0 = rate;
    }

    /// Throttles all connections of one of so many `machines`. Their queues are as long as a server's, so a
    /// message that is sent again takes its time again.
    pub(crate) fn slow_down(&mut self, machine: MachineId, machines: usize, rate: u32) {
        self.longest_backlog = Duration::from_secs(QUEUE_BYTES) / rate;
        for other in (0..machines).filter(|other| *other != machine) {
            self.throttle(machine, other, rate);
            self.throttle(other, machine, rate);
        }
    }

    /// Unblocks that connection, and lifts its limit.
    pub(crate) fn mend(&mut self, from: MachineId, to: MachineId) {
        self.cut.remove(&(from, to));
        self.throttled.remove(&(from, to));
    }

    /// Whether that connection is blocked.
    pub(crate) fn is_cut(&self, from: MachineId, to: MachineId) -> bool {
        self.cut.contains(&(from, to))
    }

    /// The deliveries of a message that is sent now.
    pub(crate) fn send(
        &mut self,
        now: Duration,
        from: MachineId,
        to: MachineId,
        bytes: Vec<u8>,
    ) -> Vec<Arrival> {
        if self.is_cut(from, to) {
            return Vec::new();
        }
        let sent_at = match self.throttled.get_mut(&(from, to)) {
            Some((_, free_at)) if *free_at > now + self.longest_backlog => return Vec::new(),
            Some((rate, free_at)) => {
                *free_at = now.max(*free_at) + Duration::from_secs(bytes.len() as u64) / *rate;
                *free_at
            }
            None => now,
        };
        let (fastest, slowest) = (self.plan.fastest, self.plan.slowest);
        let at = sent_at + self.random.time(fastest, slowest.max(fastest));
        if self.calm {
            return vec![Arrival { at: self.in_order(from, to, at), bytes, damaged: false }];
        }
        if self.random.chance(self.plan.lost + self.lossy) {
            return Vec::new();
        }
        let mut arrivals = Vec::new();
        if self.random.chance(self.plan.twice) {
            let again = at + self.random.time(Duration::ZERO, Duration::from_millis(800));
            arrivals.push(Arrival { at: again, bytes: bytes.clone(), damaged: false });
        }
        let late = self.random.chance(self.plan.late);
        let at = if late {
            at + self.random.time(Duration::from_millis(5), Duration::from_millis(1500))
        } else {
            self.in_order(from, to, at)
        };
        let mut bytes = bytes;
        let damaged = self.random.chance(self.plan.damaged) && !bytes.is_empty();
        if damaged {
            let place = self.random.index(bytes.len());
            bytes[place] ^= 1 << self.random.below(8);
        }
        arrivals.push(Arrival { at, bytes, damaged });
        arrivals
    }

    fn in_order(&mut self, from: MachineId, to: MachineId, at: Duration) -> Duration {
        let latest = self.latest.entry((from, to)).or_default();
        *latest = at.max(*latest + Duration::from_nanos(1));
        *latest
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Plan;

    #[test]
    fn a_blocked_direction_does_not_block_the_other() {
        let mut network = Network::new(Plan::of(1).network, Random::new(1));
        network.cut(0, 1);
        let arrived = |network: &mut Network, from, to| {
            (0..100).map(|_| network.send(Duration::ZERO, from, to, vec![1]).len()).sum::<usize>()
        };
        assert_eq!(arrived(&mut network, 0, 1), 0);
        assert!(arrived(&mut network, 1, 0) > 50);
        network.mend(0, 1);
        assert!(arrived(&mut network, 0, 1) > 50);
    }

    #[test]
    fn a_healed_network_delivers_everything_once_and_in_order() {
        let mut network = Network::new(Plan::of(2).network, Random::new(2));
        network.lossy = 900;
        network.cut(0, 1);
        network.heal();
        let mut last = Duration::ZERO;
        for i in 0..200 {
            let arrivals = network.send(Duration::from_micros(i), 0, 1, vec![7]);
            assert_eq!(arrivals.len(), 1);
            assert!(arrivals[0].at > last && !arrivals[0].damaged);
            last = arrivals[0].at;
        }
    }
}
