//! [`Mark`]: the file `RESTORING`, which every member has in its data directory while a restore is
//! unfinished.
//!
//! ```text
//!   BACKUP into CLUSTER      identifies the backup, and the cluster that takes it
//!   backup DESCRIPTION       for the operator; absent if release 0.1.1 began the restore
//!   through HOST:PORT        the node that takes the pairs; absent on that node itself
//! ```
//!
//! Only the node that takes the pairs lets a restore continue, and it is the first to remove its mark. So a
//! mark that another member has failed to remove never lets a restore write into a cluster that clients use.

use super::protocol::Announcement;
use crate::events::RestorePart;
use crate::server::Server;
use crate::tasks::HTTP_THREADS;
use esker::{Env as _, LocalEnv};
use std::fs;
use std::io;
use std::path::Path;

const FILE: &str = "RESTORING";

/// The content of the file.
#[derive(Debug)]
pub(crate) struct Mark {
    restore: String,
    description: Option<String>,
    through: Option<String>,
}

/// If the node with the data directory `data` holds an unfinished restore, returns a sentence that names the
/// backup and says what to do. Otherwise costs one system call.
pub(crate) fn unfinished_restore(data: &Path) -> Option<String> {
    let Mark { restore, description, through } = Mark::read(data)?;
    let backup = description.unwrap_or_else(|| format!("the backup {restore}"));
    let through = through.map_or_else(|| "this node".to_owned(), |address| format!("--at {address}"));
    Some(format!(
        "a restore of {backup} has not finished, so keys may be missing; if it does not run any more, repeat `esker cluster \
         restore` with {through}, or keep the keys as they are with `esker cluster restore --abandon`"
    ))
}

impl Mark {
    /// The mark for an announced restore into `cluster`. `through` is `None` on the node that takes the
    /// pairs.
    pub(super) fn new(announced: &Announcement, cluster: u128, through: Option<&str>) -> Mark {
        let line = |text: &str| text.replace(char::is_control, " ");
        Mark {
            restore: line(&format!("{} into {cluster:032x}", announced.backup)),
            description: announced.description.as_deref().map(line),
            through: through.map(line),
        }
    }

    /// A file that cannot be read still counts as a mark.
    fn read(data: &Path) -> Option<Mark> {
        let path = data.join(FILE);
        let text = match path.exists().then(|| fs::read_to_string(&path))? {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            text => text.unwrap_or_default(),
        };
        let field = |word| text.lines().skip(1).find_map(|line| line.strip_prefix(word)).map(str::to_owned);
        let restore = text.lines().next().unwrap_or("unknown").to_owned();
        Some(Mark { restore, description: field("backup "), through: field("through ") })
    }

    /// Whether this node has begun to take the pairs of the same restore.
    pub(super) fn is_continued(&self, server: &Server) -> bool {
        Mark::read(&server.config.data)
            .is_some_and(|found| found.restore == self.restore && found.through.is_none())
    }

    /// Writes the mark durably. A crash leaves the old mark or the new one.
    pub(super) async fn set(&self, server: &Server) -> Result<(), String> {
        let mut text = format!("{}\n", self.restore);
        text.extend(self.description.iter().map(|description| format!("backup {description}\n")));
        text.extend(self.through.iter().map(|address| format!("through {address}\n")));
        change(server, "write", |path| {
            let temporary = path.with_extension("new");
            let file = LocalEnv.create(&temporary)?;
            file.append(text.as_bytes())?;
            file.sync()?;
            LocalEnv.rename(&temporary, path)
        })
        .await
    }

    /// Removes the mark durably, if there is one: the restore is complete or abandoned.
    pub(crate) async fn clear(server: &Server) -> Result<(), String> {
        change(server, "remove", |path| match fs::remove_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        })
        .await?;
        server.events.end_of_restore().await;
        Ok(())
    }

    /// Makes this node act on its mark. If it takes the pairs, so do the members that have no mark.
    pub(crate) fn announce(server: &Server) {
        server.events.set_restore(match Mark::read(&server.config.data) {
            None => RestorePart::Nothing,
            Some(Mark { through: Some(_), .. }) => RestorePart::WasTold,
            Some(_) => RestorePart::TakesPairs,
        });
    }
}

async fn change(
    server: &Server,
    action: &str,
    work: impl FnOnce(&Path) -> io::Result<()>,
) -> Result<(), String> {
    let data = &server.config.data;
    let path = data.join(FILE);
    let changed = HTTP_THREADS.run(|| work(&path).and_then(|()| LocalEnv.sync_dir(data))).await;
    Mark::announce(server);
    changed.map_err(|error| format!("the node cannot {action} {}: {error}", path.display()))
}
