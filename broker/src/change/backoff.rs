//! Completes a retry backoff of which a request sets only one end, so that it never descends.

use qwerq_proto::wire;

/// Returns `given` with the other end of its backoff, where the two could conflict. `stored_ms` is
/// the first and the maximum delay before the change.
///
/// A new first delay raises a lower maximum, because a single delay is a valid backoff. A maximum
/// gets the stored first delay, with which `check_backoff` then compares it.
pub(super) fn with_both_ends(
    given: &wire::QueueOptions,
    stored_ms: (u64, u64),
) -> wire::QueueOptions {
    let (stored_first, stored_max) = stored_ms;
    let mut options = given.clone();
    match (given.retry_backoff_first_ms, given.retry_backoff_max_ms) {
        (Some(first), None) if first != stored_first && first > stored_max => {
            options.retry_backoff_max_ms = Some(first);
        }
        (None, Some(max)) if max < stored_first => {
            options.retry_backoff_first_ms = Some(stored_first);
        }
        _ => {}
    }
    options
}

#[cfg(test)]
mod tests {
    use qwerq_core::wire_options::check_backoff;

    use super::*;

    #[test]
    fn either_end_of_a_stored_descending_backoff_may_be_repeated() {
        let stored_ms = (7_200_000, 60_000);
        for (first, max) in [(Some(7_200_000), None), (None, Some(60_000)), (None, None)] {
            let given = wire::QueueOptions {
                retry_backoff_first_ms: first,
                retry_backoff_max_ms: max,
                ..wire::QueueOptions::default()
            };
            let options = with_both_ends(&given, stored_ms);
            assert!(check_backoff(&options, stored_ms).is_ok(), "{given:?}");
            assert_eq!(options.retry_backoff_max_ms, max);
        }
    }
}
