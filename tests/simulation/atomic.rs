//! [`AtomicClients`]: the requests of clients in a linearizable keyspace, and their history.
//!
//! Clients read, write, and compare and set: one key, or several of one hash tag. Each value begins with a
//! number of its own.
//!
//! If the keyspace has another mode at first, clients get and put single keys in it. Until the first atomic
//! request has succeeded, their answers promise nothing: reads are left out, and writes count as unknown.
//! Every later answer must be linearizable.

use crate::history::{KeyIndex, OpId};
use crate::random::Random;
use esker::Slice;
use esker_cluster::causality::Dot;
use esker_cluster::consensus::Group;
use esker_cluster::request::{AtomicKey, Condition, Operation, Request, Response, Version};
use esker_cluster::store::Change;
use esker_linearizability::Call;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(crate) const LINEARIZABLE: &str = "histories are linearizable";

/// The name of a key. Three of four keys share a hash tag with two others.
pub(crate) fn key_name(key: KeyIndex) -> String {
    if key % 4 == 1 { format!("key/{key}") } else { format!("{{{}}}key/{key}", key / 4) }
}

/// What the clients know, and what they were told.
#[derive(Clone, Debug, Default)]
pub(crate) struct AtomicClients {
    keys: Vec<Slice>,
    /// The last write of each key that any client has heard of.
    latest: BTreeMap<KeyIndex, Option<Dot>>,
    numbers: BTreeMap<(KeyIndex, Dot), u64>,
    calls: BTreeMap<OpId, (Vec<KeyIndex>, Call)>,
    /// A value with a time to live may disappear at any time, but must not return.
    expiries: Vec<(Vec<KeyIndex>, Call)>,
    /// The gets and puts among the calls.
    plain: BTreeSet<OpId>,
    /// Whether an atomic request has succeeded.
    has_begun: bool,
    pub(crate) rejected: u64,
}

fn number_of(value: &[u8]) -> u64 {
    u64::from_le_bytes(value[..8].try_into().unwrap())
}

impl AtomicClients {
    pub(crate) fn new(keys: &[Slice]) -> AtomicClients {
        AtomicClients { keys: keys.to_vec(), ..AtomicClients::default() }
    }

    /// An operation on this key, and perhaps on others of its group.
    pub(crate) fn operation(
        &self,
        op: OpId,
        first: KeyIndex,
        writes: bool,
        wall_millis: u64,
        random: &mut Random,
    ) -> Operation {
        let (several, compares) = (random.chance(400), random.chance(600));
        let is_near = |key: &KeyIndex| {
            *key != first && several && Group::of(&self.keys[*key]) == Group::of(&self.keys[first])
        };
        let others: Vec<KeyIndex> =
            (0..self.keys.len()).filter(is_near).filter(|_| random.chance(700)).collect();
        let mut keys = Vec::new();
        for key in [first].into_iter().chain(others) {
            let mut value = (op * 100 + key as u64).to_le_bytes().to_vec();
            value.resize(if random.chance(200) { 600 } else { 8 }, 0xa5);
            let change = if random.chance(120) {
                Change::Delete
            } else {
                Change::Put {
                    value: Slice::from(value),
                    expires_at: random.chance(100).then(|| wall_millis + random.below(300)),
                }
            };
            let holds = Condition::Holds(self.latest.get(&key).copied().flatten());
            keys.push(AtomicKey {
                key: self.keys[key].clone(),
                condition: if writes && compares { holds } else { Condition::Any },
                change: (writes && (key == first || random.chance(700))).then_some(change),
            });
        }
        Operation::Atomic { keys, losses: random.below(3) as u8 }
    }

    /// A get or a put, which every mode takes.
    pub(crate) fn plain_operation(&self, op: OpId, key: KeyIndex, writes: bool) -> Operation {
        let (value, key) =
            (Slice::from((op * 100 + key as u64).to_le_bytes().to_vec()), self.keys[key].clone());
        if writes {
            Operation::Write { key, change: Change::Put { value, expires_at: None }, context: None }
        } else {
            Operation::Get { key, context: None }
        }
    }

    /// Records a request, with an unknown outcome for now.
    pub(crate) fn on_request(&mut self, op: OpId, request: &Request, now: Duration) {
        let named = match &request.operation {
            Operation::Atomic { keys, .. } => keys.clone(),
            Operation::Get { key, .. } => vec![AtomicKey::read(key.clone())],
            Operation::Write { key, change, context: None } => {
                vec![AtomicKey { key: key.clone(), condition: Condition::Any, change: Some(change.clone()) }]
            }
            other => panic!("{other:?} is not recorded"),
        };
        if !matches!(request.operation, Operation::Atomic { .. }) {
            self.plain.insert(op);
        }
        let (mut keys, mut call) =
            (Vec::new(), Call { began: now, ended: None, found: Vec::new(), wrote: Vec::new() });
        for AtomicKey { key, condition, change } in named {
            let key = self.keys.iter().position(|other| *other == key).unwrap();
            keys.push(key);
            if let Condition::Holds(dot) = condition {
                call.found.push((key, dot.map(|dot| self.numbers[&(key, dot)])));
            }
            if let Some(Change::Put { value, expires_at: Some(_) }) = &change {
                let (found, wrote) = (vec![(key, Some(number_of(value)))], vec![(key, None)]);
                self.expiries.push((vec![key], Call { began: now, ended: None, found, wrote }));
            }
            call.wrote.extend(change.map(|change| match change {
                Change::Put { value, .. } => (key, Some(number_of(&value))),
                Change::Delete => (key, None),
            }));
        }
        self.calls.insert(op, (keys, call));
    }

    pub(crate) fn on_response(&mut self, op: OpId, response: &Response, now: Duration) {
        let is_answer = !matches!(response, Response::Rejected(_) | Response::Unknown { .. });
        self.has_begun |= is_answer && !self.plain.contains(&op);
        if is_answer && !self.has_begun {
            return;
        }
        let (keys, mut call) = self.calls.remove(&op).unwrap();
        let is_plain = self.plain.contains(&op);
        let mut found = |key: KeyIndex, versions: &[Version]| {
            let held = versions.first().map(|version| (version.dot, number_of(&version.value)));
            self.hear(key, held);
            (key, held.map(|(_, number)| number))
        };
        match response {
            Response::Found { versions, .. } => call.found = vec![found(keys[0], versions)],
            Response::Scanned { pairs, .. } => {
                call.found =
                    keys.iter().zip(pairs).map(|(key, (_, versions))| found(*key, versions)).collect();
                call.wrote.clear();
            }
            Response::Written { context, .. } if keys.len() == 1 && !is_plain => {
                self.hear(keys[0], context.clock().entries().first().copied().zip(call.wrote[0].1));
            }
            Response::Written { .. } | Response::Unknown { .. } => {}
            Response::Rejected(_) => {
                self.rejected += 1;
                return;
            }
        }
        call.ended = (!matches!(response, Response::Unknown { .. })).then_some(now);
        self.calls.insert(op, (keys, call));
    }

    fn hear(&mut self, key: KeyIndex, held: Option<(Dot, u64)>) {
        self.latest.insert(key, held.map(|(dot, _)| dot));
        self.numbers.extend(held.map(|(dot, number)| ((key, dot), number)));
    }

    /// Checks that no value was shown under two dots. A compare-and-set with the first would fail, although
    /// nobody has written.
    pub(crate) fn check_contexts(&self) -> Vec<String> {
        let mut dots = BTreeMap::new();
        let changed = self.numbers.iter().filter_map(|(&(key, dot), number)| {
            let earlier = dots.insert(number, dot)?;
            Some(format!("the value {number} of key {key} was shown as {earlier:?} and as {dot:?}"))
        });
        changed.collect()
    }

    pub(crate) fn count(&self, is_it: impl Fn(&Call) -> bool) -> u64 {
        self.calls.values().filter(|(_, call)| is_it(call)).count() as u64
    }

    /// Checks the history of each group.
    pub(crate) fn check(&self) -> Vec<String> {
        let mut groups: BTreeMap<Group, Vec<Call>> = BTreeMap::new();
        for (keys, call) in self.calls.values().chain(&self.expiries) {
            groups.entry(Group::of(&self.keys[keys[0]])).or_default().push(call.clone());
        }
        groups.into_values().filter_map(|calls| esker_linearizability::check(calls).err()).collect()
    }
}
