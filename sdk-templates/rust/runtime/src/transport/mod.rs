//! Opens byte streams to a broker: its addresses, TCP or a custom dialer, and TLS.

pub(crate) mod addresses;
pub(crate) mod dial;
pub(crate) mod socket;
pub(crate) mod tls;
