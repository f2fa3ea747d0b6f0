//! Reports on a `--where` search on stderr: progress on a terminal, and finally the messages that
//! could not be evaluated.

use std::sync::{Mutex, MutexGuard, PoisonError};

use indicatif::{HumanCount, ProgressBar};
use qwerq::Searched;

use super::{Output, note, progress};
use crate::failure::Failure;

/// Accumulates search statistics. The summary is printed on drop, so it also appears after an
/// error.
pub struct SearchReport {
    bar: ProgressBar,
    total: Mutex<Searched>,
}

impl SearchReport {
    /// Creates a report that stays hidden until the first search step.
    #[expect(clippy::new_without_default, reason = "it begins to draw on the terminal")]
    pub fn new() -> SearchReport {
        SearchReport::on(progress::counter("{spinner} searching ({elapsed}){msg}", true))
    }

    /// Shows the progress as the `{msg}` of an existing progress bar.
    pub fn on(bar: ProgressBar) -> SearchReport {
        SearchReport { bar, total: Mutex::default() }
    }

    pub fn step(&self, step: &Searched) {
        let mut total = self.total();
        if total.unevaluated == 0 {
            total.reason.clone_from(&step.reason);
        }
        total.read += step.read;
        total.unevaluated += step.unevaluated;
        total.left = step.left;
        self.bar.set_message(format!(
            ": {} read, at most {} left",
            HumanCount(total.read),
            HumanCount(step.left)
        ));
    }

    /// Prints lines of JSON, and hides the progress meanwhile.
    pub fn print(&self, output: &mut Output, lines: &[String]) -> Result<(), Failure> {
        let mut print = || {
            lines.iter().try_for_each(|line| output.bytes_line(line)).and_then(|()| output.flush())
        };
        // The bar is drawn again afterwards, so a command without a search must not touch it.
        if lines.is_empty() || self.total().read == 0 { print() } else { self.bar.suspend(print) }
    }

    /// Prints the summary and returns the totals, or `None` if the broker read no messages.
    pub fn end(self) -> Option<qwerq_json::Searched> {
        let mut sum = None;
        qwerq_json::Searched::add(
            &mut sum,
            Some(self.total().clone()).filter(|total| total.read > 0),
        );
        sum
    }

    fn total(&self) -> MutexGuard<'_, Searched> {
        self.total.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for SearchReport {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
        note_unevaluated(&self.total());
    }
}

/// Reports how many messages the broker could not evaluate, if there were any.
pub fn note_unevaluated(Searched { unevaluated, reason, .. }: &Searched) {
    match unevaluated {
        0 => {}
        1 => note(format!("1 message could not be evaluated and does not match: {reason}")),
        _ => note(format!(
            "{unevaluated} messages could not be evaluated and do not match; the first: {reason}"
        )),
    }
}
