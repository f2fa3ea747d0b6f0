//! Tables are narrowed to fit a terminal. Piped output is complete.

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, stdout, with_stdin};
use crate::support::terminal::{shown, without_colours};

const QUEUE: &str = "warehouse.parcels-to-be-labelled";
const GROUP: &str = "labels-of-the-second-floor";
const REASON: &str =
    "the address of the customer has neither a street nor a post office box, and nobody knows why";

/// Every command that shows a table.
const TABLES: &[&[&str]] = &[
    &["queue", "list"],
    &["queue", "info", QUEUE],
    &["group", "list", "-q", QUEUE],
    &["group", "info", GROUP, "-q", QUEUE],
    &["dlq", "list", "-q", QUEUE],
    &["schema", "list"],
    &["schema", "history", "-q", QUEUE],
    &["schema", "clients", "-q", QUEUE],
];

/// A broker whose tables are wide.
fn broker() -> Broker {
    let broker = Broker::start(&[]);
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/orders/rust/proto");
    let proto = format!("{folder}/shop/v1/order.proto");
    run_ok(
        &broker,
        &["schema", "register", "-q", QUEUE, "-p", &proto, "-m", "shop.v1.Order", "-I", folder],
    );
    let published = with_stdin(&broker, &["publish", "-q", QUEUE, "--json"], "{}\n{}\n");
    assert!(published.status.success(), "{published:?}");
    run_ok(&broker, &["consume", "-q", QUEUE, "-g", GROUP, "-n", "1", "--reject", REASON]);
    broker
}

#[test]
fn tables_fit_a_terminal_of_80_columns() {
    let broker = broker();
    for args in TABLES {
        let lines: Vec<String> =
            shown(broker.command(args), 80).iter().map(|line| without_colours(line)).collect();
        let too_wide: Vec<_> = lines.iter().filter(|line| line.chars().count() > 80).collect();
        assert!(lines.len() >= 2 && too_wide.is_empty(), "{args:?}: {lines:#?}");
    }
}

#[test]
fn a_narrow_table_names_the_columns_that_it_leaves_out() {
    let broker = broker();
    let lines = shown(broker.command(&["schema", "list"]), 80);
    assert_eq!(
        lines.last().map(|line| without_colours(line)).as_deref(),
        Some("(no room for REGISTERED, BY, FINGERPRINT)"),
        "{lines:#?}"
    );
    let wide = shown(broker.command(&["schema", "list"]), 400);
    contains_all(&wide.join("\n"), &["FINGERPRINT", QUEUE]);
}

#[test]
fn the_first_publish_to_a_new_queue_prints_a_note() {
    let broker = broker();
    let said = |queue: &str| {
        shown(broker.command(&["publish", "-q", queue, "--body", "{}"]), 200).join("\n")
    };
    let first = said("parcels");
    contains_all(
        &first,
        &[
            "(position 0, fsync)",
            "the first message of `parcels`, which has no contract",
            "`qwer-q queue list`",
        ],
    );
    for queue in ["parcels", QUEUE] {
        let later = said(queue);
        assert!(later.contains("published") && !later.contains("contract"), "{later}");
    }
}

#[test]
fn consume_reports_a_created_queue_or_group_and_how_to_delete_it() {
    let broker = broker();
    let said = |args: &[&str]| {
        shown(broker.command(&[&["consume"], args, &["--wait", "1ms"]].concat()), 300).join("\n")
    };
    let made = said(&[&QUEUE.replace("labelled", "labeled")]);
    contains_all(
        &made,
        &[
            "there was no queue warehouse.parcels-to-be-labeled, so it was created",
            &format!("Did you mean {QUEUE}"),
            "`qwer-q queue delete",
        ],
    );
    for (args, is_new) in [
        (&["-g", "audit"][..], true),
        (&["-g", "audit"], false),
        (&["-g", "held", "--leave"], true),
        (&["--tail"], false),
    ] {
        let said = said(&[&[QUEUE], args].concat());
        assert_eq!(said.contains(" was created and will persist"), is_new, "{args:?}: {said}");
        if is_new {
            contains_all(
                &said,
                &[&format!("`qwer-q group delete {} -q {QUEUE}` removes the group", args[1])],
            );
            assert!(said.contains("keeps every message until"), "{said}");
        }
    }

    run_ok(&broker, &["queue", "create", "events", "--mode", "stream"]);
    let said = said(&["events", "-g", "audit"]);
    assert!(
        said.contains("audit was created and will persist;")
            && !said.contains("keeps every message"),
        "a group keeps nothing of a stream: {said}"
    );
}

#[test]
fn piped_tables_have_no_truncation_or_colour() {
    let broker = broker();
    for args in TABLES {
        let piped = stdout(&broker.run(args));
        assert!(!piped.contains(['…', '\x1b']) && !piped.contains("(no room"), "{args:?}: {piped}");
    }
    contains_all(&stdout(&broker.run(&["schema", "list"])), &["FINGERPRINT", QUEUE]);
}
