//! A `subset` struct is never sent as if it were the whole message.

use std::collections::HashMap;
use std::fmt::Debug;
use std::time::Duration;

use qwerq::testing::{self, StandIn};
use qwerq::{Failure, Message, PublishOptions, QueueOutbox, ScheduleOptions, Settlement, Status};

use crate::shop::{Order, Page, QuoteRequest, ReportRequest, month, order};

#[track_caller]
fn assert_refused<T: Debug>(result: Result<T, impl ToString>, path: &str) {
    let error = result.expect_err("a subset is refused").to_string();
    assert!(error.contains(&format!("field `{path}` would be lost")), "{error}");
}

#[tokio::test]
async fn every_publish_refuses_a_subset_but_forwards_a_payload() {
    let (client, outbox) = StandIn::new().connect().await;
    let orders = client.queue::<Order>();
    let pages = client.queue::<Page>();
    let order = order("o-1");
    let page = Page { number: 1 };
    let minute = Duration::from_secs(60);
    let lost = "customer_id";

    assert_refused(orders.publish(&order).await, lost);
    assert_refused(orders.publish_within(minute, &order, PublishOptions::new()).await, lost);
    assert_refused(orders.submit(&order, PublishOptions::new()).await, lost);
    assert_refused(orders.publish_all([&order]).await, lost);
    assert_refused(orders.publish_atomic([&order]).await, lost);
    assert_refused(
        orders.publish_parts([&order], pages.after_parts(&page, "k", minute)).await,
        lost,
    );
    assert_refused(
        pages.publish_parts([&page], orders.after_parts(&order, "k", minute)).await,
        lost,
    );
    assert_refused(QueueOutbox::<Order>::new().row(&order), lost);
    assert_refused(orders.upsert_schedule("s", &order, ScheduleOptions::every(minute)).await, lost);
    assert!(outbox.published().is_empty());

    orders.publisher().publish(Message::new("\n\x03o-1")).await.unwrap();
    assert_eq!(outbox.published()[0].decode::<Order>().unwrap(), order);
}

/// Has every field, but some of their types are subsets.
#[qwerq::queue("orders.created", subset, schema = "tests/contracts")]
struct Outer {
    id: String,
    customer_id: String,
    total: i64,
    lines: Vec<Line>,
    status: i32,
    note: Option<String>,
    discounts: HashMap<String, i32>,
    placed_at: Option<qwerq::prost_types::Timestamp>,
    delivery: Option<Delivery>,
    coupons: Vec<u32>,
}

#[qwerq::message("shop.v1.Line", subset, schema = "tests/contracts")]
struct Line {
    article: String,
}

#[qwerq::message("shop.v1.Address", subset, schema = "tests/contracts")]
struct Address {
    city: String,
}

#[qwerq::oneof("shop.v1.Order.delivery", schema = "tests/contracts")]
enum Delivery {
    Pickup(String),
    Address(Address),
}

proptest::proptest! {
    #[test]
    fn a_message_is_refused_exactly_if_it_contains_a_subset(lines in 0..3, has_address: bool) {
        let delivery = match has_address {
            true => Delivery::Address(Address::default()),
            false => Delivery::Pickup("desk".to_owned()),
        };
        let lines = (0..lines).map(|_| Line::default()).collect();
        let order = Outer { lines, delivery: Some(delivery), ..Outer::default() };

        let row = QueueOutbox::<Outer>::new().row(&order);
        match (order.lines.is_empty(), has_address) {
            (false, _) => assert_refused(row, "lines.quantity"),
            (true, true) => assert_refused(row, "address.street"),
            (true, false) => assert!(row.is_ok()),
        }
    }
}

#[qwerq::message("shop.v1.Report", subset, schema = "tests/reports")]
struct Report {}

#[qwerq::consumer("reports", schema = "tests/reports")]
async fn build(_: ReportRequest) -> Result<Report, Failure> {
    Ok(Report {})
}

#[tokio::test]
async fn a_subset_as_result_rejects_the_message() {
    let settlement = testing::worker(build).send(&month("may")).await.settlement;
    assert!(matches!(settlement, Settlement::Reject { reason } if reason.contains("`orders`")));
}

#[qwerq::queue("pricing.quote", subset, reply = Quote, schema = "tests/contracts")]
struct Article {
    article: String,
}

#[qwerq::message("shop.v1.Quote", subset, schema = "tests/contracts")]
struct Quote {}

#[qwerq::service("pricing", schema = "tests/contracts")]
trait Pricing {
    async fn quote(&self, request: Article) -> Result<Quote, Status>;
}

impl Pricing for () {
    async fn quote(&self, _: Article) -> Result<Quote, Status> {
        Ok(Quote {})
    }
}

#[tokio::test]
async fn a_subset_is_neither_a_request_nor_a_reply() {
    let (client, _) = StandIn::new().connect().await;
    assert_refused(client.service::<Article>().call(&Article::default()).await, "quantity");
    assert_refused(PricingClient::new(&client).quote(Article::default()).await, "quantity");

    let prices = testing::service(PricingServer::new(()));
    let reply: Result<Quote, _> = prices.call("pricing.quote", &QuoteRequest::default()).await;
    assert_refused(reply, "cents");
}
