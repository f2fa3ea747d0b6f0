//! Measures the memory used by queues, connections and idle consumers.

use qwerq::{ConsumeOptions, QueueOptions};

use crate::process::{BrokerProcess, Launch};
use crate::target::Target;
use qwerq_cli_support::failure::Failure;

const QUEUES: usize = 10_000;

/// Number of connections. It fits within a limit of 1,024 file descriptors.
const CONNECTIONS: usize = 500;

/// Consumers per connection, each on its own queue.
const CONSUMERS: usize = 10;

/// Anonymous memory per queue, connection and consumer, in bytes.
pub(crate) struct Footprint {
    pub(crate) queue: f64,
    pub(crate) connection: f64,
    /// Includes the consumer's group.
    pub(crate) consumer: f64,
}

/// Creates queues, then connections, then consumers on a dedicated broker, and measures each step.
pub(crate) async fn run(launch: &Launch) -> Result<Footprint, Failure> {
    let broker = BrokerProcess::start(&Launch { durability: "none".to_owned(), ..launch.clone() })?;
    let target = Target::of(&broker);
    let mut clients = vec![target.connect(1).await?];
    // Exclude one-time allocations of the first request from the measurement.
    clients[0].create_queue("first", QueueOptions::default()).await?;

    let before = broker.memory_bytes("RssAnon")?;
    for number in 0..QUEUES {
        clients[0].create_queue(&name(number), QueueOptions::default()).await?;
    }
    let with_queues = broker.memory_bytes("RssAnon")?;

    for _ in 0..CONNECTIONS {
        clients.push(target.connect(1).await?);
    }
    let with_connections = broker.memory_bytes("RssAnon")?;

    let mut subscriptions = Vec::new();
    for (connection, client) in clients[1..].iter().enumerate() {
        for consumer in 0..CONSUMERS {
            subscriptions.push(
                client
                    .consume(&name(connection * CONSUMERS + consumer), ConsumeOptions::new())
                    .await?,
            );
        }
    }
    let with_consumers = broker.memory_bytes("RssAnon")?;

    let each =
        |before: u64, after: u64, count: usize| after.saturating_sub(before) as f64 / count as f64;
    Ok(Footprint {
        queue: each(before, with_queues, QUEUES),
        connection: each(with_queues, with_connections, CONNECTIONS),
        consumer: each(with_connections, with_consumers, subscriptions.len()),
    })
}

fn name(number: usize) -> String {
    format!("a-queue-of-many.{number}")
}
