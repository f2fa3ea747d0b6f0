//! Compares two states that must be equal after a crash, independently of any model.

use std::iter::successors;

use qwerq_core::{Queue, State};

/// Asserts that two states have the same clock, schedules, queues, messages and groups. `what`
/// names the two for the failure message.
pub(super) fn assert_same(left: &State, right: &State, what: &str) {
    assert_eq!(left.clock(), right.clock(), "{what}: clock");
    assert_eq!(left.epoch(), right.epoch(), "{what}: epoch");
    assert_eq!(left.wall_clock(), right.wall_clock(), "{what}: wall clock");
    assert_eq!(left.schedules(), right.schedules(), "{what}: schedules");
    assert_eq!(left.next_due(), right.next_due(), "{what}: next due time");

    let ids = |state: &State| Vec::from_iter(state.stored_queues().map(|queue| queue.id));
    assert_eq!(ids(left), ids(right), "{what}: queues");
    for (left, right) in left.stored_queues().zip(right.stored_queues()) {
        assert_same_queue(left, right, what);
    }
}

fn assert_same_queue(left: &Queue, right: &Queue, what: &str) {
    let name = &left.name;
    assert_eq!(left.name, right.name, "{what}: name of {:?}", left.id);
    assert_eq!(left.options, right.options, "{what}: options of {name}");
    assert_eq!(left.handler(), right.handler(), "{what}: handler of {name}");
    assert_eq!(left.next_seq(), right.next_seq(), "{what}: next seq of {name}");

    let messages = |queue: &Queue| {
        let messages = queue.messages();
        let seqs = successors(messages.next_at(0), |seq| messages.next_at(seq + 1));
        Vec::from_iter(seqs.map(|seq| (seq, messages.get(seq), queue.is_hidden_copy(seq))))
    };
    assert_eq!(messages(left), messages(right), "{what}: messages of {name}");

    let held_back = |queue: &Queue| {
        Vec::from_iter(messages(queue).into_iter().filter(|(seq, ..)| queue.is_held_back(*seq)))
    };
    assert_eq!(held_back(left), held_back(right), "{what}: held-back messages of {name}");

    let delayed = |queue: &Queue| Vec::from_iter(queue.delayed().iter());
    assert_eq!(delayed(left), delayed(right), "{what}: delayed messages of {name}");

    assert!(left.groups().keys().eq(right.groups().keys()), "{what}: groups of {name}");
    for (id, group) in left.groups() {
        let other = &right.groups()[id];
        assert_eq!(group.ack_floor(), other.ack_floor(), "{what}: floor of {name}/{id:?}");
        assert_eq!(group.attempts(), other.attempts(), "{what}: attempts of {name}/{id:?}");
        for seq in group.ack_floor()..left.next_seq() {
            assert_eq!(group.is_settled(seq), other.is_settled(seq), "{what}: {name}/{id:?} {seq}");
        }
    }
}
