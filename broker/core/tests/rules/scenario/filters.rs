//! The filter steps of a scenario. `rules/filters.rs` lists them.

use qwerq_core::dispatch::Verdict;
use qwerq_core::options::OnFull;
use qwerq_core::{Body, Format, QueueOptions, SessionId};

use super::{Lease, QUEUE, Scenario};

impl Scenario {
    pub(super) fn set_filter(&mut self, group: &str, letters: &str) {
        self.commit(Body::FilterSet {
            queue: QUEUE,
            group: self.group(QUEUE, group).group,
            expression: letters.to_owned(),
        });
    }

    /// Evaluates as many messages as one step allows. As in the shard, dispatch delivers before the
    /// settlements are durable.
    pub(super) fn judge(&mut self) {
        self.judge_up_to(self.verdicts);
    }

    fn judge_up_to(&mut self, mut left: u64) {
        let mut has_judged = false;
        while left > 0
            && let Some(key) = self.dispatch.next_to_filter(&self.state)
        {
            let filter = self
                .state
                .queue(key.queue)
                .and_then(|queue| queue.groups()[&key.group].filter())
                .expect("it has one");
            self.dispatch.filter(&self.state, self.now, key, &mut |seqs| {
                let name = &self.names[&(key.queue, seqs.start)];
                if left == 0 {
                    return Verdict::Later;
                }
                if self.on_disk.contains(name) {
                    return Verdict::NotReady;
                }
                left -= 1;
                if filter.expression.contains(&name[..1]) {
                    Verdict::Deliver
                } else {
                    Verdict::Settle(1)
                }
            });
            has_judged = true;
        }
        if has_judged {
            self.deliver();
            self.dispatch.check_invariants(&self.state);
            self.run_timers();
            // A handover may have created work for another filter.
            self.judge_up_to(left);
        }
    }

    /// Takes a step of `rules/held_back.rs`.
    pub(super) fn overflow_step(&mut self, words: &[&str]) {
        match words {
            ["gate"] => self.commit(Body::FormatRaised { format: Format::NEWEST }),
            ["room", "disk", room] => self.dispatch.set_disk_nearly_full(*room == "no"),
            ["room", messages, on_full @ ..] => {
                let dlq = self.queue("q.dlq").expect("a dead letter has created it");
                let options = QueueOptions {
                    max_messages: messages.parse().expect("a number"),
                    on_full: if on_full.is_empty() { OnFull::Reject } else { OnFull::DropOldest },
                    ..dlq.options.clone()
                };
                self.commit(Body::QueueUpdated { queue: dlq.id, options });
            }
            ["held-back"] => {
                let queue = self.queue("q").expect("created first");
                self.seen.push(format!("{} held back", queue.held_back().messages));
            }
            _ => panic!("no step is called {words:?}"),
        }
    }

    pub(super) fn downgrade(&mut self) {
        self.checkpoint();
        self.rows_at_downgrade = self.rows.clone();
    }

    /// Restarts with the rows of handled messages as they were at the downgrade, because an older
    /// release does not update them.
    pub(super) fn upgrade(&mut self) {
        self.checkpoint();
        // A scenario has no other rows of this kind.
        let is_of_handled_messages = |key: &[u8]| key.starts_with(b"F");
        self.rows.retain(|key, _| !is_of_handled_messages(key));
        self.rows.extend(
            std::mem::take(&mut self.rows_at_downgrade)
                .into_iter()
                .filter(|(key, _)| is_of_handled_messages(key)),
        );
        self.crash();
    }

    /// All leases that were granted.
    pub(crate) fn leases(&self) -> &[Lease] {
        &self.leases
    }

    /// The connection of the newest consumer.
    pub(crate) fn newest_session(&self) -> SessionId {
        self.newest.session
    }

    pub(super) fn show_filtered(&mut self) {
        let queue = self.queue("q").expect("created first");
        let group = queue.group("g").expect("created first");
        self.seen.push(format!(
            "{} filtered, lag {}",
            group.filter().map_or(0, |filter| filter.filtered),
            queue.lag(group)
        ));
    }
}
