//! What a [`Rebuild`] does about records that its sources cannot read.
//!
//! A read of a damaged record fails. A copy without that record would answer "not found" instead. So the
//! rebuild notes the leaves of each page that lacks something, and at its end *rereads* them from all their
//! replicas. Each says exactly which of the leaves it cannot read. If the replicas that have not sent a leaf
//! whole are a quorum, an acknowledged write may be missing. The rebuild then reports that, and rereads the
//! leaf from time to time, until a replica has returned or healed, or an operator accepts the loss.

use super::{Obstacle, Rebuild, SourceProgress, sources_of};
use crate::cluster_view::ClusterView;
use crate::id::NodeId;
use crate::request::majority;
use crate::ring::Token;
use crate::state::{ClusterState, Placement};
use crate::store::{KeyspaceId, KeyspaceLeaves, LEAVES, Page, leaf_of};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The pause between two rereadings.
const PAUSE: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Damage {
    doubts: BTreeMap<(KeyspaceId, u32), Doubt>,
    pub(super) obstacle: Option<Obstacle>,
    stage: Stage,
    /// The epoch in which the first rereading began.
    epoch: Option<u64>,
    /// The time of the last tick.
    now: Duration,
}

/// A leaf that may lack records.
#[derive(Debug, Default)]
struct Doubt {
    /// The sources that could not read all of it when they were last asked.
    damaged: BTreeSet<NodeId>,
    /// Those of them that have failed since the current rereading began.
    failed: BTreeSet<NodeId>,
    /// The replicas that have sent all of it in a rereading.
    whole: BTreeSet<NodeId>,
}

#[derive(Clone, Copy, Debug, Default)]
enum Stage {
    #[default]
    Copying,
    Rereading {
        /// Whether an operator had accepted the loss when it began.
        is_last: bool,
    },
    Waiting {
        until: Duration,
    },
    Over,
}

impl Damage {
    /// Notes what `page` lacks. `source` is still at the beginning of the page.
    pub(super) fn note(&mut self, node: NodeId, source: &SourceProgress, keyspace: KeyspaceId, page: &Page) {
        let leaf = |storage_key: &[u8]| u32::from(leaf_of(storage_key));
        let mut leaves =
            Vec::from_iter(page.unreadable.iter().map(|key| leaf(&Token::of_key(key).to_be_bytes())));
        if self.has_reread() {
            leaves.extend(page.gap_leaves.iter().copied().map(u32::from));
        } else if page.gap {
            // The damage of one table can hide that of another. So all of the page is reread.
            leaves.extend(leaf(&source.from)..=page.next.as_deref().map_or(LEAVES - 1, leaf));
        }
        for leaf in leaves.into_iter().filter(|leaf| was_asked(source, keyspace, *leaf)) {
            let doubt = self.doubts.entry((keyspace, leaf)).or_default();
            doubt.damaged.insert(node);
            doubt.failed.insert(node);
        }
    }

    /// Whether the sources are those of a rereading.
    pub(super) fn has_reread(&self) -> bool {
        self.epoch.is_some()
    }

    /// Whether the members or the keyspaces have changed since all data was copied.
    pub(super) fn is_outdated(&self, view: &ClusterView) -> bool {
        self.epoch.is_some_and(|epoch| epoch != view.epoch)
    }

    /// Notes who has sent which leaves whole in the rereading that has just ended.
    fn note_whole(&mut self, sources: &BTreeMap<NodeId, SourceProgress>) {
        for (&(keyspace, leaf), doubt) in &mut self.doubts {
            for (node, source) in sources {
                if was_asked(source, keyspace, leaf) && !doubt.failed.contains(node) {
                    doubt.damaged.remove(node);
                    doubt.whole.insert(*node);
                }
            }
        }
    }

    /// The doubts in a partition.
    fn of(&self, placed: &Placement, state: &ClusterState) -> impl Iterator<Item = (u32, &Doubt)> {
        let width = LEAVES / state.partitions;
        let first = placed.partition.0 * width;
        let doubts = self.doubts.range((placed.keyspace, first)..(placed.keyspace, first + width));
        doubts.map(|((_, leaf), doubt)| (*leaf, doubt))
    }

    /// Forgets the leaves that can lack no acknowledged write. Returns a source that is damaged in another.
    fn keep_decisive(&mut self, state: &ClusterState, view: &ClusterView) -> Option<NodeId> {
        let is_wanted = |placed: &Placement| {
            view.joining == Some(view.me)
                || placed.previous.contains(&view.me)
                || placed.next.contains(&view.me)
        };
        let mut decisive = BTreeMap::new();
        for placed in state.placements().filter(is_wanted) {
            for (leaf, doubt) in self.of(&placed, state) {
                if let Some(source) = doubt.decisive_source(&placed.previous, view) {
                    decisive.insert((placed.keyspace, leaf), source);
                }
            }
        }
        self.doubts.retain(|leaf, _| decisive.contains_key(leaf));
        decisive.into_values().next()
    }

    /// The leaves to ask of each replica that answers reads, and has not sent them whole.
    fn leaves_to_reread(&self, state: &ClusterState, view: &ClusterView) -> BTreeMap<NodeId, KeyspaceLeaves> {
        let mut sources: BTreeMap<NodeId, KeyspaceLeaves> = BTreeMap::new();
        for placed in state.placements() {
            for (leaf, doubt) in self.of(&placed, state) {
                let may_have = |node: &&NodeId| {
                    **node != view.me && view.is_readable(**node) && !doubt.whole.contains(node)
                };
                for node in placed.previous.iter().filter(may_have) {
                    let leaves = sources.entry(*node).or_default().entry(placed.keyspace).or_default();
                    match leaves.last_mut().filter(|last| last.end == leaf) {
                        Some(last) => last.end += 1,
                        None => leaves.push(leaf..leaf + 1),
                    }
                }
            }
        }
        sources
    }
}

impl Doubt {
    /// A source whose damage may hide an acknowledged write. Such a write had a quorum of the replicas in
    /// `row`, or of those in one data centre.
    fn decisive_source(&self, row: &[NodeId], view: &ClusterView) -> Option<NodeId> {
        let lack_quorum = |group: &[NodeId]| {
            group.iter().filter(|node| !self.whole.contains(node)).count() >= majority(group.len())
        };
        row.iter().copied().filter(|node| self.damaged.contains(node)).find(|&node| {
            let local =
                Vec::from_iter(row.iter().copied().filter(|&other| view.dc_of(other) == view.dc_of(node)));
            lack_quorum(row) || (local.len() > 1 && lack_quorum(&local))
        })
    }
}

fn was_asked(source: &SourceProgress, keyspace: KeyspaceId, leaf: u32) -> bool {
    let Some(gained) = &source.gained else { return true };
    let ranges = gained.get(&keyspace).map_or(&[][..], Vec::as_slice);
    let next = ranges.partition_point(|leaves| leaves.end <= leaf);
    ranges.get(next).is_some_and(|leaves| leaves.contains(&leaf))
}

impl Rebuild {
    /// Ends a rereading without the sources that no longer answer reads. The next one asks them again.
    pub(super) fn tick_rereading(&mut self, view: &ClusterView, now: Duration) {
        self.damage.now = now;
        if self.damage.has_reread() {
            let is_busy = |source: &SourceProgress| source.gathered.storing.is_some();
            self.sources.retain(|node, source| source.done || is_busy(source) || view.is_readable(*node));
        }
    }

    /// Returns whether a rebuild that is otherwise done may end, despite what its sources could not read. If
    /// not, it rereads those leaves, or notes the obstacle.
    pub(crate) fn check_damage(&mut self, state: &ClusterState, view: &ClusterView) -> bool {
        match self.damage.stage {
            Stage::Copying => {
                if self.damage.keep_decisive(state, view).is_none() {
                    return true;
                }
                self.reread(state, view);
            }
            Stage::Rereading { is_last } => {
                self.damage.note_whole(&self.sources);
                let source = self.damage.keep_decisive(state, view).filter(|_| !is_last);
                self.damage.obstacle = source.map(Obstacle::Damage);
                self.damage.stage = match source {
                    Some(_) => Stage::Waiting { until: self.damage.now + PAUSE },
                    None => Stage::Over,
                };
            }
            Stage::Waiting { until } if self.accepted || self.damage.now >= until => self.reread(state, view),
            Stage::Waiting { .. } | Stage::Over => {}
        }
        matches!(self.damage.stage, Stage::Over)
    }

    fn reread(&mut self, state: &ClusterState, view: &ClusterView) {
        self.sources = sources_of(self.damage.leaves_to_reread(state, view));
        self.reads_rest = true;
        self.damage.doubts.values_mut().for_each(|doubt| doubt.failed.clear());
        self.damage.epoch = Some(view.epoch);
        self.damage.stage = Stage::Rereading { is_last: self.accepted };
    }
}
