//! Load on a broker by clients that know what must hold, and a broker that dies under it.
//!
//! What a client knows stands in the test, outside the broker: every answer that it got, and every
//! request whose outcome it does not know.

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

/// Answers after which the broker dies at the latest.
const ANSWERS_MAX: usize = 1_500;

/// The clients.
pub(crate) struct Load {
    orders: Vec<Orders>,
    histories: Vec<History>,
    /// Answers in all.
    pub(crate) answers: u64,
}

impl Load {
    /// Clients with queues of their own.
    pub(crate) fn on(address: SocketAddr, rng: &mut Rng) -> Load {
        Load {
            orders: (0..2).map(|client| Orders::new(client, rng.next(), address)).collect(),
            histories: (2..4).map(|client| History::new(client, rng.next())).collect(),
            answers: 0,
        }
    }

    /// Lets all clients work until, at a random moment, `crash` ends the broker.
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
            // They connect while the broker certainly runs.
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
            // One that has found a mistake has ended.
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

    /// After a crash: everything is as the clients know it.
    pub(crate) fn check(&mut self, address: SocketAddr) {
        self.orders.iter_mut().for_each(|orders| orders.check(address));
        self.histories.iter_mut().for_each(|history| history.check(address));
    }

    /// Takes everything that is still to come.
    pub(crate) fn finish(&mut self, address: SocketAddr) {
        self.orders.iter_mut().for_each(|orders| orders.finish(&mut Raw::hello(address)));
        self.check(address);
    }
}
