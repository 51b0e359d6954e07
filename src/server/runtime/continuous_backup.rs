//! The option `backup-to`: the node backs up its store continuously.

use crate::backup::{for_replay, place};
use crate::config::Config;
use crate::table_formats;
use crate::tasks;
use esker::encryption::MasterKey;
use esker::tools::{BackupPlace, Backups, ContinuousBackup, ContinuousOptions, Until};
use esker::{Builder, Db, Error};
use jiff::SignedDuration;
use std::path::Path;
use std::time::{Duration, Instant};

/// Checks the settings, before the store is opened. A place that is away does not keep a node with a store
/// from starting.
pub(super) fn place_of(config: &Config) -> Result<Option<BackupPlace>, String> {
    if !config.has_backup() {
        if config.backup_restore {
            return Err("`backup-restore` needs `backup-to`".to_owned());
        }
        return Ok(None);
    }
    if config.backup_to == config.data {
        return Err("`backup-to` is the node's own directory; name a place on another disk".to_owned());
    }
    if config.is_cache() {
        return Err(
            "a cache keeps its pairs only in memory, and has no backup; leave out `backup-to` or `maxmemory`"
                .to_owned(),
        );
    }
    place(&config.backup_to).map(Some).map_err(|why| format!("`backup-to`: {why}"))
}

/// Lets a node without a store start empty only if its place is known to be new. If the place has backups,
/// restores the store where `backup-restore` allows that.
pub(super) fn restore_or_refuse(
    place: Option<&BackupPlace>,
    config: &Config,
    peer_address: &str,
    key: Option<MasterKey>,
) -> Result<(), String> {
    let Some(place) = place.filter(|_| !config.data.join("CURRENT").exists()) else { return Ok(()) };
    if !config.join.is_empty() {
        if config.backup_restore {
            return Err(
                "a node that joins gets its data from the cluster; leave out `backup-restore`".to_owned()
            );
        }
        let is_founder = config.join.iter().min().is_some_and(|first| first == peer_address);
        if is_founder && existing_backups(place, config)?.is_some() {
            return Err(format!(
                "{} has no store, but {place} has backups, and this node would found an empty cluster if the others \
                 have lost theirs too; to join them, take {peer_address} out of its `join` for this start",
                config.data.display()
            ));
        }
        return Ok(());
    }
    let Some(backups) = existing_backups(place, config)? else {
        tracing::info!("{place} is new, so the node starts empty");
        return Ok(());
    };
    if !config.backup_restore {
        return Err(format!(
            "{} has no store, but {place} has backups; set `backup-restore` to restore the last state, set \
             `join` if this is a member of a cluster, or choose a new `backup-to` to start empty",
            config.data.display()
        ));
    }
    restore(&backups, place, config, key)
}

/// `None` if the place is new.
fn existing_backups(place: &BackupPlace, config: &Config) -> Result<Option<Backups>, String> {
    if let Some(dir) = place.directory().filter(|dir| !dir.exists())
        && (config.backup_restore || may_be_unmounted(dir))
    {
        return Err(format!("`backup-to`: {place} is missing; mount it, or create it for a first start"));
    }
    if let Some(above) = place.directory().and_then(Path::parent)
        && Backups::open(above).is_ok()
        && Backups::open(place.clone()).is_err()
    {
        return Err(format!(
            "`backup-to`: {place} lies within the backups in {}; name those",
            above.display()
        ));
    }
    let unknown =
        |error| format!("the node has no store, and cannot tell whether `backup-to` has one: {error}");
    match Backups::open(place.clone()) {
        Ok(backups) if backups.numbers().map_err(unknown)?.is_empty() => Err(format!(
            "`backup-to`: {place} was used for backups, but has no generation; bring its folder `generations` \
             back, or choose a new place to start empty"
        )),
        Ok(backups) => Ok(Some(backups)),
        Err(Error::Invalid { .. }) => Ok(None),
        Err(error) => Err(unknown(error)),
    }
}

/// Whether the folder above a missing directory is missing or empty, as a mount point without its disk is.
fn may_be_unmounted(dir: &Path) -> bool {
    let above = dir.parent().filter(|above| !above.as_os_str().is_empty()).unwrap_or(Path::new("."));
    !above.read_dir().is_ok_and(|mut entries| entries.next().is_some())
}

fn restore(
    backups: &Backups,
    place: &BackupPlace,
    config: &Config,
    key: Option<MasterKey>,
) -> Result<(), String> {
    let failed = |error: Error| match error {
        Error::Invalid { option: "history", .. } => format!(
            "`backup-restore`: {place} has rival histories; run `esker restore` into the node's directory, which \
             names them"
        ),
        Error::Invalid { option: "accept_loss", what } => {
            format!("`backup-restore`: {what} (run `esker restore` into the node's directory)")
        }
        _ => format!("`backup-restore`: {error}"),
    };
    tracing::info!("restoring {} from {place}", config.data.display());
    let builder =
        table_formats::builder().memory_budget(usize::try_from(config.memory_budget).unwrap_or(usize::MAX));
    let builder = builder.table_io(config.table_io());
    let builder = for_replay(key.into_iter().fold(builder, Builder::encryption_key));
    let restored = backups.restore_until(None, Until::End, builder, &config.data).map_err(failed)?;
    restored.warnings.iter().for_each(|warning| tracing::info!("{warning}"));
    tracing::info!(
        "restored generation {} and the writes up to {}",
        restored.generation.number,
        restored.seqno
    );
    Ok(())
}

pub(super) fn start(db: &Db, place: BackupPlace, config: &Config) -> Result<ContinuousBackup, String> {
    let kept = SignedDuration::try_from(config.backup_keep).unwrap_or_default();
    tracing::info!("backing up continuously to {place}, and keeping the last {kept:#}");
    db.back_up_continuously(place, ContinuousOptions::new().keep_for(config.backup_keep))
        .map_err(|error| error.to_string())
}

/// Work that was cut off, such as a script or an adoption, may still write. Fails with `Busy` if it goes on.
fn send_all(backup: ContinuousBackup, db: &Db, patience: Duration) -> esker::Result<()> {
    let began = Instant::now();
    let left = || patience.saturating_sub(began.elapsed());
    let mut last = db.seqno();
    // `finish` meets the same error, and tries again.
    while backup.wait(left()).is_ok() && db.seqno() > last {
        last = db.seqno();
    }
    last = db.seqno();
    backup.finish(left())?;
    if db.seqno() > last { Err(Error::Busy { what: "writes have come after its backup" }) } else { Ok(()) }
}

/// Sends the last writes.
pub(super) async fn finish(
    backup: Option<ContinuousBackup>,
    db: &Db,
    patience: Duration,
) -> Result<(), String> {
    let Some(backup) = backup else { return Ok(()) };
    let db = db.clone();
    let why = match tasks::blocking(move || send_all(backup, &db, patience)).await {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(Error::Busy { .. })) => "they were not sent within `shutdown-timeout`".to_owned(),
        Ok(Err(error)) => error.to_string(),
        Err(panic) => panic.to_string(),
    };
    Err(format!(
        "the backup lacks the last writes ({why}); keep the node's directory, and start it again when it can \
         reach `backup-to`"
    ))
}
