//! Explains a queue in which most messages expire before they are handled.

use qwerq_core::Queue;
use qwerq_proto::duration;

use crate::problems::{Report, remedy};
use crate::quantity::{count, counted};
use crate::shard::inspect::View;

impl View<'_> {
    pub(super) fn expiring(&self, report: &mut Report, queue: &Queue, expired: u64) {
        let activity = self.activities.get(queue.id);
        let acked = activity.acked - activity.acked_before_expiry;
        report.since(self.clock.wall_at(activity.expired.first_at)).detail("expired", expired);
        report.text(" loses most messages before they are handled").end_title(": ");
        report.highlight(counted(expired, "message has", "messages have"));
        report.text(format!(" expired, and {} acknowledged.", count(acked)));
        report.text(match queue.options.message_ttl_ms {
            0 => " Add consumers, or publish with a longer time to live.".to_owned(),
            ms => format!(
                " Add consumers, or raise message_ttl, which is {}.",
                duration::format_ms(ms)
            ),
        });
        report.remedy(remedy::of_queue("explain", "Explain", &queue.name));
    }
}
