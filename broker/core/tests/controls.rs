//! Tests the stored bytes and the lifetime of pauses, group options and lane exceptions.

#[path = "support/rows.rs"]
mod rows;

use std::collections::BTreeMap;

use qwerq_core::controls::{Control, Controls, GroupOptions, LaneException, OwnLimits, Pause};
use qwerq_core::{Body, Entry, GroupId, Millis, QueueId, QueueOptions, Rate, State};

const QUEUE: QueueId = QueueId(0);
const GROUP: GroupId = GroupId(0);

/// A state, and the rows that its checkpoints have written.
#[derive(Default)]
struct Stored {
    state: State,
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Stored {
    fn with_group() -> Stored {
        let mut stored = Stored::default();
        stored.apply(0, stored.state.create_queue("orders", QueueOptions::for_new_queues()));
        stored.apply(0, stored.state.create_group(QUEUE, "crm", 0));
        stored
    }

    /// Encodes, decodes and applies an entry.
    fn apply(&mut self, now: Millis, body: Body) {
        let kind = body.kind();
        let mut bytes = Vec::new();
        Entry { now, body }.encode(&mut bytes);
        self.state.apply(Entry::decode(kind, &bytes).expect("it was just encoded"));
    }

    fn control(&mut self, now: Millis, group: Option<GroupId>, control: Control) {
        self.apply(now, Body::Controlled { queue: QUEUE, group, control });
    }

    /// Takes a checkpoint, and reloads the state from its rows.
    fn restart(&mut self) {
        rows::write(&mut self.rows, self.state.take_changes().rows);
        self.state = State::default();
        for (key, value) in &self.rows {
            self.state.load(key, value).expect("a row that was written can be read");
        }
        self.state.loaded();
    }

    fn controls(&self, group: Option<GroupId>) -> Controls {
        self.state.queue(QUEUE).and_then(|queue| queue.controls(group)).expect("it exists").clone()
    }

    /// Returns the values of the rows that store controls.
    fn control_rows(&self) -> Vec<&[u8]> {
        self.rows
            .iter()
            .filter(|(key, _)| key.starts_with(b"Q\0\0\0\0\x07"))
            .map(|(_, value)| &value[..])
            .collect()
    }
}

fn lane(name: &str, max_in_flight: Option<u64>, pause: Pause) -> Control {
    Control::Lane(LaneException {
        name: name.to_owned(),
        limits: OwnLimits { max_in_flight, rate: None, burst: None },
        pause,
    })
}

/// Returns a state with controls of every kind, on the queue and on its group.
fn controlled() -> Stored {
    let mut stored = Stored::with_group();
    let options = GroupOptions {
        limits: OwnLimits {
            max_in_flight: Some(5),
            rate: Some(Some(Rate { count: 3, span_ms: 100 })),
            burst: None,
        },
        lane_limits: OwnLimits { max_in_flight: Some(0), rate: Some(None), burst: None },
        max_deliveries: Some(9),
        retry_backoff_ms: Some((1, 2)),
        visibility_timeout_ms: None,
    };
    stored.control(1, None, Control::Pause(Pause(100)));
    stored.control(1, Some(GROUP), Control::Options(options));
    stored.control(1, Some(GROUP), lane("a", Some(7), Pause(50)));
    stored.restart();
    stored
}

#[test]
fn the_rows_of_controls_are_pinned() {
    let stored = controlled();
    let of_queue = [14, 100, 0, 0, 0, 0, 0, 0, 0, 0];
    let limits = [1, 5, 1, 3, 100];
    let lane_limits = [1, 0, 1, 0, 0];
    let retries = [1, 9, 1, 1, 2, 0];
    let lanes = [1, 1, b'a', 1, 7, 0, 50];
    assert_eq!(
        stored.control_rows(),
        [&of_queue[..], &[&[14, 0][..], &limits, &lane_limits, &retries, &lanes].concat()]
    );
}

#[test]
fn controls_outlive_a_restart_a_seek_and_a_purge() {
    let mut stored = controlled();
    stored.control(2, None, lane("", None, Pause::UNTIL_RESUMED));
    let before = [stored.controls(None), stored.controls(Some(GROUP))];
    assert_eq!(before.each_ref().map(|controls| controls.lanes.len()), [1, 1]);
    stored.apply(3, Body::Sought { queue: QUEUE, group: GROUP, to: 0 });
    stored.apply(3, Body::Purged { queue: QUEUE, to: 0, delayed_to: 0 });
    stored.restart();
    assert_eq!([stored.controls(None), stored.controls(Some(GROUP))], before);
}

#[test]
fn controls_are_deleted_with_their_group_or_queue() {
    let mut stored = controlled();
    stored.apply(2, Body::GroupDeleted { queue: QUEUE, group: GROUP });
    stored.control(2, Some(GROUP), Control::Pause(Pause::UNTIL_RESUMED));
    stored.apply(2, stored.state.create_group(QUEUE, "crm", 0));
    stored.restart();
    assert_eq!(
        (stored.control_rows().len(), stored.controls(Some(GroupId(1)))),
        (1, Controls::default())
    );
    stored.control(3, Some(GroupId(1)), Control::Pause(Pause::UNTIL_RESUMED));
    stored.apply(3, Body::QueueDeleted { queue: QUEUE });
    stored.restart();
    assert!(stored.control_rows().is_empty());
}

#[test]
fn expired_and_empty_controls_are_not_stored() {
    let mut stored = controlled();
    stored.control(100, None, lane("b", None, Pause(100)));
    stored.control(100, Some(GROUP), lane("a", None, Pause(50)));
    stored.control(100, Some(GROUP), Control::Options(GroupOptions::default()));
    stored.restart();
    assert!(stored.control_rows().is_empty(), "{:?}", stored.control_rows());
}
