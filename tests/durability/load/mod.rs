//! Clients that put a broker under load, and check its state after a crash.
//!
//! Each client keeps its record in the test process: every reply that it received, and every
//! request whose outcome is unknown.

mod history;
mod orders;
mod payload;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

pub(crate) use history::{Contents, History};
use orders::Orders;

use crate::support::broker::Broker;
use crate::support::patience::{Wait, timed_out};
use crate::support::raw::Raw;
use crate::support::rng::Rng;

/// The maximum number of replies before a crash.
const ANSWERS_MAX: usize = 1_500;

/// The clients.
pub(crate) struct Load {
    orders: Vec<Orders>,
    histories: Vec<History>,
    /// The total number of replies.
    pub(crate) answers: u64,
}

impl Load {
    /// Creates the clients, each with its own queues.
    pub(crate) fn on(address: SocketAddr, rng: &mut Rng) -> Load {
        Load {
            orders: (0..2).map(|client| Orders::new(client, rng.next(), address)).collect(),
            histories: (2..4).map(|client| History::new(client, rng.next())).collect(),
            answers: 0,
        }
    }

    /// Runs all clients, and calls `crash` at a random moment.
    pub(crate) fn until_crash(
        &mut self,
        broker: &mut Broker,
        rng: &mut Rng,
        crash: impl FnOnce(&mut Broker),
    ) {
        let moment = 1 + rng.below(ANSWERS_MAX) as u64;
        let backlog = rng.pick(&[50, 500, 5_000]);
        let answered = AtomicU64::new(0);
        let address = broker.address;
        let is_stuck = std::thread::scope(|scope| {
            let mut clients = Vec::new();
            // Connect now, before the broker can crash.
            for orders in &mut self.orders {
                let mut raw = Raw::hello(address);
                let answered = &answered;
                clients.push(scope.spawn(move || orders.work(&mut raw, answered, backlog)));
            }

            for history in &mut self.histories {
                let mut raw = Raw::hello(address);
                let answered = &answered;
                clients.push(scope.spawn(move || history.work(&mut raw, answered, || false)));
            }

            let mut wait = Wait::default();
            let mut is_waiting = true;
            // A client finishes early only if one of its assertions fails.
            while is_waiting
                && answered.load(Ordering::Relaxed) < moment
                && !clients.iter().any(|client| client.is_finished())
            {
                is_waiting = wait.keep_waiting(answered.load(Ordering::Relaxed));
            }
            crash(broker);
            !is_waiting
        });
        if is_stuck {
            timed_out(&format!("{moment} requests are answered"));
        }
        self.answers += answered.into_inner();
    }

    /// Checks the broker against each client's record after a crash.
    pub(crate) fn check(&mut self, address: SocketAddr) {
        for orders in &mut self.orders {
            orders.check(address);
        }
        for history in &mut self.histories {
            history.check(address);
        }
    }

    /// Consumes the remaining messages, and checks once more.
    pub(crate) fn finish(&mut self, address: SocketAddr) {
        for orders in &mut self.orders {
            orders.finish(&mut Raw::hello(address));
        }
        self.check(address);
    }
}
