//! The number of a subscription on the wire.

use qwerq_core::SubscriptionKey;

/// The number that the client gave a subscription.
pub(crate) fn wire_number(key: SubscriptionKey) -> u32 {
    u32::try_from(key.number)
        .expect("clients number with 32 bits, and pulls are answered otherwise")
}
