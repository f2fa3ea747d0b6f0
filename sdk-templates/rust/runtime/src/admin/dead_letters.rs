//! Selecting, listing, counting, redriving and purging dead letters.
//!
//! The broker works in bounded steps and returns a cursor, which these methods follow to the end.
//! Failure details are in each message's headers.

use std::fmt;
use std::time::SystemTime;

use bytes::Bytes;
use qwerq_proto::error_kind::Tally;
use qwerq_proto::rate::Pace;
use qwerq_proto::{ErrorCode, op, wire};
use tokio::time::{Instant, sleep};

use crate::admin::filters::{self, Searched};
use crate::client::Client;
use crate::codec::delivery_decoder::Fetched;
use crate::codec::wire_time::epoch_millis;
use crate::contract::ContractInfo;
use crate::error::{Error, Refusal};
use crate::id::MessageId;
use crate::lease::delivery::Peeked;
use crate::shared::request::Encoded;

pub use qwerq_proto::wire::DeadLetterKind;

/// Criteria for selecting dead letters. Unset fields match everything, so the default selects all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeadLetterFilter {
    /// Selects messages dead-lettered by this consumer group.
    pub group: Option<String>,
    /// Selects messages with this id.
    pub id: Option<MessageId>,
    /// The dead letter reason: `max-deliveries`, `rejected`, `invalid`, `expired`, `damaged`,
    /// `unmatched`, `unevaluated`, `incompatible` or `parts-failed`.
    pub reason: Option<String>,
    /// Selects messages dead-lettered at or after this time.
    pub since: Option<SystemTime>,
    /// Selects messages dead-lettered before this time.
    pub until: Option<SystemTime>,
    /// The maximum number of dead letters to select, oldest first.
    pub max: Option<u64>,
}

/// The destination of redriven dead letters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum RedriveTo {
    /// Redelivers each message only to the group that dead-lettered it. This is the default.
    #[default]
    Group,
    /// Republishes each message to its source queue, so every group receives it.
    AllGroups,
    /// Publishes each message to the named queue.
    Queue(String),
}

/// A page of dead letters. See [`Client::dead_letters`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetterPage {
    /// The matching dead letters, oldest first. May be empty even if more pages follow; check
    /// `next_seq`.
    pub letters: Vec<Peeked>,
    /// The `from_seq` of the next page, or `None` on the last page.
    pub next_seq: Option<u64>,
}

/// The result of [`Client::redrive`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Redriven {
    /// The number of messages redriven.
    pub redriven: u64,
    /// The number of messages that were refused and remain dead letters.
    pub refused: u64,
    /// The first refusal, if any.
    pub refusal: Option<Refusal>,
    /// The broker's warnings, each with its remedy, for example that a stream's other readers see
    /// the redriven messages twice.
    pub warnings: Vec<String>,
}

/// Dead letter counts grouped by error. See [`DeadLetterSelection::by_error`].
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct DeadLetterKinds {
    /// At most 1,000 kinds, most frequent first.
    pub kinds: Vec<DeadLetterKind>,
    /// The number of dead letters not covered by `kinds`.
    pub others: u64,
}

/// A selection of dead letters to list, count, redrive or purge. Created by
/// [`Client::select_dead_letters`].
///
/// Its methods fail with `queue-not-found`, `invalid-argument`, `invalid-expression` or
/// `contract-required`.
#[derive(Debug, Clone)]
#[must_use]
pub struct DeadLetterSelection<'a> {
    client: &'a Client,
    queue: &'a str,
    filter: DeadLetterFilter,
    error: Option<String>,
    expression: Option<String>,
    watcher: Watcher<'a>,
}

/// A callback for each step of a search.
#[derive(Clone, Copy)]
struct Watcher<'a>(&'a (dyn Fn(&Searched) + Sync));

impl fmt::Debug for Watcher<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Watcher")
    }
}

/// The cursor of a bulk operation.
struct Progress {
    from_seq: u64,
    /// The number of dead letters left before the limit.
    left: Option<u64>,
}

impl Progress {
    fn start(filter: &DeadLetterFilter) -> Progress {
        Progress { from_seq: 0, left: filter.max }
    }

    /// `max` of the next request, in which 0 is no limit.
    fn max(&self) -> u32 {
        self.left.map_or(0, |left| u32::try_from(left).unwrap_or(u32::MAX))
    }

    /// Advances the cursor after a step. Returns whether another step is needed.
    fn goes_on(&mut self, letters: u64, next_seq: Option<u64>) -> Result<bool, Error> {
        self.left = self.left.map(|left| left.saturating_sub(letters));
        let Some(next_seq) = next_seq.filter(|_| self.left != Some(0)) else {
            return Ok(false);
        };
        if next_seq <= self.from_seq {
            return Err(Error::protocol(format_args!(
                "the broker returned next_seq {next_seq}, which does not advance past from_seq {}",
                self.from_seq
            )));
        }
        self.from_seq = next_seq;
        Ok(true)
    }
}

impl Client {
    /// Selects dead letters of a queue, to narrow them further, count them by error, or redrive
    /// them at a rate.
    pub fn select_dead_letters<'a>(
        &'a self,
        queue: &'a str,
        filter: &DeadLetterFilter,
    ) -> DeadLetterSelection<'a> {
        DeadLetterSelection {
            client: self,
            queue,
            filter: filter.clone(),
            error: None,
            expression: None,
            watcher: Watcher(&|_| {}),
        }
    }

    /// Returns a page of dead letters, starting at position `from_seq` in the dead letter queue. A
    /// page holds up to `filter.max` messages (100 by default), and fewer if the broker reaches its
    /// scan limit.
    ///
    /// # Errors
    /// Fails with `queue-not-found` or `invalid-argument`; see [`Error`].
    pub async fn dead_letters(
        &self,
        queue: &str,
        filter: &DeadLetterFilter,
        from_seq: u64,
    ) -> Result<DeadLetterPage, Error> {
        self.select_dead_letters(queue, filter).page(from_seq).await
    }

    /// Requeues dead letters with their attempt counts reset. Each message moves in one durable
    /// step. Messages that violate the active contract remain dead letters.
    ///
    /// ```no_run
    /// # async fn example(client: qwerq::Client) -> Result<(), qwerq::Error> {
    /// use qwerq::{DeadLetterFilter, RedriveTo};
    ///
    /// let all = DeadLetterFilter::default();
    /// let result = client.redrive("orders", &all, &RedriveTo::Group).await?;
    /// println!("{} redriven, {} refused", result.redriven, result.refused);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails with `queue-not-found` or `invalid-argument`; see [`Error`]. Messages redriven before
    /// the error are not moved back.
    pub async fn redrive(
        &self,
        queue: &str,
        filter: &DeadLetterFilter,
        to: &RedriveTo,
    ) -> Result<Redriven, Error> {
        self.select_dead_letters(queue, filter).redrive(to).await
    }

    /// Deletes the matching dead letters and returns the number deleted.
    ///
    /// # Errors
    /// Fails with `queue-not-found` or `invalid-argument`; see [`Error`]. Deletions made before the
    /// error are not undone.
    pub async fn purge_dead_letters(
        &self,
        queue: &str,
        filter: &DeadLetterFilter,
    ) -> Result<u64, Error> {
        self.select_dead_letters(queue, filter).purge().await
    }
}

impl<'a> DeadLetterSelection<'a> {
    /// Narrows the selection to one kind of error, such as the `error` of a [`DeadLetterKind`].
    /// `<*>` matches any number or id.
    pub fn error(self, kind: impl Into<String>) -> Self {
        Self { error: Some(kind.into()), ..self }
    }

    /// Narrows the selection to payloads that match a CEL expression, such as
    /// `customer.country == "DE"`. Payloads that cannot be evaluated do not match;
    /// [`DeadLetterSelection::watch`] reports their count.
    pub fn matching(self, expression: impl Into<String>) -> Self {
        Self { expression: Some(expression.into()), ..self }
    }

    /// Calls `each` after every step of a search that is
    /// [`matching`](DeadLetterSelection::matching) an expression.
    pub fn watch(self, each: &'a (dyn Fn(&Searched) + Sync)) -> Self {
        Self { watcher: Watcher(each), ..self }
    }

    /// Returns a page of the selected dead letters. See [`Client::dead_letters`].
    ///
    /// # Errors
    /// See [`DeadLetterSelection`].
    pub async fn page(&self, from_seq: u64) -> Result<DeadLetterPage, Error> {
        self.page_for(None, from_seq).await
    }

    /// Like [`DeadLetterSelection::page`], and logs a warning if `contract` misreads a dead letter.
    pub(crate) async fn page_for(
        &self,
        contract: Option<&ContractInfo>,
        from_seq: u64,
    ) -> Result<DeadLetterPage, Error> {
        if self.filter.max == Some(0) {
            return Ok(DeadLetterPage::default());
        }
        let mut request = self.to_wire(&Progress { from_seq, left: self.filter.max })?;
        if let Some(contract) = contract {
            request.contract = contract.fingerprint_to_wire();
            request.descriptors = contract.descriptors_to_wire();
        }
        let reply = self.client.exchange(Encoded::new(op::DeadLetters, &request)).await?;
        let page = Fetched::decode(&reply.payload)?;
        self.client.shared().log.deliveries(self.queue, &page.arrivals);
        if let Some(searched) = &page.searched {
            (self.watcher.0)(searched);
        }
        Ok(DeadLetterPage {
            letters: page.arrivals.into_iter().map(Peeked::new).collect(),
            next_seq: page.next_seq,
        })
    }

    /// Counts the selected dead letters by reason and error. Errors that differ only in numbers and
    /// ids are one kind.
    ///
    /// # Errors
    /// See [`DeadLetterSelection`].
    pub async fn by_error(&self) -> Result<DeadLetterKinds, Error> {
        let mut tally = Tally::default();
        let mut progress = Progress::start(&self.filter);
        while progress.left != Some(0) {
            let piece = self.client.ask(op::DeadLettersByError, &self.to_wire(&progress)?).await?;
            if let Some(searched) = &piece.searched {
                (self.watcher.0)(searched);
            }
            let counted = piece.kinds.iter().map(|kind| kind.count).sum();
            for kind in piece.kinds {
                tally.add(kind);
            }
            if !progress.goes_on(counted, piece.next_seq)? {
                break;
            }
        }
        let (kinds, others) = tally.finish();
        Ok(DeadLetterKinds { kinds, others })
    }

    /// Requeues the selected dead letters. See [`Client::redrive`].
    ///
    /// # Errors
    /// See [`DeadLetterSelection`]. Messages redriven before the error are not moved back.
    pub async fn redrive(&self, to: &RedriveTo) -> Result<Redriven, Error> {
        self.redrive_in_steps(to, None).await
    }

    /// Like [`DeadLetterSelection::redrive`], with a rate limit such as `10/s` or `500/m`. The
    /// client paces the requests, so dropping the future stops the redrive.
    ///
    /// # Errors
    /// See [`DeadLetterSelection::redrive`].
    pub async fn redrive_at(&self, to: &RedriveTo, rate: &str) -> Result<Redriven, Error> {
        let pace =
            Pace::parse(rate).map_err(|why| Error::local(ErrorCode::InvalidArgument, why))?;
        self.redrive_in_steps(to, Some(pace)).await
    }

    async fn redrive_in_steps(
        &self,
        to: &RedriveTo,
        pace: Option<Pace>,
    ) -> Result<Redriven, Error> {
        let mut total = Redriven::default();
        let mut progress = Progress::start(&self.filter);
        let mut end_seq = pace.map(|_| u64::MAX);
        while progress.left != Some(0) {
            let mut letters = self.to_wire(&progress)?;
            letters.max = pace.map_or(letters.max, |pace| pace.limit(letters.max));
            let request = wire::Redrive {
                letters: Some(letters),
                to: match to {
                    RedriveTo::Queue(queue) => queue.clone(),
                    RedriveTo::Group | RedriveTo::AllGroups => String::new(),
                },
                all_groups: *to == RedriveTo::AllGroups,
                payload: None,
                end_seq,
            };
            let began = Instant::now();
            let piece = self.client.ask(op::Redrive, &request).await?;
            if let Some(searched) = &piece.searched {
                (self.watcher.0)(searched);
            }
            total.redriven += piece.redriven;
            total.refused += piece.refused;
            total.refusal = total.refusal.or_else(|| piece.refusal.map(Refusal::from));
            for warning in piece.warnings {
                if !total.warnings.contains(&warning) {
                    self.client.shared().log.warn_once(format_args!("{warning}"));
                    total.warnings.push(warning);
                }
            }
            if !progress.goes_on(piece.redriven + piece.refused, piece.next_seq)? {
                break;
            }

            if let Some(pace) = pace {
                end_seq = piece.end_seq;
                sleep(pace.time_for(piece.redriven).saturating_sub(began.elapsed())).await;
            }
        }
        Ok(total)
    }

    /// Deletes the selected dead letters and returns the number deleted.
    ///
    /// # Errors
    /// See [`DeadLetterSelection`]. Deletions made before the error are not undone.
    pub async fn purge(&self) -> Result<u64, Error> {
        let mut removed = 0;
        let mut progress = Progress::start(&self.filter);
        while progress.left != Some(0) {
            let piece = self.client.ask(op::DeadLettersPurge, &self.to_wire(&progress)?).await?;
            if let Some(searched) = &piece.searched {
                (self.watcher.0)(searched);
            }
            removed += piece.messages;
            if !progress.goes_on(piece.messages, piece.next_seq)? {
                break;
            }
        }
        Ok(removed)
    }

    fn to_wire(&self, progress: &Progress) -> Result<wire::DeadLetters, Error> {
        let filter = &self.filter;
        Ok(wire::DeadLetters {
            queue: self.queue.to_owned(),
            group: filter.group.clone().unwrap_or_default(),
            id: filter.id.map_or_else(Bytes::new, |id| Bytes::copy_from_slice(id.as_bytes())),
            reason: filter.reason.clone().unwrap_or_default(),
            since_ms: filter.since.map(epoch_millis),
            until_ms: filter.until.map(epoch_millis),
            max: progress.max(),
            from_seq: progress.from_seq,
            error: self.error.clone(),
            filter: self
                .expression
                .as_deref()
                .map(filters::checked)
                .transpose()?
                .unwrap_or_default(),
            ..wire::DeadLetters::default()
        })
    }
}
