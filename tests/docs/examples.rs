//! Runs the example services against a real broker. `gen/committed.rs` checks that their generated
//! code is current.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::examples::{
    START_MODES, broker_with_contract, copy_sources, folder, generate, orders_fixture, register,
    with_contract, with_service, with_shop,
};
use crate::support::patience::until;
use crate::support::program::Program;
use crate::support::{cargo, go, node, python, report, tool};

fn check(broker: &Broker, folder: &Path) -> Output {
    broker.run(&[
        "gen",
        "--lang",
        "rust",
        "--check",
        "--out",
        folder.to_str().expect("a path in UTF-8"),
    ])
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).expect("text")
}

/// The folder that has an example's services.
fn services(package: &str) -> PathBuf {
    build(package);
    report::in_target("debug")
}

fn build(package: &str) {
    // `cargo xtask test` builds the examples with the tests. `cargo test` does not build them.
    if std::env::var_os("QWERQ_EXAMPLES_BUILT").is_some() {
        return;
    }
    let build = cargo::command()
        .args(["build", "--quiet", "--locked", "--package", package])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .status()
        .expect("cargo runs");
    assert!(build.success());
}

#[test]
fn the_orders_example_bills_each_order_and_retries_a_failure() {
    let services = services("example-orders");
    for start in START_MODES {
        let broker = with_contract(start);
        let mut consumer = Program::start(
            &mut broker.service(services.join("consumer"), &["--consume", "orders"]),
            &broker,
        );
        assert_eq!(consumer.line(), "waiting for orders");

        let mut publisher = broker.service(services.join("publisher"), &["--publish", "orders"]);
        let published = Program::start(publisher.args(["3"]), &broker).rest();
        let [first, second, third, refused] = &published[..] else { panic!("{published:?}") };
        for (line, order) in [(first, "o-1"), (second, "o-2"), (third, "o-3")] {
            let id = line
                .strip_prefix(&format!("published {order} as "))
                .unwrap_or_else(|| panic!("{line}"));
            assert_eq!(id.len(), 26, "an ULID: {line}");
        }

        assert_eq!(
            refused,
            "refused: schema-violation (1101): field `id` (string) has wire type 0 (varint) \
             instead of 2 (length-delimited), at byte 0 of a shop.v1.Order (contract version 1)"
        );

        let seen: Vec<String> = (0..4).map(|_| consumer.line()).collect();
        assert_eq!(
            seen,
            [
                "billed o-1, attempt 1",
                "billed o-2, attempt 1",
                "cannot bill o-3, attempt 1: the payment provider wants more time",
                "billed o-3, attempt 2"
            ]
        );
        consumer.interrupt();
        assert_eq!(consumer.rest(), ["stopped"]);

        // Closing waits for the acks to be confirmed, so the queue is empty.
        assert_eq!(broker.metric("qwerq_queue_depth{queue=\"orders\"}"), 0.0);
        assert_eq!(broker.metric("qwerq_messages_nacked_total"), 1.0);
    }
}

#[test]
fn the_quickstart_program_publishes_an_order_and_bills_it() {
    let services = services("example-orders");
    for start in START_MODES {
        let broker = with_contract(start);
        let said = Program::start(
            &mut broker
                .service(services.join("first"), &["--publish", "orders", "--consume", "orders"]),
            &broker,
        );
        let said = said.rest();
        let [published, billed] = &said[..] else { panic!("{said:?}") };
        assert!(published.starts_with("published o-2 as "), "{published}");
        assert_eq!(billed, "billed o-2: 1250 cents");
        assert_eq!(broker.metric("qwerq_queue_depth{queue=\"orders\"}"), 0.0);
    }
}

#[test]
fn the_pricing_example_answers_calls_until_it_is_interrupted() {
    let services = services("example-pricing");
    for start in START_MODES {
        let broker = with_service(start);
        let ask = |args: &[&str]| {
            let mut asker = broker.service(services.join("ask"), &["--call", "pricing.*"]);
            Program::start(asker.args(args), &broker).rest()
        };
        assert_eq!(ask(&["tea"]), ["the desk is closed"]);

        let mut desk = Program::start(
            &mut broker.service(services.join("desk"), &["--serve", "pricing.*"]),
            &broker,
        );
        assert_eq!(desk.line(), "the desk is open");

        assert_eq!(ask(&["tea", "2"]), ["2 x tea: 990 cents"]);
        assert_eq!(ask(&["coffee", "10"]), ["10 x coffee: 8055 cents, bulk discount"]);
        assert_eq!(ask(&["milk", "1"]), ["no quote for milk"]);
        desk.interrupt();
        assert_eq!(desk.rest(), ["closed"]);
        assert_eq!(ask(&["tea", "2"]), ["the desk is closed"]);
    }
}

#[test]
fn the_macros_example_prices_bills_and_audits_orders() {
    let services = services("example-shop-consumer");
    build("example-shop-publisher");
    for start in START_MODES {
        let broker = with_shop(start);
        // The packer does not run here, and its group would keep every order.
        let deleted = broker.run(&["group", "delete", "orders.created", "-g", "packing"]);
        assert!(deleted.status.success(), "{deleted:?}");
        let order = |wishes: &[&str]| {
            let rights = ["--publish", "orders.created", "--call", "pricing.*"];
            Program::start(
                broker.service(services.join("example-shop-publisher"), &rights).args(wishes),
                &broker,
            )
            .rest()
        };
        assert_eq!(order(&["tea", "1"]), ["no tea: the shop is closed"]);

        let rights = ["--consume", "orders.created", "--serve", "pricing.*"];
        let mut shop = Program::start(
            &mut broker.service(services.join("example-shop-consumer"), &rights),
            &broker,
        );
        assert_eq!(shop.line(), "the shop is open");

        let ordered = order(&["tea", "2", "coffee", "10", "milk", "1", "sample", "1"]);
        let [tea, coffee, milk, sample] = &ordered[..] else { panic!("{ordered:?}") };
        let tea = order_id(tea, "ordered tea for 990 cents: ");
        let coffee = order_id(coffee, "ordered coffee for 8950 cents: ");
        let sample = order_id(sample, "ordered sample for 0 cents: ");
        assert_eq!(milk, "no milk: nobody knows what milk costs");

        let said: Vec<String> = (0..5).map(|_| shop.line()).collect();
        for expected in [
            format!("audited {tea}, placed at 20"),
            format!("audited {coffee}, placed at 20"),
            format!("audited {sample}, placed at 20"),
            format!("billed {tea}, attempt 1"),
            format!("billed {coffee}, attempt 2"),
        ] {
            assert!(said.iter().any(|line| line.starts_with(&expected)), "{expected}: {said:?}");
        }

        // The shop prints nothing for the dead-lettered order, which is its group's last, so poll
        // the broker.
        until("every order is handled or given up", || {
            broker.metric("qwerq_queue_depth{queue=\"orders.created\"}") == 0.0
        });
        shop.terminate();
        assert_eq!(shop.rest(), ["closed, 9940 cents billed"]);
        assert_eq!(order(&["tea", "1"]), ["no tea: the shop is closed"]);
        let letters = broker.run(&["dlq", "peek", "-q", "orders.created"]);
        assert!(text(&letters.stdout).contains("nothing to bill"), "{letters:?}");
    }
}

#[test]
fn the_teams_example_answers_a_call_and_handles_a_job_and_a_batch() {
    let services = services("example-teams");
    let config = folder("rust-service").join("qwerq.toml");
    let broker = Broker::start(&["--apply", config.to_str().expect("a path in UTF-8")]);
    let start = |program: &str, args: &[&str]| {
        Program::start(broker.service(services.join(program), &[]).args(args), &broker)
    };
    let mut server = start("teams-server", &[]);
    assert_eq!(server.line(), "the directory is open");

    assert_eq!(start("teams-visit", &["sales"]).rest(), ["there is no team sales"]);
    assert_eq!(start("teams-visit", &["platform"]).rest(), ["visited team 7"]);
    let mut handled = [server.line(), server.line()];
    handled.sort();
    assert_eq!(handled, ["sent a welcome to platform", "stored 3 page views"]);
    server.terminate();
    assert_eq!(server.rest(), [""; 0]);
}

/// Returns the UUID at the end of a line of the shop's publisher.
#[track_caller]
fn order_id<'l>(line: &'l str, prefix: &str) -> &'l str {
    line.strip_prefix(prefix).filter(|id| id.len() == 36).unwrap_or_else(|| panic!("{line}"))
}

#[test]
fn python_reads_the_values_of_a_rust_struct_with_its_own_types() {
    let Some(python) = python::interpreter() else { return };
    let services = services("example-shop-consumer");
    build("example-shop-publisher");
    let project = tempfile::tempdir().expect("a temporary directory");
    generate(&folder("rust-macros"), project.path());
    let packer = project.path().join("packer");
    python::check_types(&python, &packer);

    let broker = with_shop(Broker::start);
    let mut packing = broker.service(&python, &[]);
    let mut packing = Program::start(packing.arg("packer.py").current_dir(&packer), &broker);
    let mut shop = broker.service(services.join("example-shop-consumer"), &[]);
    let mut shop = Program::start(&mut shop, &broker);
    assert_eq!(shop.line(), "the shop is open");

    let mut publisher = broker.service(services.join("example-shop-publisher"), &[]);
    let ordered = Program::start(publisher.args(["coffee", "10"]), &broker).rest().concat();
    let id = order_id(&ordered, "ordered coffee for 8950 cents: ");

    let audit = format!("audited {id}, placed at ");
    let said = [shop.line(), shop.line()];
    let placed_at = said.iter().find_map(|line| line.strip_prefix(&audit)).expect("it is audited");
    let to_the_second = &placed_at[.."2026-01-01 00:00:00".len()];
    assert_eq!(
        packing.line(),
        format!("packed {id}: 8950 cents, SHIPPING_FREIGHT, placed at {to_the_second}")
    );
}

#[test]
fn a_service_that_was_compiled_against_other_contracts_does_not_start() {
    let services = services("example-shop-consumer");
    let broker = Broker::start(&[]);
    let refused = Command::new(services.join("example-shop-consumer"))
        .env("QWERQ_BROKER", broker.broker())
        .finish();
    assert!(!refused.status.success());
    assert!(text(&refused.stderr).contains("orders.created"), "{refused:?}");
}

#[test]
fn the_services_in_python_take_orders_over_http_and_bill_them() {
    // Runs the app as uvicorn would, but without a socket.
    const ORDER: &str = r#"
from fastapi.testclient import TestClient

import shop

with TestClient(shop.app) as client:
    lines = [{"article": "tea", "quantity": 2}]
    response = client.post("/orders", json={"customer": "ada", "lines": lines, "total_cents": 1990})
    print(response.status_code, response.json()["id"])
"#;
    let Some(python) = python::interpreter() else { return };
    let project = tempfile::tempdir().expect("a temporary directory");
    generate(&folder("python-fastapi"), project.path());
    for start in START_MODES {
        let broker = with_contract(start);
        let service = |rights: &[&str], args: &[&str]| {
            let mut service = broker.service(&python, rights);
            service.args(args).current_dir(project.path());
            Program::start(&mut service, &broker)
        };
        let mut billing = service(&["--consume", "orders"], &["billing.py"]);
        assert_eq!(billing.line(), "waiting for orders");
        let taken = service(&["--publish", "orders"], &["-c", ORDER]).rest().concat();
        let order = taken.strip_prefix("201 ").unwrap_or_else(|| panic!("{taken}"));
        assert_eq!(billing.line(), format!("billed {order}, attempt 2"));
        billing.interrupt();
        assert_eq!(billing.rest(), ["stopped"]);
        assert_eq!(broker.metric("qwerq_queue_depth{queue=\"orders\"}"), 0.0);
    }
}

#[test]
fn the_services_in_python_pass_their_own_tests() {
    let Some(python) = python::interpreter() else { return };
    let project = tempfile::tempdir().expect("a temporary directory");
    generate(&folder("python-fastapi"), project.path());
    let tested =
        Command::new(python).args(["-m", "pytest", "--quiet"]).current_dir(project.path()).finish();
    assert!(tested.status.success(), "{}", text(&tested.stdout));
}

#[test]
fn an_edited_file_is_stale() {
    let copy = tempfile::tempdir().expect("a temporary directory");
    copy_sources(&orders_fixture("rust").join("src/queues"), copy.path());
    let file = copy.path().join("shop/v1/mod.rs");
    let edited = fs::read_to_string(&file).expect("it was copied").replace("i64", "i32");
    fs::write(&file, edited).expect("the copy is writable");
    let checked = check(&broker_with_contract(), copy.path());
    assert_eq!(checked.status.code(), Some(1));
    let said = text(&checked.stderr);
    assert!(said.contains("is stale\n") && said.contains("shop/v1/mod.rs"), "{said}");
    assert!(said.contains("next: run the same command without --check"), "{said}");
}

#[test]
fn code_of_an_older_contract_is_stale() {
    let broker = broker_with_contract();
    let changed = tempfile::tempdir().expect("a temporary directory");
    copy_sources(&orders_fixture("rust").join("proto"), changed.path());
    let file = changed.path().join("shop/v1/order.proto");
    let proto = fs::read_to_string(&file).expect("it was copied");
    let with_field = proto
        .replace("  int64 total_cents = 4;\n", "  int64 total_cents = 4;\n  string note = 5;\n");
    assert_ne!(proto, with_field);

    fs::write(&file, with_field).expect("the copy is writable");
    register(&broker, changed.path());
    let checked = check(&broker, &orders_fixture("rust").join("src/queues"));
    assert_eq!(checked.status.code(), Some(1));
    let said = text(&checked.stderr);
    assert!(
        said.contains("is stale\n")
            && said.contains("clients.rs")
            && said.contains("shop/v1/mod.rs"),
        "{said}"
    );
}

mod slow_serial {
    use super::*;

    #[test]
    fn the_pipeline_ships_every_order_though_two_are_too_large() {
        if node::node_modules().is_none() || go::is_missing() {
            return;
        }
        let script = folder("dead-letter-repair").join("run.sh");
        // The script starts its own broker unless the environment names one.
        let on_its_own = Command::new(&script)
            .env("PATH", tool::path())
            .env_remove("QWERQ_BROKER")
            .env_remove("QWERQ_AUTH_TOKEN")
            .finish();
        let broker = Broker::protected(&[]);
        let rights = [
            "--contract",
            "orders",
            "--publish",
            "orders",
            "--consume",
            "orders",
            "--manage",
            "orders",
        ];
        let on_a_network = broker.service(&script, &rights).env("PATH", tool::path()).finish();
        for ran in [on_its_own, on_a_network] {
            assert!(ran.status.success(), "{ran:?}");
            let said: Vec<&str> = text(&ran.stdout).lines().collect();
            for order in ["o-1", "o-2", "o-3", "o-4", "o-5.1", "o-5.2", "o-6.1", "o-6.2"] {
                assert_eq!(
                    said.iter().filter(|line| **line == format!("shipped {order}")).count(),
                    1,
                    "{order}: {said:?}"
                );
            }

            for (order, pieces) in [("o-5", 5), ("o-6", 6)] {
                let split = format!(
                    "split {order} ({pieces} tea do not fit into one parcel) into 2 orders"
                );
                assert!(said.contains(&split.as_str()), "{split}: {said:?}");
            }

            // Nothing is left, neither orders nor dead letters.
            for queue in ["orders ", "orders.dlq "] {
                let line = said
                    .iter()
                    .rev()
                    .find(|line| line.starts_with(queue))
                    .unwrap_or_else(|| panic!("{queue}: {said:?}"));
                assert_eq!(line.split_whitespace().nth(2), Some("0"), "{line}");
            }
        }
    }
}
