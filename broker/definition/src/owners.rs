//! Stores the owners of a queue and its groups in the queue's labels.

use std::collections::BTreeMap;

use qwerq_core::options::Labels;
use qwerq_core::{GroupId, Queue};
use qwerq_proto::{OWNER_LABEL, name};

use crate::Change;

/// The label with the owners of all groups, such as `3=billing,7=reports`.
///
/// The numbers are group ids, which are never reused. So a group that is deleted and created again
/// has no owner.
pub const GROUP_OWNERS_LABEL: &str = "owner.groups";

/// Returns the queue's owner, or an empty string if it has none.
#[must_use]
pub fn owner_of(queue: &Queue) -> &str {
    // Anybody who manages the queue can write any text into a label.
    let label = queue.options.labels.get(OWNER_LABEL);
    label.filter(|owner| name::is_valid(owner)).map_or("", String::as_str)
}

/// Returns the owners of the groups that exist and have one.
#[must_use]
pub fn group_owners(queue: &Queue) -> BTreeMap<GroupId, &str> {
    let Some(label) = queue.options.labels.get(GROUP_OWNERS_LABEL) else { return BTreeMap::new() };
    label
        .split(',')
        .filter_map(|entry| entry.split_once('='))
        .filter_map(|(id, owner)| Some((GroupId(id.parse().ok()?), owner)))
        .filter(|(id, owner)| queue.groups().contains_key(id) && name::is_valid(owner))
        .collect()
}

/// Writes the owners that `change` sets into `labels`. `ids` has the id of each of its groups.
pub(crate) fn write(
    Change { before, after, .. }: &Change,
    stored: Option<&Queue>,
    ids: &BTreeMap<&str, GroupId>,
    labels: &mut Labels,
) {
    let mut set = |label: &str, value: String| {
        if value.is_empty() {
            labels.remove(label)
        } else {
            labels.insert(label.to_owned(), value)
        };
    };
    if after.owner != before.owner {
        set(OWNER_LABEL, after.owner.clone());
    }

    let mut changed = Vec::new();
    for (name, group) in &after.groups {
        if group.owner != before.groups.get(name).map_or("", |old| &old.owner) {
            changed.push((ids[name.as_str()], group.owner.as_str()));
        }
    }
    if !changed.is_empty() {
        let mut owners = stored.map(group_owners).unwrap_or_default();
        owners.extend(changed);
        owners.retain(|_, owner| !owner.is_empty());
        let entries: Vec<_> =
            owners.iter().map(|(id, owner)| format!("{}={owner}", id.0)).collect();
        set(GROUP_OWNERS_LABEL, entries.join(","));
    }
}
