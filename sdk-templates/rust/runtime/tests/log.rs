//! Client log output and the suppression of repeated lines.

#![expect(clippy::unwrap_used, reason = "tests panic when something is not as scripted")]

use std::future::pending;
use std::thread;
use std::time::{Duration, Instant};

use crate::call::Quote;
use crate::support::log::{LINES, NO_SUBSCRIBER};
use crate::support::{
    broker, bytes_of, connect, connected, delivered, hello_ack, message, publish_ack, stored,
};
use qwerq::proto::{ErrorCode, MAX_FRAME_BYTES, Opcode, wire};
use qwerq::{
    App, Client, ConsumeOptions, Ctx, HandlerFuture, Hooks, Next, Raw, ServeOptions, Status,
};

/// The lines of this test that have that text.
pub(crate) fn lines(text: &str) -> Vec<String> {
    let lines = LINES.lock().unwrap();
    lines
        .iter()
        .filter(|(by, line)| *by == thread::current().id() && line.contains(text))
        .map(|(_, line)| line.clone())
        .collect()
}

#[qwerq::consumer("orders")]
async fn fail(_order: Raw, ctx: Ctx) -> Result<(), std::io::Error> {
    Err(std::io::Error::other(if ctx.seq() < 100 {
        "refused\nINFO forged".to_owned()
    } else {
        format!("no customer {}", ctx.seq())
    }))
}

#[tokio::test(start_paused = true)]
async fn failures_are_logged_with_their_type_and_repeats_are_counted() {
    let (client, mut peer, _broker) = connected().await;
    tokio::spawn(App::new(client).worker(fail).run_until(pending()));
    let number = peer.consume_ack().await.subscription;
    for seq in (1..=3).chain(100..400) {
        peer.deliver(number, [seq]).await;
        assert!(
            peer.expect::<wire::Settle>(Opcode::Nack).await.1.reason.starts_with("io::Error: ")
        );
    }
    let first =
        lines(r"handler client::log::fail of queue orders failed: io::Error: refused\nINFO forged");
    assert!(first.len() == 1 && first[0].contains("seq=1 attempt=1"), "{first:?}");
    assert_eq!((lines("no customer").len(), lines("some are left out").len()), (63, 1));
    tokio::time::sleep(Duration::from_secs(15)).await;
    assert_eq!((lines("forged (2 more)").len(), lines("left out (236 more)").len()), (1, 1));
}

#[test]
fn without_a_subscriber_the_lines_go_to_stderr() {
    let test = ["--exact", "app::each_handler_outcome_is_sent_to_the_broker"];
    let output = std::process::Command::new(std::env::current_exe().unwrap())
        .args(test)
        .env(NO_SUBSCRIBER, "1")
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        stderr.starts_with(
            "qwerq: handler client::app::bill of queue orders.created failed: hopeless (message "
        ),
        "{stderr}"
    );
}

#[qwerq::consumer("orders", timeout = "1s")]
async fn bill(_order: Raw) -> Result<(), std::io::Error> {
    pending().await
}

#[qwerq::consumer("orders", dead_letters)]
async fn mark_failed(_order: Raw) -> Result<(), std::io::Error> {
    tokio::time::sleep(Duration::from_secs(3)).await;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_handler_that_exceeds_the_jobs_timeout_is_logged_and_finishes() {
    let (dial, mut broker) = broker();
    let (client, mut peer) =
        tokio::join!(Client::builder("test").dial(dial).connect(), broker.accept());
    tokio::spawn(App::new(client.unwrap()).worker(bill).worker(mark_failed).run_until(pending()));
    peer.consume_ack().await;
    let letters = peer.consume_ack().await.subscription;

    peer.deliver(letters, [1]).await;
    peer.expect::<wire::Settle>(Opcode::Ack).await;
    let overdue = "mark_failed of queue orders is still running after the job's timeout of 1s";
    assert_eq!(lines(overdue).len(), 1);
}

#[qwerq::consumer("orders", concurrency = 4, broadcast)]
async fn report(_order: Raw, ctx: Ctx) -> Result<(), std::io::Error> {
    Err(std::io::Error::other(format!("reported {}", ctx.seq())))
}

#[tokio::test(start_paused = true)]
async fn handlers_that_never_yield_on_one_thread_log_no_overlap_of_their_key() {
    let (client, mut peer, _broker) = connected().await;
    tokio::spawn(App::new(client).worker(report).run_until(pending()));
    let (id, consume) = peer.expect::<wire::Consume>(Opcode::Consume).await;
    let subscription = consume.subscription;
    peer.send(Opcode::ConsumeAck, id, &wire::ConsumeAck { subscription, ..Default::default() })
        .await;

    let keyed = |seq| wire::Delivered {
        lease_id: Vec::new().into(),
        ordering_key: "k".into(),
        ..delivered(seq)
    };
    let messages = (1..=3).map(keyed).collect();
    peer.send(
        Opcode::Message,
        None,
        &wire::Deliver { subscription, messages, ..Default::default() },
    )
    .await;
    // The paused clock advances only when all handlers have returned.
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!((lines("reported").len(), lines("ignores ordering keys").len()), (3, 0));
}

struct Hangs;

impl Hooks for Hangs {
    fn handle<'a>(&'a self, _: &'a Ctx, _: Next<'a>) -> HandlerFuture<'a> {
        Box::pin(pending())
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_outlives_its_cancellation_is_logged_once_as_stuck() {
    let (dial, broker) = broker();
    let (client, mut peer, _broker) =
        connect(Client::builder("test").dial(dial).hooks(Hangs), broker).await;
    tokio::spawn(
        App::new(client).timeout(Duration::from_secs(1)).worker(fail).run_until(pending()),
    );
    let number = peer.consume_ack().await.subscription;
    peer.deliver(number, [1]).await;
    for (seconds, count) in [(5, 0), (2, 1), (10, 1)] {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        assert_eq!(lines("of queue orders is stuck with message").len(), count);
    }
}

#[tokio::test(start_paused = true)]
async fn a_responder_logs_handlers_that_fail_panic_hang_or_reply_with_too_much() {
    let (client, mut peer, _broker) = connected().await;
    let handler = async |request: wire::Header, _: qwerq::CallInfo| match request.name.as_str() {
        "fail" => Err(Status::new(ErrorCode::Internal, "no database")),
        "panic" => panic!("as scripted"),
        "hang" => pending().await,
        _ => {
            Ok(wire::GoAway { reason: "x".repeat(MAX_FRAME_BYTES as usize), leader: String::new() })
        }
    };
    tokio::spawn(async move {
        client.service::<Quote>().serve_until(pending(), ServeOptions::default(), handler).await
    });
    let subscription = peer.consume_ack().await.subscription;
    let call = |name: &str| {
        let payload = bytes_of(&wire::Header { name: name.into(), value: String::new() });
        wire::Call { subscription, timeout_ms: 1_000, payload, ..Default::default() }
    };
    for (name, code, line) in [
        ("much", ErrorCode::MessageTooLarge, "the reply has"),
        ("fail", ErrorCode::Internal, "failed: no database"),
        ("panic", ErrorCode::Internal, "failed: the handler panicked: as scripted"),
    ] {
        peer.send(Opcode::Call, None, &call(name)).await;
        let (_, response) = peer.expect::<wire::CallResponse>(Opcode::CallResponse).await;
        assert_eq!(
            (response.error.unwrap().known_code(), lines(line).len()),
            (Some(code), 1),
            "{name}"
        );
    }
    peer.send(Opcode::Call, None, &call("hang")).await;
    for (seconds, count) in [(5, 0), (2, 1)] {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        assert_eq!(lines("a handler of queue pricing.quote is stuck").len(), count);
    }
}

#[tokio::test(start_paused = true)]
async fn lost_leases_and_the_wait_for_a_broker_are_logged_with_their_causes() {
    let (client, mut peer, broker) = connected().await;
    let (orders, consume) =
        tokio::join!(client.consume("orders", ConsumeOptions::new()), peer.consume_ack());
    let messages = vec![wire::Delivered { lease_ms: 1_000, ..crate::support::delivered(1) }];
    peer.send(
        Opcode::Message,
        None,
        &wire::Deliver {
            subscription: consume.subscription,
            messages,
            searched: None,
            report_begun: false,
        },
    )
    .await;
    let _held = orders.unwrap().next().await;
    // As if the thread were blocked.
    tokio::time::advance(Duration::from_secs(2)).await;
    crate::support::settle_down().await;
    assert_eq!(lines("the lease ran out before the client could renew it").len(), 1);
    drop((peer, broker));
    crate::support::settle_down().await;
    assert!(
        tokio::time::timeout(Duration::from_secs(6), client.publish("orders", message("tea")))
            .await
            .is_err()
    );
    // The lease waits for a reconnect until the client gives up.
    drop(client.close_within(Duration::ZERO).await);
    for text in [
        "is lost: the broker closed",
        "leases were lost with the connection",
        "waiting for the broker: ",
        "a publish has waited 5s",
    ] {
        assert_eq!(lines(text).len(), 1, "{text}");
    }
}

/// Programs name the target in their log filters, so it must not follow the module's path.
#[tokio::test(start_paused = true)]
async fn settling_a_lost_lease_is_logged_under_the_target_qwerq_delivery() {
    let (client, mut peer, broker) = connected().await;
    let (orders, consume) =
        tokio::join!(client.consume("orders", ConsumeOptions::new()), peer.consume_ack());
    let deliver = wire::Deliver {
        subscription: consume.subscription,
        messages: vec![crate::support::delivered(1)],
        ..wire::Deliver::default()
    };
    peer.send(Opcode::Message, None, &deliver).await;
    let delivery = orders.unwrap().next().await.unwrap().unwrap();

    drop((peer, broker));
    crate::support::settle_down().await;
    // The lease waits for a reconnect until the client gives up.
    drop(client.close_within(Duration::ZERO).await);
    delivery.ack().unwrap();
    assert_eq!(lines("qwerq::delivery: the lease had ended").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_slow_answer_to_a_publish_and_an_unknown_contract_are_logged() {
    let (client, mut peer, _broker) = connected().await;
    let receipt = client.publisher("orders").submit(message("tea")).await.unwrap();
    let (id, _) = peer.publish().await;
    for count in [0, 1] {
        tokio::time::sleep(Duration::from_secs(4)).await;
        assert_eq!(lines("a publish has waited 5s").len(), count);
    }
    peer.send(
        Opcode::PublishAck,
        id,
        &wire::PublishAck { contract_unknown: true, ..publish_ack(vec![stored(1)]) },
    )
    .await;
    receipt.await.unwrap();
    assert_eq!(lines("does not know the contract of queue orders").len(), 1);
    let _invoices = tokio::join!(client.consume("invoices", ConsumeOptions::new()), async {
        let (id, wire::Consume { subscription, .. }) = peer.expect(Opcode::Consume).await;
        peer.send(
            Opcode::ConsumeAck,
            id,
            &wire::ConsumeAck { subscription, contract_unknown: true, ..Default::default() },
        )
        .await;
    });
    assert_eq!(lines("does not know the contract of queue invoices").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_runtime_that_is_blocked_for_a_heartbeat_is_logged_while_it_is_blocked() {
    let (dial, mut broker) = broker();
    let ack = wire::HelloAck { heartbeat_ms: 321, ..hello_ack() };
    let (client, mut peer) =
        tokio::join!(Client::builder("test").dial(dial).connect(), broker.accept_with(ack));
    let client = client.unwrap();
    let _orders = tokio::join!(client.consume("orders", ConsumeOptions::new()), peer.consume_ack());
    let began = Instant::now();
    while !LINES
        .lock()
        .unwrap()
        .iter()
        .any(|(_, line)| line.contains("the runtime has been blocked for 321ms"))
    {
        assert!(began.elapsed() < Duration::from_secs(60), "nothing is logged");
        thread::sleep(Duration::from_millis(10));
    }
}
