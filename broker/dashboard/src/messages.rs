//! The lists of a queue's page for all states but `dead`. Listing leases nothing.
//!
//! One request reads a limited number of messages, and returns a continuation cursor.
//! `assets/search.js` repeats it for a search.

use std::collections::{BTreeMap, BTreeSet};

use askama::Template;
use qwerq_broker::token::Right;
use qwerq_json::Findings;
use qwerq_proto::{ErrorCode, op, wire};

use super::action::Action;
use super::attempts::{self, StateView};
use super::frame::{ErrorPage, fragment};
use super::link::encoded;
use super::message::{MessageView, PageContracts};
use super::pager::Pager;
use super::queue::{List, Listing};
use super::queue_head::QueueHead;
use super::retrying::Errors;
use super::search::{self, Progress, Search};
use super::state::State;
use super::time::{Time, now_ms};
use super::timeline::{self, Timeline};
use super::visit::Visit;

/// Messages per page.
const ROWS: u32 = 25;

/// Delayed messages that a search reads in one request to the shard.
const SEARCHED_AT_ONCE: u32 = 200;

/// Maximum number of messages that a page scans when each needs its own request to the shard.
const ASKED_SINGLY_MAX: u64 = 250;

/// A list with more payload bytes than this is not auto-refreshed.
const RENEWED_BYTES_MAX: usize = 256 << 10;

/// The cursor prefix for snoozed messages, which follow the failed ones in the `retrying` list.
const AFTER_SNOOZED: &str = "snoozed-";

/// A message to list.
#[derive(Default)]
struct Found {
    message: wire::Delivered,
    due_at_ms: u64,
    /// For a fan-in message, a summary of how many parts have ended.
    parts: Option<String>,
    /// Its state in the group that has started processing it.
    begun: Option<wire::MessageState>,
    /// Its record, if it has finished.
    record: Option<wire::Tracked>,
}

impl From<wire::Delivered> for Found {
    fn from(message: wire::Delivered) -> Found {
        Found { message, ..Found::default() }
    }
}

/// The part of a list that one request has read.
#[derive(Default)]
pub(super) struct Step {
    found: Vec<Found>,
    searched: wire::Searched,
    bytes: usize,
    /// The query parameter of the next page.
    next: Option<String>,
    /// The query parameter of the previous page. Empty for the first page.
    previous: Option<String>,
    /// Whether the scan limit was reached before the page was full.
    is_cut_short: bool,
    /// The errors of all retrying messages, on the first page of their list.
    errors: Option<Errors>,
}

impl Step {
    fn is_full(&self, visit: &Visit) -> bool {
        self.found.len() >= ROWS as usize
            || search::is_enough(visit, self.searched.read, self.bytes)
    }

    /// Adds the messages that match `search`.
    async fn add(
        &mut self,
        visit: &mut Visit,
        queue: &str,
        search: Option<&Search>,
        mut read: Vec<Found>,
    ) {
        self.searched.read += read.len() as u64;
        self.bytes += read.iter().map(|found| found.message.payload.len()).sum::<usize>();
        if let Some(search) = search {
            // The last error is searched like a header.
            let with_error = |found: &Found| {
                let mut message = found.message.clone();
                let failures = found.begun.iter().flat_map(|begun| &begun.failures);
                let failures = failures
                    .chain(found.record.iter().flat_map(|record| &record.failures))
                    .map(|failure| &failure.error);
                let errors = failures.chain(found.record.iter().map(|record| &record.error));
                message.headers.extend(
                    errors.map(|error| wire::Header { name: String::new(), value: error.clone() }),
                );
                message
            };
            let messages = read.iter().map(with_error).collect();
            let mut taken = search
                .verdicts(visit, &mut PageContracts::of(queue), messages, &mut self.searched)
                .await
                .into_iter();
            read.retain(|_| taken.next() == Some(true));
        }
        self.found.extend(read);
    }
}

struct Row {
    parts: Option<String>,
    /// An element id that is unique on the page, and stable while the message is in the list.
    id: String,
    message: MessageView,
    due: Time,
    begun: Option<StateView>,
    ended: Option<Timeline>,
    /// The button that runs a delayed message now.
    run: Option<Action>,
}

#[derive(Template)]
#[template(path = "messages.html")]
struct Messages<'a> {
    head: &'a QueueHead,
    state: State,
    may_cancel: bool,
    /// A hint on enabling records, shown in the finished list of a queue that keeps none.
    advice: Option<String>,
    errors: Option<Errors>,
    rows: Vec<Row>,
    progress: Option<Progress>,
    pager: Pager,
}

pub(super) async fn list(
    visit: &mut Visit,
    listing: &Listing<'_>,
    state: State,
    step: Step,
) -> List {
    let head = listing.head;
    let is_search = listing.query.is_search();
    let link = |parameter: &String| format!("{}&{parameter}", listing.address(state));
    let mut pager = Pager::default();
    let mut progress = None;
    if is_search || step.is_cut_short {
        let next = step.next.as_ref().map(link).unwrap_or_default();
        // A search for waiting messages reads all stored ones.
        let total =
            listing.counts.messages(if state == State::Waiting { State::Stored } else { state });
        progress = Some(Progress::of_list(state, step.found.len(), step.searched, total, next));
    } else {
        let previous_text = if state == State::Stored { "Earlier" } else { "First page" };
        pager = Pager {
            previous: step.previous.as_ref().map(link),
            previous_text,
            next: step.next.as_ref().map(link),
            next_text: if state == State::Finished { "Earlier" } else { "Later" },
            ..pager
        };
    }

    let is_first =
        [&listing.params.from, &listing.params.after, &listing.params.before, &listing.query.typed]
            .iter()
            .all(|given| given.is_empty());
    let bytes: usize = step.found.iter().map(|found| found.message.payload.len()).sum();
    let renews = is_first
        // After "Retry all", the retries that are due fill the scan for a while.
        && (progress.is_none() || (state == State::Retrying && !is_search))
        && !matches!(state, State::Stored | State::Finished)
        && step.errors.as_ref().is_none_or(|errors| errors.renews)
        && bytes <= RENEWED_BYTES_MAX;
    let is_empty = step.found.is_empty()
        && step.next.is_none()
        && progress.as_ref().is_none_or(|progress| progress.unevaluated == 0);
    let mut contracts = PageContracts::of(&head.name);
    let mut rows = Vec::new();
    for Found { message, due_at_ms, parts, begun, record } in step.found {
        if let Some(record) = record {
            let id = format!("record-{}", record.record());
            let (message, ended) = timeline::view(visit, &mut contracts, &head.name, record).await;
            rows.push(Row {
                id,
                message,
                parts,
                due: Time::default(),
                begun: None,
                ended: Some(ended),
                run: None,
            });
            continue;
        }

        let message = contracts.view(visit, message).await;
        let id = match &begun {
            Some(begun) => format!("{}-{}-{}", state.words().name, message.seq, begun.group),
            None if state == State::Delayed => format!("delayed-{}-{due_at_ms}", message.id),
            None => format!("message-{}", message.seq),
        };
        let may_run = state == State::Delayed && head.may_manage && parts.is_none();
        rows.push(Row {
            run: may_run.then(|| Action::run_delayed(&head.name, &message.id)),
            id,
            message,
            parts,
            due: Time::short(due_at_ms),
            begun: begun.map(|begun| attempts::view(head, begun)),
            ended: None,
        });
    }

    let may_cancel = visit.caller().principal.may(Right::Publish, &head.name);
    let advice = (state == State::Finished && listing.queue.records.is_none())
        .then(|| Findings::advice_for(listing.queue));
    List {
        state,
        html: fragment(&Messages {
            head,
            state,
            may_cancel,
            advice,
            errors: step.errors,
            rows,
            progress,
            pager,
        }),
        is_empty,
        renews,
    }
}

/// Returns the search to apply locally, for lists that the broker cannot filter. Returns `None` if
/// all messages match.
async fn own_search(visit: &mut Visit, listing: &Listing<'_>) -> Option<Search> {
    let query = listing.query;
    if query.condition.is_empty() {
        return query.has_text().then(|| query.search());
    }
    let active = PageContracts::of(&listing.queue.name).active(visit).await?.version.clone();
    Some(query.search().with_filter(active.contract.filter(&query.condition).ok()?))
}

/// Reads delayed messages, ordered by due time.
pub(super) async fn delayed(visit: &mut Visit, listing: &Listing<'_>) -> Result<Step, ErrorPage> {
    let search = own_search(visit, listing).await;
    let mut request = wire::PeekDelayed {
        queue: listing.queue.name.clone(),
        after: listing.params.after.clone(),
        max: if search.is_some() { SEARCHED_AT_ONCE } else { ROWS },
        delay_key: listing.query.delay_key.clone(),
    };
    let mut step =
        Step { previous: (!request.after.is_empty()).then(String::new), ..Step::default() };
    loop {
        let page = visit.ask(op::PeekDelayed, &request).await?;
        let found = |stored: wire::StoredMessage| Found {
            due_at_ms: stored.due_at_ms(),
            parts: stored.parts.as_ref().map(wire::Parts::summary),
            ..stored.message.unwrap_or_default().into()
        };
        step.add(
            visit,
            &request.queue,
            search.as_ref(),
            page.messages.into_iter().map(found).collect(),
        )
        .await;
        step.next = (!page.next.is_empty()).then(|| format!("after={}", encoded(&page.next)));
        if step.next.is_none() || step.is_full(visit) {
            return Ok(step);
        }
        request.after = page.next;
    }
}

/// Reads in-flight or retrying messages, ordered by group and position.
pub(super) async fn begun(
    visit: &mut Visit,
    listing: &Listing<'_>,
    state: State,
) -> Result<Step, ErrorPage> {
    let search = own_search(visit, listing).await;
    let queue = &listing.queue.name;
    let mut after = listing.params.after.clone();
    let mut step = Step { previous: (!after.is_empty()).then(String::new), ..Step::default() };
    if state == State::Retrying && after.is_empty() && !listing.query.is_search() {
        step.errors = Some(Errors::of(visit, listing).await?);
    }

    let mut listed = 0;
    loop {
        let (prefix, name, place) = match after.strip_prefix(AFTER_SNOOZED) {
            Some(place) => (AFTER_SNOOZED, "snoozed", place),
            None => ("", state.words().name, &*after),
        };
        let request = wire::MessageList {
            queue: queue.clone(),
            state: name.to_owned(),
            after: place.to_owned(),
            max: ROWS,
            group: String::new(),
        };
        let page = visit.ask(op::MessageList, &request).await?;
        listed += page.states.len() as u64;
        let mut states = page.states;
        states.retain(|begun| !is_waiting(begun));
        let messages = stored_at(visit, queue, states.iter().map(|it| it.seq).collect()).await?;
        let mut read = Vec::new();
        for begun in states {
            let stored = messages.get(&begun.seq).cloned();
            // A damaged message has no id and cannot be read. Any other missing message was settled
            // in the meantime.
            let message = stored.or_else(|| {
                begun
                    .id
                    .is_empty()
                    .then(|| wire::Delivered { seq: begun.seq, ..wire::Delivered::default() })
            });
            read.extend(message.map(|message| Found { begun: Some(begun), ..message.into() }));
        }

        step.add(visit, queue, search.as_ref(), read).await;
        after = match (page.next.is_empty(), name) {
            (false, _) => format!("{prefix}{}", page.next),
            (true, "retrying") => AFTER_SNOOZED.to_owned(),
            (true, _) => return Ok(step),
        };
        step.is_cut_short = listed >= ASKED_SINGLY_MAX && !step.is_full(visit);
        if step.is_full(visit) || step.is_cut_short {
            return Ok(Step { next: Some(format!("after={}", encoded(&after))), ..step });
        }
    }
}

/// Reads the messages at some positions. Neighbours share a request, and so the audit record of a
/// reveal.
async fn stored_at(
    visit: &mut Visit,
    queue: &str,
    mut wanted: BTreeSet<u64>,
) -> Result<BTreeMap<u64, wire::Delivered>, ErrorPage> {
    let mut found = BTreeMap::new();
    while let Some(&first) = wanted.first() {
        let last = wanted.range(..first + u64::from(ROWS)).next_back().unwrap_or(&first);
        let max = u32::try_from(last - first + 1).expect("it is at most ROWS");
        let messages = search::peek(visit, queue, first, max).await?;
        let end = messages.last().map_or(first, |message| message.seq) + 1;
        for message in messages.into_iter().filter(|message| wanted.contains(&message.seq)) {
            found.insert(message.seq, message);
        }
        wanted = wanted.split_off(&end);
    }
    Ok(found)
}

/// Reads the records of finished messages, newest first.
pub(super) async fn finished(visit: &mut Visit, listing: &Listing<'_>) -> Result<Step, ErrorPage> {
    let query = listing.query;
    let search = query.has_text().then(|| query.search());
    let mut request = wire::RecordList {
        queue: listing.queue.name.clone(),
        filter: query.condition.clone(),
        before: listing.params.before.trim().parse().ok(),
        max: if search.is_some() { SEARCHED_AT_ONCE } else { ROWS },
        ..wire::RecordList::default()
    };
    let mut step = Step { previous: request.before.map(|_| String::new()), ..Step::default() };
    loop {
        let page = visit.ask(op::RecordList, &request).await?;
        let found = |record: wire::Tracked| Found {
            message: record.message.clone().unwrap_or_default(),
            record: Some(record),
            ..Found::default()
        };
        let read = page.records.into_iter().map(found).collect();
        step.next = page.next.map(|next| format!("before={next}"));
        if let Some(searched) = page.searched {
            // The broker has applied the expression, in one bounded step.
            return Ok(Step { found: read, searched, ..step });
        }

        step.add(visit, &request.queue, search.as_ref(), read).await;
        if step.next.is_none() || step.is_full(visit) {
            return Ok(step);
        }
        request.before = page.next;
    }
}

/// Reads stored messages: all of them, or only the waiting ones.
pub(super) async fn stored(
    visit: &mut Visit,
    listing: &Listing<'_>,
    state: State,
) -> Result<Step, ErrorPage> {
    let queue = listing.queue;
    let query = listing.query;
    let from = query.from.or_else(|| listing.params.from.trim().parse().ok());
    let mut step = Step::default();
    let messages = if !query.condition.is_empty() {
        let peek = wire::Peek {
            queue: queue.name.clone(),
            from_seq: from.unwrap_or(0),
            max: ROWS,
            filter: query.condition.clone(),
            start_at: None,
            with_copies: true,
        };
        let fetched = visit.ask(op::Peek, &peek).await?;
        step.searched = fetched.searched.unwrap_or_default();
        step.next = fetched.next_seq.map(|next| format!("from={next}"));
        fetched.messages
    } else if query.has_text() {
        let before =
            listing.params.before.trim().parse().unwrap_or(queue.next_seq).min(queue.next_seq);
        let found = search::back(
            visit,
            &queue.name,
            &query.search(),
            queue.first_seq,
            before,
            ROWS as usize,
        )
        .await?;
        step.searched.read = found.looked_at;
        step.next = found.before.map(|before| format!("before={before}"));
        found.messages
    } else {
        return browsed(visit, listing, state, from).await;
    };
    for message in messages {
        if is_in(visit, queue, state, message.seq).await? {
            step.found.push(message.into());
        }
    }
    Ok(step)
}

/// Reads one unfiltered page, starting at a position.
async fn browsed(
    visit: &mut Visit,
    listing: &Listing<'_>,
    state: State,
    from: Option<u64>,
) -> Result<Step, ErrorPage> {
    let queue = listing.queue;
    let mut next = match from {
        Some(from) => from,
        // A stream opens at its end, because people look for the newest messages.
        None if listing.head.is_stream => {
            search::page_before(visit, queue, queue.next_seq, ROWS).await?
        }
        None => queue.first_seq,
    };
    let previous = match state {
        State::Stored => format!("from={}", search::page_before(visit, queue, next, ROWS).await?),
        _ => String::new(),
    };
    let mut step =
        Step { previous: (next > queue.first_seq).then_some(previous), ..Step::default() };
    // One request usually fills the page, although the list of waiting messages skips some.
    let skipped = if state == State::Waiting { queue.in_flight + queue.backing_off } else { 0 };
    let at_once = ROWS + 1 + u32::try_from(skipped.min(ASKED_SINGLY_MAX)).expect("it is small");
    loop {
        let max = if step.is_full(visit) { 1 } else { at_once };
        let messages = search::peek(visit, &queue.name, next, max).await?;
        if messages.is_empty() {
            return Ok(step);
        }
        for message in messages {
            step.is_cut_short = step.searched.read >= ASKED_SINGLY_MAX && !step.is_full(visit);
            if step.is_full(visit) || step.is_cut_short {
                return Ok(Step { next: Some(format!("from={}", message.seq)), ..step });
            }
            next = message.seq + 1;
            step.searched.read += 1;
            step.bytes += message.payload.len();
            if is_in(visit, queue, state, message.seq).await? {
                step.found.push(message.into());
            }
        }
    }
}

/// Returns whether a stored message belongs in the list for `state`, which is `Stored` or
/// `Waiting`.
async fn is_in(
    visit: &mut Visit,
    queue: &wire::QueueInfo,
    state: State,
    seq: u64,
) -> Result<bool, ErrorPage> {
    if state == State::Stored || queue.in_flight + queue.backing_off == 0 {
        return Ok(true);
    }
    let request = wire::MessageName {
        queue: queue.name.clone(),
        seq: Some(seq),
        ..wire::MessageName::default()
    };
    match visit.try_ask_masked(op::MessageGet, &request).await {
        Ok(info) => Ok(info.states.iter().any(is_waiting)),
        Err(error) if error.known_code() == Some(ErrorCode::MessageNotFound) => Ok(false),
        Err(error) => Err(visit.refused(error)),
    }
}

/// Returns whether a message is waiting. As in the broker's counts, this includes a retry that is
/// already due.
fn is_waiting(state: &wire::MessageState) -> bool {
    state.state == "waiting" || state.next_try_ms.is_some_and(|at| at <= now_ms())
}
