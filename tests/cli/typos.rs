//! Suggestions for mistyped flags and commands, and warnings about mistyped names.

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, stderr, words};
use crate::support::project::Project;

#[test]
fn a_harmful_flag_or_command_is_not_suggested() {
    let project = Project::empty();
    for (line, harmful) in [
        ("dlq redrive orders --all", "--all-groups"),
        ("dlq --all redrive orders", "--all-groups"),
        ("apply --format json", "--force"),
        ("doctor --report", "--repair"),
        ("consume orders --no-ack", "--nack"),
        ("token renew web", "revoke"),
        ("cluster move 2", "remove"),
        ("contract retrieve orders", "retire"),
    ] {
        let error = project.run_in(".", 2, &words(line));
        assert!(!error.contains(harmful), "{line}: {error}");
    }
    contains_all(&project.run_in(".", 2, &words("queue delte orders")), &["'delete'"]);
}

#[test]
fn a_script_is_warned_once_about_a_misspelled_queue_or_group() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &words("consume orders -g billing --wait 1ms --ack"));
    for (line, meant) in [
        ("consume ordres --wait 1ms --ack", "orders"),
        ("schedule create daily -q orderss --every 1d --body x", "orders"),
        ("publish Orders x", "orders"),
        ("consume orders -g bilting --wait 1ms --ack", "billing"),
        ("consume orders -g billnig --wait 1ms --leave", "billing"),
    ] {
        let output = broker.run(&words(line));
        assert!(output.status.success(), "{output:?}");
        contains_all(&stderr(&output), &["was created", &format!("Did you mean {meant}?")]);
        run_ok(&broker, &words(line));
    }
}

#[test]
fn deliberately_similar_names_get_no_warning() {
    let broker = Broker::start(&[]);
    let names = "shard1 shard2 shop.eu shop.es shop job.started job.stalled order.shipped \
        order.skipped workerA workerB";
    for name in words(names) {
        run_ok(&broker, &["consume", name, "--wait", "1ms", "--ack"]);
    }
}
