//! The commands that `status` and `explain` suggest. Each one works when it is pasted into a POSIX
//! shell.
//!
//! Names of queues, groups and schedules need no quotes. A message is named by its position, never
//! by its key. Only lanes and sets have names that a publisher chooses freely. No remedy deletes
//! more than one message.

use qwerq_core::Seq;
use qwerq_core::dispatch::{Obstacle, Scope};
use qwerq_proto::{printable, rate, wire};
use qwerq_text::shell_word;

/// A builder for a suggested command line.
struct Line(wire::Remedy);

impl Line {
    /// `action` is the command's words, joined by dashes. Scripts match on it, so it keeps the
    /// alias `schema` where the command has the manual's word, `contract`.
    fn new(action: &str, label: &str) -> Line {
        let command =
            format!("qwer-q {}", action.replace("schema-", "contract-").replace('-', " "));
        Line(wire::Remedy {
            action: action.to_owned(),
            label: label.to_owned(),
            command,
            ..wire::Remedy::default()
        })
    }

    /// Adds a value, after `flag` unless that is empty.
    fn with(mut self, flag: &str, name: &str, value: impl ToString) -> Line {
        let value = value.to_string();
        self = if flag.is_empty() { self } else { self.flag(flag) }.flag(&shell_word(&value));
        self.0.arguments.insert(name.to_owned(), value);
        self
    }

    fn flag(mut self, flag: &str) -> Line {
        self.0.command.extend([" ", flag]);
        self
    }

    fn of_queue(action: &str, label: &str, queue: &str) -> Line {
        Line::new(action, label).with("", "queue", queue)
    }

    fn of_group(action: &str, label: &str, queue: &str, group: &str) -> Line {
        Line::new(action, label).with("", "group", group).with("-q", "queue", queue)
    }

    fn of_router(action: &str, label: &str, router: &str) -> Line {
        Line::new(action, label).with("", "router", router).flag("--router")
    }

    /// Completes a `message list` of a group's retrying messages.
    fn by_error(self, group: &str) -> wire::Remedy {
        self.with("-g", "group", group).with("--state", "state", "retrying").flag("--by-error").0
    }

    /// Completes a `message retry` of all messages of a group.
    fn all(self, group: &str) -> wire::Remedy {
        self.with("-g", "group", group).flag("--all").0
    }
}

/// A command without arguments, such as `cluster-status`.
pub(crate) fn plain(action: &str, label: &str) -> wire::Remedy {
    Line::new(action, label).0
}

/// The help of a command whose arguments only the operator knows.
pub(crate) fn help(action: &str, label: &str) -> wire::Remedy {
    Line::new(action, label).flag("--help").0
}

/// A command that takes only a queue, such as `peek`.
pub(crate) fn of_queue(action: &str, label: &str, queue: &str) -> wire::Remedy {
    Line::of_queue(action, label, queue).0
}

pub(crate) fn peek(queue: &str) -> wire::Remedy {
    of_queue("peek", "Show messages", queue)
}

pub(crate) fn explain(queue: &str, group: &str) -> wire::Remedy {
    Line::of_queue("explain", "Explain", queue).with("-g", "group", group).0
}

/// `verb` is `show`, `retry`, `reject` or `drop`.
pub(crate) fn message(verb: &str, queue: &str, group: &str, seq: Seq) -> wire::Remedy {
    let label = match verb {
        "retry" => "Retry now",
        "reject" => "Reject message",
        "drop" => "Drop message",
        _ => "Show the message",
    };
    Line::of_queue(&format!("message-{verb}"), label, queue)
        .with("-g", "group", group)
        .with("--seq", "seq", seq)
        .0
}

/// `state` is `in-flight` or `retrying`.
pub(crate) fn messages(state: &str, queue: &str, group: &str) -> wire::Remedy {
    let label =
        if state == "retrying" { "Show retrying messages" } else { "Show messages in flight" };
    Line::of_queue("message-list", label, queue)
        .with("-g", "group", group)
        .with("--state", "state", state)
        .0
}

pub(crate) fn retrying_by_error(queue: &str, group: &str) -> wire::Remedy {
    Line::of_queue("message-list", "Show the errors", queue).by_error(group)
}

pub(crate) fn retrying_jobs_by_error(router: &str, group: &str) -> wire::Remedy {
    Line::of_router("message-list", "Show the errors", router).by_error(group)
}

pub(crate) fn retry_all(queue: &str, group: &str) -> wire::Remedy {
    Line::of_queue("message-retry", "Retry all now", queue).all(group)
}

pub(crate) fn retry_all_jobs(router: &str, group: &str) -> wire::Remedy {
    Line::of_router("message-retry", "Retry all now", router).all(group)
}

pub(crate) fn dead_letters_by_error(queue: &str) -> wire::Remedy {
    Line::of_queue("dlq-list", "Show dead letters", queue).flag("--by-error").0
}

pub(crate) fn dead_jobs_by_error(router: &str) -> wire::Remedy {
    Line::of_router("dlq-list", "Show dead jobs", router).flag("--by-error").0
}

/// Ends the wait of a set. If its delay key cannot be typed, the command lists the delayed messages
/// instead.
pub(crate) fn release(queue: &str, delay_key: &str) -> wire::Remedy {
    if can_be_typed(delay_key) {
        Line::of_queue("message-release", "Stop waiting", queue)
            .with("--delay-key", "delay_key", delay_key)
            .0
    } else {
        Line::of_queue("message-list", "Show delayed messages", queue)
            .with("--state", "state", "delayed")
            .0
    }
}

/// Returns whether a word can be copied from a terminal into a command. Control characters are
/// displayed escaped, and a leading dash would be read as a flag.
fn can_be_typed(word: &str) -> bool {
    !word.starts_with('-') && !word.contains(printable::is_control)
}

pub(crate) fn redrive(queue: &str) -> wire::Remedy {
    of_queue("dlq-redrive", "Redrive", queue)
}

pub(crate) fn redrive_reason(queue: &str, reason: &str) -> wire::Remedy {
    let label = format!("Redrive {reason}");
    Line::of_queue("dlq-redrive", &label, queue).with("--reason", "reason", reason).0
}

/// Shows what the deletion of a group would remove.
pub(crate) fn delete_group(queue: &str, group: &str) -> wire::Remedy {
    Line::of_group("group-delete", "Delete the group", queue, group).flag("--dry-run").0
}

/// `option` is `on_unmatched`, `on_failure` or `on_expiry`.
pub(crate) fn keep_as_dead_letters(queue: &str, option: &str) -> wire::Remedy {
    Line::of_queue("queue-update", "Keep them as dead letters", queue)
        .with(&format!("--{}", option.replace('_', "-")), option, "dlq")
        .0
}

pub(crate) fn withhold_incompatible(queue: &str) -> wire::Remedy {
    Line::of_queue("queue-update", "Dead-letter such messages", queue)
        .with("--on-incompatible", "on_incompatible", "dlq")
        .0
}

pub(crate) fn filters(queue: &str) -> wire::Remedy {
    of_queue("group-list", "Show the filters", queue)
}

pub(crate) fn resume_router(router: &str) -> wire::Remedy {
    Line::of_router("queue-resume", "Resume all", router).0
}

pub(crate) fn resume_group(queue: &str, group: &str) -> wire::Remedy {
    Line::of_group("group-resume", "Resume", queue, group).0
}

/// Doubles the limit of a queue. `option` is `max_messages` or `max_bytes`.
pub(crate) fn raise(queue: &str, option: &str, limit: u64) -> wire::Remedy {
    Line::of_queue("queue-update", "Raise the limit", queue)
        .with(&format!("--{}", option.replace('_', "-")), option, limit.saturating_mul(2))
        .0
}

pub(crate) fn schedule(queue: &str, name: &str) -> wire::Remedy {
    Line::new("schedule-info", "Show the schedule")
        .with("", "schedule", name)
        .with("-q", "queue", queue)
        .0
}

/// Restarts all schedules that wait for a clock that was set back.
pub(crate) fn update_schedules() -> wire::Remedy {
    Line::new("schedule-update", "Restart the schedules").flag("--all").0
}

/// Returns the remedy for the obstacle of the message `seq`, which is in `lane`, or `None` if no
/// action is needed.
pub(crate) fn of_obstacle(
    obstacle: &Obstacle,
    queue: &str,
    group: &str,
    seq: Seq,
    lane: &str,
) -> Option<wire::Remedy> {
    let line = |scope, verb, label| scoped_line(scope, verb, label, queue, group, lane);
    let lanes = || of_queue("lane-list", "Show the lanes", queue);

    Some(match obstacle {
        Obstacle::PausedByOperator { scope, .. } => match line(*scope, "resume", "Resume") {
            Some(line) => line.0,
            None => lanes(),
        },
        Obstacle::AtLimit { scope, limit, .. } => match line(*scope, "update", "Raise the limit") {
            Some(line) => line.with("--max-in-flight", "max_in_flight", limit.saturating_mul(2)).0,
            None => lanes(),
        },
        Obstacle::OverRate { scope, rate, .. } => {
            let doubled = rate::format(rate.count.saturating_mul(2), rate.span_ms);
            match line(*scope, "update", "Raise the rate") {
                Some(line) => line.with("--rate", "rate", doubled).0,
                None => lanes(),
            }
        }
        Obstacle::OtherLanes { .. } => lanes(),
        Obstacle::KeyBlocked { by, because } => {
            return of_obstacle(because, queue, group, *by, lane);
        }
        Obstacle::BackingOff { .. } => message("retry", queue, group, seq),
        Obstacle::Leased { .. } | Obstacle::IsolatedSuspect { .. } => {
            message("show", queue, group, seq)
        }
        Obstacle::NoConsumer => peek(queue),
        Obstacle::NoCredit(_) | Obstacle::SilentConsumers(_) | Obstacle::LowerPriority { .. } => {
            messages("in-flight", queue, group)
        }
        Obstacle::Paused { .. } => messages("retrying", queue, group),
        _ => return None,
    })
}

/// Returns the command `verb` for a queue, group or lane, or `None` if the lane cannot be typed.
fn scoped_line(
    scope: Scope,
    verb: &str,
    label: &str,
    queue: &str,
    group: &str,
    lane: &str,
) -> Option<Line> {
    let lane_line = || {
        Line::new(&format!("lane-{verb}"), label).with("", "lane", lane).with("-q", "queue", queue)
    };
    match scope {
        Scope::Queue => Some(Line::of_queue(&format!("queue-{verb}"), label, queue)),
        Scope::Group => Some(Line::of_group(&format!("group-{verb}"), label, queue, group)),
        _ if !can_be_typed(lane) => None,
        Scope::LaneOfQueue => Some(lane_line()),
        Scope::Lane => Some(lane_line().with("-g", "group", group)),
    }
}
