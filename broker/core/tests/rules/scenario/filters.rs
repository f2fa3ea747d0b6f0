//! The filter steps of a scenario. `rules/filters.rs` lists them.

use qwerq_core::dispatch::Verdict;
use qwerq_core::{Body, SessionId};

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
            self.dispatch.filter(&self.state, self.now, key, &mut |seq| {
                let name = &self.names[&(key.queue, seq)];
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
                    Verdict::Settle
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
