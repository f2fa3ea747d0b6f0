//! Searches the messages of a queue or stream, newest first, matching the text that pages display.
//!
//! One request scans a limited number of messages and returns a continuation cursor.
//! `assets/search.js` repeats the request until it is stopped. The shard returns a small batch at a
//! time, and a separate thread decodes it.

use qwerq_broker::quantity::{count, counted};
use qwerq_contracts::{Filter, Unknown};
use qwerq_json::id_text;
use qwerq_proto::{op, wire};

use super::frame::ErrorPage;
use super::message::{LoadedContract, PageContracts, searched};
use super::state::State;
use super::time::now_ms;
use super::visit::Visit;

/// Maximum number of messages in one request to the shard.
const WINDOW: u64 = 200;

/// Maximum number of messages that one page request scans.
const LOOKED_AT_MAX: u64 = 5_000;

/// Maximum payload bytes that one page request scans, and the target size of one window.
const BYTES_MAX: usize = 8 << 20;
const WINDOW_BYTES: usize = 1 << 20;

/// The criteria that messages must match.
#[derive(Debug, Clone)]
pub(super) struct Search {
    /// An exact ordering key. Empty matches any key.
    key: String,
    /// The search text, both raw and JSON-escaped. An empty list matches any message.
    texts: Vec<String>,
    filter: Option<Filter>,
}

/// The results of one request.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// Newest first.
    pub(super) messages: Vec<wire::Delivered>,
    pub(super) looked_at: u64,
    /// The total size of the scanned payloads.
    pub(super) bytes: usize,
    /// The position before which the next request continues, or `None` if the scan is complete.
    pub(super) before: Option<u64>,
}

/// The progress of a search, as the view model of `progress.html`.
#[derive(Default)]
pub(super) struct Progress {
    /// The name of the list that matches are appended to.
    pub(super) list: &'static str,
    pub(super) looked_at: u64,
    /// The total number of messages to scan.
    pub(super) total: u64,
    pub(super) words: String,
    /// The URL at which the search continues. Empty if it is complete.
    pub(super) next: String,
    /// The number of messages on which the expression could not be evaluated, and the first error.
    pub(super) unevaluated: u64,
    pub(super) reason: String,
}

impl Progress {
    pub(super) fn new(found: usize, looked_at: u64, total: u64, next: String) -> Progress {
        // Messages may have been added or removed since they were counted.
        let total = if next.is_empty() { looked_at } else { total.max(looked_at) };
        let words = format!(
            "{} found, {} of {} scanned",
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

    /// Returns the value of the progress bar.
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

/// Adds the statistics of one step of a broker-side expression search to `all`.
pub(super) fn add(all: &mut wire::Searched, step: Option<wire::Searched>) {
    let step = step.unwrap_or_default();
    if all.unevaluated == 0 {
        all.reason = step.reason;
    }
    all.read += step.read;
    all.unevaluated += step.unevaluated;
}

/// Returns whether a request has reached its scan limit, which is lower near the memory limit.
pub(super) fn is_enough(visit: &Visit, looked_at: u64, bytes: usize) -> bool {
    looked_at >= LOOKED_AT_MAX || bytes >= visit.broker().budget().page_bytes().min(BYTES_MAX)
}

impl Search {
    /// Creates a search for an exact ordering key and a substring. One of them may be empty.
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

    /// Returns whether each message matches. A message on which the filter cannot be evaluated does
    /// not match, and is counted in `searched`.
    pub(super) async fn verdicts(
        &self,
        visit: &mut Visit,
        contracts: &mut PageContracts,
        messages: Vec<wire::Delivered>,
        searched: &mut wire::Searched,
    ) -> Vec<bool> {
        let mut loaded = Vec::with_capacity(messages.len());
        for message in messages {
            let version = contracts.of_message(visit, &message).await;
            loaded.push((message, version));
        }

        let search = self.clone();
        let judge = move || {
            loaded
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
        loaded: Option<&LoadedContract>,
    ) -> Result<bool, String> {
        let Some(filter) = &self.filter else { return Ok(self.takes(message, loaded)) };
        // A payload that was accepted without a contract may be invalid.
        if let Some(active) = loaded.filter(|_| message.schema_version == 0) {
            let checked =
                active.version.contract.validate_stored(&message.payload, Unknown::Accept);
            checked.map_err(|violation| {
                format!("the payload breaks the contract: {}", violation.message)
            })?;
        }
        filter.matches(&message.payload, now_ms()).map_err(|error| error.to_string())
    }

    pub(super) fn takes(&self, message: &wire::Delivered, loaded: Option<&LoadedContract>) -> bool {
        if !self.key.is_empty() && message.ordering_key != self.key {
            return false;
        }

        let has = |text: &str| {
            let text = plain(text);
            self.texts.iter().any(|sought| text.contains(sought))
        };
        self.texts.is_empty()
            || has(&searched(&message.payload, loaded))
            || message.headers.iter().any(|header| has(&header.name) || has(&header.value))
            || has(&message.ordering_key)
            || has(&id_text(&message.id))
    }
}

/// Removes what a search ignores: case, and the whitespace between JSON tokens.
fn plain(text: &str) -> String {
    text.to_lowercase().replace("\": ", "\":").replace(", \"", ",\"")
}

/// Scans backwards from `before` to `first`, until it finds `rows` messages or reaches the scan
/// limit.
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
        if found.messages.len() >= rows || is_enough(visit, found.looked_at, found.bytes) {
            found.before = Some(end);
            break;
        }
        let start = end.saturating_sub(width).max(first);
        let Some(window) = window(visit, queue, start, end).await? else {
            // The window holds more messages than fit in one reply.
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

/// Returns the messages in `start..end`, or `None` if they do not fit in one reply.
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
        Some(last) => next_stored(visit, queue, last.seq + 1).await?.is_none_or(|next| next >= end),
    };
    messages.retain(|message| message.seq < end);
    Ok(is_whole.then_some(messages))
}

/// Returns where a page of `rows` positions starts that ends with the last message below `before`.
/// A gap of any width takes at most 64 requests.
pub(super) async fn page_before(
    visit: &mut Visit,
    queue: &wire::QueueInfo,
    before: u64,
    rows: u32,
) -> Result<u64, ErrorPage> {
    // A message is stored at `low`, and none in `high..before`.
    let mut low = queue.first_seq;
    let mut high = before;
    let mut probe = before.saturating_sub(1);
    while low + 1 < high {
        match next_stored(visit, &queue.name, probe).await?.filter(|next| *next < before) {
            Some(next) => low = next,
            None => high = probe,
        }
        probe = low.midpoint(high);
    }
    Ok((low + 1).saturating_sub(rows.into()).max(queue.first_seq))
}

/// Returns up to `max` messages, starting at a position.
pub(super) async fn peek(
    visit: &mut Visit,
    queue: &str,
    from_seq: u64,
    max: u32,
) -> Result<Vec<wire::Delivered>, ErrorPage> {
    Ok(visit.ask(op::Peek, &peek_request(queue, from_seq, max)).await?.messages)
}

/// Returns the first position from `from_seq` on that has a message.
async fn next_stored(
    visit: &mut Visit,
    queue: &str,
    from_seq: u64,
) -> Result<Option<u64>, ErrorPage> {
    let peeked = visit.try_ask_masked(op::Peek, &peek_request(queue, from_seq, 1)).await;
    Ok(peeked.map_err(|error| visit.refused(error))?.messages.first().map(|message| message.seq))
}

fn peek_request(queue: &str, from_seq: u64, max: u32) -> wire::Peek {
    wire::Peek {
        queue: queue.to_owned(),
        from_seq,
        max,
        with_copies: true,
        ..wire::Peek::default()
    }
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
    fn text_search_ignores_case_and_json_whitespace() {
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
