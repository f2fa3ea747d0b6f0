//! What `contract breaking` and `apply` report when an rpc or its service is renamed or removed.

use qwerq_proto::{Opcode, wire};

use super::{apply, exits_with};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, words};
use crate::support::project::Project;
use crate::support::raw::Raw;

const PROTO: &str = "syntax = 'proto3'; package bank; message Payment { int64 cents = 1; }
service Wallet {
  rpc Charge(Payment) returns (Payment);
  rpc Notify(Payment) returns (Payment);
}";

/// Declares the service under `key`, with `from` replaced by `to` in both files.
fn wallet(key: &str, from: &str, to: &str) -> Project {
    let config = format!(
        "from = '.'\n[[output]]\nlang = 'python'\nout = 'out'\n[[queue]]\n{key} = 'bank.Wallet'\n"
    );
    let project = Project::new(&config.replace(from, to));
    project.write("wallet.proto", &PROTO.replace(from, to));
    project
}

/// Checks the reports for a service that is declared under `key`, and that a client uses.
fn check(key: &str, effect: &str, use_charge: impl Fn(&mut Raw)) {
    let broker = Broker::start(&[]);
    let before = wallet(key, "", "");
    apply(&broker, &before, &[]);
    exits_with(0, &broker, &before, &["gen"]);
    let mut caller = Raw::hello(broker.address);
    use_charge(&mut caller);

    let breaking = |project: &Project, file: &str, flags: &[&str]| {
        let base = before.folder.path().join(file).display().to_string();
        exits_with(
            0,
            &broker,
            project,
            &[&["contract", "breaking", "--against", &base], flags].concat(),
        )
    };
    let plan = |project: &Project| exits_with(4, &broker, project, &words("apply --dry-run"));
    let warning = "warning: new workers will not serve wallet.charge, which is used by `test`";

    for (from, to) in [("Charge", "Debit"), ("rpc Charge", "//"), ("Wallet", "Purse")] {
        let after = wallet(key, from, to);
        for file in ["qwerq.toml", "qwerq.lock"] {
            contains_all(
                &breaking(&after, file, &[]),
                &["warning: wallet.charge: ", effect, "remaining callers"],
            );
        }
        let plan = plan(&after);
        contains_all(&plan, &[warning]);
        assert_eq!(plan.matches("will not serve").count(), 1, "{plan}");
    }

    let same_prefix = wallet(&format!("name = 'wallet'\n{key}"), "Wallet", "Purse");
    contains_all(&breaking(&same_prefix, "qwerq.toml", &[]), &["nothing breaks"]);

    let other_team = plan(&wallet(&format!("name = 'other'\n{key}"), "bank", "shop"));
    contains_all(&other_team, &["and stays; it is used by `test`"]);
    assert!(!other_team.contains("warning"), "{other_team}");

    let renamed = wallet(key, "Charge", "Debit");
    contains_all(&breaking(&renamed, "qwerq.toml", &["--json"]), &["rpc-removed"]);
    contains_all(
        &breaking(&renamed, "qwerq.toml", &["--annotations", "github"]),
        &["::warning title=rpc-removed"],
    );
    contains_all(&apply(&broker, &renamed, &["--json"]), &[r#""callers":["test"]"#]);
    contains_all(&apply(&broker, &renamed, &[]), &[warning]);
}

#[test]
fn a_removed_call_is_reported_with_its_callers() {
    check("service", "its calls fail", |caller| {
        let call = wire::Call { queue: "wallet.charge".to_owned(), ..wire::Call::default() };
        caller.send(Opcode::Call, Some(1), &call);
        caller.expect_error("no-responders");
    });
}

#[test]
fn a_removed_job_type_is_reported_with_its_publishers() {
    check("jobs", "nobody runs its jobs", |publisher| {
        publisher.publish_payloads("wallet.charge", &[b""]);
    });
}
