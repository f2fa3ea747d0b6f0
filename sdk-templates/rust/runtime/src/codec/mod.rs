//! Hand-written codecs for the hot paths, and conversions to wire units. Prost encodes the rest.

pub(crate) mod delivery_decoder;
pub(crate) mod fields;
pub(crate) mod publish_frame;
pub(crate) mod wire_time;
