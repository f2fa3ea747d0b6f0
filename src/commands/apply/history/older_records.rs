//! Finds a file's records among those of 0.2.0, which could tell several files of one owner apart.
//!
//! The file takes them over if they share one of its own queues or groups. All others stay foreign,
//! so that an upgrade does not make a team's other files look like queues that this one has dropped.

use super::{Records, Tables, live};
use crate::broker::setup::Found;
use crate::commands::apply::record::{self, Record, Table};

/// Whether the records of one older file are those of the file with these `tables`.
pub(super) fn are_own(records: &Records, tables: &Tables<'_>, found: &Found) -> bool {
    // Unrelated files often declare the same dead letter queue, or list the same group.
    let takes_dead_letters =
        |queue: &str| found.all().any(|source| source.options.dead_letter_queue() == queue);
    let has_same_queues = live(records).map(|(queue, _)| queue).eq(tables.keys().copied());
    let has_queues = live(records).any(|(_, record)| record.table.is_whole);

    let is_shared = |(queue, old): (&str, &Record)| {
        let Some(new) = tables.get(queue) else { return false };
        if !has_queues {
            return !new.is_whole && record::groups(&new.settings).any(|it| old.has_group(it));
        }
        let is_typed = |table: &Table| table.message_type.is_some();
        old.table.is_whole
            && new.is_whole
            && is_typed(&old.table) == is_typed(new)
            && (has_same_queues || !takes_dead_letters(queue))
    };
    live(records).any(is_shared)
}
