//! Tokens that are limited to one group, such as `orders:mailer`, on every interface.

use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use crate::rights::{ADMIN, answer, connected, request, send, start, token};
use crate::support::broker::Broker;
use crate::support::cli::contains_all;
use crate::support::patience::until;
use crate::support::raw::Raw;

/// A broker whose queue or stream `orders` has one message and the groups `billing` and `mailer`.
fn with_orders(mode: &str) -> (Broker, Raw) {
    let broker = start();
    let mut admin = connected(&broker, ADMIN);
    admin.create(
        "orders",
        wire::QueueOptions { mode: Some(mode.to_owned()), ..wire::QueueOptions::default() },
    );
    for group in ["billing", "mailer"] {
        let create = wire::GroupRequest {
            queue: "orders".to_owned(),
            group: group.to_owned(),
            start_at: None,
        };
        let _: wire::Done = admin.ask(Opcode::GroupCreate, &create, Opcode::Done);
    }
    admin.publish_payloads("orders", &[b"an order"]);
    (broker, admin)
}

fn consume(queue: &str, group: &str) -> wire::Consume {
    wire::Consume {
        subscription: 1,
        queue: queue.to_owned(),
        group: group.to_owned(),
        ..wire::Consume::default()
    }
}

fn refusal(raw: &mut Raw, consume: &wire::Consume) -> String {
    raw.send(Opcode::Consume, None, consume);
    raw.expect_error("forbidden").message
}

#[test]
fn a_group_token_has_no_consume_permission_for_other_groups() {
    let (broker, _) = with_orders("stream");
    // The requests are about the group `billing`.
    let forbidden = |name: &str, right: (&str, &str)| -> Vec<Opcode> {
        let mut raw = connected(&broker, &token(&broker, name, &[right]));
        let is_forbidden = |(opcode, id): &(Opcode, u32)| {
            send(&mut raw, *opcode, *id)
                && answer(&mut raw, *id).is_err_and(|error| error.name == "forbidden")
        };
        Opcode::ALL
            .iter()
            .copied()
            .zip(1..)
            .filter(is_forbidden)
            .map(|(opcode, _)| opcode)
            .collect()
    };
    let mut without = forbidden("caller", ("call", "orders"));
    without.extend([Opcode::Call, Opcode::MessageStatus]);
    let mut other = forbidden("mailer", ("consume", "orders:mailer"));
    for opcodes in [&mut without, &mut other] {
        opcodes.sort_by_key(|opcode| *opcode as u8);
    }
    assert_eq!(other, without);
    assert_eq!(
        forbidden("billing", ("consume", "orders:billing")),
        forbidden("whole", ("consume", "orders"))
    );
}

#[test]
fn a_group_token_cannot_create_or_see_other_groups() {
    let (broker, mut admin) = with_orders("queue");
    let mut raw = connected(&broker, &token(&broker, "mailer", &[("consume", "ord*:mail*")]));
    contains_all(
        &refusal(&mut raw, &consume("orders", "billing")),
        &["only for the group `mail*`", "--consume orders:billing"],
    );
    assert!(refusal(&mut raw, &consume("orders", "new")).contains("not for `new`"));
    assert!(refusal(&mut raw, &consume("orders", "")).contains("not for `default`"));
    assert!(refusal(&mut raw, &consume("orders", &"x".repeat(1 << 20))).len() < 2_000);
    refusal(&mut raw, &consume("other", "mailer"));
    assert_eq!(admin.info("orders").groups.len(), 2);

    request(&broker, ADMIN, "PATCH", "/api/v1/queues/orders", &json!({"groups": "declared"})).ok();
    raw.send(Opcode::Consume, None, &consume("orders", "mailr"));
    let said = raw.expect_error("group-not-declared").message;
    assert!(said.contains("(`mailer`)") && !said.contains("billing"), "{said}");

    raw.consume("orders", "mailer", 1);
    let order = raw.take_one();
    raw.settle(Opcode::Reject, &order, wire::Settle::default());
    assert_eq!(admin.dead_letters("orders").len(), 1);
    refusal(&mut raw, &wire::Consume { subscription: 2, ..consume("orders.dlq", "mailer") });
}

#[test]
fn a_group_token_cannot_read_without_a_group_even_with_a_wildcard() {
    let (broker, _) = with_orders("stream");
    let mut raw = connected(&broker, &token(&broker, "groups", &[("consume", "orders:*")]));
    assert!(refusal(&mut raw, &consume("orders", "")).ends_with("--consume orders"));
    for (role, group) in
        [(wire::Role::Tail, ""), (wire::Role::Tail, "mailer"), (wire::Role::Serve, "mailer")]
    {
        refusal(&mut raw, &wire::Consume { role: role.into(), ..consume("orders", group) });
    }

    let mut mailer = connected(&broker, &token(&broker, "mailer", &[("consume", "orders:mailer")]));
    contains_all(
        &refusal(&mut mailer, &consume("orders", "")),
        &["to read a stream without a group: --consume orders)"],
    );
    let mut whole = connected(
        &broker,
        &token(&broker, "whole", &[("consume", "orders:mailer"), ("consume", "orders")]),
    );
    assert_eq!(whole.consume("orders", "", 1).group, "");
}

#[test]
fn a_group_token_cannot_settle_leases_of_another_group() {
    let (broker, mut admin) = with_orders("queue");
    let secret = token(&broker, "mailer", &[("consume", "orders:mailer")]);
    let post = |verb: &str, body: Value| {
        request(&broker, &secret, "POST", &format!("/api/v1/queues/orders/{verb}"), &body)
    };
    let fetch = wire::Fetch {
        queue: "orders".to_owned(),
        group: "billing".to_owned(),
        detached: true,
        ..wire::Fetch::default()
    };
    let foreign =
        admin.ask::<wire::Fetched>(Opcode::Fetch, &fetch, Opcode::Fetched).messages.remove(0);
    let foreign_id = hex::encode(&foreign.lease_id);

    let mut raw = connected(&broker, &secret);
    for opcode in
        [Opcode::Ack, Opcode::Nack, Opcode::Reject, Opcode::Release, Opcode::ExtendVisibility]
    {
        let (settled, _) = raw.settle(opcode, &foreign, wire::Settle::default());
        assert_eq!(
            (settled.settled, settled.refused[0].error.as_ref().map(|error| &*error.name)),
            (0, Some("forbidden")),
            "{opcode:?}"
        );
    }

    post("fetch", json!({"group": "billing"})).problem(403, "forbidden");
    for verb in ["ack", "nack", "reject", "release", "extend"] {
        post(verb, json!({"lease_ids": [foreign_id]})).problem(403, "forbidden");
    }
    let own = post("fetch", json!({"group": "mailer"})).ok()["messages"][0]["lease_id"].clone();
    let both = post("ack", json!({"lease_ids": [foreign_id, own]})).ok();
    assert_eq!(
        (&both["settled"], &both["refused"][0]["lease_id"]),
        (&json!(1), &json!(foreign_id))
    );

    admin.ack(&foreign);
    until("the audit trail has the refusal", || {
        request(&broker, ADMIN, "GET", "/api/v1/audit", &Value::Null)
            .text()
            .contains("\"action\":\"release\"")
    });
}
