//! Reads a queue's backlog without seeking from the start of the index for each batch. That seek
//! visits every sent row that an old snapshot, such as a dump's, keeps from being vacuumed.
//!
//! Continuing after the last id is not enough. A transaction can commit late with ids on both sides
//! of it, and its second row would overtake its first. So one scan from the start lists the ids
//! that are committed, and later reads accept only those. Each row that must precede a listed row
//! is listed too, because it has a lower id and did not commit later.

use std::time::Duration;

use tokio::time::Instant;

use super::keys::LOOK_BACK;
use super::rows::{self, BATCH_ROWS_MAX, Head, Position};
use crate::database::{Database, Problem};

/// Maximum number of ids in the listings of all queues together, unless each has the minimum.
const IDS_MAX: usize = 50_000;

// A crash can bring deleted rows back, and behind a pooler the relay may not notice it. The next
// scan must find them while the broker still knows their keys.
const _: () = assert!(((IDS_MAX + IDS_MIN) as u64) < LOOK_BACK);

/// The number of ids that a queue's first scan asks for.
const IDS_MIN: usize = 4 * BATCH_ROWS_MAX;

/// How long a listing is used, and so how long a late commit waits for a scan.
const LIFETIME: Duration = Duration::from_secs(1);

/// If it is longer, a listing is used for this many times as long as scanning all backlogs takes.
const LIFETIME_IN_SCANS: u32 = 50;

/// The oldest rows of a queue at its last scan. The default value has none.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// In ascending order.
    ids: Vec<i64>,
    /// The first id of the last read, where the next one starts. Rows that were not deleted are
    /// therefore read again.
    from: i64,
    expires_at: Option<Instant>,
}

impl Listing {
    /// Returns the next rows of `queue`, or `None` if there are none. It lists the queue's ids
    /// again if the list has expired or lacks the next row. `listings` is the number of queues with
    /// a backlog, which share [`IDS_MAX`].
    pub(super) async fn next_head(
        &mut self,
        database: &Database,
        queue: &str,
        listings: usize,
    ) -> Result<Option<Head>, Problem> {
        let began = Instant::now();
        if self.expires_at.is_some_and(|at| began < at)
            && let Some(head) = self.read(database, queue).await?
        {
            return Ok(Some(head));
        }

        // Doubling keeps both the scans and the unused ids in proportion to the rows sent.
        let used = self.ids.partition_point(|id| *id < self.from) + BATCH_ROWS_MAX;
        let wanted = (2 * used).min(IDS_MAX / listings.max(1)).max(IDS_MIN);
        let ids = rows::list_ids(database, queue, wanted).await?;
        let Some(&from) = ids.first() else { return Ok(None) };
        let scans = began.elapsed().saturating_mul(u32::try_from(listings).unwrap_or(u32::MAX));
        let lifetime = LIFETIME.max(LIFETIME_IN_SCANS * scans);
        *self = Listing { ids, from, expires_at: Some(Instant::now() + lifetime) };
        self.read(database, queue).await
    }

    async fn read(&mut self, database: &Database, queue: &str) -> Result<Option<Head>, Problem> {
        let head = rows::find_head(database, Position::Within { queue, from: self.from }).await?;
        Ok(head.and_then(|head| self.accept(head)))
    }

    /// Cuts `head` before its first row that is not listed. Returns `None` if no row is left.
    fn accept(&mut self, mut head: Head) -> Option<Head> {
        let listed = head.rows.iter().take_while(|row| self.ids.binary_search(&row.id).is_ok());
        let listed = listed.count();
        // A scan that has found less than a batch ends the backlog. Otherwise the rows that commit
        // during each scan would cause the next one at once.
        head.is_cut = listed < head.rows.len() && self.ids.len() >= BATCH_ROWS_MAX;
        head.rows.truncate(listed);

        self.from = head.rows.first()?.id;
        Some(head)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::relay::rows::RowSummary;

    /// Returns the accepted ids of those that a read has found, and whether the backlog continues.
    fn accepted(listed: impl IntoIterator<Item = i64>, found: &[i64]) -> Option<(Vec<i64>, bool)> {
        let mut listing = Listing { ids: listed.into_iter().collect(), ..Listing::default() };
        let rows = found.iter().map(|&id| RowSummary { id, bytes: 1, has_key: false }).collect();
        let head =
            listing.accept(Head { queue: "a".to_owned(), age_ms: 0, rows, is_cut: false })?;
        Some((head.rows.iter().map(|row| row.id).collect(), head.is_cut))
    }

    #[test]
    fn a_read_ends_before_the_first_row_that_the_scan_has_not_seen() {
        let listed = || (1..1_000).filter(|id| *id != 4);
        assert_eq!(accepted(listed(), &[2, 3, 4, 5]), Some((vec![2, 3], true)));
        assert_eq!(accepted(listed(), &[4, 5]), None);
    }

    #[test]
    fn new_rows_after_a_scan_that_found_few_do_not_prolong_the_backlog() {
        assert_eq!(accepted([1, 2], &[1, 2, 3]), Some((vec![1, 2], false)));
    }
}
