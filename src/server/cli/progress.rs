//! Progress bars. They are shown only on a terminal.

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use std::io::IsTerminal as _;
use std::thread;
use std::time::Duration;

fn bar(len: Option<u64>, template: &str, what: &str) -> ProgressBar {
    if !std::io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let bar = ProgressBar::with_draw_target(len, ProgressDrawTarget::stderr_with_hz(10));
    if let Ok(style) = ProgressStyle::with_template(template) {
        // These characters work on every terminal.
        bar.set_style(style.progress_chars("=> ").tick_chars("-\\|/ "));
    }
    bar.set_message(what.to_owned());
    keep_moving(&bar);
    bar
}

/// Redraws the bar regularly. If no thread can be created, the bar is redrawn only when it advances.
fn keep_moving(bar: &ProgressBar) {
    let bar = bar.downgrade();
    let _ = thread::Builder::new().spawn(move || {
        while let Some(bar) = bar.upgrade().filter(|bar| !bar.is_finished()) {
            bar.tick();
            drop(bar);
            thread::sleep(Duration::from_millis(200));
        }
    });
}

/// A bar that counts bytes. Without a known length it shows only the count.
pub(crate) fn bytes(what: &str, len: Option<u64>) -> ProgressBar {
    match len {
        Some(_) => bar(len, "{msg} {wide_bar} {bytes}/{total_bytes} {bytes_per_sec} {eta}", what),
        None => bar(None, "{spinner} {msg} {bytes} {bytes_per_sec}", what),
    }
}

/// A bar that counts steps.
pub(crate) fn steps(what: &str, len: u64) -> ProgressBar {
    bar(Some(len), "{msg} {wide_bar} {human_pos}/{human_len} {eta}", what)
}

/// A spinner, for work of unknown length.
pub(crate) fn spinner(what: &str) -> ProgressBar {
    bar(None, "{spinner} {msg} {elapsed}", what)
}

/// Runs `work` with a bar. It reports how many steps are done, and how many it expects.
pub(crate) fn counting<T>(what: &str, work: impl FnOnce(&mut dyn FnMut(u64, u64)) -> T) -> T {
    let bar = steps(what, 0);
    let result = work(&mut |done, all| {
        bar.set_length(all);
        bar.set_position(done);
    });
    bar.finish_and_clear();
    result
}
