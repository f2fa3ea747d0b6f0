//! `cargo xtask test`: builds the workspace once, runs the tests of a form, and ends with one line `N passed, N failed, N skipped`.
//!
//! [`binaries`] builds and lists the tests, [`forms`] and [`crate::areas`] choose among them, [`pool`] runs them, and [`report`] sums up.

mod binaries;
mod forms;
mod pool;
mod report;
mod sources;

use std::path::Path;
use std::thread;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::builder::PossibleValuesParser;

use crate::areas::{AREAS, Area};
use crate::step::{Outcome, Ran, Step, target_dir};
use crate::tally::Tally;
use crate::{conformance, image, release, simulate};
use binaries::Test;
pub(crate) use forms::Form;
use forms::Slow;
use report::Report;

/// The areas whose brokers commit in each way. Left alone, a broker chooses by the speed of its disk.
const AREAS_IN_EACH_MODE: [&str; 2] = ["delivery", "durability"];

/// The values of `QWERQ_TEST_COMMITS`.
const COMMIT_MODES: [&str; 2] = ["inline", "overlapped"];

/// Arguments of `test`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Only the tests of one area.
    #[arg(value_parser = PossibleValuesParser::new(AREAS.iter().map(|area| area.name)))]
    area: Option<String>,
    /// Only the Rust tests of that area with this text in their name.
    filter: Option<String>,
    /// Adds the slow tests: load and memory, packages and image, the corpus, comparisons with other tools.
    #[arg(long)]
    full: bool,
    /// Runs only the tests that --full adds and that need no release build.
    #[arg(long, conflicts_with = "full")]
    slow: bool,
    /// Runs only the tests that need a release build: load and memory, packages and image.
    #[arg(long, conflicts_with = "full")]
    release: bool,
}

impl Args {
    fn has(&self, form: Form) -> bool {
        match form {
            Form::Short => !self.slow && !self.release,
            Form::Full => self.full || self.slow,
            Form::Release => self.full || self.release,
        }
    }

    fn areas(&self) -> impl Iterator<Item = &'static Area> {
        AREAS.iter().filter(|area| self.area.as_deref().is_none_or(|name| name == area.name))
    }

    fn wants(&self, test: &Test) -> bool {
        let is_in_area = self.area.is_none() || self.areas().any(|area| area.has(&test.binary.package, &test.binary.name, &test.path));
        is_in_area && self.filter.as_ref().is_none_or(|filter| test.name().contains(filter))
    }

    /// Whether the run has the steps of an area that are no Rust tests.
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
    let tests = build_and_install(args, &mut report)?;
    forms::check(&tests)?;
    let tests: Vec<&Test> = tests.iter().filter(|test| args.wants(test)).collect();
    if args.has(Form::Short) {
        pool::run(short_steps(args, &tests), &mut report);
    }
    if args.has(Form::Full) {
        let steps = slow_steps(args, &tests, &mut report)?;
        pool::run(steps, &mut report);
        if args.has_all_of("contracts") {
            report.add(trial("conformance", conformance::suite));
        }
    }
    if args.has(Form::Release) {
        let steps = load_steps(&tests, &mut report)?;
        pool::run(steps, &mut report);
        if args.area.is_none() {
            report.add(trial("image", |tally| image::run(&image::Args::default(), tally).map(drop)));
            report.add(trial("packages", release::test));
        }
    }
    report.finish()
}

/// Installs the tools while cargo builds: an installation waits for the network most of the time.
fn build_and_install(args: &Args, report: &mut Report) -> Result<Vec<Test>> {
    let mut needs: Vec<_> =
        args.areas().flat_map(|area| area.needs).filter(|need| need.form == Form::Short || args.has(need.form)).collect();
    needs.sort_by_key(|need| need.name);
    needs.dedup_by_key(|need| need.name);
    let (tests, installed) = thread::scope(|scope| {
        let installing = scope.spawn(|| needs.iter().map(|need| trial(need.name, |_| (need.install)())).collect::<Vec<Ran>>());
        (report.time("build", || binaries::build(&["--bins", "--tests"])), installing.join().expect("an installation does not panic"))
    });
    installed.into_iter().for_each(|ran| report.add(ran));
    tests
}

/// The steps of the short form. Those of other languages come first, because each is long.
fn short_steps(args: &Args, tests: &[&Test]) -> Vec<Step> {
    let others = args.areas().filter(|area| args.has_all_of(area.name)).flat_map(|area| area.others).map(|step| step());
    let mut steps: Vec<Step> = others.map(with_built_programs).collect();
    steps.extend(tests.iter().filter(|test| forms::slow(test).is_none()).flat_map(|test| steps_of(test, None)));
    if args.has_all_of("docs") {
        steps.push(Step::cargo("examples in doc comments", &["test", "--workspace", "--doc"]));
    }
    steps
}

/// The tests of load and memory, after the release build that they get.
fn load_steps(tests: &[&Test], report: &mut Report) -> Result<Vec<Step>> {
    let tests: Vec<_> = tests.iter().filter(|test| forms::slow(test) == Some(Slow::Load)).collect();
    if tests.is_empty() {
        return Ok(Vec::new());
    }
    let release = report.time("release build", release::build_for_tests)?;
    Ok(tests.iter().flat_map(|test| steps_of(test, Some(&release))).collect())
}

/// The other steps that the full form adds. Those that run cargo come first, because each is long.
fn slow_steps(args: &Args, tests: &[&Test], report: &mut Report) -> Result<Vec<Step>> {
    let mut slow: Vec<_> = tests.iter().filter_map(|test| Some((forms::slow(test).filter(|slow| *slow != Slow::Load)?, test))).collect();
    slow.sort_by_key(|(slow, _)| *slow != Slow::Cargo);
    let mut steps: Vec<Step> = slow.iter().flat_map(|(_, test)| steps_of(test, None)).collect();
    for (name, seeds) in simulate::NEW_SEEDS {
        let simulations = tests.iter().filter(|test| test.name() == name);
        steps.extend(simulations.map(|test| simulate::with_new_seeds(test.step(" (new seeds)"), seeds)));
    }
    if args.has_all_of("durability") {
        // The same journal and store, with the substitutes for the system calls that macOS lacks.
        let portable = ["--features", "qwerq-broker/portable", "--test", "journal", "--test", "store_kill"];
        let portable = report.time("portable build", || binaries::build(&portable))?;
        steps.extend(portable.iter().map(|test| test.step(" (portable)")));
    }
    Ok(steps)
}

/// The steps that run a test, with another `qwer-q` than that of the build if there is one.
fn steps_of(test: &Test, binary: Option<&Path>) -> Vec<Step> {
    let steps = match AREAS_IN_EACH_MODE.contains(&test.binary.name.as_str()) {
        true => COMMIT_MODES.iter().map(|mode| test.step(&format!(" ({mode})")).env("QWERQ_TEST_COMMITS", mode)).collect(),
        false => vec![test.step("")],
    };
    let with_binary = |step: Step| binary.into_iter().fold(step, |step, binary| step.env("QWERQ_TEST_BINARY", binary));
    steps.into_iter().map(with_built_programs).map(with_binary).collect()
}

/// Tells a test that the scripted broker and the examples are built. Without this it would run cargo.
fn with_built_programs(step: Step) -> Step {
    step.env("QWERQ_SUITE", target_dir().join("debug/qwerq-suite")).env("QWERQ_EXAMPLES_BUILT", "1")
}

/// Runs something that is no test runner. It counts its own tests, and an error counts as one that failed.
fn trial(name: &str, run: impl FnOnce(&mut Tally) -> Result<()>) -> Ran {
    let (began, mut tally) = (Instant::now(), Tally::default());
    let (outcome, output) = match run(&mut tally) {
        Ok(()) => (Outcome::Passed, String::new()),
        Err(error) => (Outcome::Failed, format!("{error:#}")),
    };
    tally.failed += u64::from(outcome == Outcome::Failed);
    Ran { name: name.to_owned(), outcome, tally, output, took: began.elapsed() }
}

/// `cargo test` for the long forms, in the build that all tests share.
pub(crate) fn cargo_test(name: &str, arguments: &[&str]) -> Step {
    Step::cargo(name, &[&["test", "--workspace"], arguments].concat())
}

/// One test of `tests/AREA` with its output, against a release build or against `binary`.
///
/// # Errors
/// When the release build fails.
pub(crate) fn under_load(name: &str, area: &str, test: &str, binary: Option<&Path>) -> Result<Step> {
    let binary = binary.map_or_else(release::build_for_tests, |binary| Ok(binary.to_owned()))?;
    ensure!(binary.is_file(), "there is no {}", binary.display());
    Ok(cargo_test(name, &["--test", area, "--", "--nocapture", "--exact", test]).env("QWERQ_TEST_BINARY", binary.canonicalize()?))
}
