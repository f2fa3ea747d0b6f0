//! Encodes the JSON bodies of one queue, each with the contract version that applied at its insert.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use qwerq::{Client, Error, ErrorCode, SchemaVersion};
use qwerq_cli_support::broker::contract::JsonContract;
use qwerq_proto::name;
use tokio::time::Instant;

use super::coercion;
use super::rows::Claimed;

/// How long after a queue was last missing its rows still wait for a contract. `apply` creates the
/// queue and registers the contract in two steps.
const CONTRACT_GRACE: Duration = Duration::from_secs(3);

/// The hash that identifies a contract version by its content.
pub(super) type Fingerprint = [u8; 32];

/// The cached contract versions of one queue.
#[derive(Debug, Default)]
pub(super) struct Contracts {
    /// The versions that accept publishes, oldest first. Empty if the queue has no contract.
    versions: Vec<SchemaVersion>,
    /// The versions whose descriptors were needed so far.
    encoders: BTreeMap<Fingerprint, JsonContract>,
    /// When the queue was last found missing, while a JSON row waits for it.
    missing_at: Option<Instant>,
}

impl Contracts {
    /// Fetches the versions that the bodies of `rows` need. Fails if the rows have to wait.
    pub(super) async fn prepare(
        &mut self,
        broker: &Client,
        queue: &str,
        rows: &[Claimed],
    ) -> Result<(), Error> {
        let mut times: Vec<u64> =
            rows.iter().filter(|row| row.body.is_some()).map(|row| row.created_at_ms).collect();
        // While a JSON row waits for its queue, a payload ahead of it must not create that queue.
        if (times.is_empty() && self.missing_at.is_none()) || name::is_dlq(queue) {
            return Ok(());
        }

        self.refresh(broker, queue).await?;
        if self.versions.is_empty() {
            self.check_untyped(broker, queue).await?;
        }
        self.stop_waiting();

        times.dedup();
        let needed: Vec<Fingerprint> = times.iter().flat_map(|ms| self.candidates(*ms)).collect();
        for fingerprint in needed {
            if let Entry::Vacant(entry) = self.encoders.entry(fingerprint) {
                entry.insert(fetch_encoder(broker, queue, &fingerprint).await?);
            }
        }
        Ok(())
    }

    /// Notes that no JSON row waits for the queue any more.
    pub(super) fn stop_waiting(&mut self) {
        self.missing_at = None;
    }

    /// Encodes the body of a prepared row, and returns the version that accepted it. Without a
    /// contract, the payload is the JSON text.
    pub(super) fn encode(
        &self,
        body: &str,
        created_at_ms: u64,
    ) -> Result<(Vec<u8>, Option<Fingerprint>), String> {
        let mut first_error = None;
        for fingerprint in self.candidates(created_at_ms) {
            let encoder = &self.encoders[&fingerprint];
            let encoded = encoder.encode(body).or_else(|error| {
                encoder.encode(&coercion::body(encoder.descriptor(), body).ok_or(error)?)
            });
            match encoded {
                Ok(payload) => return Ok((payload, Some(fingerprint))),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        first_error.map_or_else(|| Ok((body.as_bytes().to_vec(), None)), Err)
    }

    /// Returns the versions to try for a row, in order.
    ///
    /// The first is the newest one at the time of the insert, unless it has been rolled back. Then
    /// come the later ones, because the row may have committed after a change.
    fn candidates(&self, created_at_ms: u64) -> Vec<Fingerprint> {
        let Some(active) = self.versions.iter().position(|version| version.active) else {
            return Vec::new();
        };
        let newest =
            self.versions.iter().rposition(|version| version.registered_at_ms <= created_at_ms);
        let positions: Vec<usize> = match newest {
            Some(newest) if newest > active => vec![active, newest],
            Some(newest) => (newest..=active).collect(),
            None => (0..=active).rev().collect(),
        };
        positions
            .iter()
            .filter_map(|at| self.versions[*at].fingerprint[..].try_into().ok())
            .collect()
    }

    async fn refresh(&mut self, broker: &Client, queue: &str) -> Result<(), Error> {
        self.versions =
            broker.schema_versions(queue).await.or_else(|error| match error.code() {
                Some(ErrorCode::SchemaNotFound | ErrorCode::QueueNotFound) => Ok(Vec::new()),
                _ => Err(error),
            })?;
        self.versions.retain(|version| !version.retired);
        self.encoders.retain(|known, _| {
            self.versions.iter().any(|version| version.fingerprint[..] == known[..])
        });
        Ok(())
    }

    /// Fails unless JSON may be stored as text in a queue that listed no contract.
    async fn check_untyped(&mut self, broker: &Client, queue: &str) -> Result<(), Error> {
        let Err(error) = broker.schema(queue, None).await else {
            // A contract was registered since the listing.
            return self.refresh(broker, queue).await;
        };
        let is_new = self.missing_at.is_some_and(|at| at.elapsed() < CONTRACT_GRACE);
        match error.code() {
            Some(ErrorCode::SchemaNotFound) if !is_new => Ok(()),
            Some(ErrorCode::QueueNotFound) => {
                self.missing_at = Some(Instant::now());
                let text = format!(
                    "a JSON row waits until the queue exists; run `qwer-q apply`, or `qwer-q queue \
                     create {queue}` to store the JSON as text"
                );
                Err(ErrorCode::QueueNotFound.with(text).into())
            }
            _ => Err(error),
        }
    }
}

async fn fetch_encoder(
    broker: &Client,
    queue: &str,
    fingerprint: &Fingerprint,
) -> Result<JsonContract, Error> {
    let schema = broker.schema_by_fingerprint(queue, fingerprint).await?;
    JsonContract::of(&schema).map_err(|why| {
        ErrorCode::SchemaInvalid.with(format!("cannot read the contract: {why}")).into()
    })
}
