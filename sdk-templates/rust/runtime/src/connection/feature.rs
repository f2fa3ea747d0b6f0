//! The features of HELLO that a request may need, and the error when a broker lacks one. An older
//! broker would ignore the new fields.
//!
//! Only the connection that writes a frame knows its broker, so `session` checks for the feature
//! each time that it sends.

pub(crate) use qwerq_proto::feature::{Feature, Needed};
use qwerq_proto::{ErrorCode, queue_option, wire};

use crate::error::Error;

/// The features that a broker has granted.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Features([bool; Feature::ALL.len()]);

impl Features {
    pub(crate) fn of(ack: &wire::HelloAck) -> Features {
        Features(
            Feature::ALL
                .map(|feature| ack.features.iter().any(|granted| granted == feature.name())),
        )
    }

    pub(crate) fn has(self, feature: Feature) -> bool {
        self.0[feature as usize]
    }
}

/// The newest feature that a queue's options need.
pub(crate) fn needed_by(options: &wire::QueueOptions) -> Option<Needed> {
    if let Some(needed) = needed_by_burst(options) {
        return Some(needed);
    }
    // An older broker already behaves like `none`.
    if options.keep_finished_ms() != 0 || options.keep_finished_bytes.is_some() {
        return Feature::V0_1_1.needed_for("records of finished messages");
    }
    if !matches!(options.find_by(), "" | "none") {
        return Feature::V0_1_1.needed_for("finding messages by a field");
    }

    // An older broker already behaves like `drop`.
    if options.on_unmatched.as_ref().is_some_and(|word| word != "drop") {
        return Feature::V0_1_1.needed_for("keeping unmatched messages");
    }
    if queue_option::dead_letter_queue(options).is_some() {
        return Feature::DeadLetterQueue.needed_for("a named dead letter queue");
    }

    // An older broker already behaves like `auto`.
    if options.groups.as_ref().is_some_and(|groups| groups != "auto") {
        return Feature::Groups.needed_for("declared groups");
    }
    if options.rules.is_some() {
        return Feature::Values.needed_for("value rules");
    }

    let counts = [options.lane_max_messages, options.max_in_flight, options.lane_max_in_flight];
    let texts = [&options.lane_by, &options.rate, &options.lane_rate];
    let has_flow_control =
        counts.iter().any(Option::is_some) || texts.iter().any(|text| text.is_some());
    Feature::FlowControl.needed_for("lanes and limits of deliveries").filter(|_| has_flow_control)
}

/// The feature that the bursts among these options need.
pub(crate) fn needed_by_burst(options: &wire::QueueOptions) -> Option<Needed> {
    Feature::V0_1_1
        .needed_for("a burst")
        .filter(|_| options.burst() > 0 || options.lane_burst() > 0)
}

/// Creates the error for a missing broker feature. `maybe_stored` means that an earlier connection
/// sent the request to a newer broker.
pub(crate) fn unsupported(what: &str, maybe_stored: bool) -> Error {
    let text = format!("the broker is too old for {what}; update the broker");
    match maybe_stored {
        true => Error::maybe_sent(
            ErrorCode::Unsupported,
            format!("{text} (the message may have been stored before the connection was lost)"),
        ),
        false => Error::local(ErrorCode::Unsupported, text),
    }
}
