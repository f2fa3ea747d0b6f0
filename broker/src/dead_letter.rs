//! The headers that record where a dead letter came from and why it failed.

use std::borrow::Cow;

pub(crate) use qwerq_contracts::written_version::{
    CONTRACT_QUEUE, FAILED_AT, REASON, SOURCE_QUEUE,
};
use qwerq_core::Millis;
use qwerq_core::stored::header;
use qwerq_proto::stack;

use crate::limits::DEAD_LETTER_TEXT_BYTES_MAX;
use crate::timestamp;

/// The error text of the consumer or of the broker.
pub(crate) const ERROR: &str = "qwerq-error";

/// The handler's stack trace, if its client sent one.
pub(crate) const STACK: &str = "qwerq-stack";

/// The message's position in its source queue, if it had one.
pub(crate) const SOURCE_SEQ: &str = "qwerq-source-seq";

/// The number of finished delivery attempts, in the source queue and in any queue that the message
/// was in before.
pub(crate) const ATTEMPTS: &str = "qwerq-attempts";

/// The time at which the first attempt in the source queue ended.
pub(crate) const FIRST_FAILED_AT: &str = "qwerq-first-failed-at";

/// The group that a redrive returns the message to. If the header is absent, it returns to all
/// groups. If it is empty, it returns to none, because all groups had settled the message.
pub(crate) const GROUP: &str = "qwerq-group";

/// On the copy that a redrive appends to a stream for one group: that group.
pub(crate) const REDRIVE_GROUP: &str = "qwerq-redrive-group";

/// On such a copy: the offset of the original message.
pub(crate) const REDRIVE_OFFSET: &str = "qwerq-redrive-offset";

/// Whether a header is one of the two that mark a redriven copy. Requests drop them instead of
/// failing, so that a handler can forward all headers of its message.
pub(crate) fn is_redrive_mark(name: &str) -> bool {
    name == REDRIVE_GROUP || name == REDRIVE_OFFSET
}

/// Ends the [`ERROR`] of a `damaged` dead letter that has lost only its delay, and can be redriven.
pub(crate) const PAYLOAD_IS_INTACT: &str = "; its payload is intact";

/// The content of a dead letter's headers. Times are wall-clock times.
pub(crate) struct Cause<'a> {
    pub(crate) reason: &'a str,
    pub(crate) error: &'a str,
    pub(crate) stack: &'a str,
    pub(crate) queue: &'a str,
    pub(crate) seq: Option<u64>,
    pub(crate) group: Option<&'a str>,
    pub(crate) attempts: u32,
    pub(crate) first_at: Millis,
    pub(crate) now: Millis,
}

impl Cause<'_> {
    /// Appends the headers to a stored form. Returns how many bytes they add to the message's size.
    pub(crate) fn append(&self, stored: &mut Vec<u8>) -> usize {
        let mut size = 0;
        let mut put = |name: &str, value: &str| {
            header(stored, name, value);
            size += name.len() + value.len();
        };
        put(REASON, self.reason);
        put(ERROR, truncated(self.error));
        put(SOURCE_QUEUE, self.queue);
        if let Some(seq) = self.seq {
            put(SOURCE_SEQ, &seq.to_string());
        }

        if let Some(group) = self.group {
            put(GROUP, group);
        }
        put(ATTEMPTS, &self.attempts.to_string());
        put(FIRST_FAILED_AT, &timestamp::format_ms(self.first_at));
        put(FAILED_AT, &timestamp::format_ms(self.now));
        if !self.stack.is_empty() {
            put(STACK, &shortened_stack(self.stack));
        }
        size
    }
}

/// Truncates an error text to the length that a dead letter keeps.
pub(crate) fn truncated(text: &str) -> &str {
    &text[..text.floor_char_boundary(DEAD_LETTER_TEXT_BYTES_MAX)]
}

/// Shortens a stack trace to the length that a dead letter keeps.
#[inline]
pub(crate) fn shortened_stack(text: &str) -> Cow<'_, str> {
    stack::shortened(text, DEAD_LETTER_TEXT_BYTES_MAX)
}
