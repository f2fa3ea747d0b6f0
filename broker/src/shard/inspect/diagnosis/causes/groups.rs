//! Explains a group's problems: no consumer, a hanging handler, a blocked key, a message that keeps
//! failing or crashing, or a limit.

use qwerq_core::dispatch::{GroupKey, Obstacle, Scope, Symptom, SymptomKind};
use qwerq_core::{Group, GroupId, Queue, QueueId, Seq, Space};
use qwerq_proto::wire;

use super::arrival;
use crate::problems::{Report, remedy};
use crate::quantity::{age, counted};
use crate::shard::Fault;
use crate::shard::clients::seen::Role;
use crate::shard::inspect::{Reader, View};
use crate::shard::monitoring::recent_outcomes::is_failing;

/// Says where a group comes from that no file declares any more.
pub(super) const UNDONE: &str =
    "The group was added by a deployment that `apply` has rolled back; delete it.";

impl Reader<'_> {
    pub(super) fn symptom(
        &mut self,
        report: &mut Report,
        id: QueueId,
        group: GroupId,
        symptom: Symptom,
    ) -> Result<(), Fault> {
        let key = GroupKey { queue: id, group };
        let head = (symptom.kind == SymptomKind::AtLimit)
            .then(|| self.view.dispatch.explain_group(self.view.state, self.view.clock.now(), key));
        let seq = match symptom.kind {
            SymptomKind::Hanging { seq, .. } | SymptomKind::BlockedKeys { seq, .. } => Some(seq),
            _ => head.as_ref().and_then(|head| head.seq),
        };
        let (ordering_key, lane) = self.key_and_lane(id, seq)?;
        let queue = self.view.affected_queue(id);
        let group = &queue.groups()[&group];
        let age_ms = symptom.age_ms;
        report
            .in_group(&group.name, queue.groups().len() > 1)
            .since(self.view.clock.wall_at(symptom.since));
        match symptom.kind {
            SymptomKind::NoConsumer { waiting } => {
                self.view.no_consumer(report, queue, group, waiting, age_ms)
            }
            SymptomKind::Hanging { seq } => {
                self.view.hanging(report, queue, group, (seq, &ordering_key), age_ms)
            }
            SymptomKind::BlockedKeys { seq, behind, keys } => {
                report
                    .text(" has had ordering key ")
                    .name(&ordering_key)
                    .text(" blocked for ")
                    .highlight(age(age_ms))
                    .end_title(": ");
                report.detail("key", &ordering_key).detail("behind", behind).detail("keys", keys);
                self.view.failure(report, queue, group, seq);
                report.text(format!(
                    " {} behind it.",
                    counted(behind, "message is blocked", "messages are blocked")
                ));
                if keys > 1 {
                    report.text(format!(
                        " {} also blocked.",
                        counted(keys - 1, "other key is", "other keys are")
                    ));
                    report.remedy(remedy::messages("retrying", &queue.name, &group.name));
                }
            }
            SymptomKind::Failing { seq } => {
                let failed =
                    group.attempts().values().filter(|tried| is_failing(tried)).count() as u64;
                report
                    .text(" has been retrying a message for ")
                    .highlight(age(age_ms))
                    .end_title(": ");
                self.view.failure(report, queue, group, seq);
                if failed > 1 {
                    report.text(format!(
                        " {} also failed.",
                        counted(failed - 1, "other message has", "other messages have")
                    ));
                    report.remedy(remedy::messages("retrying", &queue.name, &group.name));
                }
            }
            SymptomKind::Poison { seq, attempts } => {
                report.text(" has a ").highlight("poison message").end_title(": ");
                self.view.failure(report, queue, group, seq);
                report
                    .text(format!(
                        " It has crashed or hung its consumer {attempts} times while it was \
                         delivered alone. Reject it, or fix its handler."
                    ))
                    .detail("alone", attempts);
            }
            SymptomKind::Late => self.view.late(report, queue, group, age_ms),
            SymptomKind::AtLimit => {
                let obstacle = head.map_or(Obstacle::Ready, |head| head.obstacle);
                at_limit(
                    report.text(" has a backlog of ").highlight(age(age_ms)).end_title(": "),
                    queue,
                    group,
                    obstacle,
                    &lane,
                );
            }
        }
        Ok(())
    }

    /// Reads the ordering key and the lane of a message. Only its stored form has their names.
    fn key_and_lane(&mut self, id: QueueId, seq: Option<Seq>) -> Result<(String, String), Fault> {
        let has_names = |seq: &Seq| {
            self.view
                .affected_queue(id)
                .messages()
                .get(*seq)
                .is_some_and(|facts| facts.properties.key | facts.properties.lane != 0)
        };
        let Some(seq) = seq.filter(has_names) else { return Ok(Default::default()) };
        let holder = &self.view.affected_queue(id).name;
        let screen = self.view.plain_screen(holder);
        let names = |stored: &[u8]| {
            let keys = screen.keys(holder, seq, stored);
            (keys.ordering_key, keys.lane)
        };
        Ok(self.read_message((id, Space::Live), seq, names)?.unwrap_or_default())
    }
}

impl View<'_> {
    /// Returns the name of the group's last consumer, and whether that client is still connected.
    pub(super) fn last_consumer(&self, queue: &Queue, group: &Group) -> Option<(&str, bool)> {
        let session = self.dispatch.last_consumer(GroupKey { queue: queue.id, group: group.id });
        if let Some(name) = session.and_then(|session| self.client_name(session)) {
            return Some((name, true));
        }
        let (name, _) = self.clients.last_gone(queue.id, &Role::Consume(group.name.clone()))?;
        Some((name, false))
    }

    fn no_consumer(
        &self,
        report: &mut Report,
        queue: &Queue,
        group: &Group,
        waiting: u64,
        age_ms: u64,
    ) {
        report
            .text(" has had no consumer for ")
            .highlight(age(age_ms))
            .end_title(": ")
            .text(counted(waiting, "message is waiting", "messages are waiting"));
        let oldest = arrival(queue, group.ack_floor()).map(|oldest| age(self.ago_ms(oldest)));
        if let Some(oldest) = oldest.filter(|oldest| waiting > 1 && *oldest != age(age_ms)) {
            report.text(format!(", the oldest for {oldest}"));
        }

        match self.last_consumer(queue, group) {
            _ if queue.is_undone(&group.name) => report.text(format!(". {UNDONE}")),
            Some((last, true)) => report
                .text(". The last consumer was ")
                .client(last)
                .text(", which is still connected."),
            Some((last, false)) => {
                report.text(". The last consumer was ").client(last).text("; start it again.")
            }
            None => report.text(". No previous consumer is known; start one."),
        };
        report
            .detail("waiting", waiting)
            .remedy(remedy::peek(&queue.name))
            .remedy(remedy::delete_group(&queue.name, &group.name));
    }

    fn hanging(
        &self,
        report: &mut Report,
        queue: &Queue,
        group: &Group,
        (seq, key): (Seq, &str),
        age_ms: u64,
    ) {
        let holding = self.dispatch.holding(GroupKey { queue: queue.id, group: group.id }, seq);
        report
            .text(" has a hanging handler")
            .end_title(": ")
            .client(holding.map_or("", |holding| self.holder_name(&holding)));
        report.at(holding.map_or("", |holding| self.client_address(holding.session)));
        report.text(format!(" has held message {seq}"));
        if !key.is_empty() {
            report.text(" of key ").name(key).detail("key", key);
        }

        report.text(" for ").highlight(age(age_ms)).text(", and keeps extending its lease.");
        let behind =
            self.dispatch.waiting_behind(GroupKey { queue: queue.id, group: group.id }, seq);
        if behind > 0 {
            report
                .text(format!(
                    " {} behind it in that consumer.",
                    counted(behind, "message is blocked", "messages are blocked")
                ))
                .detail("behind", behind);
        }

        report.text(" Restart that consumer, or retry or reject the message.");
        report.detail("seq", seq);
        for verb in ["retry", "reject", "show"] {
            report.remedy(remedy::message(verb, &queue.name, &group.name, seq));
        }
    }

    /// Completes a sentence with a message's last failure, and adds the remedies.
    fn failure(&self, report: &mut Report, queue: &Queue, group: &Group, seq: Seq) {
        let attempts = group.attempts().get(&seq).map_or(1, |tried| tried.ended);
        report
            .text(format!(
                "message {seq} has failed {}",
                counted(attempts.into(), "attempt", "attempts")
            ))
            .detail("seq", seq);
        if let Some(last) =
            self.failed_attempts.of(GroupKey { queue: queue.id, group: group.id }, seq).last()
        {
            report
                .text(if attempts == 1 { " in " } else { ", the last in " })
                .client(&last.consumer);
            describe_ending(report, last);
        }

        report.text(".");
        for verb in ["reject", "retry", "drop"] {
            report.remedy(remedy::message(verb, &queue.name, &group.name, seq));
        }
    }
}

/// Says how an attempt has ended, after the name of its consumer.
pub(super) fn describe_ending(report: &mut Report, failure: &wire::FailedAttempt) {
    match (failure.how.as_str(), failure.error.as_str()) {
        ("timeout", "") => report.text(", whose lease expired"),
        ("disconnect", "") => report.text(", whose connection ended"),
        (_, "") => report.text(", with no error message"),
        (_, error) => report.text(" with ").quote(error),
    };
}

fn at_limit(report: &mut Report, queue: &Queue, group: &Group, obstacle: Obstacle, lane: &str) {
    // A high rate limit often allows a delivery at this very moment.
    let obstacle = match (obstacle, queue.rules(group).limits().rate) {
        (
            found @ (Obstacle::AtLimit { .. }
            | Obstacle::OverRate { .. }
            | Obstacle::PausedByOperator { .. }),
            _,
        ) => found,
        (_, Some(rate)) => Obstacle::OverRate { scope: Scope::Group, rate, remaining_ms: 0 },
        (_, None) => Obstacle::OtherLanes { ahead: 0, in_flight: 0 },
    };
    let (scope, limit) = match obstacle {
        Obstacle::AtLimit { scope, limit, .. } => {
            (scope, format!("may have only {} in flight", counted(limit, "message", "messages")))
        }
        Obstacle::OverRate { scope, rate, .. } => (
            scope,
            format!("is limited to {}", qwerq_proto::rate::format(rate.count, rate.span_ms)),
        ),
        Obstacle::PausedByOperator { scope, .. } => (scope, "is paused".to_owned()),
        _ => (Scope::Group, "is held back by its limits".to_owned()),
    };
    match scope {
        Scope::Queue | Scope::Group => report.text("the group"),
        Scope::Lane | Scope::LaneOfQueue if lane.is_empty() => report.text("the unnamed lane"),
        Scope::Lane | Scope::LaneOfQueue => {
            report.text("the lane ").name(lane).detail("lane", lane)
        }
    };
    report.text(format!(" {limit}."));
    if let Some(remedy) =
        remedy::of_obstacle(&obstacle, &queue.name, &group.name, group.ack_floor(), lane)
    {
        report.remedy(remedy);
    }
}
