//! Tests of the history on a shard whose clock skips hours and weeks. `tests/http/rest/history.rs`
//! tests the real binary.

use prost::Message;
use qwerq_core::{Millis, QueueId};
use qwerq_proto::{Opcode, wire};
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::marks::{ALIKE_MAX, Kind, MARKS_MAX, Mark, Marks};
use super::series::{HOUR, STEP_MS, Series, Step, WEEK};
use super::{BYTES_MAX, History, QUEUES_MAX, file};
use crate::session::Operation;
use crate::shard::Command;
use crate::shard::tests::{CLIENT, Stepped};

/// Runs turns until the shard has handled all commands.
fn work(stepped: &mut Stepped) {
    let (mark, mut passed) = oneshot::channel();
    stepped.send(Command::Mark(None, mark));
    while stepped.turn() || passed.try_recv() == Err(TryRecvError::Empty) {}
}

/// Advances the clock to the end of the step that is `steps` ahead. Returns the number of turns
/// that the shard then needs.
fn skip(stepped: &mut Stepped, steps: u64) -> usize {
    work(stepped);
    let now = stepped.shard.clock.now();
    stepped.shard.clock.skip(steps * STEP_MS - now % STEP_MS);
    let mut turns = 1;
    while stepped.turn() {
        turns += 1;
    }
    turns
}

fn publish(stepped: &mut Stepped, queue: &str, messages: u32) {
    (0..messages).for_each(|number| stepped.publish(number, queue, wire::PublishItem::default()));
    work(stepped);
}

async fn history(stepped: &mut Stepped, queue: &str, span_ms: Millis) -> wire::HistoryResponse {
    stepped.send(Command::operation(
        CLIENT,
        Operation::History(wire::History { queue: queue.to_owned(), span_ms }),
    ));
    work(stepped);
    let frame = stepped
        .frames()
        .await
        .into_iter()
        .rfind(|frame| frame.opcode == Opcode::HistoryResponse as u8);
    wire::HistoryResponse::decode(frame.expect("a reply").payload).expect("a history")
}

/// A shard at the beginning of a step, so that no step ends by itself during a test.
fn start(data: &tempfile::TempDir) -> Stepped {
    let mut stepped = Stepped::start(data.path());
    skip(&mut stepped, 1);
    stepped
}

#[tokio::test]
async fn an_idle_shard_sets_no_timer_and_still_has_every_step_of_a_week() {
    let data = tempfile::tempdir().expect("a folder");
    let mut stepped = start(&data);
    publish(&mut stepped, "orders", 3);
    stepped.publish(
        9,
        "orders",
        wire::PublishItem { delay_ms: Some(u64::from(u32::MAX)), ..wire::PublishItem::default() },
    );
    skip(&mut stepped, 1);
    assert_eq!(stepped.shard.until_history_due(), None);

    skip(&mut stepped, 2);
    let steps = history(&mut stepped, "orders", 0).await.steps;
    assert!(
        steps.iter().map(|step| (step.backlog, step.published)).eq([(3, 4), (3, 0), (3, 0)]),
        "{steps:?}"
    );
    assert_eq!(
        (steps[2].oldest_wait_ms - steps[0].oldest_wait_ms, steps[2].at_ms - steps[0].at_ms),
        (2 * STEP_MS, 2 * STEP_MS)
    );

    skip(&mut stepped, 8 * 24 * 360);
    publish(&mut stepped, "orders", 2);
    skip(&mut stepped, 1);
    let hour = history(&mut stepped, "", 0).await.steps;
    assert_eq!(
        (hour.len(), hour[358].backlog, hour[359].backlog, hour[359].published),
        (360, 3, 5, 2)
    );

    skip(&mut stepped, 60);
    let week = history(&mut stepped, "orders", WEEK.span_ms()).await;
    assert_eq!(
        (week.step_ms, week.steps.len(), week.steps.iter().map(|step| step.published).sum()),
        (600_000, 1_008, 2_u64)
    );
    assert!(
        week.steps.is_sorted_by_key(|step| step.oldest_wait_ms)
            && week.steps[0].oldest_wait_ms > 24 * HOUR.span_ms()
    );
    assert_eq!(
        stepped.shard.backlog_trends(&["orders".to_owned(), "none".to_owned()])[0][23..],
        [3, 5, 5, 5, 5, 5, 5]
    );
}

#[tokio::test]
async fn only_the_busiest_queues_and_those_with_problems_get_a_series() {
    let data = tempfile::tempdir().expect("a folder");
    let mut stepped = start(&data);
    let options =
        wire::QueueOptions { mode: Some("stream".to_owned()), ..wire::QueueOptions::default() };
    for number in 0..QUEUES_MAX + 100 {
        let create = wire::QueueCreate {
            name: format!("s{number}"),
            options: Some(options.clone()),
            sets_up: false,
        };
        stepped.send(Command::operation(CLIENT, Operation::QueueCreate(create)));
    }

    assert_eq!(skip(&mut stepped, 1), 3, "a turn samples only some queues");
    let has = |stepped: &Stepped, name| {
        stepped
            .shard
            .history
            .history
            .queues
            .contains_key(&stepped.shard.state.queue_named(name).expect("it exists").id)
    };
    assert!(has(&stepped, "s499") && !has(&stepped, "s500"));
    for number in 0..QUEUES_MAX {
        (0..2).for_each(|id| {
            stepped.publish(id, &format!("s{number}"), wire::PublishItem::default())
        });
    }

    publish(&mut stepped, "s500", 3);
    publish(&mut stepped, "s501", 5);
    publish(&mut stepped, "never-consumed", 1);
    skip(&mut stepped, 1);
    assert_eq!(
        ["s500", "s501", "never-consumed"].map(|name| has(&stepped, name)),
        [false, true, true]
    );
    assert_eq!(stepped.shard.history.history.queues.len(), QUEUES_MAX);
    assert_eq!(
        history(&mut stepped, "", 0).await.steps.last().map(|step| step.published),
        Some(1_009),
        "the sums have all queues"
    );
}

#[tokio::test]
async fn setting_the_clock_leaves_no_gap_and_no_future_steps() {
    let data = tempfile::tempdir().expect("a folder");
    let mut stepped = start(&data);
    publish(&mut stepped, "orders", 1);
    skip(&mut stepped, 1);
    skip(&mut stepped, 500);

    // Each skip has set the wall clock back.
    let steps = history(&mut stepped, "orders", 0).await.steps;
    assert!(
        steps.len() == 360 && steps.windows(2).all(|pair| pair[1].at_ms - pair[0].at_ms == STEP_MS)
    );
    assert!(stepped.shard.clock.wall() - steps[359].at_ms < STEP_MS);

    let mut series = Series::default();
    (100..200).for_each(|number| series.add(number, Step::default()));
    series.forget_after(110 * STEP_MS);
    assert_eq!(
        [&series.hour, &series.week].map(|ring| ring.iter().last().map(|(number, _)| number)),
        [Some(111), Some(2)]
    );
}

#[test]
fn flapping_consumer_evicts_no_unrelated_mark() {
    let mut marks = Marks::default();
    let lost = |at, queue, client: &str| {
        Mark::new(at, Kind::ConsumerLost, Some(QueueId(queue)), client, "lost")
    };
    marks.add(Mark::new(0, Kind::Start, None, "", "started"));
    marks.add(lost(0, 0, "steady"));
    for second in 0..10_000 {
        marks.add(lost(second * 1_000, 1, &format!("pod-{second}")));
        marks.add(lost(
            second * 1_000,
            2 + u32::try_from(second).expect("it is small"),
            "everywhere",
        ));
    }

    assert_eq!((marks.0.len(), marks.0[1].queue), (2 + 2 * ALIKE_MAX, Some(QueueId(0))));
    assert_eq!(marks.0[2].words(), "lost, and 59 more within a minute");
    (20_000..22_000).for_each(|queue| marks.add(lost(20_000_000, queue, "")));
    assert_eq!((marks.0.len(), marks.0[0].kind), (MARKS_MAX, Kind::Start));
}

fn history_of(queues: usize, steps: u64) -> History {
    let series = || {
        let mut series = Series::default();
        for number in [7, 9] {
            series.add(number, Step::new(number, Some(20), [1, 2, 3, 4]));
        }
        series.add_idle(9, 10 + steps);
        Series { last: Step::default(), ..series }
    };
    let mut history = History { broker: series(), ..History::default() };
    history.queues.extend((0..).map(QueueId).take(queues).map(|queue| (queue, series())));
    history.marks.0 =
        vec![Mark::new(5, Kind::Contract, Some(QueueId(0)), "ä", &"ä".repeat(200)); 2 * queues];
    history
}

#[test]
fn the_largest_history_fits_its_bound_and_its_file() {
    let history = history_of(QUEUES_MAX, 100_000);
    let mut bytes = Vec::new();
    assert_eq!(
        [&history.broker.hour, &history.broker.week].map(|ring| ring.steps.capacity()),
        [HOUR.places(), WEEK.places()]
    );
    file::write(&history, &mut bytes).expect("memory takes all");
    assert!((13_000_000..BYTES_MAX).contains(&bytes.len()), "{} bytes", bytes.len());
    assert!(file::read(&bytes[..]).expect("it is sound") == history);
}

#[test]
fn truncated_or_corrupted_file_is_detected() {
    let mut bytes = Vec::new();
    let history = history_of(1, 1);
    file::write(&history, &mut bytes).expect("memory takes all");
    // The file of an older version ends before the times of the handlers.
    let older = bytes.len()
        - 4 * (2 * (history.broker.hour.steps.len() + history.broker.week.steps.len()) + 1);
    assert_eq!(
        file::read(&bytes[..older]).expect("it is sound").broker.hour.steps[0],
        Step::new(7, Some(20), [1, 2, 3, 0])
    );
    for at in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[at] ^= 0x81;
        assert!(
            (at == older || file::read(&bytes[..at]).is_err()) && file::read(&changed[..]).is_err(),
            "byte {at}"
        );
    }
}
