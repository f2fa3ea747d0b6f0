//! Formats EXPLAIN results: a stable cause, a human-readable sentence, and machine-readable
//! details.
//!
//! `explanation_flow.rs` covers flow control.

use std::collections::{BTreeMap, HashMap};

use qwerq_core::dispatch::{Consumers, GroupStats, Head, Obstacle};
use qwerq_core::options::OnFailure;
use qwerq_core::{DelayedKey, Millis, Queue, Seq, SessionId};
use qwerq_proto::wire;

use crate::clock::Clock;

/// The dead letter of the message that is being explained.
#[derive(Debug)]
pub(in crate::shard) struct DeadLetter {
    /// The dead letter queue.
    pub(in crate::shard) queue: String,
    /// Its position there.
    pub(in crate::shard) seq: Seq,
    /// The message's position in its source queue.
    pub(in crate::shard) source_seq: Option<Seq>,
    /// The group that dead-lettered it.
    pub(in crate::shard) group: Option<String>,
    /// The reason, such as `rejected`.
    pub(in crate::shard) reason: String,
    /// The error text from the consumer or the broker.
    pub(in crate::shard) error: String,
}

/// Writes the explanations for one queue.
pub(in crate::shard) struct Explainer<'a> {
    pub(in crate::shard) queue: &'a Queue,
    pub(in crate::shard) now: Millis,
    pub(in crate::shard) clock: &'a Clock,
    /// Looks up the client name of a connection.
    pub(in crate::shard) client: &'a dyn Fn(SessionId) -> &'a str,
    /// The lanes of the explained messages, for those that have one.
    pub(in crate::shard) lanes: &'a BTreeMap<Seq, String>,
}

/// Machine-readable details.
pub(in crate::shard) type Details = Vec<(&'static str, String)>;

impl<'a> Explainer<'a> {
    pub(in crate::shard) fn message(
        &self,
        group: &str,
        seq: Seq,
        obstacle: &Obstacle,
    ) -> wire::Explanation {
        let mut details = vec![("seq", seq.to_string())];
        self.add_details(group, obstacle, &mut details);
        details
            .extend(self.flow(group, seq, obstacle).into_iter().flat_map(|(_, details)| details));
        if self.has_one_attempt_left(group, seq, obstacle) {
            details.push(("last_attempt", true.to_string()));
        }
        details.extend(self.filter(group).map(|filter| ("where", filter)));
        let cause = if self.is_snoozed(group, seq, obstacle) { "snoozed" } else { obstacle.name() };
        explanation(group, cause, self.message_text(group, seq, obstacle), details)
    }

    pub(in crate::shard) fn key(
        &self,
        group: &str,
        ordering_key: &str,
        head: &Head,
    ) -> wire::Explanation {
        let Some(seq) = head.seq else {
            let text = format!(
                "group `{group}` has no unsettled message with the ordering key `{ordering_key}`"
            );
            return explanation(
                group,
                head.obstacle.name(),
                text,
                vec![("ordering_key", ordering_key.to_owned())],
            );
        };
        let mut told = self.message(group, seq, &head.obstacle);
        told.text = format!("key `{ordering_key}` waits in group `{group}`: {}", told.text);
        told.details.insert("ordering_key".to_owned(), ordering_key.to_owned());
        told
    }

    pub(in crate::shard) fn group(
        &self,
        group: &str,
        head: &Head,
        stats: GroupStats,
        lag: u64,
    ) -> wire::Explanation {
        let mut told = match head.seq {
            Some(seq) => {
                let told = self.message(group, seq, &head.obstacle);
                wire::Explanation { text: format!("group `{group}` waits: {}", told.text), ..told }
            }
            None => {
                let text = format!(
                    "group `{group}` is idle: it has settled every message{}",
                    self.coming()
                );
                explanation(group, head.obstacle.name(), text, Vec::new())
            }
        };
        if let Some(filter) = self.filter(group) {
            told.text.push_str(&format!("; it gets only messages where `{filter}`"));
            told.details.insert("where".to_owned(), filter);
        }

        let counts = [
            ("lag", lag),
            ("in_flight", stats.in_flight),
            ("backing_off", stats.backing_off),
            ("blocked_keys", stats.blocked_keys),
            ("consumers", stats.consumers.into()),
        ];
        told.details.extend(counts.map(|(name, value)| (name.to_owned(), value.to_string())));
        told
    }

    /// Returns a group's filter expression, shortened if it is long.
    fn filter(&self, group: &str) -> Option<String> {
        Some(qwerq_proto::excerpt(&self.queue.group(group)?.filter()?.expression).into())
    }

    /// Describes the messages that cannot be delivered yet, if there are any.
    fn coming(&self) -> String {
        let delayed = self.queue.delayed();
        delayed.first().map_or_else(String::new, |next| {
            let count = delayed.count();
            let messages = if count == 1 { "message is" } else { "messages are" };
            format!(
                "; {count} {messages} delayed, and the next one is due in {}",
                duration(next.due.saturating_sub(self.now))
            )
        })
    }

    pub(in crate::shard) fn delayed(&self, key: DelayedKey) -> wire::Explanation {
        let remaining_ms = key.due.saturating_sub(self.now);
        let text = format!(
            "the message is delayed: it is due in {}, and gets its position then",
            duration(remaining_ms)
        );
        explanation(
            "",
            "delayed",
            text,
            vec![
                ("remaining_ms", remaining_ms.to_string()),
                ("due_ms", self.clock.wall_deadline(key.due).to_string()),
            ],
        )
    }

    pub(in crate::shard) fn dead_lettered(&self, dead_letter: &DeadLetter) -> wire::Explanation {
        let message = dead_letter
            .source_seq
            .map_or_else(|| "the message".to_owned(), |seq| format!("message {seq}"));
        let by = dead_letter
            .group
            .as_ref()
            .map_or_else(String::new, |group| format!(" by group `{group}`"));
        let DeadLetter { queue: dlq, seq, reason, error, .. } = dead_letter;
        let text = format!(
            "{message} is dead-lettered{by} with the reason {reason} ({error}): it is message \
             {seq} of `{dlq}`"
        );
        let mut details = vec![
            ("reason", reason.clone()),
            ("error", error.clone()),
            ("dead_letter_seq", seq.to_string()),
        ];
        details.extend(dead_letter.source_seq.map(|seq| ("seq", seq.to_string())));
        explanation(
            dead_letter.group.as_deref().unwrap_or_default(),
            "dead-lettered",
            text,
            details,
        )
    }

    pub(in crate::shard) fn no_group(&self, seq: Option<Seq>) -> wire::Explanation {
        let name = &self.queue.name;
        let text = match seq {
            Some(seq) => {
                format!("queue `{name}` has no group: message {seq} waits for the first consumer")
            }
            None => format!(
                "queue `{name}` has no group: its messages wait for the first consumer{}",
                self.coming()
            ),
        };
        explanation(
            "",
            "no-group",
            text,
            seq.map(|seq| ("seq", seq.to_string())).into_iter().collect(),
        )
    }

    pub(in crate::shard) fn unknown(&self, group: &str, which: &str) -> wire::Explanation {
        let text = format!(
            "queue `{}` has no message {which}: it was settled by all groups, expired or purged, \
             or never existed",
            self.queue.name
        );
        explanation(group, Obstacle::NotFound.name(), text, Vec::new())
    }

    fn is_snoozed(&self, group: &str, seq: Seq, obstacle: &Obstacle) -> bool {
        let attempts = self.queue.group(group).and_then(|group| group.attempts().get(&seq));
        matches!(obstacle, Obstacle::BackingOff { .. })
            && attempts.is_some_and(|attempts| attempts.snoozed)
    }

    fn max_deliveries(&self, group: &str) -> u32 {
        self.queue.group(group).map_or(self.queue.options.max_deliveries, |group| {
            self.queue.rules(group).max_deliveries()
        })
    }

    /// Whether a message's current or next attempt is its last, because `max_deliveries` was
    /// lowered to its number of attempts or below.
    fn has_one_attempt_left(&self, group: &str, seq: Seq, obstacle: &Obstacle) -> bool {
        let attempts = self.queue.group(group).and_then(|group| group.attempts().get(&seq));
        attempts.is_some_and(|attempts| attempts.ended >= self.max_deliveries(group))
            && self.queue.on_failure() != OnFailure::RetryForever
            && !matches!(obstacle, Obstacle::Expired | Obstacle::Settling { .. })
    }

    fn message_text(&self, group: &str, seq: Seq, obstacle: &Obstacle) -> String {
        let text = self.obstacle_text(group, seq, obstacle);
        let most = self.max_deliveries(group);
        match (self.has_one_attempt_left(group, seq, obstacle), obstacle) {
            (false, _) => text,
            (true, Obstacle::Leased { .. }) => {
                format!("{text}; max_deliveries is now {most}, so this is its last attempt")
            }
            (true, _) => {
                format!("{text}; max_deliveries is now {most}, so it gets one last attempt")
            }
        }
    }

    /// Formats an attempt number. It includes the limit, unless `open`, the current or next
    /// attempt, exceeds it.
    fn attempt(&self, group: &str, attempt: u32, open: u32) -> String {
        let most = self.max_deliveries(group);
        if open <= most {
            format!("attempt {attempt} of {most}")
        } else {
            format!("attempt {attempt}")
        }
    }

    fn obstacle_text(&self, group: &str, seq: Seq, obstacle: &Obstacle) -> String {
        if let Some((text, _)) = self.flow(group, seq, obstacle) {
            return text;
        }
        match obstacle {
            Obstacle::NotFound => format!("queue `{}` has no message {seq}", self.queue.name),
            Obstacle::Settled if let Some(filter) = self.filter(group) => format!(
                "message {seq} is settled for group `{group}`: it does not match the filter \
                 `{filter}`, or was acknowledged, dropped, expired or purged"
            ),
            Obstacle::Filtering => {
                format!(
                    "message {seq} waits while the filter of group `{group}` reads the messages; \
                     that needs no consumer"
                )
            }
            Obstacle::Settled if self.queue.is_held_back(seq) => format!(
                "message {seq} matches the filter of no group, and waits for room as a dead letter"
            ),
            Obstacle::Settled => format!(
                "message {seq} is settled for group `{group}`: acknowledged, dropped, expired or \
                 purged"
            ),
            Obstacle::Expired => format!("message {seq} has expired and is being removed"),
            Obstacle::Leased { session, is_detached, attempt, remaining_ms, is_alone, waits } => {
                let waits =
                    if *waits { "; it waits in that client, and has not begun" } else { "" };
                let how = if *is_detached { "detached by" } else { "by" };
                let alone = if *is_alone { ", alone since it is a suspect" } else { "" };
                let who = self.who(*session);
                let remaining = duration(*remaining_ms);
                format!(
                    "message {seq} is leased {how} {who} with {remaining} remaining, \
                     {}{alone}{waits}",
                    self.attempt(group, *attempt, *attempt)
                )
            }
            Obstacle::Settling { attempt } => {
                format!(
                    "message {seq} is being settled: the end of attempt {attempt} is being written to disk"
                )
            }
            Obstacle::BackingOff { remaining_ms, .. } if self.is_snoozed(group, seq, obstacle) => {
                format!(
                    "message {seq} is snoozed for another {}, which costs no attempt",
                    duration(*remaining_ms)
                )
            }
            Obstacle::BackingOff { attempts, remaining_ms } => {
                let attempt = self.attempt(group, *attempts, attempts.saturating_add(1));
                format!(
                    "message {seq} is in backoff for another {} after {attempt}",
                    duration(*remaining_ms)
                )
            }
            Obstacle::KeyBlocked { by, because } => {
                format!(
                    "message {seq} has its ordering key blocked by message {by}: {}",
                    self.message_text(group, *by, because)
                )
            }
            Obstacle::IsolatedSuspect { after, remaining_ms } => {
                let until = match (after, remaining_ms) {
                    (Some(other), _) => format!("until suspect {other} is done"),
                    (None, Some(remaining)) => {
                        format!("for a consumer to become idle, {} at most", duration(*remaining))
                    }
                    (None, None) => "for a consumer".to_owned(),
                };
                format!("message {seq} is an isolated suspect and waits {until}")
            }
            Obstacle::AwaitsReturn { earlier } => format!(
                "message {seq} waits up to 10s for message {earlier} to return from a former \
                 consumer, so that group `{group}` keeps its order"
            ),
            Obstacle::NoConsumer => {
                format!("message {seq} is ready, and group `{group}` has no consumer")
            }
            Obstacle::NoCredit(consumers) => {
                format!(
                    "message {seq} is ready, and group `{group}` has no credit: {}",
                    consumers_text(consumers)
                )
            }
            Obstacle::SilentConsumers(consumers) => {
                format!(
                    "message {seq} is ready, and no consumer of group `{group}` has responded since its lease expired: {}",
                    consumers_text(consumers)
                )
            }
            Obstacle::Paused { intervals, limit } => {
                format!(
                    "message {seq} waits while group `{group}` is paused: {intervals} intervals \
                     are settled out of order, max_unsettled is {limit}"
                )
            }
            Obstacle::Ready => {
                format!("message {seq} is ready and goes to the next consumer of group `{group}`")
            }
            // An obstacle of the whole group, or one that has no text yet.
            other => format!("message {seq} is {} in group `{group}`", other.name()),
        }
    }

    fn add_details(&self, group: &str, obstacle: &Obstacle, details: &mut Details) {
        let mut add = |name, value: &dyn ToString| details.push((name, value.to_string()));
        let most = self.max_deliveries(group);
        match obstacle {
            Obstacle::Leased { session, is_detached, attempt, remaining_ms, is_alone, waits } => {
                add("connection", &session.0);
                add("client", &(self.client)(*session));
                add("detached", is_detached);
                add("attempt", attempt);
                add("max_deliveries", &most);
                add("remaining_ms", remaining_ms);
                add("suspect", is_alone);
                add("waits_in_client", waits);
            }
            Obstacle::Settling { attempt } => add("attempt", attempt),
            Obstacle::AwaitsReturn { earlier } => add("blocked_by", earlier),
            Obstacle::BackingOff { attempts, remaining_ms } => {
                add("attempts", attempts);
                add("max_deliveries", &most);
                add("remaining_ms", remaining_ms);
            }
            Obstacle::KeyBlocked { by, because } => {
                add("blocked_by", by);
                add("blocked_by_cause", &because.name());
            }
            Obstacle::IsolatedSuspect { after, remaining_ms } => {
                if let Some(seq) = after {
                    add("suspect_in_flight", seq);
                }
                if let Some(remaining) = remaining_ms {
                    add("remaining_ms", remaining);
                }
            }
            Obstacle::NoCredit(consumers) | Obstacle::SilentConsumers(consumers) => {
                add("consumers", &consumers.all);
                add("silent_consumers", &consumers.silent);
                add("paused_consumers", &consumers.paused);
                add("in_flight", &consumers.in_flight);
            }
            Obstacle::Paused { intervals, limit } => {
                add("settled_intervals", intervals);
                add("max_unsettled", limit);
            }
            _ => {}
        }
    }

    fn who(&self, session: SessionId) -> String {
        match (self.client)(session) {
            "" if session.0 == 0 => "a client of the previous broker or leader".to_owned(),
            "" => format!("connection {}", session.0),
            client => format!("`{client}` on connection {}", session.0),
        }
    }
}

/// Explains a finished message from its record.
pub(in crate::shard) fn finished(record: &wire::Tracked) -> wire::Explanation {
    let wire::Tracked { group, outcome, attempt, error, .. } = record;
    let seq = record.message.as_ref().map_or(0, |message| message.seq);
    let ended_ms = record.ended_at_ms();
    let place = if group.is_empty() { String::new() } else { format!(" in group `{group}`") };
    let attempts =
        if *attempt == 1 { "1 attempt".to_owned() } else { format!("{attempt} attempts") };
    let why = if error.is_empty() { String::new() } else { format!(" ({error})") };
    let at = crate::timestamp::format_ms(ended_ms);
    let text = format!("message {seq} is finished{place}: {outcome} at {at} after {attempts}{why}");
    let numbers = [
        ("seq", seq),
        ("attempts", u64::from(*attempt)),
        ("ended_ms", ended_ms),
        ("record", record.record()),
    ];
    let mut details: Details = numbers.map(|(name, number)| (name, number.to_string())).into();
    details.extend([("outcome", outcome.clone()), ("error", error.clone())]);
    explanation(group, "finished", text, details)
}

/// Adds the progress that the handler of a leased message has reported.
pub(in crate::shard) fn with_progress(
    mut told: wire::Explanation,
    progress: Option<(u32, &str)>,
) -> wire::Explanation {
    if let Some((percent, text)) = progress {
        let words = if text.is_empty() { String::new() } else { format!(" ({text})") };
        told.text = format!("{}; its handler reports {percent}%{words}", told.text);
        told.details.extend([
            ("percent".to_owned(), percent.to_string()),
            ("progress_text".to_owned(), text.to_owned()),
        ]);
    }
    told
}

fn explanation(group: &str, cause: &str, text: String, details: Details) -> wire::Explanation {
    let details: HashMap<_, _> =
        details.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    wire::Explanation {
        group: group.to_owned(),
        cause: cause.to_owned(),
        text,
        details,
        next: None,
    }
}

fn consumers_text(consumers: &Consumers) -> String {
    let plural = |count: u64, one: &str, many: &str| {
        if count == 1 { format!("1 {one}") } else { format!("{count} {many}") }
    };
    let held = plural(consumers.in_flight, "unsettled message", "unsettled messages");
    let mut text =
        format!("{} holding {held}", plural(consumers.all.into(), "consumer", "consumers"));
    let Consumers { paused, silent, reserved, stalled, .. } = *consumers;
    for (count, what) in [
        (paused, "paused"),
        (silent, "silent"),
        (reserved, "kept for a suspect"),
        (stalled, "busy with a long message"),
    ] {
        if count > 0 {
            text.push_str(&format!(", {count} {what}"));
        }
    }
    text
}

/// Formats a duration, such as `450 ms`, `12.3 s`, `5 min` or `2 h 30 min`.
pub(in crate::shard) fn duration(ms: u64) -> String {
    let minutes = ms / 60_000;
    match ms {
        0..1_000 => format!("{ms} ms"),
        1_000..120_000 => format!("{}.{} s", ms / 1_000, ms % 1_000 / 100),
        120_000..7_200_000 => format!("{minutes} min"),
        _ => format!("{} h {} min", minutes / 60, minutes % 60),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_use_a_unit_that_suits_their_size() {
        for (ms, text) in [
            (0, "0 ms"),
            (999, "999 ms"),
            (12_345, "12.3 s"),
            (119_999, "119.9 s"),
            (300_000, "5 min"),
            (9_000_000, "2 h 30 min"),
        ] {
            assert_eq!(duration(ms), text);
        }
    }

    #[test]
    fn consumers_are_counted_in_words() {
        let consumers =
            Consumers { all: 2, silent: 1, paused: 0, reserved: 0, stalled: 0, in_flight: 1 };
        assert_eq!(consumers_text(&consumers), "2 consumers holding 1 unsettled message, 1 silent");
    }
}
