//! Restores a store as it was at a moment.

use super::catalog::{Generation, NO_NODE};
use super::generations::Backups;
use super::lineage::Lineage;
use super::replay::replay;
use super::restore::{Ending, Goal, restore};
use super::route::{Route, Start};
use super::timeline::Limit;
use super::warning::RestoreWarning;
use crate::api::{Builder, Db};
use crate::error::{Error, Result};
use crate::fs::LockMode;
use crate::store::descent::Parent;
use std::path::Path;
use std::time::{Duration, SystemTime};

/// The moment at which a [restore](Backups::restore_until) ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Until {
    /// The last write that the backups have.
    End,
    /// No write after this sequence number. A commit comes whole or not at all.
    ///
    /// Changes of keyspaces, options and keys have no number. The result has those before the next write,
    /// but ends before one that narrows a time to live or a FIFO limit. If the backups lack that state, the
    /// restore fails. Only a generation that you choose can [bring](RestoreWarning::LifetimesChanged) such a
    /// limit, if you accept the loss.
    ///
    /// A restored store uses the later numbers again. For a number from before that restore, call
    /// [`Backups::restore_history`].
    Seqno(u64),
    /// No write after this time, by the clock of the store. The writes of the last
    /// [interval](super::ContinuousOptions::interval) before it may be missing too, or those during eight
    /// requests if the backup was behind.
    ///
    /// A whole number of milliseconds, such as [`Restored::millis`], includes all of that millisecond.
    Time(SystemTime),
}

/// What a [restore](Backups::restore_until) has made.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restored {
    /// The generation that it began with.
    pub generation: Generation,
    /// The sequence number of its last write.
    pub seqno: u64,
    /// No write in it is later than this, in milliseconds since 1970.
    pub millis: u64,
    /// The losses that were [accepted](Backups::accept_loss), and the writes that earlier restores left out.
    pub warnings: Vec<RestoreWarning>,
}

impl Until {
    fn limit(self, now_millis: u64) -> Limit {
        let none = Limit { seqno: u64::MAX, millis: u64::MAX, now_millis };
        match self {
            Until::End => none,
            Until::Seqno(seqno) => Limit { seqno, ..none },
            Until::Time(time) => {
                let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
                let mut millis = since.as_millis().try_into().unwrap_or(u64::MAX);
                // Stamps are rounded down, so one of this millisecond may be later than a time within it.
                if since > Duration::from_millis(millis) {
                    millis = millis.saturating_sub(1);
                }
                Limit { millis, ..none }
            }
        }
    }
}

impl Backups {
    /// Whether a restore succeeds although the backups lack, or may lack, writes that were asked for. It then
    /// gives the nearest state, and names what may be missing in its [warnings](Restored::warnings). By
    /// default it fails, before it has written anything.
    #[must_use]
    pub fn accept_loss(self, accepts_loss: bool) -> Backups {
        Backups { accepts_loss, ..self }
    }

    /// Restores `generation` as a store in `to`, which must be missing or empty. `None` stands for the newest
    /// state of a store, which includes the writes of a [continuous backup](Db::back_up_continuously) after
    /// its last generation. Every byte is checked. The store is durable when the call returns. The generation
    /// has the [warnings](Generation::warnings) of the restore.
    ///
    /// After a crash, `to` is complete, or still empty, or cannot be opened. Repeat the call to start an
    /// unfinished restore again. It keeps the files that have come from a bucket. The subscriptions of the
    /// restored store have [lost their changes](Db::keep_changes).
    ///
    /// # Errors
    /// `Invalid` for the option `history` if the place has rival [histories](Backups::histories), and none is
    /// chosen, and for [`accept_loss`](Backups::accept_loss) if the newest state may be lost.
    /// `Invalid` if there is no such generation, or it is of a cluster. `NotEmpty` if `to` has files,
    /// unless an interrupted restore left them; the newest state does not replace a chosen one that way.
    /// `Locked` if another restore writes there. `Corruption` if the generation is damaged: no older one is
    /// tried. `WrongKey` if encrypted writes follow it: use [`restore_until`](Backups::restore_until).
    /// `Unsupported`, `Io`.
    pub fn restore(&self, generation: Option<u64>, to: impl AsRef<Path>) -> Result<Generation> {
        let Some(number) = generation else {
            let Restored { generation, warnings, .. } =
                self.restore_until(None, Until::End, Db::builder(), to)?;
            return Ok(Generation { warnings, ..generation });
        };
        let _lock = self.lock(LockMode::Shared)?;
        let (generation, files) = self.store(number, NO_NODE)?;
        let mut parent = generation.as_parent(generation.seqno, generation.created_millis);
        // This restore must work even if all else is broken. Its store then counts as a rival.
        let lineage = Lineage::read(self).unwrap_or_default();
        if let Some(index) = lineage.index_of(number) {
            parent.known_seqno = lineage.timelines[index].known_seqno();
        }
        restore(&self.pool(), &files, to.as_ref(), Goal::Chosen, Ending::Plain(Some(parent)))
            .map(|()| generation)
    }

    /// Like [`restore`](Backups::restore), for the last state that the backups have at the moment `until`.
    /// That is always a state that the store had. It begins with `generation`, or else follows the line of
    /// descent of the only history that is not replaced.
    ///
    /// The writes after the generation are replayed with the options of `builder`. It needs the key of an
    /// encrypted store for that. A key is checked before anything is copied. If the builder lacks
    /// the store's own table formats or hooks, all those writes stay in the log, and the first opening needs
    /// memory for them.
    ///
    /// # Errors
    /// Those of [`restore`](Backups::restore) and of [`Builder::open`]. `Invalid` if no generation is old
    /// enough. `WrongKey` if the builder has a key, and the store was not encrypted at that moment.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let path = |name| dir.path().join(name);
    /// use esker::tools::{Backups, ContinuousOptions, Until};
    /// use esker::Db;
    /// # let patience = std::time::Duration::from_secs(600);
    /// let db = Db::open(path("store"))?;
    /// let backup = db.back_up_continuously(path("backups"), ContinuousOptions::new())?;
    /// backup.wait(patience)?; // No restore reaches a moment before the first generation.
    /// db.put("order", "paid")?;
    /// let before_the_mistake = Until::Seqno(db.seqno());
    /// db.delete("order")?;
    /// backup.finish(patience)?;
    ///
    /// Backups::open(path("backups"))?.restore_until(None, before_the_mistake, Db::builder(), path("restored"))?;
    /// assert_eq!(Db::open(path("restored"))?.get("order")?.unwrap(), "paid");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn restore_until(
        &self,
        generation: Option<u64>,
        until: Until,
        builder: Builder,
        to: impl AsRef<Path>,
    ) -> Result<Restored> {
        self.restore_from(generation.map_or(Start::OnlyLine, Start::Generation), until, builder, to.as_ref())
    }

    /// Like [`restore_until`](Backups::restore_until), for one of several [histories](Backups::histories).
    /// `history` is the number of any of its generations. An earlier moment comes from the history that its
    /// store came from.
    ///
    /// # Errors
    /// Those of [`restore_until`](Backups::restore_until).
    pub fn restore_history(
        &self,
        history: u64,
        until: Until,
        builder: Builder,
        to: impl AsRef<Path>,
    ) -> Result<Restored> {
        self.restore_from(Start::History(history), until, builder, to.as_ref())
    }

    fn restore_from(&self, start: Start, until: Until, mut builder: Builder, to: &Path) -> Result<Restored> {
        let _lock = self.lock(LockMode::Shared)?;
        let mut route = Route::find(self, start, until.limit(self.storage.env.now_millis()))?;
        self.fit_key(&mut builder, &mut route)?;
        if !self.accepts_loss && !route.losses.is_empty() {
            let losses = Vec::from_iter(route.losses.iter().map(ToString::to_string)).join("; also, ");
            let what = format!(
                "nothing was restored: {losses}. To take the state at the write {} all the same, restore with \
                 `--accept-loss`",
                route.last
            );
            return Err(Error::invalid("accept_loss", what));
        }
        let (generation, files) = self.store(route.generation.number, NO_NODE)?;
        // A removal and a backup may have given the number to another one.
        if generation != route.generation {
            return Err(self.no_generation(generation.number));
        }
        let is_last = matches!(start, Start::OnlyLine) && until == Until::End;
        let goal = if is_last { Goal::Last } else { Goal::Chosen };
        let mut reached = route.parent;
        if route.chunks.is_empty() {
            restore(&self.pool(), &files, to, goal, Ending::Plain(Some(reached)))?;
        } else {
            let mut add_writes = |dir: &Path| {
                let writes = (generation.seqno, route.last);
                if let Some((seqno, chunk)) = replay(&self.storage, &builder, dir, &route.chunks, writes)? {
                    reached = Parent { seqno, millis: chunk.millis, ..reached };
                }
                Ok(reached)
            };
            restore(&self.pool(), &files, to, goal, Ending::Replay(&mut add_writes))?;
        }
        let warnings = [route.losses, route.notices].concat();
        Ok(Restored { generation, seqno: reached.seqno, millis: reached.millis, warnings })
    }

    /// Checks the builder's key. For a moment before the store was encrypted, takes it away if the builder
    /// accepts plain files.
    fn fit_key(&self, builder: &mut Builder, route: &mut Route) -> Result<()> {
        let Generation { number, is_encrypted, .. } = route.generation;
        match &builder.settings.master_key {
            Some(key) if is_encrypted => _ = self.check_key(Some(number), None, key)?,
            Some(_) if !builder.settings.encrypts_existing => {
                let what = format!(
                    "generation {number} is not encrypted; restore it without a key, and then run `esker encrypt`"
                );
                return Err(Error::WrongKey { path: self.storage.place.path.clone(), what });
            }
            Some(_) => {
                builder.settings.master_key = None;
                builder.settings.encrypts_existing = false;
                route.notices.push(RestoreWarning::NotEncrypted);
            }
            None if is_encrypted && !route.chunks.is_empty() => {
                let what = format!(
                    "the writes after generation {number} are encrypted; to restore the store beyond that \
                     generation, give its key"
                );
                return Err(Error::WrongKey { path: self.storage.place.path.clone(), what });
            }
            None => {}
        }
        Ok(())
    }
}
