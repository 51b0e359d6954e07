//! What a [`Rebuild`] does about records that its sources cannot read.
//!
//! A read of a damaged record fails. A copy without that record would answer "not found" instead. So the
//! rebuild notes the leaves with damage, and reads them from their other replicas too. If the replicas that
//! have not sent a leaf whole are a quorum, an acknowledged write may be missing. The rebuild then waits for
//! an operator.

use super::{Obstacle, Rebuild, SourceProgress};
use crate::cluster_view::ClusterView;
use crate::id::NodeId;
use crate::request::majority;
use crate::ring::Token;
use crate::state::{ClusterState, Placement};
use crate::store::{KeyspaceId, KeyspaceLeaves, LEAVES, Page, leaf_of};
use crate::tree::CollectTree;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(super) struct Damage {
    /// The sources that could not read all of a leaf.
    by_leaf: BTreeMap<(KeyspaceId, u32), BTreeSet<NodeId>>,
    pub(super) obstacle: Option<Obstacle>,
    /// The members that have answered reads throughout the rebuild, with their generations. Any other may not
    /// have been asked. `None` before the first tick.
    witnesses: Option<BTreeSet<(NodeId, u64)>>,
}

impl Damage {
    /// Notes what `page` lacks. `source` is still at the beginning of the page.
    pub(super) fn note(&mut self, node: NodeId, source: &SourceProgress, keyspace: KeyspaceId, page: &Page) {
        let leaf = |storage_key: &[u8]| u32::from(leaf_of(storage_key));
        let named = page.unreadable.iter().map(|key| leaf(&Token::of_key(key).to_be_bytes()));
        // A gap may be anywhere in the page.
        let gap = page.gap.then(|| leaf(&source.from)..=page.next.as_deref().map_or(LEAVES - 1, leaf));
        let was_asked = |leaf: &u32| {
            let has = |gained: &KeyspaceLeaves| {
                gained.get(&keyspace).into_iter().flatten().any(|leaves| leaves.contains(leaf))
            };
            source.gained.as_ref().is_none_or(has)
        };
        for leaf in named.chain(gap.into_iter().flatten()).filter(was_asked) {
            self.by_leaf.entry((keyspace, leaf)).or_default().insert(node);
        }
    }

    pub(super) fn is_found(&self) -> bool {
        !self.by_leaf.is_empty()
    }

    pub(super) fn note_witnesses(&mut self, view: &ClusterView) {
        let steady = self.witnesses.get_or_insert_with(|| witnesses(view).collect_tree());
        steady.retain(|(node, _)| view.is_readable(*node));
    }

    /// Whether there is an obstacle, and a member that has returned or restarted may have the records.
    pub(super) fn is_outdated(&self, view: &ClusterView) -> bool {
        let is_new = |witness| self.witnesses.as_ref().is_some_and(|steady| !steady.contains(&witness));
        self.obstacle.is_some() && witnesses(view).any(is_new)
    }

    /// The damaged leaves of a partition, each with the sources that could not read it.
    fn of(&self, placed: &Placement, state: &ClusterState) -> impl Iterator<Item = (u32, &BTreeSet<NodeId>)> {
        let width = LEAVES / state.partitions;
        let first = placed.partition.0 * width;
        let leaves = self.by_leaf.range((placed.keyspace, first)..(placed.keyspace, first + width));
        leaves.map(|((_, leaf), nodes)| (*leaf, nodes))
    }

    /// The damaged leaves to ask of each of their other replicas.
    fn other_sources(&self, state: &ClusterState, view: &ClusterView) -> BTreeMap<NodeId, KeyspaceLeaves> {
        let mut sources: BTreeMap<NodeId, KeyspaceLeaves> = BTreeMap::new();
        for placed in state.placements() {
            for (leaf, damaged) in self.of(&placed, state) {
                let may_have = |node: &&NodeId| !damaged.contains(node) && view.is_readable(**node);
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

fn witnesses(view: &ClusterView) -> impl Iterator<Item = (NodeId, u64)> {
    view.readable().filter_map(|node| Some((node, view.generation(node)?)))
}

impl Rebuild {
    /// Returns whether a rebuild that is otherwise done may end, despite what its sources could not read. If
    /// not, it goes on with other sources, or notes the obstacle.
    pub(crate) fn check_damage(&mut self, state: &ClusterState, view: &ClusterView) -> bool {
        if self.damage.by_leaf.is_empty() || self.accepted {
            return true;
        }
        if self.damage.obstacle.is_some() {
            return false;
        }
        let has_read_one_copy =
            !self.reads_rest && self.sources.values().all(|source| source.gained.is_some());
        if has_read_one_copy {
            self.rest = self.damage.other_sources(state, view);
            self.senders = view.readable().collect_tree();
            if !self.rest.is_empty() {
                return false;
            }
        }
        self.damage.obstacle = self.decisive_damage(state, view, has_read_one_copy).map(Obstacle::Damage);
        self.damage.obstacle.is_none()
    }

    /// A source whose damage may hide an acknowledged write. Such a write had a quorum of the leaf's
    /// replicas, or of those in one data centre.
    fn decisive_damage(
        &self,
        state: &ClusterState,
        view: &ClusterView,
        has_read_one_copy: bool,
    ) -> Option<NodeId> {
        let is_wanted = |placed: &Placement| {
            view.joining == Some(view.me)
                || placed.previous.contains(&view.me)
                || placed.next.contains(&view.me)
        };
        let was_read = |node: &NodeId| {
            !has_read_one_copy
                && self.sources.get(node).is_some_and(|source| source.done && !source.was_rebuilding)
        };
        state.placements().filter(is_wanted).find_map(|placed| {
            self.damage.of(&placed, state).find_map(|(_, damaged)| {
                let lacks = |node: &&NodeId| damaged.contains(node) || !was_read(node);
                let lack_quorum =
                    |group: &[NodeId]| group.iter().filter(lacks).count() >= majority(group.len());
                let row = &placed.previous;
                row.iter().copied().filter(|node| damaged.contains(node)).find(|&node| {
                    let local = Vec::from_iter(
                        row.iter().copied().filter(|&other| view.dc_of(other) == view.dc_of(node)),
                    );
                    lack_quorum(row) || (local.len() > 1 && lack_quorum(&local))
                })
            })
        })
    }
}
