//! The option `backup-to`: the node backs up its store continuously.

use crate::backup::{for_replay, place};
use crate::config::{Config, Retention};
use crate::tasks;
use esker::encryption::MasterKey;
use esker::tools::{BackupPlace, ContinuousBackup, ContinuousOptions, Until};
use esker::{Backups, Builder, Db, Error};
use jiff::SignedDuration;
use std::time::{Duration, Instant};

/// Checks the settings, before the store is opened. A place that is away does not keep the node from
/// starting.
pub(super) fn place_of(config: &Config) -> Result<Option<BackupPlace>, String> {
    if !config.has_backup() {
        return Ok(None);
    }
    if config.is_cache() {
        return Err(
            "a cache keeps its pairs only in memory, and has no backup; leave out `backup-to` or `maxmemory`"
                .to_owned(),
        );
    }
    place(&config.backup_to).map(Some).map_err(|why| format!("`backup-to`: {why}"))
}

/// The option `backup-restore`. Unless the place is known to have no backups, the node does not start empty.
pub(super) fn restore_if_empty(
    place: Option<BackupPlace>,
    config: &Config,
    key: Option<MasterKey>,
) -> Result<(), String> {
    let place = place.ok_or("`backup-restore` needs `backup-to`")?;
    if config.data.join("CURRENT").exists() {
        return Ok(());
    }
    if !config.join.is_empty() {
        return Err("a node that joins gets its data from the cluster; leave out `backup-restore`".to_owned());
    }
    if place.directory().is_some_and(|dir| !dir.is_dir()) {
        return Err(format!(
            "`backup-restore`: {place} is missing; mount it, or create it for a first start"
        ));
    }
    let failed = |error: Error| match error {
        Error::Invalid { option: "history", .. } => format!(
            "`backup-restore`: {place} has rival histories; run `esker restore` into the node's directory, which \
             names them"
        ),
        _ => format!("`backup-restore`: {error}"),
    };
    let backups = match Backups::open(place.clone()) {
        Ok(backups) if backups.numbers().map_err(failed)?.is_empty() => {
            return Err(format!(
                "`backup-restore`: {place} was used for backups, but has no generation; bring its folder \
                 `generations` back, or start once without this option"
            ));
        }
        Ok(backups) => backups,
        Err(Error::Invalid { .. }) => {
            tracing::info!("{place} has no backups, so the node starts empty");
            return Ok(());
        }
        Err(error) => return Err(failed(error)),
    };
    tracing::info!("restoring {} from {place}", config.data.display());
    let builder = Db::builder().memory_budget(usize::try_from(config.memory_budget).unwrap_or(usize::MAX));
    let builder = builder.table_io(config.table_io());
    let builder = for_replay(key.into_iter().fold(builder, Builder::encryption_key));
    let restored = backups.restore_until(None, Until::End, builder, &config.data).map_err(failed)?;
    restored.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    tracing::info!(
        "restored generation {} and the writes up to {}",
        restored.generation.number,
        restored.seqno
    );
    Ok(())
}

pub(super) fn start(db: &Db, place: BackupPlace, config: &Config) -> Result<ContinuousBackup, String> {
    let kept = match config.backup_keep {
        Retention::Span(span) => format!("the last {:#}", SignedDuration::try_from(span).unwrap_or_default()),
        Retention::Unclear(_) => "everything".to_owned(),
    };
    tracing::info!("backing up continuously to {place}, and keeping {kept}");
    db.back_up_continuously(place, ContinuousOptions::new().keep_for(config.backup_keep.span()))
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
