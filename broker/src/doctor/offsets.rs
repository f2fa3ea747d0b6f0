//! Moves streams past the offsets that lost events may have had, as a restore does. A reader with
//! a stored offset would otherwise pass over the events that get those offsets again.
//!
//! The events that follow a gap in the journal move too, because their former offsets are unknown.
//! Such a reader receives them a second time, but misses none.

use super::examination::Examination;
use crate::clock::wall_clock;
use crate::stream_offsets;

impl Examination {
    /// Moves the streams ahead after a loss. A lost message that the report can identify has kept
    /// its position, and does not count.
    pub(super) fn move_streams_after_loss(&mut self) {
        let mut findings = self.report.findings.iter();
        if findings.any(|finding| finding.lost.is_some() && finding.message.is_none()) {
            self.move_streams_ahead();
        }
    }

    /// Moves each stream beyond all offsets that it can have assigned, unless it is there already.
    pub(super) fn move_streams_ahead(&mut self) {
        let mut streams = self.state.stream_ends();
        streams.retain(|(id, _)| self.moved_streams.insert(*id));
        if !streams.is_empty() {
            self.locations.end_runs();
        }

        let now = wall_clock();
        for (id, next_seq) in streams {
            // The row with the state's clock may be lost.
            let created_at = self.state.queue(id).map_or(0, |stream| stream.created_at);
            let known_at = self.wall(self.state.clock().max(created_at));
            let offset = stream_offsets::after_restore(next_seq, known_at, now);
            self.state.continue_stream_at(id, offset);
        }
    }
}
