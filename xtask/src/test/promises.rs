//! Checks that every CI run includes the tests that the table of promises in testing.md names.

use std::fs;

use anyhow::{Context, Result, ensure};

use super::binaries::Test;
use super::suites::Suite;
use crate::step::root;

const PAGE: &str = "docs/contributing/testing.md";
const HEADING: &str = "## Promises";

/// Checks the table against all tests of the workspace.
///
/// # Errors
/// When a name in the table matches no test, or a test that runs only nightly.
pub(super) fn check(tests: &[Test]) -> Result<()> {
    let page = fs::read_to_string(root().join(PAGE)).context(PAGE)?;
    let tests: Vec<_> = tests.iter().map(|test| (test.name(), Suite::of(test))).collect();
    check_page(&page, &tests).context(PAGE)
}

fn check_page(page: &str, tests: &[(String, Suite)]) -> Result<()> {
    let (_, rest) = page.split_once(HEADING).context("the section on promises is missing")?;
    let section = rest.lines().take_while(|line| !line.starts_with('#'));
    for row in section.filter(|line| line.starts_with('|')) {
        for prefix in row.split('`').filter(|text| text.contains("::")) {
            let named: Vec<_> = tests.iter().filter(|(name, _)| name.starts_with(prefix)).collect();
            ensure!(!named.is_empty(), "no test's name starts with {prefix}");
            for (name, suite) in named {
                ensure!(
                    !matches!(suite, Suite::Slow | Suite::Release),
                    "{name} guards a promise, so it cannot be in a nightly suite"
                );
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_promised_test_must_exist_and_run_every_time() {
        let page = "## Promises\n| `init` works | `gen::init::` |\n## Other\n| `other::` |\n";
        for (name, suite, is_accepted) in [
            ("gen::init::works", Suite::Standard, true),
            ("gen::init::works", Suite::Slow, false),
            ("gen::renamed::works", Suite::Standard, false),
        ] {
            let checked = check_page(page, &[(name.to_owned(), suite)]);
            assert_eq!(checked.is_ok(), is_accepted, "{name} in {suite:?}");
        }
    }
}
