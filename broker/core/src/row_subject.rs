//! What a row is about, in an operator's words. `row.rs` lists the rows.

use crate::ids::{GroupId, QueueId};
use crate::row::{SCHEDULE, SCHEDULE_PROGRESS};
use crate::state::State;

impl State {
    /// Names what the row with this key holds, such as `queue orders: the schedule nightly`.
    #[must_use]
    pub fn subject_of_row(&self, key: &[u8]) -> String {
        match key {
            [b'T', name @ ..] => Some(format!("token {}", String::from_utf8_lossy(name))),
            [b'Q', a, b, c, d, part, rest @ ..] => self.subject_of_part(QueueId(u32::from_be_bytes([*a, *b, *c, *d])), *part, rest),
            _ => None,
        }
        .unwrap_or_else(|| "data of a later version".to_owned())
    }

    fn subject_of_part(&self, id: QueueId, part: u8, rest: &[u8]) -> Option<String> {
        let queue = self.queue(id)?;
        let group = rest.try_into().ok().and_then(|id| queue.groups().get(&GroupId(u32::from_be_bytes(id)))).map(|group| &group.name);
        let what = match (part, group) {
            (0, _) => "its options, its labels, or its use through the SQS port".to_owned(),
            (1 | 30, _) => "its contract".to_owned(),
            (2, Some(group)) => format!("the filter of group {group}"),
            (3, _) => "messages with a lane or a priority".to_owned(),
            (5, _) => "delayed messages with a lane, a priority or a delay key".to_owned(),
            (7, Some(group)) => format!("a pause, a lane or an own option of group {group} (the value `inherit` removes an option)"),
            (7, None) => "its pause, or a pause or limit of a lane".to_owned(),
            (SCHEDULE | SCHEDULE_PROGRESS, _) => format!("the schedule {}", String::from_utf8_lossy(rest)),
            _ => "other data".to_owned(),
        };
        Some(format!("queue {}: {what}", queue.name))
    }
}
