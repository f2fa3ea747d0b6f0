//! Types that have the contract's name, but were built from another version of it.

use qwerq::Failure;

#[path = "../../../../../codegen/tests/golden/shop/out/mod.rs"]
mod generated;

#[qwerq::message("shop.v1.Order", schema = "../../other-team")]
struct Order {
    id: String,
    lines: Vec<Line>,
}

#[qwerq::message("shop.v1.Line", schema = "../../other-team")]
struct Line {
    article: String,
    quantity: f32,
}

#[qwerq::message("shop.v1.Payment", schema = "../../other-team")]
struct Payment {
    order_id: String,
    cents: i64,
}

#[qwerq::message("shop.v1.QuoteRequest", schema = "../../other-team")]
struct QuoteRequest {
    sku: String,
}

#[qwerq::consumer("orders.created")]
async fn nested_type(_: Order) -> Result<(), Failure> {
    Ok(())
}

#[qwerq::consumer("orders.paid")]
async fn number(_: Payment) -> Result<(), Failure> {
    Ok(())
}

#[qwerq::consumer("pricing.quote")]
async fn renamed(_: QuoteRequest) -> Result<(), Failure> {
    Ok(())
}

#[qwerq::consumer("orders.created")]
async fn generated_type(_: generated::shop::v1::Order) -> Result<(), Failure> {
    Ok(())
}

#[qwerq::queue("orders.created", subset)]
struct AsField {
    lines: Vec<Line>,
}

#[qwerq::queue("orders.paid", body = Payment)]
struct AsBody;

#[qwerq::queue("orders.created", subset)]
#[qwerq::queue("orders.paid")]
struct Twice {
    id: String,
}

fn main() {}
