//! The shop of `examples/outbox` does what its page says, with a real PostgreSQL and the relay.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, stderr, stdout};
use crate::support::examples::{folder, generate};
use crate::support::link::Link;
use crate::support::node;
use crate::support::postgres::Postgres;
use crate::support::program::Program;
use crate::support::relay::Relay;
use crate::support::report::installed;

#[test]
fn the_shop_publishes_the_orders_that_it_saves_also_while_the_broker_is_down() {
    let Some(modules) = installed(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/outbox/typescript/node_modules")) else { return };
    let Some(postgres) = Postgres::start() else { return };
    let project = node::project(&modules);
    generate("outbox", project.path());
    node::compile(&modules, project.path());
    postgres.sql(&fs::read_to_string(folder("outbox").join("orders.sql")).expect("the example has its table"));
    let mut broker = Broker::start(&["--apply", folder("outbox").join("qwerq.toml").to_str().expect("a path in UTF-8")]);
    let link = Link::new();
    link.lead_to(broker.address);
    let _relay = Relay::start(&postgres.url(), &link.address.to_string(), &[]);
    let service = |name: &str| {
        let mut command = Command::new("node");
        command.arg(format!("build/{name}.js")).current_dir(project.path()).env("DATABASE_URL", postgres.url());
        command
    };
    let place = |id: &str, cents: &str| service("shop").args([id, cents]).finish();

    let mut billing = Program::start(&mut service("billing"), &broker);
    contains_all(&stderr(&place("o-2", "0")), &["cannot place o-2", "total_cents", "greater than 0"]);
    assert_eq!(stdout(&place("o-1", "990")), "placed o-1\n");
    assert_eq!(billing.line(), "billed o-1: 990 cents");
    billing.interrupt();
    assert_eq!(billing.rest(), [""; 0]);

    assert!(broker.terminate().success());
    assert_eq!(stdout(&place("o-3", "500")), "placed o-3\n");
    broker.restart();
    link.lead_to(broker.address);
    assert_eq!(Program::start(&mut service("billing"), &broker).line(), "billed o-3: 500 cents");
    assert_eq!(postgres.sql("select id from orders order by id"), "o-1\no-3");
}
