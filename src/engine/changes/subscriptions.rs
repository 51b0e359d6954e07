//! [`Subscription`]: a named position from which a store keeps its changes, even across restarts.

use super::advance::reserve_numbers;
use crate::api::Db;
use crate::error::{Error, Result};
use crate::lock_order::Guard;
use crate::retention::{Anchor, Retention, Standing, seqno_at};
use crate::store::{Core, store_id};
use std::sync::atomic::Ordering;

/// A request to keep changes. See [`Db::keep_changes`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Subscription {
    /// Its name.
    pub name: String,
    /// The sequence number of the first change that is not confirmed.
    pub since: u64,
    /// The size in bytes of the log files that it needs. Subscriptions share these files.
    pub bytes: u64,
    /// Why the subscription has lost its changes, or `None` if it has not. A subscription that has lost them
    /// retains no log.
    pub lost: Option<&'static str>,
    /// Its [limit](Db::limit_changes) in bytes.
    pub limit: Option<u64>,
}

/// # Keep changes across restarts
impl Db {
    /// Creates the subscription `name`, which makes the store keep all changes from now on. Returns the
    /// [position](super::Changes::position) from which they are kept. If the subscription already exists,
    /// only returns its position. If the subscription was released, a new one begins now. To detect that gap,
    /// a reader should store its own position and pass it to [`resume_changes`](Db::resume_changes) at each
    /// later start.
    ///
    /// The subscription is durable, and holds for every program that opens the store. The log grows, up to a
    /// [limit](Db::limit_changes), until the reader [confirms](Db::confirm_changes) changes or somebody
    /// [releases](Db::release_changes) them. Each flush also syncs the log. Versions of Esker without
    /// subscriptions can read the store, but refuse to write to it.
    ///
    /// To start on a store that already has data: subscribe, take a [snapshot](Db::snapshot), read it,
    /// confirm its [`seqno`](crate::Snapshot::seqno) plus 1, and read the [changes](Db::changes) from there
    /// on.
    ///
    /// # Errors
    /// `ChangesGone` if the store was repaired since, or is a checkpoint or a restored backup: release the
    /// subscription and begin again. `Invalid` unless the name has 1 to 255 bytes and no control characters.
    /// `ReadOnly`, `Closed`, `Io`.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// let db = esker::Db::open(dir.path())?;
    /// db.keep_changes("mirror")?;
    /// db.put("k", "v")?;
    /// db.close()?;
    ///
    /// let db = esker::Db::open(dir.path())?;
    /// let mut feed = db.changes(db.keep_changes("mirror")?)?;
    /// assert_eq!(feed.try_next()?.unwrap().changes[0].kind.key(), Some(&b"k"[..]));
    /// db.confirm_changes("mirror", feed.position())?;
    /// assert_eq!(db.subscriptions()?[0].since, 2);
    /// assert!(db.release_changes("mirror")?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn keep_changes(&self, name: &str) -> Result<u64> {
        if name.is_empty() || name.len() > 255 || name.chars().any(char::is_control) {
            return Err(Error::invalid(
                "subscription",
                "its name must have 1 to 255 bytes and no control characters",
            ));
        }
        let core = self.core();
        let position = find_or_subscribe(core, name)?;
        wait_for_earlier(core, seqno_at(position)).map(|()| position)
    }

    /// Moves a subscription forward to `position`, durably. The store may then remove the changes before it.
    /// An earlier position changes nothing. The call waits for the device several times, so confirm every few
    /// seconds and not after each change. If the disk is full, the call may fail, but it still frees the log
    /// space of changes before `position` that are already flushed.
    ///
    /// # Errors
    /// `Invalid` if there is no such subscription. `ChangesGone` if it has lost its changes, or if the
    /// position is ahead of the store or of another one. `Corruption` or `MissingFile` if the log is damaged.
    /// `ReadOnly`, `Closed`, `Io`.
    pub fn confirm_changes(&self, name: &str, position: u64) -> Result<()> {
        let core = self.core();
        let mut retention = lock_open(core)?;
        let before = anchor_of(core, &retention, name)?;
        if core.read_only {
            core.store.health.check_writable()?;
        }
        if seqno_at(position) > before.since {
            check_own(core, &retention, position)?;
        }
        let position = seqno_at(position).max(before.since);
        // The same position may be in a later segment by now, because each opening of the store begins a new
        // segment.
        let mut anchor = retention.locate(&core.committer, position)?;
        if anchor == before {
            return retention.amend(&core.store, |_| ());
        }
        let settled = settle(core, position);
        if settled.is_err() {
            // Flushed writes are durable already. Confirming them frees the space that the store may be
            // waiting for.
            let flushed = core.store.versions.with_state(|state| state.last_seqno + 1);
            anchor = retention.locate(&core.committer, flushed.clamp(before.since, position))?;
        }
        retention.shrink(&core.store, |ledger| ledger.keep(name, anchor))?;
        settled.map_err(Error::with_unknown_outcome)
    }

    /// Limits the log that is kept for a subscription to `max_bytes`, or ends the limit. The limit is
    /// durable. Only log that the store does not need itself counts. Beyond the limit, the subscription loses
    /// its changes, listeners get an event, and its reader gets `ChangesGone` when it next starts or
    /// confirms. A feed that is open still keeps the log that it has not read.
    ///
    /// # Errors
    /// `Invalid` if there is no such subscription. `ChangesGone` if it has lost its changes. `ReadOnly`,
    /// `Closed`, `Io`.
    pub fn limit_changes(&self, name: &str, max_bytes: Option<u64>) -> Result<()> {
        let core = self.core();
        let mut retention = lock_open(core)?;
        anchor_of(core, &retention, name)?;
        if core.read_only {
            core.store.health.check_writable()?;
        }
        retention.add(&core.store, |ledger| {
            ledger.limits.remove(name);
            ledger.limits.extend(max_bytes.map(|bytes| (name.to_owned(), bytes)));
        })?;
        retention.apply_limits(&core.store).map_err(Error::with_unknown_outcome)
    }

    /// Ends a subscription, and removes the changes that no other reader needs. Returns whether the
    /// subscription existed. This also works if the disk is full.
    ///
    /// # Errors
    /// `ReadOnly` if the store was opened read-only. `Closed`, `Io`.
    pub fn release_changes(&self, name: &str) -> Result<bool> {
        let core = self.core();
        let mut retention = lock_open(core)?;
        if core.read_only {
            core.store.health.check_writable()?;
        }
        let existed = retention.ledger.subscriptions.contains_key(name);
        retention.shrink(&core.store, |ledger| {
            ledger.subscriptions.remove(name);
            ledger.limits.remove(name);
        })?;
        core.committer.log.keeps_changes.store(retention.keeps_changes(), Ordering::SeqCst);
        Ok(existed)
    }

    /// The subscriptions of the store, in the order of their names.
    ///
    /// # Errors
    /// `Closed`, `Io`.
    pub fn subscriptions(&self) -> Result<Vec<Subscription>> {
        let core = self.core();
        let retention = lock_open(core)?;
        let log = core.store.follow_log(0);
        let len = |number| Ok((number, log.open_file(number)?.0.len()));
        let lens = log.segments()?.into_iter().map(len).collect::<Result<Vec<_>>>()?;
        let described = retention.ledger.subscriptions.iter().map(|(name, (anchor, standing))| {
            let needed =
                lens.iter().filter(|(number, _)| *standing == Standing::Kept && *number >= anchor.segment);
            let bytes = needed.map(|(_, len)| len).sum();
            Subscription {
                name: name.clone(),
                since: anchor.since,
                bytes,
                lost: standing.loss(),
                limit: retention.ledger.limits.get(name).copied(),
            }
        });
        Ok(described.collect())
    }
}

/// Locks the store's `Retention`, or fails if the store is closed. The store cannot close while the lock is
/// held.
pub(super) fn lock_open(core: &Core) -> Result<Guard<'_, Retention>> {
    core.store.health.origin.check()?;
    let retention = core.retention.lock();
    core.store.health.check_open().map(|()| retention)
}

fn anchor_of(core: &Core, retention: &Retention, name: &str) -> Result<Anchor> {
    let Some(found) = retention.ledger.subscriptions.get(name) else {
        let what = format!("there is no `{name}`, or it was released; subscribe with `keep_changes`");
        return Err(Error::invalid("subscription", what));
    };
    intact(core, name, *found)
}

/// Returns the position of a subscription, or `ChangesGone` if it has lost its changes.
pub(super) fn intact(core: &Core, name: &str, (anchor, standing): (Anchor, Standing)) -> Result<Anchor> {
    let Some(why) = standing.loss() else { return Ok(anchor) };
    let what = format!("{why}; release the subscription `{name}`, subscribe again, and read the store anew");
    Err(Error::ChangesGone { path: core.store.dir.clone(), since: anchor.since, what })
}

/// Fails if `position` follows other writes than those that the store has.
pub(super) fn check_own(core: &Core, retention: &Retention, position: u64) -> Result<()> {
    if !retention.ledger.epochs.is_foreign(position) {
        return Ok(());
    }
    let what = "the position is from another store, from a copy of this one, or from writes that were lost; \
                read the store anew";
    Err(Error::ChangesGone { path: core.store.dir.clone(), since: seqno_at(position), what: what.to_owned() })
}

/// Waits until the writes before `position` are visible. A write gets its number before it is visible.
/// Without the wait, a write could be missing both from a feed that begins at `position` and from a later
/// snapshot. The caller must not hold the retention lock, because an ingest needs that lock to become
/// visible.
pub(super) fn wait_for_earlier(core: &Core, position: u64) -> Result<()> {
    core.committer.wait_visible(position.saturating_sub(1));
    core.committer.sync_hidden(position.saturating_sub(1))
}

fn find_or_subscribe(core: &Core, name: &str) -> Result<u64> {
    let mut retention = lock_open(core)?;
    if let Some(found) = retention.ledger.subscriptions.get(name) {
        return intact(core, name, *found).map(|anchor| retention.ledger.epochs.position(anchor.since));
    }
    core.store.health.check_writable()?;
    let subscribed = subscribe(core, &mut retention, name);
    core.committer.log.keeps_changes.store(retention.keeps_changes(), Ordering::SeqCst);
    subscribed
}

fn subscribe(core: &Core, retention: &mut Retention, name: &str) -> Result<u64> {
    if !retention.keeps_changes() {
        core.committer.begin_to_keep_changes()?;
    }
    let anchor = retention.now(&core.committer);
    settle(core, anchor.since)?;
    retention.add(&core.store, |ledger| {
        ledger.keep(name, anchor);
        if ledger.epochs.is_empty() {
            ledger.epochs.begin(anchor.since, store_id::random() as u64);
        }
    })?;
    Ok(retention.ledger.epochs.position(anchor.since))
}

/// Makes the writes before `position` durable, so that no later write gets one of their numbers.
fn settle(core: &Core, position: u64) -> Result<()> {
    core.committer.sync_under_locks(core.committer.log_end().0)?;
    reserve_numbers(core, position - 1)
}
