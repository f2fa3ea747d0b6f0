//! Progress indicators on stderr. They appear only on a terminal, and are cleared when the work
//! finishes.

use std::io::{self, IsTerminal};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

/// Creates a spinner for work of unknown length. `template` is an indicatif template, such as
/// `{spinner} redriving ({elapsed})`.
pub fn spinner(template: &str) -> ProgressBar {
    let is_shown = io::stderr().is_terminal();
    let spinner = bar(template, is_shown);
    if is_shown {
        spinner.enable_steady_tick(Duration::from_millis(250));
    }
    spinner
}

/// Creates a progress counter. It is hidden if `is_wanted` is false, for example while the user is
/// typing input.
pub fn counter(template: &str, is_wanted: bool) -> ProgressBar {
    bar(template, is_wanted && io::stderr().is_terminal())
}

fn bar(template: &str, is_shown: bool) -> ProgressBar {
    if !is_shown {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template(template).expect("the template is well-formed");
    ProgressBar::no_length().with_style(style).with_finish(ProgressFinish::AndClear)
}
