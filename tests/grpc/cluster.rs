//! Followers forward to the leader.

use qwerq_grpc::rpc::{self, QueueMessage};
use serde_json::json;

use crate::client::{Grpc, INVALID_ARGUMENT, UNAVAILABLE, lease_of};
use crate::support::connect;
use crate::support::http::ask;
use crate::support::nodes::Nodes;
use crate::support::patience::until;
use crate::{FIELDS, contract, reflection};

#[test]
fn any_node_serves_a_job_through_a_change_of_leader() {
    let mut nodes = Nodes::new(3, 3);
    nodes.set(&["--grpc-port=0".to_owned()]);
    nodes.form();
    let leader = nodes.leader();
    let headers = [("content-type", "application/json")];
    let body = contract(FIELDS).to_string();
    ask(nodes.http(leader), "POST", "/api/v1/schemas/orders", &headers, body.as_bytes()).ok();
    let ports: Vec<_> = nodes.followers(leader).iter().map(|id| nodes.grpc(*id).unwrap()).collect();
    let [first, second] = [0, 1].map(|at| Grpc::connect(ports[at], "q_orders.c_active"));

    assert!(reflection::services(&first).contains(&"qwerq.q_orders.c_active.Queue".to_owned()));
    let broken = QueueMessage { body: Some(b"\x0a\x01\xff"[..].into()), options: None };
    let refused = first.call::<rpc::Published>("Publish", &broken).unwrap_err();
    assert_eq!(refused.kind(), (INVALID_ARGUMENT, "schema-violation"));
    connect::call(ports[0], "", &first.service, "Publish", &json!({"body": {"id": "a"}})).ok();
    let lease = lease_of(&second.take_one());

    nodes.stop(leader);
    until("the next leader renews the lease", || {
        match first.call::<rpc::Settled>("Renew", &lease) {
            Ok(settled) => {
                assert!(settled.lost.is_empty());
                true
            }
            Err(status) => {
                assert_eq!(status.code, UNAVAILABLE, "{status:?}");
                false
            }
        }
    });
    assert!(second.settle("Ack", &lease).is_empty());
}
