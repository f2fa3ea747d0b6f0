//! An action button and the equivalent CLI command. `action.html` renders it, and
//! `assets/actions.js` sends it to REST.

use serde_json::{Map, Value};

/// A button that changes something, or a link to a relevant page.
#[derive(Default)]
pub(super) struct Action {
    pub(super) label: String,
    /// The target of the action, for screen readers.
    pub(super) subject: String,
    pub(super) command: String,
    /// The link target. Empty for a button.
    pub(super) href: String,
    /// The REST path to POST to, and the JSON body.
    pub(super) path: String,
    pub(super) body: String,
    /// Space-separated queue names. If there are any, the request is sent once per queue, with
    /// `{queue}` in the path replaced by its name.
    pub(super) queues: String,
    /// The confirmation prompt. Empty if no confirmation is needed.
    pub(super) question: String,
    /// The notice shown on success.
    pub(super) done: String,
    /// Whether the action deletes something permanently, or links to a form that does.
    pub(super) is_destructive: bool,
}

impl Action {
    /// Returns the button for an action on one message. `verb` is `retry`, `reject` or `drop`.
    pub(super) fn on_message(verb: &str, queue: &str, group: &str, seq: u64) -> Action {
        let what = format!("message {seq} of {queue}");
        let (label, question, done) = match verb {
            "retry" => (
                "Retry now",
                format!(
                    "The group {group} gets {what} again now. A handler that holds it loses it."
                ),
                "is retried",
            ),
            "reject" => (
                "Reject",
                format!(
                    "This makes {what} a dead letter of the group {group}. You can redrive it."
                ),
                "is a dead letter",
            ),
            _ => (
                "Drop",
                format!("This settles {what} for the group {group}, which will never handle it."),
                "is dropped",
            ),
        };
        Action {
            label: label.to_owned(),
            subject: format!("{what} for {group}"),
            command: format!("qwer-q message {verb} {queue} -g {group} --seq {seq}"),
            path: format!("/api/v1/queues/{queue}/groups/{group}/messages/{seq}/{verb}"),
            body: "{}".to_owned(),
            question,
            done: format!("Message {seq} {done}."),
            href: String::new(),
            queues: String::new(),
            is_destructive: verb == "drop",
        }
    }

    /// Returns the button that ends the backoff of all failed messages of a group.
    pub(super) fn retry_all(queue: &str, group: &str) -> Action {
        Action {
            label: "Retry all now".to_owned(),
            subject: format!("{queue} for {group}"),
            command: format!("qwer-q message retry {queue} -g {group} --all"),
            path: format!("/api/v1/queues/{queue}/groups/{group}/messages/retry"),
            body: object([]),
            question: format!(
                "This ends the backoff of all failed messages in the group {group}, including those \
                 that a search hides. Each uses up an attempt, so deploy the fix first."
            ),
            done: "Retried: {retried}.".to_owned(),
            ..Action::default()
        }
    }

    /// Returns the button that makes a delayed message due.
    pub(super) fn run_delayed(queue: &str, id: &str) -> Action {
        Action {
            label: "Run now".to_owned(),
            subject: format!("message {id}"),
            command: format!("qwer-q message retry {queue} --id {id}"),
            path: format!("/api/v1/queues/{queue}/delayed/run"),
            body: object([("id", Some(id))]),
            question: "This ends the delay of the message, for all groups.".to_owned(),
            done: "The message is due.".to_owned(),
            ..Action::default()
        }
    }
}

/// Serialises a JSON object, omitting members that have no value.
pub(super) fn object<'a>(members: impl IntoIterator<Item = (&'a str, Option<&'a str>)>) -> String {
    let given = members
        .into_iter()
        .filter_map(|(name, value)| Some((name.to_owned(), Value::from(value?))));
    Value::Object(given.collect::<Map<_, _>>()).to_string()
}
