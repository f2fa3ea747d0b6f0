//! Reads the records of a queue's finished messages page by page, the newest first. Reports search
//! progress, and the reason for an empty result, on stderr.

use qwerq::Client;
use qwerq_json::Findings;
use qwerq_proto::wire;

use crate::failure::Failure;
use crate::output::note;
use crate::output::search::SearchReport;

/// Records per request.
const PAGE: u32 = 256;

/// A paginated listing of finished-message records.
pub struct RecordPages {
    /// The next request, or `None` after the last page.
    list: Option<wire::RecordList>,
    /// How many records are still wanted.
    left: u64,
    /// Shows the progress of a search with a filter.
    pub report: SearchReport,
}

impl RecordPages {
    /// Starts a listing of at most `count` of the records that `list` selects.
    pub fn new(list: wire::RecordList, count: u64) -> RecordPages {
        RecordPages { list: Some(list), left: count, report: SearchReport::new() }
    }

    /// Fetches the next page, or returns `None` at the end. A filtered page may be empty even if
    /// more follow.
    pub async fn next_page(
        &mut self,
        client: &Client,
    ) -> Result<Option<Vec<wire::Tracked>>, Failure> {
        let Some(list) = self.list.as_mut().filter(|_| self.left > 0) else { return Ok(None) };
        list.max = u32::try_from(self.left).map_or(PAGE, |left| left.min(PAGE));
        let page = client
            .list_records(list)
            .await
            .map_err(|error| super::failure(error, Some(&list.queue)))?;
        if page.info.is_none() {
            let queue = client
                .queue_info(&list.queue)
                .await
                .map_err(|error| super::failure(error, Some(&list.queue)))?;
            note(format!(
                "queue {} keeps no records of finished messages; {}",
                list.queue,
                Findings::advice_for(&queue)
            ));
        }

        if let Some(step) = &page.searched {
            self.report.step(step);
        }
        self.left = self.left.saturating_sub(page.records.len() as u64);
        list.before = page.next;
        self.list.take_if(|list| list.before.is_none());
        Ok(Some(page.records))
    }

    /// Returns whether the listing reached its count limit before the oldest record.
    pub fn has_more(&self) -> bool {
        self.list.is_some()
    }
}
