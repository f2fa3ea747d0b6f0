//! The size limits of a stream at scale: many events, large batches, and events that are stuck.

use qwerq_core::entry::{Item, Publish, Settle};
use qwerq_core::options::{Mode, OnFull};
use qwerq_core::{
    Body, Dispatch, Entry, GroupId, Properties, Proposal, QueueId, QueueOptions, Seq, State,
};

const STREAM: QueueId = QueueId(0);
const GROUP: GroupId = GroupId(0);

struct Stream {
    state: State,
    dispatch: Dispatch,
}

impl Stream {
    fn new(limits: QueueOptions) -> Stream {
        let state = State::default();
        let mut stream = Stream { dispatch: Dispatch::new(&state, 1), state };
        let options = QueueOptions { mode: Mode::Stream, on_full: OnFull::DropSettled, ..limits };
        stream.apply(stream.state.create_queue("events", options));
        stream.apply(stream.state.create_group(STREAM, "g", 0));
        stream
    }

    fn apply(&mut self, body: Body) {
        let applied = self.state.apply(Entry { now: 1, body });
        self.dispatch.applied(&self.state, 1, &applied);
    }

    fn queue(&self) -> &qwerq_core::Queue {
        self.state.queue(STREAM).expect("it was created")
    }

    /// Publishes a batch, settles its events except for the stuck ones, and runs one check.
    fn turn(&mut self, count: usize, size: u32, is_stuck: impl Fn(Seq) -> bool) {
        let item = Item {
            size,
            properties: Properties::PLAIN,
            due: 0,
            stored: 0..1,
            dedup: None,
            delay_key: None,
            relation: None,
            uniqueness: None,
        };
        let first = self.queue().next_seq();
        self.apply(Body::Publish(Publish { queue: STREAM, items: vec![item; count] }));
        let seqs = (first..self.queue().next_seq()).filter(|seq| !is_stuck(*seq)).collect();
        self.apply(Body::Settle(Settle { queue: STREAM, group: GROUP, seqs }));

        for proposal in self.dispatch.tick(&self.state, 1) {
            self.apply(match proposal {
                Proposal::Floor { queue, to } => Body::Floor { queue, to },
                Proposal::Remove { queue, seqs, .. } => Body::Removed { queue, seqs },
                other => panic!("unexpected {other:?}"),
            });
        }
    }
}

#[test]
fn a_million_events_pass_stuck_ones_and_the_group_misses_none() {
    let mut stream =
        Stream::new(QueueOptions { max_messages: 200_000, ..QueueOptions::for_new_queues() });
    for _ in 0..10_000 {
        stream.turn(100, 10, |seq| seq % 10 == 0);
        assert!(stream.queue().stored_messages() <= 200_000);
    }

    let queue = stream.queue();
    assert_eq!((queue.first_seq(), queue.counted().messages), (0, 100_000));
    assert_eq!(queue.groups()[&GROUP].skipped(), 0);
    stream.state.check_invariants();
}

#[test]
fn batches_beyond_the_size_of_a_check_do_not_grow_the_stream() {
    let mut stream =
        Stream::new(QueueOptions { max_messages: 50_000, ..QueueOptions::for_new_queues() });
    for _ in 0..15 {
        stream.turn(40_000, 10, |seq| seq == 0);
        assert!(stream.queue().stored_messages() <= 50_000 + 2 * 40_000);
    }

    // Few large events replace many small ones.
    let mut stream =
        Stream::new(QueueOptions { max_bytes: 400_000, ..QueueOptions::for_new_queues() });
    stream.turn(400_000, 1, |seq| seq == 0);
    for _ in 0..15 {
        stream.turn(1, 50_000, |_| false);
        assert!(stream.queue().stored_bytes() <= 400_000 + 2 * 50_000);
    }
}
