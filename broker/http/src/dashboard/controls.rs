//! Pauses and limits as pages show them: the rows on a queue's page, and the buttons that pause and resume.
//!
//! `pause_form.html` prints the buttons, and `assets/dashboard.js` sends them to REST. `lanes.rs` uses the same buttons.

use qwerq_proto::controls::{InForce, summary};
use qwerq_proto::wire;

use crate::quantity::time;

/// The form that pauses or resumes one queue, group or lane.
pub(super) struct PauseForm {
    /// How screen readers and notices name it: `the group crm`.
    pub(super) what: String,
    /// The path of REST without `/pause` or `/resume`.
    pub(super) path: String,
    /// The JSON that a pause sends.
    pub(super) body: String,
    /// For each of its own pauses the words after `Resume`, and the JSON that ends it.
    pub(super) resumes: Vec<(String, String)>,
}

/// A queue or group with its pauses and limits.
pub(super) struct ControlRow {
    /// Empty: the whole queue.
    pub(super) group: String,
    pub(super) pauses: Vec<String>,
    pub(super) limits: Vec<String>,
    pub(super) form: PauseForm,
}

/// `paused`, or `paused until 2026-12-01 08:00:00 UTC`.
pub(super) fn paused(pause: &wire::Pause) -> String {
    pause.until_ms.map_or_else(|| "paused".to_owned(), |until| format!("paused until {}", time(until)))
}

/// The row of the queue, and then those of its groups.
pub(super) fn rows(queue: &wire::QueueInfo, controls: &wire::Controls) -> Vec<ControlRow> {
    let row = |group: &str| {
        let InForce { options, own, pauses } = InForce::of(queue, controls, group);
        let (what, path) = match group {
            "" => ("the queue".to_owned(), format!("/api/v1/queues/{}", queue.name)),
            _ => (format!("the group {group}"), format!("/api/v1/queues/{}/groups/{group}", queue.name)),
        };
        let resumes = pauses.iter().filter(|pause| pause.group == group).map(|_| (String::new(), "{}".to_owned())).collect();
        let words = |pause: &wire::Pause| if pause.group == group { paused(pause) } else { format!("queue {}", paused(pause)) };
        let form = PauseForm { what, path, body: "{}".to_owned(), resumes };
        ControlRow { group: group.to_owned(), pauses: pauses.iter().map(words).collect(), limits: summary(&options, &own), form }
    };
    std::iter::once("").chain(queue.groups.iter().map(|group| group.name.as_str())).map(row).collect()
}
