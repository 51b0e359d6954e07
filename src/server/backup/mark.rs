//! [`Mark`]: what every member has in its store while a restore is unfinished. So every copy of that store
//! has it too. It is the only value in a keyspace of its own:
//!
//! ```text
//!   BACKUP into CLUSTER      identifies the backup, and the cluster that takes it
//!   backup DESCRIPTION       for the operator; absent if release 0.1.1 began the restore
//!   through HOST:PORT        the node that takes the pairs; absent on that node itself
//! ```
//!
//! No pair is written before half of the members have the mark. While they do, all members refuse clients,
//! and the restore continues through any of them. It also does through the node that has taken its pairs,
//! whose mark goes first. So a mark that a member has failed to remove never lets a restore write into a
//! cluster that clients use.

use super::protocol::Announcement;
use crate::events::RestorePart;
use crate::server::Server;
use crate::tasks::HTTP_THREADS;
use esker::env::{Env as _, LocalEnv};
use esker::{Db, Durability, Error, KeyspaceOptions, Writable, WriteOptions};
use std::{fs, io};

const KEYSPACE: &str = "esker.restore";
const KEY: &str = "mark";

/// Releases up to 0.1.4 kept the same text in this file of the data directory.
const OLD_FILE: &str = "RESTORING";

/// See the head of this file.
#[derive(Debug)]
pub(crate) struct Mark {
    restore: String,
    description: Option<String>,
    through: Option<String>,
}

/// If the store of a node holds an unfinished restore, returns a sentence that names the backup and says what
/// to do.
pub(crate) fn unfinished_restore(db: &Db) -> Option<String> {
    let Mark { restore, description, .. } = Mark::read(db)?;
    let backup = description.unwrap_or_else(|| format!("the backup {restore}"));
    Some(format!(
        "a restore of {backup} has not finished, so keys may be missing; if it does not run any more, repeat `esker cluster \
         restore`, or keep the keys as they are with `esker cluster restore --abandon`"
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

    /// A mark that cannot be read still counts.
    fn read(db: &Db) -> Option<Mark> {
        let text = match db.keyspace(KEYSPACE).and_then(|keyspace| keyspace.get(KEY)) {
            Ok(Some(text)) => String::from_utf8_lossy(&text).into_owned(),
            Ok(None) | Err(Error::NoSuchKeyspace { .. }) => old_file(db)?,
            Err(_) => String::new(),
        };
        let field = |word| text.lines().skip(1).find_map(|line| line.strip_prefix(word)).map(str::to_owned);
        let restore = text.lines().next().unwrap_or("unknown").to_owned();
        Some(Mark { restore, description: field("backup "), through: field("through ") })
    }

    /// Whether this node has begun to take the pairs of the same restore.
    pub(super) fn is_continued(&self, server: &Server) -> bool {
        Mark::read(&server.db).is_some_and(|found| found.restore == self.restore && found.through.is_none())
    }

    /// Whether this node has the mark of the same restore, in either form.
    pub(super) fn is_set(&self, server: &Server) -> bool {
        Mark::read(&server.db).is_some_and(|found| found.restore == self.restore)
    }

    /// Writes the mark durably. A crash leaves the old mark or the new one.
    pub(super) async fn set(&self, server: &Server) -> Result<(), String> {
        let mut text = format!("{}\n", self.restore);
        text.extend(self.description.iter().map(|description| format!("backup {description}\n")));
        text.extend(self.through.iter().map(|address| format!("through {address}\n")));
        change(server, "write", |db| write(db, &text)).await
    }

    /// Moves the mark of an earlier release into the store.
    pub(crate) fn migrate(db: &Db) -> Result<(), String> {
        let Some(text) = old_file(db) else { return Ok(()) };
        let failed = |why: String| format!("cannot move the file {OLD_FILE} into the store: {why}");
        write(db, &text).map_err(|error| failed(error.to_string()))?;
        let removed = fs::remove_file(db.path().join(OLD_FILE)).and_then(|()| LocalEnv.sync_dir(db.path()));
        removed.map_err(|error| failed(error.to_string()))
    }

    /// Removes the mark durably, if there is one: the restore is complete or abandoned.
    pub(crate) async fn clear(server: &Server) -> Result<(), String> {
        change(server, "remove", |db| match db.keyspace(KEYSPACE) {
            Err(Error::NoSuchKeyspace { .. }) => Ok(()),
            _ => db.drop_keyspace(KEYSPACE),
        })
        .await
    }

    /// Makes this node act on its mark. If it takes the pairs, so do the members that have no mark.
    pub(crate) fn announce(server: &Server) {
        server.events.set_restore(match Mark::read(&server.db) {
            None => RestorePart::Nothing,
            Some(Mark { through: Some(_), .. }) => RestorePart::WasTold,
            Some(_) => RestorePart::TakesPairs,
        });
    }
}

fn old_file(db: &Db) -> Option<String> {
    let path = db.path().join(OLD_FILE);
    match path.exists().then(|| fs::read_to_string(&path))? {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        text => Some(text.unwrap_or_default()),
    }
}

fn write(db: &Db, text: &str) -> esker::Result<()> {
    db.keyspace_or_create(KEYSPACE, KeyspaceOptions::new())?
        .with(WriteOptions::new(Durability::Synced))
        .put(KEY, text)
}

async fn change(
    server: &Server,
    action: &str,
    work: impl FnOnce(&Db) -> esker::Result<()>,
) -> Result<(), String> {
    let changed = HTTP_THREADS.run(|| work(&server.db)).await;
    Mark::announce(server);
    changed.map_err(|error| format!("the node cannot {action} the mark of the restore: {error}"))
}
