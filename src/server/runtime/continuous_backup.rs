//! The option `backup-to`: the node backs up its store continuously.

use crate::backup::place;
use crate::config::{Config, Retention};
use crate::tasks;
use esker::Db;
use esker::tools::{BackupPlace, ContinuousBackup, ContinuousOptions};
use jiff::SignedDuration;
use std::time::Duration;

/// Checks the settings, before the store is opened. A place that is away does not keep the node from starting.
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

pub(super) fn start(db: &Db, place: BackupPlace, config: &Config) -> Result<ContinuousBackup, String> {
    let kept = match config.backup_keep {
        Retention::Span(span) => format!("the last {:#}", SignedDuration::try_from(span).unwrap_or_default()),
        Retention::Unclear(_) => "everything".to_owned(),
    };
    tracing::info!("backing up continuously to {place}, and keeping {kept}");
    db.back_up_continuously(place, ContinuousOptions::new().keep_for(config.backup_keep.span()))
        .map_err(|error| error.to_string())
}

/// Sends the last writes.
pub(super) async fn finish(backup: Option<ContinuousBackup>, patience: Duration) -> Result<(), String> {
    let Some(backup) = backup else { return Ok(()) };
    let why = match tasks::blocking(move || backup.finish(patience)).await {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(error)) => error.to_string(),
        Err(panic) => panic.to_string(),
    };
    Err(format!(
        "the backup lacks the last writes ({why}); keep the node's directory, and start it again when it can \
         reach `backup-to`"
    ))
}
