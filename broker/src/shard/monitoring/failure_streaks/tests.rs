//! Tests of the problem `all-failing`, on a shard whose clock the test advances.

use bytes::Bytes;
use prost::Message;
use qwerq_core::SessionId;
use qwerq_proto::{Opcode, wire};
use tempfile::TempDir;

use crate::problems::{self, Problem, Surroundings};
use crate::session::{Caller, Operation, Requester};
use crate::shard::command::Command;
use crate::shard::tests::{CLIENT, Stepped};

/// The queue `jobs` with the retry settings of `qwer-q init`, and one consumer.
struct Scene {
    stepped: Stepped,
    /// The positions and leases that the consumer holds.
    held: Vec<(u64, Bytes)>,
    _data: TempDir,
}

/// What the consumer does with a message. `None` lets its lease time out.
type Verdict = Option<(Opcode, wire::Settle)>;

fn throws(error: &str) -> Verdict {
    Some((Opcode::Nack, wire::Settle { reason: error.to_owned(), ..wire::Settle::default() }))
}

fn acks() -> Verdict {
    Some((Opcode::Ack, wire::Settle::default()))
}

fn subscription() -> wire::Consume {
    wire::Consume {
        queue: "jobs".to_owned(),
        group: "g".to_owned(),
        subscription: 1,
        prefetch: 100,
        ..wire::Consume::default()
    }
}

impl Scene {
    async fn without_consumer(options: wire::QueueOptions) -> Scene {
        let data = tempfile::tempdir().unwrap();
        let mut scene =
            Scene { stepped: Stepped::start(data.path()), held: Vec::new(), _data: data };
        let options = wire::QueueOptions {
            max_deliveries: Some(30),
            retry_backoff_first_ms: Some(1_000),
            retry_backoff_max_ms: Some(3_600_000),
            ..options
        };
        let create =
            wire::QueueCreate { name: "jobs".to_owned(), options: Some(options), sets_up: false };
        scene.operate(Operation::QueueCreate(create)).await;
        scene
    }

    async fn new(options: wire::QueueOptions, consume: wire::Consume) -> Scene {
        let mut scene = Scene::without_consumer(options).await;
        scene.stepped.send(Command::Consume(CLIENT, Box::new(consume)));
        scene.receive().await;
        scene
    }

    async fn plain() -> Scene {
        Scene::new(wire::QueueOptions::default(), subscription()).await
    }

    async fn operate(&mut self, operation: Operation) {
        self.stepped.send(Command::operation(CLIENT, operation));
        self.receive().await;
    }

    /// Publishes messages that are spread over `keys` ordering keys, or have none.
    async fn publish(&mut self, count: u32, keys: u32) {
        for number in 0..count {
            let key = number.checked_rem(keys).map(|key| key.to_string()).unwrap_or_default();
            let item = wire::PublishItem { ordering_key: key, ..wire::PublishItem::default() };
            self.stepped.publish(number, "jobs", item);
        }
        self.receive().await;
    }

    async fn receive(&mut self) {
        for _ in 0..4 {
            self.stepped.turn();
            self.stepped.shard.await_all().unwrap();
        }
        if self.stepped.is_silent() {
            return;
        }
        for frame in self.stepped.frames().await {
            assert_ne!(
                frame.opcode,
                Opcode::Error as u8,
                "{:?}",
                wire::Error::decode(frame.payload)
            );
            if frame.opcode == Opcode::Message as u8 {
                let deliver = wire::Deliver::decode(frame.payload).unwrap();
                self.held.extend(deliver.messages.into_iter().map(|it| (it.seq, it.lease_id)));
            }
        }
    }

    /// Lets time pass, in which the consumer handles each message by its position.
    async fn run(&mut self, seconds: u32, handler: impl Fn(u64) -> Verdict) {
        for _ in 0..2 * seconds {
            for (seq, lease_id) in std::mem::take(&mut self.held) {
                if let Some((opcode, settle)) = handler(seq) {
                    let settle = wire::Settle { lease_ids: vec![lease_id], ..settle };
                    self.stepped.send(Command::Settle(CLIENT, opcode, settle));
                }
            }
            self.receive().await;
            self.stepped.shard.clock.skip(500);
        }
        self.receive().await;
    }

    /// Returns the text of the problem, if the queue has it.
    fn problem(&mut self) -> Option<String> {
        let view = self.stepped.shard.view();
        let queue = view.state.queue_named("jobs").unwrap();
        let id = queue.id;
        let stats = view.queue_stats(queue, true);
        let found = problems::check_queue(&stats, None, &Surroundings::default()).problems;
        let problem = found.into_iter().find(|it| matches!(it, Problem::AllFailing(_)));
        assert_eq!(stats.groups[0].is_all_failing, problem.is_some());

        let described = self.stepped.shard.reader().cause(id, problem?).unwrap().unwrap();
        assert_eq!(described.severity, "bad");
        Some(qwerq_proto::report_text::sentence(&described))
    }
}

#[tokio::test]
async fn ten_failing_messages_are_a_problem_after_30_s_and_until_one_succeeds() {
    let mut scene = Scene::plain().await;
    scene.publish(12, 0).await;
    let broken =
        |seq| throws(&if seq == 11 { "no customer".to_owned() } else { format!("bug {seq}") });
    scene.run(20, broken).await;
    assert_eq!(scene.problem(), None);

    scene.run(11, broken).await;
    let text = scene.problem().unwrap();
    assert!(text.contains("12 are being retried") && text.contains("\"bug "), "{text}");

    // The other messages stay in backoff, but nothing fails any more.
    scene.publish(1, 0).await;
    scene.run(1, |seq| if seq == 12 { acks() } else { broken(seq) }).await;
    assert_eq!(scene.problem(), None);
}

#[tokio::test]
async fn nine_failing_messages_or_failures_among_successes_are_no_problem() {
    let mut few = Scene::plain().await;
    few.publish(9, 0).await;
    few.run(60, |_| throws("bug")).await;
    assert_eq!(few.problem(), None);

    let mut mixed = Scene::plain().await;
    mixed.publish(50, 0).await;
    for _ in 0..5 {
        mixed.publish(1, 0).await;
        mixed.run(20, |seq| if seq < 50 { throws("bug") } else { acks() }).await;
        assert_eq!(mixed.problem(), None);
    }
}

#[tokio::test]
async fn the_problem_is_found_with_keys_batches_streams_and_timeouts() {
    let queue = wire::QueueOptions::default;
    let stream = wire::QueueOptions { mode: Some("stream".to_owned()), ..queue() };
    let batches = || wire::Consume { batch_size: 25, ..subscription() };
    let runs = wire::Consume { key_runs: true, ..batches() };
    let hangs = wire::Consume { visibility_timeout_ms: 2_000, ..subscription() };
    for (name, options, consume, keys, verdict) in [
        ("keys", queue(), subscription(), 10, throws("bug")),
        ("batches", queue(), batches(), 0, throws("bug")),
        ("key runs", queue(), runs, 10, throws("bug")),
        ("stream", stream, subscription(), 0, throws("bug")),
        ("timeouts", queue(), hangs, 0, None),
    ] {
        let mut scene = Scene::new(options, consume).await;
        scene.publish(50, keys).await;
        scene.run(45, |_| verdict.clone()).await;
        let text = scene.problem().unwrap_or_else(|| panic!("{name}: no problem"));
        let cause = if verdict.is_some() { "\"bug\"" } else { "whose lease expired" };
        assert!(text.contains(cause), "{name}: {text}");
    }
}

#[tokio::test]
async fn snoozes_chosen_delays_and_rejections_do_not_count() {
    let later = wire::Settle { delay_ms: Some(5_000), ..wire::Settle::default() };
    let snooze = wire::Settle { snooze: true, ..wire::Settle::default() };
    for verdict in
        [(Opcode::Nack, later), (Opcode::Nack, snooze), (Opcode::Reject, wire::Settle::default())]
    {
        // With `retry-forever`, even a rejected message is retried.
        let on_failure = Some("retry-forever".to_owned());
        let options = wire::QueueOptions { on_failure, ..wire::QueueOptions::default() };
        let mut scene = Scene::new(options, subscription()).await;
        scene.publish(20, 0).await;
        scene.run(1, |_| throws("a short outage")).await;
        scene.run(45, |_| Some(verdict.clone())).await;
        assert_eq!(scene.problem(), None, "{verdict:?}");
    }
}

#[tokio::test]
async fn a_pause_hides_the_problem_and_a_purge_ends_it() {
    let mut scene = Scene::plain().await;
    scene.publish(20, 0).await;
    scene.run(31, |_| throws("bug")).await;

    let control = || wire::Control { queue: "jobs".to_owned(), ..wire::Control::default() };
    let pause = wire::control::Change::Pause(wire::PauseFor::default());
    scene.operate(Operation::Control(wire::Control { change: Some(pause), ..control() })).await;
    assert_eq!(scene.problem(), None);
    let resume = wire::control::Change::Resume(true);
    scene.operate(Operation::Control(wire::Control { change: Some(resume), ..control() })).await;
    assert!(scene.problem().is_some());

    scene.operate(Operation::QueuePurge(wire::QueueName { name: "jobs".to_owned() })).await;
    assert_eq!(scene.problem(), None);
    scene.publish(20, 0).await;
    scene.run(5, |_| throws("another bug")).await;
    assert_eq!(scene.problem(), None, "the new failures have lasted only 5 s");
}

#[tokio::test]
async fn one_crash_with_many_long_jobs_is_no_problem_but_a_crash_loop_is() {
    let mut scene = Scene::without_consumer(wire::QueueOptions::default()).await;
    scene.publish(12, 0).await;
    for crash in 1..=2 {
        // Each worker holds one job, so the broker knows that all of them were running.
        let workers = (0..12).map(|worker| SessionId(100 * crash + worker));
        for session in workers.clone() {
            scene.stepped.send(Command::Opened {
                session,
                outbox: std::sync::Arc::default(),
                caller: Caller::in_tests(),
                client: "worker".into(),
                client_version: "".into(),
                application: "".into(),
                schema_events: false,
                any_node: false,
            });
            let consume = Box::new(wire::Consume { prefetch: 1, ..subscription() });
            scene.stepped.send(Command::Consume(Requester::in_tests(session, None), consume));
        }
        scene.run(2, |_| None).await;
        for session in workers {
            scene.stepped.send(Command::Closed { session, graceful: false });
        }
        scene.run(60, |_| None).await;
        assert_eq!(scene.problem().is_some(), crash == 2, "after crash {crash}");
    }
}
