//! Own field types that do not convert. Each gives one error.

use std::collections::HashMap;

#[derive(PartialEq, Eq, Hash)]
struct OrderId(u128);
struct Uuid;
struct DateTime<Zone>(Zone);
struct Line;
enum Delivery {}
enum Unbound {}

#[qwerq::queue("orders.created", subset)]
struct Order {
    id: OrderId,
    customer_id: Uuid,
    total: Uuid,
    lines: Vec<Line>,
    #[qwerq(string)]
    note: Option<OrderId>,
    discounts: HashMap<OrderId, i32>,
    placed_at: DateTime<()>,
    delivery: Option<Delivery>,
}

#[qwerq::queue("samples", subset)]
struct Sample {
    color: Unbound,
    colors: Vec<Open>,
    #[qwerq(skip)]
    cached: OrderId,
}

#[qwerq::enumeration("shop.v1.Status", subset)]
enum Open {
    Paid,
    #[qwerq(other)]
    Other(i32),
}

#[qwerq::enumeration("shop.v1.Status", subset)]
enum NoNumber {
    #[qwerq(other)]
    Other,
}

#[qwerq::queue("orders.paid")]
struct NoString {
    order_id: String,
    #[qwerq(string)]
    cents: OrderId,
}

#[qwerq::queue("orders.paid", subset)]
#[derive(qwerq::prost::Message)]
#[prost(prost_path = "::qwerq::prost")]
struct Tagged {
    #[prost(string, tag = "1")]
    order_id: String,
    #[qwerq(skip)]
    cached: u64,
}

#[derive(qwerq::Field)]
struct Pair(u64, u64);

#[qwerq::message("google.protobuf.Timestamp")]
struct Instant {
    seconds: i64,
    nanos: i32,
}

#[qwerq::queue("orders.created", subset, own_types)]
struct BoundInstead {
    placed_at: Option<Instant>,
}

// Their uses cause no further errors.
async fn used(client: &qwerq::Client, order: Order, payment: NoString) {
    let _ = client.queue::<Order>().publish(&order).await;
    let _ = client.queue::<NoString>().publish(&payment).await;
}

fn main() {}
