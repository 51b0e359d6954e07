//! Restores a store as it was at a moment: finds the generation before it, and the stretches from there on.

use super::catalog::{Catalog, Generation, NO_NODE};
use super::generations::Backups;
use super::replay::replay;
use super::restore::restore;
use super::trail::{self, Stretch};
use crate::api::{Builder, Db};
use crate::error::{Error, Result};
use crate::fs::LockMode;
use std::path::Path;
use std::time::SystemTime;

/// The moment at which a [restore](Backups::restore_until) ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Until {
    /// The last write that the backups have.
    End,
    /// No write after this sequence number. A commit comes whole or not at all.
    Seqno(u64),
    /// No write after this time, by the clock of the store. The writes of the last [interval](super::ContinuousOptions::interval) before
    /// it may be missing too, or those during a request that hung, or during eight requests of a backlog.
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
}

/// The highest sequence number and the latest time that a restore may have.
#[derive(Clone, Copy)]
struct Limit {
    seqno: u64,
    millis: u64,
}

impl Limit {
    fn of(until: Until) -> Limit {
        let none = Limit { seqno: u64::MAX, millis: u64::MAX };
        match until {
            Until::End => none,
            Until::Seqno(seqno) => Limit { seqno, ..none },
            Until::Time(time) => {
                let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
                Limit { millis: since.as_millis().try_into().unwrap_or(u64::MAX), ..none }
            }
        }
    }

    fn allows(self, catalog: &Catalog) -> bool {
        let Generation { seqno, created_millis, .. } = catalog.generation;
        catalog.stores.contains_key(NO_NODE) && seqno <= self.seqno && created_millis <= self.millis
    }
}

/// A generation, and the stretches after it.
struct Route {
    catalog: Catalog,
    stretches: Vec<Stretch>,
}

impl Route {
    /// Higher for a later state. A change of keyspaces has no sequence number, so the time counts too.
    fn rank(&self, limit: Limit) -> (u64, u64) {
        let Generation { seqno, created_millis, .. } = self.catalog.generation;
        (self.stretches.last().map_or(seqno, |stretch| stretch.last.min(limit.seqno)), created_millis)
    }
}

impl Backups {
    /// Restores `generation` as a store in `to`, which must be missing or empty. `None` stands for the newest state of a store, which
    /// includes the writes of a [continuous backup](Db::back_up_continuously) after its last generation. Every byte is checked. The store
    /// is durable when the call returns.
    ///
    /// After a crash, `to` is complete, or still empty, or cannot be opened. Repeat the call to start an unfinished restore again. It
    /// keeps the files that have come from a bucket. The subscriptions of the restored store have [lost their changes](Db::keep_changes).
    ///
    /// # Errors
    /// `Invalid` if there is no such generation, or it is of a cluster. `NotEmpty` if `to` has files, unless an interrupted restore
    /// left them. `Locked` if another restore writes there. `Corruption` if the generation is damaged: no older one is tried. `WrongKey`
    /// if encrypted writes follow it: use [`restore_until`](Backups::restore_until). `Unsupported`, `Io`.
    pub fn restore(&self, generation: Option<u64>, to: impl AsRef<Path>) -> Result<Generation> {
        match generation {
            Some(_) => self.restore_node(generation, NO_NODE, to),
            None => Ok(self.restore_until(None, Until::End, Db::builder(), to)?.generation),
        }
    }

    /// Like [`restore`](Backups::restore), for the last state that the backups have at the moment `until`. That is always a state that
    /// the store had. It begins with `generation`, or else with the newest one before that moment.
    ///
    /// The writes after the generation are replayed with the options of `builder`. It needs the key of an encrypted store. If it lacks
    /// the store's own table formats or hooks, all those writes stay in the log, and the first opening needs memory for them.
    ///
    /// # Errors
    /// Those of [`restore`](Backups::restore) and of [`Builder::open`]. `Invalid` if no generation is old enough.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let path = |name| dir.path().join(name);
    /// use esker::tools::{Backups, ContinuousOptions, Until};
    /// use esker::Db;
    /// # let patience = std::time::Duration::from_secs(600);
    /// let db = Db::open(path("store"))?;
    /// let backup = db.back_up_continuously(path("backups"), ContinuousOptions::new())?;
    /// backup.wait(patience)?;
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
        let (_lock, limit) = (self.lock(LockMode::Shared)?, Limit::of(until));
        let Route { catalog, stretches } = self.route(generation, limit)?;
        let (generation, files) = (catalog.generation, &catalog.stores[NO_NODE]);
        let (mut seqno, mut millis) = (generation.seqno, generation.created_millis);
        if stretches.is_empty() {
            restore(&self.pool(), files, to.as_ref(), None)?;
            return Ok(Restored { generation, seqno, millis });
        }
        if generation.is_encrypted && !builder.has_encryption_key() {
            let what = format!(
                "encrypted writes follow generation {}; restore that alone by its number, or give its key",
                generation.number
            );
            return Err(Error::WrongKey { path: self.storage.place.path.clone(), what });
        }
        let mut add_writes = |dir: &Path| {
            if let Some((last, stretch)) =
                replay(&self.storage, &builder, dir, &stretches, (seqno, limit.seqno))?
            {
                (seqno, millis) = (last, stretch.millis);
            }
            Ok(())
        };
        restore(&self.pool(), files, to.as_ref(), Some(&mut add_writes))?;
        Ok(Restored { generation, seqno, millis })
    }

    fn route(&self, generation: Option<u64>, limit: Limit) -> Result<Route> {
        let newest = match generation {
            Some(number) => Some(self.catalog(number)?).filter(|catalog| limit.allows(catalog)),
            None => self.find_catalog(|catalog| limit.allows(catalog))?,
        };
        let Some(newest) = newest else { return Err(self.no_route(generation)) };
        let (identity, mut route) = (newest.generation.identity, self.route_from(newest, limit)?);
        // A single backup may have come beside a continuous one, which has got further since.
        let may_be_overtaken = generation.is_none() && identity.is_some() && route.catalog.trail.is_none();
        // A bucket shows no folder for a trail without stretches.
        if may_be_overtaken && (self.storage.bucket().is_some() || !trail::list(&self.storage)?.is_empty()) {
            let is_continued =
                |other: &Catalog| other.trail.is_some() && other.generation.identity == identity;
            if let Some(other) = self.find_catalog(|other| limit.allows(other) && is_continued(other))? {
                let other = self.route_from(other, limit)?;
                if other.rank(limit) > route.rank(limit) {
                    route = other;
                }
            }
        }
        Ok(route)
    }

    fn route_from(&self, catalog: Catalog, limit: Limit) -> Result<Route> {
        let (mut reached, mut stretches) = (catalog.generation.seqno, Vec::new());
        for stretch in catalog.trail.map_or(Ok(Vec::new()), |trail| Stretch::list(&self.storage, trail))? {
            if stretch.last <= reached {
                continue;
            }
            if reached >= limit.seqno || stretch.millis > limit.millis {
                break;
            }
            trail::check_follows(&self.storage, reached, &stretch)?;
            reached = stretch.last;
            stretches.push(stretch);
        }
        Ok(Route { catalog, stretches })
    }

    /// Says why no generation will do.
    fn no_route(&self, generation: Option<u64>) -> Error {
        let of_store = generation.map_or_else(|| self.newest_with(NO_NODE), Ok);
        match of_store.and_then(|number| self.store(number, NO_NODE)) {
            Err(error) => error,
            Ok(_) => {
                Error::invalid("until", "no generation is that old; list them, and choose a later moment")
            }
        }
    }
}
