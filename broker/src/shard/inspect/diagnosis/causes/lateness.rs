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
        let settled = self.dispatch.recent_settlements(key, self.clock.now());
        let span_ms = self.ago_ms(settled.since).max(1);
        let first = queue.messages().first_since(settled.since);
        let arrived = first.map_or(0, |first| queue.count_in_history(first..queue.next_seq()));

        // A message that is snoozed, released or retried is still in the backlog.
        let finished = settled.finished;
        let is_stalled = settled.count > 0 && finished == 0;
        // The broker does not know how many of the new messages match a group's filter.
        let has_trend = settled.count > 0 && group.filter().is_none();
        report
            .text(" has a backlog of ")
            .highlight(age(age_ms))
            .detail("waiting", queue.lag(group));
        if has_trend && arrived != finished {
            let trend = if arrived > finished { "grows" } else { "shrinks" };
            report
                .text(format!(", which {trend} by {}", rate(arrived.abs_diff(finished), span_ms)));
        }

        report.end_title(": ");
        report.remedy(remedy::explain(&queue.name, &group.name)).remedy(remedy::messages(
            "in-flight",
            &queue.name,
            &group.name,
        ));

        let is_of_group =
            |consumer: &Consumer| consumer.queue == queue.id && consumer.group == Some(group.id);
        let consumers: Vec<_> = self
            .dispatch
            .consumers()
            .filter(is_of_group)
            .filter(|consumer| !consumer.subscription.is_pull())
            .collect();
        let is_working = |consumer: &Consumer| consumer.bounds.messages > 0 && !consumer.silent;
        if is_stalled && consumers.iter().all(is_working) {
            // The pace of attempts that finish nothing would suggest progress.
            report.text(
                "no message has finished recently. Each is snoozed, released, retried or still \
                 running.",
            );
            return;
        }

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
        if is_stalled {
            report.text(" No message has finished recently.");
        } else if self.dispatch.is_held_up_by_keys(key)
            || limit.is_some_and(|it| it.keys <= it.slots)
        {
            report
                .text(" Its messages are blocked by their ordering keys, so adding consumers will not help.");
            if limit.is_some_and(|limit| limit.lacks_runs) {
                report.text(" Turn on key runs for its batch handler.");
            }
        } else if has_trend && arrived > finished && !consumers.is_empty() {
            let needed = (arrived * consumers.len() as u64).div_ceil(finished);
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
    use std::path::Path;

    use prost::Message;
    use qwerq_core::dispatch::SymptomKind;
    use qwerq_proto::{Opcode, wire};

    use super::*;
    use crate::session::Operation;
    use crate::shard::command::Command;
    use crate::shard::tests::{CLIENT, Stepped};

    /// A consumer of a backlog that grows by one message every two seconds.
    struct Scene {
        stepped: Stepped,
        /// The ordering key of all messages. Empty for none.
        key: &'static str,
        leases: Vec<bytes::Bytes>,
    }

    impl Scene {
        fn start(data: &Path, key: &'static str) -> Scene {
            Scene { stepped: Stepped::start(data), key, leases: Vec::new() }
        }

        fn publish(&self) {
            let item =
                wire::PublishItem { ordering_key: self.key.to_owned(), ..Default::default() };
            self.stepped.publish(1, "jobs", item);
        }

        /// Lets a minute and a half pass, in which the consumer ends two deliveries a second in this
        /// way. Without an opcode, its leases time out.
        async fn run(&mut self, opcode: Option<Opcode>, snooze: bool) {
            for step in 0..180 {
                if step % 4 == 0 {
                    self.publish();
                }
                if let Some(opcode) = opcode {
                    let lease_ids = std::mem::take(&mut self.leases);
                    let settle = wire::Settle {
                        lease_ids,
                        snooze,
                        delay_ms: Some(100),
                        ..wire::Settle::default()
                    };
                    self.stepped.send(Command::Settle(CLIENT, opcode, settle));
                }
                self.stepped.shard.clock.skip(500);
                self.receive().await;
            }
        }

        async fn receive(&mut self) {
            for _ in 0..3 {
                self.stepped.turn();
                self.stepped.shard.await_all().unwrap();
            }
            if self.stepped.is_silent() {
                return;
            }
            for frame in self.stepped.frames().await {
                if frame.opcode == Opcode::Message as u8 {
                    let deliver = wire::Deliver::decode(frame.payload).unwrap();
                    self.leases.extend(deliver.messages.into_iter().map(|it| it.lease_id));
                }
            }
        }

        fn report(&self) -> String {
            let view = self.stepped.shard.view();
            let queue = view.state.queue_named("jobs").unwrap();
            let mut report = Report::of_queue("behind", "warn", "jobs");
            view.late(&mut report, queue, queue.groups().values().next().unwrap(), 0);
            report.finish().phrases.into_iter().map(|phrase| phrase.text).collect()
        }
    }

    #[tokio::test]
    async fn only_finished_messages_shrink_a_backlog() {
        for (opcode, snooze, is_finished) in [
            (Some(Opcode::Reject), false, true),
            (Some(Opcode::Nack), true, false),
            (Some(Opcode::Nack), false, false),
            (Some(Opcode::Release), false, false),
            (None, false, false),
        ] {
            let data = tempfile::tempdir().unwrap();
            let mut scene = Scene::start(data.path(), "");
            let options = wire::QueueOptions {
                on_failure: (!is_finished).then(|| "retry-forever".to_owned()),
                ..wire::QueueOptions::default()
            };
            let create = wire::QueueCreate {
                name: "jobs".to_owned(),
                options: Some(options),
                sets_up: false,
            };
            scene.stepped.send(Command::operation(CLIENT, Operation::QueueCreate(create)));
            for _ in 0..400 {
                scene.publish();
                scene.receive().await;
            }
            let consume = wire::Consume {
                queue: "jobs".to_owned(),
                subscription: 1,
                prefetch: 1,
                visibility_timeout_ms: 1_000,
                ..wire::Consume::default()
            };
            scene.stepped.send(Command::Consume(CLIENT, Box::new(consume)));
            scene.run(Some(Opcode::Ack), false).await;
            assert!(scene.report().contains("shrinks by 1."), "{}", scene.report());

            scene.run(opcode, snooze).await;
            let report = scene.report();
            let trend = if is_finished { "shrinks by 1." } else { "grows by" };
            assert!(report.contains(trend), "{opcode:?}: {report}");
            assert_eq!(report.contains("message has finished recently"), !is_finished, "{report}");
            assert!(!report.contains("It needs"), "{report}");
        }
    }

    #[tokio::test]
    async fn snoozed_batches_are_late_only_if_messages_wait_behind_their_ordering_key() {
        for (key, expected) in [("ada", &[SymptomKind::Late][..]), ("", &[])] {
            let data = tempfile::tempdir().unwrap();
            let mut scene = Scene::start(data.path(), key);
            let consume = wire::Consume {
                queue: "jobs".to_owned(),
                subscription: 1,
                prefetch: 500,
                batch_size: 500,
                key_runs: true,
                ..wire::Consume::default()
            };
            scene.stepped.send(Command::Consume(CLIENT, Box::new(consume)));
            scene.run(Some(Opcode::Nack), true).await;

            let view = scene.stepped.shard.view();
            let queue = view.state.queue_named("jobs").unwrap();
            let group = queue.groups().values().next().unwrap();
            let symptoms = view.dispatch.symptoms(queue, group, view.clock.now());
            assert_eq!(symptoms.iter().map(|it| it.kind).collect::<Vec<_>>(), expected);
            assert!(scene.report().contains("grows by"), "{}", scene.report());
        }
    }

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
