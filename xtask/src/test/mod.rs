//! `cargo xtask test`: builds the workspace once, runs the chosen suites, and ends with one line
//! `N passed, N failed, N skipped`.
//!
//! [`binaries`] builds and lists the tests, [`suites`] and [`crate::areas`] choose among them,
//! [`pool`] runs them, and [`report`] sums up.

mod binaries;
mod pool;
mod promises;
mod report;
mod sources;
mod suites;

use std::path::Path;
use std::thread;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::builder::PossibleValuesParser;

use crate::areas::{AREAS, Area, Need};
use crate::clients::{OTHER_LANGUAGES, Selection};
use crate::step::{Outcome, Ran, Step, in_ci, root, target_dir};
use crate::tally::Tally;
use crate::{conformance, image, last_release, release, simulate};
use binaries::Test;
use report::Report;
use suites::Mode;
pub(crate) use suites::Suite;

/// The areas whose tests run once per commit mode. By default, a broker chooses its mode by the
/// speed of its disk.
const AREAS_IN_EACH_MODE: [&str; 2] = ["delivery", "durability"];

/// The values of `QWERQ_TEST_COMMITS`.
const INLINE: &str = "inline";
const OVERLAPPED: &str = "overlapped";

/// The flags with which trybuild compiles its cases. It first compiles their dependencies without
/// the last flag, and then again with it. Setting the flags for both builds saves one of them.
const TRYBUILD_FLAGS: [&str; 6] =
    ["--cfg", "trybuild", "--verbose", "-A", "dead_code", "--diagnostic-width=140"];

/// Arguments of `test`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Only the tests of one area.
    #[arg(value_parser = PossibleValuesParser::new(AREAS.iter().map(|area| area.name)))]
    area: Option<String>,
    /// Only the Rust tests of that area with this text in their name.
    filter: Option<String>,
    /// Runs all suites, instead of `quick` and `standard`.
    #[arg(long)]
    full: bool,
    /// Runs these suites, separated by commas.
    #[arg(
        long,
        value_name = "SUITES",
        value_delimiter = ',',
        default_value = "quick,standard",
        conflicts_with = "full"
    )]
    only: Vec<Suite>,
}

impl Args {
    fn has(&self, suite: Suite) -> bool {
        self.full || self.only.contains(&suite)
    }

    fn areas(&self) -> impl Iterator<Item = &'static Area> {
        AREAS.iter().filter(|area| self.area.as_deref().is_none_or(|name| name == area.name))
    }

    fn wants(&self, test: &Test) -> bool {
        let is_in_area = self.area.is_none()
            || self
                .areas()
                .any(|area| area.has(&test.binary.package, &test.binary.name, &test.path));
        is_in_area && self.filter.as_ref().is_none_or(|filter| test.name().contains(filter))
    }

    /// Returns whether the run includes an area's steps that are not Rust tests.
    fn has_all_of(&self, name: &str) -> bool {
        self.filter.is_none() && self.areas().any(|area| area.name == name)
    }
}

/// Runs the tests, also after one has failed.
///
/// # Errors
/// When the build or a test fails.
pub(crate) fn run(args: &Args) -> Result<()> {
    let mut report = Report::new();
    let (tests, unavailable) = build_and_install(args, &mut report)?;
    suites::check(&tests)?;
    report.add(trial("table of promises", |_| promises::check(&tests)));
    let tests: Vec<&Test> = tests.iter().filter(|test| args.wants(test)).collect();

    // Long steps come first, so that no core is idle at the end.
    let mut steps = client_steps(args, &unavailable, &mut report);
    if args.has(Suite::Compat) {
        steps.extend(last_release_steps(Suite::Compat, &tests, &mut report));
    }

    if args.has(Suite::Standard) {
        let cluster = tests.iter().filter(|test| test.name() == simulate::CLUSTER_TEST);
        steps.extend(cluster.map(|test| {
            simulate::with_seeds(test.step(" (more seeds)"), simulate::STANDARD_CLUSTER_SEEDS)
        }));
    }

    for suite in [Suite::Database, Suite::Standard, Suite::Quick]
        .into_iter()
        .filter(|suite| args.has(*suite))
    {
        steps.extend(in_suite(&tests, suite).iter().flat_map(|test| steps_of(test, None)));
    }

    if args.has(Suite::Quick) && args.has_all_of("docs") {
        // `--doc` overrides `doctest = false`, but the macros' examples need the client crate.
        steps.push(cargo_test("examples in doc comments", &["--doc", "--exclude", "qwerq-macros"]));
    }
    pool::run(steps, &mut report);

    if args.has(Suite::Slow) {
        let mut serial = in_suite(&tests, Suite::Slow);
        serial.retain(|test| Mode::of(test) == Mode::Serial);
        // The comparisons with the last release would distort each other's figures.
        let comparisons = last_release_steps(Suite::Slow, &tests, &mut report);
        for step in serial.iter().flat_map(|test| steps_of(test, None)).chain(comparisons) {
            report.add(step.run_tests());
        }
        let steps = slow_steps(args, &tests, &mut report)?;
        pool::run(steps, &mut report);
        if args.has_all_of("contracts") {
            report.add(trial("conformance", conformance::suite));
        }
    }

    if args.has(Suite::Release) {
        run_load_tests(&tests, &mut report)?;
        if args.area.is_none() {
            report
                .add(trial("image", |tally| image::run(&image::Args::default(), tally).map(drop)));
            report.add(trial("packages", release::test));
        }
    }

    if in_ci() {
        let ran = trial("promised tests ran", |_| promises::check_skips(report.skips()));
        report.add(ran);
    }
    report.finish()
}

/// Builds the tests, and meanwhile installs their tools. Returns the tests, and the names of the
/// needs that could not be installed.
fn build_and_install(args: &Args, report: &mut Report) -> Result<(Vec<Test>, Vec<String>)> {
    let is_needed = |need: &&Need| need.suites.iter().any(|suite| args.has(*suite));
    let mut needs: Vec<&Need> =
        args.areas().flat_map(|area| area.needs).filter(is_needed).collect();
    needs.sort_by_key(|need| need.name);
    needs.dedup_by_key(|need| need.name);

    // `--tests` leaves out targets with `test = false`, and `--test '*'` leaves out unit tests.
    let build = || {
        binaries::build(&[
            &[simulate::OPTIMISED_CORE, "--test", "simulation"],
            &["--bins", "--tests"],
            &["--test", "*"],
        ])
    };
    let (tests, installed) = thread::scope(|scope| {
        let installing = scope.spawn(|| {
            needs.iter().map(|need| prepare(need.name, need.install).0).collect::<Vec<Ran>>()
        });
        (report.time("build", build), installing.join().expect("an installation does not panic"))
    });

    let unavailable = installed
        .iter()
        .filter(|ran| ran.outcome != Outcome::Passed)
        .map(|ran| ran.name.clone())
        .collect();
    for ran in installed {
        report.add(ran);
    }
    Ok((tests?, unavailable))
}

/// Fetches or builds something that tests need. An error is a failure in CI, and a named skip
/// elsewhere, for example without network.
fn prepare<T>(name: &str, run: impl FnOnce() -> Result<T>) -> (Ran, Option<T>) {
    let mut prepared = None;
    let mut ran = trial(name, |_| run().map(|value| prepared = Some(value)));
    if ran.outcome == Outcome::Failed && !in_ci() {
        ran.outcome = Outcome::Skipped;
        ran.tally = Tally::default();
        ran.tally.skip(ran.output.clone());
    }
    (ran, prepared)
}

fn in_suite<'a>(tests: &[&'a Test], suite: Suite) -> Vec<&'a Test> {
    tests.iter().copied().filter(|test| Suite::of(test) == suite).collect()
}

/// The clients' own test runners, with today's tests and with those of the last release.
fn client_steps(args: &Args, unavailable: &[String], report: &mut Report) -> Vec<Step> {
    let mut steps = Vec::new();
    if args.has_all_of("clients") && args.has(Suite::Standard) {
        for client in &OTHER_LANGUAGES {
            steps.push(client.step(root(), &Selection::default(), unavailable));
        }
    }
    if args.has_all_of("clients") && args.has(Suite::Compat) {
        let (mut ran, prepared) = prepare("client tests of the last release", || {
            let mut released = last_release::ClientTests::check_out()?;
            if args.has(Suite::Standard) {
                released.leave_out_unchanged()?;
            }
            Ok(released)
        });
        if let Some(released) = prepared {
            released.exclusions().for_each(|exclusion| ran.tally.skip(exclusion));
            steps.extend(released.steps(unavailable));
        }
        report.add(ran);
    }
    steps.into_iter().map(with_built_programs).collect()
}

/// The tests of a suite that run the binary of the last release.
fn last_release_steps(suite: Suite, tests: &[&Test], report: &mut Report) -> Vec<Step> {
    let mut chosen = in_suite(tests, suite);
    chosen.retain(|test| Mode::of(test) == Mode::WithLastRelease);
    let mut steps: Vec<Step> = chosen.iter().flat_map(|test| steps_of(test, None)).collect();
    if !steps.is_empty() {
        let (ran, binary) = prepare("binary of the last release", last_release::binary);
        report.add(ran);
        // Without the variable, each test reports that it is skipped.
        if let Some(binary) = binary {
            steps = steps.into_iter().map(|step| step.env("QWERQ_OLDER_BINARY", &binary)).collect();
        }
    }
    steps
}

/// Makes a release build, and runs the load and memory tests with it.
fn run_load_tests(tests: &[&Test], report: &mut Report) -> Result<()> {
    let tests = in_suite(tests, Suite::Release);
    if tests.is_empty() {
        return Ok(());
    }
    let release = report.time("release build", release::build_for_tests)?;

    let mut steps = Vec::new();
    for test in tests {
        for step in steps_of(test, Some(&release)) {
            steps.push(if Mode::of(test) == Mode::Serial { step.serial() } else { step });
        }
    }
    pool::run(steps, report);
    Ok(())
}

/// Returns the steps of the `slow` suite, except for serial tests and [`last_release_steps`].
fn slow_steps(args: &Args, tests: &[&Test], report: &mut Report) -> Result<Vec<Step>> {
    let mut slow = in_suite(tests, Suite::Slow);
    slow.retain(|test| Mode::of(test) == Mode::Parallel);
    let mut steps: Vec<Step> = slow.iter().flat_map(|test| steps_of(test, None)).collect();
    for (name, seeds) in simulate::NEW_SEEDS {
        let simulations = tests.iter().filter(|test| test.name() == name);
        steps.extend(
            simulations.map(|test| simulate::with_new_seeds(test.step(" (new seeds)"), seeds)),
        );
    }

    let repeated = tests.iter().filter(|test| is_inline_run_slow(test));
    steps.extend(repeated.map(|test| with_built_programs(in_mode(test, INLINE))));

    if args.has_all_of("durability") {
        // The same journal and store, with the substitutes for the system calls that macOS lacks.
        let portable =
            ["--features", "qwerq-broker/portable", "--test", "journal", "--test", "store_kill"];
        let portable = report.time("portable build", || binaries::build(&[&portable]))?;
        steps.extend(portable.iter().map(|test| test.step(" (portable)")));
    }
    Ok(steps)
}

/// Returns the steps that run a test. `binary` replaces the build's own `qwer-q`.
fn steps_of(test: &Test, binary: Option<&Path>) -> Vec<Step> {
    let steps = if test.binary.name == "client_cargo" {
        vec![test.step("").env("CARGO_ENCODED_RUSTFLAGS", TRYBUILD_FLAGS.join("\x1f"))]
    } else if !has_commit_modes(test) {
        vec![test.step("")]
    } else if is_inline_run_slow(test) {
        vec![in_mode(test, OVERLAPPED)]
    } else {
        vec![in_mode(test, INLINE), in_mode(test, OVERLAPPED)]
    };
    let with_binary = |step: Step| match binary {
        Some(binary) => step.env("QWERQ_TEST_BINARY", binary),
        None => step,
    };
    steps.into_iter().map(with_built_programs).map(with_binary).collect()
}

fn has_commit_modes(test: &Test) -> bool {
    AREAS_IN_EACH_MODE.contains(&test.binary.name.as_str())
}

/// Returns whether a test's run with inline commits is left to the suite `slow`. Overlapped commits
/// allow more orders of deliveries, whereas durability depends on both modes alike.
fn is_inline_run_slow(test: &Test) -> bool {
    test.binary.name == "delivery" && Suite::of(test) == Suite::Standard
}

fn in_mode(test: &Test, mode: &str) -> Step {
    test.step(&format!(" ({mode})")).env("QWERQ_TEST_COMMITS", mode)
}

/// Tells a test that the scripted broker and the examples are built. Without this it would run
/// cargo.
fn with_built_programs(step: Step) -> Step {
    step.env("QWERQ_SUITE", target_dir().join("debug/qwerq-suite")).env("QWERQ_EXAMPLES_BUILT", "1")
}

/// Runs a check that is not a test runner. It counts its own tests, and an error counts as one
/// failure.
fn trial(name: &str, run: impl FnOnce(&mut Tally) -> Result<()>) -> Ran {
    let began = Instant::now();
    let mut tally = Tally::default();
    let (outcome, output) = match run(&mut tally) {
        Ok(()) => (Outcome::Passed, String::new()),
        Err(error) => (Outcome::Failed, format!("{error:#}")),
    };
    tally.failed += u64::from(outcome == Outcome::Failed);
    Ran { name: name.to_owned(), outcome, tally, output, took: began.elapsed() }
}

/// Builds a `cargo test` step for the long-running commands. It uses the build that all tests
/// share.
pub(crate) fn cargo_test(name: &str, arguments: &[&str]) -> Step {
    Step::cargo(name, &[&["test", "--workspace"], arguments].concat())
}

/// One test of `tests/AREA` with its output, against a release build or against `binary`.
///
/// # Errors
/// When the release build fails.
pub(crate) fn under_load(
    name: &str,
    area: &str,
    test: &str,
    binary: Option<&Path>,
) -> Result<Step> {
    let binary = binary.map_or_else(release::build_for_tests, |binary| Ok(binary.to_owned()))?;
    ensure!(binary.is_file(), "there is no {}", binary.display());
    Ok(cargo_test(name, &["--test", area, "--", "--nocapture", "--exact", test])
        .env("QWERQ_TEST_BINARY", binary.canonicalize()?))
}
