//! What `contract breaking` and `apply` report when an rpc or its service is renamed or removed.

use qwerq_proto::{Opcode, wire};

use super::{apply, exits_with};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, words};
use crate::support::http::ask;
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
    let plan = |project: &Project| exits_with(1, &broker, project, &["apply"]);

    for (from, to) in [("Charge", "Debit"), ("rpc Charge", "//"), ("Wallet", "Purse")] {
        let after = wallet(key, from, to);
        for file in ["qwerq.toml", "qwerq.lock"] {
            contains_all(
                &breaking(&after, file, &[]),
                &["warning: wallet.charge: ", effect, "remaining callers"],
            );
        }
        contains_all(&plan(&after), &["break: wallet.charge: ", effect, "`test`"]);
    }

    let same_prefix = wallet(&format!("name = 'wallet'\n{key}"), "Wallet", "Purse");
    contains_all(&breaking(&same_prefix, "qwerq.toml", &[]), &["nothing breaks"]);

    let other_team = wallet(&format!("name = 'other'\n{key}"), "bank", "shop");
    other_team.edit("qwerq.toml", "from =", "owner = 'shop'\nfrom =");
    let plan = exits_with(4, &broker, &other_team, &words("apply --dry-run"));
    assert!(!plan.contains("wallet"), "{plan}");

    let renamed = wallet(key, "Charge", "Debit");
    contains_all(&breaking(&renamed, "qwerq.toml", &["--json"]), &["rpc-removed"]);
    contains_all(
        &breaking(&renamed, "qwerq.toml", &["--annotations", "github"]),
        &["::warning title=rpc-removed"],
    );
    let forced = apply(&broker, &renamed, &["--force", "wallet.charge"]);
    contains_all(&forced, &["warning: wallet.charge: ", "`test`"]);
    contains_all(&apply(&broker, &renamed, &[]), &["? queue wallet.charge is not in qwerq.toml"]);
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

#[test]
fn calls_from_the_command_line_and_from_rest_count() {
    for is_rest in [false, true] {
        let broker = Broker::start(&[]);
        apply(&broker, &wallet("service", "", ""), &[]);
        if is_rest {
            let json = [("Content-Type", "application/json")];
            let answer =
                ask(broker.http, "POST", "/api/v1/queues/wallet.charge/call", &json, b"{}");
            answer.problem(424, "no-responders");
        } else {
            contains_all(&fails(&broker, 1, &words("call wallet.charge {}")), &["no-responders"]);
        }

        let removed = wallet("service", "rpc Charge", "//");
        contains_all(&exits_with(1, &broker, &removed, &["apply"]), &["calls wallet.charge"]);
    }
}

#[test]
fn verify_fails_for_a_renamed_service_once_force_has_removed_its_rpcs() {
    let broker = Broker::start(&[]);
    apply(&broker, &wallet("service", "", ""), &[]);
    let web = Project::new("[[output]]\nlang = 'python'\nout = 'out'\nqueues = ['wallet.*']\n");
    exits_with(0, &broker, &web, &["gen"]);
    let verify = words("gen verify --allow-compatible");

    let renamed = wallet("service", "Wallet", "Purse");
    apply(&broker, &renamed, &["--force", "*"]);
    exits_with(0, &broker, &web, &verify);
    apply(&broker, &renamed, &["--force", "wallet.charge"]);
    contains_all(&exits_with(5, &broker, &web, &verify), &["wallet.charge"]);

    apply(&broker, &wallet("service", "", ""), &[]);
    exits_with(0, &broker, &web, &verify);
}
