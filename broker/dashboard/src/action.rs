//! An action button and the equivalent CLI command. `action.html` renders it, and
//! `assets/actions.js` sends it to REST.

use serde_json::{Map, Value};

/// A button that changes something, or a link to the page that helps.
#[derive(Default)]
pub(super) struct Action {
    pub(super) label: String,
    /// What it acts on, for screen readers.
    pub(super) subject: String,
    pub(super) command: String,
    /// Where a link leads. Empty: it is a button.
    pub(super) href: String,
    /// The path of REST that gets a POST, and its JSON.
    pub(super) path: String,
    pub(super) body: String,
    /// Queues, separated by spaces. If there are any, the request is sent for each of them, with
    /// its name in place of `{queue}` in the path.
    pub(super) queues: String,
    /// The question before it acts. Empty: it does not ask.
    pub(super) question: String,
    /// What the page says afterwards.
    pub(super) done: String,
    /// It removes something for good, or leads to the form that does.
    pub(super) is_destructive: bool,
}

impl Action {
    /// `verb` is `retry`, `reject` or `drop`.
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
}

/// A JSON object of the members that have a value.
pub(super) fn object<'a>(members: impl IntoIterator<Item = (&'a str, Option<&'a str>)>) -> String {
    let given = members
        .into_iter()
        .filter_map(|(name, value)| Some((name.to_owned(), Value::from(value?))));
    Value::Object(given.collect::<Map<_, _>>()).to_string()
}
