//! MESSAGE_STATUS: the state of the newest message with a given id in one group, limited by the
//! token's permissions.
//!
//! Waiting clients poll, so the broker tracks no waiters. They get an error once the message can no
//! longer succeed.

use qwerq_contracts::registry::Route;
use qwerq_core::{MessageId, Queue};
use qwerq_proto::name::DEFAULT_GROUP;
use qwerq_proto::tracked::{outcome, state};
use qwerq_proto::{ErrorCode, MESSAGE_ID_BYTES, excerpt, mask, wire};

use super::enable_records_hint;
use super::entries::{Groups, merged, place_in_time};
use super::scan::FindJob;
use crate::session::Requester;
use crate::shard::connections::reply::Handled;
use crate::shard::inspect::{Reader, View};
use crate::shard::jobs::budget::Meter;
use crate::shard::lookup::{check_name, group_of, queue_of};
use crate::token::{Principal, Right};

impl View<'_> {
    pub(in crate::shard) fn message_status(
        &self,
        requester: Requester,
        request: &wire::MessageStatus,
    ) -> Handled<FindJob> {
        let id = id_of(request)?;
        let queue = queue_of(self.state, &request.queue)?;
        let group = self.group_asked_for(queue, &request.group)?;
        if request.waits {
            if !queue.keeps_records() {
                return Err(records_off(queue).into());
            }
            if queue.schemas().active().is_some_and(|active| active.result_type.is_some()) {
                check_sees_results(self.principal(requester)?, &queue.name)?;
            }
        }
        let mut screen = self.screen(requester, &queue.name)?;
        if is_caller(self.principal(requester)?, request) {
            screen = screen.with_real_results();
        }
        let job = FindJob::for_status(requester, screen, queue, id, request.clone(), group);
        Ok(job)
    }

    /// Resolves the group that a request names. A queue without groups keeps its messages for the
    /// first group, whatever its name.
    fn group_asked_for(&self, queue: &Queue, given: &str) -> Result<String, wire::Error> {
        if given.is_empty() {
            // Groups are ordered by their ids, which rise with each new group.
            let group = queue.group(DEFAULT_GROUP).or_else(|| queue.groups().values().next());
            return Ok(group.map(|group| group.name.clone()).unwrap_or_default());
        }

        if queue.groups().is_empty() {
            check_name("group", given)?;
        } else {
            group_of(self.state, &queue.name, given)?;
        }
        Ok(given.to_owned())
    }

    /// Returns a warning if the requester's contract version misreads the result.
    fn result_warning(
        &self,
        requester: Requester,
        request: &wire::MessageStatus,
        status: &wire::MessageStatusResponse,
    ) -> Option<String> {
        let result = status.result.as_ref()?;
        let registry = &self.deps.registry;
        let queue = &request.queue;
        let reader = registry.declared_version(requester.session.0, queue, &request.contract)?;
        let contract = registry.get(queue)?;
        let writer = contract.version(status.result_version)?;
        Some(registry.misread(Route::Result, &reader, writer, None, || result)?.warning(queue))
    }

    fn note_for(&self, queue: &Queue, entry: &wire::Tracked) -> String {
        let has_results =
            queue.schemas().active().is_some_and(|active| active.result_type.is_some());
        let needs_records = entry.state == state::UNKNOWN
            || is_unexplained(entry)
            || (has_results && !queue.keeps_records());
        needs_records.then(|| self.record_retention_note(queue)).flatten().unwrap_or_default()
    }
}

impl Reader<'_> {
    /// Builds the reply from the job's hits.
    pub(super) fn status_of(
        &mut self,
        job: &FindJob,
        request: &wire::MessageStatus,
        meter: &mut Meter,
    ) -> Handled<wire::MessageStatusResponse> {
        let group =
            self.view.group_asked_for(queue_of(self.view.state, &job.name)?, &request.group)?;
        let mut entries = Vec::new();
        for hit in &job.hits {
            entries.extend(self.entries(job.queue, &job.screen, hit, Groups::One(&group))?);
            meter.count(hit.bytes);
        }

        // Data of format 9 may have a dead letter without a group for a message that some group
        // has acknowledged.
        if entries.iter().any(|entry| entry.outcome == outcome::ACKNOWLEDGED) {
            entries.retain(|entry| entry.state != state::DEAD_LETTER || !entry.group.is_empty());
        }

        // A redrive for another group creates a copy that this group has settled from the start, so
        // prefer an entry with a known state or outcome. After a seek a group can have the same
        // position twice. Then prefer the unfinished entry, or else the latest ending.
        let newest = merged(entries).into_iter().max_by_key(|entry| {
            (
                !is_unexplained(entry),
                place_in_time(entry),
                entry.outcome.is_empty(),
                entry.ended_at_ms,
                entry.record,
            )
        });
        let queue = queue_of(self.view.state, &job.name)?;
        let sees_results = check_sees_results(self.view.principal(job.requester)?, &queue.name);
        let entry = newest.unwrap_or_else(|| wire::Tracked {
            state: state::UNKNOWN.to_owned(),
            ..wire::Tracked::default()
        });
        let note = self.view.note_for(queue, &entry);
        if request.waits && entry.result.is_some() {
            sees_results.clone()?;
            // A program must not take a mask for the result that it waits for.
            if mask::is_masked(entry.result()) {
                let explained = |error: wire::Error| wire::Error {
                    message: format!("the result has masked fields: {}", error.message),
                    ..error
                };
                let principal = self.view.principal(job.requester)?;
                principal.demand(Right::Call, &queue.name).map_err(explained)?;
            }
        }

        let mut status = response(entry, group, note, sees_results.is_ok());
        status.warning =
            self.view.result_warning(job.requester, request, &status).unwrap_or_default();
        if request.waits {
            check_may_succeed(queue, id_of(request)?, &status)?;
        }
        Ok(status)
    }
}

fn id_of(request: &wire::MessageStatus) -> Result<MessageId, wire::Error> {
    <[u8; MESSAGE_ID_BYTES]>::try_from(request.id.as_ref()).map(MessageId).map_err(|_| {
        ErrorCode::InvalidArgument.with(format!(
            "a message id has {MESSAGE_ID_BYTES} bytes, this one {}",
            request.id.len()
        ))
    })
}

/// Whether the group has settled the message, but there is no record of the outcome.
fn is_unexplained(entry: &wire::Tracked) -> bool {
    entry.state == state::FINISHED && entry.outcome.is_empty()
}

/// Checks the permission to see results and errors. Ids can be guessed, so the permission to
/// publish is not enough.
fn check_sees_results(principal: &Principal, queue: &str) -> Result<(), wire::Error> {
    if principal.may(Right::Look, queue) {
        return Ok(());
    }
    let explained = |error: wire::Error| wire::Error {
        message: format!("a result needs the right `call` or `look`: {}", error.message),
        ..error
    };
    principal.demand(Right::Call, queue).map_err(explained)
}

/// Whether a request asks for the result of its own work, as a call does, which is not masked.
/// An operator's view neither waits nor declares a contract, and its token may look at the queue.
fn is_caller(principal: &Principal, request: &wire::MessageStatus) -> bool {
    let may = |right| principal.may(right, &request.queue);
    may(Right::Call) && (request.waits || !request.contract.is_empty() || !may(Right::Look))
}

fn response(
    entry: wire::Tracked,
    group: String,
    note: String,
    sees_results: bool,
) -> wire::MessageStatusResponse {
    let open = wire::MessageStatusResponse {
        published_at_ms: entry.message.map_or(0, |message| message.published_at_ms),
        state: entry.state,
        outcome: entry.outcome,
        group,
        attempt: entry.attempt,
        percent: entry.percent,
        progress_text: entry.progress_text,
        withheld: !sees_results,
        due_at_ms: entry.due_at_ms,
        ended_at_ms: entry.ended_at_ms,
        note,
        ..wire::MessageStatusResponse::default()
    };
    if !sees_results {
        return open;
    }
    wire::MessageStatusResponse {
        result: entry.result,
        result_version: entry.result_version,
        error: entry.error,
        reason: entry.reason,
        ..open
    }
}

fn records_off(queue: &Queue) -> wire::Error {
    let advice = if queue.options.mode == qwerq_core::options::Mode::Stream || queue.is_dlq() {
        "only an ordinary queue can keep them".to_owned()
    } else {
        enable_records_hint(queue)
    };
    let text = format!(
        "queue `{}` keeps no records of finished messages, so it cannot report their outcomes; \
         {advice}",
        queue.name
    );
    ErrorCode::RecordsOff.with(text).detail("queue", &queue.name)
}

/// Refuses to let a client wait for a message that is not acknowledged and never will be.
fn check_may_succeed(
    queue: &Queue,
    id: MessageId,
    status: &wire::MessageStatusResponse,
) -> Result<(), wire::Error> {
    let name = &queue.name;
    let wire::MessageStatusResponse { group, note, reason, error, .. } = status;
    let not_found = |text: String| Err(ErrorCode::MessageNotFound.with(text).detail("queue", name));
    let end = match (status.state.as_str(), status.outcome.as_str()) {
        (state::UNKNOWN, _) => {
            let why = "it was replaced, cancelled, removed or never there, or its record is gone";
            return not_found(format!("queue `{name}` has no message {id}: {why}; {note}"));
        }
        (state::FINISHED, "") => {
            let group = excerpt(group);
            return not_found(format!(
                "group `{group}` has settled message {id} of `{name}` without a record, for \
                 example by its filter; {note}"
            ));
        }
        (_, "" | outcome::ACKNOWLEDGED) => return Ok(()),
        (_, outcome::DROPPED) => "was dropped",
        (_, outcome::EXPIRED) => "has expired",
        _ => "became a dead letter",
    };
    let why = match (status.withheld, error.is_empty()) {
        (true, _) => "; its error needs the right `call` or `look`".to_owned(),
        (false, true) => String::new(),
        (false, false) => format!(": {error}"),
    };
    let failed = ErrorCode::MessageFailed
        .with(format!("message {id} of `{name}` {end}{why}"))
        .detail("queue", name)
        .detail("group", group);
    Err(failed
        .detail("outcome", &status.outcome)
        .detail("attempt", status.attempt)
        .detail("reason", reason)
        .detail("error", error))
}
