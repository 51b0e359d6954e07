//! [`FileWatch`]: reloads the TLS files when they change. Established connections keep using the old
//! certificate.

use super::Tls;
use super::credentials::Credentials;
use super::files::Contents;
use crate::tasks;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How often the files are read. They are compared by content, because a link or a copy may keep the old
/// modification time.
const EVERY: Duration = Duration::from_secs(1);

/// The time after which rejected files are tried again. A certificate may have become valid in the meantime.
const AGAIN: Duration = Duration::from_secs(60);

/// How often the log says that a certificate expires soon.
const REMIND: Duration = Duration::from_secs(24 * 3600);

/// Watches the files of a node's certificate.
pub(crate) struct FileWatch {
    tls: Arc<Tls>,
    /// The file contents, or the read error, that were last loaded or rejected.
    handled: Result<Contents, String>,
    /// The result of the last read, if it differed from `handled`.
    seen: Option<Result<Contents, String>>,
    /// When the files in `handled` were rejected. `None` if they are in use.
    refused: Option<Instant>,
    reminded: Option<Instant>,
}

impl FileWatch {
    pub(super) fn new(tls: Arc<Tls>, used: Contents) -> FileWatch {
        FileWatch { tls, handled: Ok(used), seen: None, refused: None, reminded: None }
    }

    /// Runs until the future is dropped.
    pub(crate) async fn run(mut self) {
        loop {
            // Reading the files may block. The blocking task fails only if the process is about to end.
            let looked = tasks::blocking(move || {
                self.look();
                self
            });
            match looked.await {
                Ok(watch) => self = watch,
                Err(_) => return,
            }
            tokio::time::sleep(EVERY).await;
        }
    }

    fn look(&mut self) {
        let found = Contents::read(&self.tls.files);
        let again = self.refused.is_some_and(|at| at.elapsed() >= AGAIN);
        if found == self.handled && !again {
            self.seen = None;
        } else if found == self.handled || self.seen.as_ref() == Some(&found) {
            self.refused = (!self.take(&found)).then(Instant::now);
            self.handled = found;
        } else {
            // The three files are not replaced atomically. So use new contents only after two consecutive
            // reads agree.
            self.seen = Some(found);
        }
        self.remind();
    }

    /// Switches new connections to the files in `found`. Returns `false`, and keeps the old credentials, if
    /// the files are not valid.
    fn take(&self, found: &Result<Contents, String>) -> bool {
        let Tls { files, host, .. } = &*self.tls;
        let made = found.as_ref().map_err(String::clone).and_then(|new| Credentials::new(files, new, host));
        let refusal = made.as_ref().err().cloned();
        // A script may connect as soon as it sees the line in the log.
        self.tls.replace(made);
        match &refusal {
            None => {
                tracing::info!("new connections use the new certificate in {}", files.certificate.display())
            }
            Some(why) => tracing::error!(
                "the files of the certificate have changed, and the old ones stay in use: {why}"
            ),
        }
        refusal.is_none()
    }

    fn remind(&mut self) {
        let expires = self.tls.problems().into_iter().find(|problem| problem.kind == "certificate_expires");
        if let Some(problem) = expires
            && self.reminded.is_none_or(|last| last.elapsed() >= REMIND)
        {
            self.reminded = Some(Instant::now());
            tracing::warn!("{}", problem.text);
        }
    }
}
