//! Hand-written decoding for the hot paths, and conversions to wire units. `pending::publish_frame`
//! encodes PUBLISH, and prost does the rest.

pub(crate) mod delivery_decoder;
pub(crate) mod fields;
pub(crate) mod wire_time;
