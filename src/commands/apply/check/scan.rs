//! Reads the waiting, delayed and dead messages of a queue, each with its contract version.

use std::collections::BTreeMap;

use qwerq::{Client, Peeked, SchemaVersion};
use qwerq_contracts::written_version::{SOURCE_QUEUE, VersionMark};
use qwerq_proto::name::DLQ_SUFFIX;
use qwerq_proto::{ErrorCode, queue_option, wire};

/// The maximum number of messages that are read in one place.
const MESSAGES_MAX: usize = 1_000_000;

/// The number of messages to request at once.
const PAGE: u32 = 500;

/// The state of a stored message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Waiting,
    Delayed,
    Dead,
}

impl Place {
    pub(super) fn count_in(self, count: &mut wire::SchemaCount) {
        match self {
            Place::Waiting => count.waiting += 1,
            Place::Delayed => count.delayed += 1,
            Place::Dead => count.dead += 1,
        }
    }
}

/// How much of a queue was read.
pub(super) enum Scanned {
    Wholly,
    /// With the reason.
    Partly(String),
    /// The token may not read the messages or their masked fields. With the reason.
    Forbidden(String),
}

struct Scan<'a, V> {
    client: &'a Client,
    queue: &'a str,
    visit: V,
    /// The contract versions of each queue that was needed so far.
    versions: BTreeMap<String, Vec<SchemaVersion>>,
    scanned: Scanned,
}

/// Passes each message's place, version and payload to `visit`. The version is one of `queue`, or 0.
/// Without `has_dead`, a dead letter queue that the token may not read counts as empty.
pub(super) async fn scan(
    client: &Client,
    queue: &str,
    has_dead: bool,
    visit: impl FnMut(Place, u32, &[u8]),
) -> Result<Scanned, qwerq::Error> {
    let options = client.queue_info(queue).await?.options.unwrap_or_default();
    let own = format!("{queue}{DLQ_SUFFIX}");
    let mut scan =
        Scan { client, queue, visit, versions: BTreeMap::new(), scanned: Scanned::Wholly };

    // In the order in which a message moves, so that it is not missed.
    match scan.delayed().await {
        Err(error) if error.code() == Some(ErrorCode::Forbidden) => {
            let why = format!("the token may not read the messages of {queue}");
            return Ok(Scanned::Forbidden(why));
        }
        read => read?,
    }
    scan.live(queue, Place::Waiting).await?;
    for holder in [&*own].into_iter().chain(queue_option::dead_letter_queue(&options)) {
        match scan.live(holder, Place::Dead).await {
            Err(error) if error.code() == Some(ErrorCode::QueueNotFound) => {}
            Err(error) if error.code() == Some(ErrorCode::Forbidden) => {
                if has_dead {
                    scan.scanned = Scanned::Partly(format!("the token may not look at {holder}"));
                }
            }
            read => read?,
        }
    }
    Ok(scan.scanned)
}

impl<V: FnMut(Place, u32, &[u8])> Scan<'_, V> {
    async fn delayed(&mut self) -> Result<(), qwerq::Error> {
        let mut read = 0;
        let mut after = None;
        while self.may_continue(self.queue, read) {
            let page = self.client.peek_delayed(self.queue, after.as_deref(), PAGE).await?;
            read += page.messages.len();
            for delayed in &page.messages {
                self.message(self.queue, Place::Delayed, &delayed.message).await?;
            }
            let Some(next) = page.next else { break };
            after = Some(next);
        }
        Ok(())
    }

    /// Reads the messages that `holder` has now, so that steady traffic does not prolong it.
    async fn live(&mut self, holder: &str, place: Place) -> Result<(), qwerq::Error> {
        let end = self.client.queue_info(holder).await?.next_seq;
        let mut read = 0;
        let mut from = 0;
        while from < end && self.may_continue(holder, read) {
            let messages = self.client.peek(holder, from, PAGE).await?;
            let Some(last) = messages.last() else { break };
            from = last.seq + 1;
            read += messages.len();
            for message in &messages {
                self.message(holder, place, message).await?;
            }
        }
        Ok(())
    }

    fn may_continue(&mut self, holder: &str, read: usize) -> bool {
        if read >= MESSAGES_MAX {
            self.scanned = Scanned::Partly(format!("{holder} has more than a million"));
        }
        read < MESSAGES_MAX
    }

    async fn message(
        &mut self,
        holder: &str,
        place: Place,
        message: &Peeked,
    ) -> Result<(), qwerq::Error> {
        // Other queues may share a dead letter queue.
        let header = |name: &str| message.headers.get(name);
        if place == Place::Dead && header(SOURCE_QUEUE) != Some(self.queue) {
            return Ok(());
        }
        let version = self.version_of(holder, VersionMark::new(message.schema_version, header));
        let version = version.await?;
        (self.visit)(place, version, &message.payload);
        Ok(())
    }

    /// A dead letter queue with a contract of its own has other numbers for the same versions.
    async fn version_of(
        &mut self,
        holder: &str,
        mark: VersionMark<'_>,
    ) -> Result<u32, qwerq::Error> {
        let first = self.versions_of(holder).await?.first();
        let typed_since = first.map(|it| if it.version == 1 { it.registered_at_ms } else { 0 });
        let Some(owner) = mark.owner(holder, typed_since).filter(|_| !mark.is_invalid) else {
            return Ok(0);
        };
        if owner == self.queue {
            return Ok(mark.number);
        }

        let written = self.versions_of(owner).await?.iter().find(|it| it.version == mark.number);
        let Some(fingerprint) = written.map(|it| it.fingerprint.clone()) else { return Ok(0) };
        let own = self.versions_of(self.queue).await?;
        Ok(own.iter().find(|it| it.fingerprint == fingerprint).map_or(0, |it| it.version))
    }

    async fn versions_of(&mut self, queue: &str) -> Result<&[SchemaVersion], qwerq::Error> {
        if !self.versions.contains_key(queue) {
            let versions = match self.client.schema_versions(queue).await {
                Err(error) if error.code() == Some(ErrorCode::Forbidden) => Vec::new(),
                listed => listed?,
            };
            self.versions.insert(queue.to_owned(), versions);
        }
        Ok(&self.versions[queue])
    }
}
