//! Works out every account's balance from the stream:
//! `cargo run -p example-replay --bin balances [OFFSET]`.
//!
//! It keeps nothing. Whoever finds a mistake in it corrects it and reads again, from the beginning
//! or from an offset.

use std::collections::BTreeMap;

use example_replay::queues;
use qwerq::{Client, ConsumeOptions, StartAt};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let from: u64 = std::env::args().nth(1).map_or(Ok(0), |text| text.parse())?;
    let queues = queues::connect(&example_replay::broker()).await?;

    // Everything up to here; what is recorded meanwhile is for the next time.
    let end = end_of_history(queues.client()).await?;
    let mut balances = BTreeMap::new();
    if let Some(end) = end.filter(|end| from < *end) {
        // A reader without a group: it settles nothing, and takes nothing from anybody.
        let options = ConsumeOptions::new().start_at(StartAt::Offset(from));
        let mut movements = queues.movements().consume(options).await?;
        while let Some(movement) = movements.next().await {
            let movement = movement.map_err(|error| error.to_string())?;
            *balances.entry(movement.body.account.clone()).or_insert(0) += movement.body.amount;
            if movement.delivery.seq + 1 >= end {
                break;
            }
        }
        movements.close().await?;
    }

    println!("movements {from} to {}", end.unwrap_or(from));
    for (account, cents) in balances {
        println!("{account}: {cents} cents");
    }
    queues.client().close().await?;
    Ok(())
}

/// Returns the offset after the last movement that a reader receives, or `None` if there is none.
///
/// The stream's last offsets may have no movement: they hold copies that were redriven for one
/// group, or a restore has left them out. So this is a binary search.
async fn end_of_history(client: &Client) -> Result<Option<u64>, qwerq::Error> {
    let stream = client.queue_info("movements").await?;
    let mut end = None;
    let mut unknown = stream.first_seq..stream.next_seq;
    while !unknown.is_empty() {
        let middle = unknown.start + (unknown.end - unknown.start) / 2;
        match client.peek("movements", middle, 1).await?.first() {
            Some(movement) => {
                unknown.start = movement.seq + 1;
                end = Some(unknown.start);
            }
            None => unknown.end = middle,
        }
    }
    Ok(end)
}
