//! Progress reports. Each connection sends the latest report per lease at most four times a second.
//!
//! `lease` keeps them beside the leases, and forgets the report of a lease that ends.

use std::collections::HashMap;
use std::time::Duration;

use qwerq_proto::PROGRESS_TEXT_BYTES_MAX;
use tokio::time::Instant;

use crate::id::LeaseId;
use crate::lease::settlement::{LeaseAction, Note};

/// The shortest time between two reports for one lease.
const PAUSE: Duration = Duration::from_millis(250);

/// A handler's progress report.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// The percentage completed, from 0 to 100.
    pub percent: u8,
    /// A description of the current step, at most 256 bytes.
    pub text: String,
}

impl Progress {
    /// Creates a report, capping `percent` at 100 and truncating `text` to 256 bytes.
    #[must_use]
    pub fn new(percent: u8, text: &str) -> Progress {
        Progress {
            percent: percent.min(100),
            text: text[..text.floor_char_boundary(PROGRESS_TEXT_BYTES_MAX)].to_owned(),
        }
    }
}

/// The attempt that runs in a test, with all of its reports.
#[derive(Debug, Default)]
pub(crate) struct Watched {
    pub(crate) progress: Vec<Progress>,
}

/// Progress reports that have not been sent yet.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    waiting: HashMap<LeaseId, Progress>,
    /// The earliest time for the next send.
    next_at: Option<Instant>,
}

impl Reports {
    /// Replaces the lease's report. Returns whether the connection task must be woken.
    pub(crate) fn set(&mut self, lease: LeaseId, progress: Progress) -> bool {
        let is_first = self.waiting.is_empty();
        self.next_at.get_or_insert_with(Instant::now);
        self.waiting.insert(lease, progress);
        is_first
    }

    pub(crate) fn forget(&mut self, lease: &LeaseId) {
        if !self.waiting.is_empty() {
            self.waiting.remove(lease);
        }
    }

    /// When the waiting reports may leave. `None` if there are none.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.next_at.filter(|_| !self.waiting.is_empty())
    }

    /// Moves the reports to `notes` if they are due.
    pub(crate) fn write_due(&mut self, notes: &mut Vec<Note>) {
        if self.due().is_some_and(|due| due <= Instant::now()) {
            self.next_at = Some(Instant::now() + PAUSE);
            let note = |(lease, progress)| Note {
                action: LeaseAction::Progress(progress),
                leases: vec![lease],
                outcome: None,
            };
            notes.extend(self.waiting.drain().map(note));
        }
    }
}
