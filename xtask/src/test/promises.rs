//! Checks that every CI run includes the tests that the table of promises in testing.md names,
//! and skips none of them.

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

/// Checks the table against the skipped steps of a run, each of which starts with its test's name.
///
/// # Errors
/// When the table names a skipped test.
pub(super) fn check_skips(skips: &[String]) -> Result<()> {
    let page = fs::read_to_string(root().join(PAGE)).context(PAGE)?;
    check_page_skips(&page, skips).context(PAGE)
}

fn check_page_skips(page: &str, skips: &[String]) -> Result<()> {
    for prefix in prefixes(page)? {
        for skip in skips {
            ensure!(!skip.starts_with(prefix), "a test that guards a promise was skipped: {skip}");
        }
    }
    Ok(())
}

/// Returns the prefixes of test names in the table.
fn prefixes(page: &str) -> Result<Vec<&str>> {
    let (_, rest) = page.split_once(HEADING).context("the section on promises is missing")?;
    let section = rest.lines().take_while(|line| !line.starts_with('#'));
    let rows = section.filter(|line| line.starts_with('|'));
    Ok(rows.flat_map(|row| row.split('`')).filter(|text| text.contains("::")).collect())
}

fn check_page(page: &str, tests: &[(String, Suite)]) -> Result<()> {
    for prefix in prefixes(page)? {
        let named: Vec<_> = tests.iter().filter(|(name, _)| name.starts_with(prefix)).collect();
        ensure!(!named.is_empty(), "no test's name starts with {prefix}");
        for (name, suite) in named {
            ensure!(
                !matches!(suite, Suite::Slow | Suite::Release),
                "{name} guards a promise, so it cannot be in a nightly suite"
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_test_outside_the_table_may_be_skipped() {
        let page = "## Promises\n| kills | `durability::kill::` |\n\nNot `durability::power::`.\n";
        for (skip, is_accepted) in [
            ("durability::kill::works (inline): no disk", false),
            ("durability::power::works: no disk", true),
        ] {
            assert_eq!(check_page_skips(page, &[skip.to_owned()]).is_ok(), is_accepted, "{skip}");
        }
    }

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
