//! Today's broker opens the directories of every release, and gives the answers that the release
//! gave. Its wall clock is set to the time of those answers, so that nothing has expired since.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::fixture::Fixture;
use super::report::{Report, rest};
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::patience::until;
use crate::support::tool;

/// Declares a test for each release, so that they run in parallel.
macro_rules! releases {
    ($($test:ident: $folder:literal,)+) => {
        $(
            #[test]
            fn $test() {
                check_release($folder);
            }
        )+

        #[test]
        fn every_folder_has_a_test() {
            let mut tested = [$($folder),+];
            tested.sort_unstable();
            assert_eq!(Fixture::releases(), tested);
        }
    };
}

releases! {
    data_of_a5a4c78_opens_whole: "a5a4c78",
    data_of_ab5d279_opens_whole: "ab5d279",
    data_of_e62baadc_opens_whole: "e62baadc",
    data_of_0_1_1_opens_whole: "836edd62",
    data_of_0_1_2_opens_whole: "4d5bd948",
    data_of_0_1_3_opens_whole: "20054567",
    data_of_0_1_4_opens_whole: "3ae04262",
    data_of_0_1_5_opens_whole: "dbb4001b",
    data_of_0_1_6_opens_whole: "4e6f95fc",
    data_of_0_1_7_opens_whole: "09fd4a9f",
    data_of_0_2_0_opens_whole: "f767c87a",
}

fn check_release(release: &str) {
    if !tool::are_installed(&["tar", "xz", "cc"]) {
        return;
    }
    let clock = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/wall_clock.c");
    let library = clock.path().join("clock.so");
    let compiled =
        Command::new("cc").args(["-shared", "-fPIC", source, "-o"]).arg(library).finish();
    assert!(compiled.status.success(), "{compiled:?}");

    let fixtures = Fixture::all_of(release);
    let differences: Vec<_> =
        fixtures.iter().flat_map(|fixture| differences(fixture, clock.path())).collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// Compares a directory with its report, before and after this version has rewritten it.
fn differences(fixture: &Fixture, clock: &Path) -> Vec<String> {
    let report = Report::of(fixture);
    let data = fixture.unpack();
    let mut broker = Broker::start_via(runner(&report, clock), data.path().to_owned());
    until("the broker serves requests", || broker.get("/readyz").0 == 200);
    let first = report.differences(&broker, &report.reads);

    // A backup waits for a checkpoint, which moves the old journal's content into the store.
    assert_eq!(rest(&broker, &report.token, "GET", "/backup", None).status, 200);
    assert_eq!(broker.terminate().code(), Some(0));

    broker.restart();
    until("the broker serves requests again", || broker.get("/readyz").0 == 200);
    let mut second = report.differences(&broker, &report.reads);
    second.extend(report.differences(&broker, &report.changes));

    let archive = fixture.archive.display();
    let first = first.iter().map(|difference| format!("{archive}, first start: {difference}"));
    let second = second.iter().map(|difference| format!("{archive}, second start: {difference}"));
    first.chain(second).collect()
}

/// Sets the clock to the report's time, and returns the command that starts the broker with it.
fn runner(report: &Report, clock: &Path) -> Vec<String> {
    let ahead = clock.join("ahead");
    let seconds = report.time - jiff::Timestamp::now().as_second();
    fs::write(&ahead, seconds.to_string()).expect("writable");

    let mut runner = vec![
        "env".to_owned(),
        format!("LD_PRELOAD={}", clock.join("clock.so").display()),
        format!("WALL_CLOCK_AHEAD={}", ahead.display()),
        "QWERQ_SQS_PORT=0".to_owned(),
    ];
    if let Some(node) = &report.node {
        runner.push(format!("QWERQ_CLUSTER_NODE_ID={node}"));
        runner.push("QWERQ_CLUSTER_BIND=127.0.0.1:0".to_owned());
        runner.push("QWERQ_CLUSTER_BOOTSTRAP=true".to_owned());
    }
    runner
}
