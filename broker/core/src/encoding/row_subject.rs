//! Describes a store row in terms that an operator understands. `row.rs` lists the rows.

use qwerq_proto::name::HANDLER_SUFFIX;

use crate::encoding::format::Format;
use crate::encoding::row::{QueueRow, RowKind};
use crate::ids::{GroupId, QueueId};
use crate::state::State;

impl State {
    /// Describes the feature that requires `format` in the row with this key, such as `queue
    /// orders: the schedule nightly`.
    #[must_use]
    pub fn subject_of_row(&self, key: &[u8], format: Format) -> String {
        match key {
            [kind, name @ ..] if *kind == RowKind::Token.byte() => {
                Some(format!("token {}", String::from_utf8_lossy(name)))
            }
            [kind, a, b, c, d, part, rest @ ..] if *kind == RowKind::Queue.byte() => self
                .subject_of_part(
                    QueueId(u32::from_be_bytes([*a, *b, *c, *d])),
                    *part,
                    rest,
                    format,
                ),
            _ => None,
        }
        .unwrap_or_else(|| "data of a later version".to_owned())
    }

    fn subject_of_part(
        &self,
        id: QueueId,
        part: u8,
        rest: &[u8],
        format: Format,
    ) -> Option<String> {
        let queue = self.queue(id.owner())?;
        if let Some(handler) = queue.handler() {
            let (queue, group) = self.source_of(handler)?;
            return Some(format!(
                "queue {0}: the dead letter handler of group {1} (`qwer-q group delete {0} -g \
                 {1}{HANDLER_SUFFIX}` removes it)",
                queue.name, group.name
            ));
        }

        let group = rest
            .try_into()
            .ok()
            .and_then(|id| queue.groups().get(&GroupId(u32::from_be_bytes(id))))
            .map(|group| &group.name);
        let what = match (QueueRow::from_byte(part), group) {
            _ if id.is_records() => {
                "its records of finished messages (`--keep-finished none` erases them)".to_owned()
            }
            (Some(QueueRow::Queue), _) => {
                "its options, its labels, or its use through the SQS port".to_owned()
            }
            (Some(QueueRow::SchemaVersion | QueueRow::SchemaMarks), _) => "its contract".to_owned(),
            (Some(QueueRow::Group), Some(group)) if format >= Format::V0_1_2 => format!(
                "the stored lease of a job that was running in group {group} (start the broker \
                 and let the job finish; without its worker, the lease ends after 10 s)"
            ),
            (Some(QueueRow::Group), Some(group)) if format >= Format::V0_1_1 => format!(
                "the stored leases of SQS receives in group {group} (wait until their messages \
                 are deleted or visible again)"
            ),
            (Some(QueueRow::Group), Some(group)) => format!("the filter of group {group}"),
            (Some(QueueRow::Chunk | QueueRow::Delayed), _) if format >= Format::V0_1_1 => {
                "messages published with `--find-by` or `--keep-finished`".to_owned()
            }
            (Some(QueueRow::Chunk), _) => "messages with a lane or a priority".to_owned(),
            (Some(QueueRow::Delayed), _) => {
                "delayed messages with a lane, a priority or a delay key".to_owned()
            }
            (Some(QueueRow::HiddenCopies), _) => {
                "its hidden redriven copies (`--redrive-scope stream` reveals them)".to_owned()
            }
            (Some(QueueRow::KeyBlock), _) => {
                "more than a million idempotency keys (wait until they expire)".to_owned()
            }
            (Some(QueueRow::Relation | QueueRow::Member), _) => {
                "messages that have a max_delay, wait for parts, or are parts".to_owned()
            }
            (Some(QueueRow::Controls), Some(group)) => {
                format!(
                    "a pause, a lane or an own option of group {group} (the value `inherit` \
                     removes an option)"
                )
            }
            (Some(QueueRow::Controls), None) => {
                "its pause, or a pause or limit of a lane".to_owned()
            }
            (Some(QueueRow::Schedule | QueueRow::ScheduleProgress), _) => {
                format!("the schedule {}", String::from_utf8_lossy(rest))
            }
            _ => "other data".to_owned(),
        };
        Some(format!("queue {}: {what}", queue.name))
    }
}
