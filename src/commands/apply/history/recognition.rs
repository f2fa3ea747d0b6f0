//! Finds the recorded file that a file continues, or that it only resembles.

use std::collections::BTreeSet;

use super::{Records, Tables, live};
use crate::broker::setup::Found;
use crate::commands::apply::record::{self, Record, Table};
use crate::commands::apply::wanted::Queue;

/// The queues that receive the dead letters of others. Unrelated files often declare the same one.
pub(super) type DeadLetterQueues<'a> = BTreeSet<&'a str>;

pub(super) fn dead_letter_queues<'a>(
    queues: &'a [Queue],
    found: &'a Found,
) -> DeadLetterQueues<'a> {
    let given = queues.iter().flat_map(|queue| &queue.options);
    let declared = given.filter_map(|(_, given)| given.value.as_ref());
    let stored = found.all().map(|setup| &setup.options);
    declared.chain(stored).filter_map(|options| options.dead_letter_queue.as_deref()).collect()
}

/// Counts the queues that both a recorded file and this one declare. Several files may list one
/// group, so groups count only for a file without queues of its own. A dead letter queue counts
/// only if the files have no other difference in their names.
pub(super) fn shared(records: &Records, tables: &Tables<'_>, dead: &DeadLetterQueues<'_>) -> usize {
    let has_same_queues = live(records).map(|(queue, _)| queue).eq(tables.keys().copied());
    let has_queues = live(records).any(|(_, record)| record.table.is_whole);
    let is_shared = |(queue, old): &(&str, &Record)| {
        let Some(new) = tables.get(queue) else { return false };
        if dead.contains(queue) && !has_same_queues {
            false
        } else if has_queues {
            let is_typed = |table: &Table| table.message_type.is_some();
            old.table.is_whole && new.is_whole && is_typed(&old.table) == is_typed(new)
        } else {
            !new.is_whole && record::groups(&new.settings).any(|group| old.has_group(group))
        }
    };
    live(records).filter(is_shared).count()
}

/// Whether a recorded file that shares no name with this one reappears in the queues that the broker
/// does not have yet: with a twin for each of its tables, or as some of its rpcs under another
/// prefix.
pub(super) fn is_renamed(
    records: &Records,
    tables: &Tables<'_>,
    dead: &DeadLetterQueues<'_>,
    found: &Found,
    owner: &str,
) -> bool {
    let is_common = |queue: &str| dead.contains(queue) && tables.contains_key(queue);
    let old: Vec<_> = live(records).filter(|(queue, _)| !is_common(queue)).collect();
    if old.iter().any(|(_, record)| record.table.is_whole) {
        let new: Vec<_> = tables.iter().filter(|(queue, _)| found.any(queue).is_none()).collect();
        let has_twin = |old: &Table| new.iter().any(|(_, new)| is_twin(old, new, owner));
        let has_moved = |(name, new): &(&&str, &Table)| {
            old.iter().any(|(queue, record)| is_same_rpc((queue, &record.table), (name, new)))
        };
        return old.iter().all(|(_, record)| !record.table.is_whole || has_twin(&record.table))
            || !new.is_empty() && new.iter().all(has_moved);
    }

    // Without an owner, this is what another team's first consumer looks like.
    let has_new_group = |(queue, _): &(&str, &Record)| {
        let (Some(table), Some(setup)) = (tables.get(queue), found.any(queue)) else {
            return false;
        };
        let mut groups = record::groups(&table.settings);
        !table.is_whole && groups.any(|group| !setup.groups.contains_key(group))
    };
    !owner.is_empty() && !old.is_empty() && old.iter().all(has_new_group)
}

/// Whether each table of a recorded file has a twin in this one, and a twin would create a schedule
/// that the recorded queue still has. The twins may exist already, as in the rollback of a rename.
pub(super) fn repeats_schedule(
    records: &Records,
    tables: &Tables<'_>,
    dead: &DeadLetterQueues<'_>,
    found: &Found,
    owner: &str,
) -> bool {
    let is_common = |queue: &str| dead.contains(queue) && tables.contains_key(queue);
    let has_schedule = |queue: &str, name: &str| {
        found.any(queue).is_some_and(|setup| setup.schedules.contains_key(name))
    };

    let mut is_repeated = false;
    for (queue, old) in live(records).filter(|(queue, it)| it.table.is_whole && !is_common(queue)) {
        let twins: Vec<_> =
            tables.iter().filter(|(_, new)| is_twin(&old.table, new, owner)).collect();
        if twins.is_empty() {
            return false;
        }
        is_repeated |= record::schedules(&old.table.settings)
            .filter(|name| has_schedule(queue, name))
            .any(|name| twins.iter().any(|(twin, _)| !has_schedule(twin, name)));
    }
    is_repeated
}

/// Whether two tables look like one queue under two names.
fn is_twin(old: &Table, new: &Table, owner: &str) -> bool {
    let has_same_schedules = record::schedule_keys(&old.settings).next().is_some()
        && record::schedule_keys(&old.settings).eq(record::schedule_keys(&new.settings));
    if !owner.is_empty() && has_same_schedules && old.message_type == new.message_type {
        return true;
    }

    let has_same_names = record::groups(&old.settings).eq(record::groups(&new.settings))
        && record::schedules(&old.settings).eq(record::schedules(&new.settings));
    if old.message_type.is_some() {
        return old.message_type == new.message_type && has_same_names;
    }

    // The same options alone are common between teams.
    let mut names = record::groups(&old.settings).chain(record::schedules(&old.settings));
    old.digest == new.digest && (names.next().is_some() || !owner.is_empty())
}

/// Whether two queues are rpcs with the same method and request type. Unrelated services share the
/// well-known types, so those do not count.
fn is_same_rpc((old_name, old): (&str, &Table), (new_name, new): (&str, &Table)) -> bool {
    let [old_method, new_method] = [old_name, new_name].map(|name| name.rsplit('.').next());
    let own_type = old.message_type.as_ref().filter(|name| !name.starts_with("google.protobuf."));
    old.is_rpc
        && new.is_rpc
        && old_method == new_method
        && own_type.is_some_and(|name| new.message_type.as_ref() == Some(name))
}

/// Whether a recorded file names exactly the queues and groups that this one does.
pub(super) fn has_same_names(records: &Records, queues: &[Queue]) -> bool {
    let is_recorded = |queue: &Queue| {
        let groups: BTreeSet<_> = queue.groups.iter().map(|group| &group.name).collect();
        records.get(&queue.name).is_some_and(|it| record::groups(&it.table.settings).eq(groups))
    };
    live(records).count() == queues.len() && queues.iter().all(is_recorded)
}
