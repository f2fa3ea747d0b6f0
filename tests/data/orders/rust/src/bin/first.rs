//! The program of docs/getting-started/quickstart-rust.md, on this package's generated code:
//! `cargo run -p example-orders --bin first`.

#[path = "../queues/mod.rs"]
mod queues;

use queues::shop::v1::Order;
use qwerq::ConsumeOptions;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let address = std::env::var("QWERQ_BROKER").unwrap_or("localhost:9876".to_owned());
    let queues = queues::connect(&address).await?;

    let order = Order {
        id: "o-2".to_owned(),
        customer: "bob".to_owned(),
        total_cents: 1250,
        ..Default::default()
    };
    let published = queues.orders().publish(&order).await?;
    println!("published o-2 as {}", published.id);

    let mut orders = queues.orders().consume(ConsumeOptions::new().group("billing")).await?;
    let order = orders.next().await.ok_or("the queue was deleted")??;
    println!("billed {}: {} cents", order.body.id, order.body.total_cents);
    order.ack()?;

    queues.client().close().await?;
    Ok(())
}
