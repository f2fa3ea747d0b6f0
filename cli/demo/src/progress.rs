//! Reports progress while the demo seeds its history.
//!
//! It writes to stderr, because scripts take the first line on stdout as the sign that the history
//! is complete.

use std::net::SocketAddr;
use std::time::Duration;

use qwerq_cli_support::output;

use crate::story::PAST_S;

const TOTAL_MINUTES: u64 = PAST_S / 60;

/// Minutes of history between two progress lines.
const REPORT_INTERVAL_MINUTES: u64 = 5;

pub(crate) struct SeedProgress {
    reported_minutes: u64,
}

impl SeedProgress {
    /// Prints the dashboard's URL, which already works during seeding.
    pub(crate) fn start(dashboard: SocketAddr) -> SeedProgress {
        output::note(format!("The dashboard is at http://{dashboard}/"));
        output::note(format!("Seeding the shop's last {TOTAL_MINUTES} minutes of history:"));
        SeedProgress { reported_minutes: 0 }
    }

    /// Prints a line if another interval of the history is complete.
    pub(crate) fn update(&mut self, seeded: Duration) {
        if seeded.as_secs() / 60 >= self.reported_minutes + REPORT_INTERVAL_MINUTES {
            self.reported_minutes += REPORT_INTERVAL_MINUTES;
            output::note(format!("  {:2} of {TOTAL_MINUTES} minutes", self.reported_minutes));
        }
    }
}
