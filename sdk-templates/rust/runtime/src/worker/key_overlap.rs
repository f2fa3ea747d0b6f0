//! Warns when a worker without a group handles two messages of one ordering key at once.
//!
//! Such a worker has no leases, so the broker does not hold back the second message. Programs rely
//! on that concurrency, so the client does not hold it back either.

use std::collections::HashSet;
use std::sync::Arc;

use crate::handler::ctx::Ctx;
use crate::log::Log;
use crate::sync::unpoisoned::Unpoisoned;

/// The ordering keys of a worker's running handlers.
#[derive(Debug, Clone, Default)]
pub(crate) struct RunningKeys(Arc<Unpoisoned<HashSet<String>>>);

/// Counts the keys of one handler as running until it is dropped.
#[derive(Debug)]
pub(crate) struct HandlerKeys {
    running: Arc<Unpoisoned<HashSet<String>>>,
    own: HashSet<String>,
}

impl RunningKeys {
    /// Adds the keys of a message or batch without a group, and warns if another handler has one.
    pub(crate) fn begin(&self, ctx: &Ctx, log: &Log) -> Option<HandlerKeys> {
        let keys = ctx.messages().iter().filter_map(Ctx::ordering_key);
        let own: HashSet<String> = keys.map(str::to_owned).collect();
        if own.is_empty() {
            return None;
        }

        let mut running = self.0.lock();
        let overlaps = !own.is_disjoint(&running);
        running.extend(own.iter().cloned());
        drop(running);
        if overlaps {
            log.warn_once(format_args!(
                "queue {}: a consumer without a group ignores ordering keys; set its concurrency \
                 to 1 to keep the order",
                ctx.queue()
            ));
        }
        Some(HandlerKeys { running: Arc::clone(&self.0), own })
    }
}

impl Drop for HandlerKeys {
    fn drop(&mut self) {
        self.running.lock().retain(|key| !self.own.contains(key));
    }
}
