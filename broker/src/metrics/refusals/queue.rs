//! Aggregates the refusals of one queue into rows by client, outcome, code, field and rule.
//!
//! The caller supplies the time.

use std::borrow::Cow;
use std::collections::VecDeque;

use bytes::Bytes;
use qwerq_proto::{Excerpt, excerpt, secret, wire};

use super::field::field_of;
use super::{Outcome, Refusal, Sender};

/// The maximum number of rows per queue.
pub(super) const ROWS_MAX: usize = 20;

/// How much of a payload is kept.
pub(super) const PAYLOAD_BYTES_MAX: usize = 256;

/// A row is closed after this long without a matching refusal, so that its first timestamp shows
/// when the current problem began.
pub(super) const QUIET_MS: u64 = 3_600_000;

const MINUTE_MS: u64 = 60_000;

/// The number of minutes that count as recent, including the current one.
const LATELY_MINUTES: u64 = 10;

/// What the messages of a row have in common, besides their client.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Kind<'a> {
    outcome: Outcome,
    code: Cow<'a, str>,
    field: Cow<'a, str>,
    rule: Cow<'a, str>,
}

impl<'a> Kind<'a> {
    fn of(refusal: &Refusal<'a>) -> Kind<'a> {
        let error = refusal.error;
        let detail = |name: &str| error.details.get(name).map_or("", String::as_str);
        let short = |text: Cow<'a, str>| {
            if text.len() > 256 { Cow::Owned(excerpt(&text).into()) } else { text }
        };
        let field = short(field_of(detail("path")));
        let rule = short(detail("rule").into());
        Kind { outcome: refusal.outcome, code: Cow::Borrowed(&error.name), field, rule }
    }

    fn kept(&self) -> Kind<'static> {
        let own = |text: &str| Cow::Owned(text.to_owned());
        Kind {
            outcome: self.outcome,
            code: own(&self.code),
            field: own(&self.field),
            rule: own(&self.rule),
        }
    }
}

/// The refusals of one request, aggregated by kind. Each kind keeps its first message, because
/// later errors of a long request have no text.
pub(super) struct Batch<'a> {
    at_ms: u64,
    kinds: Vec<(Kind<'a>, Refusal<'a>)>,
    /// All refused messages, also those of kinds that did not fit.
    refused: u64,
}

impl<'a> Batch<'a> {
    pub(super) fn of(at_ms: u64, refusals: impl IntoIterator<Item = Refusal<'a>>) -> Batch<'a> {
        let mut batch = Batch { at_ms, kinds: Vec::new(), refused: 0 };
        for refusal in refusals.into_iter().filter(|refusal| refusal.messages > 0) {
            batch.refused += if refusal.outcome == Outcome::Refused { refusal.messages } else { 0 };
            let kind = Kind::of(&refusal);
            match batch.kinds.iter().position(|(known, _)| *known == kind) {
                Some(at) => batch.kinds[at].1.messages += refusal.messages,
                None if batch.kinds.len() < ROWS_MAX => batch.kinds.push((kind, refusal)),
                None => {}
            }
        }
        batch
    }

    pub(super) fn is_empty(&self) -> bool {
        self.kinds.is_empty()
    }
}

#[derive(Debug)]
struct Row {
    client: Excerpt,
    kind: Kind<'static>,
    count: u64,
    first_ms: u64,
    last: Last,
}

/// The last message of a row.
#[derive(Debug)]
struct Last {
    at_ms: u64,
    from: Excerpt<64>,
    message: Excerpt<512>,
    payload: Bytes,
    payload_bytes: u64,
    needs_contract: bool,
}

#[derive(Debug, Default)]
pub(super) struct OfQueue {
    /// In the order of their last refusals, the newest last.
    rows: Vec<Row>,
    /// The recent minutes, each with the number of messages that the queue refused in it.
    minutes: VecDeque<(u64, u64)>,
}

impl OfQueue {
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn last_ms(&self) -> u64 {
        self.rows.last().map_or(0, |row| row.last.at_ms)
    }

    pub(super) fn add(&mut self, sender: Sender<'_>, batch: &Batch<'_>) {
        let at_ms = batch.at_ms;
        let client = excerpt(sender.client);
        self.count(at_ms / MINUTE_MS, batch.refused);
        for (kind, refusal) in &batch.kinds {
            let last = Last {
                at_ms,
                from: sender.from.into(),
                message: refusal.error.message.as_str().into(),
                payload: Bytes::copy_from_slice(
                    &refusal.payload[..refusal.payload.len().min(PAYLOAD_BYTES_MAX)],
                ),
                payload_bytes: refusal.payload.len() as u64,
                needs_contract: refusal.error.details.contains_key("needs_contract"),
            };
            let is_open = |row: &Row| {
                row.kind == *kind
                    && row.client == client
                    && at_ms.saturating_sub(row.last.at_ms) <= QUIET_MS
            };
            let row = match self.rows.iter().rposition(is_open).map(|at| self.rows.remove(at)) {
                // The clock may have been set back.
                Some(row) => Row {
                    count: row.count + refusal.messages,
                    first_ms: row.first_ms.min(at_ms),
                    last,
                    ..row
                },
                None => {
                    self.make_room(&client, kind);
                    Row {
                        client: client.clone(),
                        kind: kind.kept(),
                        count: refusal.messages,
                        first_ms: at_ms,
                        last,
                    }
                }
            };
            self.rows.push(row);
        }
    }

    /// Evicts a row if the queue has no space for another one. A client or an error kind that holds
    /// half of the rows loses its own oldest, so that it cannot evict all others.
    fn make_room(&mut self, client: &Excerpt, kind: &Kind<'_>) {
        if self.rows.len() < ROWS_MAX {
            return;
        }
        let oldest_of_many = |is_alike: &dyn Fn(&Row) -> bool| {
            let are_many = self.rows.iter().filter(|row| is_alike(row)).count() >= ROWS_MAX / 2;
            self.rows.iter().position(is_alike).filter(|_| are_many)
        };
        let at = oldest_of_many(&|row| row.client == *client)
            .or_else(|| oldest_of_many(&|row| row.kind == *kind));
        self.rows.remove(at.unwrap_or(0));
    }

    pub(super) fn forget_oldest(&mut self) {
        self.rows.remove(0);
    }

    fn count(&mut self, minute: u64, refused: u64) {
        match self.minutes.back_mut() {
            Some((last, count)) if *last == minute => *count += refused,
            _ => {
                self.minutes
                    .retain(|(earlier, _)| *earlier < minute && earlier + LATELY_MINUTES > minute);
                self.minutes.push_back((minute, refused));
            }
        }
    }

    pub(super) fn refused_lately(&self, now_ms: u64) -> u64 {
        self.minutes
            .iter()
            .filter(|(minute, _)| minute + LATELY_MINUTES > now_ms / MINUTE_MS)
            .map(|(_, count)| count)
            .sum()
    }

    /// The rows whose last message came at `since_ms` or later, the newest first.
    pub(super) fn since(&self, since_ms: u64) -> Vec<wire::Refusal> {
        self.rows.iter().rev().filter(|row| row.last.at_ms >= since_ms).map(Row::on_wire).collect()
    }
}

impl Row {
    fn on_wire(&self) -> wire::Refusal {
        let shown = |text: &str| secret::hidden(text).into_owned();
        wire::Refusal {
            client: shown(&self.client),
            from: self.last.from.to_string(),
            code: self.kind.code.to_string(),
            field: shown(&self.kind.field),
            rule: self.kind.rule.to_string(),
            message: shown(&self.last.message),
            count: self.count,
            first_ms: self.first_ms,
            last_ms: self.last.at_ms,
            payload: self.last.payload.clone(),
            payload_bytes: self.last.payload_bytes,
            outcome: self.kind.outcome.word().to_owned(),
            needs_contract: self.last.needs_contract,
        }
    }
}
