//! Counts tests from what test runners print: the closing lines of `cargo test` and of
//! `node --test` in its TAP and spec forms, and the line that `go test -v` has for each test.
//! pytest gets a closing line like cargo's from its `conftest.py`.

/// Tests that passed, failed and were skipped.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    /// Tests that passed.
    pub(crate) passed: u64,
    /// Tests that failed.
    pub(crate) failed: u64,
    /// Tests that did not run.
    pub(crate) skipped: u64,
    /// The reasons for the skips, if the runner printed them.
    pub(crate) reasons: Vec<String>,
}

impl Tally {
    /// Counts the tests in the output of a runner.
    pub(crate) fn of(output: &str) -> Tally {
        let mut tally = Tally::default();
        output.lines().for_each(|line| tally.read_line(line));
        // Rust's harness cannot skip a test that has begun: the test prints `Skipped: ` and passes.
        // It is the only test of its process.
        if (tally.passed, tally.skipped) == (1, 0) && !tally.reasons.is_empty() {
            (tally.passed, tally.skipped) = (0, 1);
        }
        tally
    }

    /// Counts a test that did not run.
    pub(crate) fn skip(&mut self, reason: String) {
        self.skipped += 1;
        self.reasons.push(reason);
    }

    /// Adds another runner's counts.
    pub(crate) fn add(&mut self, other: Tally) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
        self.reasons.extend(other.reasons);
    }

    fn read_line(&mut self, line: &str) {
        if let Some(counts) = line.strip_prefix("test result: ") {
            self.passed += number_before(counts, " passed");
            self.failed += number_before(counts, " failed");
            self.skipped += number_before(counts, " ignored");
        } else if let Some(counts) = line.strip_prefix("# ").or_else(|| line.strip_prefix("ℹ ")) {
            self.passed += number_after(counts, "pass ");
            self.failed += number_after(counts, "fail ");
            self.skipped += number_after(counts, "skipped ");
        } else if line.starts_with("--- PASS: ") {
            self.passed += 1;
        } else if line.starts_with("--- FAIL: ") {
            self.failed += 1;
        } else if let Some(test) = line.strip_prefix("--- SKIP: ") {
            self.skip(test.to_owned());
        } else if let Some(reason) =
            line.strip_prefix("Skipped: ").or_else(|| Some(line.split_once(" # SKIP ")?.1))
        {
            self.reasons.push(reason.to_owned());
        }
    }
}

/// Returns the names of the failed tests in the output of `go test -v`, `node --test` or pytest.
pub(crate) fn failed_tests(output: &str) -> Vec<&str> {
    let mut names = Vec::new();
    for line in output.lines().map(str::trim_start) {
        let prefixes = ["--- FAIL: ", "not ok ", "FAILED "];
        names.extend(prefixes.iter().find_map(|prefix| line.strip_prefix(prefix)));
    }
    names
}

/// Returns the number directly before `word`, or 0 if there is none.
fn number_before(text: &str, word: &str) -> u64 {
    let Some((before, _)) = text.split_once(word) else {
        return 0;
    };
    let digits = before.rsplit(|c: char| !c.is_ascii_digit()).next().unwrap_or_default();
    digits.parse().unwrap_or(0)
}

/// Returns the number in a text of the form `word NUMBER`, or 0 for any other text.
fn number_after(text: &str, word: &str) -> u64 {
    text.strip_prefix(word).and_then(|rest| rest.trim().parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closing_lines_are_counted_and_other_lines_are_not() {
        for (output, passed, failed, skipped) in [
            (
                "test result: ok. 12 passed; 0 failed; 1 ignored; 0 measured; 0 filtered out; \
                 finished in 0.01s",
                12,
                0,
                1,
            ),
            (
                "test result: FAILED. 3 passed; 2 failed; 0 ignored; 0 measured; 0 filtered out",
                3,
                2,
                0,
            ),
            (
                "Skipped: no Go\nSkipped: no Node\ntest result: ok. 1 passed; 0 failed; 0 ignored",
                0,
                0,
                1,
            ),
            ("Skipped: no openssl\ntest result: 1 passed; 0 failed; 1 ignored", 1, 0, 1),
            ("# pass 7", 7, 0, 0),
            ("# fail 1", 0, 1, 0),
            ("ok 3 - suite # SKIP no cargo\n# pass 1\n# skipped 1", 1, 0, 1),
            ("ℹ pass 4", 4, 0, 0),
            ("--- PASS: TestA (0.01s)", 1, 0, 0),
            ("--- FAIL: TestB (0.00s)", 0, 1, 0),
            ("--- SKIP: TestC (0.00s)", 0, 0, 1),
            ("    --- PASS: TestA/part (0.00s)", 0, 0, 0),
            ("# passing through 7", 0, 0, 0),
            ("test tests::a ... ok", 0, 0, 0),
            ("the test result: ok. 12 passed", 0, 0, 0),
            ("", 0, 0, 0),
        ] {
            let tally = Tally::of(output);
            assert_eq!(
                (tally.passed, tally.failed, tally.skipped),
                (passed, failed, skipped),
                "{output}"
            );
        }
    }
}
