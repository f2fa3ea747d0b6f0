//! Large backlogs are handled in bounded steps. These tests count steps and proposals, and never
//! measure time.

use qwerq_core::dispatch::{Bounds, GroupKey, Subscribe};
use qwerq_core::entry::{Item, Publish, Settle};
use qwerq_core::stored::key_hash;
use qwerq_core::{
    Body, Dispatch, Entry, GroupId, Millis, NewMessage, Pending, Properties, Proposal, QueueId,
    QueueOptions, Seq, SessionId, State, SubscriptionKey,
};

const KEY: GroupKey = GroupKey { queue: QueueId(0), group: GroupId(0) };

/// The messages of a large backlog.
const MANY: u64 = 60_000;

/// How many messages a step of these tests may examine.
const STEP: u64 = 5_000;

struct Core {
    state: State,
    dispatch: Dispatch,
    now: Millis,
    pulls: u64,
}

impl Core {
    /// Creates `queues` queues, each with one group whose id equals the queue's.
    fn new(queues: u32) -> Core {
        let state = State::default();
        let mut core = Core { dispatch: Dispatch::new(&state, 1), state, now: 1, pulls: 0 };
        core.dispatch.set_step(STEP);
        for queue in 0..queues {
            core.commit(
                core.state.create_queue(&format!("q{queue}"), QueueOptions::for_new_queues()),
            );
            core.commit(core.state.create_group(QueueId(queue), "g", 0));
        }
        core
    }

    fn commit(&mut self, body: Body) {
        let applied = self.state.apply(Entry { now: self.now, body });
        self.dispatch.applied(&self.state, self.now, &applied);
    }

    fn publish(&mut self, queue: QueueId, count: u64, properties: impl Fn(u64) -> Properties) {
        let item = |number| Item {
            size: 1,
            properties: properties(number),
            due: 0,
            stored: 0..1,
            dedup: None,
            delay_key: None,
            relation: None,
            uniqueness: None,
        };
        self.commit(Body::Publish(Publish { queue, items: (0..count).map(item).collect() }));
    }

    /// Sorts the group. Returns how many further steps that took.
    fn sort(&mut self) -> u64 {
        let mut steps = 0;
        self.dispatch.next_step();
        while self.dispatch.sort_group(&self.state, self.now, KEY) {
            self.dispatch.next_step();
            steps += 1;
        }
        self.dispatch.check_invariants(&self.state);
        steps
    }

    /// The proposals of each tick, until no tick is due.
    fn ticks(&mut self) -> Vec<Vec<Proposal>> {
        let mut ticks = Vec::new();
        while self.dispatch.next_deadline().is_some_and(|at| at <= self.now) {
            ticks.push(self.dispatch.tick(&self.state, self.now));
        }
        ticks
    }

    fn pull(&mut self, messages: u32) -> Vec<Seq> {
        self.pulls += 1;
        let key = SubscriptionKey::pull(SessionId(1), self.pulls);
        let bounds = Bounds { messages, bytes: u64::MAX };
        self.dispatch.open_pull(
            key,
            &Subscribe { group: KEY, bounds, concurrency: 1, visibility_timeout_ms: 30_000 },
            false,
        );
        let seqs = std::iter::from_fn(|| self.dispatch.pull(&self.state, self.now, key))
            .map(|delivery| delivery.seq)
            .collect();
        self.dispatch.close_pull(key);
        seqs
    }

    fn settle(&mut self, seqs: impl IntoIterator<Item = Seq>) {
        self.commit(Body::Settle(Settle {
            queue: KEY.queue,
            group: KEY.group,
            seqs: seqs.into_iter().collect(),
        }));
    }

    fn waiting_for_keys(&self) -> u64 {
        let queue = self.state.queue(KEY.queue).expect("the test has created it");
        self.dispatch.waiting_for_keys(queue, &queue.groups()[&KEY.group])
    }
}

fn in_lane(key: u64) -> Properties {
    Properties { key, lane: key_hash("a"), ..Properties::PLAIN }
}

/// A sorted group with many keys, each with two messages, of which the first is purged.
fn purged_under_held_keys() -> Core {
    let mut core = Core::new(1);
    core.publish(KEY.queue, 2 * MANY, |number| in_lane(1 + number % MANY));
    assert!(core.sort() >= 2 * MANY / STEP - 1);
    core.ticks();
    core.commit(Body::Purged { queue: KEY.queue, to: MANY, delayed_to: 0 });
    core
}

#[test]
fn ticks_release_the_keys_of_purged_messages_although_nobody_consumes() {
    let mut core = purged_under_held_keys();
    assert!(core.waiting_for_keys() >= MANY - STEP, "the purge itself releases only a few");
    assert!(core.ticks().len() as u64 >= MANY / STEP - 1);
    assert_eq!(core.waiting_for_keys(), 0);
}

#[test]
fn a_group_delivers_nothing_out_of_order_while_it_releases_keys() {
    let mut core = purged_under_held_keys();
    core.publish(KEY.queue, 1, |_| in_lane(0));
    assert_eq!(core.pull(3), []);
    assert!(core.sort() >= MANY / STEP);
    assert_eq!(core.pull(3), [MANY, MANY + 1, MANY + 2]);
}

#[test]
fn ticks_free_the_keys_that_a_seek_leaves() {
    let mut core = Core::new(1);
    core.publish(KEY.queue, MANY, |number| in_lane(1 + number));
    core.sort();
    core.ticks();
    core.commit(Body::Sought { queue: KEY.queue, group: KEY.group, to: 0 });
    assert!(core.ticks().len() >= 3);
    core.sort();
    assert_eq!(core.pull(2), [0, 1]);
}

#[test]
fn a_key_passes_over_many_settled_messages_in_steps() {
    let mut core = Core::new(1);
    core.publish(KEY.queue, MANY + 1, |_| in_lane(7));
    core.sort();
    core.settle(1..MANY);
    core.settle([0]);
    assert!(core.sort() >= MANY / STEP - 2);
    assert_eq!(core.pull(3), [MANY]);
}

#[test]
fn a_large_lane_is_tidied_in_steps_and_keeps_the_rest_in_order() {
    let mut core = Core::new(1);
    core.publish(KEY.queue, MANY, |_| in_lane(0));
    core.sort();
    let stays = |seq: &Seq| seq.is_multiple_of(1_000) || seq % 4_096 < 2;
    core.settle((0..MANY).filter(|seq| !stays(seq)));
    assert!(core.sort() >= MANY / (2 * STEP));
    assert_eq!(core.pull(1_000), Vec::from_iter((0..MANY).filter(stays)));
}

#[test]
fn a_tick_expires_a_bounded_number_of_messages_of_all_queues_together() {
    let mut core = Core::new(100);
    (0..100).for_each(|queue| {
        core.publish(QueueId(queue), MANY / 100, |_| Properties {
            expires_at: 5,
            ..Properties::PLAIN
        })
    });
    core.now = 5;
    let ticks = core.ticks();
    assert!(ticks.iter().all(|proposals| proposals.len() < 10_000));
    assert_eq!(ticks.iter().map(Vec::len).sum::<usize>() as u64, MANY);
}

#[test]
fn a_sweep_also_counts_the_messages_for_which_it_proposes_nothing() {
    let mut core = Core::new(1);
    core.commit(core.state.create_group(KEY.queue, "h", 0));
    core.publish(KEY.queue, MANY, |_| Properties { expires_at: 5, ..Properties::PLAIN });
    core.now = 5;
    core.ticks();
    // A new group begins the sweep again, while all its proposals are still on their way to the
    // disk.
    core.commit(core.state.create_group(KEY.queue, "i", MANY));
    let ticks = core.ticks();
    assert!(ticks.len() as u64 >= MANY / 10_000 && ticks.iter().all(Vec::is_empty));
}

#[test]
fn a_new_lane_limit_holds_at_once_for_what_is_stored_and_not_purged() {
    for purged in [0, 10, 2_990] {
        let mut core = Core::new(1);
        core.publish(KEY.queue, 3_000, |number| {
            if number % 2 == 0 { in_lane(0) } else { Properties::PLAIN }
        });
        core.commit(Body::Purged { queue: KEY.queue, to: purged, delayed_to: 0 });
        for (room, lane) in [(0, "a"), (1, "a"), (0, ""), (1, "")] {
            let options = QueueOptions {
                lane_max_messages: (3_000 - purged) / 2 + room,
                ..QueueOptions::for_new_queues()
            };
            core.commit(Body::QueueUpdated { queue: KEY.queue, options });
            let queue = core.state.queue(KEY.queue).expect("the test has created it");
            let admission = queue.admit(
                &Pending::default(),
                1,
                &NewMessage { size: 1, lane, idempotency_key: "" },
            );
            assert_eq!(admission.is_ok(), room == 1, "lane `{lane}` after a purge of {purged}");
        }
    }
}
