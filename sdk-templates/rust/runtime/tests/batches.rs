//! What is particular to Rust's batch handlers. The shared suite has the rules of all clients.

#![expect(clippy::unwrap_used, reason = "tests panic when something is not as scripted")]

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use qwerq::proto::{Opcode, wire};
use qwerq::testing::{self, StandIn};
use qwerq::worker::Batch;
use qwerq::{App, Ctx, Failure, Message, Raw, Settlement, State};

use crate::shop::{Order, order};
use crate::support::{Peer, bytes_of, connected, delivered, seqs};

#[qwerq::consumer(
    "orders.created",
    group = "billing",
    batch = 4,
    batch_wait = "10ms",
    key_runs,
    timeout = "1s",
    schema = "tests/contracts"
)]
async fn insert(orders: Batch<Order>) -> Result<(), Failure> {
    for order in &orders {
        match order.body.id.as_str() {
            "done" => order.ack(),
            "bad" => order.fail(Failure::reject("bad row")),
            "hang" => pending().await,
            "fail" => return Err(Failure::retry("no database")),
            _ => {}
        }
    }
    Ok(())
}

/// Delivers one order for each id, or an undecodable payload for an empty id. Returns the opcode
/// that settles each.
async fn outcomes(ids: &[&str]) -> Vec<Opcode> {
    outcomes_with_key(ids, "").await
}

/// Like `outcomes`. With an ordering key, the orders are one run.
async fn outcomes_with_key(ids: &[&str], key: &str) -> Vec<Opcode> {
    let (client, mut peer, _broker) = connected().await;
    let app = tokio::spawn(App::new(client).worker(insert).run_until(pending()));
    let subscription = peer.consume_ack().await.subscription;

    let message = |(seq, id): (u64, &&str)| wire::Delivered {
        payload: if id.is_empty() { "\u{1}".into() } else { bytes_of(&order(id)) },
        ordering_key: key.to_owned(),
        follows: (!key.is_empty() && seq > 1).then(|| seq - 1),
        ..delivered(seq)
    };
    let messages = (1..).zip(ids).map(message).collect();
    let deliver = wire::Deliver { subscription, messages, ..wire::Deliver::default() };
    peer.send(Opcode::Message, None, &deliver).await;

    let settled = settlements(&mut peer, ids.len()).await;
    app.abort();
    settled
}

async fn settlements(peer: &mut Peer, count: usize) -> Vec<Opcode> {
    let mut settled = BTreeMap::new();
    while settled.len() < count {
        let frame = peer.frame().await.unwrap();
        let opcode = Opcode::from_u8(frame.opcode).unwrap();
        if matches!(opcode, Opcode::Ack | Opcode::Nack | Opcode::Reject | Opcode::Release) {
            let settle: wire::Settle = prost::Message::decode(frame.payload).unwrap();
            settled.extend(seqs(&settle).into_iter().map(|seq| (seq, opcode)));
        }
    }
    settled.into_values().collect()
}

#[tokio::test]
async fn a_message_with_its_own_outcome_does_not_share_that_of_its_batch() {
    use Opcode::{Ack, Nack, Reject};
    assert_eq!(outcomes(&["a", "bad", "", "b"]).await, [Ack, Reject, Reject, Ack]);
    assert_eq!(outcomes(&["done", "bad", "fail", "a"]).await, [Ack, Reject, Nack, Nack]);
}

#[tokio::test]
async fn a_key_run_ends_at_an_undecodable_message() {
    use Opcode::{Ack, Reject, Release};
    let settled = outcomes_with_key(&["a", "", "b", "c"], "ada").await;
    assert_eq!(settled, [Ack, Reject, Release, Release]);
}

#[tokio::test]
async fn a_partial_batch_starts_after_its_wait() {
    assert_eq!(outcomes(&["a"]).await, [Opcode::Ack]);
    assert_eq!(outcomes(&[""]).await, [Opcode::Reject]);
}

#[tokio::test]
async fn a_timeout_fails_all_unsettled_messages_of_a_batch() {
    assert_eq!(outcomes(&["done", "hang", "a"]).await, [Opcode::Ack, Opcode::Nack, Opcode::Nack]);
}

#[tokio::test]
async fn a_test_worker_delivers_batches_of_one() {
    let worker = testing::worker(insert);
    assert_eq!(worker.send(&order("a")).await.settlement, Settlement::Ack);
    let rejected = Settlement::Reject { reason: "bad row".to_owned() };
    assert_eq!(worker.send(&order("bad")).await.settlement, rejected);
}

/// The order ids of each batch that `record` has received.
#[derive(Clone, Default)]
struct Seen(Arc<Mutex<Vec<Vec<String>>>>);

#[qwerq::consumer(
    "orders.created",
    group = "billing",
    batch = 4,
    batch_wait = "1h",
    key_runs,
    schema = "tests/contracts"
)]
async fn record(orders: Batch<Order>, State(seen): State<Seen>) -> Result<(), Failure> {
    seen.0.lock().unwrap().push(orders.iter().map(|order| order.body.id.clone()).collect());
    Ok(())
}

#[tokio::test]
async fn a_drain_redelivers_the_run_behind_an_undecodable_message() {
    let seen = Seen::default();
    let stand_in = StandIn::new().on_demand();
    let (client, outbox) =
        stand_in.worker(testing::worker(record).state(seen.clone())).connect().await;
    for payload in [bytes_of(&order("a")), "\u{1}".into(), bytes_of(&order("c"))] {
        let message = Message::new(payload).ordering_key("ada");
        client.publish("orders.created", message).await.unwrap();
    }

    assert_eq!(outbox.drain().await.unwrap_err().failures.len(), 1);
    assert_eq!(*seen.0.lock().unwrap(), [["a"], ["c"]]);
}

#[qwerq::consumer("imports")]
async fn import(_file: Raw, ctx: Ctx) -> Result<(), Failure> {
    let client = ctx.client();
    client.publish("orders.created", Message::new(bytes_of(&order("a")))).await?;
    let last = client.publish("orders.created", Message::new(bytes_of(&order("b")))).await?;
    client.queue::<Order>().wait(last.id, Duration::from_secs(60), None).await?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_drain_starts_a_batch_for_which_another_handler_waits() {
    let seen = Seen::default();
    let stand_in = StandIn::new().on_demand().worker(testing::worker(import));
    let (client, outbox) =
        stand_in.worker(testing::worker(record).state(seen.clone())).connect().await;
    client.publish("imports", Message::new("file")).await.unwrap();

    outbox.drain().await.unwrap();
    assert_eq!(*seen.0.lock().unwrap(), [["a", "b"]]);
}
