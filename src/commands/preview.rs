//! Finds the backlogs that a new `group_expiry` would delete, for `apply`.

use std::time::SystemTime;

use qwerq::Client;
use qwerq_proto::wire;
use qwerq_text::quantity::counted;

use super::contract::now_ms;

/// Describes the groups with a backlog that this `group_expiry` would delete at once.
pub(super) async fn expiring_groups(
    client: &Client,
    queue: &wire::QueueInfo,
    expiry_ms: u64,
) -> Result<Vec<String>, qwerq::Error> {
    let clients = client.schema_clients(&queue.name).await?;
    let has_expired = |group: &&wire::GroupInfo| {
        let consumers = clients.iter().filter(|it| it.group == group.name);
        let used_ms = consumers.map(|it| it.last_seen_ms).fold(queue.created_at_ms, u64::max);
        used_ms.saturating_add(expiry_ms) <= now_ms(SystemTime::now())
    };
    let describe = |group: &wire::GroupInfo| {
        let backlog = counted(group.lag, "waiting message", "waiting messages");
        format!("group {} with {backlog}", group.name)
    };
    let idle = queue.groups.iter().filter(|it| it.lag > 0 && it.consumers == 0);
    Ok(idle.filter(has_expired).map(describe).collect())
}
