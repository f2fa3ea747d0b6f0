//! The requests that only front ends can make. The broker runs in this process, with the test as
//! its front end.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::join_all;
use prost::Message as _;
use qwerq_broker::front_end::{
    Broker, Caller, FrontEnd, Interface, LocalSession, MoveStep, QueueChange, QueueNames, Receive,
    Received, Redeem, Redeemed, Redemption,
};
use qwerq_broker::{Config, serve};
use qwerq_proto::{Opcode, op, wire};
use tokio::sync::oneshot;

/// Runs a broker on a directory until `test` returns.
fn with_broker<T>(data: &Path, test: impl AsyncFnOnce(LocalSession) -> T) -> T {
    let (give, given) = oneshot::channel();
    let (ready, is_ready) = oneshot::channel();
    let (stop, is_stopped) = oneshot::channel::<()>();
    let front_end = FrontEnd {
        name: "test",
        port: 0,
        flag: "--test-port",
        serve: Box::new(|port, broker| {
            give.send(broker).expect("the test waits");
            port.stop
        }),
    };
    let serving = serve(
        Config::in_tests(data),
        vec![front_end],
        |_| ready.send(()).expect("the test waits"),
        async { drop(is_stopped.await) },
    );
    let testing = async {
        is_ready.await.expect("it starts");
        let outcome = test(session(&given.await.expect("it starts"), "")).await;
        drop(stop);
        outcome
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .expect("a runtime");
    let (served, outcome) = runtime.block_on(async { tokio::join!(serving, testing) });
    served.expect("it stops in order");
    outcome
}

fn with_new_broker(test: impl AsyncFnOnce(LocalSession)) {
    with_broker(tempfile::tempdir().expect("a temporary directory").path(), test);
}

fn session(broker: &Broker, secret: &str) -> LocalSession {
    let principal = broker
        .tokens()
        .authenticate(secret)
        .expect("the broker is ready")
        .expect("it knows the secret");
    broker.session(
        Arc::new(Caller {
            principal,
            peer: "127.0.0.1:1".into(),
            interface: Interface::Http,
            reveal: Default::default(),
        }),
        "test",
    )
}

async fn create(session: &LocalSession, name: &str, dead_letter_queue: &str) {
    let options = wire::QueueOptions {
        max_deliveries: Some(1),
        dead_letter_queue: Some(dead_letter_queue.into()),
        ..Default::default()
    };
    session
        .create_queue(QueueChange { name: name.into(), options, labels: Vec::new() })
        .await
        .expect("it is new");
}

async fn publish(session: &LocalSession, queue: &str, item: wire::PublishItem, attachment: &[u8]) {
    let publish = wire::Publish {
        queue: queue.into(),
        items: vec![wire::PublishItem { attachment: Bytes::copy_from_slice(attachment), ..item }],
        ..Default::default()
    };
    let ack = session.publish_existing(publish, Vec::new()).await.expect("the queue exists");
    assert_eq!(ack.results[0].error, None);
}

fn item(payload: &str) -> wire::PublishItem {
    wire::PublishItem { payload: payload.to_owned().into(), ..Default::default() }
}

fn waiting(queue: &str) -> Receive {
    Receive {
        queue: queue.into(),
        group: "default".into(),
        max: 10,
        wait_ms: 60_000,
        visibility_timeout_ms: None,
        runs: true,
    }
}

async fn one(session: &LocalSession, receive: Receive) -> Received {
    let mut received = session.receive(receive).await.expect("the queue exists");
    assert_eq!(received.len(), 1, "{received:?}");
    received.remove(0)
}

async fn redeem(
    session: &LocalSession,
    (queue, group): (&str, &str),
    receipt: &Bytes,
    how: Redemption,
) -> Result<Redeemed, String> {
    let redeem = Redeem {
        queue: queue.into(),
        group: group.into(),
        refuse_late: false,
        receipts: vec![(receipt.clone(), how)],
    };
    session.redeem(redeem).await.map(|outcomes| outcomes[0]).map_err(|error| error.name)
}

async fn give_back(session: &LocalSession, queue: &str, received: &Received) {
    assert_eq!(
        redeem(session, (queue, ""), &received.receipt, Redemption::Hide { for_ms: 0 }).await,
        Ok(Redeemed::Done)
    );
}

#[test]
fn an_attachment_follows_its_message_and_is_hidden_from_other_clients() {
    let data = tempfile::tempdir().expect("a temporary directory");
    let attachment = b"attachment".repeat(200_000);
    let payload = "p".repeat(1 << 20);
    with_broker(data.path(), async |session| {
        for (name, target) in [("last", "none"), ("failed", "last"), ("orders", "failed")] {
            create(&session, name, target).await;
        }
        publish(
            &session,
            "orders",
            wire::PublishItem { delay_ms: Some(20), ..item(&payload) },
            &attachment,
        )
        .await;
    });
    with_broker(data.path(), async |session| {
        for (queue, deliveries, source) in [("orders", 1, None), ("failed", 2, Some("orders"))] {
            let got = one(&session, waiting(queue)).await;
            assert_eq!(
                (got.deliveries, got.source_queue.as_deref(), got.attachment == attachment),
                (deliveries, source, true)
            );
            give_back(&session, queue, &got).await;
        }

        let step = MoveStep { from: "last".into(), to: "orders".into(), ..Default::default() };
        assert_eq!(
            session.move_messages(step).await.map(|moved| (moved.redriven, moved.next_seq)),
            Ok((1, None))
        );

        let got = one(&session, waiting("orders")).await;
        assert_eq!(
            (got.deliveries, got.message.headers.len(), got.attachment == attachment),
            (1, 0, true)
        );
        give_back(&session, "orders", &got).await;

        let peeked = session
            .ask_encoded(
                Opcode::Peek,
                wire::Peek { queue: "failed".into(), ..Default::default() }.encode_to_vec(),
            )
            .await;
        let fetch = wire::Fetch { queue: "failed".into(), ..Default::default() };
        for frame in [peeked, session.ask_encoded(Opcode::Fetch, fetch.encode_to_vec()).await] {
            assert!(
                (payload.len()..payload.len() + 1_000)
                    .contains(&frame.expect("the queue exists").len())
            );
        }

        let letters = Some(wire::DeadLetters { queue: "orders".into(), ..Default::default() });
        session
            .ask(op::Redrive, &wire::Redrive { letters, ..Default::default() })
            .await
            .expect("it is there");
        let got = one(&session, waiting("orders")).await;
        assert!(got.attachment == attachment && got.message.payload == payload);

        give_back(&session, "orders", &got).await;
        let letters = Some(wire::DeadLetters {
            queue: "orders".into(),
            id: got.message.id,
            ..Default::default()
        });
        let redrive =
            wire::Redrive { letters, payload: Some("corrected".into()), ..Default::default() };
        session.ask(op::Redrive, &redrive).await.expect("it is there");
        assert_eq!(one(&session, waiting("orders")).await.attachment, "");
    });
}

#[test]
fn a_receipt_survives_a_restart_and_is_bound_to_its_group_and_queue() {
    let data = tempfile::tempdir().expect("a temporary directory");
    let receipt = with_broker(data.path(), async |session| {
        let publish =
            wire::Publish { queue: "orders".into(), items: vec![item("a")], ..Default::default() };
        session.ask(op::Publish, &publish).await.expect("it creates the queue");
        one(&session, waiting("orders")).await.receipt
    });
    with_broker(data.path(), async |session| {
        for (group, outcome) in
            [("billing", Redeemed::Invalid), ("default", Redeemed::Done), ("", Redeemed::Gone)]
        {
            assert_eq!(
                redeem(&session, ("orders", group), &receipt, Redemption::Settle).await,
                Ok(outcome)
            );
        }

        session
            .ask(op::QueueDelete, &wire::QueueName { name: "orders".into() })
            .await
            .expect("it is there");
        create(&session, "orders", "none").await;
        publish(&session, "orders", item("b"), b"").await;
        one(&session, waiting("orders")).await;
        assert_eq!(
            redeem(&session, ("orders", ""), &receipt, Redemption::Settle).await,
            Ok(Redeemed::Invalid)
        );
    });
}

fn waiting_fetch(queue: &str) -> wire::Fetch {
    wire::Fetch { queue: queue.into(), wait_ms: 60_000, detached: true, ..Default::default() }
}

#[test]
fn concurrent_requests_share_a_session_and_each_gets_its_own_reply() {
    with_new_broker(async |session| {
        let fetch = async |queue| {
            let fetched = session.ask(op::Fetch, &waiting_fetch(queue)).await.expect("it exists");
            assert_eq!(fetched.messages[0].payload, queue);
        };
        let queues = ["a", "b", "c"];
        for queue in queues {
            create(&session, queue, "none").await;
        }

        // The first fetch reads for all. It ends first, and then the last one.
        let publishing = async {
            for queue in ["a", "c", "b"] {
                publish(&session, queue, item(queue), b"").await;
            }
        };
        tokio::join!(join_all(queues.map(fetch)), publishing);
    });
}

#[test]
fn a_dropped_fetch_releases_its_messages_without_using_an_attempt() {
    with_new_broker(async |first| {
        create(&first, "orders", "none").await;
        let gone = session(first.broker(), "");
        let fetch = wire::Fetch { visibility_timeout_ms: 3_600_000, ..waiting_fetch("orders") };

        // The fetch is sent by its first poll, and its reply is never read.
        let mut dropped = Box::pin(gone.ask(op::Fetch, &fetch));
        assert!(dropped.as_mut().now_or_never().is_none());
        publish(&first, "orders", item("a"), b"").await;
        let name = wire::QueueName { name: "orders".into() };
        while first.ask(op::QueueInfo, &name).await.expect("it exists").in_flight == 0 {}
        drop(dropped);
        drop(gone);

        let fetched = first.ask(op::Fetch, &fetch).await.expect("it exists");
        assert_eq!(fetched.messages[0].attempt, 1);
    });
}

#[test]
fn a_dropped_receive_takes_nothing_and_one_receive_gets_all_messages_of_a_key() {
    with_new_broker(async |first| {
        create(&first, "orders", "none").await;
        let [second, third, gone] = [(); 3].map(|()| session(first.broker(), ""));
        let info = async |session: &LocalSession| -> wire::QueueInfo {
            session
                .ask(op::QueueInfo, &wire::QueueName { name: "orders".into() })
                .await
                .expect("it is there")
        };
        let until_waiting = async |session: &LocalSession, count| {
            while info(session).await.groups.first().is_none_or(|group| group.consumers != count) {}
        };
        tokio::select! {
            received = gone.receive(waiting("orders")) => panic!("{received:?}"),
            () = until_waiting(&first, 1) => {}
        }
        assert_eq!(info(&first).await.groups[0].consumers, 0);

        let publishing = async {
            until_waiting(&first, 2).await;
            let items = ["a", "b", "c"]
                .map(|payload| wire::PublishItem { ordering_key: "k".into(), ..item(payload) })
                .into();
            first
                .publish_existing(
                    wire::Publish { queue: "orders".into(), items, ..Default::default() },
                    Vec::new(),
                )
                .await
                .expect("it exists");
            std::future::pending::<()>().await;
        };
        let received = tokio::select! {
            received = second.receive(waiting("orders")) => received,
            received = third.receive(waiting("orders")) => received,
            () = publishing => unreachable!("it never ends"),
        };
        assert_eq!(
            received
                .expect("it exists")
                .into_iter()
                .map(|got| got.message.payload)
                .collect::<Vec<_>>(),
            ["a", "b", "c"]
        );
    });
}

#[test]
fn front_ends_create_no_queue_implicitly_and_their_view_follows_changes() {
    with_new_broker(async |session| {
        let broker = session.broker().clone();
        let caller = Arc::clone(session.caller());
        let publish =
            wire::Publish { queue: "orders".into(), items: vec![item("a")], ..Default::default() };
        let errors = [
            session.publish_existing(publish, Vec::new()).await.err(),
            session.receive(waiting("orders")).await.err(),
        ];
        assert_eq!(
            errors.map(|error| error.map(|error| error.name)),
            [(); 2].map(|()| Some("queue-not-found".to_owned()))
        );
        assert_eq!(broker.queue("orders").await, None);

        let change = |labels: &[(&str, Option<&str>)]| QueueChange {
            name: "orders".into(),
            labels: labels
                .iter()
                .map(|(name, value)| ((*name).to_owned(), value.map(str::to_owned)))
                .collect(),
            ..Default::default()
        };
        let labels = async || {
            broker
                .queue("orders")
                .await
                .map(|view| view.labels.keys().cloned().collect::<Vec<_>>().join(" "))
        };
        session
            .create_queue(change(&[("a", Some("")), ("b", Some("1"))]))
            .await
            .expect("it is new");
        assert_eq!(
            session.create_queue(change(&[])).await.map_err(|error| error.name),
            Err("queue-exists".into())
        );
        assert_eq!(labels().await.as_deref(), Some("a b"));

        session.update_queue(change(&[("a", None), ("c", Some("2"))])).await.expect("it is there");
        assert!(
            session
                .update_queue(change(&[("b", None), ("d", Some(&"x".repeat(1 << 17)))]))
                .await
                .is_err()
        );
        assert_eq!(labels().await.as_deref(), Some("b c"));

        create(&session, "orders.eu", "none").await;
        let options = Some(wire::QueueOptions {
            dead_letter_queue: Some("orders.eu".into()),
            ..Default::default()
        });
        let _: wire::QueueInfo = session
            .ask(
                op::QueueUpdate,
                &wire::QueueUpdate {
                    name: "orders".into(),
                    options,
                    ..wire::QueueUpdate::default()
                },
            )
            .await
            .expect("valid");
        let view = broker.queue("orders").await.expect("it is there");
        assert_eq!((view.options.dead_letter_queue(), view.labels.len()), ("orders.eu", 2));
        for (wanted, names) in [
            (QueueNames { prefix: "orders".into(), ..Default::default() }, "orders orders.eu"),
            (QueueNames { prefix: "or".into(), limit: 1, ..Default::default() }, "orders"),
            (QueueNames { after: "orders".into(), ..Default::default() }, "orders.eu"),
            (
                QueueNames { dead_letter_queue: Some("orders.eu".into()), ..Default::default() },
                "orders",
            ),
        ] {
            assert_eq!(broker.queue_names(&caller, wanted).await.join(" "), names);
        }

        session
            .ask(op::QueueDelete, &wire::QueueName { name: "orders".into() })
            .await
            .expect("it is there");
        assert_eq!(labels().await, None);
    });
}

/// Creates a token whose secret is its name, and opens a session for it.
async fn token(admin: &LocalSession, name: &str, rights: &[(&str, &str)]) -> LocalSession {
    let rights = rights
        .iter()
        .map(|(right, queues)| wire::TokenRight {
            right: (*right).into(),
            queues: (*queues).into(),
        })
        .collect();
    let create = wire::TokenCreate {
        name: name.into(),
        rights,
        secret_hash: qwerq_broker::token::hash_of(name).to_vec().into(),
        valid_ms: 0,
    };
    admin.ask(op::TokenCreate, &create).await.expect("it may");
    session(admin.broker(), name)
}

#[test]
fn a_move_returns_dead_letters_to_their_sources_if_the_token_permits() {
    with_new_broker(async |anybody| {
        let admin = token(&anybody, "ops", &[("admin", "")]).await;
        create(&admin, "failed", "none").await;
        publish(&admin, "failed", item("no dead letter"), b"").await;
        for source in ["orders", "mails", "refunds"] {
            create(&admin, source, "failed").await;
            publish(&admin, source, item(source), b"").await;
            // With a visibility timeout of 0, its only delivery fails at once.
            one(&admin, Receive { visibility_timeout_ms: Some(0), ..waiting(source) }).await;
        }

        let mover = token(
            &admin,
            "mover",
            &[("manage", "failed"), ("publish", "orders"), ("publish", "refunds")],
        )
        .await;
        let step = MoveStep { from: "failed".into(), max: 1, ..Default::default() };
        let first = mover.move_messages(step.clone()).await.expect("it may");
        assert_eq!(
            (first.redriven, first.refused, first.next_seq, first.end_seq),
            (1, 1, Some(2), Some(4))
        );

        let second = mover
            .move_messages(MoveStep { from_seq: 2, end_seq: first.end_seq, ..step.clone() })
            .await
            .expect("it may");
        assert_eq!(
            (second.redriven, second.refusal.map(|error| error.name), second.next_seq),
            (1, Some("forbidden".into()), None)
        );
        assert_eq!(
            mover
                .move_messages(MoveStep { to: "mails".into(), ..step })
                .await
                .map_err(|error| error.name),
            Err("forbidden".into())
        );

        let got = one(&admin, waiting("refunds")).await;
        assert_eq!((got.deliveries, &got.message.payload[..]), (1, &b"refunds"[..]));
        let billing = token(&admin, "billing", &[("consume", "refunds:billing")]).await;
        for (group, outcome) in
            [("default", Err("forbidden".into())), ("billing", Ok(Redeemed::Invalid))]
        {
            assert_eq!(
                redeem(&billing, ("refunds", group), &got.receipt, Redemption::Settle).await,
                outcome
            );
        }

        assert_eq!(
            billing.receive(waiting("refunds")).await.map_err(|error| error.name),
            Err("forbidden".into())
        );
        assert_eq!(
            billing.broker().queue_names(billing.caller(), QueueNames::default()).await.join(" "),
            "refunds"
        );
    });
}
