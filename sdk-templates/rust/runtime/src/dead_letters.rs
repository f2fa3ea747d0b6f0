//! Dead letters: which ones, and looking at them, counting them by error, sending them back,
//! removing them.
//!
//! The broker does bulk work in bounded pieces and says where it stopped; the calls here go on from
//! there until all is done. What a letter tells about itself stands in its headers.

use std::fmt;
use std::time::SystemTime;

use bytes::Bytes;
use qwerq_proto::error_kind::Tally;
use qwerq_proto::rate::Pace;
use qwerq_proto::{ErrorCode, op, wire};
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::delivery::Peeked;
use crate::delivery_decoder::Fetched;
use crate::error::{Error, Refusal};
use crate::feature::{Feature, Needed};
use crate::filters::{self, Searched};
use crate::id::MessageId;
use crate::request::Encoded;
use crate::wire_time::epoch_millis;

pub use qwerq_proto::wire::DeadLetterKind;

/// Which of a queue's dead letters. What is not set does not narrow the choice; the default is all
/// of them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeadLetterFilter {
    /// Dead-lettered by this consumer group.
    pub group: Option<String>,
    /// The message's id.
    pub id: Option<MessageId>,
    /// `max-deliveries`, `rejected`, `invalid`, `expired`, `damaged`, `unmatched` or
    /// `parts-failed`.
    pub reason: Option<String>,
    /// Dead-lettered then or later.
    pub since: Option<SystemTime>,
    /// Dead-lettered before then.
    pub until: Option<SystemTime>,
    /// At most so many, the oldest ones.
    pub max: Option<u64>,
}

/// Where redriven letters go.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum RedriveTo {
    /// Back to the group that each comes from; the other groups of the queue do not see it again.
    #[default]
    Group,
    /// To every group of the queue that it comes from: published anew.
    AllGroups,
    /// To another queue.
    Queue(String),
}

/// Some of a queue's dead letters. See [`Client::dead_letters`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetterPage {
    /// The letters, oldest first; none of those that were looked at may be meant.
    pub letters: Vec<Peeked>,
    /// Where the next page begins; `None`: there are no more.
    pub next_seq: Option<u64>,
}

/// What became of redriven letters. See [`Client::redrive`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Redriven {
    /// How many went.
    pub redriven: u64,
    /// How many stay, since they were refused.
    pub refused: u64,
    /// Why the first of those stays.
    pub refusal: Option<Refusal>,
}

/// Dead letters by their error. See [`DeadLetterSelection::by_error`].
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct DeadLetterKinds {
    /// At most 1,000 kinds, the most frequent first.
    pub kinds: Vec<DeadLetterKind>,
    /// How many dead letters have other kinds.
    pub others: u64,
}

/// Some of a queue's dead letters, and what can be done with them. [`Client::select_dead_letters`]
/// makes one.
///
/// Its methods fail with `queue-not-found`, `invalid-argument`, `invalid-expression`,
/// `contract-required`, or `unsupported` if the broker is too old for a part of the selection.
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

/// Hears of each step of a search.
#[derive(Clone, Copy)]
struct Watcher<'a>(&'a (dyn Fn(&Searched) + Sync));

impl fmt::Debug for Watcher<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Watcher")
    }
}

/// Where bulk work stands.
struct Progress {
    from_seq: u64,
    /// Letters that may still be dealt with.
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

    /// Whether there is more to do after a piece of that many letters.
    fn goes_on(&mut self, letters: u64, next_seq: Option<u64>) -> Result<bool, Error> {
        self.left = self.left.map(|left| left.saturating_sub(letters));
        let Some(next_seq) = next_seq.filter(|_| self.left != Some(0)) else {
            return Ok(false);
        };
        if next_seq <= self.from_seq {
            return Err(Error::protocol(format_args!(
                "the broker goes on at {next_seq} and was asked from {} on",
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

    /// A page of a queue's dead letters, from position `from_seq` of the dead letter queue on: up
    /// to `max` of the filter, or 100, and no more than the broker looks at in one go.
    ///
    /// # Errors
    /// `queue-not-found`, `invalid-argument`; see [`Error`].
    pub async fn dead_letters(
        &self,
        queue: &str,
        filter: &DeadLetterFilter,
        from_seq: u64,
    ) -> Result<DeadLetterPage, Error> {
        self.select_dead_letters(queue, filter).page(from_seq).await
    }

    /// Sends dead letters back, each in one durable step, with their attempts counted anew. Those
    /// that are refused (their payload breaks the contract that is active now) stay.
    ///
    /// # Errors
    /// `queue-not-found`, `invalid-argument`; see [`Error`]. What went before the error stays where
    /// it went.
    pub async fn redrive(
        &self,
        queue: &str,
        filter: &DeadLetterFilter,
        to: &RedriveTo,
    ) -> Result<Redriven, Error> {
        self.select_dead_letters(queue, filter).redrive(to).await
    }

    /// Removes dead letters and says how many.
    ///
    /// # Errors
    /// `queue-not-found`, `invalid-argument`; see [`Error`]. What was removed before the error is
    /// gone.
    pub async fn purge_dead_letters(
        &self,
        queue: &str,
        filter: &DeadLetterFilter,
    ) -> Result<u64, Error> {
        self.select_dead_letters(queue, filter).purge().await
    }
}

impl<'a> DeadLetterSelection<'a> {
    /// Only those with this kind of error, such as the `error` of a [`DeadLetterKind`]. `<*>`
    /// stands for any number or id.
    pub fn error(self, kind: impl Into<String>) -> Self {
        Self { error: Some(kind.into()), ..self }
    }

    /// Only those whose payload matches a CEL expression, such as `customer.country == "DE"`. One
    /// that the broker cannot evaluate does not match; [`DeadLetterSelection::watch`] says how many
    /// those are.
    pub fn matching(self, expression: impl Into<String>) -> Self {
        Self { expression: Some(expression.into()), ..self }
    }

    /// Calls `each` after every step of a search that is
    /// [`matching`](DeadLetterSelection::matching) an expression.
    pub fn watch(self, each: &'a (dyn Fn(&Searched) + Sync)) -> Self {
        Self { watcher: Watcher(each), ..self }
    }

    /// As [`Client::dead_letters`].
    ///
    /// # Errors
    /// See [`DeadLetterSelection`].
    pub async fn page(&self, from_seq: u64) -> Result<DeadLetterPage, Error> {
        if self.filter.max == Some(0) {
            return Ok(DeadLetterPage::default());
        }
        let request = self.to_wire(&Progress { from_seq, left: self.filter.max })?;
        let reply =
            self.client.exchange(Encoded::new(self.needed(), op::DeadLetters, &request)).await?;
        let page = Fetched::decode(&reply.payload)?;
        page.searched.iter().for_each(self.watcher.0);
        Ok(DeadLetterPage {
            letters: page.arrivals.into_iter().map(Peeked::new).collect(),
            next_seq: page.next_seq,
        })
    }

    /// Counts them by reason and error. Errors that differ only in numbers and ids are one kind.
    ///
    /// # Errors
    /// See [`DeadLetterSelection`].
    pub async fn by_error(&self) -> Result<DeadLetterKinds, Error> {
        let (mut tally, mut progress) = (Tally::default(), Progress::start(&self.filter));
        while progress.left != Some(0) {
            let piece = self
                .client
                .ask_needing(self.needed(), op::DeadLettersByError, &self.to_wire(&progress)?)
                .await?;
            piece.searched.iter().for_each(self.watcher.0);
            let counted = piece.kinds.iter().map(|kind| kind.count).sum();
            piece.kinds.into_iter().for_each(|kind| tally.add(kind));
            if !progress.goes_on(counted, piece.next_seq)? {
                break;
            }
        }
        let (kinds, others) = tally.finish();
        Ok(DeadLetterKinds { kinds, others })
    }

    /// As [`Client::redrive`].
    ///
    /// # Errors
    /// See [`DeadLetterSelection`]. What went before the error stays where it went.
    pub async fn redrive(&self, to: &RedriveTo) -> Result<Redriven, Error> {
        self.redrive_in_steps(to, None).await
    }

    /// The same, but no faster than a rate such as `10/s` or `500/m`. This client keeps the rate,
    /// so the redrive ends with the future.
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
        let needed =
            self.needed().or(pace.and(Feature::Status.needed_for("a redrive with a rate")));
        let (mut total, mut progress) = (Redriven::default(), Progress::start(&self.filter));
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
            let piece = self.client.ask_needing(needed, op::Redrive, &request).await?;
            piece.searched.iter().for_each(self.watcher.0);
            total.redriven += piece.redriven;
            total.refused += piece.refused;
            total.refusal = total.refusal.or_else(|| piece.refusal.map(Refusal::from));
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

    /// As [`Client::purge_dead_letters`].
    ///
    /// # Errors
    /// See [`DeadLetterSelection`]. What was removed before the error is gone.
    pub async fn purge(&self) -> Result<u64, Error> {
        let (mut removed, mut progress) = (0, Progress::start(&self.filter));
        while progress.left != Some(0) {
            let piece = self
                .client
                .ask_needing(self.needed(), op::DeadLettersPurge, &self.to_wire(&progress)?)
                .await?;
            piece.searched.iter().for_each(self.watcher.0);
            removed += piece.messages;
            if !progress.goes_on(piece.messages, piece.next_seq)? {
                break;
            }
        }
        Ok(removed)
    }

    /// The newest feature that the selection needs. An older broker would ignore that part, and
    /// purge too much.
    fn needed(&self) -> Option<Needed> {
        let by_error =
            self.error.as_ref().and(Feature::Status.needed_for("selecting dead letters by error"));
        self.expression.as_ref().and(filters::needed()).or(by_error)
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
        })
    }
}
