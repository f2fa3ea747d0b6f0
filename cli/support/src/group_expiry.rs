//! Finds the backlogs that a new `group_expiry` would delete, so that the user can be asked first.

use qwerq_proto::wire;
use qwerq_text::quantity::counted;

/// Returns the groups with a backlog that this `group_expiry` would delete at once. `clients` are
/// those of the queue, and `now_ms` is the wall clock.
#[must_use]
pub fn expiring<'a>(
    queue: &'a wire::QueueInfo,
    clients: &[wire::SchemaClient],
    expiry_ms: u64,
    now_ms: u64,
) -> Vec<&'a wire::GroupInfo> {
    let has_expired = |group: &&wire::GroupInfo| {
        let consumers = clients.iter().filter(|it| it.group == group.name);
        let used_ms = consumers.map(|it| it.last_seen_ms).fold(queue.created_at_ms, u64::max);
        used_ms.saturating_add(expiry_ms) <= now_ms
    };
    queue.groups.iter().filter(|it| it.lag > 0 && it.consumers == 0).filter(has_expired).collect()
}

/// Describes a group, as in `group mail with 4 waiting messages`.
#[must_use]
pub fn describe(group: &wire::GroupInfo) -> String {
    let backlog = counted(group.lag, "waiting message", "waiting messages");
    format!("group {} with {backlog}", group.name)
}
