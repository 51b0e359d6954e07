//! [`Panics`]: contains a panic of a hook to the key or the table that it was called for.
//!
//! The data that made a hook panic is still there at the next attempt, and at the next opening. If the panic
//! ended the job, the store could never be written again. So the job goes on, and keeps everything that the
//! hook should have decided about.

use crate::error::Error;
use crate::error::shown;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};

/// Calls the hooks of one job, and reports the first that fails. The default reports to nobody.
#[derive(Default)]
pub(crate) struct Panics {
    report: Option<Box<dyn Fn(String) + Send + Sync>>,
    has_failed: AtomicBool,
}

impl Panics {
    /// `report` gets a sentence that says what happened.
    pub(crate) fn new(report: impl Fn(String) + Send + Sync + 'static) -> Panics {
        Panics { report: Some(Box::new(report)), has_failed: AtomicBool::new(false) }
    }

    /// Returns the result of `hook`, or `None` if it panics. `who` names the hook, and `key` what it was
    /// called for.
    #[inline]
    pub(crate) fn call<T>(
        &self,
        who: &'static str,
        key: Option<&[u8]>,
        hook: impl FnOnce() -> T,
    ) -> Option<T> {
        let failed = |panic: Box<_>| self.fail(&Error::panicked(who, &*panic).to_string(), key);
        catch_unwind(AssertUnwindSafe(hook)).map_err(failed).ok()
    }

    /// Notes that the answer of a hook cannot be used.
    #[cold]
    pub(crate) fn fail(&self, what: &str, key: Option<&[u8]>) {
        if !self.has_failed.swap(true, Ordering::Relaxed)
            && let Some(report) = &self.report
        {
            let at = key.map(|key| format!(" (at the key `{}`)", shown(key))).unwrap_or_default();
            report(format!("{what}{at}; all entries are kept"));
        }
    }

    /// Whether a hook has failed.
    pub(crate) fn any(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }
}
