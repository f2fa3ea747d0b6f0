//! The position of a stream reader without a group.

use qwerq_proto::wire;

use crate::consume_options::StartAt;
use crate::log::Log;
use crate::shared::{AnyBuffer, Open};

impl Open {
    /// Records where a reader resumes if it reconnects before its next message.
    pub(crate) fn note_position(&self, ack: &wire::ConsumeAck, log: &Log) {
        let AnyBuffer::Deliveries(buffer) = &self.buffer else { return };
        if self.options.tail || !ack.group.is_empty() {
            return;
        }

        let Some(start) = ack.start_offset else { return };

        let requested = buffer.position().map(StartAt::Offset).or(self.options.start_at);
        if let Some(StartAt::Offset(offset)) = requested
            && ack.end_offset.is_some_and(|end| offset > end)
        {
            log.warn(format_args!(
                "queue {}: a reader resumes beyond the end of the stream: it expected offset \
                 {offset}, and continues at {start}; if the stream was restored or recreated, \
                 rebuild the reader's state",
                buffer.queue
            ));
        }
        buffer.set_position(start);
    }
}
