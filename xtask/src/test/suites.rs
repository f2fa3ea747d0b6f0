//! Assigns every Rust test to exactly one suite, by its place.
//!
//! The manifests decide what plain `cargo test` runs: that is the suite `quick`. Any other test is
//! in `standard`, unless it is inside a module with one of the names in [`MODULES`]. For example,
//! `docs::slow::chart::*` and `gen::merges::slow::*` are in the suite `slow`.

use anyhow::{Result, ensure};

use super::binaries::Test;

/// A set of tests that can be run by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Suite {
    /// What plain `cargo test` runs.
    Quick,
    /// The other end-to-end tests, the simulations, and the clients in all four languages.
    Standard,
    /// The outbox, the example shop and a projection, with PostgreSQL.
    Database,
    /// A rolling upgrade from the last release, and that release's client tests.
    Compat,
    /// Tests that use public schemas or third-party tools, try many inputs, or build further
    /// projects.
    Slow,
    /// Load, memory, packages and the image, which need a release build.
    Release,
}

impl Suite {
    /// The suite that a test belongs to.
    pub(super) fn of(test: &Test) -> Suite {
        match placement(&test.path) {
            Some((suite, _)) => suite,
            None if test.binary.runs_by_default => Suite::Quick,
            None => Suite::Standard,
        }
    }
}

/// How a test runs within its suite.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// It runs beside other tests.
    Parallel,
    /// It runs alone, because it could exceed its timeout beside other tests.
    Serial,
    /// It gets the binary of the last release in `QWERQ_OLDER_BINARY`. In `slow`, it runs alone.
    WithLastRelease,
}

impl Mode {
    /// The mode in which a test runs.
    pub(super) fn of(test: &Test) -> Mode {
        placement(&test.path).map_or(Mode::Parallel, |(_, mode)| mode)
    }
}

/// The module names that assign tests to a suite. The innermost of them in a test's path decides.
const MODULES: [(&str, Suite, Mode); 7] = [
    ("database", Suite::Database, Mode::Parallel),
    ("compat", Suite::Compat, Mode::WithLastRelease),
    ("slow", Suite::Slow, Mode::Parallel),
    ("slow_compat", Suite::Slow, Mode::WithLastRelease),
    // For tests that run cargo, which locks the target directory.
    ("slow_serial", Suite::Slow, Mode::Serial),
    ("release", Suite::Release, Mode::Parallel),
    // For tests that keep several cores busy for minutes.
    ("release_serial", Suite::Release, Mode::Serial),
];

/// Returns the suite and mode that the modules in a test's path assign, if any.
///
/// The modules outside a `mod tests` belong to the program, and are ignored. So the unit tests of
/// xtask's module `release` are not in the suite `release`.
fn placement(path: &str) -> Option<(Suite, Mode)> {
    let modules = path.rsplit("::").skip(1).take_while(|module| *module != "tests");
    for module in modules {
        if let Some((_, suite, mode)) = MODULES.iter().find(|(name, ..)| *name == module) {
            return Some((*suite, *mode));
        }
    }
    None
}

/// The name prefixes of long tests that only compute: they neither sleep nor have a timeout.
const BACKGROUND: [&str; 3] =
    ["client_cargo::ui::drift_", "simulation::", crate::simulate::CLUSTER_TEST];

/// Returns whether a test runs at the lowest priority, while the other tests wait for their brokers.
pub(super) fn runs_in_background(test: &Test) -> bool {
    let name = test.name();
    BACKGROUND.iter().any(|prefix| name.starts_with(prefix))
}

/// Checks that the tests which xtask names exist, and that plain `cargo test` runs no test of a
/// later suite.
pub(super) fn check(tests: &[Test]) -> Result<()> {
    let names: Vec<String> = tests.iter().map(Test::name).collect();
    let listed = BACKGROUND.into_iter().chain(crate::simulate::NEW_SEEDS.map(|(name, _)| name));
    let stale: Vec<&str> =
        listed.filter(|prefix| !names.iter().any(|name| name.starts_with(prefix))).collect();
    ensure!(
        stale.is_empty(),
        "xtask/src/test/suites.rs or simulate.rs names tests that do not exist: {}",
        stale.join(", ")
    );

    let misplaced: Vec<String> = tests
        .iter()
        .filter(|test| test.binary.runs_by_default && Suite::of(test) != Suite::Quick)
        .map(Test::name)
        .collect();
    ensure!(
        misplaced.is_empty(),
        "`cargo test` runs these slow tests; move them to a target with `test = false`: {}",
        misplaced.join(", ")
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_suite_module_of_the_test_code_decides() {
        for (path, expected) in [
            ("fetch::works", None),
            ("slow::chart::works", Some((Suite::Slow, Mode::Parallel))),
            ("stored::compat::works", Some((Suite::Compat, Mode::WithLastRelease))),
            ("database::outbox::release::load::works", Some((Suite::Release, Mode::Parallel))),
            ("slow::toolchains::slow_serial::works", Some((Suite::Slow, Mode::Serial))),
            ("release::publish::tests::works", None),
            ("release::publish::tests::slow::works", Some((Suite::Slow, Mode::Parallel))),
            ("slow_disks::works", None),
            ("leases::release", None),
        ] {
            assert_eq!(placement(path), expected, "{path}");
        }
    }
}
