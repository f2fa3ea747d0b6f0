//! Publishes an import. Its contract is inferred from the types of this crate.

#![allow(dead_code)]

mod uploads;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::uploads::Upload;

/// Copies data from another service.
#[qwerq::queue("imports")]
#[derive(Clone, Debug)]
enum Import {
    Everything,
    User { id: Uuid, since: Option<DateTime<Utc>> },
    File(Upload),
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = qwerq::Client::connect(std::env::var("QWERQ_BROKER")?).await?;
    let import = Import::User { id: Uuid::from_u128(42), since: DateTime::from_timestamp(60, 0) };
    client.queue::<Import>().publish(&import).await?;
    client.close().await?;
    Ok(())
}
