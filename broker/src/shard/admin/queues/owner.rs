//! Changes the owner of a queue or group. `inspect/owners.rs` defines how owners are stored.

use qwerq_core::{Body, GroupId, Queue};
use qwerq_proto::controls::named;
use qwerq_proto::{ErrorCode, OWNER_LABEL, wire};

use crate::session::action_of_control;
use crate::shard::admin::committer::Committer;
use crate::shard::audit::value;
use crate::shard::connections::reply::Handled;
use crate::shard::inspect::owners::{
    GROUP_OWNERS_LABEL, group_owners, group_owners_label, owner_of,
};
use crate::shard::lookup::{check_name, group_of, queue_of};

impl Committer<'_> {
    /// Handles a CONTROL with an owner change. The batch must be empty.
    pub(super) fn change_owner(
        &mut self,
        request: &wire::Control,
        change: &wire::OwnerChange,
    ) -> Handled<wire::Controlled> {
        check_request(request, change)?;
        let queue = queue_of(self.state(), &request.queue)?;
        let group = match request.group.as_str() {
            "" => None,
            name => Some(group_of(self.state(), &request.queue, name)?.1),
        };

        let current = match group {
            Some(group) => group_owners(queue).get(&group).copied().unwrap_or_default(),
            None => owner_of(queue),
        };
        if current == change.to {
            return Ok(wire::Controlled::default());
        }
        if current != change.from {
            return Err(conflict(request, current).into());
        }

        let label = new_label(queue, group, &change.to);
        let options = self.planner().with_labels(queue.options.clone(), &[label])?;
        let record = wire::AuditRecord {
            action: action_of_control(request).to_owned(),
            queue: request.queue.clone(),
            subject: request.group.clone(),
            values: vec![value("owner", current, &change.to)],
            ..wire::AuditRecord::default()
        };
        self.push(Body::QueueUpdated { queue: queue.id, options });
        self.push_record(record);
        self.commit()?;
        Ok(wire::Controlled::default())
    }
}

fn check_request(request: &wire::Control, change: &wire::OwnerChange) -> Result<(), wire::Error> {
    if request.lane.is_some() || request.create_at.is_some() || !request.others.is_empty() {
        let text = "an owner belongs to one existing queue or group; leave out `lane`, \
            `create_at` and `others`";
        return Err(ErrorCode::InvalidArgument.with(text));
    }
    if change.to.is_empty() { Ok(()) } else { check_name("team", &change.to) }
}

/// The error for a request that expected another owner than `current`.
fn conflict(request: &wire::Control, current: &str) -> wire::Error {
    let code =
        if request.group.is_empty() { ErrorCode::QueueExists } else { ErrorCode::GroupExists };
    let subject = named(&request.queue, &request.group, None);
    let text = match current {
        "" => format!("{subject} no longer has an owner"),
        owner => format!("{subject} is owned by `{owner}`"),
    };
    code.with(text).detail("queue", &request.queue)
}

/// Returns the name and the new value of the label that records `owner`.
fn new_label(queue: &Queue, group: Option<GroupId>, owner: &str) -> (String, Option<String>) {
    let (name, value) = match group {
        None => (OWNER_LABEL, owner.to_owned()),
        Some(group) => {
            let mut owners = group_owners(queue);
            owners.insert(group, owner);
            owners.retain(|_, owner| !owner.is_empty());
            (GROUP_OWNERS_LABEL, group_owners_label(&owners))
        }
    };
    (name.to_owned(), Some(value).filter(|value| !value.is_empty()))
}
