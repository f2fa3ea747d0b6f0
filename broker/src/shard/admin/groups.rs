//! Administration of consumer groups: create, delete, seek, and commit an offset.
//!
//! It knows no leases. `delivery/new_groups.rs` creates all groups, also those that consumers name.

use qwerq_core::Body;
use qwerq_core::options::Mode;
use qwerq_proto::{ErrorCode, Opcode, wire};

use crate::session::Asker;
use crate::shard::Fault;
use crate::shard::connections::reply;
use crate::shard::lookup::{check_name, group_of, queue_of, start_of};

use super::Admin;

impl Admin<'_> {
    /// Answers GROUP_CREATE. `is_made`: the request was valid, and its group is committed.
    pub(in crate::shard) fn group_create(&mut self, asker: Asker, request: &wire::GroupRequest, is_made: bool) {
        let outcome = queue_of(self.state(), &request.queue).and_then(|queue| {
            check_name("group", &request.group)?;
            let exists = || format!("queue `{}` has a group `{}` already; `group seek` moves it", queue.name, request.group);
            if is_made { Ok(()) } else { Err(ErrorCode::GroupExists.with(exists())) }
        });
        self.reply(match outcome {
            Ok(()) => reply::frame(asker, Opcode::Done, &wire::Done::default()),
            Err(error) => reply::error(asker, &error),
        });
    }

    pub(in crate::shard) fn group_delete(&mut self, asker: Asker, request: &wire::GroupRequest) -> Result<(), Fault> {
        let outcome = group_of(self.state(), &request.queue, &request.group);
        let outcome = outcome.map(|(queue, group)| Body::GroupDeleted { queue: queue.id, group });
        self.commit_and_answer(asker, outcome)?;
        self.end_subscriptions();
        Ok(())
    }

    /// SEEK: a group begins anew somewhere else.
    pub(in crate::shard) fn seek(&mut self, asker: Asker, request: &wire::GroupRequest) -> Result<(), Fault> {
        // What was published and settled before comes first.
        self.commit()?;
        let outcome = group_of(self.state(), &request.queue, &request.group).and_then(|(queue, group)| {
            let Some(at) = request.start_at.as_ref().filter(|start| start.at.is_some()) else {
                return Err(ErrorCode::InvalidArgument.with("say where the group continues: beginning, end, an offset or a time"));
            };
            Ok(Body::Sought { queue: queue.id, group, to: start_of(queue, self.clock(), Some(at)) })
        });
        self.commit_and_answer(asker, outcome)
    }

    /// COMMIT_OFFSET: a group of a stream is done with everything up to an offset.
    pub(in crate::shard) fn commit_offset(&mut self, asker: Asker, commit: &wire::CommitOffset) -> Result<(), Fault> {
        self.commit()?;
        let outcome = group_of(self.state(), &commit.queue, &commit.group).and_then(|(queue, group)| {
            if queue.options.mode != Mode::Stream {
                return Err(ErrorCode::WrongMode
                    .with(format!("`{}` is a queue, and only streams have offsets to commit; acknowledge each message", queue.name)));
            }
            if commit.offset >= queue.next_seq() {
                return Err(ErrorCode::InvalidArgument.with(format!(
                    "offset {} is beyond the end of `{}`, which is {}",
                    commit.offset,
                    queue.name,
                    queue.next_seq()
                )));
            }
            Ok(Body::SettledThrough { queue: queue.id, group, through: commit.offset })
        });
        self.commit_and_answer(asker, outcome)
    }
}
