//! Dropped futures, runtime shutdown, wrapped errors and error locations.

#![expect(clippy::unwrap_used, reason = "tests panic when something is not as scripted")]

use std::error::Error;
use std::future::pending;
use std::time::Duration;

use crate::support::{Peer, connected, delivered, hello_ack, message, seqs, settle_down};
use qwerq::proto::{Opcode, wire};
use qwerq::testing::{self, Fate, Parcel};
use qwerq::{
    App, Client, ConnectionState, ConsumeOptions, Ctx, Failure, FetchOptions, Raw, Settlement,
    State,
};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Semaphore;

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_fetch_that_is_dropped_after_its_answer_gives_the_messages_back() {
    let (client, mut peer, _broker) = connected().await;
    let mut fetch = Box::pin(client.fetch("q", FetchOptions::default()));
    assert!(tokio::time::timeout(Duration::from_secs(1), &mut fetch).await.is_err());
    let (id, _) = peer.expect::<wire::Fetch>(Opcode::Fetch).await;
    peer.send(
        Opcode::Fetched,
        id,
        &wire::Fetched { messages: vec![delivered(1)], next_seq: None, searched: None, skipped: 0 },
    )
    .await;
    settle_down().await;
    drop(fetch);
    assert_eq!(seqs(&peer.expect::<wire::Settle>(Opcode::Release).await.1), [1]);
}

#[test]
fn submitted_publishes_are_sent_when_the_runtime_ends() {
    let brokers = runtime();
    let listener = brokers.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let broker = std::thread::spawn(move || {
        brokers.block_on(async {
            let mut peer = Peer::new(listener.accept().await.unwrap().0);
            peer.hello(hello_ack()).await;
            let (id, publish) = peer.publish().await;
            peer.publish_ack(id, 0, publish.items.len()).await;
            publish.items.len()
        })
    });
    let program = runtime();
    let client = program.block_on(Client::connect(address)).unwrap();
    let _receipt = program.block_on(client.submit("orders", message("tea"))).unwrap();
    drop(program);
    assert_eq!(broker.join().unwrap(), 1);
}

#[test]
fn a_client_whose_runtime_has_ended_is_closed() {
    let first = runtime();
    let (client, mut orders, _peer, _broker) = first.block_on(async {
        let (client, mut peer, broker) = connected().await;
        let (orders, _) =
            tokio::join!(client.consume("orders", ConsumeOptions::new()), peer.consume_ack());
        (client, orders.unwrap(), peer, broker)
    });
    drop(first);
    assert_eq!(client.state(), ConnectionState::Closed);
    runtime().block_on(async {
        assert!(matches!(
            client.publish("orders", message("tea")).await,
            Err(qwerq::Error::Closed)
        ));
        assert!(orders.next().await.is_none());
    });
}

#[test]
fn a_retry_loop_on_a_closed_client_yields_to_other_tasks() {
    let (client, _peer, _broker) = runtime().block_on(connected());
    runtime().block_on(async {
        let publishing = async { while client.publish("orders", message("tea")).await.is_err() {} };
        let fetching =
            async { while client.fetch("orders", FetchOptions::default()).await.is_err() {} };
        tokio::select! {
            biased;
            () = publishing => panic!("a closed client has published"),
            () = fetching => panic!("a closed client has fetched"),
            () = std::future::ready(()) => assert_eq!(client.state(), ConnectionState::Closed),
        }
    });
}

#[tokio::test(start_paused = true)]
async fn a_high_priority_message_overtakes_prefetched_ones() {
    let (client, mut peer, _broker) = connected().await;
    let (orders, consume) =
        tokio::join!(client.consume("orders", ConsumeOptions::new()), peer.consume_ack());
    let (mut orders, subscription) = (orders.unwrap(), consume.subscription);
    peer.deliver(subscription, 1..=3).await;
    assert_eq!(orders.next().await.unwrap().unwrap().seq, 1);
    let messages = vec![wire::Delivered { priority: Some(9), ..delivered(4) }];
    peer.send(
        Opcode::Message,
        None,
        &wire::Deliver { subscription, messages, ..wire::Deliver::default() },
    )
    .await;
    settle_down().await;
    for seq in [4, 2, 3] {
        assert_eq!(orders.next().await.unwrap().unwrap().seq, seq);
    }
}

const FIRST_LINE: u32 = line!();
#[qwerq::consumer("orders")]
async fn bill(_order: Raw, ctx: Ctx) -> Result<(), Failure> {
    assert_ne!(ctx.seq(), 1, "as scripted");
    let _cents: u8 = "much".parse()?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_stack_has_the_line_of_the_panic_or_of_the_question_mark() {
    let (client, mut peer, _broker) = connected().await;
    tokio::spawn(App::new(client).worker(bill).run_until(pending()));
    let number = peer.consume_ack().await.subscription;
    for (seq, line) in [(1, FIRST_LINE + 3), (2, FIRST_LINE + 4)] {
        peer.deliver(number, [seq]).await;
        let stack = peer.expect::<wire::Settle>(Opcode::Nack).await.1.stack;
        assert!(
            stack.starts_with(&format!("at {}:{line}:", file!()))
                && stack.contains("\nin handler client::edges::bill at "),
            "{stack}"
        );
    }
}

#[derive(Debug, thiserror::Error)]
#[error("cannot mail")]
struct NoMail(#[source] qwerq::Verdict);

#[qwerq::consumer("mails")]
async fn mail(
    _mail: Raw,
    State(refusals): State<std::sync::Arc<Semaphore>>,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    match refusals.forget_permits(1) {
        0 => Ok(()),
        _ => Err(NoMail(Failure::snooze(Duration::from_secs(60)).into_error()).into()),
    }
}

#[tokio::test]
async fn a_snooze_counts_inside_of_a_boxed_error_and_costs_no_attempt() {
    let worker =
        testing::worker(mail).state(std::sync::Arc::new(Semaphore::new(2))).max_deliveries(1);
    let (attempts, fate) = worker.deliver_until_settled(Parcel::raw("hello")).await;
    assert_eq!((attempts.len(), fate), (3, Fate::Acked));
    assert_eq!(attempts[0].settlement, Settlement::Snooze { delay: Duration::from_secs(60) });
}
