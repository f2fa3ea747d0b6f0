//! The output of a run: a line for each step, the output of failed steps, and a summary of the
//! slowest, skipped and failed ones.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::step::{Outcome, Ran};
use crate::tally::{Tally, failed_tests};

/// How many of the slowest steps the summary lists.
const SLOWEST: usize = 15;

/// How many failed tests of one step the summary names.
const FAILURES_NAMED: usize = 5;

/// What ran so far.
pub(super) struct Report {
    began: Instant,
    tally: Tally,
    times: Vec<(Duration, String)>,
    /// The name of each step that skipped a test, with the reason.
    skips: Vec<String>,
    failed: Vec<String>,
}

impl Report {
    pub(super) fn new() -> Report {
        Report {
            began: Instant::now(),
            tally: Tally::default(),
            times: Vec::new(),
            skips: Vec::new(),
            failed: Vec::new(),
        }
    }

    /// Runs a preparation, such as a build, and records its duration.
    pub(super) fn time<T>(&mut self, name: &str, run: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let result = run();
        self.times.push((began.elapsed(), name.to_owned()));
        result
    }

    /// Prints how a step ended, and counts it.
    pub(super) fn add(&mut self, ran: Ran) {
        let Ran { name, outcome, tally, output, took } = ran;
        let word = match outcome {
            Outcome::Failed => "FAILED",
            _ if tally.passed == 0 && tally.skipped > 0 => "skipped",
            _ => "ok",
        };
        println!("{word:>7} {:6.1} s  {name}", took.as_secs_f64());
        if outcome == Outcome::Failed {
            println!("{output}");
            // A log is often cut to its end, which may lie far behind this output.
            let mut lines = vec![name.as_str()];
            lines.extend(failed_tests(&output).into_iter().take(FAILURES_NAMED));
            self.failed.push(lines.join("\n    "));
        }
        self.skips.extend(tally.reasons.iter().map(|reason| format!("{name}: {reason}")));
        self.tally.add(tally);
        self.times.push((took, name));
    }

    /// Returns each step that skipped a test so far, as `NAME: REASON`.
    pub(super) fn skips(&self) -> &[String] {
        &self.skips
    }

    /// Prints the summary.
    ///
    /// # Errors
    /// When a step failed, or no test was chosen.
    pub(super) fn finish(mut self) -> Result<()> {
        print!("{}", self.summary());
        ensure!(self.failed.is_empty(), "the steps that are named above failed");
        ensure!(
            self.tally.passed + self.tally.skipped > 0,
            "no test in these suites has such a name; --full runs all suites"
        );
        Ok(())
    }

    /// Sums up the times by test binary and variant, such as `durability (inline)`.
    fn totals(&self) -> Vec<String> {
        let mut totals: BTreeMap<String, Duration> = BTreeMap::new();
        for (took, name) in &self.times {
            let group = match name.split_once("::") {
                Some((binary, test)) => {
                    let variant = test.trim_start_matches(|c| c != ' ');
                    format!("{binary}{variant}")
                }
                None => name.clone(),
            };
            *totals.entry(group).or_default() += *took;
        }
        totals.iter().map(|(group, took)| format_time(*took, group)).collect()
    }

    fn summary(&mut self) -> String {
        self.times.sort_by_key(|(took, _)| Reverse(*took));
        let slowest = self.times.iter().take(SLOWEST).map(|(took, name)| format_time(*took, name));
        let slowest: Vec<String> = slowest.collect();
        let title = format!("The slowest steps of {} s", self.began.elapsed().as_secs());
        let mut text = String::new();
        for (title, lines) in [
            ("Total time of the steps, which overlap", &self.totals()),
            (title.as_str(), &slowest),
            ("Skipped", &self.skips),
            ("Failed", &self.failed),
        ] {
            if !lines.is_empty() {
                writeln!(text, "\n{title}:\n  {}", lines.join("\n  "))
                    .expect("a string takes text");
            }
        }

        format!(
            "{text}\n{} passed, {} failed, {} skipped\n",
            self.tally.passed, self.tally.failed, self.tally.skipped
        )
    }
}

fn format_time(took: Duration, name: &str) -> String {
    format!("{:6.1} s  {name}", took.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_summed_by_binary_and_variant() {
        let mut report = Report::new();
        for name in ["cli::a::b (inline)", "cli::c (inline)", "cli::c", "go client"] {
            report.times.push((Duration::from_secs(1), name.to_owned()));
        }
        assert_eq!(
            report.totals(),
            ["   1.0 s  cli", "   2.0 s  cli (inline)", "   1.0 s  go client"]
        );
    }

    #[test]
    fn the_summary_names_the_failed_tests_of_a_runner() {
        let output =
            "--- PASS: TestA (0.1s)\n--- FAIL: TestB (0.2s)\n    --- FAIL: TestB/c (0.2s)\nFAIL";
        let mut report = Report::new();
        report.add(Ran {
            name: "go client".to_owned(),
            outcome: Outcome::Failed,
            tally: Tally::of(output),
            output: output.to_owned(),
            took: Duration::from_secs(1),
        });

        let summary = report.summary();
        let failed = "Failed:\n  go client\n    TestB (0.2s)\n    TestB/c (0.2s)\n\n";
        assert!(summary.contains(failed), "{summary}");
    }

    #[test]
    fn the_summary_lists_the_slowest_steps_and_skip_reasons() {
        let passed = "test result: ok. 1 passed; 0 failed; 0 ignored";
        let mut report = Report::new();
        for (name, seconds, output) in [
            ("quick", 1, passed.to_owned()),
            ("browser", 2, format!("Skipped: no Chromium\n{passed}")),
        ] {
            let tally = Tally::of(&output);
            let took = Duration::from_secs(seconds);
            report.add(Ran {
                name: name.to_owned(),
                outcome: Outcome::Passed,
                tally,
                output,
                took,
            });
        }

        let end = "2.0 s  browser\n     1.0 s  quick\n\nSkipped:\n  browser: no Chromium\n\n1 \
            passed, 0 failed, 1 skipped\n";
        let summary = report.summary();
        assert!(summary.ends_with(end), "{summary}");
    }
}
