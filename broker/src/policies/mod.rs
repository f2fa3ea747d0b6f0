//! The queue options that connection tasks need to process payloads: whether the queue is strict,
//! which field determines the lane, and how large a call may be.
//!
//! They are copied from the state. Contracts are in the registry, and `views.rs` caches the full
//! options for front ends.

mod views;

use std::sync::{Arc, PoisonError, RwLock};

use arc_swap::ArcSwap;
use qwerq_core::QueueOptions;
use qwerq_core::options::SchemaMode;
use qwerq_proto::{ErrorCode, wire};
use rustc_hash::FxHashMap;

use qwerq_contracts::Unknown;

pub use views::QueueView;
use views::Views;

/// The policy of every queue.
#[derive(Debug)]
pub struct Policies {
    default: Policy,
    exceptions: ArcSwap<FxHashMap<String, Policy>>,
    default_message_bytes: u32,
    /// The size limits that differ from the default. After a change of the default that is every
    /// queue's, so unlike `exceptions` this map is not copied for each update.
    message_bytes: RwLock<FxHashMap<String, u32>>,
    pub(crate) views: Views,
}

/// How the payloads of one queue are read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Policy {
    mode: SchemaMode,
    /// The path of the field that determines a message's lane. With `None`, the publisher names the
    /// lane.
    pub lane_by: Option<Arc<str>>,
}

impl Policy {
    /// The queue's rule for unknown fields.
    #[must_use]
    pub fn unknown(&self) -> Unknown {
        match self.mode {
            SchemaMode::Permissive => Unknown::Accept,
            SchemaMode::Strict => Unknown::Refuse,
        }
    }
}

impl Policies {
    /// Creates the policies, with the defaults for all queues.
    #[must_use]
    pub fn new(mode: SchemaMode, max_message_bytes: u32) -> Policies {
        Policies {
            default: Policy { mode, lane_by: None },
            exceptions: ArcSwap::default(),
            default_message_bytes: max_message_bytes,
            message_bytes: RwLock::default(),
            views: Views::default(),
        }
    }

    /// A queue's policy.
    #[must_use]
    pub fn of(&self, queue: &str) -> Policy {
        self.exceptions.load().get(queue).unwrap_or(&self.default).clone()
    }

    /// A queue's mode.
    #[must_use]
    pub fn mode(&self, queue: &str) -> SchemaMode {
        self.exceptions.load().get(queue).unwrap_or(&self.default).mode
    }

    /// A queue's rule for unknown fields.
    #[must_use]
    pub fn unknown(&self, queue: &str) -> Unknown {
        self.exceptions.load().get(queue).unwrap_or(&self.default).unknown()
    }

    /// A queue's `max_message_bytes`.
    #[must_use]
    pub fn max_message_bytes(&self, queue: &str) -> u32 {
        let limits = self.message_bytes.read().unwrap_or_else(PoisonError::into_inner);
        limits.get(queue).copied().unwrap_or(self.default_message_bytes)
    }

    fn set_max_message_bytes(&self, queue: &str, bytes: Option<u32>) {
        let mut limits = self.message_bytes.write().unwrap_or_else(PoisonError::into_inner);
        match bytes.filter(|bytes| *bytes != self.default_message_bytes) {
            Some(bytes) => limits.insert(queue.to_owned(), bytes),
            None => limits.remove(queue),
        };
    }

    /// Resets all queues to the default policy.
    pub fn clear(&self) {
        self.exceptions.store(Arc::default());
        self.message_bytes.write().unwrap_or_else(PoisonError::into_inner).clear();
        self.views.clear();
    }

    /// Updates a queue's policy from its options. Pass `None` for a deleted queue.
    pub fn set(&self, queue: &str, options: Option<&QueueOptions>) {
        self.views.forget(queue);
        self.set_max_message_bytes(queue, options.map(|options| options.max_message_bytes));
        let policy = Policy {
            mode: options.and_then(|options| options.schema_mode).unwrap_or(self.default.mode),
            lane_by: options
                .map(|options| options.lane_by.as_str())
                .filter(|path| !path.is_empty())
                .map(Arc::from),
        };
        if self.of(queue) == policy {
            return;
        }

        self.exceptions.rcu(|current| {
            let mut next = FxHashMap::clone(current);
            match policy == self.default {
                true => next.remove(queue),
                false => next.insert(queue.to_owned(), policy.clone()),
            };
            Arc::new(next)
        });
    }
}

/// The error of a strict queue that has no contract.
pub(crate) fn contract_required(queue: &str) -> wire::Error {
    let text = format!(
        "queue `{queue}` has no contract and the mode is strict; register one: qwer-q contract \
         register -q {queue} -p FILE -m TYPE"
    );
    ErrorCode::ContractRequired.with(text).detail("queue", queue)
}
