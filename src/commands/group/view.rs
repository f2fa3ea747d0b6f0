//! Text output for consumer groups.

use qwerq::{GroupInfo, QueueInfo};
use qwerq_proto::controls::{InForce, filtered_group, summary};
use qwerq_proto::queue_option::Scope;
use qwerq_proto::wire::{Controls, GroupControls};

use crate::commands::control::{list_cell, pauses_cell};
use crate::failure::Failure;
use crate::input::queue_option;
use crate::output::Output;
use crate::output::table::{Overflow, Table};

/// A group's counts, and the options and pauses that apply to it.
pub(crate) struct Group {
    info: GroupInfo,
    in_force: InForce,
    /// Its filter with its counts, if it has one.
    filter: Option<GroupControls>,
}

/// The groups of a queue.
pub(crate) fn all(queue: &QueueInfo, controls: &Controls) -> Vec<Group> {
    let group = |info: &GroupInfo| Group {
        info: info.clone(),
        in_force: InForce::of(queue, controls, &info.name),
        filter: filtered_group(controls, &info.name).cloned(),
    };
    queue.groups.iter().map(group).collect()
}

/// Formats groups as a table. It has columns for pauses and options only if a group has a pause, a
/// limit, a filter or an own option.
pub(crate) fn table(groups: &[Group]) -> Table {
    let columns = [
        "GROUP",
        ">POSITION",
        ">BACKLOG",
        ">IN FLIGHT",
        ">RETRYING",
        ">CONSUMERS",
        ">BLOCKED KEYS",
        "PAUSED",
        "OPTIONS",
    ];
    let overflow = [
        ("GROUP", Overflow::KeepStart(20)),
        ("BLOCKED KEYS", Overflow::Hide),
        ("RETRYING", Overflow::Hide),
        ("GROUP", Overflow::KeepStart(12)),
        ("POSITION", Overflow::Hide),
        ("OPTIONS", Overflow::KeepStart(16)),
        ("PAUSED", Overflow::KeepStart(12)),
    ];
    let options = |Group { in_force, filter, .. }: &Group| {
        let filter = filter.iter().map(|set| {
            format!(
                "where {}{}",
                set.filter,
                if set.filter_error.is_empty() { "" } else { " (broken)" }
            )
        });
        summary(&in_force.options, &in_force.own).into_iter().chain(filter).collect::<Vec<_>>()
    };
    let is_plain =
        groups.iter().all(|group| group.in_force.pauses.is_empty() && options(group).is_empty());
    let left_out = if is_plain { 2 } else { 0 };
    let has_owners = groups.iter().any(|group| !group.info.owner.is_empty());
    let mut shown = columns[..columns.len() - left_out].to_vec();
    shown.extend(has_owners.then_some("OWNER"));

    let mut table = Table::new(&shown).with_overflow(&overflow[..overflow.len() - left_out]);
    for whole @ Group { info: group, in_force, .. } in groups {
        let cells = [
            group.name.clone(),
            group.ack_floor.to_string(),
            group.lag.to_string(),
            group.in_flight.to_string(),
            group.backing_off.to_string(),
            group.consumers.to_string(),
            group.blocked_keys.to_string(),
            pauses_cell(&in_force.pauses, " (queue)", ""),
            list_cell(&options(whole)),
        ];
        let owner = if group.owner.is_empty() { "-" } else { &group.owner };
        let mut cells = cells[..cells.len() - left_out].to_vec();
        cells.extend(has_owners.then(|| owner.to_owned()));
        table.row(cells);
    }
    table
}

/// Prints a group's row, its filter, and each option with its origin.
pub(super) fn print(group: &Group, output: &mut Output) -> Result<(), Failure> {
    table(std::slice::from_ref(group)).print(output)?;
    if let Some(GroupControls { filter, filtered, unevaluated, filter_error, .. }) = &group.filter {
        output.line("")?;
        output.line(format!("where        {filter}"))?;
        output.line(format!("filtered     {filtered} (did not match, and were settled)"))?;
        output.line(format!(
            "unevaluated  {unevaluated} (could not be evaluated; the group does not get them)"
        ))?;
        if !filter_error.is_empty() {
            output.line(format!(
                "warning      the filter does not compile, so the group gets no \
                messages: {filter_error}"
            ))?;
        }
    }

    let own = Scope::Group.options().filter(|option| group.in_force.own.contains(&option.name));
    let own: Vec<String> = own.filter_map(|option| Some(option.flag?.replace('-', "_"))).collect();
    let mut options = Table::new(&["OPTION", "VALUE", "FROM"]);
    for (name, value) in queue_option::shown(&group.in_force.options) {
        let from = if own.contains(&name) { "group" } else { "queue" };
        options.row(vec![name, value, from.to_owned()]);
    }
    output.line("")?;
    options.print(output)
}
