//! Searches the messages of a queue or stream as pages show them, from the newest to the oldest.
//!
//! One request scans a limited number of messages and returns a continuation cursor.
//! `assets/search.js` repeats the request until it is stopped. The shard returns few messages at a
//! time, and a separate thread decodes them.

use qwerq_broker::quantity::{count, counted};
use qwerq_contracts::{Filter, Unknown};
use qwerq_json::id_text;
use qwerq_proto::{op, wire};

use super::frame::ErrorPage;
use super::message::{PageContracts, Readable, searched};
use super::state::State;
use super::time::now_ms;
use super::visit::Visit;

/// The most messages in one request to the shard.
const WINDOW: u64 = 200;

/// Messages after which a request ends.
const LOOKED_AT_MAX: u64 = 5_000;

/// Bytes of payloads after which a request ends, and how many of them one window should have.
const BYTES_MAX: usize = 8 << 20;
const WINDOW_BYTES: usize = 1 << 20;

/// What messages must have.
#[derive(Debug, Clone)]
pub(super) struct Search {
    /// The whole ordering key; empty: any.
    key: String,
    /// The text in the forms in which payloads may have it; none: any.
    texts: Vec<String>,
    filter: Option<Filter>,
}

/// What one request has found.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// Newest first.
    pub(super) messages: Vec<wire::Delivered>,
    pub(super) looked_at: u64,
    /// Of the payloads that were read.
    pub(super) bytes: usize,
    /// The next request looks before this position; `None`: everything was looked at.
    pub(super) before: Option<u64>,
}

/// How far a search has come: what progress.html prints.
#[derive(Default)]
pub(super) struct Progress {
    /// The name of the list that gets the hits.
    pub(super) list: &'static str,
    pub(super) looked_at: u64,
    /// The number of all messages.
    pub(super) total: u64,
    pub(super) words: String,
    /// Where the search continues. Empty: it is done.
    pub(super) next: String,
    /// How many messages an expression could not be evaluated on, and why not on the first.
    pub(super) unevaluated: u64,
    pub(super) reason: String,
}

impl Progress {
    pub(super) fn new(found: usize, looked_at: u64, total: u64, next: String) -> Progress {
        // Messages may have come or gone since they were counted.
        let total = if next.is_empty() { looked_at } else { total.max(looked_at) };
        let words = format!(
            "{} found, {} of {} looked at",
            count(found as u64),
            count(looked_at),
            counted(total, "message", "messages")
        );
        Progress { looked_at, total, words, next, list: "hits", ..Progress::default() }
    }

    pub(super) fn of_list(
        state: State,
        found: usize,
        searched: wire::Searched,
        total: u64,
        next: String,
    ) -> Progress {
        let wire::Searched { read, unevaluated, reason, .. } = searched;
        Progress {
            list: state.words().name,
            unevaluated,
            reason,
            ..Progress::new(found, read, total, next)
        }
    }

    /// The value of the bar.
    pub(super) fn done(&self) -> u64 {
        if self.next.is_empty() { self.total.max(1) } else { self.looked_at }
    }

    pub(super) fn warning(&self) -> String {
        warning(self.unevaluated, &self.reason)
    }
}

pub(super) fn warning(unevaluated: u64, reason: &str) -> String {
    format!("Not evaluated, so not shown: {}. The first: {reason}", count(unevaluated))
}

/// Adds a step of the broker's search with an expression to those before it.
pub(super) fn add(all: &mut wire::Searched, step: Option<wire::Searched>) {
    let step = step.unwrap_or_default();
    if all.unevaluated == 0 {
        all.reason = step.reason;
    }
    (all.read, all.unevaluated) = (all.read + step.read, all.unevaluated + step.unevaluated);
}

/// Whether one request has read as much as it may.
pub(super) fn is_enough(looked_at: u64, bytes: usize) -> bool {
    looked_at >= LOOKED_AT_MAX || bytes >= BYTES_MAX
}

impl Search {
    /// For a whole ordering key and a part of a message's text, of which one may be empty.
    pub(super) fn new(key: &str, text: &str) -> Search {
        let escaped = serde_json::to_string(text).expect("text is JSON");
        let mut texts = vec![plain(text), plain(&escaped[1..escaped.len() - 1])];
        texts.dedup();
        texts.retain(|text| !text.is_empty());
        Search { key: key.to_owned(), texts, filter: None }
    }

    pub(super) fn with_filter(self, filter: Filter) -> Search {
        Search { filter: Some(filter), ..self }
    }

    /// For each message whether it is a hit. Those that the filter cannot evaluate are none, and
    /// are counted in `searched`.
    pub(super) async fn verdicts(
        &self,
        visit: &mut Visit,
        contracts: &mut PageContracts,
        messages: Vec<wire::Delivered>,
        searched: &mut wire::Searched,
    ) -> Vec<bool> {
        let mut readable = Vec::with_capacity(messages.len());
        for message in messages {
            let version = contracts.version(visit, message.schema_version).await.cloned();
            readable.push((message, version));
        }

        let search = self.clone();
        let judge = move || {
            readable
                .iter()
                .map(|(message, version)| search.judge(message, version.as_ref()))
                .collect::<Vec<_>>()
        };
        let verdicts = tokio::task::spawn_blocking(judge)
            .await
            .expect("a search does not panic, and nobody aborts it");
        let mut unevaluated = |reason| {
            add(
                searched,
                Some(wire::Searched { unevaluated: 1, reason, ..wire::Searched::default() }),
            );
            false
        };
        verdicts.into_iter().map(|verdict| verdict.unwrap_or_else(&mut unevaluated)).collect()
    }

    fn judge(
        &self,
        message: &wire::Delivered,
        readable: Option<&Readable>,
    ) -> Result<bool, String> {
        let Some(filter) = &self.filter else { return Ok(self.takes(message, readable)) };
        // A payload that no version has accepted may be anything.
        if let Some(active) = readable.filter(|_| message.schema_version == 0) {
            let checked = active.version.contract.validate(&message.payload, Unknown::Accept);
            checked.map_err(|violation| {
                format!("the payload breaks the contract: {}", violation.message)
            })?;
        }
        filter.matches(&message.payload, now_ms()).map_err(|error| error.to_string())
    }

    pub(super) fn takes(&self, message: &wire::Delivered, readable: Option<&Readable>) -> bool {
        let has = |text: &str| {
            let text = plain(text);
            self.texts.iter().any(|sought| text.contains(sought))
        };
        let headers =
            || message.headers.iter().any(|header| has(&header.name) || has(&header.value));
        let is_anywhere = || {
            has(&searched(&message.payload, readable))
                || headers()
                || has(&message.ordering_key)
                || has(&id_text(&message.id))
        };
        let has_key = self.key.is_empty() || message.ordering_key == self.key;
        has_key && (self.texts.is_empty() || is_anywhere())
    }
}

/// Removes what a search ignores: case, and the whitespace between JSON tokens.
fn plain(text: &str) -> String {
    text.to_lowercase().replace("\": ", "\":").replace(", \"", ",\"")
}

/// Scans backwards from a position to `first`, until it has found `rows` messages or has reached
/// the limit of a scan.
pub(super) async fn back(
    visit: &mut Visit,
    queue: &str,
    search: &Search,
    first: u64,
    before: u64,
    rows: usize,
) -> Result<Found, ErrorPage> {
    let mut found = Found::default();
    let mut end = before;
    let mut width = WINDOW;
    let mut contracts = PageContracts::of(queue);
    while end > first {
        if found.messages.len() >= rows || is_enough(found.looked_at, found.bytes) {
            found.before = Some(end);
            break;
        }
        let start = end.saturating_sub(width).max(first);
        let Some(window) = window(visit, queue, start, end).await? else {
            // The window has more than one answer can hold.
            width = (width / 4).max(1);
            continue;
        };

        let window_bytes: usize = window.iter().map(|message| message.payload.len()).sum();
        // Settled messages leave wide gaps, which the search crosses in long steps.
        width = match window.len() as u64 {
            few if few < WINDOW / 4 && window_bytes < WINDOW_BYTES => width.saturating_mul(4),
            _ => width,
        };
        found.bytes += window_bytes;
        let seqs: Vec<u64> = window.iter().map(|message| message.seq).collect();
        let taken = search
            .verdicts(visit, &mut contracts, window.clone(), &mut wire::Searched::default())
            .await;
        found.messages.extend(
            window
                .into_iter()
                .zip(taken)
                .rev()
                .filter_map(|(message, is_taken)| is_taken.then_some(message)),
        );
        end = start;
        if found.messages.len() > rows {
            found.messages.truncate(rows);
            end = found.messages.last().map_or(start, |last| last.seq);
        }
        found.looked_at += seqs.into_iter().filter(|seq| *seq >= end).count() as u64;
    }
    Ok(found)
}

/// The messages from `start` up to `end`; `None`: they are more than one answer holds.
async fn window(
    visit: &mut Visit,
    queue: &str,
    start: u64,
    end: u64,
) -> Result<Option<Vec<wire::Delivered>>, ErrorPage> {
    let max = u32::try_from(WINDOW).expect("200");
    let mut messages = peek(visit, queue, start, max).await?;
    let is_whole = match messages.last() {
        None => true,
        Some(last) if last.seq + 1 >= end => true,
        Some(last) => {
            peek(visit, queue, last.seq + 1, 1).await?.first().is_none_or(|next| next.seq >= end)
        }
    };
    messages.retain(|message| message.seq < end);
    Ok(is_whole.then_some(messages))
}

/// Messages from a position on.
pub(super) async fn peek(
    visit: &mut Visit,
    queue: &str,
    from_seq: u64,
    max: u32,
) -> Result<Vec<wire::Delivered>, ErrorPage> {
    let peek = wire::Peek { queue: queue.to_owned(), from_seq, max, ..wire::Peek::default() };
    let peeked = visit.ask(op::Peek, &peek).await?;
    Ok(peeked.messages)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(payload: &str) -> wire::Delivered {
        let headers = vec![wire::Header { name: "source".into(), value: "Web".into() }];
        wire::Delivered {
            payload: payload.to_owned().into(),
            headers,
            ordering_key: "customer-7".into(),
            ..wire::Delivered::default()
        }
    }

    #[test]
    fn text_is_found_as_it_is_shown_whatever_its_case_and_blanks() {
        let message = message(r#"{"id": "A-57","note":"say \"hi\"", "name": "Jürgen"}"#);
        for (text, is_found) in [
            ("a-57", true),
            (r#""id": "A-57""#, true),
            (r#""id":"A-57", "note""#, true),
            (r#"say "hi""#, true),
            ("web", true),
            ("customer-7", true),
            ("A-58", false),
        ] {
            assert_eq!(Search::new("", text).takes(&message, None), is_found, "{text}");
        }
        assert!(Search::new("customer-7", "").takes(&message, None));
        assert!(!Search::new("customer-7", "A-58").takes(&message, None));
        assert!(!Search::new("customer", "").takes(&message, None));
    }
}
