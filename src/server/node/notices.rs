//! [`Notices`]: logs a node's notices without repeating the same warning too often.

use esker_cluster::Notice;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// How long repeats of a warning are suppressed. A misconfigured node can cause a warning with each of its
/// messages.
const QUIET: Duration = Duration::from_secs(10);

/// How many recent warnings are remembered.
const REMEMBERED: usize = 32;

/// Logs the notices of a node.
#[derive(Debug, Default)]
pub(super) struct Notices {
    recent: VecDeque<(String, Instant)>,
}

impl Notices {
    /// Logs a notice. Returns its text if the node cannot continue after it.
    pub(super) fn log(&mut self, notice: Notice) -> Option<String> {
        match notice {
            Notice::Fatal(why) => {
                tracing::error!("{why}");
                return Some(why);
            }
            Notice::Info(what) => tracing::info!("{what}"),
            Notice::Warning(what) => self.warn(what),
            Notice::Divided { epoch, other } => {
                self.warn(format!("node {other} keeps another state of the cluster under the epoch {epoch}"));
            }
            _ => {}
        }
        None
    }

    fn warn(&mut self, what: String) {
        self.recent.retain(|(_, at)| at.elapsed() < QUIET);
        if self.recent.iter().any(|(said, _)| *said == what) {
            return;
        }
        tracing::warn!("{what}");
        if self.recent.len() == REMEMBERED {
            self.recent.pop_front();
        }
        self.recent.push_back((what, Instant::now()));
    }
}
