//! Adds a fee to one packed order over gRPC, and publishes it as shipped.

pub mod pb {
    include!(concat!(env!("OUT_DIR"), "/pb.rs"));
}
mod queues;

use std::env;

use pb::acme::shop::v1::pricing_client::PricingClient;
use pb::google::rpc::Status;
use queues::jobs::v1::Shipment;
use qwerq::ConsumeOptions;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut pricing = PricingClient::connect(format!("http://{}", env::var("PRICING")?)).await?;
    let queues = queues::connect(&env::var("QWERQ_BROKER")?).await?;

    let mut packed = queues.packed().consume(ConsumeOptions::new()).await?;
    let message = packed.next().await.ok_or("the queue was deleted")??;
    println!("{} {}", message.body.id, message.body.total.unwrap_or_default().cents);

    let order = pricing.add_fee(message.body.clone()).await?.into_inner();
    let status = Status { message: "shipped".to_owned(), ..Status::default() };
    queues.shipped().publish(&Shipment { order: Some(order), status: Some(status) }).await?;
    message.ack()?;
    queues.client().close().await?;
    Ok(())
}
