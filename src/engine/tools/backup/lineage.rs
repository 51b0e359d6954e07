//! [`Lineage`]: the [timelines](Timeline) of all stores in a place, and which descends from which.
//!
//! A child *replaces* its parent if the backups have got nothing from the parent since the child was
//! restored. Timelines that none replaces are *tips*. Several tips are rivals, and only the user can choose
//! among them.

use super::archive::{self, Chunk, Chunks};
use super::catalog::{Catalog, GENERATIONS, Generation};
use super::generations::Backups;
use super::reach::Reach;
use super::timeline::{Entry, Point, Timeline};
use super::warning::RestoreWarning;
use crate::error::{Error, Result};
use crate::sorted::{FlatMap, sort_by, sort_by_key};
use crate::store::descent::Parent;
use std::collections::BTreeSet;
use std::io;

/// How often a place is read while removals change it.
const MAX_READINGS: usize = 10;

/// How a timeline follows another.
#[derive(Clone, Copy, Debug)]
pub(super) struct Link {
    /// The index of the parent's timeline, which is lower than the child's.
    pub(super) index: usize,
    pub(super) parent: Parent,
    /// Whether only their paths say that they belong together.
    pub(super) is_guessed: bool,
}

/// See the head of this file.
#[derive(Debug, Default)]
pub(super) struct Lineage {
    /// By their lowest numbers.
    pub(super) timelines: Vec<Timeline>,
    /// The parent of each.
    pub(super) links: Vec<Option<Link>>,
    pub(super) unreadable: FlatMap<u64, Error>,
    /// The last chunk of each archive that has no generation.
    pub(super) orphans: Vec<Chunk>,
    /// The numbers of the generations of clusters, each with its time.
    pub(super) clusters: Vec<(u64, u64)>,
}

impl Lineage {
    /// Reads each catalog, and lists each archive.
    pub(super) fn read(backups: &Backups) -> Result<Lineage> {
        let mut numbers = backups.numbers()?;
        for _ in 0..MAX_READINGS {
            let lineage = Lineage::of(backups, &numbers)?;
            // A removal takes a catalog before its log. If all are still there, no archive was shortened.
            let before = std::mem::replace(&mut numbers, backups.numbers()?);
            if before.iter().all(|number| numbers.binary_search(number).is_ok()) {
                return Ok(lineage);
            }
        }
        let what = "generations keep being removed; try again when that has ended";
        Err(backups.storage.failed(GENERATIONS, "read")(io::Error::new(io::ErrorKind::WouldBlock, what)))
    }

    fn of(backups: &Backups, numbers: &[u64]) -> Result<Lineage> {
        let storage = &backups.storage;
        let mut lineage = Lineage::default();
        let mut entries = Vec::new();
        let read = storage.for_each(numbers, |&number| match backups.catalog(number) {
            Err(error @ Error::Io { .. }) if storage.bucket().is_some() => Err(error),
            catalog => Ok(catalog.map(entry_of)),
        })?;
        for (&number, entry) in numbers.iter().zip(read) {
            match entry {
                Ok(entry) if entry.generation.nodes.is_empty() => entries.push(entry),
                Ok(entry) => lineage.clusters.push((number, entry.generation.created_millis)),
                Err(error) => _ = lineage.unreadable.insert(number, error),
            }
        }
        let named = entries.iter().filter_map(|entry| entry.archive);
        let ids = Vec::from_iter(BTreeSet::from_iter(named.chain(archive::list(storage)?)));
        let reaches = FlatMap::from_iter(storage.for_each(&ids, |&id| Ok((id, Reach::read(storage, id)?)))?);
        let listed = storage.for_each(&ids, |&id| Ok((id, Chunk::list_with_lengths(storage, id)?)))?;
        let mut archives = FlatMap::from_iter(listed);
        lineage.timelines = timelines_of(entries, &mut archives);
        for timeline in &mut lineage.timelines {
            timeline.reaches.extend(timeline.archives.keys().map(|id| reaches[id]));
        }
        lineage.orphans.extend(archives.into_values().filter_map(|chunks| chunks.into_keys().next_back()));
        lineage.links = (0..lineage.timelines.len()).map(|child| lineage.link_of(child)).collect();
        Ok(lineage)
    }

    fn link_of(&self, child: usize) -> Option<Link> {
        let first_of = |index: usize| &self.timelines[index].entries[0].generation;
        let first = first_of(child);
        let earlier = || (0..child).rev();
        let implied = |index: usize, is_guessed| {
            let known_seqno = self.timelines[index].last_seqno();
            let parent = first_of(index).as_parent(first.seqno.min(known_seqno), first.created_millis);
            Link { index, parent: Parent { known_seqno, ..parent }, is_guessed }
        };
        if let Some(index) = earlier().find(|&index| store_of(first_of(index)) == store_of(first)) {
            return Some(implied(index, false));
        }
        let Some(parent) = first.parent else {
            let may_be_past = |&index: &usize| {
                let other = first_of(index);
                (other.identity.is_none() || first.identity.is_none())
                    && other.store == first.store
                    && self.timelines[index].last_seqno() <= first.seqno
            };
            return earlier().find(may_be_past).map(|index| implied(index, true));
        };
        let mut named = earlier().filter(|&index| first_of(index).identity == parent.identity);
        let exact = named.clone().find(|&index| self.timelines[index].has(parent.generation));
        let index = exact.or_else(|| named.next().filter(|_| parent.identity.is_some()))?;
        Some(Link { index, parent, is_guessed: false })
    }

    /// The indexes of the tips, ascending.
    pub(super) fn tips(&self) -> BTreeSet<usize> {
        let mut tips = BTreeSet::from_iter(0..self.timelines.len());
        for (child, link) in self.timelines.iter().zip(&self.links) {
            let Some(Link { index, parent, .. }) = link else { continue };
            let timeline = &self.timelines[*index];
            if timeline.last_seqno() <= parent.known_seqno && Some(timeline.number()) < child.numbers().min()
            {
                tips.remove(index);
            }
        }
        tips
    }

    /// Names the log without a generation that goes beyond a `state` of a timeline, up to the time `millis`.
    ///
    /// Such log may be an ancestor's, of which an earlier restore has warned. Only clocks could tell, so it
    /// counts.
    pub(super) fn orphan_after(&self, state: &Point, millis: u64) -> Option<RestoreWarning> {
        let is_missed = |chunk: &&Chunk| chunk.last > state.last && chunk.millis <= millis;
        let last = self.orphans.iter().filter(is_missed).map(|chunk| chunk.last).max()?;
        Some(RestoreWarning::LogWithoutGeneration { last })
    }

    /// The links from a timeline up to its oldest ancestor.
    pub(super) fn ancestors(&self, child: usize) -> impl Iterator<Item = Link> {
        std::iter::successors(self.links[child], |link| self.links[link.index])
    }

    /// The index of the timeline that has a generation.
    pub(super) fn index_of(&self, generation: u64) -> Option<usize> {
        self.timelines.iter().position(|timeline| timeline.has(generation))
    }
}

fn entry_of(Catalog { generation, identity, archive, has_new_lifetimes, .. }: Catalog) -> Entry {
    let count = identity.map_or(0, |identity| identity.count);
    Entry { generation, count, archive, has_new_lifetimes }
}

/// Without an identity, only the path tells stores apart.
fn store_of(generation: &Generation) -> Result<u128, &std::path::Path> {
    generation.identity.ok_or(&generation.store)
}

/// Takes the `archives` that the generations name.
fn timelines_of(mut entries: Vec<Entry>, archives: &mut FlatMap<u128, Chunks>) -> Vec<Timeline> {
    sort_by(&mut entries, |a, b| (store_of(&a.generation), a.count).cmp(&(store_of(&b.generation), b.count)));
    let mut timelines = Vec::new();
    for of_store in entries.chunk_by(|a, b| store_of(&a.generation) == store_of(&b.generation)) {
        let mut timeline = Timeline::default();
        for entry in of_store {
            if timeline.goes_back_to(entry) {
                timelines.push(std::mem::take(&mut timeline));
            }
            // A store may change its identity within an archive, so several timelines can share one.
            let new = entry.archive.filter(|id| !timeline.archives.contains_key(id));
            timeline.push(entry.clone(), new.and_then(|id| archives.get(&id).cloned()));
        }
        timelines.push(timeline);
    }
    for id in entries.iter().filter_map(|entry| entry.archive) {
        archives.remove(&id);
    }
    sort_by_key(&mut timelines, |timeline| timeline.numbers().min());
    timelines
}
