//! Applies a committed entry to the state and to the payload locations.
//!
//! Live commits, startup replay and `doctor` all use it. See also `State::apply` in the core.

use qwerq_core::entry::{Item, Origin};
use qwerq_core::{Applied, Body, Space, State};
use qwerq_storage::store::Location;

use super::deleted_queues;
use super::locations::Locations;

/// Applies one entry to the state, and updates the journal locations of the payloads that it adds
/// or removes. `locate` maps a range of the entry to its location.
pub(crate) fn apply_entry(
    state: &mut State,
    locations: &mut Locations,
    now: qwerq_core::Millis,
    body: Body,
    locate: impl Fn(&std::ops::Range<u32>) -> Location,
) -> Applied {
    let mut arriving = Vec::new();
    let stored =
        |state: &State, queue| state.queue(queue).map_or(0, |queue| queue.messages().count());
    let mut before = 0;
    match &body {
        Body::Publish(publish) => {
            let queue =
                state.queue(publish.queue).expect("admission checked that the queue exists");
            let located = |delayed: bool| {
                let items =
                    publish.items.iter().filter(move |item: &&Item| (item.due != 0) == delayed);
                items.map(|item| locate(&item.stored))
            };
            locations.add((queue.id, Space::Live), queue.next_seq(), located(false));
            locations.add((queue.id, Space::Delayed), queue.next_delayed(), located(true));
        }
        Body::Moved(moved) => {
            arriving = moved.items.iter().map(|item| locate(&item.stored)).collect()
        }
        Body::Finished(finished) => {
            arriving = finished.dead_letters.iter().map(|item| locate(&item.stored)).collect();
            if let Some(stream) =
                state.queue(finished.endings.queue).and_then(|queue| state.records(queue))
            {
                let records = state
                    .ending_now(&finished.endings)
                    .into_iter()
                    .filter_map(|at| finished.record(at));
                locations.add(
                    (stream.id, Space::Live),
                    stream.next_seq(),
                    records.map(|item| locate(&item.stored)),
                );
            }
        }
        Body::GroupDeleted { queue, .. }
        | Body::Sought { queue, .. }
        | Body::SettledThrough { queue, .. } => before = stored(state, *queue),
        Body::OffsetsRaised { .. } => locations.end_runs(),
        _ => {}
    }

    let applied = state.apply(qwerq_core::Entry { now, body });
    match &applied {
        Applied::Published { queue, replaced, .. } => {
            for number in replaced {
                locations.remove((*queue, Space::Delayed), *number..number + 1);
            }
        }
        Applied::Cancelled { queue, number } => {
            locations.remove((*queue, Space::Delayed), *number..number + 1)
        }
        Applied::Settled(settle) | Applied::FilteredOut(settle) => {
            forget_removed(state, locations, settle.queue, &settle.seqs)
        }
        Applied::Moved { origin, to, first, moved, .. } => {
            match origin {
                Origin::Due { queue, keys } | Origin::PartsFailed { queue, keys } => {
                    for key in keys {
                        locations.remove((*queue, Space::Delayed), key.number..key.number + 1);
                    }
                }
                Origin::Failed { queue, seqs, .. } | Origin::Redriven { from: queue, seqs, .. } => {
                    forget_removed(state, locations, *queue, seqs);
                }
                Origin::Invalid { .. } | Origin::Scheduled(_) | Origin::Reported { .. } => {}
            }
            locations.add((*to, Space::Live), *first, moved.iter().map(|at| arriving[*at]));
        }
        Applied::Removed { queue, seqs, .. } => forget_removed(state, locations, *queue, seqs),
        Applied::Floored { queue, to, delayed_to, .. } => {
            locations.remove((*queue, Space::Live), 0..*to);
            locations.remove((*queue, Space::Delayed), 0..*delayed_to);
            deleted_queues::free(state.take_deleted_queues());
        }
        Applied::Queue(queue) if state.queue(*queue).is_none() => {
            locations.drop_queue(*queue);
            locations.drop_queue(queue.records());
            deleted_queues::free(state.take_deleted_queues());
        }
        // This visits all locations of the queue, so it runs only if messages were removed.
        Applied::Group(queue, _)
        | Applied::Sought(queue, _)
        | Applied::SettledThrough(queue, _) => {
            if let Some(queue) =
                state.queue(*queue).filter(|queue| queue.messages().count() < before)
            {
                locations
                    .retain((queue.id, Space::Live), |seq| queue.messages().get(seq).is_some());
            }
        }
        _ => {}
    }
    applied
}

/// Forgets the locations of those `seqs` that are no longer stored.
fn forget_removed(
    state: &State,
    locations: &mut Locations,
    queue: qwerq_core::QueueId,
    seqs: &[qwerq_core::Seq],
) {
    let Some(messages) = state.queue(queue).map(qwerq_core::Queue::messages) else { return };
    // Messages are mostly settled in order, so remove them in runs.
    for run in seqs.chunk_by(|seq, next| seq + 1 == *next) {
        let mut seq = run[0];
        let end = run[0] + run.len() as u64;
        while seq < end {
            let stored = if messages.has(seq) {
                seq
            } else {
                messages.next_at(seq).map_or(end, |stored| stored.min(end))
            };
            if stored > seq {
                locations.remove((queue, Space::Live), seq..stored);
            }
            seq = stored + 1;
        }
    }
}
