//! CONTROLS_GET: reports pauses and option overrides, with wall-clock times. Also writes the notes
//! about pauses in other replies.

use qwerq_core::controls::{Controls, GroupOptions, Pause};
use qwerq_core::dispatch::GroupKey;
use qwerq_core::wire_options::own_options_on_wire;
use qwerq_core::{Group, Queue};
use qwerq_proto::controls::named;
use qwerq_proto::{excerpt, wire};

use super::View;
use crate::limits::GROUP_CONTROLS_LISTED_MAX;
use crate::session::Requester;
use crate::shard::connections::reply::Handled;
use crate::shard::lookup::queue_of;
use crate::timestamp;
use crate::token::{Principal, Right};

impl View<'_> {
    /// Handles CONTROLS_GET.
    pub(in crate::shard) fn controls_get(
        &self,
        requester: Requester,
        queue: &str,
    ) -> Handled<wire::Controls> {
        let controls = self.controls_for(self.principal(requester)?, queue_of(self.state, queue)?);
        Ok(wire::Controls { calls: self.deps.calls.stats_of(queue), ..controls })
    }

    /// The pauses of a queue and its groups, and the groups' own options and filters, as far as
    /// `principal` may see them.
    pub(in crate::shard) fn controls_for(
        &self,
        principal: &Principal,
        queue: &Queue,
    ) -> wire::Controls {
        let controls = self.controls_of(queue);
        if principal.may(Right::Check, &queue.name) { controls } else { for_monitoring(controls) }
    }

    fn controls_of(&self, queue: &Queue) -> wire::Controls {
        let now = self.clock.now();
        let all = queue
            .groups()
            .values()
            .filter_map(|group| Some((group, queue.controls(Some(group.id))?)));
        let is_set = |group: &Group, own: &Controls| {
            own.pause.holds(now)
                || own.options != GroupOptions::default()
                || group.filter().is_some()
        };
        let mut set: Vec<_> = all.filter(|(group, own)| is_set(group, own)).collect();
        set.sort_by_key(|(group, _)| &group.name);
        let groups = set.into_iter().take(GROUP_CONTROLS_LISTED_MAX).map(|(group, own)| {
            let (unevaluated, error) =
                self.filters.groups.problem(GroupKey { queue: queue.id, group: group.id });
            wire::GroupControls {
                name: group.name.clone(),
                pause: self.pause_on_wire(&group.name, own.pause),
                options: Some(own_options_on_wire(own.options)),
                filter: expression_of(Some(group)).to_owned(),
                filtered: group.filter().map_or(0, |filter| filter.filtered),
                unevaluated,
                filter_error: error.map(|error| excerpt(&error.message).into()).unwrap_or_default(),
            }
        });
        wire::Controls {
            queue: queue.name.to_string(),
            pause: self.pause_on_wire("", queue.usual_rules().pause()),
            groups: groups.collect(),
            calls: None,
        }
    }

    /// Converts the pause of `group`, or of all groups if the name is empty. Returns `None` if it
    /// has ended.
    pub(in crate::shard) fn pause_on_wire(&self, group: &str, pause: Pause) -> Option<wire::Pause> {
        let until_ms = (pause != Pause::UNTIL_RESUMED).then(|| self.clock.wall_at(pause.0));
        pause.holds(self.clock.now()).then(|| wire::Pause { group: group.to_owned(), until_ms })
    }

    /// Returns a note that a pause is still in effect and how to end it, or `None` if it has ended.
    pub(in crate::shard) fn pause_note(
        &self,
        queue: &Queue,
        group: &str,
        lane: Option<&str>,
        pause: Pause,
    ) -> Option<String> {
        let queue = &queue.name;
        let until = timestamp::until(self.pause_on_wire(group, pause)?.until_ms);
        let command = match (group, lane) {
            ("", None) => format!("`qwer-q queue resume {queue}`"),
            (_, None) => format!("`qwer-q group resume {group} -q {queue}`"),
            ("", Some(_)) => "`qwer-q lane resume` without -g".to_owned(),
            (_, Some(_)) => format!("`qwer-q lane resume` with -g {group}"),
        };
        Some(format!(
            "{} is still paused {until}; {command} ends that pause",
            named(queue, group, lane)
        ))
    }
}

/// Hides the filters and their errors, which can quote a customer's data. Every field is named, so
/// that a new one does not compile until somebody decides whether `monitor` may see it.
fn for_monitoring(controls: wire::Controls) -> wire::Controls {
    let hide = |text: String| if text.is_empty() { text } else { "[hidden]".to_owned() };
    let group = |group: wire::GroupControls| wire::GroupControls {
        name: group.name,
        pause: group.pause,
        options: group.options,
        filter: hide(group.filter),
        filtered: group.filtered,
        unevaluated: group.unevaluated,
        filter_error: hide(group.filter_error),
    };
    wire::Controls {
        queue: controls.queue,
        pause: controls.pause,
        groups: controls.groups.into_iter().map(group).collect(),
        calls: controls.calls,
    }
}

/// Returns a group's filter expression, which is empty if it has none.
pub(in crate::shard) fn expression_of(group: Option<&Group>) -> &str {
    group.and_then(Group::filter).map_or("", |filter| &filter.expression)
}
