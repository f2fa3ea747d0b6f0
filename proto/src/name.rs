//! The naming rule of queues and groups: 1 to 251 of `A-Z a-z 0-9 . _ -`, not starting with `.`,
//! `_` or `-`.
//!
//! Every incoming name is checked, so an invalid one never reaches a page, a label or a file name.

/// The maximum length of a queue or group name, in bytes.
pub const NAME_BYTES_MAX: usize = 251;

/// Suffix of the queue that holds another queue's dead letters.
pub const DLQ_SUFFIX: &str = ".dlq";

/// Follows a group's name to name its dead letter handler, as in `billing:dead-letters`. No group
/// can have such a name.
pub const HANDLER_SUFFIX: &str = ":dead-letters";

/// The group that consumes a queue when none is named.
pub const DEFAULT_GROUP: &str = "default";

/// Returns whether `name` is a valid queue or group name.
#[must_use]
pub fn is_valid(name: &str) -> bool {
    let bytes = name.as_bytes();
    (1..=NAME_BYTES_MAX).contains(&bytes.len())
        && bytes[0].is_ascii_alphanumeric()
        && bytes.iter().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-'))
}

/// Returns whether `name` is reserved for dead letters.
#[must_use]
pub fn is_dlq(name: &str) -> bool {
    name.ends_with(DLQ_SUFFIX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_the_naming_rule() {
        for good in ["a", "orders.created", "A_b-C.9", &"x".repeat(251)] {
            assert!(is_valid(good), "{good}");
        }
        for bad in ["", ".a", "_a", "-a", "a b", "a/b", "ä", "a\n", "<a>", &"x".repeat(252)] {
            assert!(!is_valid(bad), "{bad}");
        }
        assert!(is_dlq("orders.dlq"));
        assert!(!is_dlq("orders"));
    }
}
