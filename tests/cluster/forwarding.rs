//! Followers forward the REST requests of publishers and workers to the leader.

use std::net::SocketAddr;

use serde_json::{Value, json};

use crate::support::http::{Answer, Connection, ask};
use crate::support::nodes::Nodes;
use crate::support::patience::until;

const JSON: (&str, &str) = ("content-type", "application/json");
const ADMIN: (&str, &str) = ("authorization", "Bearer admin");

/// Posts to a route of the queue `jobs`, as the admin.
fn post(node: SocketAddr, action: &str, headers: &[(&str, &str)], body: &Value) -> Answer {
    let path = format!("/api/v1/queues/jobs/{action}");
    ask(node, "POST", &path, &[&[JSON, ADMIN], headers].concat(), body.to_string().as_bytes())
}

fn get(node: SocketAddr, path: &str) -> Answer {
    ask(node, "GET", path, &[ADMIN], b"")
}

fn fetch_lease(node: SocketAddr) -> Value {
    let fetched = post(node, "fetch", &[], &json!({"wait_ms": 60_000})).ok();
    fetched["messages"][0]["lease_id"].clone()
}

/// Starts a long poll, and returns once the leader has it.
fn start_waiting(follower: SocketAddr, leader: SocketAddr) -> Connection {
    let mut worker = Connection::open(follower);
    worker.send("POST", "/api/v1/queues/jobs/fetch", &[JSON, ADMIN], br#"{"wait_ms": 60000}"#);
    until_waiting(leader, 1);
    worker
}

fn until_waiting(leader: SocketAddr, fetches: u64) {
    until("the leader has that many waiting fetches", || {
        get(leader, "/api/v1/queues/jobs").ok()["groups"][0]["consumers"] == fetches
    });
}

/// Waits until a node leads and both others know it. Returns their ids, the leader's first.
fn leader_and_followers(nodes: &Nodes) -> [u64; 3] {
    let mut leader = 0;
    until("all nodes know the leader", || {
        let known = [1, 2, 3].map(|id| get(nodes.http(id), "/api/v1/cluster"));
        let known = known.map(|answer| answer.json()["leader"].as_u64());
        leader = known[0].unwrap_or(0);
        known == [Some(leader); 3]
    });
    [leader, leader % 3 + 1, (leader + 1) % 3 + 1]
}

#[test]
fn publishers_and_workers_can_use_any_node() {
    let mut nodes = Nodes::new(3, 3);
    nodes.set(&["--auth-token", "admin"].map(str::to_owned));
    nodes.start_members();
    let ids = leader_and_followers(&nodes);
    let [leader, first, second] = ids.map(|id| nodes.http(id));

    // End-to-end headers and the query reach the leader, and its headers come back.
    let key = [("idempotency-key", "k")];
    let message = json!({"payload_text": "a"});
    let id = post(first, "messages?atomic=true", &key, &message).ok()["id"].clone();
    assert_eq!(post(second, "messages", &key, &message).ok()["duplicate"], true);
    post(first, "messages?unknown=1", &[], &message).problem(400, "invalid-argument");
    let status = format!("/api/v1/queues/jobs/messages/{}/status", id.as_str().expect("an id"));
    get(second, &status).ok();

    // Each step of a job may use another node.
    let lease = fetch_lease(first);
    let leases = json!({"lease_ids": [lease]});
    post(second, "extend", &[], &leases).ok();
    let progress = json!({"lease_id": lease, "percent": 50});
    assert_eq!(post(first, "progress", &[], &progress).status, 204);
    post(second, "release", &[], &leases).ok();
    post(first, "nack", &[], &json!({"lease_ids": [fetch_lease(second)], "delay_ms": 0})).ok();
    let leases = json!({"lease_ids": [fetch_lease(leader)]});
    post(second, "ack", &[], &leases).ok();
    post(first, "reject", &[], &leases).problem(409, "stale-lease");
    post(first, "call", &[], &json!({"timeout_ms": 1})).problem(424, "no-responders");

    // A body beyond a connection's allowance passes in both directions.
    let large = vec![7; 300_000];
    let raw = [ADMIN, ("content-type", "application/octet-stream")];
    let options = [&raw[..], &[("qwerq-message", r#"{"ordering_key": "customer-7"}"#)]].concat();
    ask(first, "POST", "/api/v1/queues/jobs/messages", &options, &large).ok();
    let fetched = post(second, "fetch", &[("accept", "application/octet-stream")], &json!({}));
    assert!(fetched.body == large && fetched.status == 200);
    assert!(fetched.header("qwerq-message").is_some_and(|head| head.contains("customer-7")));

    // The leader checks the permissions, and records the client's address, which cannot be forged.
    let token = json!({"name": "shop", "rights": [{"right": "publish", "queues": "other"}]});
    let token = ask(leader, "POST", "/api/v1/tokens", &[JSON, ADMIN], token.to_string().as_bytes());
    let bearer = format!("Bearer {}", token.json()["secret"].as_str().expect("a secret"));
    let shop = [JSON, ("authorization", bearer.as_str())];
    let mut client = Connection::open(first);
    client.ask("POST", "/api/v1/queues/jobs/messages", &shop, b"{}").problem(403, "forbidden");
    client
        .ask("POST", "/api/v1/queues/jobs/messages", &[JSON, ADMIN], b"{}")
        .problem(400, "invalid-argument");
    let refusals = || get(leader, "/api/v1/queues/jobs/refusals").ok().to_string();
    assert!(refusals().contains(&format!("\"{}\"", client.local_address())), "{}", refusals());
    let forged = ("qwerq-hop", "guess 192.0.2.1:1");
    post(leader, "messages", &[forged], &json!({})).problem(400, "invalid-argument");
    assert!(!refusals().contains("192.0.2.1"));
    let page = [forged, ("origin", "https://evil.example")];
    post(leader, "messages", &page, &message).problem(403, "origin-refused");

    // An operator's request and a login stay at the follower.
    post(first, "purge", &[], &json!({})).problem(503, "not-leader");
    let login = ask(first, "POST", "/api/v1/login", &[JSON], br#"{"token": "admin"}"#);
    let cookie = login.header("set-cookie").and_then(|cookie| cookie.split(';').next());
    let browser = [JSON, ("cookie", cookie.expect("a cookie"))];
    let body = message.to_string();
    let refused = ask(first, "POST", "/api/v1/queues/jobs/messages", &browser, body.as_bytes());
    assert_eq!(refused.problem(503, "not-leader")["details"]["leader_http"], leader.to_string());

    // A long poll ends with its client, with its follower, and with its leader.
    drop(start_waiting(first, leader));
    until_waiting(leader, 0);
    let mut worker = start_waiting(second, leader);
    nodes.stop(ids[2]);
    worker.receive().problem(503, "draining");
    until_waiting(leader, 0);
    let mut worker = start_waiting(first, leader);
    nodes.kill(ids[0]);
    worker.receive().problem(504, "timeout");
}

#[test]
fn the_follower_checks_host_and_origin_and_a_connection_outlasts_a_change_of_leader() {
    let mut nodes = Nodes::formed(3);
    let [old, new, other] = leader_and_followers(&nodes);
    nodes.kill(new);
    let allowed = ["--allowed-hosts", "mq.example", "--allowed-origins", "https://app.example"];
    nodes.start_with(new, &allowed);
    let message = json!({"payload_text": "a"});
    let page = [("host", "mq.example"), ("origin", "https://app.example")];
    until("the node forwards", || post(nodes.http(new), "messages", &[], &message).status == 200);

    let answer = post(nodes.http(new), "messages", &page, &message);
    answer.ok();
    assert_eq!(answer.header("access-control-allow-origin"), Some("https://app.example"));
    for header in page {
        post(nodes.http(other), "messages", &[header], &message).problem(403, "origin-refused");
    }

    // The old leader's session has ended, and the new leader has none yet.
    let mut clients = [old, new].map(|id| Connection::open(nodes.http(id)));
    let publish = |client: &mut Connection| {
        client.ask("POST", "/api/v1/queues/jobs/messages", &[JSON], br#"{"payload_text": "b"}"#)
    };
    let mut published = 2;
    for leader in [new, old] {
        for client in &mut clients {
            assert_eq!(publish(client).ok()["seq"], published);
            published += 1;
        }
        nodes.until("the node leads", |nodes| {
            // The leader refuses while that node lags.
            nodes.run_anywhere(&["cluster", "transfer", &leader.to_string()]);
            nodes.leader() == leader
        });
    }
    assert_eq!(publish(&mut clients[0]).ok()["seq"], published);
}

#[test]
fn a_follower_that_cannot_reach_the_leaders_port_answers_not_leader() {
    let mut nodes = Nodes::new(2, 2);
    // The nodes listen only on 127.0.0.1.
    for id in [1, 2] {
        nodes.advertise(id, SocketAddr::from(([127, 0, 0, 2], 1)));
    }
    nodes.form();
    let follower = nodes.http(nodes.leader() % 2 + 1);
    let refused = post(follower, "messages", &[], &json!({"payload_text": "a"}));
    assert!(refused.problem(503, "not-leader")["details"]["leader_http"].is_string());
}
