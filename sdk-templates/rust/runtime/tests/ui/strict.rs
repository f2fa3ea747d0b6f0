//! Mistakes with fields, and `wait` on the handle that a strict output has for a queue without records.

use std::time::Duration;

use qwerq::{Error, Queue, WithoutRecords};

#[qwerq::queue("orders.paid")]
struct Payment {
    order_id: String,
    cents: i64,
}

#[qwerq::queue("orders.created", subset)]
struct Order {
    id: String,
}

async fn pay(payments: WithoutRecords<Queue<Payment>>, order: Order) -> Result<(), Error> {
    let _ = Payment { order_id: String::new(), amount: order.total };
    let id = payments.publish(&Payment { cents: 1 }).await?.id;
    payments.wait(id, Duration::from_secs(1), None).await?;
    Ok(())
}

fn main() {}
