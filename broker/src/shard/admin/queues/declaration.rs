//! Stores what `qwer-q apply` has declared of a queue. QUEUE_LIST returns these records.

use std::collections::BTreeSet;

use qwerq_core::{Body, Declaration, Format, Queue};
use qwerq_proto::{ErrorCode, size, wire};

use crate::limits::DECLARATION_BYTES_MAX;
use crate::session::Requester;
use crate::shard::admin::committer::Committer;
use crate::shard::connections::reply::Handled;
use crate::shard::lookup::{check_name, queue_of};
use crate::token::Right;

/// What a record costs besides its slot and its content, so that the limit also bounds their number.
const OVERHEAD_BYTES: usize = 128;

impl Committer<'_> {
    /// Handles a CONTROL with a declaration. The batch must be empty.
    pub(super) fn declare(
        &mut self,
        requester: Requester,
        request: &wire::Control,
        declaration: &wire::Declaration,
    ) -> Handled<wire::Controlled> {
        let wire::Declaration { slot, content, rpc_removed, undone_groups } = declaration;
        let principal = self.view().principal(requester)?;
        if !slot.is_empty() {
            check_name("slot", slot)?;
        } else if !principal.may(Right::Contract, &request.queue) {
            // The owner's next `apply` trusts this record, so the manager of one group must not
            // write it.
            principal.demand(Right::Manage, &request.queue)?;
        }

        let queue = queue_of(self.state(), &request.queue)?;
        check_request(request)?;
        check_size(queue, declaration)?;

        // The names only explain a problem, so a cluster before its gate does without them.
        let may_store = self.state().format() >= Format::DEFINITIONS;
        let named: BTreeSet<_> =
            undone_groups.iter().filter(|it| may_store && queue.group(it).is_some()).collect();
        let declaration = Declaration {
            is_rpc_removed: *rpc_removed,
            undone_groups: named.into_iter().cloned().collect(),
            content: content[..].into(),
        };
        self.push(Body::Declared { queue: queue.id, slot: slot.clone(), declaration });
        self.commit()?;
        Ok(wire::Controlled::default())
    }
}

fn check_request(request: &wire::Control) -> Result<(), wire::Error> {
    let wire::Control { group, lane, create_at, others, .. } = request;
    if group.is_empty() && lane.is_none() && create_at.is_none() && others.is_empty() {
        return Ok(());
    }
    let text =
        "a declaration belongs to a queue; leave out `group`, `lane`, `create_at` and `others`";
    Err(ErrorCode::InvalidArgument.with(text))
}

fn check_size(queue: &Queue, new: &wire::Declaration) -> Result<(), wire::Error> {
    let mut bytes = new.content.len() + new.undone_groups.iter().map(String::len).sum::<usize>();
    if !new.slot.is_empty() && bytes > 0 {
        for (slot, other) in queue.declarations() {
            if !slot.is_empty() && slot != new.slot {
                bytes += OVERHEAD_BYTES + slot.len() + other.content.len();
                bytes += other.undone_groups.iter().map(String::len).sum::<usize>();
            }
        }
    }
    if bytes <= DECLARATION_BYTES_MAX {
        return Ok(());
    }

    let text = format!(
        "the declarations of queue `{}` are limited to {}; declare fewer groups or schedules",
        queue.name,
        size::format(DECLARATION_BYTES_MAX as u64)
    );
    Err(ErrorCode::InvalidArgument.with(text).detail("limit", DECLARATION_BYTES_MAX))
}
