//! Continues the trace of an HTTP request in the messages that it publishes.

use prost::Message;
use qwerq_proto::wire;

use super::Broker;
use crate::limits::MESSAGE_BYTES_MAX;
use crate::session::check_headers;
use crate::session::item::message_size;
use crate::traces::{Context, TRACEPARENT};

/// The name of the header with the vendors' data of a trace.
const TRACESTATE: &str = "tracestate";

/// A longer `tracestate` is dropped, because each message of a request gets a copy. The W3C
/// recommendation asks for this many bytes.
const TRACESTATE_BYTES_MAX: usize = 512;

/// An upper bound on the tags and lengths that a header adds to an encoded PUBLISH.
const TAGS_BYTES: usize = 16;

/// The trace context of a request: its `traceparent` and `tracestate`, or no headers at all.
#[derive(Debug, Default)]
pub struct RequestTrace(Vec<wire::Header>);

impl RequestTrace {
    /// Reads the context from a request, whose `values` returns all values of a header. A
    /// `traceparent` that is invalid or repeated counts as missing.
    pub fn of<'a, Values>(values: impl Fn(&'static str) -> Values) -> RequestTrace
    where
        Values: Iterator<Item = &'a str>,
    {
        let mut parents = values(TRACEPARENT);
        let (Some(parent), None) = (parents.next(), parents.next()) else {
            return RequestTrace::default();
        };
        if !Context::is_valid(parent) {
            return RequestTrace::default();
        }

        let mut headers = vec![wire::Header { name: TRACEPARENT.into(), value: parent.into() }];
        let state = values(TRACESTATE).collect::<Vec<_>>().join(",");
        if (1..=TRACESTATE_BYTES_MAX).contains(&state.len()) {
            headers.push(wire::Header { name: TRACESTATE.into(), value: state });
        }
        RequestTrace(headers)
    }

    /// Adds the context to each message that has none, as far as it fits within the limits. So a
    /// trace never causes a refusal.
    pub fn add_to_publish(&self, broker: &Broker, publish: &mut wire::Publish) {
        if self.0.is_empty() {
            return;
        }
        let message_max = u64::from(broker.shared.policies.max_message_bytes(&publish.queue));
        let mut request_room = (MESSAGE_BYTES_MAX as usize).saturating_sub(publish.encoded_len());
        for item in &mut publish.items {
            let room = message_max.saturating_sub(message_size((&*item).into()));
            let room = usize::try_from(room).unwrap_or(usize::MAX);
            let added = self.add(&mut item.headers, room.min(request_room));
            request_room = request_room.saturating_sub(added + self.0.len() * TAGS_BYTES);
        }
    }

    /// Like [`RequestTrace::add_to_publish`], for the request of a call.
    pub fn add_to_call(&self, broker: &Broker, call: &mut wire::Call) {
        let message_max = broker.shared.policies.max_message_bytes(&call.queue) as usize;
        let room = message_max.saturating_sub(call.encoded_len());
        self.add(&mut call.headers, room);
    }

    /// Adds at most `room` bytes of the context to a message's headers, and returns their number.
    fn add(&self, headers: &mut Vec<wire::Header>, room: usize) -> usize {
        let mut added = 0;
        for header in &self.0 {
            let bytes = header.name.len() + header.value.len();
            let is_own = headers.iter().any(|own| own.name.eq_ignore_ascii_case(&header.name));
            if is_own || added + bytes > room {
                break;
            }
            headers.push(header.clone());
            if check_headers(headers).is_err() {
                headers.pop();
                break;
            }
            added += bytes;
        }
        added
    }
}
