//! [`Route`]: the generation and the chunks that a restore takes, and what the result may lack.

use super::archive::{self, Chunk};
use super::catalog::{Generation, NO_NODE};
use super::generations::Backups;
use super::history::{History, histories_of};
use super::lineage::{Lineage, Link};
use super::timeline::{Limit, Point, Source, Timeline};
use super::warning::RestoreWarning;
use crate::error::{Error, Result};
use crate::store::descent::Parent;
use crate::store::openings::is_first_count;
use esker_table::SeqNo;

/// What the user has chosen.
#[derive(Clone, Copy, Debug)]
pub(super) enum Start {
    /// Nothing, so there must be only one line of descent.
    OnlyLine,
    /// The line that ends with the history of this generation.
    History(u64),
    /// This generation and its archive.
    Generation(u64),
}

/// See the head of this file.
pub(super) struct Route {
    pub(super) generation: Generation,
    pub(super) chunks: Vec<Chunk>,
    /// No commit after this write is replayed.
    pub(super) last: SeqNo,
    /// The store that the result replaces, if nothing is replayed.
    pub(super) parent: Parent,
    /// Why the result may lack writes that were asked for.
    pub(super) losses: Vec<RestoreWarning>,
    /// What the result lacks by the user's choice, now or in an earlier restore.
    pub(super) notices: Vec<RestoreWarning>,
}

/// The search for a route.
struct Search<'a> {
    backups: &'a Backups,
    lineage: Lineage,
    limit: Limit,
}

impl Route {
    pub(super) fn find(backups: &Backups, start: Start, limit: Limit) -> Result<Route> {
        let search = Search { backups, lineage: Lineage::read(backups)?, limit };
        let mut route = match start {
            Start::OnlyLine => search.along_only_line()?,
            Start::History(number) => search.along(search.index_of(number)?)?,
            Start::Generation(number) => search.after_generation(number)?,
        };
        let timelines = search.lineage.timelines.iter();
        let number = route.generation.number;
        route.losses.extend(timelines.filter_map(|one| one.doubt_lifetimes(number, limit.seqno)));
        if !matches!(start, Start::Generation(_)) {
            let unreadable = search.lineage.unreadable.keys();
            route.losses.extend(unreadable.map(|&generation| RestoreWarning::Unreadable { generation }));
        }
        Ok(route)
    }
}

fn too_early() -> Error {
    Error::invalid("until", "no generation is that old; list them, and choose a later moment")
}

impl Search<'_> {
    fn index_of(&self, number: u64) -> Result<usize> {
        let why_not = || self.backups.store(number, NO_NODE).err();
        let found = self.lineage.index_of(number);
        found.ok_or_else(|| why_not().unwrap_or_else(|| self.backups.no_generation(number)))
    }

    fn along_only_line(&self) -> Result<Route> {
        let Lineage { timelines, unreadable, orphans, .. } = &self.lineage;
        if timelines.is_empty() {
            self.index_of(self.backups.newest_with(NO_NODE)?)?;
        }
        let tips = self.lineage.tips().into_iter();
        let (old_enough, later): (Vec<_>, Vec<_>) = tips.partition(|&tip| self.state_along(tip).is_some());
        let tip = match old_enough[..] {
            [] => return Err(unreadable.values().next().cloned().unwrap_or_else(too_early)),
            [tip] => tip,
            _ => return Err(self.rivals()),
        };
        let mut route = self.along(tip)?;
        // A continuous backup may have got further than a single one with a higher number.
        let may_be_overtaken = !route.generation.is_continued
            && (self.backups.storage.bucket().is_some() || !orphans.is_empty());
        if let Some((&number, error)) = unreadable.iter().next_back()
            && (number > route.generation.number || may_be_overtaken)
        {
            return Err(error.clone());
        }
        let passed_over = later.into_iter().map(|tip| timelines[tip].number());
        route.losses.extend(passed_over.map(|history| RestoreWarning::BeginsLater { history }));
        route.losses.extend(self.newer_cluster(&timelines[tip]));
        Ok(route)
    }

    /// Names a backup of a cluster that was made after the end of `timeline`, and within the limit.
    fn newer_cluster(&self, timeline: &Timeline) -> Option<RestoreWarning> {
        let is_newer = |millis: u64| timeline.known_millis() < millis && millis <= self.limit.millis;
        let &(generation, _) = self.lineage.clusters.iter().rfind(|(_, millis)| is_newer(*millis))?;
        (self.limit.seqno == SeqNo::MAX).then_some(RestoreWarning::NewerCluster { generation })
    }

    fn rivals(&self) -> Error {
        let describe = |History { number, bytes, spans, .. }: &History| {
            let last = spans.last().map_or(0, |span| *span.seqnos.end());
            format!("number {number} has {bytes} bytes and ends with the write {last}")
        };
        let histories = histories_of(&self.lineage, &self.backups.storage);
        let rivals = Vec::from_iter(histories.iter().filter(|history| !history.is_replaced).map(describe));
        let what = format!(
            "{} has rivals: {}; choose one by `restore_history` or `esker restore --history`",
            self.backups.storage.place,
            rivals.join(", ")
        );
        Error::invalid("history", what)
    }

    /// The state within the limit that a timeline has, or else its nearest ancestor, and the index of that.
    fn state_along(&self, tip: usize) -> Option<(usize, Point)> {
        let mut index = tip;
        let mut limit = self.limit;
        loop {
            if let Some(state) = self.lineage.timelines[index].state_at(limit) {
                return Some((index, state));
            }
            let link = self.lineage.links[index]?;
            // Sequence numbers after the fork name other writes. Times still mean what was served then.
            let is_by_time = self.limit.seqno == SeqNo::MAX;
            limit.seqno =
                limit.seqno.min(if is_by_time { link.parent.known_seqno } else { link.parent.seqno });
            index = link.index;
        }
    }

    fn along(&self, tip: usize) -> Result<Route> {
        let timelines = &self.lineage.timelines;
        let (index, state) = self.state_along(tip).ok_or_else(too_early)?;
        let state = self.before_later_limits(&timelines[index], state)?;
        let mut route = self.route_to(&timelines[index], &state)?;
        route.losses = self.doubts(&timelines[index], &state);
        if !self.is_before_forks(tip, index, &state) {
            route.losses.push(RestoreWarning::BeginsLater { history: timelines[tip].number() });
        }
        if self.lineage.ancestors(index).any(|link| self.limit.is_before(link.parent.millis)) {
            route.losses.push(RestoreWarning::ClockJumped { last: timelines[index].last_seqno() });
            route.losses.dedup();
        }
        self.tell_of_ancestors(index, &mut route);
        // The user leaves the whole line, so the result replaces its tip, which has had the same writes.
        if tip != index && self.links_between(tip, index).all(|(_, link)| state.last <= link.parent.seqno) {
            let newest = &timelines[tip].entries[timelines[tip].entries.len() - 1].generation;
            route.parent = Parent {
                identity: newest.identity,
                generation: newest.number,
                known_seqno: timelines[tip].known_seqno(),
                ..route.parent
            };
        }
        Ok(route)
    }

    /// Names the writes that the ancestors of the timeline `index` have had, and that it lacks.
    fn tell_of_ancestors(&self, index: usize, route: &mut Route) {
        for link in self.lineage.ancestors(index) {
            let parent = &self.lineage.timelines[link.index];
            let (history, last) = (parent.number(), parent.last_seqno());
            if last > link.parent.seqno {
                route.notices.push(RestoreWarning::LeftOut { history, first: link.parent.seqno + 1, last });
            } else if link.is_guessed {
                route.notices.push(RestoreWarning::Unidentified { history });
            }
            // What was lost only after the restore is in the child. What that restore knew of was accepted.
            if parent.known_seqno() > link.parent.known_seqno {
                route.losses.extend(parent.lost_end());
            } else if parent.known_seqno() > link.parent.seqno {
                route.notices.extend(parent.lost_end());
            }
        }
    }

    /// The links from the timeline `tip` up to its ancestor `index`, each with the index of its child.
    fn links_between(&self, tip: usize, index: usize) -> impl Iterator<Item = (usize, Link)> {
        let children = std::iter::once(tip).chain(self.lineage.ancestors(tip).map(|link| link.index));
        children.zip(self.lineage.ancestors(tip)).take_while(move |(child, _)| *child != index)
    }

    /// Replaces a state whose limits were narrowed after the chosen write. They could remove its entries.
    fn before_later_limits(&self, timeline: &Timeline, state: Point) -> Result<Point> {
        let seqno = self.limit.seqno;
        let Some(base) = timeline.base_of(&state).filter(|base| base.is_narrowed_after(seqno)) else {
            return Ok(state);
        };
        timeline.state_with_own_limits(seqno).ok_or_else(|| {
            let number = base.generation.number;
            let what = format!(
                "a time to live or a FIFO limit was narrowed after the write {seqno}, and the backups lack the \
                 state before that; choose an earlier write, or generation {number} for the new limit"
            );
            Error::invalid("until", what)
        })
    }

    /// Whether the `state` of the timeline `index` is surely the moment that the line up to `tip` had.
    fn is_before_forks(&self, tip: usize, index: usize, state: &Point) -> bool {
        let was_running = self.limit.millis < self.lineage.timelines[index].known_millis();
        self.links_between(tip, index).all(|(child, link)| {
            let first = &self.lineage.timelines[child].entries[0];
            // The child's writes before its first generation have no times.
            let was_unchanged = first.generation.seqno <= link.parent.seqno;
            let is_before_child = state.last < link.parent.seqno || was_running || was_unchanged;
            // If the child's first generations are pruned, its clock may have shown this time too.
            self.limit.seqno <= link.parent.seqno || (is_first_count(first.count) && is_before_child)
        })
    }

    fn after_generation(&self, number: u64) -> Result<Route> {
        let whole = &self.lineage.timelines[self.index_of(number)?];
        let mut part = Timeline::default();
        for entry in whole.entries.iter().filter(|entry| entry.generation.number == number) {
            part.push(entry.clone(), entry.archive.and_then(|id| whole.archives.get(&id).cloned()));
        }
        let state = part.state_at(self.limit).ok_or_else(too_early)?;
        let mut route = self.route_to(&part, &state)?;
        route.parent.known_seqno = whole.known_seqno();
        match whole.state_at(self.limit) {
            Some(Point { last, .. }) if last > state.last => {
                let left_out =
                    RestoreWarning::LeftOut { history: whole.number(), first: state.last + 1, last };
                if self.limit.seqno == SeqNo::MAX && self.limit.millis == u64::MAX {
                    route.notices.push(left_out);
                } else {
                    route.losses.push(left_out);
                }
            }
            _ => route.losses = self.doubts(whole, &state),
        }
        Ok(route)
    }

    fn route_to(&self, timeline: &Timeline, state: &Point) -> Result<Route> {
        let generation = timeline.base_of(state).ok_or_else(too_early)?.generation.clone();
        let mut chunks = Vec::new();
        if let Source::Archive(id) = state.source {
            let mut reached = generation.seqno;
            for chunk in timeline.archives[&id].keys() {
                if reached < state.last && chunk.last > reached {
                    archive::check_follows(&self.backups.storage, reached, chunk)?;
                    reached = chunk.last;
                    chunks.push(*chunk);
                }
            }
            debug_assert!(reached >= state.last, "a state lies beyond its archive");
        }
        let parent = Parent {
            known_seqno: timeline.known_seqno(),
            ..generation.as_parent(generation.seqno, generation.created_millis)
        };
        Ok(Route { generation, chunks, last: state.last, parent, losses: Vec::new(), notices: Vec::new() })
    }

    /// Why a state may not be that of the limit.
    fn doubts(&self, timeline: &Timeline, state: &Point) -> Vec<RestoreWarning> {
        let Limit { seqno, millis, .. } = self.limit;
        if seqno < SeqNo::MAX {
            let gap = || RestoreWarning::Gap { first: state.last + 1, last: seqno };
            return Vec::from_iter((state.last < seqno).then(gap));
        }
        let missed = self.lineage.orphan_after(state, millis);
        timeline.doubt_time(state, self.limit).into_iter().chain(missed).collect()
    }
}
