//! Renders the timeline of a message in one group, for search results and the list of finished
//! messages.

use prost_reflect::MessageDescriptor;
use qwerq_broker::quantity;
use qwerq_contracts::json;
use qwerq_json::{Event, Payload};
use qwerq_proto::wire;

use super::chart::handler_time;
use super::message::{MessageView, PageContracts};
use super::time::Time;
use super::visit::Visit;

/// The view model of `timeline.html`.
pub(super) struct Timeline {
    pub(super) group: String,
    /// The failed attempts, followed by the current state.
    pub(super) events: Vec<EventView>,
    /// The last event.
    pub(super) last: EventView,
    pub(super) result: Option<String>,
    /// The time from the last delivery to the end, once the message has finished.
    pub(super) duration: Option<String>,
}

pub(super) struct EventView {
    /// Unknown for the current state.
    pub(super) time: Time,
    pub(super) text: String,
    pub(super) is_failure: bool,
}

impl From<Event> for EventView {
    fn from(Event { at_ms, text, is_failure }: Event) -> EventView {
        EventView { time: Time::at(at_ms.unwrap_or(0)), text, is_failure }
    }
}

/// Builds the views of a message and its timeline. `contracts` must belong to `queue`.
pub(super) async fn view(
    visit: &mut Visit,
    contracts: &mut PageContracts,
    queue: &str,
    tracked: wire::Tracked,
) -> (MessageView, Timeline) {
    let result_type = visit.result_type(queue, &tracked).await;
    let last_attempt = tracked.delivered_at_ms.zip(tracked.ended_at_ms);
    let timeline = Timeline {
        duration: last_attempt.map(|(from, to)| handler_time(Some(to.saturating_sub(from)))),
        events: Event::all(&tracked).into_iter().map(EventView::from).collect(),
        last: Event::last(&tracked).into(),
        result: tracked.result.map(|result| result_text(&result, result_type.as_ref())),
        group: tracked.group,
    };
    let mut message = contracts.view(visit, tracked.message.unwrap_or_default()).await;
    if tracked.payload_left_out {
        let size = quantity::bytes(tracked.payload_bytes);
        let words = format!("(the payload of {size} is too large for the record)");
        message = MessageView {
            size,
            glimpse: words.clone(),
            body: words,
            form: "text",
            violation: None,
            note: None,
            ..message
        };
    }
    (message, timeline)
}

/// Returns a job's result as JSON if its type decodes it, and otherwise as text or base64.
fn result_text(result: &[u8], descriptor: Option<&MessageDescriptor>) -> String {
    match descriptor.and_then(|descriptor| json::display(descriptor, result).ok()) {
        Some(displayed) => displayed.json.to_string(),
        None => Payload::new(result, None).words(),
    }
}
