//! Generated outboxes with real drivers, a real PostgreSQL and the relay. The programs are in
//! `tests/data/outbox`, and `rust.rs` is Rust's.
//!
//! With each driver a program commits one order and prints `committed DRIVER ID`. It also publishes
//! an order that breaks two rules, one that is rolled back, and some outside of a transaction. None
//! of these may arrive. Then it commits one batch, which has the other options.

#[allow(dead_code, unreachable_pub, reason = "generated, and the program uses a part of it")]
mod queues;
mod rust;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use qwerq::prost::Message;
use qwerq::{Client, FetchOptions};

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{stderr, stdout};
use crate::support::examples::copy_sources;
use crate::support::go;
use crate::support::patience::until;
use crate::support::postgres::Postgres;
use crate::support::project::Project;
use crate::support::relay::{Relay, outbox_command};
use crate::support::report::{in_target, installed};
use queues::shop::v1::Order;

/// A header value with SQL placeholders, and with characters that JSON and SQL must escape.
const NOTE: &str = "it's \"%s\" $1 :rows \\ é😀\n";

/// The options of the batch, as PostgreSQL prints `jsonb`.
const BATCH: &str = r#"{"delay_ms": 3600000, "delay_key": "d", "max_delay_ms": 7200000, "idempotency_key": "once"}
{"delay_ms": 1, "unique_key": "u", "idempotency_key": "once#1"}
{"deliver_at_ms": 1000, "idempotency_key": "once#2"}"#;

/// A schema that is not on the search path, and whose name needs quotes.
const OWN_SCHEMA: &str = "My queues";

const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/outbox");

/// A database, a broker that has the contracts, and a copy of the programs.
struct Shop {
    postgres: Postgres,
    schema: &'static str,
    broker: Broker,
    project: Project,
}

impl Shop {
    fn open(schema: &'static str) -> Option<Shop> {
        let shop = Shop {
            postgres: Postgres::empty()?,
            schema,
            broker: Broker::start(&[]),
            project: Project::new(""),
        };
        shop.postgres.sql(&stdout(&outbox_command("", &["sql", "--schema", schema]).finish()));
        copy_sources(Path::new(DATA), shop.project.folder.path());
        shop.project.run_in("proto", 0, &["apply", "--broker", &shop.broker.broker()]);
        Some(shop)
    }

    fn generate(&self, lang: &str, out: &str) {
        self.project.ok(
            &self.broker.broker(),
            &["--strict=false", "--lang", lang, "--out", out, "--with", "validate"],
        );
    }

    /// Runs a program in a folder of the project, and returns its stdout.
    fn run(&self, folder: &str, command: &mut Command) -> String {
        let ended = command
            .current_dir(self.project.path(folder))
            .env("DATABASE_URL", self.postgres.url())
            .env("QWERQ_DATABASE_SCHEMA", self.schema)
            .finish();
        assert!(ended.status.success(), "{}{}", stdout(&ended), stderr(&ended));
        stdout(&ended)
    }

    /// Starts the relay, and asserts that the broker gets exactly one order from each of the
    /// `drivers` drivers.
    async fn expect(&self, printed: &str, drivers: usize) {
        self.postgres.sql(&format!("alter database shop set search_path = \"{}\"", self.schema));
        let committed =
            printed.lines().filter_map(|line| line.strip_prefix("committed ")?.split_once(' '));
        let committed: BTreeMap<String, String> =
            committed.map(|(driver, id)| (driver.to_owned(), id.to_owned())).collect();
        assert_eq!(committed.len(), drivers, "{printed}");
        assert_eq!(
            self.postgres
                .sql("select options::jsonb from qwerq_outbox where queue = 'outbox' order by id"),
            BATCH
        );
        assert_eq!(
            self.postgres
                .count("qwerq_outbox where queue = 'orders' and options ->> 'ttl_ms' = '3600000'"),
            drivers as u64
        );
        assert_eq!(self.postgres.count("qwerq_outbox"), drivers as u64 + 3);

        let _relay = Relay::start(&self.postgres.url(), &self.broker.broker(), &[]);
        until("the relay has sent all rows", || self.postgres.count("qwerq_outbox") == 0);
        assert_eq!(self.postgres.sql("select error from qwerq_outbox_refused"), "");
        let client = Client::connect(self.broker.broker()).await.expect("the broker is there");
        let mut arrived = BTreeMap::new();
        for delivery in client
            .fetch("orders", FetchOptions { max: 100, ..FetchOptions::default() })
            .await
            .expect("the queue exists")
        {
            let order = Order::decode(delivery.payload.clone()).expect("an order");
            assert_eq!(
                (delivery.headers.get("note"), delivery.ordering_key.as_ref()),
                (Some(NOTE), Some(&order.id))
            );
            assert_eq!(
                (delivery.lane.as_deref(), delivery.priority, delivery.schema_version),
                (Some("eu"), 7, 1)
            );
            arrived.insert(order.id, delivery.id.to_string());
        }
        assert_eq!(arrived, committed);
    }
}

mod database {
    use super::*;

    #[tokio::test]
    async fn typescript_drivers_and_orms_publish_only_committed_valid_rows() {
        let Some(modules) = installed(Path::new(DATA).join("typescript/node_modules")) else {
            return;
        };
        let Some(shop) = Shop::open(OWN_SCHEMA) else { return };
        std::os::unix::fs::symlink(&modules, shop.project.path("typescript/node_modules"))
            .expect("a link");
        shop.generate("typescript", "typescript/src/queues");
        shop.run("typescript", Command::new("node").arg(modules.join("typescript/bin/tsc")));
        shop.expect(&shop.run("typescript", Command::new("node").arg("build/drivers.js")), 11)
            .await;
    }

    #[tokio::test]
    async fn python_drivers_and_orms_publish_only_committed_valid_rows() {
        let Some(python) = installed(in_target("python-drivers/bin/python")) else { return };
        let Some(shop) = Shop::open(OWN_SCHEMA) else { return };
        shop.generate("python", "python/queues");
        shop.expect(&shop.run("python", Command::new(python).arg("drivers.py")), 15).await;
    }

    #[tokio::test]
    async fn go_drivers_and_orms_publish_only_committed_valid_rows() {
        if go::is_missing() {
            return;
        }
        let Some(shop) = Shop::open(OWN_SCHEMA) else { return };
        shop.generate("go", "go/queues");
        assert_eq!(shop.run("go", Command::new("gofmt").args(["-l", "queues/queues.go"])), "");
        shop.expect(
            &shop.run("go", Command::new("go").args(["test", "-v", "-vet=off", "-count=1", "."])),
            6,
        )
        .await;
    }

    #[tokio::test]
    async fn tokio_postgres_publishes_only_committed_valid_rows() {
        let Some(shop) = Shop::open("public") else { return };
        shop.expect(&rust::publish(&shop.postgres.url(), &shop.broker.broker()).await, 1).await;
    }
}
