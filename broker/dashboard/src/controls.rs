//! Renders pauses and limits: the rows on a queue's page, and the buttons that pause and resume.
//!
//! `pause_form.html` renders the buttons, and `assets/actions.js` sends them to REST. `lanes.rs`
//! uses the same buttons.

use qwerq_proto::controls::{InForce, summary};
use qwerq_proto::wire;

use super::time::{Dated, Time};

/// The form that pauses or resumes one queue, group or lane.
pub(super) struct PauseForm {
    /// The name used by screen readers and notices, such as `the group crm`.
    pub(super) what: String,
    /// The REST path, without the final `/pause` or `/resume`.
    pub(super) path: String,
    /// The parts of the CLI command before and after `pause` or `resume`. The script adds flags for
    /// the JSON body.
    pub(super) noun: &'static str,
    pub(super) arguments: String,
    /// The JSON body of a pause request.
    pub(super) body: String,
    /// For each of its own pauses, the button text after `Resume` and the JSON body that ends the
    /// pause.
    pub(super) resumes: Vec<(String, String)>,
}

/// A queue or group with its pauses and limits.
pub(super) struct ControlRow {
    /// The group, or an empty string for the whole queue.
    pub(super) group: String,
    pub(super) pauses: Vec<Dated>,
    pub(super) limits: Vec<String>,
    pub(super) form: PauseForm,
}

/// Describes a pause as `paused` or `paused until TIME`, between `before` and `after`.
pub(super) fn paused(before: &str, pause: &wire::Pause, after: String) -> Dated {
    let until = if pause.until_ms.is_some() { " until " } else { "" };
    Dated { before: format!("{before}paused{until}"), time: Time::at(pause.until_ms()), after }
}

/// Returns a row for the queue, followed by one for each group.
pub(super) fn rows(queue: &wire::QueueInfo, controls: &wire::Controls) -> Vec<ControlRow> {
    let row = |group: &str| {
        let InForce { options, own, pauses } = InForce::of(queue, controls, group);
        let (what, path, noun, arguments) = match group {
            "" => (
                "the queue".to_owned(),
                format!("/api/v1/queues/{}", queue.name),
                "queue",
                queue.name.clone(),
            ),
            _ => (
                format!("the group {group}"),
                format!("/api/v1/queues/{}/groups/{group}", queue.name),
                "group",
                format!("{group} -q {}", queue.name),
            ),
        };
        let resumes = pauses
            .iter()
            .filter(|pause| pause.group == group)
            .map(|_| (String::new(), "{}".to_owned()))
            .collect();
        let words = |pause: &wire::Pause| {
            paused(if pause.group == group { "" } else { "queue " }, pause, String::new())
        };
        let form = PauseForm { what, path, noun, arguments, body: "{}".to_owned(), resumes };
        ControlRow {
            group: group.to_owned(),
            pauses: pauses.iter().map(words).collect(),
            limits: summary(&options, &own),
            form,
        }
    };
    std::iter::once("")
        .chain(queue.groups.iter().map(|group| group.name.as_str()))
        .map(row)
        .collect()
}
