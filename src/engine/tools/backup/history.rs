//! [`History`]: what the backups have of one store, as users see it.

use super::catalog::Generation;
use super::generations::Backups;
use super::lineage::Lineage;
use super::storage::Storage;
use super::timeline::{Source, Timeline};
use crate::error::Result;
use crate::sorted::sort_by_key;
use std::ops::RangeInclusive;

/// The backups of one store. A store that is restored, copied or begun anew has a history of its own. So has
/// one that has lost writes, from then on.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct History {
    /// The highest number of its generations. The number of any other names the history too.
    pub number: u64,
    /// From the oldest to the newest. Never empty.
    pub generations: Vec<Generation>,
    /// What can be restored, from the oldest to the newest. Never empty.
    pub spans: Vec<Span>,
    /// The size of its last state in bytes: a generation, and the log after it.
    pub bytes: u64,
    /// The history that its store came from, and the last write that both share.
    pub parent: Option<(u64, u64)>,
    /// Whether another history goes on from it. Those that are not replaced are *rivals*, if there are
    /// several.
    pub is_replaced: bool,
}

/// Moments of a [`History`], each of which can be restored.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Span {
    /// The sequence numbers of the last writes of its first and its last state.
    pub seqnos: RangeInclusive<u64>,
    /// The times of these states by the store's clock, in milliseconds since 1970.
    pub millis: RangeInclusive<u64>,
}

impl Backups {
    /// The histories of all stores, from the oldest to the newest. Leaves out clusters, and generations that
    /// cannot be read. Reads each catalog, and lists each log archive.
    ///
    /// # Errors
    /// `Io`.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let path = |name| dir.path().join(name);
    /// use esker::{Db, tools::{Backups, Until}};
    /// let db = Db::open(path("store"))?;
    /// db.put("order", "paid")?;
    /// db.backup(path("backups"))?;
    /// Db::open(path("empty"))?.backup(path("backups"))?;
    ///
    /// let backups = Backups::open(path("backups"))?;
    /// assert!(backups.restore(None, path("restored")).is_err());
    /// let first = backups.histories()?[0].number;
    /// assert_eq!(backups.restore_history(first, Until::End, Db::builder(), path("restored"))?.seqno, 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn histories(&self) -> Result<Vec<History>> {
        Ok(histories_of(&Lineage::read(self)?, &self.storage))
    }
}

pub(super) fn histories_of(lineage: &Lineage, storage: &Storage) -> Vec<History> {
    let tips = lineage.tips();
    let describe = |(index, timeline): (usize, &Timeline)| History {
        number: timeline.number(),
        generations: timeline.entries.iter().map(|entry| entry.generation.clone()).collect(),
        spans: spans_of(timeline),
        bytes: bytes_of(timeline, storage).unwrap_or(0),
        parent: lineage.links[index].map(|link| (lineage.timelines[link.index].number(), link.parent.seqno)),
        is_replaced: !tips.contains(&index),
    };
    lineage.timelines.iter().enumerate().map(describe).collect()
}

fn spans_of(timeline: &Timeline) -> Vec<Span> {
    let mut points = Vec::from_iter(timeline.points.values());
    sort_by_key(&mut points, |point| (point.first, point.source));
    let mut spans = Vec::<Span>::new();
    for point in points {
        let goes_on = |span: &&mut Span| point.first - u64::from(point.is_chunk()) <= *span.seqnos.end();
        match spans.last_mut().filter(goes_on) {
            Some(span) if point.last >= *span.seqnos.end() => {
                span.seqnos = *span.seqnos.start()..=point.last;
                span.millis = *span.millis.start()..=point.millis;
            }
            None if !point.is_chunk() => {
                spans.push(Span { seqnos: point.last..=point.last, millis: point.millis..=point.millis });
            }
            // A chunk after a lost one cannot be replayed.
            _ => {}
        }
    }
    spans
}

fn bytes_of(timeline: &Timeline, storage: &Storage) -> Option<u64> {
    let (_, last) = timeline.points.last_key_value()?;
    let base = &timeline.base_of(last)?.generation;
    let Source::Archive(archive) = last.source else { return Some(base.bytes) };
    let later = timeline.archives[&archive].iter().filter(|(chunk, _)| chunk.last > base.seqno);
    let lengths = later.filter_map(|(chunk, len)| {
        len.or_else(|| storage.env.file_len(&storage.path(&chunk.full_name())).ok())
    });
    Some(lengths.fold(base.bytes, u64::saturating_add))
}
