//! Detects that the broker was paused while it had leases. The core's `dispatch/lease/grace.rs`
//! decides what follows.

use std::time::Duration;

use qwerq_core::Millis;
use qwerq_core::dispatch::PAUSE_MIN_MS;

use crate::shard::Shard;
use crate::system::past;

/// The longest wait of a shard that has leases. A much longer gap between turns is a pause.
const TURN_INTERVAL: Duration = Duration::from_millis(PAUSE_MIN_MS / 2);

/// The last time at which the shard is known to have run.
#[derive(Default)]
pub(in crate::shard) struct PauseDetector {
    /// `None` before the first turn as the leader, which may already have restored leases.
    ran_at: Option<Millis>,
    /// Whether there were leases at the end of the last turn. A shard without leases may sleep for
    /// a long time.
    is_armed: bool,
}

impl Shard {
    /// Returns how long the shard may wait without mistaking that for a pause.
    pub(in crate::shard) fn until_pause_check(&self) -> Option<Duration> {
        (self.leader.dispatch.in_flight() > 0).then_some(TURN_INTERVAL)
    }

    /// Starts a grace period if the shard has not run for a while. Call it before blaming a client
    /// for the end of a lease.
    #[inline]
    pub(in crate::shard) fn detect_pause(&mut self, now: Millis) {
        let Some(ran_at) = self.leader.pauses.ran_at.replace(now) else { return };
        let paused_ms = now.saturating_sub(ran_at);

        // The demo's clock skips ahead on purpose.
        if self.leader.pauses.is_armed && paused_ms > PAUSE_MIN_MS && past::behind().is_zero() {
            tracing::info!(
                paused_ms,
                "the broker was paused or blocked; leases get a grace period"
            );
            self.leader.dispatch.paused(ran_at, now);
        }
    }

    /// Records, at the end of a turn, whether there are leases that a pause would affect.
    pub(in crate::shard) fn arm_pause_detector(&mut self) {
        self.leader.pauses.is_armed = self.leader.dispatch.in_flight() > 0;
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use prost::Message;
    use qwerq_core::SessionId;
    use qwerq_proto::{Opcode, wire};

    use super::*;
    use crate::session::{Caller, Requester};
    use crate::shard::Command;
    use crate::shard::tests::{CLIENT, Stepped};

    const LEASE_MS: Millis = 30_000;
    const MINUTE_MS: Millis = 60_000;

    /// Delivers one job, and then pauses the broker for longer than its lease. Returns the lease
    /// id.
    async fn pause_during_a_job(stepped: &mut Stepped, claims: bool) -> Bytes {
        stepped.publish(1, "jobs", wire::PublishItem::default());
        let consume = wire::Consume {
            queue: "jobs".to_owned(),
            subscription: 1,
            visibility_timeout_ms: LEASE_MS,
            follows_controls: true,
            claims,
            ..wire::Consume::default()
        };
        stepped.send(Command::Consume(CLIENT, Box::new(consume)));
        while stepped.shard.leader.dispatch.in_flight() == 0 {
            stepped.turn();
        }

        let frames = stepped.frames().await;
        let frame = frames.into_iter().find(|frame| frame.opcode == Opcode::Message as u8);
        let mut deliver = wire::Deliver::decode(frame.unwrap().payload).unwrap();
        stepped.shard.clock.skip(MINUTE_MS);
        deliver.messages.remove(0).lease_id
    }

    /// Lets time pass with regular turns.
    fn run_for(stepped: &mut Stepped, ms: Millis) {
        const STEP_MS: Millis = 100;
        for _ in 0..ms / STEP_MS {
            stepped.turn();
            stepped.shard.clock.skip(STEP_MS);
        }
        stepped.shard.await_all().unwrap();
    }

    /// Returns the number of stored messages, and how many of them have used up an attempt.
    fn stored_and_failed(stepped: &Stepped) -> (u64, usize) {
        let queue = stepped.shard.state.queue_named("jobs").unwrap();
        let failed = queue.groups().values().map(|group| group.attempts().len()).sum();
        (queue.messages().count(), failed)
    }

    #[tokio::test]
    async fn extension_soon_after_a_broker_pause_keeps_the_lease() {
        let data = tempfile::tempdir().unwrap();
        let mut stepped = Stepped::start(data.path());
        let lease_id = pause_during_a_job(&mut stepped, false).await;
        run_for(&mut stepped, 3_000);

        let extend = wire::Settle { lease_ids: vec![lease_id], ..wire::Settle::default() };
        stepped.send(Command::Settle(CLIENT, Opcode::ExtendVisibility, extend));
        run_for(&mut stepped, LEASE_MS / 2);
        assert_eq!(stored_and_failed(&stepped), (1, 0));
    }

    #[tokio::test]
    async fn the_lease_of_a_silent_worker_expires_after_the_grace_period() {
        let data = tempfile::tempdir().unwrap();
        let mut stepped = Stepped::start(data.path());
        pause_during_a_job(&mut stepped, false).await;
        run_for(&mut stepped, LEASE_MS / 2);
        assert_eq!(stored_and_failed(&stepped), (1, 1));
    }

    #[tokio::test]
    async fn the_first_turn_of_a_new_leader_is_no_pause() {
        let data = tempfile::tempdir().unwrap();
        let mut stepped = Stepped::start(data.path());
        pause_during_a_job(&mut stepped, false).await;

        // The turn in which a follower becomes the leader runs only the last stage of the timers.
        stepped.shard.leader.pauses = PauseDetector::default();
        stepped.shard.arm_pause_detector();
        run_for(&mut stepped, 500);
        assert_eq!(stored_and_failed(&stepped), (1, 1));
    }

    #[tokio::test]
    async fn a_worker_that_gave_up_its_connection_claims_its_job_on_the_next_one() {
        let data = tempfile::tempdir().unwrap();
        let mut stepped = Stepped::start(data.path());
        let lease_id = pause_during_a_job(&mut stepped, true).await;
        stepped.send(Command::Closed { session: CLIENT.session, graceful: false });
        run_for(&mut stepped, 2_000);
        assert_eq!(stored_and_failed(&stepped), (1, 0));

        let session = SessionId(2);
        stepped.send(Command::Opened {
            session,
            outbox: Default::default(),
            caller: Caller::in_tests(),
            client: "a test".into(),
            client_version: "".into(),
            application: "".into(),
            schema_events: false,
            any_node: false,
        });
        let ack = wire::Settle {
            lease_ids: vec![lease_id],
            claim: Some(1),
            confirm: true,
            ..Default::default()
        };
        stepped.send(Command::Settle(Requester::in_tests(session, Some(1)), Opcode::Ack, ack));
        run_for(&mut stepped, 1_000);
        assert_eq!(stored_and_failed(&stepped), (0, 0));
    }
}
