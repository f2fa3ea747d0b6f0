//! A broker marks its directory with the newest format, which the last release refuses.

use crate::compaction::compact;
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok};

#[test]
fn a_new_directory_has_the_newest_format_before_its_first_checkpoint() {
    let mut broker = Broker::start(&[]);
    contains_all(&run_ok(&broker, &["status"]), &["data: format 15, for release 0.3.0"]);
    broker.kill();
    assert_eq!(compact(broker.data())["format"], 15);
}

mod compat {
    use std::collections::BTreeMap;
    use std::fs;
    use std::path::{Path, PathBuf};
    use std::process::Command;

    use super::*;
    use crate::damage::doctor;
    use crate::support::broker::{binary, other_binary};
    use crate::support::child::Finish;
    use crate::support::cli::stderr;
    use crate::support::raw::Raw;
    use crate::support::report::skipped;

    /// Reads the store's data file and the journal.
    fn files(data: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
        let mut paths = vec![data.join("store/data.mdb")];
        for entry in fs::read_dir(data.join("journal")).expect("a journal") {
            paths.push(entry.expect("an entry").path());
        }
        paths.into_iter().map(|path| (path.clone(), fs::read(path).expect("a file"))).collect()
    }

    #[test]
    fn only_a_start_upgrades_a_directory_and_then_the_last_release_refuses_it_unchanged() {
        let Ok(older) = std::env::var("QWERQ_OLDER_BINARY") else {
            skipped(
                "QWERQ_OLDER_BINARY is not set; run `cargo xtask test durability --only compat`",
            );
            return;
        };
        let home = tempfile::tempdir().expect("a temporary directory");
        let data = home.path().join("data");
        let mut broker = Broker::start_via(other_binary(&older, ""), data.clone());
        Raw::hello(broker.address).publish_payloads("orders", &[b"from the last release"]);
        broker.kill();

        let before = files(&data);
        doctor(&data, &[], 0);
        assert!(files(&data) == before, "`doctor` has changed a file");

        // The broker is killed before any checkpoint.
        let log = home.path().join("log");
        let logged = other_binary(binary(), &format!("2>>'{}'", log.display()));
        let mut broker = Broker::start_via(logged, data.clone());
        broker.kill();
        let before = files(&data);
        for args in [
            &["serve", "--port", "0", "--metrics-port", "0"][..],
            &["doctor"],
            &["doctor", "--repair"],
            &["compact"],
        ] {
            let refused = Command::new(&older).args(args).arg("--data-dir").arg(&data).finish();
            assert!(!refused.status.success(), "{args:?}: {refused:?}");
            contains_all(&stderr(&refused), &["newer version"]);
            assert!(files(&data) == before, "{args:?} has changed a file");
        }

        broker.restart();
        assert_eq!(Raw::hello(broker.address).stored("orders")[0].payload, "from the last release");
        broker.terminate();
        let log = fs::read_to_string(log).expect("the broker has logged");
        assert_eq!(log.matches("needs a backup").count(), 1, "{log}");
    }

    #[test]
    fn a_broker_that_was_opened_on_purpose_stays_open_after_its_upgrade() {
        let Ok(older) = std::env::var("QWERQ_OLDER_BINARY") else {
            skipped(
                "QWERQ_OLDER_BINARY is not set; run `cargo xtask test durability --only compat`",
            );
            return;
        };
        let home = tempfile::tempdir().expect("a temporary directory");
        let data = home.path().join("data");
        let mut broker =
            Broker::start_via(other_binary(&older, "--auth-token s3cret"), data.clone());
        let create = ["queue", "create", "orders", "--auth-token", "s3cret", "--broker"];
        let created = Command::new(&older).args(create).arg(broker.address.to_string()).finish();
        assert!(created.status.success(), "{created:?}");
        broker.terminate();
        Broker::start_via(other_binary(&older, "--allow-open"), data.clone()).terminate();

        let broker = Broker::start_via(other_binary(binary(), ""), data);
        contains_all(&run_ok(&broker, &["queue", "list"]), &["orders"]);
    }

    #[test]
    fn a_stream_that_the_last_release_set_to_reject_keeps_its_history() {
        let Ok(older) = std::env::var("QWERQ_OLDER_BINARY") else {
            skipped(
                "QWERQ_OLDER_BINARY is not set; run `cargo xtask test durability --only compat`",
            );
            return;
        };
        let home = tempfile::tempdir().expect("a temporary directory");
        let data = home.path().join("data");
        let mut broker = Broker::start_via(other_binary(&older, ""), data.clone());
        let options = qwerq_proto::wire::QueueOptions {
            mode: Some("stream".to_owned()),
            on_full: Some("reject".to_owned()),
            max_messages: Some(1),
            ..Default::default()
        };
        let mut raw = Raw::hello(broker.address);
        raw.create("audit", options);
        raw.publish_payloads("audit", &[b"first"]);
        broker.kill();

        let broker = Broker::start_via(other_binary(binary(), ""), data);
        let mut raw = Raw::hello(broker.address);
        let error = raw.publish_payloads("audit", &[b"second"]).remove(0).error;
        assert_eq!(error.expect("the stream is full").name, "queue-full");
        assert_eq!(raw.stored("audit")[0].payload, "first");
    }
}
