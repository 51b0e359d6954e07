//! Reloads the users from the configuration file while the server runs. Other options are read only at the
//! start.

use crate::access::admission;
use crate::config::{Config, Sources};
use crate::server::Server;
use crate::tasks;
use std::sync::Arc;
use std::time::Duration;

/// How often the file is read.
const EVERY: Duration = Duration::from_secs(1);

/// Reads the configuration file once a second, and replaces the server's users if they have changed. Runs
/// until the future is dropped.
pub(super) async fn watch_users(server: Arc<Server>, sources: Sources) {
    // Watch only a regular file: a pipe can be read only once.
    if !sources.file.as_ref().is_some_and(|file| file.is_file()) {
        return;
    }
    let sources = Arc::new(sources);
    let (mut handled, mut seen) = (None, None);
    loop {
        let (read, running) = (sources.clone(), server.clone());
        let Ok(found) = tasks::blocking(move || read.load_access(&running.config)).await else { return };
        let users = found.as_ref().map(|config| (config.password.clone(), config.users.clone()));
        let users = Some(users.map_err(ToString::to_string));
        if users == handled {
            seen = None;
        } else if users == seen {
            match found.and_then(|config| apply(&server, &config)) {
                Ok(true) => tracing::info!("the users in the configuration have changed, and are in force"),
                Ok(false) => {}
                Err(why) => {
                    tracing::error!("the configuration has changed, and the users stay as they were: {why}")
                }
            }
            handled = users;
        } else {
            // An editor may have written only part of the file. So apply a change only after two consecutive
            // reads agree.
            seen = users;
        }
        tokio::time::sleep(EVERY).await;
    }
}

/// Puts the users of `config` in force, and returns whether they have changed. The password may also be the
/// secret of the nodes, so a revoked one lets no further node in.
fn apply(server: &Server, config: &Config) -> Result<bool, String> {
    let has_changed = server.access.replace(config)?;
    server.node.set_admission(admission(config));
    Ok(has_changed)
}
