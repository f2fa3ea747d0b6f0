//! The features of HELLO that a request may need, and the error when a broker lacks one. An older
//! broker would ignore the new fields.
//!
//! Only the connection that writes a frame knows its broker, so `session` checks for the feature
//! each time that it sends.

use prost::Message as _;
pub(crate) use qwerq_proto::feature::{Feature, Needed};
use qwerq_proto::{ErrorCode, option_features, wire};

use crate::error::Error;

/// An older broker would take the ack and drop its result.
pub(crate) const RESULTS: Option<Needed> = Feature::V0_1_1.needed_for("results");

/// An older broker would deliver live jobs to a dead letter handler.
pub(crate) const DEAD_LETTER_HANDLERS: Option<Needed> =
    Feature::V0_1_3.needed_for("a dead letter handler");

/// An older broker would ignore the filter of a request.
pub(crate) const FILTERS: Option<Needed> = Feature::Values.needed_for("filters");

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

    /// Fails with `unsupported` if the broker lacks the feature.
    pub(crate) fn check(self, needed: Option<Needed>) -> Result<(), Error> {
        match needed {
            Some(needed) if !self.has(needed.feature) => Err(unsupported(needed.what, false)),
            _ => Ok(()),
        }
    }
}

/// The newest feature that a queue's options need.
pub(crate) fn needed_by(options: &wire::QueueOptions) -> Option<Needed> {
    option_features::needed_by(option_features::QUEUE, &options.encode_to_vec()).copied()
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
