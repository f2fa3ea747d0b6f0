//! A new user's first steps: the top-level help, the word `contract`, and both orders of queue and
//! group.

use std::process::Command;

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, data, fails, json_lines, run_ok, stdout, words};

#[test]
fn the_help_lists_the_commands_by_when_they_are_needed() {
    let help = stdout(&Command::new(binary()).arg("--help").finish());
    let parts = [
        "Every day:",
        "\n  apply ",
        "\n  contract ",
        "On call:",
        "\n  status ",
        "Operating:",
        "\n  backup ",
        "Options:",
        "Examples:",
    ];
    let places =
        parts.map(|part| help.find(part).unwrap_or_else(|| panic!("{part:?} is missing: {help}")));
    assert!(places.is_sorted() && !help.contains('\u{1b}'), "{help}");
}

#[test]
fn schema_is_an_alias_of_contract_and_hints_use_contract() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &words("queue create orders"));
    contains_all(&fails(&broker, 1, &words("schema get orders")), &["qwer-q contract register"]);
    run_ok(
        &broker,
        &["contract", "register", "orders", "-p", &data("order.proto"), "-m", "t.Order"],
    );
    let listed = run_ok(&broker, &words("schema list"));
    assert!(
        listed.contains("t.Order") && listed == run_ok(&broker, &words("contract list")),
        "{listed}"
    );
}

#[test]
fn queue_and_group_come_in_either_order() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &words("queue create orders"));
    for (group, names) in [("a", "orders -g a"), ("b", "b -q orders"), ("c", "-q orders -g c")] {
        let run = |verb: &str, flags: &str| {
            run_ok(&broker, &words(format!("{verb} {names} {flags}").trim_end()))
        };
        run("group create", "--from end");
        run_ok(&broker, &["publish", "orders", group]);
        contains_all(
            &run("message list", "--state waiting --json"),
            &[&format!("\"group\":\"{group}\"")],
        );
        contains_all(&run("explain", ""), &[&format!("group: {group}")]);
        contains_all(&run("lane list", ""), &[&format!("for group {group}")]);
        run("queue dump", "");
        contains_all(
            &run("consume", "-n 1 --reject no"),
            &[&format!("\"payload_text\":\"{group}\"")],
        );
        assert_eq!(run("dlq list", "--json").lines().count(), 1, "{names}");
        for (verb, flags) in [
            ("pause", ""),
            ("resume", ""),
            ("update", "--rate 1/s"),
            ("info", ""),
            ("seek", "--from end"),
            ("delete", ""),
        ] {
            contains_all(&run(&format!("group {verb}"), flags), &[group]);
        }
    }

    for (line, said) in [
        ("group info orders", "`QUEUE -g GROUP`"),
        ("group info a -q orders -g b", "one name too many"),
        ("consume orders -q orders", "named twice"),
        ("consume ../a -q orders", "not a valid group name"),
    ] {
        contains_all(&fails(&broker, 2, &words(line)), &[said]);
    }
    assert_eq!(json_lines(&broker, &words("group list orders --json")).len(), 0);
}
