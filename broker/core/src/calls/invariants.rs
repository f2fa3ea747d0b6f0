//! Checks that the indexes of [`Calls`] agree with each other. Tests call this after every step.

use std::collections::{BTreeMap, BTreeSet};

use super::{Calls, Responder, Stage};

impl Calls {
    /// Panics if the indexes contradict each other.
    pub fn check_invariants(&self) {
        for (counter, call) in self.calls.iter().collect::<BTreeMap<_, _>>() {
            assert_eq!(
                self.callers.get(&call.caller) == Some(counter),
                !matches!(call.stage, Stage::Abandoned { .. }),
                "a call and its caller know each other until the caller has gone"
            );
            assert!(
                self.deadlines.contains(&(call.expires_at, *counter)),
                "every call has a deadline"
            );

            let there = match call.stage.responder() {
                None => self.lines[&call.queue].waiting.contains_key(counter),
                Some(number) => self.responders[&number].calls.contains(counter),
            };
            assert!(
                there,
                "a call waits in its queue's line or is with the responder that it was handed to"
            );
        }

        let wanted =
            self.calls.values().filter(|call| !matches!(call.stage, Stage::Abandoned { .. }));
        assert_eq!(
            (self.callers.len(), self.deadlines.len()),
            (wanted.count(), self.calls.len()),
            "nothing outlives its call"
        );

        let links = self
            .calls
            .iter()
            .filter_map(|(counter, call)| Some((call.parent.as_ref()?.counter, *counter)));
        assert_eq!(links.collect::<BTreeSet<_>>(), self.nested, "nested calls are indexed");

        let kept = self
            .calls
            .values()
            .filter(|call| matches!(call.stage, Stage::Handed { kept: Some(_), .. }));
        assert_eq!(
            kept.map(|call| call.bytes).sum::<u64>(),
            self.kept_bytes,
            "what is kept is counted"
        );

        let waiting: usize = self.lines.values().map(|line| line.waiting.len()).sum();
        let with_responders: usize =
            self.responders.values().map(|responder| responder.calls.len()).sum();
        assert_eq!(waiting + with_responders, self.calls.len(), "no call is in two places");
        assert_eq!(
            self.by_session.len(),
            self.responders.len(),
            "every responder belongs to a connection"
        );
        for (queue, line) in &self.lines {
            let theirs = |responder: &&Responder| responder.open && responder.queue == *queue;
            assert_eq!(
                self.responders.values().filter(theirs).count(),
                line.responders,
                "a line counts its open responders"
            );
            assert!(
                line.responders > 0 || line.awaited_until > 0,
                "only a queue that is served or was awaited has a line"
            );
            assert!(
                line.waiting.is_empty() || line.free.is_empty(),
                "nothing waits while somebody could take it"
            );
            assert_eq!(
                line.waiting.keys().map(|counter| self.calls[counter].bytes).sum::<u64>(),
                line.waiting_bytes
            );

            let free =
                self.responders.values().filter(theirs).filter(|responder| responder.is_free());
            assert!(
                free.map(Responder::rank).collect::<BTreeSet<_>>() == line.free,
                "a line knows who could take a call"
            );
        }

        for responder in self.responders.values().collect::<Vec<_>>() {
            assert_eq!(
                responder.calls.iter().map(|counter| self.calls[counter].bytes).sum::<u64>(),
                responder.bytes
            );
            assert!(
                responder.open || !responder.calls.is_empty(),
                "a closed responder is remembered for its calls only"
            );
        }
    }
}
