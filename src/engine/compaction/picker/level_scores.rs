//! Leveled compaction: chooses the level that is furthest above its target, or else a table that holds dead entries.

use super::leveled::{LAST, Leveled, is_dense};
use super::{Choice, Pick, Reason, TableSpan, l0};

impl Leveled<'_> {
    /// See [`super::pick`].
    pub(super) fn pick(&self) -> Option<Pick> {
        let can_run = |choice: &Choice| self.context.can_run(choice);
        if let Some(choice) = self.reshape().filter(can_run) {
            return Some(Pick { choice, reason: Reason::Reshape, score: 2.0 });
        }
        let mut scores: Vec<(f64, usize)> = (self.shape.base..LAST)
            .map(|l| (self.version.levels[l].bytes() as f64 / self.shape.targets[l] as f64, l))
            .chain([(l0::score(self), 0)])
            .filter(|(score, _)| *score >= 1.0)
            .collect();
        scores.sort_by(|a, b| b.0.total_cmp(&a.0));
        for (score, level) in scores {
            let (choice, reason) = match level {
                0 => (l0::pick_in_time(self), Reason::Runs),
                _ => (self.pick_level(level), Reason::Size),
            };
            if let Some(choice) = choice.filter(can_run) {
                return Some(Pick { choice, reason, score });
            }
        }
        let (choice, reason) = match self.pick_expired().filter(can_run) {
            Some(choice) => (choice, Reason::Expired),
            None => (self.pick_dense()?, Reason::Tombstones),
        };
        Some(Pick { choice, reason, score: 0.5 })
    }

    /// Moves or merges a fully expired table one level down. Used when nothing else is due. Such a table could not be dropped
    /// because it overlaps older tables. This never happens in the last level, because nothing lies below it.
    fn pick_expired(&self) -> Option<Choice> {
        if self.version.levels[0].tables().any(|t| self.context.is_expired(t)) {
            return l0::pick(self);
        }
        let (level, index, _) =
            self.tables().find(|&(level, _, t)| level < LAST && self.context.is_expired(t))?;
        self.push_down(level, index, 0)
    }

    /// Moves or merges a table with many deletes or with range tombstones one level down. Used when nothing else is due. If no
    /// deeper table overlaps the table, it is rewritten in place once no snapshot needs its deletes. A keyspace with a fold skips
    /// that rewrite.
    fn pick_dense(&self) -> Option<Choice> {
        if l0::deletes_much(self) {
            return l0::pick(self);
        }
        self.tables().filter(|(.., t)| is_dense(t) || t.range_tombstones > 0).find_map(|(level, i, table)| {
            if TableSpan::of_table(table).below(self.version, level).next().is_some() {
                self.push_down(level, i, 0)
            } else if self.context.older_than_snapshots(table.max_seqno)
                && self.context.options.fold.is_none()
            {
                // Without a fold, the rewrite removes all deletes, so the table is not picked again. A fold may keep
                // deletes, and the table would then be picked forever.
                self.rewrite(level, i..i + 1)
            } else {
                None
            }
        })
    }
}
