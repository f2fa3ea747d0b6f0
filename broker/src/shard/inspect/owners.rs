//! Reads the owners of a queue and its groups from the queue's labels.
//!
//! `admin/queues/owner.rs` changes them.

use std::collections::BTreeMap;

use qwerq_core::{GroupId, Queue};
use qwerq_proto::{OWNER_LABEL, name};

/// The label with the owners of all groups, such as `3=billing,7=reports`.
///
/// The numbers are group ids, which are never reused. So a group that is deleted and created again
/// has no owner.
pub(in crate::shard) const GROUP_OWNERS_LABEL: &str = "owner.groups";

/// Returns the queue's owner, or an empty string if it has none.
pub(in crate::shard) fn owner_of(queue: &Queue) -> &str {
    // Anybody who manages the queue can write any text into a label.
    let label = queue.options.labels.get(OWNER_LABEL);
    label.filter(|owner| name::is_valid(owner)).map_or("", String::as_str)
}

/// Returns the owners of the groups that exist and have one.
pub(in crate::shard) fn group_owners(queue: &Queue) -> BTreeMap<GroupId, &str> {
    let Some(label) = queue.options.labels.get(GROUP_OWNERS_LABEL) else { return BTreeMap::new() };
    label
        .split(',')
        .filter_map(|entry| entry.split_once('='))
        .filter_map(|(id, owner)| Some((GroupId(id.parse().ok()?), owner)))
        .filter(|(id, owner)| queue.groups().contains_key(id) && name::is_valid(owner))
        .collect()
}

/// Formats the value of [`GROUP_OWNERS_LABEL`].
pub(in crate::shard) fn group_owners_label(owners: &BTreeMap<GroupId, &str>) -> String {
    let entries: Vec<_> = owners.iter().map(|(id, owner)| format!("{}={owner}", id.0)).collect();
    entries.join(",")
}
