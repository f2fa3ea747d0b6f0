//! One type on several queues and from other crates, and the client's API inside user code.

use std::time::Duration;

use qwerq::testing::{self, StandIn};
use qwerq::{Contract, Failure, Message, PublishOptions, Settlement};

#[qwerq::queue("orders.created", schema = "tests/other-team")]
struct Order {
    id: String,
    lines: Vec<Line>,
}

#[qwerq::message("shop.v1.Line", schema = "tests/other-team")]
struct Line {
    article: String,
    quantity: f32,
}

#[qwerq::queue("orders.archived", body = Order, schema = "tests/other-team")]
struct Archive;

/// A type without any qwerq attribute.
#[derive(prost::Message)]
struct Plain {
    #[prost(string, tag = "1")]
    id: String,
}

// These names also occur in the expansion of the attribute.
#[qwerq::consumer("orders.created", schema = "tests/other-team")]
async fn handle(order: Order) -> Result<(), Failure> {
    Err(Failure::reject(order.id))
}

#[qwerq::consumer("orders.archived", schema = "tests/other-team")]
async fn check(order: Order) -> Result<(), Failure> {
    Err(Failure::reject(order.id))
}

/// Takes a subset from another lock, which differs only in fields that it does not read.
#[qwerq::consumer("orders.archived", schema = "tests/other-team")]
async fn ctx(order: crate::shop::Order) -> Result<(), Failure> {
    Err(Failure::reject(order.id))
}

#[qwerq::consumer("orders.archived", unchecked, schema = "tests/other-team")]
async fn argument_0(order: Plain) -> Result<(), Failure> {
    Err(Failure::reject(order.id))
}

fn order() -> Order {
    Order { id: "o-1".to_owned(), lines: Vec::new() }
}

#[tokio::test]
async fn consumers_of_any_name_take_any_type_that_fits_their_queue() {
    for worker in [
        testing::worker(handle),
        testing::worker(check),
        testing::worker(ctx),
        testing::worker(argument_0),
    ] {
        assert_eq!(
            worker.send(&order()).await.settlement,
            Settlement::Reject { reason: "o-1".to_owned() }
        );
    }
}

#[tokio::test]
async fn one_struct_is_published_to_two_queues() {
    let (client, outbox) = StandIn::new().connect().await;
    client.queue::<Order>().publish(&order()).await.unwrap();
    client.queue::<Archive>().publish(&order()).await.unwrap();

    let queues: Vec<_> = outbox.published().into_iter().map(|sent| sent.queue).collect();
    assert_eq!(queues, ["orders.created", "orders.archived"]);
    assert_eq!(Archive::FINGERPRINT, Order::FINGERPRINT);
}

#[tokio::test]
async fn every_batch_method_takes_a_borrowing_closure_in_a_spawned_task() {
    let (client, outbox) = StandIn::new().connect().await;
    let task = tokio::spawn(async move {
        let rows = [(order(), "key")];
        let options = PublishOptions::new;
        let typed = client.queue::<Order>();
        let after = |key| typed.after_parts(&order(), key, Duration::from_secs(60));

        let items = rows.iter().map(|row| (&row.0, options().ordering_key(row.1)));
        typed.publish_all(items.clone()).await?;
        typed.publish_all_with(items.clone(), options()).await?;
        typed.publish_parts(items, after("a")).await?;
        typed.publish_atomic(rows.iter().map(|row| &row.0)).await?;

        let raw = client.publisher("raw");
        let items = rows.iter().map(|row| Message::new(row.1));
        raw.submit_many(items.clone()).await.await;
        raw.publish_all_with(items.clone(), options()).await?;
        raw.publish_parts(items.clone(), after("b")).await?;
        client.publish_all("raw", items.clone()).await?;
        client.publish_atomic("raw", items).await
    });

    task.await.unwrap().unwrap();
    assert_eq!(outbox.published().len(), 9 + 2, "one per call, and two fan-in messages");
}
