//! Two teams deploy three repositories for an ordinary month, and never need `--force`.

use qwerq_proto::{Opcode, wire};

use super::{apply, exits_with};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, json_lines, run_ok, words};
use crate::support::patience::until;
use crate::support::project::{Project, order};
use crate::support::raw::Raw;

/// One repository, with its earlier files for rollbacks.
struct Repository<'a> {
    broker: &'a Broker,
    project: Project,
    deployed: Vec<[String; 2]>,
}

const FILES: [&str; 2] = ["qwerq.toml", "order.proto"];

impl<'a> Repository<'a> {
    fn new(broker: &'a Broker, config: &str, proto: &str) -> Repository<'a> {
        let project = Project::new(config);
        project.write("order.proto", proto);
        let mut repository = Repository { broker, project, deployed: Vec::new() };
        repository.deploy();
        repository
    }

    #[track_caller]
    fn deploy(&mut self) -> String {
        exits_with(0, self.broker, &self.project, &["apply", "--check"]);
        self.deployed.push(FILES.map(|file| self.project.read(file)));
        apply(self.broker, &self.project, &[])
    }

    /// Deploys one commit, which replaces each text in the file that has it.
    #[track_caller]
    fn merge(&mut self, edits: &[(&str, &str)]) {
        for (from, to) in edits {
            let file = FILES.iter().find(|file| self.project.read(file).contains(from));
            self.project.edit(file.expect("a file has the text"), from, to);
        }
        self.deploy();
    }

    #[track_caller]
    fn roll_back(&mut self) -> String {
        for (file, text) in FILES.iter().zip(&self.deployed[self.deployed.len() - 2]) {
            self.project.write(file, text);
        }
        self.deploy()
    }
}

/// Starts a build that is generated from the queue's active version, and reads all or one field.
fn start(broker: &Broker, name: &str, queue: &str, group: &str, reads: Option<&str>) -> Raw {
    let mut raw = Raw::connect(broker.address);
    let client_name = name.to_owned();
    let hello = wire::Hello { min_protocol: 1, max_protocol: 2, client_name, ..Default::default() };
    raw.ask::<wire::HelloAck>(Opcode::Hello, &hello, Opcode::HelloAck);
    let contract = raw.info(queue).contract.expect("it has one").fingerprint;
    raw.consume_as(&wire::Consume {
        subscription: 1,
        queue: queue.to_owned(),
        group: group.to_owned(),
        contract,
        reads: reads.map(|field| wire::Reads { fields: vec![field.to_owned()] }),
        ..wire::Consume::default()
    });
    raw
}

fn stop(broker: &Broker, build: Raw, name: &str, queue: &str) {
    drop(build);
    until("the broker notices", || {
        let clients = json_lines(broker, &["contract", "clients", queue, "--json"]);
        clients.iter().all(|client| client["client"] != name || client["connected"] == false)
    });
}

#[test]
fn an_ordinary_month_needs_no_force() {
    let broker = &Broker::start(&[]);
    let desk = "service Desk { rpc Get(Order) returns (Order); }";
    let mut shop = Repository::new(
        broker,
        "owner = 'shop'\n[[queue]]\nname = 'orders'\nmessage = 'shop.v1.Order'\nmode = 'stream'\n\
         max_messages = 1000\n[[queue]]\nservice = 'shop.v1.Desk'\n",
        &(order("string coupon = 2;") + desk),
    );
    let mut billing = Repository::new(
        broker,
        "owner = 'billing'\n[[queue]]\nname = 'orders'\ngroup = [{ name = 'billing' }]\n",
        "syntax = 'proto3'; package billing; message Invoice { string id = 1; }",
    );
    // The second service of the first team has a table like that of the first.
    let mut mailer = Repository::new(
        broker,
        "owner = 'shop-mailer'\n[[queue]]\nname = 'orders'\ngroup = [{ name = 'mail' }]\n\
         [[queue]]\nname = 'digests'\nmessage = 'mail.Digest'\n\
         schedule = [{ name = 'weekly', every = '7d' }]\n",
        "syntax = 'proto3'; package mail; message Digest { string id = 1; }",
    );
    let old_billing = start(broker, "billing", "orders", "billing", None);
    let mail = start(broker, "mailer", "orders", "mail", None);
    run_ok(broker, &["publish", "orders", r#"{"id": "a", "coupon": "TEA"}"#]);

    // New fields, rpcs, queues and services, and a higher limit.
    shop.merge(&[("coupon = 2;", "coupon = 2; string region = 3;")]);
    shop.merge(&[("rpc Get", "rpc Find(Order) returns (Order); rpc Get")]);
    shop.merge(&[("max_messages = 1000", "max_messages = 5000")]);
    let invoices = "[[queue]]\nname = 'invoices'\nmessage = 'billing.Invoice'\n";
    billing.merge(&[("[[queue]]", &format!("{invoices}[[queue]]"))]);
    shop.merge(&[
        ("service Desk", "service Stock { rpc Count(Order) returns (Order); } service Desk"),
        ("[[queue]]\nservice", "[[queue]]\nservice = 'shop.v1.Stock'\n[[queue]]\nservice"),
    ]);

    // A new group is rolled back, and deleted as the rollback says.
    billing.merge(&[("{ name = 'billing' }", "{ name = 'billing' }, { name = 'vat' }")]);
    contains_all(&billing.roll_back(), &["`qwer-q group delete vat -q orders`"]);
    run_ok(broker, &words("group delete vat -q orders --yes"));

    // A service is renamed, and so is a program, whose next build reads less.
    shop.merge(&[("service Stock", "service Warehouse"), ("v1.Stock", "v1.Warehouse")]);
    stop(broker, old_billing, "billing", "orders");
    let _invoicing = start(broker, "invoicing", "orders", "billing", Some("id"));

    // A group is deleted, so that nobody reads `coupon` any more.
    stop(broker, mail, "mailer", "orders");
    run_ok(broker, &words("group delete mail -q orders --yes"));
    mailer.merge(&[("group = [{ name = 'mail' }]\n", "")]);
    shop.merge(&[("string coupon = 2;", "reserved 2; reserved 'coupon';")]);

    // An empty queue leaves the file after its consumer, and a new schedule is rolled back.
    stop(broker, start(broker, "printer", "invoices", "", None), "printer", "invoices");
    billing.merge(&[(invoices, "")]);
    mailer.merge(&[("'7d' }", "'7d' }, { name = 'daily', every = '1d' }")]);
    mailer.roll_back();
    shop.merge(&[("region = 3;", "region = 3; bool gift = 4;")]);
    shop.roll_back();

    for repository in [&shop, &billing, &mailer] {
        exits_with(0, broker, &repository.project, &["apply", "--dry-run"]);
    }
    let schedules = json_lines(broker, &words("schedule list --json"));
    assert_eq!(Vec::from_iter(schedules.iter().map(|it| &it["name"])), ["weekly"]);
}
