//! Access control (tokens, Origin and TLS), and the limits of the port.

use std::io::Read;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::certificates::Certificates;
use crate::support::cli::stdout;
use crate::support::http::ask;
use crate::support::patience::{TimeoutReader, connect, until};
use crate::support::sqs::{Sqs, code, start};

/// Contains the separators of the Authorization header, to test its parsing.
const ADMIN: &str = "a/b, c/aws4_request";

fn token(broker: &Broker, name: &str, rights: &[&str]) -> String {
    stdout(&broker.run(&[&["token", "create", name, "--auth-token", ADMIN], rights].concat()))
}

/// Returns the token, interface, action and outcome of each audit record.
fn trail(broker: &Broker) -> Vec<String> {
    let page = ask(
        broker.http,
        "GET",
        "/api/v1/audit",
        &[("Authorization", &format!("Bearer {ADMIN}"))],
        b"",
    )
    .ok();
    let words = |record: &Value| {
        ["who", "by", "action", "outcome"]
            .map(|name| record[name].as_str().expect("a text").to_owned())
            .join(" ")
    };
    page["records"].as_array().expect("a list").iter().map(words).collect()
}

#[test]
fn the_port_is_off_unless_a_flag_or_a_variable_opens_it() {
    assert_eq!(Broker::start(&[]).sqs, None);
    let broker = Broker::start_with(&[], &[("QWERQ_SQS_PORT", "0")]);
    assert_eq!(Sqs::of(&broker).ok("ListQueues", json!({})), json!({}));
    assert_eq!(Broker::start_with(&["--sqs-port", "off"], &[("QWERQ_SQS_PORT", "0")]).sqs, None);
}

#[test]
fn the_access_key_id_is_the_token_and_each_action_checks_its_permission() {
    let (broker, stranger) = start(&["--auth-token", ADMIN]);
    assert_eq!(stranger.refused("ListQueues", json!({})), "InvalidClientTokenId");
    assert_eq!(
        code(&ask(stranger.address, "POST", "/", &[], b"Action=ListQueues")),
        "InvalidClientTokenId"
    );

    let admin = stranger.with_key(ADMIN);
    let [orders, dead] = ["orders", "dead"].map(|name| admin.create(name, json!({})));
    let shop = admin.with_key(&token(&broker, "shop", &["--publish", "orders"]));
    assert_eq!(shop.ok("ListQueues", json!({})), json!({"QueueUrls": [orders.url]}));
    shop.ok("GetQueueUrl", json!({"QueueName": "orders"}));
    shop.queue("orders").send("x");
    let others = "ReceiveMessage DeleteMessage DeleteMessageBatch ChangeMessageVisibility \
        ChangeMessageVisibilityBatch CreateQueue PurgeQueue DeleteQueue GetQueueAttributes \
        SetQueueAttributes ListDeadLetterSourceQueues TagQueue UntagQueue ListQueueTags \
        AddPermission RemovePermission StartMessageMoveTask ListMessageMoveTasks";
    for name in ["orders", "dead", "missing"] {
        let queue = shop.queue(name);
        for action in others.split(' ').chain(
            ["SendMessage", "SendMessageBatch", "GetQueueUrl"]
                .into_iter()
                .filter(|_| name != "orders"),
        ) {
            assert_eq!(
                queue.refused(action, json!({"QueueName": name, "SourceArn": queue.arn})),
                "AccessDenied",
                "{action} {name}"
            );
        }
    }

    let billing = admin.with_key(&token(&broker, "billing", &["--consume", "orders:billing"]));
    assert_eq!(billing.queue("orders").refused("ReceiveMessage", json!({})), "AccessDenied");
    let got = billing.queue("orders~billing").one();
    assert_eq!(got["Attributes"]["SenderId"], "shop");
    billing.queue("orders~billing").delete(&got);
    let owner = admin.with_key(&token(&broker, "owner", &["--manage", "orders"]));
    assert_eq!(
        owner
            .queue("orders")
            .refused("SetQueueAttributes", json!({"Attributes": dead.as_target(1)})),
        "AccessDenied"
    );
    for record in [
        "admin sqs queue.create done",
        " sqs connect unauthorized",
        "shop sqs queue.purge forbidden",
    ] {
        until(record, || trail(&broker).iter().any(|other| other == record));
    }
}

#[test]
fn an_address_with_many_wrong_tokens_is_throttled() {
    let (_broker, stranger) = start(&["--auth-token", ADMIN]);
    for _ in 0..101 {
        assert_eq!(stranger.refused("ListQueues", json!({})), "InvalidClientTokenId");
    }
    let began = Instant::now();
    assert_eq!(stranger.refused("ListQueues", json!({})), "InvalidClientTokenId");
    assert!(began.elapsed() >= Duration::from_millis(200));
}

#[test]
fn no_web_page_can_use_the_port() {
    let (_broker, sqs) = start(&["--allowed-origins", "http://page.test"]);
    let queue = sqs.create("orders", json!({}));
    queue.send("kept");
    let purge = "/000000000000/orders?Action=PurgeQueue";
    for method in ["GET", "HEAD", "OPTIONS", "PUT"] {
        assert_eq!(ask(sqs.address, method, purge, &[], b"").status, 405);
    }

    for origin in ["http://page.test", "null", ""] {
        assert_eq!(
            code(&sqs.post(purge, &[("Host", "page.test"), ("Origin", origin)], b"")),
            "AccessDenied"
        );
    }

    assert_eq!(queue.counts(), [1, 0, 0]);
    assert_eq!(
        (sqs.post(purge, &[("Host", "page.test")], b"").status, queue.counts()),
        (200, [0, 0, 0])
    );
}

#[test]
fn get_works_for_actions_that_only_read() {
    let (_broker, sqs) = start(&[]);
    sqs.create("orders", json!({})).send("kept");
    let get = |path, headers: &[(&str, &str)]| ask(sqs.address, "GET", path, headers, b"");
    assert!(
        get("/?Action=ListQueues", &[("Host", "queue:9324")])
            .text()
            .contains("http://queue:9324/000000000000/orders")
    );
    assert_eq!(
        get("/000000000000/orders?Action=GetQueueAttributes&AttributeName.1=All", &[]).status,
        200
    );
    // `wget --spider` uses HEAD.
    assert_eq!(ask(sqs.address, "HEAD", "/?Action=ListQueues", &[], b"").status, 200);
    for path in ["/", "/000000000000/orders?Action=ReceiveMessage"] {
        assert_eq!(get(path, &[]).status, 405);
    }

    assert_eq!(
        get("/000000000000/orders?Action=ListQueues", &[("X-Amz-Target", "AmazonSQS.PurgeQueue")])
            .status,
        405
    );
    for (host, status) in [("localhost:9324", 200), ("page.test:9324", 405)] {
        assert_eq!(
            get("/?Action=ListQueues", &[("Host", host), ("User-Agent", "Mozilla/5.0")]).status,
            status
        );
    }
}

#[test]
fn with_a_certificate_the_port_speaks_only_tls() {
    let certificates = Certificates::new();
    let flags = certificates.flags();
    let (_broker, plain) = start(&flags.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(plain.refused("ListQueues", json!({})), "InvalidSecurity");
    let made = Sqs { certificates: Some(&certificates), ..plain.clone() }
        .ok("CreateQueue", json!({"QueueName": "a"}));
    assert_eq!(made["QueueUrl"], plain.queue("a").url.replace("http:", "https:"));
}

#[test]
fn an_idle_connection_is_closed_to_admit_a_new_one() {
    let (_broker, sqs) = start(&["--http-connections", "1"]);
    let mut idle = TimeoutReader::new("the idle connection is closed", connect(sqs.address));
    sqs.ok("ListQueues", json!({}));
    assert_eq!(idle.read(&mut [0]).expect("an end in order"), 0);
}
