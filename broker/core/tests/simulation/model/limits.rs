//! When limits and pauses let a message go. And, apart from that, what they promise: no more leases than a limit, no more than N
//! deliveries in any span of T, and none in a pause. `None` for a lane means the whole group.

use std::collections::BTreeMap;

use qwerq_core::dispatch::GroupKey;
use qwerq_core::{Millis, Rate, State};

use super::{Model, Queue};

/// The deliveries of a group and of its lanes under their rates.
#[derive(Default)]
pub(crate) struct Rates {
    /// Those that were in force at the last start.
    at_start: Vec<Rate>,
    /// The rate of the last delivery that had one, and the times of all deliveries under it since the start.
    since_start: BTreeMap<Option<u64>, (Rate, Vec<Millis>)>,
    /// The rate in force, and the times of all deliveries under it, on a clock that no crash sets back.
    ever: BTreeMap<Option<u64>, (Rate, Vec<Millis>)>,
}

impl Queue {
    /// A rate promises nothing about deliveries from before it was set.
    pub(super) fn forget_other_rates(&mut self) {
        for id in self.groups.keys().copied().collect::<Vec<_>>() {
            let mut ever = std::mem::take(&mut self.groups.get_mut(&id).unwrap().rates.ever);
            ever.retain(|lane, (rate, _)| self.limits(&self.groups[&id], *lane).rate == Some(*rate));
            self.groups.get_mut(&id).unwrap().rates.ever = ever;
        }
    }
}

impl Model {
    /// A dispatch begins at `now`. The last one ended at `before`.
    pub(crate) fn started(&mut self, state: &State, before: Millis, now: Millis) {
        (self.started_at, self.set_back) = (now, self.set_back + before.saturating_sub(now));
        for key in self.group_keys() {
            let queue = self.queues.get_mut(&key.queue).unwrap();
            let at_start = queue.all_limits(&queue.groups[&key.group]).iter().filter_map(|limits| limits.rate).collect();
            let rates = &mut queue.groups.get_mut(&key.group).unwrap().rates;
            (rates.at_start, rates.since_start) = (at_start, BTreeMap::new());
        }
        // The state may forget lanes and priorities whose messages are gone.
        for (id, queue) in &mut self.queues {
            let has_any = queue.stored.values().any(|stored| stored.lane != 0 || stored.priority != qwerq_core::Priority::DEFAULT);
            queue.has_had_turns &= has_any || state.queue(*id).unwrap().messages().plain_from() > 0;
        }
    }

    pub(super) fn in_flight(&self, key: GroupKey, lane: Option<u64>) -> u64 {
        let leases = self.leases.iter().filter(|lease| lease.group == key && lane.is_none_or(|lane| lane == lease.lane));
        u64::try_from(leases.count()).unwrap()
    }

    /// From when on nothing stops the messages of a lane, unless a lease ends or an operator acts before.
    pub(super) fn opens_at(&self, key: GroupKey, lane: u64) -> Millis {
        let (queue, group) = (&self.queues[&key.queue], self.group(key).unwrap());
        let opens_at = |lane| match queue.limits(group, lane).max_in_flight {
            max if max != 0 && self.in_flight(key, lane) >= max => Millis::MAX,
            _ => queue.paused_until(group, lane).max(self.rate_allows_at(key, lane)),
        };
        opens_at(None).max(opens_at(Some(lane)))
    }

    /// The generic cell rate algorithm over all deliveries since the start, with each time multiplied by 100 N.
    pub(super) fn rate_allows_at(&self, key: GroupKey, lane: Option<u64>) -> Millis {
        let group = self.group(key).unwrap();
        let Some(rate) = self.queues[&key.queue].limits(group, lane).rate else { return 0 };
        let (count, span) = (u64::from(rate.count), rate.span_ms);
        let (ms, interval, tolerance) = (100 * count, 101 * span, span * count);
        let first = if group.rates.at_start.contains(&rate) { self.started_at * ms + interval + tolerance } else { 0 };
        let times = group.rates.since_start.get(&lane).filter(|(of, _)| *of == rate).map_or(&[][..], |(_, times)| times);
        let due = times.iter().fold(first, |due, at| due.max(at * ms) + interval);
        due.checked_sub(tolerance).map_or(0, |earliest| earliest / ms + 1)
    }

    /// Holds a delivery, whose lease is noted, against what limits and pauses promise. This knows nothing of the algorithm above.
    pub(super) fn count_delivery(&mut self, key: GroupKey, lane: u64, now: Millis) {
        for lane in [None, Some(lane)] {
            let (queue, group) = (&self.queues[&key.queue], self.group(key).unwrap());
            let (limits, in_flight) = (queue.limits(group, lane), self.in_flight(key, lane));
            assert!(queue.paused_until(group, lane) <= now, "{key:?} delivers while lane {lane:?} is paused");
            assert!(limits.max_in_flight == 0 || in_flight <= limits.max_in_flight, "{key:?}, {lane:?}: {in_flight} exceed {limits:?}");
            let Some(rate) = limits.rate else { continue };
            let rates = &mut self.queues.get_mut(&key.queue).unwrap().groups.get_mut(&key.group).unwrap().rates;
            for (all, now) in [(&mut rates.since_start, now), (&mut rates.ever, now + self.set_back)] {
                if all.get(&lane).is_none_or(|(of, _)| *of != rate) {
                    all.insert(lane, (rate, Vec::new()));
                }
                all.get_mut(&lane).unwrap().1.push(now);
            }
            let in_span = rates.ever[&lane].1.iter().filter(|at| now + self.set_back - **at <= rate.span_ms).count();
            assert!(in_span <= rate.count as usize, "{key:?}, {lane:?}: {in_span} deliveries exceed {rate:?}");
        }
    }
}
