//! Explains a group's backlog: whether it is growing, how long its consumers take per message, and
//! how many consumers it needs.

use qwerq_core::dispatch::{Consumer, GroupKey, KeyLimit};
use qwerq_core::{Group, Queue};

use crate::problems::{Report, remedy};
use crate::quantity::{age, count, counted};
use crate::shard::inspect::View;
use crate::shard::inspect::diagnosis::explanation::duration;

impl View<'_> {
    pub(super) fn late(&self, report: &mut Report, queue: &Queue, group: &Group, age_ms: u64) {
        let key = GroupKey { queue: queue.id, group: group.id };
        let settled = self.dispatch.recent_settlements(key);
        let span_ms = self.ago_ms(settled.since).max(1);
        let arrived =
            queue.messages().first_since(settled.since).map_or(0, |first| queue.next_seq() - first);

        // The broker does not know how many of the new messages match a group's filter.
        let has_trend = settled.count > 0 && group.filter().is_none();
        report
            .text(" has a backlog of ")
            .highlight(age(age_ms))
            .detail("waiting", queue.lag(group));
        if has_trend && arrived != settled.count {
            let trend = if arrived > settled.count { "grows" } else { "shrinks" };
            report.text(format!(
                ", which {trend} by {}",
                rate(arrived.abs_diff(settled.count), span_ms)
            ));
        }

        report.end_title(": ");
        let is_of_group =
            |consumer: &Consumer| consumer.queue == queue.id && consumer.group == Some(group.id);
        let consumers: Vec<_> = self
            .dispatch
            .consumers()
            .filter(is_of_group)
            .filter(|consumer| !consumer.subscription.is_pull())
            .collect();
        match (consumers.is_empty(), settled.mean_held_ms()) {
            (false, _) => self.pace_of(report, &consumers),
            (true, Some(held_ms)) => {
                report.text(format!(
                    "its consumers take {} from delivery to settlement.",
                    duration(held_ms)
                ));
            }
            (true, None) => {
                report.text("no consumer has settled a message yet.");
            }
        }

        let limit = self.dispatch.key_limit(queue, group);
        if self.dispatch.is_held_up_by_keys(key) || limit.is_some_and(|it| it.keys <= it.slots) {
            report
                .text(" Its messages are blocked by their ordering keys, so adding consumers will not help.");
            if limit.is_some_and(|limit| limit.lacks_runs) {
                report.text(" Turn on key runs for its batch handler.");
            }
        } else if has_trend && arrived > settled.count && !consumers.is_empty() {
            let needed = (arrived * consumers.len() as u64).div_ceil(settled.count);
            let lacks_keys = |limit: &KeyLimit| {
                needed.saturating_mul(limit.slots) > limit.keys * consumers.len() as u64
            };
            if let Some(limit) = limit.filter(lacks_keys) {
                report.text(format!(
                    " Its backlog has only {} ordering keys, so it needs a faster handler or more \
                     keys.",
                    count(limit.keys)
                ));
            } else {
                report
                    .text(format!(" It needs {} consumers at this speed.", count(needed)))
                    .detail("consumers_needed", needed);
            }
        }

        report.remedy(remedy::explain(&queue.name, &group.name)).remedy(remedy::messages(
            "in-flight",
            &queue.name,
            &group.name,
        ));
    }

    /// Reports the slowest consumer and its time per message.
    fn pace_of(&self, report: &mut Report, consumers: &[Consumer]) {
        let Some(slowest) =
            consumers.iter().max_by_key(|consumer| consumer.settled.mean_worked_ms())
        else {
            return;
        };

        report.client(self.client_name(slowest.subscription.session).unwrap_or_default());
        if consumers.len() > 1 {
            report.at(self.client_address(slowest.subscription.session));
            report.text(format!(
                ", the slowest of {},",
                counted(consumers.len() as u64, "consumer", "consumers")
            ));
        }

        match slowest.settled.mean_worked_ms() {
            _ if slowest.bounds.messages == 0 => report.text(" is not requesting messages."),
            _ if slowest.silent => report.text(" has let a lease expire, and is not responding."),
            None => report.text(" has settled no message yet."),
            Some(ms) => {
                let at_once = match slowest.concurrency.min(slowest.bounds.messages) {
                    0 | 1 => "one".to_owned(),
                    many => count(many.into()),
                };
                report
                    .text(format!(" takes {} per message, {at_once} at a time.", duration(ms)))
                    .detail("handler_ms", ms)
            }
        };
    }
}

/// Formats a rate, such as `4.5 a second` or `12 a minute`.
fn rate(messages: u64, span_ms: u64) -> String {
    let tenths = |unit_ms: u64| messages.saturating_mul(10 * unit_ms) / span_ms;
    let units = [(1_000, "a second"), (60_000, "a minute")];
    let (unit_ms, unit) = units
        .into_iter()
        .find(|(unit_ms, _)| tenths(*unit_ms) >= 10)
        .unwrap_or((3_600_000, "an hour"));
    match tenths(unit_ms) {
        few @ ..100 => format!("{}.{} {unit}", few / 10, few % 10),
        many => format!("{} {unit}", count(many / 10)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_has_a_unit_in_which_it_is_at_least_one() {
        for (messages, text) in [
            (270, "4.5 a second"),
            (90_000, "1,500 a second"),
            (12, "12 a minute"),
            (1, "1.0 a minute"),
        ] {
            assert_eq!(rate(messages, 60_000), text);
        }
        assert_eq!(rate(1, 600_000), "6.0 an hour");
    }
}
