//! The steps of a scenario for receipts and named dead letter queues. `rules/receipts.rs` lists
//! them.

use qwerq_core::dispatch::{Redeemed, Redemption, Subscribe};
use qwerq_core::{Body, QueueOptions, SubscriptionKey};

use super::{QUEUE, Scenario, millis, parse_bounds};

impl Scenario {
    pub(super) fn receipt_step(&mut self, words: &[&str]) {
        match words {
            [verb @ ("receive" | "poll"), timeout, max, more @ ..] => {
                let group = self.group(QUEUE, "g");
                let visibility_timeout_ms = millis(timeout);
                let subscribe = Subscribe {
                    group,
                    bounds: parse_bounds(max),
                    concurrency: 1,
                    visibility_timeout_ms,
                };
                self.newest = SubscriptionKey::pull(self.new_session(), 1);
                self.dispatch.open_pull_with_receipts(self.newest, &subscribe, more == ["runs"]);
                if *verb == "receive" {
                    while let Some(delivery) =
                        self.dispatch.pull(&self.state, self.now, self.newest)
                    {
                        self.delivered(&delivery);
                    }
                    self.dispatch.close_pull(self.newest);
                }
            }
            ["redeem", lease, more @ ..] => {
                self.redeem(lease, Redemption::Settle, more == ["promptly"])
            }
            ["hide", lease, time] => {
                self.redeem(lease, Redemption::Hide { for_ms: millis(time) }, false)
            }
            ["first", name] => {
                let group =
                    self.queue("q").and_then(|queue| queue.group("g")).expect("created first");
                self.seen.push(format!(
                    "first {} s ago",
                    (self.now - group.attempts()[&self.seq(name)].first_at) / 1_000
                ));
            }
            ["target", name] => {
                let options = self.queue("q").expect("created first").options.clone();
                self.commit(Body::QueueUpdated {
                    queue: QUEUE,
                    options: QueueOptions { dead_letter_queue: (*name).to_owned(), ..options },
                });
            }
            ["remove", name] => self.commit(Body::QueueDeleted {
                queue: self.queue(name).expect("a queue of the scenario").id,
            }),
            _ => panic!("no step is called {words:?}"),
        }
    }

    fn redeem(&mut self, lease: &str, redemption: Redemption, refuse_late: bool) {
        let receipt = self.lease(lease).receipt;
        let (outcome, proposal) =
            self.dispatch.redeem(&self.state, self.now, &receipt, redemption, refuse_late);
        if let Some(proposal) = proposal {
            self.propose(proposal);
        }
        self.seen.extend((outcome != Redeemed::Done).then(|| format!("{outcome:?}")));
    }
}
