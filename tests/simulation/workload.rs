//! [`Clients`]: the clients of the cluster. Each has at most one operation in progress.
//!
//! Values are identified by their bytes. Each contains the number of its write, so no two are equal. Only the
//! first operations can write values of one byte.

use crate::history::{KeyIndex, OpId};
use crate::plan::Plan;
use crate::random::Random;
use esker::{Durability, Slice};
use esker_cluster::causality::Context;
use esker_cluster::formation::DEFAULT_KEYSPACE;
use esker_cluster::request::{Level, Operation, Request};
use esker_cluster::store::{Change, KeyspaceId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The keyspace of the workload, which every cluster has.
pub(crate) const KEYSPACE: KeyspaceId = DEFAULT_KEYSPACE;

/// What a client remembers.
struct Client {
    random: Random,
    /// For each key its last context, and an older one.
    contexts: BTreeMap<KeyIndex, (Context, Context)>,
}

/// The clients.
pub(crate) struct Clients {
    plan: Plan,
    clients: Vec<Client>,
    keys: Vec<Slice>,
    last_op: OpId,
}

/// The next operation of a client.
pub(crate) struct NextOperation {
    pub(crate) op: OpId,
    pub(crate) key: KeyIndex,
    pub(crate) request: Request,
}

impl Clients {
    pub(crate) fn new(plan: &Plan, random: &mut Random) -> Clients {
        let clients =
            (0..plan.clients).map(|_| Client { random: random.fork(), contexts: BTreeMap::new() }).collect();
        let name =
            |key| if plan.is_linearizable() { crate::atomic::key_name(key) } else { format!("key/{key}") };
        let keys = (0..plan.hot_keys + plan.cold_keys).map(|key| Slice::from(name(key).into_bytes()));
        Clients { plan: plan.clone(), clients, keys: keys.collect(), last_op: 0 }
    }

    /// The number of clients.
    pub(crate) fn len(&self) -> usize {
        self.clients.len()
    }

    /// The user keys.
    pub(crate) fn keys(&self) -> &[Slice] {
        &self.keys
    }

    /// The pause of a client before its next operation.
    pub(crate) fn thinks(&mut self, client: usize) -> Duration {
        let longest = self.plan.thinking;
        self.clients[client].random.time(Duration::from_micros(100), longest)
    }

    /// The machine that a client contacts.
    pub(crate) fn prefers(&mut self, client: usize, machines: usize) -> usize {
        self.clients[client].random.index(machines)
    }

    /// Records the context of a key that a client received.
    pub(crate) fn was_told(&mut self, client: usize, key: KeyIndex, context: &Context) {
        // Clients store contexts as bytes.
        let bound_to = KEYSPACE.context_key(&self.keys[key]);
        let context = Context::from_bytes(&context.to_bytes(bound_to), bound_to).unwrap();
        let client = &mut self.clients[client];
        let stale = client.random.chance(500);
        let entry = client.contexts.entry(key).or_default();
        if stale {
            entry.1 = entry.0.clone();
        }
        entry.0 = context;
    }

    /// The next operation of a client. `wall_millis` is the approximate time.
    pub(crate) fn next(&mut self, client: usize, wall_millis: u64) -> NextOperation {
        self.last_op += 1;
        let op = self.last_op;
        let plan = &self.plan;
        let Client { random, contexts } = &mut self.clients[client];
        let hot = plan.cold_keys == 0 || random.chance(700);
        let key =
            if hot { random.index(plan.hot_keys) } else { plan.hot_keys + random.index(plan.cold_keys) };
        let chains = client < plan.chainers;
        let reads = random.chance(plan.reads) && !chains;
        let known = contexts
            .get(&key)
            .map(|(fresh, stale)| if chains || random.chance(800) { fresh } else { stale }.clone());
        let operation = if reads {
            // A client that wants to read its own writes passes the context.
            let context = known.filter(|_| random.chance(100));
            Operation::Get { key: self.keys[key].clone(), context }
        } else {
            let context =
                if random.chance(plan.blind) && !chains { None } else { Some(known.unwrap_or_default()) };
            let change = if random.chance(plan.deletes) {
                Change::Delete
            } else {
                // Half of the values that expire outlive the schedule.
                let shortest = if op.is_multiple_of(2) { 200 } else { 2 * 3_600_000 };
                let expires_at = random.chance(100).then(|| wall_millis + shortest + random.below(8_000));
                Change::Put { value: value(op, random), expires_at }
            };
            Operation::Write { key: self.keys[key].clone(), change, context }
        };
        let level = if random.chance(plan.quorum) { Level::Quorum } else { other_level(random) };
        let synced = reads || random.chance(850);
        let request = Request {
            keyspace: KEYSPACE,
            operation,
            level,
            sloppy: random.chance(100),
            durability: if synced { Durability::Synced } else { Durability::Buffered },
            timeout: Duration::from_millis(200 + random.below(1800)),
        };
        NextOperation { op, key, request }
    }

    /// A number for an operation without a client.
    pub(crate) fn extra_op(&mut self) -> OpId {
        self.last_op += 1;
        self.last_op
    }
}

fn other_level(random: &mut Random) -> Level {
    const OTHERS: &[Level] = &[
        Level::One,
        Level::Any,
        Level::Two,
        Level::Three,
        Level::All,
        Level::LocalOne,
        Level::LocalQuorum,
        Level::EachQuorum,
        Level::Count(1),
        Level::Count(2),
    ];
    OTHERS[random.index(OTHERS.len())]
}

/// A value that no other operation writes.
fn value(op: OpId, random: &mut Random) -> Slice {
    let longest = [1, 8, 100, 600, 4_000, 10_000][random.weighted(&[5, 25, 40, 10, 10, 10])];
    let number = op.to_le_bytes();
    let least = number.iter().rposition(|byte| *byte != 0).map_or(1, |place| place + 1);
    let len = least + random.below(longest) as usize;
    let mut bytes = number[..least].to_vec();
    // A padded value begins with the length of its number. Otherwise the padding could make it equal to
    // another number.
    if len > least {
        bytes.insert(0, least as u8);
        bytes.insert(0, 0);
    }
    bytes.resize(len.max(bytes.len()).min(10_000), 0xa5);
    Slice::from(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn no_two_operations_write_the_same_value() {
        let mut random = Random::new(3);
        let mut seen = BTreeSet::new();
        let mut shortest = usize::MAX;
        for op in 1..3_000 {
            let value = value(op, &mut random);
            shortest = shortest.min(value.len());
            assert!(value.len() <= 10_000);
            assert!(seen.insert(value.to_vec()), "operation {op}");
        }
        assert_eq!(shortest, 1);
    }
}
