//! The number of a subscription on the wire.

use qwerq_core::SubscriptionKey;

/// Returns the number that the client assigned to a subscription.
pub(crate) fn wire_number(key: SubscriptionKey) -> u32 {
    u32::try_from(key.number)
        .expect("clients number with 32 bits, and pulls are answered otherwise")
}
