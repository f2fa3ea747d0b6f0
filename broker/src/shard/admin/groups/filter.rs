//! Checks that a dead letter which is moved into a queue passes the filter of a group there.

use qwerq_core::dispatch::Reason;
use qwerq_core::options::Mode;
use qwerq_core::{Group, GroupId, Queue};
use qwerq_proto::{ErrorCode, wire};

use crate::shard::admin::Planner;
use crate::shard::filters::matcher::Matcher;

impl Planner<'_> {
    /// Checks that a message moved into a queue would reach the group `only`, or any group.
    pub(in crate::shard::admin) fn check_reaches_a_group(
        &self,
        queue: &Queue,
        only: Option<GroupId>,
        stored: &[u8],
    ) -> Result<(), wire::Error> {
        let takes = |group: &Group| {
            let Some(filter) = group.filter() else { return true };
            Matcher::new(&self.view.deps.registry, &queue.name, &filter.expression)
                .ok()
                .is_none_or(|matcher| matcher.lets_pass(stored))
        };
        let name = &queue.name;
        let mut groups = queue.groups().values();
        let text = match only.map(|id| &queue.groups()[&id]) {
            Some(group) if takes(group) => return Ok(()),
            None if queue.options.mode == Mode::Stream
                || queue.groups().is_empty()
                || groups.any(takes) =>
            {
                return Ok(());
            }
            Some(group) => format!(
                "it does not match the filter of group `{}`, so it stays a dead letter; change \
                 the filter, or redrive for all groups, which includes those that have \
                 acknowledged it",
                group.name
            ),
            None => format!(
                "it matches the filter of no group of `{name}`, so it stays a dead letter; change \
                 a filter first"
            ),
        };
        Err(ErrorCode::InvalidArgument
            .with(text)
            .detail("queue", name)
            .detail("reason", Reason::Unmatched.word()))
    }
}
