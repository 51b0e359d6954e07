//! [`Level`]: the consistency level of a request, and its [`Quota`] for a key.

use crate::id::NodeId;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// The consistency level of a request: which replicas must answer before the client is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Level {
    /// For a write: any one node, even a fallback. For a read: like `One`.
    Any,
    /// One replica. For a [sloppy](super::Request::sloppy) write, a fallback counts too.
    One,
    /// Two replicas.
    Two,
    /// Three replicas.
    Three,
    /// More than half of all replicas.
    Quorum,
    /// All replicas.
    All,
    /// One replica in the data centre of the coordinator.
    LocalOne,
    /// More than half of the replicas in the data centre of the coordinator.
    LocalQuorum,
    /// More than half of the replicas in each data centre.
    EachQuorum,
    /// This number of replicas: an explicit R or W.
    Count(u8),
}

const NAMES: [(&str, Level); 9] = [
    ("ANY", Level::Any),
    ("ONE", Level::One),
    ("TWO", Level::Two),
    ("THREE", Level::Three),
    ("QUORUM", Level::Quorum),
    ("ALL", Level::All),
    ("LOCAL_ONE", Level::LocalOne),
    ("LOCAL_QUORUM", Level::LocalQuorum),
    ("EACH_QUORUM", Level::EachQuorum),
];

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Level::Count(n) => write!(f, "{n}"),
            named => f.write_str(NAMES.iter().find(|(_, level)| level == named).map_or("", |(name, _)| name)),
        }
    }
}

impl FromStr for Level {
    type Err = String;

    fn from_str(text: &str) -> Result<Level, String> {
        if let Some((_, level)) = NAMES.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)) {
            return Ok(*level);
        }
        match text.parse() {
            Ok(n) if n > 0 => Ok(Level::Count(n)),
            _ => Err(format!(
                "`{text}` is no level: give ANY, ONE, TWO, THREE, QUORUM, ALL, LOCAL_ONE, LOCAL_QUORUM, EACH_QUORUM or a \
                 number of replicas"
            )),
        }
    }
}

/// The smallest number that is more than half.
pub fn majority(replicas: usize) -> usize {
    replicas / 2 + 1
}

/// A consistency level applied to one key: how many replicas must answer, and which replicas count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quota {
    /// The replicas of each data centre, and how many of them are needed. Empty if only the total matters.
    by_dc: Vec<(Vec<NodeId>, usize)>,
    /// The total number of replicas that are needed.
    total: usize,
    /// The replicas that count towards the total.
    counted: Vec<NodeId>,
    /// Another quota that must be met too.
    also: Option<Box<Quota>>,
}

/// The key has too few replicas for the level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Impossible {
    /// The number of replicas that the level needs.
    pub need: usize,
    /// The number of replicas that count.
    pub have: usize,
}

impl Quota {
    /// The quota of `level` for a key with these replicas, for a coordinator in `local_dc`.
    ///
    /// # Errors
    /// Fails if the key has too few replicas, or if the level is `Count(0)`.
    pub fn new(level: Level, replicas: &[(NodeId, &str)], local_dc: &str) -> Result<Quota, Impossible> {
        let is_local = |dc: &str| match level {
            Level::LocalOne | Level::LocalQuorum => dc == local_dc,
            _ => true,
        };
        let counted: Vec<NodeId> =
            replicas.iter().filter(|(_, dc)| is_local(dc)).map(|(node, _)| *node).collect();
        let mut by_dc = Vec::new();
        let total = match level {
            Level::Any | Level::One | Level::LocalOne => 1,
            Level::Two => 2,
            Level::Three => 3,
            Level::Count(n) => usize::from(n),
            Level::Quorum | Level::LocalQuorum => majority(counted.len()),
            Level::All => counted.len().max(1),
            Level::EachQuorum => {
                let mut members: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
                for (node, dc) in replicas {
                    members.entry(dc).or_default().push(*node);
                }
                by_dc.extend(members.into_values().map(|nodes| {
                    let need = majority(nodes.len());
                    (nodes, need)
                }));
                by_dc.iter().map(|(_, need)| need).sum()
            }
        };
        if total > counted.len() || total == 0 {
            return Err(Impossible { need: total.max(1), have: counted.len() });
        }
        Ok(Quota { by_dc, total, counted, also: None })
    }

    /// Returns a quota that requires both `self` and `other`.
    pub(crate) fn and(self, other: Quota) -> Quota {
        Quota { also: Some(Box::new(other)), ..self }
    }

    /// The number of replicas that are needed. If [two quotas](Quota::and) must be met, the higher number is
    /// returned.
    pub(crate) fn need(&self) -> usize {
        self.also.as_ref().map_or(self.total, |also| self.total.max(also.need()))
    }

    /// Whether this replica counts.
    pub(crate) fn counts(&self, node: NodeId) -> bool {
        self.counted.contains(&node) || self.also.as_ref().is_some_and(|also| also.counts(node))
    }

    /// How many of these nodes count. If [two quotas](Quota::and) must be met, they may count different
    /// nodes. The lower number is returned.
    pub(crate) fn have(&self, nodes: &[NodeId]) -> usize {
        let have = nodes.iter().filter(|node| self.counted.contains(node)).count();
        self.also.as_ref().map_or(have, |also| have.min(also.have(nodes)))
    }

    /// Whether these nodes suffice.
    pub(crate) fn is_met(&self, nodes: &[NodeId]) -> bool {
        let have = |members: &[NodeId]| members.iter().filter(|node| nodes.contains(node)).count();
        have(&self.counted) >= self.total
            && self.by_dc.iter().all(|(members, need)| have(members) >= *need)
            && self.also.as_ref().is_none_or(|also| also.is_met(nodes))
    }

    /// Whether the quota needs more than half of the replicas that count.
    pub(crate) fn is_majority(&self) -> bool {
        self.total >= majority(self.counted.len()) && self.also.as_ref().is_none_or(|also| also.is_majority())
    }

    /// Whether each majority of the replicas that count has one of these nodes.
    pub(crate) fn meets_each_majority(&self, nodes: &[NodeId]) -> bool {
        let others = self.counted.iter().filter(|node| !nodes.contains(node)).count();
        others < majority(self.counted.len())
            && self.also.as_ref().is_none_or(|also| also.meets_each_majority(nodes))
    }

    /// Whether all replicas that count are among these nodes.
    pub(crate) fn has_all(&self, nodes: &[NodeId]) -> bool {
        self.counted.iter().all(|node| nodes.contains(node))
            && self.also.as_ref().is_none_or(|also| also.has_all(nodes))
    }

    /// Chooses the fewest replicas that meet the quota. `preferred` lists the candidates, best first. With
    /// [two quotas](Quota::and), the result may have a few more replicas than necessary.
    pub(crate) fn choose(&self, preferred: &[NodeId]) -> Vec<NodeId> {
        if let Some(also) = &self.also {
            // The two quotas differ in few replicas. So taking replicas in order until both are met is nearly
            // the best choice.
            let counts = |node: &&NodeId| self.counts(**node);
            let counted: Vec<NodeId> = preferred.iter().filter(counts).copied().collect();
            let enough = (also.total..counted.len()).find(|count| self.is_met(&counted[..*count]));
            return counted[..enough.unwrap_or(counted.len())].to_vec();
        }
        let mut chosen: Vec<NodeId> = Vec::with_capacity(self.total);
        if self.by_dc.is_empty() {
            chosen.extend(preferred.iter().filter(|node| self.counts(**node)).take(self.total));
            return chosen;
        }
        let mut left: Vec<usize> = self.by_dc.iter().map(|(_, need)| *need).collect();
        for node in preferred {
            let Some(dc) = self.by_dc.iter().position(|(members, _)| members.contains(node)) else {
                continue;
            };
            if left[dc] > 0 {
                left[dc] -= 1;
                chosen.push(*node);
            }
        }
        chosen
    }
}
