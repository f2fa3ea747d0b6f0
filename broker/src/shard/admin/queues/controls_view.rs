//! Shows pauses and own options: CONTROLS_GET, and the sentences about pauses in other replies.
//! Logical times become wall-clock times here.
//!
//! It only reads. `control.rs` makes the changes.

use qwerq_core::controls::{Controls, GroupOptions, Pause};
use qwerq_core::dispatch::GroupKey;
use qwerq_core::{Group, Queue};
use qwerq_proto::controls::named;
use qwerq_proto::{excerpt, wire};

use super::own_options;
use crate::limits::GROUP_CONTROLS_LISTED_MAX;
use crate::shard::admin::Admin;
use crate::shard::admin::groups::filter::expression_of;
use crate::shard::connections::reply::Handled;
use crate::shard::lookup::queue_of;
use crate::timestamp;

impl Admin<'_> {
    /// CONTROLS_GET.
    pub(in crate::shard) fn controls_get(&self, queue: &str) -> Handled<wire::Controls> {
        Ok(self.controls_of(queue_of(self.state(), queue)?))
    }

    /// The pauses of a queue and its groups, and the groups' own options and filters.
    pub(in crate::shard::admin) fn controls_of(&self, queue: &Queue) -> wire::Controls {
        let now = self.clock().now();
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
                self.filter_trouble(GroupKey { queue: queue.id, group: group.id });
            wire::GroupControls {
                name: group.name.clone(),
                pause: self.pause_on_wire(&group.name, own.pause),
                options: Some(own_options::on_wire(own.options)),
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
        }
    }

    /// A pause that was set for `group`, or with an empty name for all groups. `None`: it has
    /// ended.
    pub(in crate::shard::admin) fn pause_on_wire(
        &self,
        group: &str,
        pause: Pause,
    ) -> Option<wire::Pause> {
        let until_ms = (pause != Pause::UNTIL_RESUMED).then(|| self.clock().wall_at(pause.0));
        pause.holds(self.clock().now()).then(|| wire::Pause { group: group.to_owned(), until_ms })
    }

    /// The sentence that a pause still holds, and how to end it. `None`: it has ended.
    pub(in crate::shard::admin) fn pause_note(
        &self,
        queue: &Queue,
        group: &str,
        lane: Option<&str>,
        pause: Pause,
    ) -> Option<String> {
        let (queue, until) =
            (&queue.name, timestamp::until(self.pause_on_wire(group, pause)?.until_ms));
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
