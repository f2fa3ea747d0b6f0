//! Formats EXPLAIN results for pauses, limits, priorities and lanes, with the command that changes
//! each setting.

use qwerq_core::Seq;
use qwerq_core::dispatch::{AHEAD_COUNTED_MAX, Obstacle, Scope};

use super::explanation::{Details, Explainer, duration};

impl Explainer<'_> {
    /// Returns the sentence and the details, or `None` if the obstacle is not about flow control.
    pub(in crate::shard) fn flow(
        &self,
        group: &str,
        seq: Seq,
        obstacle: &Obstacle,
    ) -> Option<(String, Details)> {
        let queue = &self.queue.name;
        let lane = self.lanes.get(&seq).map_or("", String::as_str);
        let the_lane =
            if lane.is_empty() { "the unnamed lane".to_owned() } else { format!("lane `{lane}`") };
        // Returns the scope's description, its name for programs, and the command that applies
        // `verb` to it.
        let subject = |scope, verb: &str| match scope {
            Scope::Queue => {
                (format!("queue `{queue}`"), "queue", format!("qwer-q queue {verb} {queue}"))
            }
            Scope::Group => (
                format!("group `{group}`"),
                "group",
                format!("qwer-q group {verb} {group} -q {queue}"),
            ),
            Scope::LaneOfQueue => {
                (the_lane.clone(), "lane", format!("qwer-q lane {verb} {} -q {queue}", word(lane)))
            }
            Scope::Lane => (
                format!("{the_lane} of group `{group}`"),
                "lane",
                format!("qwer-q lane {verb} {} -q {queue} -g {group}", word(lane)),
            ),
        };
        let (text, mut details) = match *obstacle {
            Obstacle::PausedByOperator { scope, remaining_ms } => {
                let (who, scope, command) = subject(scope, "resume");
                let until = remaining_ms
                    .map_or_else(String::new, |ms| format!(" for another {}", duration(ms)));
                let details = [("scope", scope.to_owned())]
                    .into_iter()
                    .chain(remaining_ms.map(|ms| ("remaining_ms", ms.to_string())));
                (
                    format!("an operator has paused {who}{until}; `{command}` ends the pause"),
                    details.collect(),
                )
            }
            Obstacle::AtLimit { scope, in_flight, limit } => {
                let (who, scope, command) = subject(scope, "update");
                (
                    format!(
                        "{who} has {in_flight} in flight, and its limit is {limit}; `{command} \
                         --max-in-flight N` changes it"
                    ),
                    vec![
                        ("scope", scope.to_owned()),
                        ("scope_in_flight", in_flight.to_string()),
                        ("max_in_flight", limit.to_string()),
                    ],
                )
            }
            Obstacle::OverRate { scope, rate, remaining_ms } => {
                let (who, scope, command) = subject(scope, "update");
                let rate = qwerq_proto::rate::format(rate.count, rate.span_ms);
                let next = duration(remaining_ms);
                (
                    format!(
                        "the rate {rate} of {who} allows the next delivery in {next}; `{command} \
                         --rate RATE` changes it"
                    ),
                    vec![
                        ("scope", scope.to_owned()),
                        ("rate", rate),
                        ("remaining_ms", remaining_ms.to_string()),
                    ],
                )
            }
            Obstacle::LowerPriority { priority, ahead } => {
                let priority = priority.number();
                let at_least = if ahead < AHEAD_COUNTED_MAX as u64 { "" } else { "at least " };
                let go = if ahead == 1 {
                    "message with a higher one goes"
                } else {
                    "messages with a higher one go"
                };
                (
                    format!(
                        "it has priority {priority}, and {at_least}{ahead} {go} first; add \
                         consumers to group `{group}`"
                    ),
                    vec![("priority", priority.to_string()), ("messages_ahead", ahead.to_string())],
                )
            }
            Obstacle::OtherLanes { ahead, in_flight } => {
                let go = if ahead == 1 { "lane goes" } else { "lanes go" };
                let advice =
                    format!("add consumers to group `{group}`, or see `qwer-q lane list {queue}`");
                (
                    format!(
                        "{the_lane} has {in_flight} in flight, and {ahead} other {go} first; \
                         {advice}"
                    ),
                    vec![
                        ("lanes_ahead", ahead.to_string()),
                        ("scope_in_flight", in_flight.to_string()),
                    ],
                )
            }
            _ => return None,
        };
        details.push(("lane", lane.to_owned()));
        Some((format!("message {seq} waits: {text}"), details))
    }
}

/// Returns a lane's name as one word of a command. Publishers choose the name, so one with shell
/// metacharacters is replaced by a placeholder.
fn word(lane: &str) -> &str {
    match lane {
        "" => "''",
        _ if !lane.starts_with('-')
            && lane.chars().all(|next| next.is_alphanumeric() || "-_.:@/".contains(next)) =>
        {
            lane
        }
        _ => "LANE",
    }
}
