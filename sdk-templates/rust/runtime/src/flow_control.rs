//! The feature `flow-control` of HELLO: what needs it, and the error when a broker lacks it. An older broker would ignore the new fields.
//!
//! Only the connection that writes a frame knows its broker, so `session` checks for the feature each time that it sends.

use qwerq_proto::{DELAY_KEY_BYTES_MAX, ErrorCode, LANE_BYTES_MAX, PRIORITY_DEFAULT, PRIORITY_MAX, wire};

use crate::error::Error;

/// The options of a publish for which [`PublishOptions`](crate::PublishOptions) has methods and no fields.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct FlowOptions {
    pub(crate) lane: Option<String>,
    pub(crate) priority: Option<u8>,
    pub(crate) delay_key: Option<String>,
}

impl FlowOptions {
    /// Whether a broker that ignores them would do something else. The default values mean the same to every broker.
    pub(crate) fn need_feature(&self) -> bool {
        let is_set = |text: &Option<String>| text.as_ref().is_some_and(|text| !text.is_empty());
        is_set(&self.lane) || is_set(&self.delay_key) || self.priority.is_some_and(|priority| priority != PRIORITY_DEFAULT)
    }

    /// Refuses what no broker takes.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if let Some(priority) = self.priority.filter(|priority| *priority > PRIORITY_MAX) {
            let text = format!("the priority is {priority}; use a whole number from 0 to {PRIORITY_MAX}, where {PRIORITY_MAX} goes first");
            return Err(Error::local(ErrorCode::InvalidArgument, text));
        }
        check_length("lane", self.lane.as_deref().unwrap_or_default(), LANE_BYTES_MAX)?;
        check_length("delay key", self.delay_key.as_deref().unwrap_or_default(), DELAY_KEY_BYTES_MAX)
    }

    /// Takes from `common` what is not set here.
    pub(crate) fn fill_in(&mut self, common: &FlowOptions) {
        self.lane = self.lane.take().or_else(|| common.lane.clone());
        self.priority = self.priority.or(common.priority);
        self.delay_key = self.delay_key.take().or_else(|| common.delay_key.clone());
    }
}

pub(crate) fn check_length(what: &str, text: &str, bytes_max: usize) -> Result<(), Error> {
    match text.len() {
        bytes if bytes > bytes_max => {
            Err(Error::local(ErrorCode::InvalidArgument, format!("the {what} has {bytes} bytes; use at most {bytes_max}")))
        }
        _ => Ok(()),
    }
}

/// What of a queue's options needs the feature, in the words of [`unsupported`].
pub(crate) fn needed_by(options: &wire::QueueOptions) -> Option<&'static str> {
    let counts = [options.lane_max_messages, options.max_in_flight, options.lane_max_in_flight];
    let texts = [&options.lane_by, &options.rate, &options.lane_rate];
    (counts.iter().any(Option::is_some) || texts.iter().any(|text| text.is_some())).then_some("lanes and limits of deliveries")
}

/// The broker lacks the feature, which `what` needs. With `maybe_stored` an earlier connection has sent the request to a newer broker.
pub(crate) fn unsupported(what: &str, maybe_stored: bool) -> Error {
    let text = format!("the broker is too old for {what}; update the broker");
    match maybe_stored {
        true => Error::maybe_sent(ErrorCode::Unsupported, format!("{text} (a connection that was lost may have stored the message)")),
        false => Error::local(ErrorCode::Unsupported, text),
    }
}
