//! Links a nested call to its parent: the call whose handler has made it.
//!
//! Under overload, a line passes over a nested call whose parent cannot reply in time. The link ends
//! with the parent's reply, because a call that outlives its handler has only its own deadline. It
//! outlasts a parent that times out, whose handler is probably still waiting for the nested call.

use std::sync::Arc;

use super::{Call, CallId, Calls, Origin, Stage, Timing};

/// What a nested call knows about its parent.
#[derive(Debug, Clone)]
pub(super) struct Parent {
    pub(super) counter: u64,
    pub(super) queue: Arc<str>,
    pub(super) timing: Timing,
}

impl Calls {
    /// Returns the call whose handler has made a call, unless its caller no longer waits for it.
    pub(super) fn running_parent(&self, origin: Origin) -> Option<&Call> {
        let id = origin.parent?;
        let parent = self.calls.get(&id.counter)?;
        let is_ours = id == CallId::new(id.counter, self.secret);
        (is_ours && !matches!(parent.stage, Stage::Abandoned { .. })).then_some(parent)
    }

    /// Links the new call `counter` to its running parent, and returns that parent.
    pub(super) fn link_to_parent(&mut self, counter: u64, origin: Origin) -> Option<Parent> {
        let running = self.running_parent(origin)?;
        let parent = Parent {
            counter: origin.parent?.counter,
            queue: Arc::clone(&running.queue),
            timing: running.timing,
        };
        self.nested.insert((parent.counter, counter));
        Some(parent)
    }

    /// Unlinks the nested calls of a call that has replied.
    pub(super) fn unlink_nested_calls(&mut self, parent: u64) {
        for (_, counter) in self.nested.extract_if((parent, 0)..=(parent, u64::MAX), |_| true) {
            let call = self.calls.get_mut(&counter).expect("a linked call is in flight");
            call.parent = None;
            if let Some(line) = self.lines.get_mut(&call.queue)
                && let Some(waiting) = line.waiting.get_mut(&counter)
            {
                waiting.parent = None;
            }
        }
    }
}
