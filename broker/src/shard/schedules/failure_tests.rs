//! Tests of a schedule whose runs fail, on a shard whose clock the test advances.

use std::time::Duration;

use prost::Message;
use qwerq_proto::{Opcode, wire};
use tempfile::TempDir;

use crate::runtime;
use crate::session::Operation;
use crate::shard::Command;
use crate::shard::tests::{CLIENT, Stepped};

/// The queue `jobs` with a schedule that runs every ten seconds, and one consumer.
struct Scene {
    stepped: Stepped,
    data: TempDir,
}

/// How the consumer settles a message. `None` lets its lease time out.
type Verdict = Option<(Opcode, wire::Settle)>;

fn throws() -> Verdict {
    Some((Opcode::Nack, wire::Settle::default()))
}

fn acks() -> Verdict {
    Some((Opcode::Ack, wire::Settle::default()))
}

impl Scene {
    fn new(options: wire::QueueOptions) -> Scene {
        let data = tempfile::tempdir().unwrap();
        let mut scene = Scene { stepped: Stepped::start(data.path()), data };
        let name = "jobs".to_owned();
        let create = wire::QueueCreate { name, options: Some(options), sets_up: false };
        let schedule = wire::ScheduleSet {
            queue: "jobs".to_owned(),
            name: "poll".to_owned(),
            every_ms: Some(10_000),
            ..wire::ScheduleSet::default()
        };
        for operation in [Operation::QueueCreate(create), Operation::ScheduleCreate(schedule)] {
            scene.stepped.send(Command::operation(CLIENT, operation));
            while scene.stepped.turn() {}
        }
        scene.subscribe();
        scene
    }

    fn subscribe(&self) {
        let consume = wire::Consume {
            queue: "jobs".to_owned(),
            subscription: 1,
            visibility_timeout_ms: 2_000,
            ..wire::Consume::default()
        };
        self.stepped.send(Command::Consume(CLIENT, Box::new(consume)));
    }

    fn restart(self) -> Scene {
        let Scene { stepped, data } = self;
        drop(stepped);
        let scene = Scene { stepped: Stepped::start(data.path()), data };
        scene.subscribe();
        scene
    }

    /// Lets time pass, and returns the deliveries.
    async fn run(&mut self, seconds: u32, verdict: Verdict) -> Vec<wire::Delivered> {
        let mut all = Vec::new();
        for _ in 0..seconds {
            runtime::skip(Duration::from_secs(1));
            // Any frame ends the throttling after a timeout.
            self.stepped.shard.leader.dispatch.unthrottle(CLIENT.session);
            self.turns();
            let frames =
                if self.stepped.is_silent() { Vec::new() } else { self.stepped.frames().await };
            for frame in frames.into_iter().filter(|frame| frame.opcode == Opcode::Message as u8) {
                for message in wire::Deliver::decode(frame.payload).unwrap().messages {
                    if let Some((opcode, settle)) = verdict.clone() {
                        let lease_ids = vec![message.lease_id.clone()];
                        let settle = wire::Settle { lease_ids, ..settle };
                        self.stepped.send(Command::Settle(CLIENT, opcode, settle));
                    }
                    all.push(message);
                }
            }
            self.turns();
        }
        all
    }

    fn turns(&mut self) {
        for _ in 0..3 {
            self.stepped.turn();
            self.stepped.shard.await_all().unwrap();
        }
    }
}

#[tokio::test]
async fn a_schedule_resumes_within_one_interval_after_an_outage() {
    for restarts in [false, true] {
        let mut scene = Scene::new(wire::QueueOptions::default());
        let failed = scene.run(600, throws()).await;
        assert!(failed.iter().all(|message| message.seq == 0));
        assert!((55..75).contains(&failed.len()), "{} deliveries", failed.len());
        let attempt = failed.last().unwrap().attempt;
        assert!((10..=12).contains(&attempt), "only the backoff uses attempts: {attempt}");

        if restarts {
            scene = scene.restart();
        }
        let resumed = scene.run(13, acks()).await;
        assert!(resumed.iter().any(|message| message.seq == 1), "restarts: {restarts}");
    }
}

#[tokio::test]
async fn a_run_is_given_up_when_its_own_attempts_are_used() {
    let mut scene = Scene::new(wire::QueueOptions {
        max_deliveries: Some(2),
        retry_backoff_first_ms: Some(100_000),
        ..wire::QueueOptions::default()
    });
    let mut tries = scene.run(125, throws()).await;
    assert!(tries.iter().any(|message| message.seq == 1));

    tries.retain(|message| message.seq == 0);
    let last = tries.pop().unwrap();
    assert!(last.last_attempt && tries.iter().all(|message| !message.last_attempt));
    assert!(tries.len() >= 7, "{} tries", tries.len());
}

#[tokio::test]
async fn snoozes_chosen_delays_and_the_backoff_of_a_poison_message_stay() {
    let later = wire::Settle { delay_ms: Some(500_000), ..wire::Settle::default() };
    let snooze = wire::Settle { snooze: true, ..later.clone() };
    let slow = wire::QueueOptions { retry_backoff_first_ms: Some(200_000), ..Default::default() };
    for (verdict, deliveries) in
        [(Some((Opcode::Nack, later)), 1), (Some((Opcode::Nack, snooze)), 1), (None, 4)]
    {
        let mut scene = Scene::new(slow.clone());
        assert_eq!(scene.run(100, verdict.clone()).await.len(), deliveries, "{verdict:?}");
        assert_eq!(scene.restart().run(30, verdict.clone()).await, [], "{verdict:?}");
    }
}
