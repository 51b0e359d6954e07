//! The option `backup-to`: the node backs up its store continuously.

use crate::backup::place;
use crate::config::Config;
use crate::tasks;
use esker::Db;
use esker::tools::{BackupPlace, ContinuousBackup, ContinuousOptions};
use std::time::Duration;

/// Checks the settings, before the store is opened. A place that is away does not keep the node from starting.
pub(super) fn place_of(config: &Config) -> Result<Option<BackupPlace>, String> {
    if config.backup_to.as_os_str().is_empty() {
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
    tracing::info!("backing up continuously to {place}");
    db.back_up_continuously(place, ContinuousOptions::new().keep_for(config.backup_keep))
        .map_err(|error| error.to_string())
}

/// Sends the last writes.
pub(super) async fn finish(backup: Option<ContinuousBackup>, patience: Duration) {
    let Some(backup) = backup else { return };
    if let Ok(Err(error)) = tasks::blocking(move || backup.finish(patience)).await {
        tracing::warn!("the backup lacks the last writes until the next start: {error}");
    }
}
