//! Tokens, permissions, origins, TLS and the health check.

use qwerq_grpc::rpc::TakeRequest;
use serde_json::json;

use crate::client::{Grpc, PERMISSION_DENIED, UNAUTHENTICATED, lease_of};
use crate::support::broker::Broker;
use crate::support::certificates::Certificates;
use crate::support::cli::stdout;
use crate::support::http::{ask, ask_by_tls};
use crate::{port, start};

const ADMIN: &str = "the-admin-token-of-this-test";
const HEALTH: &str = "/grpc.health.v1.Health/Check";
const JSON: (&str, &str) = ("content-type", "application/json");

#[test]
fn a_token_allows_only_its_permissions_and_refusals_are_audited() {
    let broker = Broker::start(&["--grpc-port", "0", "--auth-token", ADMIN]);
    let run = |command: &str| {
        let words: Vec<_> = command.split(' ').chain(["--auth-token", ADMIN]).collect();
        stdout(&broker.run(&words)).trim().to_owned()
    };
    run("queue create orders");
    let with = |token: &str| {
        let mut client = Grpc::connect(port(&broker), "q_orders.c_active");
        client.metadata.push(("authorization", format!("Bearer {token}")));
        client
    };
    let shop = with(&run("token create shop --publish orders"));
    let worker = with(&run("token create worker --consume orders:default"));
    let other = with(&run("token create other --consume orders:other"));

    assert_eq!(with("wrong").publish("a").unwrap_err().kind(), (UNAUTHENTICATED, "unauthorized"));
    assert_eq!(worker.publish("a").unwrap_err().kind(), (PERMISSION_DENIED, "forbidden"));
    shop.publish("a").unwrap();
    assert_eq!(shop.take(TakeRequest::default()).unwrap_err().code, PERMISSION_DENIED);
    let lease = lease_of(&worker.take_one());
    for stranger in [&shop, &other] {
        assert_eq!(stranger.call::<()>("Ack", &lease).unwrap_err().code, PERMISSION_DENIED);
    }
    assert!(worker.settle("Ack", &lease).is_empty());

    run("token revoke shop --yes");
    assert_eq!(shop.publish("a").unwrap_err().code, UNAUTHENTICATED);
    crate::support::patience::until("the refusals are audited", || {
        run("audit --json").lines().any(|it| it.contains("\"grpc\"") && it.contains("worker"))
    });

    let health = ask(port(&broker), "POST", HEALTH, &[JSON], b"{}");
    assert_eq!(health.ok(), json!({"status": "SERVING"}));
}

#[test]
fn a_web_page_is_refused() {
    let (_broker, mut client) = start(&[]);
    client.metadata.push(("origin", "http://localhost".to_owned()));
    assert_eq!(client.publish("a").unwrap_err().kind(), (PERMISSION_DENIED, "origin-refused"));
}

#[test]
fn grpc_over_http_1_is_refused_before_it_has_an_effect() {
    let (broker, _) = start(&[]);
    let headers = [("content-type", "application/grpc")];
    let path = "/qwerq.q_orders.c_active.Queue/Publish";
    let answer = ask(port(&broker), "POST", path, &headers, b"\0\0\0\0\x02\x0a\0");
    assert_eq!(answer.header("qwerq-error"), Some("unsupported"));
    assert_eq!(crate::count(&broker, "depth"), 0);
}

#[test]
fn the_port_has_the_brokers_tls() {
    let certificates = Certificates::new();
    let broker = certificates.broker(&["--grpc-port", "0"]);
    ask_by_tls(&certificates, port(&broker), "POST", HEALTH, &[JSON], b"{}").ok();
    let plain = Grpc::connect(port(&broker), "q_orders.c_active").publish("a");
    assert_eq!(plain.unwrap_err().error, "tls-required");
}
