//! Tests of the problems with failed messages and gaps, on a shard whose clock the test advances.

use bytes::Bytes;
use prost::Message;
use qwerq_core::SessionId;
use qwerq_proto::{Opcode, wire};
use tempfile::TempDir;

use crate::metrics::Failures;
use crate::problems::{self, Surroundings};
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
            max_deliveries: options.max_deliveries.or(Some(30)),
            retry_backoff_first_ms: options.retry_backoff_first_ms.or(Some(1_000)),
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

    /// Publishes a few messages in each second, and handles them by their position.
    async fn traffic(&mut self, seconds: u32, per_second: u32, handler: impl Fn(u64) -> Verdict) {
        for _ in 0..seconds {
            self.publish(per_second, 0).await;
            self.run(1, &handler).await;
        }
    }

    /// Returns the text of `all-failing`, if the queue has that problem.
    fn problem(&mut self) -> Option<String> {
        self.of_kind("all-failing")
    }

    /// Returns the severity and the text of a problem, if the queue has it.
    fn of_kind(&mut self, kind: &str) -> Option<String> {
        let view = self.stepped.shard.view();
        let queue = view.state.queue_named("jobs").unwrap();
        let id = queue.id;
        let stats = view.queue_stats(queue, true);
        let found = problems::check_queue(&stats, None, &Surroundings::default()).problems;
        let is_outage = found.iter().any(|it| it.kind() == "all-failing" && it.severity() == "bad");
        assert_eq!(stats.groups[0].failures == Some(Failures::Outage), is_outage);

        let problem = found.into_iter().find(|it| it.kind() == kind)?;
        let described = self.stepped.shard.reader().cause(id, problem).unwrap().unwrap();
        Some(format!("{}: {}", described.severity, qwerq_proto::report_text::sentence(&described)))
    }

    /// Asserts that the failed messages are no problem of any kind.
    fn assert_healthy(&mut self, case: &str) {
        for kind in ["all-failing", "long-backoff"] {
            assert_eq!(self.of_kind(kind), None, "{case}");
        }
    }
}

/// A handler that fails `failing` of each `period` messages, at every attempt.
fn fails(failing: u64, period: u64) -> impl Fn(u64) -> Verdict {
    move |seq| if seq % period < failing { throws("bug") } else { acks() }
}

fn backoff_of(minutes: u64) -> wire::QueueOptions {
    wire::QueueOptions { retry_backoff_first_ms: Some(minutes * 60_000), ..Default::default() }
}

#[tokio::test]
async fn ten_failing_messages_are_a_problem_after_30_s_and_until_they_succeed() {
    let mut scene = Scene::plain().await;
    scene.publish(12, 0).await;
    let broken =
        |seq| throws(&if seq == 11 { "no customer".to_owned() } else { format!("bug {seq}") });
    scene.run(20, broken).await;
    assert_eq!(scene.problem(), None);

    scene.run(11, broken).await;
    let text = scene.problem().unwrap();
    assert!(text.starts_with("bad: "), "{text}");
    assert!(text.contains("12 are being retried") && text.contains("\"bug "), "{text}");

    scene.run(35, |_| acks()).await;
    scene.assert_healthy("after the fix");
}

#[tokio::test]
async fn a_deploy_that_fails_most_messages_is_a_problem_within_a_minute() {
    for (failing, per_second) in [(9, 1), (9, 20), (6, 20)] {
        let mut scene = Scene::plain().await;
        scene.traffic(50, per_second, fails(1, 50)).await;
        assert_eq!(scene.problem(), None);

        let first = 50 * u64::from(per_second);
        let deployed = |seq| if seq < first { fails(1, 50)(seq) } else { fails(failing, 10)(seq) };
        scene.traffic(50, per_second, deployed).await;
        for _ in 0..10 {
            assert!(scene.problem().is_some(), "{failing} in 10, {per_second}/s");
            scene.traffic(1, per_second, deployed).await;
        }
    }
}

#[tokio::test]
async fn fewer_than_ten_failing_messages_are_a_warning_after_30_s_until_one_succeeds() {
    let plain = wire::QueueOptions::default;
    let drops = |attempts| wire::QueueOptions {
        on_failure: Some("drop".to_owned()),
        max_deliveries: Some(attempts),
        ..plain()
    };
    for (messages, options) in
        [(1, plain()), (9, plain()), (2, backoff_of(8)), (1, drops(3)), (2, drops(1))]
    {
        let case = format!("{messages} with {options:?}");
        let mut scene = Scene::new(options, subscription()).await;
        scene.traffic(3, 1, |_| acks()).await;
        scene.publish(messages, 0).await;
        scene.run(20, |_| throws("bug")).await;
        scene.assert_healthy(&case);

        scene.run(11, |_| throws("bug")).await;
        let text = scene.problem().unwrap_or_else(|| panic!("{case}: no problem"));
        assert!(text.starts_with("warn: jobs has had only failures for "), "{text}");
        assert!(text.contains("\"bug\""), "{text}");

        // The failed messages go on failing, but they began before that success.
        let success = 3 + u64::from(messages);
        scene.publish(1, 0).await;
        scene.run(130, |seq| if seq == success { acks() } else { throws("bug") }).await;
        scene.assert_healthy(&case);
    }
}

#[tokio::test]
async fn a_daily_job_is_reported_although_it_succeeded_the_day_before() {
    let mut scene = Scene::plain().await;
    scene.traffic(1, 1, |_| throws("a timeout")).await;
    scene.run(3, |_| acks()).await;
    scene.stepped.shard.clock.skip(86_400_000);

    scene.publish(1, 0).await;
    scene.run(31, |_| throws("bug")).await;
    assert!(scene.problem().is_some());

    scene.stepped.shard.clock.skip(600_000);
    scene.run(1, |_| throws("bug")).await;
    assert!(scene.of_kind("keeps-failing").is_some());
    assert_eq!(scene.problem(), None, "it is reported once");
}

#[tokio::test]
async fn few_failures_and_those_that_a_retry_mends_are_no_problem() {
    let mut once = Scene::new(backoff_of(8), subscription()).await;
    once.publish(1, 0).await;
    once.run(60, |_| throws("bug")).await;
    once.assert_healthy("one failure");

    let long = wire::Consume { visibility_timeout_ms: 600_000, ..subscription() };
    let mut running = Scene::new(wire::QueueOptions::default(), long).await;
    running.publish(2, 0).await;
    let seen = std::cell::RefCell::new(std::collections::HashSet::new());
    running.run(1, |seq| throws("a blip").filter(|_| seen.borrow_mut().insert(seq))).await;
    running.run(45, |_| None).await;
    running.assert_healthy("the retries of long jobs are running");

    let mut batch = Scene::plain().await;
    batch.publish(600, 0).await;
    batch.run(60, fails(1, 50)).await;
    batch.assert_healthy("one in fifty");

    let mut retried = Scene::plain().await;
    let seen = std::cell::RefCell::new(std::collections::HashSet::new());
    for _ in 0..50 {
        let fails_once = |seq| if seen.borrow_mut().insert(seq) { throws("cold") } else { acks() };
        retried.traffic(1, 20, fails_once).await;
        retried.assert_healthy("second attempts succeed");
    }
}

#[tokio::test]
async fn one_bad_job_in_fifty_is_no_problem_if_it_ends_long_after_the_rest_of_its_batch() {
    let plain = wire::QueueOptions::default;
    let on_failure = Some("drop".to_owned());
    let drops = wire::QueueOptions { on_failure, max_deliveries: Some(5), ..plain() };
    let expires = wire::QueueOptions { message_ttl_ms: Some(20_000), ..plain() };
    for (name, options, verdict) in [
        ("timeouts", plain(), None),
        ("drops", drops, throws("bug")),
        ("expiry", expires, throws("bug")),
    ] {
        let consume = wire::Consume { prefetch: 1_000, ..subscription() };
        let mut scene = Scene::new(options, consume).await;
        for _batch in 0..2 {
            scene.publish(600, 0).await;
            for _ in 0..16 {
                scene.run(5, |seq| if seq % 50 == 0 { verdict.clone() } else { acks() }).await;
                scene.assert_healthy(name);
            }
        }
    }
}

#[tokio::test]
async fn bad_jobs_at_the_end_of_a_batch_are_no_problem_unless_they_hold_up_others() {
    let ends_badly = |seq| if seq < 588 { acks() } else { throws("bug") };
    let mut batch = Scene::plain().await;
    batch.publish(600, 0).await;
    for _ in 0..16 {
        batch.run(5, ends_badly).await;
        assert_eq!(batch.problem(), None);
    }
    batch.traffic(45, 1, ends_badly).await;
    assert!(batch.problem().is_some(), "later jobs fail too");

    let mut keyed = Scene::new(wire::QueueOptions::default(), subscription()).await;
    keyed.publish(588, 0).await;
    keyed.run(4, ends_badly).await;
    keyed.publish(60, 12).await;
    keyed.run(55, ends_badly).await;
    assert!(keyed.problem().is_some(), "their keys are stuck");
}

#[tokio::test]
async fn a_trickle_of_successes_does_not_hide_a_burst_whose_retries_fail() {
    let mut scene = Scene::plain().await;
    scene.publish(386, 0).await;
    let handler = |seq| if seq < 386 { fails(9, 10)(seq) } else { acks() };
    scene.traffic(35, 1, handler).await;
    for _ in 0..20 {
        scene.traffic(1, 1, handler).await;
        assert!(scene.problem().is_some());
    }
}

#[tokio::test]
async fn failing_messages_that_a_limit_deletes_count() {
    let drops_oldest = wire::QueueOptions {
        on_full: Some("drop-oldest".to_owned()),
        max_messages: Some(30),
        ..Default::default()
    };
    let ages = wire::QueueOptions {
        mode: Some("stream".to_owned()),
        max_age_ms: Some(10_000),
        ..Default::default()
    };
    for options in [drops_oldest, ages] {
        let mut scene = Scene::new(options, subscription()).await;
        scene.traffic(40, 10, fails(1, 50)).await;
        scene.assert_healthy("one in fifty");
        scene.traffic(55, 10, |_| throws("bug")).await;
        let text = scene.problem().unwrap();
        assert!(text.contains("deleted by a limit") && text.contains("\"bug\""), "{text}");
    }
}

#[tokio::test]
async fn dropped_messages_count_for_ten_minutes() {
    let drops = || wire::QueueOptions {
        on_failure: Some("drop".to_owned()),
        max_deliveries: Some(1),
        ..wire::QueueOptions::default()
    };
    let mut scene = Scene::new(drops(), subscription()).await;
    scene.publish(12, 0).await;
    scene.run(31, |_| throws("bug")).await;
    let text = scene.problem().unwrap();
    assert!(text.contains("12 were just dropped") && text.contains("\"bug\""), "{text}");
    scene.traffic(1, 1, |_| acks()).await;
    assert!(scene.problem().is_some(), "after one success");
    scene.stepped.shard.clock.skip(600_000);
    scene.assert_healthy("ten minutes later");

    let mut rejecting = Scene::new(drops(), subscription()).await;
    rejecting.publish(12, 0).await;
    rejecting.run(31, |_| Some((Opcode::Reject, wire::Settle::default()))).await;
    rejecting.assert_healthy("rejections");
}

#[tokio::test]
async fn a_long_backoff_is_a_warning_after_the_fix_until_it_is_nearly_over() {
    let mut scene = Scene::new(backoff_of(8), subscription()).await;
    scene.publish(120, 0).await;
    scene.run(31, fails(9, 10)).await;
    assert!(scene.problem().is_some());
    assert_eq!(scene.of_kind("long-backoff"), None);

    scene.traffic(2, 1, |_| acks()).await;
    assert_eq!(scene.problem(), None);
    let text = scene.of_kind("long-backoff").unwrap();
    assert!(text.starts_with("warn: jobs has 108 failed messages in backoff"), "{text}");

    scene.stepped.shard.clock.skip(400_000);
    scene.assert_healthy("less than a minute is left");
}

#[tokio::test]
async fn messages_that_fail_until_they_expire_are_a_problem_if_they_are_the_majority() {
    let short = || wire::QueueOptions {
        message_ttl_ms: Some(12_000),
        on_failure: Some("drop".to_owned()),
        ..Default::default()
    };
    let mut scene = Scene::new(short(), subscription()).await;
    scene.publish(20, 0).await;
    scene.run(35, |_| throws("535")).await;
    let text = scene.of_kind("all-failing").unwrap();
    assert!(text.contains("20 have just expired") && text.contains("\"535\""), "{text}");
    scene.traffic(30, 1, |_| acks()).await;
    scene.assert_healthy("after the fix");

    let mut rare = Scene::new(short(), subscription()).await;
    for _ in 0..60 {
        rare.traffic(1, 2, fails(1, 50)).await;
        rare.assert_healthy("one in fifty");
    }

    let mut last = Scene::new(short(), subscription()).await;
    last.publish(50, 0).await;
    last.run(20, |seq| if seq == 49 { throws("bug") } else { acks() }).await;
    last.assert_healthy("the last of fifty");

    let mut waiting = Scene::new(short(), subscription()).await;
    let snooze = wire::Settle { snooze: true, delay_ms: Some(2_000), ..Default::default() };
    waiting.publish(20, 0).await;
    waiting.run(1, |_| throws("a short outage")).await;
    waiting.run(40, |_| Some((Opcode::Nack, snooze.clone()))).await;
    waiting.assert_healthy("snoozes");
}

#[tokio::test]
async fn a_gap_is_a_problem_for_ten_minutes_unless_drop_oldest_has_caused_it() {
    for (on_full, max_age_ms, is_problem) in [
        ("drop-settled", 2_000, true),
        ("drop-oldest", 2_000, true),
        ("drop-oldest", 3_600_000, false),
    ] {
        let options = wire::QueueOptions {
            mode: Some("stream".to_owned()),
            on_full: Some(on_full.to_owned()),
            max_age_ms: Some(max_age_ms),
            max_messages: Some(if is_problem { 100 } else { 5 }),
            ..wire::QueueOptions::default()
        };
        let mut scene = Scene::new(options, wire::Consume { prefetch: 1, ..subscription() }).await;
        scene.publish(20, 0).await;
        scene.run(10, |_| None).await;
        assert_eq!(scene.of_kind("skipped").is_some(), is_problem, "{on_full} {max_age_ms}");

        scene.stepped.shard.clock.skip(600_000);
        assert_eq!(scene.of_kind("skipped"), None);
        let view = scene.stepped.shard.view();
        let stats = view.queue_stats(view.state.queue_named("jobs").unwrap(), false);
        assert_eq!(stats.gaps.len(), 1, "the note stays");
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
    let later = wire::Settle { delay_ms: Some(500_000), ..wire::Settle::default() };
    let snooze = wire::Settle { snooze: true, ..later.clone() };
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
        scene.assert_healthy(&format!("{verdict:?}"));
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

    scene
        .operate(Operation::QueuePurge(wire::QueuePurge {
            name: "jobs".to_owned(),
            ..wire::QueuePurge::default()
        }))
        .await;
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
