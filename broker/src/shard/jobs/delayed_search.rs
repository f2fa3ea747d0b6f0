//! Finds a delayed message by its id. Only the stored form has the id, so the search takes steps.

use qwerq_core::stored::Fields;
use qwerq_core::{DelayedKey, Queue, QueueId, Space};
use qwerq_proto::{DELAY_KEY_BYTES_MAX, ErrorCode, MESSAGE_ID_BYTES, wire};

use super::budget::Meter;
use crate::shard::{Fault, Shard};

/// A search in the order of the due times.
pub(in crate::shard) struct DelayedSearch {
    pub(in crate::shard) queue: QueueId,
    id: [u8; MESSAGE_ID_BYTES],
    /// Messages from this number on were published after the search began.
    end: u64,
    /// The last message that the search examined.
    after: Option<DelayedKey>,
}

/// Why a search has stopped.
pub(in crate::shard) enum Stop {
    /// This message has the id. The search can continue behind it.
    Found(DelayedKey),
    /// The step must end.
    Yield,
    /// No message is left.
    End,
}

impl DelayedSearch {
    pub(in crate::shard) fn new(queue: &Queue, id: [u8; MESSAGE_ID_BYTES]) -> DelayedSearch {
        DelayedSearch { queue: queue.id, id, end: queue.next_delayed(), after: None }
    }

    pub(in crate::shard) fn resume(
        &mut self,
        shard: &mut Shard,
        meter: &mut Meter,
    ) -> Result<Stop, Fault> {
        while let Some(key) =
            shard.state.queue(self.queue).and_then(|queue| queue.delayed().after(self.after))
        {
            self.after = Some(key);
            let read = |stored: &[u8]| (stored.len(), Fields::of(stored).id());
            let found = if key.number < self.end {
                shard.payloads.with_in((self.queue, Space::Delayed), key.number, read)?
            } else {
                None
            };
            let (bytes, id) = found.unwrap_or_default();
            meter.count(bytes);
            if id == Some(self.id) {
                return Ok(Stop::Found(key));
            }
            if meter.should_yield() {
                return Ok(Stop::Yield);
            }
        }
        Ok(Stop::End)
    }
}

/// Checks that a request names exactly one valid delay key or id. `verb` is what it asks for.
pub(in crate::shard) fn check_name(
    name: &wire::CancelDelayed,
    verb: &str,
) -> Result<(), wire::Error> {
    let text = match (name.delay_key.len(), name.id.len()) {
        (1..=DELAY_KEY_BYTES_MAX, 0) | (0, MESSAGE_ID_BYTES) => return Ok(()),
        (0, 0) | (1.., 1..) => {
            format!("name the message to {verb} either by its delay key or by its id")
        }
        (0, bytes) => format!("a message id has {MESSAGE_ID_BYTES} bytes, this one {bytes}"),
        (bytes, 0) => {
            format!("delay_key has {bytes} bytes, at most {DELAY_KEY_BYTES_MAX} are allowed")
        }
    };
    Err(ErrorCode::InvalidArgument.with(text))
}
