//! Handlers that block, hang and panic, and what is left of a message when the next one begins. The
//! suite of all languages has more.

#![expect(clippy::unwrap_used, reason = "tests panic when something is not as scripted")]

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::support::{Peer, broker, connect, connected, delivered, message, seqs};
use qwerq::proto::{ErrorCode, Opcode, wire};
use qwerq::{
    App, Client, ConsumeOptions, Ctx, Failure, HandlerFuture, Hooks, Next, PublishEnd, Publishing,
    Raw, State,
};
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Longer than the interval between two turns.
const BUSY: Duration = Duration::from_millis(2);

/// Runs the app for the rest of the test, and gives the number of its subscription.
async fn start(app: App, peer: &mut Peer) -> u32 {
    tokio::spawn(app.run_until(pending()));
    peer.consume_ack().await.subscription
}

/// The next frame of that opcode, after any renewals.
async fn settled(peer: &mut Peer, opcode: Opcode) -> wire::Settle {
    loop {
        let frame = peer.frame().await.unwrap();
        if frame.opcode != Opcode::ExtendVisibility as u8 || opcode == Opcode::ExtendVisibility {
            assert_eq!(Opcode::from_u8(frame.opcode), Some(opcode));
            return prost::Message::decode(frame.payload).unwrap();
        }
    }
}

/// The client runs on this thread alone, so an acknowledgement has a frame of its own only if it
/// left before the next handler.
async fn each_is_acknowledged_alone(peer: &mut Peer, subscription: u32) {
    // The first 32 wait for the socket anyway.
    peer.deliver(subscription, 1..=32).await;
    let mut acknowledged = 0;
    while acknowledged < 32 {
        acknowledged += settled(peer, Opcode::Ack).await.lease_ids.len();
    }
    peer.deliver(subscription, 33..=36).await;
    for seq in 33..=36 {
        assert_eq!(seqs(&settled(peer, Opcode::Ack).await), [seq]);
    }
}

#[qwerq::consumer("orders", concurrency = 4)]
async fn compute(_order: Raw) -> Result<(), Failure> {
    std::thread::sleep(BUSY);
    Ok(())
}

#[tokio::test]
async fn acks_leave_between_blocking_handlers_that_share_a_thread() {
    let (client, mut peer, _broker) = connected().await;
    let number = start(App::new(client).worker(compute), &mut peer).await;
    each_is_acknowledged_alone(&mut peer, number).await;
}

#[tokio::test]
async fn acks_leave_between_the_rounds_of_a_loop_that_blocks() {
    let (client, mut peer, _broker) = connected().await;
    tokio::spawn(async move {
        let mut orders = client.consume("orders", ConsumeOptions::new()).await.unwrap();
        while let Some(Ok(order)) = orders.next().await {
            std::thread::sleep(BUSY);
            order.ack().unwrap();
        }
    });
    let number = peer.consume_ack().await.subscription;
    each_is_acknowledged_alone(&mut peer, number).await;
}

/// Of messages with these attempts, whether the last one waits until the socket has taken the ack
/// of the one before it.
async fn waits_for_the_socket(attempts: &[u32]) -> bool {
    let (dial, broker) = crate::support::broker_with(16 * 1024);
    let (client, mut peer, _broker) = connect(Client::builder("test").dial(dial), broker).await;
    let (orders, consume) =
        tokio::join!(client.consume("orders", ConsumeOptions::new()), peer.consume_ack());
    let (mut orders, messages) = (
        orders.unwrap(),
        (1..).zip(attempts).map(|(seq, &attempt)| wire::Delivered { attempt, ..delivered(seq) }),
    );
    peer.send(
        Opcode::Message,
        None,
        &wire::Deliver {
            subscription: consume.subscription,
            messages: messages.collect(),
            searched: None,
            report_begun: false,
        },
    )
    .await;
    let _fills_the_socket =
        client.publisher("copies").submit(message(&"x".repeat(32 * 1024))).await.unwrap();
    crate::support::settle_down().await;
    let mut taken = Vec::new();
    while taken.len() < attempts.len() - 1 {
        taken.push(orders.next().await.unwrap().unwrap());
    }
    taken.pop().unwrap().ack().unwrap();
    let waits = tokio::time::timeout(Duration::from_secs(1), orders.next()).await.is_err();
    if waits {
        peer.publish().await;
        orders.next().await.unwrap().unwrap().ack().unwrap();
    }
    waits
}

#[tokio::test(start_paused = true)]
async fn a_message_that_may_have_crashed_the_process_waits_until_the_socket_has_taken_the_ack_before_it()
 {
    assert!(waits_for_the_socket(&[1; 32]).await, "the first messages");
    assert!(!waits_for_the_socket(&[1; 33]).await, "later messages");
    assert!(waits_for_the_socket(&[&[1; 40][..], &[2]].concat()).await, "a redelivered message");
    assert!(
        waits_for_the_socket(&[&[1; 40][..], &[2, 1, 1]].concat()).await,
        "the messages behind it"
    );
}

#[qwerq::consumer("orders", timeout = "50ms")]
async fn block(
    _order: Raw,
    ctx: Ctx,
    State(test): State<Arc<Mutex<std::sync::mpsc::Receiver<()>>>>,
) -> Result<(), Failure> {
    if ctx.seq() == 1 {
        test.lock().unwrap().recv()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handler_that_blocks_its_thread_is_left_behind_at_its_timeout() {
    let (client, mut peer, _broker) = connected().await;
    let (_blocks_until_dropped, test) = std::sync::mpsc::channel::<()>();
    let number =
        start(App::new(client).state(Arc::new(Mutex::new(test))).worker(block), &mut peer).await;
    peer.deliver(number, [1]).await;
    let nack = settled(&mut peer, Opcode::Nack).await;
    assert_eq!(nack.reason, "the handler did not finish within its timeout of 50ms");
    peer.deliver(number, [2]).await;
    // An ack, or a nack on a machine that is too slow for the timeout.
    while peer.frame().await.unwrap().opcode == Opcode::ExtendVisibility as u8 {}
}

#[qwerq::consumer("orders")]
async fn hang(_order: Raw) -> Result<(), Failure> {
    pending().await
}

/// Passes on what handlers come to.
struct Results(mpsc::UnboundedSender<(Result<(), Failure>, bool)>);

impl Hooks for Results {
    fn handle<'a>(&'a self, ctx: &'a Ctx, next: Next<'a>) -> HandlerFuture<'a> {
        Box::pin(async move {
            let result = next.run().await;
            self.0.send((result.clone(), ctx.is_stale())).unwrap();
            result
        })
    }
}

#[tokio::test(start_paused = true)]
async fn a_timeout_counts_from_the_begin_of_each_handler_and_hooks_see_it() {
    let ((dial, broker), (results, mut seen)) = (broker(), mpsc::unbounded_channel());
    let (client, mut peer, _broker) =
        connect(Client::builder("test").dial(dial).hooks(Results(results)), broker).await;
    let number =
        start(App::new(client).timeout(Duration::from_secs(3)).worker(hang), &mut peer).await;
    let began = Instant::now();
    peer.deliver(number, [1, 2]).await;
    for seq in [1, 2] {
        assert_eq!(
            (seqs(&settled(&mut peer, Opcode::Nack).await), began.elapsed().as_secs()),
            (vec![seq], 3 * seq)
        );
        assert_eq!(
            seen.recv().await,
            Some((
                Err(Failure::retry("the handler did not finish within its timeout of 3s")),
                true
            ))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_nack_after_max_lease_comes_in_time_and_messages_whose_leases_ran_out_do_not_begin() {
    let (dial, broker) = broker();
    let (client, mut peer, _broker) =
        connect(Client::builder("test").dial(dial).max_lease(Duration::from_secs(1)), broker).await;
    let subscription = start(App::new(client).worker(hang), &mut peer).await;
    let (began, messages) = (
        Instant::now(),
        [(1, 9_000), (2, 8_000)]
            .map(|(seq, lease_ms)| wire::Delivered { lease_ms, ..delivered(seq) }),
    );
    peer.send(
        Opcode::Message,
        None,
        &wire::Deliver {
            subscription,
            messages: messages.to_vec(),
            searched: None,
            report_begun: false,
        },
    )
    .await;
    assert_eq!(seqs(&settled(&mut peer, Opcode::Release).await), [2]);
    let nack = settled(&mut peer, Opcode::Nack).await;
    assert_eq!(
        (seqs(&nack), nack.reason.as_str(), began.elapsed().as_secs()),
        (vec![1], "the lease ran out after max_lease", 8)
    );
}

struct Panics;

impl Hooks for Panics {
    fn publish(&self, _: &mut Publishing<'_>) -> Option<PublishEnd> {
        Some(Box::new(|_| panic!("as scripted")))
    }

    fn handle<'a>(&'a self, _: &'a Ctx, _: Next<'a>) -> HandlerFuture<'a> {
        panic!("as scripted")
    }
}

#[tokio::test(start_paused = true)]
async fn hooks_that_panic_end_neither_the_connection_nor_the_worker() {
    let (dial, broker) = broker();
    let (client, mut peer, _broker) =
        connect(Client::builder("test").dial(dial).hooks(Panics), broker).await;
    let receipt = client.publisher("copies").submit(message("tea")).await.unwrap();
    let (id, _) = peer.publish().await;
    peer.publish_ack(id, 1, 1).await;
    receipt.await.unwrap();
    let number = start(App::new(client).worker(hang), &mut peer).await;
    peer.deliver(number, [1]).await;
    assert_eq!(settled(&mut peer, Opcode::Nack).await.reason, "the handler panicked: as scripted");
}

tokio::task_local!(static TENANT: u64);

#[qwerq::consumer("orders")]
async fn bill(
    _order: Raw,
    ctx: Ctx,
    State(tasks): State<Arc<Mutex<Vec<tokio::task::Id>>>>,
) -> Result<(), Failure> {
    assert!(
        TENANT.try_with(|_| ()).is_err() && !tasks.lock().unwrap().contains(&tokio::task::id())
    );
    tasks.lock().unwrap().push(tokio::task::id());
    TENANT
        .scope(ctx.seq(), async { if ctx.seq() == 1 { panic!("as scripted") } else { Ok(()) } })
        .await
}

#[tokio::test(start_paused = true)]
async fn each_message_has_a_task_of_its_own_without_the_context_of_others() {
    let (client, mut peer, _broker) = connected().await;
    let app =
        App::new(client).state(Arc::new(Mutex::new(Vec::<tokio::task::Id>::new()))).worker(bill);
    tokio::spawn(TENANT.scope(0, app.run_until(pending())));
    let number = peer.consume_ack().await.subscription;
    peer.deliver(number, [1, 2]).await;
    assert_eq!(settled(&mut peer, Opcode::Nack).await.reason, "the handler panicked: as scripted");
    assert_eq!(seqs(&settled(&mut peer, Opcode::Ack).await), [2]);
}

mod groups {
    pub(super) const MAILER: &str = "mailer";
}

#[qwerq::consumer("jobs", group = "billing", schema = "tests/contracts")]
async fn by_text(_job: Raw) -> Result<(), Failure> {
    Ok(())
}

#[qwerq::consumer("jobs", group = groups::MAILER, schema = "tests/contracts")]
async fn by_constant(_job: Raw) -> Result<(), Failure> {
    Ok(())
}

#[tokio::test]
async fn a_declared_group_is_named_by_text_or_by_a_constant() {
    let (client, mut peer, _broker) = connected().await;
    tokio::spawn(App::new(client).worker(by_text).worker(by_constant).run_until(pending()));
    let mut groups = [peer.consume_ack().await.group, peer.consume_ack().await.group];
    groups.sort();
    assert_eq!(groups, ["billing", "mailer"]);
}

#[tokio::test]
async fn an_app_ends_with_the_error_of_a_group_that_is_not_declared() {
    let (client, mut peer, _broker) = connected().await;
    let running = tokio::spawn(App::new(client).worker(by_text).run_until(pending()));
    let (id, _) = peer.expect::<wire::Consume>(Opcode::Consume).await;
    peer.error(id, ErrorCode::GroupNotDeclared.with("declare it")).await;
    drop(peer);
    let error = running.await.unwrap().unwrap_err().to_string();
    assert!(error.contains("declare it"), "{error}");
}
