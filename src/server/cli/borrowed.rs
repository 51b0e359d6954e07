//! [`Borrowed`]: a short-lived checkpoint, through which a command reads a store that a server has open.
//!
//! The server writes the checkpoint into its own data directory, and the command copies it from there. So no
//! request can make the server write elsewhere, and the copy is made with the permissions of the user who
//! runs the command.

use super::cluster::ask_for_checkpoint;
use super::failure::Failure;
use super::output::say;
use super::store::Location;
use crate::database::now_ms;
use clap::{Args, ValueHint};
use esker::Db;
use std::path::{Path, PathBuf};

/// Where a server puts its checkpoints, in its data directory.
const DIRECTORY: &str = "checkpoints";

/// The prefix of the names of borrowed checkpoints. The time in milliseconds and the process id follow.
const PREFIX: &str = "borrowed-";

/// The age in milliseconds at which a borrowed checkpoint is stale. A command that still reads it by then has
/// its files open.
const STALE_AFTER: u64 = 120_000;

/// The server that has the store open.
#[derive(Args)]
pub(super) struct Server {
    /// The HTTP address of the server that has the store open, so that the copy includes keyspaces without a
    /// log. Begin it with `https://` for TLS. It must run on this machine.
    #[arg(long, value_name = "HOST:PORT")]
    at: Option<String>,
    /// With --at: the file of the authority that signs the server's certificate. [env: ESKER_TLS_CA]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::AnyPath, requires = "at")]
    ca: Option<PathBuf>,
    /// With --at: the user, if the server has passwords. [env: ESKER_USER, or ESKER_PASSWORD]
    #[arg(long, value_name = "NAME:PASSWORD", requires = "at")]
    user: Option<String>,
}

/// A checkpoint that is removed when this value is dropped. Close the checkpoint's store before that.
pub(super) struct Borrowed {
    pub(super) location: Location,
}

impl Server {
    /// Asks the server for a checkpoint of `store`. Returns `None` if `--at` was not given.
    pub(super) fn borrow(&self, store: &Location) -> Result<Option<Borrowed>, Failure> {
        let Some(at) = &self.at else { return Ok(None) };
        // The server's store is locked. But this names another engine before anything is asked of the server.
        if let Err(error @ esker::Error::NotEmpty { .. }) = Db::builder().read_only(true).open(&store.db) {
            return Err(error.into());
        }
        std::fs::metadata(store.db.join("CURRENT"))
            .map_err(|error| Failure::file("find a store in", &store.db, &error))?;
        let directory = store.db.join(DIRECTORY);
        remove_stale(&directory);
        let name = format!("{PREFIX}{}-{}", now_ms(), std::process::id());
        let message = ask_for_checkpoint(at.clone(), self.ca.clone(), self.user.clone(), &name)?;
        let db = directory.join(name);
        if !db.is_dir() {
            let store = store.db.display();
            return Err(Failure::new(format!(
                "the server at {at} does not run on {store}; give its data directory with --db, and delete the checkpoint that it made ({message})"
            )));
        }
        Ok(Some(Borrowed { location: Location { db, keys: store.keys.clone() } }))
    }
}

impl Drop for Borrowed {
    fn drop(&mut self) {
        if let Err(error) = Db::destroy(&self.location.db) {
            say(&format!(
                "note: delete {}, which is not needed any more: {error}",
                self.location.db.display()
            ));
        }
    }
}

fn remove_stale(directory: &Path) {
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        let made = |name: &str| name.strip_prefix(PREFIX)?.split_once('-')?.0.parse::<u64>().ok();
        let age = entry.file_name().to_str().and_then(made).map(|made| now_ms().saturating_sub(made));
        if age.is_some_and(|age| age > STALE_AFTER) {
            // This fails if a command has the checkpoint open for writing.
            let _ = Db::destroy(entry.path());
        }
    }
}
