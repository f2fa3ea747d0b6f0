//! Counts of events, to detect one that the simulation never reaches.

macro_rules! covered {
    ($($name:ident),* $(,)?) => {
        /// Counts of one seed or of many.
        #[derive(Debug, Default)]
        pub(crate) struct Covered {
            $(pub(crate) $name: u64,)*
        }

        impl Covered {
            pub(crate) fn add(&mut self, other: &Covered) {
                $(self.$name += other.$name;)*
            }

            pub(crate) fn check_everything_happened(&self) {
                $(assert!(self.$name > 0, "{} never happened", stringify!($name));)*
            }
        }
    };
}

covered! {
    published, delayed, with_ttl, duplicates, pending_duplicates, too_large, dedup_full, queue_full,
    delivered, redelivered, acked, nacked, snoozed, rejected, released, extended, renewed_in_transit, recalled, stale, leases_expired, counted_disconnects, heard,
    dead_letters_after_max_deliveries, dead_letters_rejected, dead_letters_expired, dead_letters_of_no_group, dead_letters_invalid, dropped, retried_for_ever,
    expired, expired_without_group, fell_due, room_made_below, room_made_between, skipped, groups_expired,
    redriven_to_their_group, redriven_to_all, redriven_elsewhere, overtaken_moves,
    with_lane_or_priority, controls, interrupted, paused_by_operator, at_limit, over_rate, lower_priority, other_lanes,
    retried_early, retried_in_flight, rejected_by_operator, dropped_by_operator, holders_passed_over,
    isolated, crashed_alone, pulled, settled_by_anybody, read, missed, ended_readers, explained,
    purges, forgotten_keys, seeks, settled_through, arrived_before_others, checkpoints, crashes, lost_entries, ended_subscriptions, entries_for_the_gone,
}
