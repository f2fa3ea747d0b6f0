//! Reads a queue's backlog without seeking from the start of the index for each batch. That seek
//! visits every sent row that an old snapshot, such as a dump's, keeps from being vacuumed.
//!
//! Continuing after the last id is not enough. A transaction can commit late with ids on both sides
//! of it, and its second row would overtake its first. So one scan from the start lists the ids
//! that are committed, and later reads accept only those. Each row that must precede a listed row
//! is listed too, because it has a lower id and did not commit later.

use super::rows::{self, BATCH_ROWS_MAX, Head, Position};
use crate::database::{Database, Problem};

/// Maximum number of ids in the listings of all queues together, unless each has the minimum.
const IDS_MAX: usize = 100_000;

/// The number of ids that a queue's first scan asks for.
const IDS_MIN: usize = 4 * BATCH_ROWS_MAX;

/// The oldest rows of a queue at its last scan. The default value has none.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// In ascending order.
    ids: Vec<i64>,
    /// The first id of the last read.
    head: i64,
    /// Where the next read starts: at the batch before `head`. A crash can undo a delete until the
    /// next claim commits, and behind a pooler the relay may not notice that crash.
    from: i64,
}

impl Listing {
    /// Returns the next rows of `queue`, or `None` if there are none. It scans again when it reaches
    /// a row that is not listed. `listings` is the number of queues that have a listing.
    pub(super) async fn next_head(
        &mut self,
        database: &Database,
        queue: &str,
        listings: usize,
    ) -> Result<Option<Head>, Problem> {
        if let Some(head) = self.read(database, queue).await? {
            return Ok(Some(head));
        }

        // Doubling keeps both the scans and the unused ids in proportion to the rows sent.
        let used = self.ids.partition_point(|id| *id < self.head) + BATCH_ROWS_MAX;
        let wanted = (2 * used).min(IDS_MAX / listings.max(1)).max(IDS_MIN);
        let ids = rows::list_ids(database, queue, wanted).await?;
        let first = ids.first().copied().unwrap_or_default();
        *self = Listing { ids, head: first, from: first };
        self.read(database, queue).await
    }

    async fn read(&mut self, database: &Database, queue: &str) -> Result<Option<Head>, Problem> {
        if self.ids.is_empty() {
            return Ok(None);
        }
        let head = rows::find_head(database, Position::Within { queue, from: self.from }).await?;
        Ok(head.and_then(|head| self.accept(head)))
    }

    /// Cuts `head` before its first row that is not listed. Returns `None` if no row is left.
    fn accept(&mut self, mut head: Head) -> Option<Head> {
        let listed = head.rows.iter().take_while(|row| self.ids.binary_search(&row.id).is_ok());
        let listed = listed.count();
        head.is_cut = listed < head.rows.len();
        head.rows.truncate(listed);

        let first = head.rows.first()?.id;
        if first > self.head {
            self.from = self.head;
        }
        self.head = first;
        Some(head)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::relay::rows::RowSummary;

    /// Returns the ids that `listing` accepts of those that a read has found.
    fn accepted(listing: &mut Listing, found: &[i64]) -> Vec<i64> {
        let rows = found.iter().map(|&id| RowSummary { id, bytes: 1, has_key: false }).collect();
        let head = listing.accept(Head { queue: "a".to_owned(), age_ms: 0, rows, is_cut: false });
        head.iter().flat_map(|head| &head.rows).map(|row| row.id).collect()
    }

    #[test]
    fn a_read_ends_before_the_first_row_that_the_scan_has_not_seen() {
        let mut listing = Listing { ids: vec![2, 3, 5], head: 2, from: 2 };
        assert_eq!(accepted(&mut listing, &[2, 3, 4, 5]), [2, 3]);
        assert!(accepted(&mut listing, &[4, 5]).is_empty());
    }

    #[test]
    fn a_read_covers_the_last_two_batches_whose_deletes_a_crash_may_have_undone() {
        let mut listing = Listing { ids: (1..=8).collect(), head: 1, from: 1 };
        for (found, from) in [([1, 2], 1), ([3, 4], 1), ([5, 6], 3), ([3, 4], 3), ([7, 8], 3)] {
            assert_eq!(accepted(&mut listing, &found), found);
            assert_eq!(listing.from, from);
        }
    }
}
