//! Computes a group's effective options and pauses, and formats them for the CLI, REST API and
//! dashboard.
//!
//! It works from broker replies alone. The options are in [`queue_option`](crate::queue_option).

use std::borrow::Cow;

use crate::printable;
use crate::queue_option::{Scope, ValueKind, given};
use crate::wire::{Controls, GroupControls, Pause, QueueInfo, QueueOptions};

/// The option value that removes an override, so that the parent scope's value applies.
pub const INHERIT: &str = "inherit";

/// The value that removes a group's filter.
pub const NO_FILTER: &str = "none";

/// Returns the controls of a group, if it has a filter.
#[must_use]
pub fn filtered_group<'a>(controls: &'a Controls, group: &str) -> Option<&'a GroupControls> {
    let at = controls.groups.binary_search_by(|known| known.name.as_str().cmp(group)).ok()?;
    Some(&controls.groups[at]).filter(|found| !found.filter.is_empty())
}

/// The effective options and pauses of a consumer group.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct InForce {
    /// Every option that a group can have, with the group's value or else the queue's.
    pub options: QueueOptions,
    /// The names of the options that the group overrides.
    pub own: Vec<&'static str>,
    /// The queue's pause and the group's, if they have one.
    pub pauses: Vec<Pause>,
}

impl InForce {
    /// Computes the effective settings for a group of `queue`.
    #[must_use]
    pub fn of(queue: &QueueInfo, controls: &Controls, group: &str) -> InForce {
        let found = controls.groups.binary_search_by(|known| known.name.as_str().cmp(group));
        let of_group = found.map(|at| controls.groups[at].clone()).unwrap_or_default();
        let mut wider = queue.options.clone().unwrap_or_default();
        let mut own = of_group.options.unwrap_or_default();
        let mut in_force = InForce {
            pauses: controls.pause.clone().into_iter().chain(of_group.pause).collect(),
            ..InForce::default()
        };
        for option in Scope::Group.options() {
            option.transfer(&mut wider, &mut in_force.options);
            if option.transfer(&mut own, &mut in_force.options) {
                in_force.own.push(option.name);
            }
        }
        in_force
    }
}

/// Pairs each queue in a `QueueListResponse` with its controls, which default to empty.
pub fn paired(
    queues: Vec<QueueInfo>,
    controls: Vec<Controls>,
) -> impl Iterator<Item = (QueueInfo, Controls)> {
    let mut controls = controls.into_iter().peekable();
    queues.into_iter().map(move |queue| {
        let own = controls.next_if(|controls| controls.queue == queue.name);
        let own =
            own.unwrap_or_else(|| Controls { queue: queue.name.clone(), ..Controls::default() });
        (queue, own)
    })
}

/// Formats the limits and overrides in `options` for a table cell, as in `max_in_flight 5` or
/// `rate 100/s (own)`.
#[must_use]
pub fn summary(options: &QueueOptions, own: &[impl AsRef<str>]) -> Vec<String> {
    let shown = given(options).into_iter().filter_map(|(option, value)| {
        let key = option.flag?.replace('-', "_");
        let mut written = option.kind.written(&value);
        if option.kind == ValueKind::Backoff && written != "0" {
            written = format!(
                "{written}..{}",
                crate::duration::format_ms(options.retry_backoff_max_ms())
            );
        }
        if own.iter().any(|name| name.as_ref() == option.name) {
            return Some(format!("{key} {written} (own)"));
        }
        (matches!(option.kind, ValueKind::CountOrNone | ValueKind::Rate) && written != "none")
            .then(|| format!("{key} {written}"))
    });
    shown.collect()
}

/// Formats a lane name for display. The unnamed lane is `''`, and ambiguous names are quoted as
/// JSON strings.
#[must_use]
pub fn lane_name(name: &str) -> Cow<'_, str> {
    let is_odd = |character: char| {
        character.is_whitespace()
            || printable::is_control(character)
            || matches!(character, '"' | '\'' | '\\')
    };
    match name {
        "" => "''".into(),
        _ if name.contains(is_odd) => {
            format!("\"{}\"", printable::line(&name.replace('\\', "\\\\").replace('"', "\\\"")))
                .into()
        }
        _ => name.into(),
    }
}

/// Formats a queue, group or lane for use in a sentence, as in `lane acme of group crm of orders`.
/// An empty `group` stands for all groups.
#[must_use]
pub fn named(queue: &str, group: &str, lane: Option<&str>) -> String {
    match (group, lane.map(lane_name)) {
        ("", None) => format!("queue {queue}"),
        ("", Some(lane)) => format!("lane {lane} of {queue}"),
        (_, None) => format!("group {group} of {queue}"),
        (_, Some(lane)) => format!("lane {lane} of group {group} of {queue}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ambiguous_lane_names_are_quoted() {
        for (name, shown) in [
            ("", "''"),
            ("''", "\"''\""),
            ("a/ü", "a/ü"),
            ("a ", "\"a \""),
            ("a\n", r#""a\n""#),
            (r"a\n", r#""a\\n""#),
        ] {
            assert_eq!(lane_name(name), shown);
        }
    }
}
