//! Warns that a group's `from` has no effect, because a consumer created the group before `apply`.
//!
//! A group does not store where it started. The audit trail does, but only administrators may read
//! it, and it drops old records. Without it, the only evidence is that the file has apparently never
//! been applied to the group.

use std::time::{Duration, UNIX_EPOCH};

use qwerq::{Client, StartAt};
use qwerq_proto::{COMMAND_LINE, wire};
use qwerq_text::shell_word;

use super::{Action, Kind, Planner};
use crate::broker::setup::Group;

/// The number of a queue's audit records that are searched.
const RECORDS_MAX: u32 = 1_000;

const CREATED: &str = "group.create";
const MOVED: &str = "group.seek";

impl Planner<'_> {
    /// Must run after all changes are planned.
    pub(super) async fn warn_of_ignored_starts(&mut self, client: &Client, has_token: bool) {
        let wanted = self.wanted;
        let queue = &wanted.name;
        let Some(found) = self.found.filter(|found| found.info.next_seq > 0) else { return };

        let mut trail = None;
        for group in &wanted.groups {
            let name = &group.name;
            let (Some((from, text)), Some(existing)) = (&group.from, found.groups.get(name)) else {
                continue;
            };
            if matches!(from, StartAt::Beginning | StartAt::Offset(0)) {
                continue;
            }

            // The broker records a refused request, so a token asks only if there is a suspicion.
            let is_first_run = self.is_first_run(name, existing);
            if trail.is_none() && (!has_token || is_first_run) {
                trail = Some(positionings(client, queue).await);
            }

            let is_ignored = match trail.iter().flatten().find(|record| record.subject == *name) {
                None => is_first_run,
                Some(record) if record.action == MOVED => false,
                Some(record) if record.client != COMMAND_LINE && is_first_run => true,
                Some(record) => started_earlier(client, record, *from).await == Some(true),
            };
            if is_ignored {
                let warning = format!(
                    "`from = \"{text}\"` has no effect, because group {name} of {queue} exists \
                     already; if a consumer created it too early, skip its backlog with `qwer-q \
                     group seek {queue} -g {name} --from {}`, and otherwise remove `from`",
                    shell_word(text)
                );
                self.warn(&group.place, warning);
            }
        }
    }

    /// Whether the run gives the group its first owner, or the queue its first contract. A first
    /// option proves nothing, because the file may have declared the group without any.
    fn is_first_run(&self, name: &str, group: &Group) -> bool {
        let is_bare = group.owner.is_empty()
            && group.filter.is_empty()
            && group.options == wire::QueueOptions::default();
        is_bare
            && self.plan.changes.iter().any(|change| match change.kind {
                Kind::Group => change.name == name && self.wanted.owner.is_some(),
                Kind::Contract => change.action == Action::Create,
                _ => false,
            })
    }
}

/// Returns the records of the queue's groups being created or moved, newest first. Returns none if
/// the trail cannot be read.
async fn positionings(client: &Client, queue: &str) -> Vec<wire::AuditRecord> {
    let request = wire::Audit { queue: queue.to_owned(), limit: RECORDS_MAX, ..Default::default() };
    let mut records = client.audit(request).await.unwrap_or_default().records;
    records.retain(|it| it.outcome == "done" && [CREATED, MOVED].contains(&it.action.as_str()));
    records
}

/// Whether a group got a stored message that `from` would have skipped at its `creation`. Returns
/// `None` if no message can be read.
async fn started_earlier(
    client: &Client,
    creation: &wire::AuditRecord,
    from: StartAt,
) -> Option<bool> {
    let position = creation.values.iter().find(|value| value.name == "position")?;
    let position: u64 = position.after.parse().ok()?;
    // A consumer starts at the oldest message by default.
    let oldest = client.peek(&creation.queue, 0, 1).await.ok()?.pop()?;
    if oldest.seq < position {
        return Some(false);
    }

    let is_before_start = match from {
        StartAt::Beginning => false,
        StartAt::End => true,
        StartAt::Offset(offset) => oldest.seq < offset,
        StartAt::Time(time) => oldest.published_at < time,
    };
    Some(
        is_before_start
            && oldest.published_at <= UNIX_EPOCH + Duration::from_millis(creation.at_ms),
    )
}
