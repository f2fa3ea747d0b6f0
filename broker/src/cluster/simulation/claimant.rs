//! A simulated worker with long jobs. It claims its lease on each new connection, or presents a
//! detached one, sometimes too late. The ledger checks that it never settles another worker's
//! delivery.

use std::time::Duration;

use prost::Message;
use qwerq_proto::{FETCH_CLAIM, Opcode, wire};

use super::clients::{Clients, subscription};
use super::connection::{Connection, delivered};
use super::runtime::{dice, sleep, up_to};
use super::shard::number_of;
use crate::shard::Command;

/// How long the leases of long jobs last.
pub(super) const LONG_LEASE_MS: u64 = 8_000;

/// How a worker takes its jobs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Taking {
    Subscribe,
    Fetch,
    /// As over REST.
    Detach,
}

/// A message and the connection that holds it.
pub(super) struct Job {
    taking: Taking,
    connection: Connection,
    message: wire::Delivered,
}

impl Taking {
    pub(super) const ALL: [Taking; 3] = [Taking::Subscribe, Taking::Fetch, Taking::Detach];

    /// Asks for one message, and waits briefly for it.
    async fn take(self, connection: &mut Connection) -> Option<wire::Delivered> {
        let consume = wire::Consume {
            prefetch: 1,
            visibility_timeout_ms: LONG_LEASE_MS,
            follows_controls: true,
            claims: true,
            ..subscription()
        };
        if self == Taking::Subscribe {
            connection.ask(|requester| Command::Consume(requester, Box::new(consume))).await?;
            return connection.next(Duration::from_secs(2)).await;
        }

        let fetch = wire::Fetch {
            queue: consume.queue,
            group: consume.group,
            start_at: consume.start_at,
            wait_ms: 800,
            visibility_timeout_ms: LONG_LEASE_MS,
            detached: self == Taking::Detach,
            claims: self == Taking::Fetch,
            ..wire::Fetch::default()
        };
        let reply = connection.ask(|requester| Command::Fetch(requester, Box::new(fetch))).await?;
        delivered(&reply).pop()
    }
}

impl Clients {
    /// Runs one job after another until the run ends.
    pub(super) async fn run_long_jobs(self) {
        loop {
            let mut job = self.take_job(dice(|rng| rng.pick(&Taking::ALL))).await;
            while self.misbehaves(85) {
                let misses_window = self.misbehaves(5);
                sleep(if misses_window { up_to(9_000, 15_000) } else { up_to(300, 900) }).await;
                self.claim(&mut job, Opcode::ExtendVisibility).await;
            }
            self.finish_job(&mut job).await;
        }
    }

    /// Waits for one message on a new connection.
    pub(super) async fn take_job(&self, taking: Taking) -> Job {
        loop {
            let mut connection = self.connect().await;
            if let Some(message) = taking.take(&mut connection).await {
                return Job { taking, connection, message };
            }
            sleep(up_to(5, 150)).await;
        }
    }

    /// Acknowledges a job. Returns whether the leader accepted that.
    pub(super) async fn finish_job(&self, job: &mut Job) -> bool {
        let number = number_of(&job.message.payload);
        self.net.ledger.asks_to_settle(number);
        let is_settled = self.claim(job, Opcode::Ack).await;
        if is_settled {
            self.net.ledger.settles(number, &job.message.lease_id);
        }
        is_settled
    }

    /// Sends a request about a job's lease until a leader answers. Returns whether it was accepted.
    pub(super) async fn claim(&self, job: &mut Job, opcode: Opcode) -> bool {
        let first_session = job.connection.session;
        let settle = wire::Settle {
            lease_ids: vec![job.message.lease_id.clone()],
            confirm: true,
            claim: match job.taking {
                Taking::Subscribe => Some(1),
                Taking::Fetch => Some(FETCH_CLAIM),
                Taking::Detach => None,
            },
            ..wire::Settle::default()
        };
        let answer = loop {
            let request = |requester| Command::Settle(requester, opcode, settle.clone());
            if let Some(answer) = job.connection.ask(request).await {
                break answer;
            }
            sleep(up_to(5, 150)).await;
            job.connection = self.connect().await;
        };

        let is_accepted = wire::Settled::decode(answer.payload).expect("a SETTLED").settled == 1;
        if !is_accepted {
            self.net.ledger.count(|covered| &mut covered.late_claims);
        } else if job.connection.session != first_session {
            self.net.ledger.count(|covered| &mut covered.claims);
        }
        is_accepted
    }
}
