//! Computes when limits and pauses allow a delivery. It also checks their guarantees independently:
//! no more leases than a limit, no more than N deliveries plus the burst in any span T, and none
//! during a pause. A lane of `None` means the whole group.

use std::collections::BTreeMap;

use qwerq_core::controls::Limits;
use qwerq_core::dispatch::GroupKey;
use qwerq_core::{Millis, Rate, State};

use super::{Model, Queue};

/// The deliveries of a group and of its lanes under their rates.
#[derive(Default)]
pub(crate) struct Rates {
    /// The rate limits that were in force at the last startup.
    at_start: Vec<Rate>,
    /// The rate of the last delivery that had one, and the times of all deliveries under it since
    /// the start.
    since_start: BTreeMap<Option<u64>, (Pace, Vec<Counted>)>,
    /// The rate in force, and the times of all deliveries under it, on a clock that no crash sets
    /// back.
    ever: BTreeMap<Option<u64>, (Pace, Vec<Counted>)>,
    /// When a fetch first had capacity for a batch since startup.
    first_batch_at: Option<Millis>,
    /// The deliveries of `since_start` for the whole group.
    paced: Vec<Paced>,
}

/// A rate and its burst.
type Pace = (Rate, u32);

fn pace(limits: Limits) -> Option<Pace> {
    Some((limits.rate?, limits.burst))
}

/// A delivery under a rate.
#[derive(Clone, Copy)]
struct Counted {
    at: Millis,
    /// How many more messages its fetch could take.
    room: u32,
    /// It went to a fetch, and used credit that the rate limit had left unused.
    is_saved: bool,
    /// The epoch in which it happened.
    epoch: u64,
}

/// A delivery under the rate of its group.
struct Paced {
    at: Millis,
    /// When its message arrived.
    arrived: Millis,
    /// The rate was scarce, and its lane had other messages in flight.
    is_further: bool,
    /// When the rate allowed the next one.
    next_at: Millis,
}

impl Queue {
    /// A rate promises nothing about deliveries from before it was set.
    pub(super) fn forget_other_rates(&mut self) {
        for id in self.groups.keys().copied().collect::<Vec<_>>() {
            let mut ever = std::mem::take(&mut self.groups.get_mut(&id).unwrap().rates.ever);
            ever.retain(|lane, (of, _)| pace(self.limits(&self.groups[&id], *lane)) == Some(*of));
            self.groups.get_mut(&id).unwrap().rates.ever = ever;
        }
    }
}

impl Model {
    /// Records that a new dispatch starts at `now`. The previous one ended at `before`.
    pub(crate) fn started(&mut self, state: &State, before: Millis, now: Millis) {
        self.started_at = now;
        self.set_back += before.saturating_sub(now);
        for key in self.group_keys() {
            let queue = self.queues.get_mut(&key.queue).unwrap();
            let at_start = queue
                .all_limits(&queue.groups[&key.group])
                .iter()
                .filter_map(|limits| limits.rate)
                .collect();
            let rates = &mut queue.groups.get_mut(&key.group).unwrap().rates;
            rates.at_start = at_start;
            rates.since_start.clear();
            rates.paced.clear();
            rates.first_batch_at = None;
        }
        // The state may forget lanes and priorities whose messages are gone.
        for (id, queue) in &mut self.queues {
            let has_any = queue
                .stored
                .values()
                .any(|stored| stored.lane != 0 || stored.priority != qwerq_core::Priority::DEFAULT);
            queue.has_used_lanes &=
                has_any || state.queue(*id).unwrap().messages().plain_from() > 0;
        }
    }

    pub(super) fn in_flight(&self, key: GroupKey, lane: Option<u64>) -> u64 {
        let leases = self
            .leases
            .iter()
            .filter(|lease| lease.group == key && lane.is_none_or(|lane| lane == lease.lane));
        u64::try_from(leases.count()).unwrap()
    }

    /// Returns the earliest time at which a lane may deliver, unless a lease ends or an operator
    /// acts first.
    pub(super) fn opens_at(&self, key: GroupKey, lane: u64) -> Millis {
        let queue = &self.queues[&key.queue];
        let group = self.group(key).unwrap();
        let opens_at = |lane| match queue.limits(group, lane).max_in_flight {
            max if max != 0 && self.in_flight(key, lane) >= max => Millis::MAX,
            _ => queue.paused_until(group, lane).max(self.rate_allows_at(key, lane)),
        };
        opens_at(None).max(opens_at(Some(lane)))
    }

    pub(super) fn rate_allows_at(&self, key: GroupKey, lane: Option<u64>) -> Millis {
        self.next_times(key, lane).1
    }

    /// Runs the generic cell rate algorithm over all deliveries since startup, with each time
    /// multiplied by 100 N. Returns the time of the next delivery without and with the credit that
    /// fetches have saved.
    fn next_times(&self, key: GroupKey, lane: Option<u64>) -> (Millis, Millis) {
        let group = self.group(key).unwrap();
        let Some((rate, burst)) = pace(self.queues[&key.queue].limits(group, lane)) else {
            return (0, 0);
        };
        let count = u64::from(rate.count);
        let span = rate.span_ms;
        let ms = 100 * count;
        let interval = 101 * span;
        let tolerance = span * count + u64::from(burst) * interval;
        let mut due = if group.rates.at_start.contains(&rate) {
            self.started_at * ms + interval + tolerance
        } else {
            0
        };
        let all = group
            .rates
            .since_start
            .get(&lane)
            .filter(|(of, _)| *of == (rate, burst))
            .map_or(&[][..], |(_, all)| all);
        let mut saved = 0;
        let mut full_until = 0;
        for (index, Counted { at, room, is_saved, .. }) in all.iter().copied().enumerate() {
            if is_saved {
                saved -= 1;
            } else {
                saved += (at * ms)
                    .saturating_sub(due.max(group.rates.first_batch_at.unwrap_or(at) * ms))
                    / interval;
                due = due.max(at * ms) + interval;
            }
            saved = saved.min(room.into()).min(count - 1);
            if (is_saved || saved > 0) && (all.len() - index) as u64 >= count + u64::from(burst) {
                full_until = (at + span + 1).next_multiple_of(span.div_ceil(100));
            }
        }
        let next_at = due.checked_sub(tolerance).map_or(0, |earliest| earliest / ms + 1);
        (next_at, full_until.max(if saved > 0 { 0 } else { next_at }))
    }

    /// Whether lanes take turns by deliveries: the consumers have kept up with the group's rate
    /// since they used it up. If they fell behind after a lane had got a further message that way,
    /// they are scarce for four times as long.
    pub(super) fn is_rate_scarce(&self, key: GroupKey, now: Millis) -> bool {
        let group = self.group(key).unwrap();
        let rate = self.queues[&key.queue].limits(group, None).rate;
        let Some(((rate, _), _)) =
            group.rates.since_start.get(&None).filter(|(of, _)| Some(of.0) == rate)
        else {
            return false;
        };

        let unused_from = |paced: &Paced| {
            paced.next_at + rate.span_ms.div_ceil(rate.count.into()) + rate.span_ms / 100
        };
        let paced = &group.rates.paced;
        let following = paced.iter().skip(1).map(|next| next.at).chain([now]).collect::<Vec<_>>();
        let mut kept_up = paced
            .iter()
            .zip(following)
            .rev()
            .take_while(|(paced, next)| *next < unused_from(paced));
        let lacks_consumers = |pair: &[Paced]| {
            let unused_ms = pair[1].at.saturating_sub(unused_from(&pair[0]).max(pair[1].arrived));
            pair[0].is_further && now < pair[1].at + (4 * unused_ms).min(600_000)
        };
        kept_up.any(|(paced, _)| paced.next_at > paced.at) && !paced.windows(2).any(lacks_consumers)
    }

    /// Counts the delivery of a message that arrived at `arrived`. Its lease must be recorded
    /// already. Its fetch can take `room` more messages.
    pub(super) fn count_delivery(
        &mut self,
        key: GroupKey,
        lane: u64,
        arrived: Millis,
        now: Millis,
        room: u32,
    ) {
        let is_further = self.is_rate_scarce(key, now) && self.in_flight(key, Some(lane)) > 1;
        let rates =
            &mut self.queues.get_mut(&key.queue).unwrap().groups.get_mut(&key.group).unwrap().rates;
        rates.first_batch_at = rates.first_batch_at.or((room > 0).then_some(now));
        let rate_before = rates.since_start.get(&None).map(|((rate, _), _)| *rate);
        self.check_promises(key, lane, now, room);
        if self.queues[&key.queue].limits(self.group(key).unwrap(), None).rate.is_some() {
            let next_at = self.rate_allows_at(key, None);
            let rates = &mut self
                .queues
                .get_mut(&key.queue)
                .unwrap()
                .groups
                .get_mut(&key.group)
                .unwrap()
                .rates;
            if rate_before != Some(rates.since_start[&None].0.0) {
                rates.paced.clear();
            }
            rates.paced.push(Paced { at: now, arrived, is_further, next_at });
        }
    }

    /// Checks a delivery, whose lease is recorded, against the guarantees of limits and pauses. A
    /// restart forgets earlier batches, so their saved credit does not count. Otherwise this is
    /// independent of the algorithm above.
    fn check_promises(&mut self, key: GroupKey, lane: u64, now: Millis, room: u32) {
        for lane in [None, Some(lane)] {
            let queue = &self.queues[&key.queue];
            let group = self.group(key).unwrap();
            let limits = queue.limits(group, lane);
            let in_flight = self.in_flight(key, lane);
            assert!(
                queue.paused_until(group, lane) <= now,
                "{key:?} delivers while lane {lane:?} is paused"
            );
            assert!(
                limits.max_in_flight == 0 || in_flight <= limits.max_in_flight,
                "{key:?}, {lane:?}: {in_flight} exceed {limits:?}"
            );

            let Some((rate, burst)) = pace(limits) else { continue };
            let is_saved = now < self.next_times(key, lane).0;
            let epoch = self.epoch;
            let rates = &mut self
                .queues
                .get_mut(&key.queue)
                .unwrap()
                .groups
                .get_mut(&key.group)
                .unwrap()
                .rates;
            for (all, at) in [(&mut rates.since_start, now), (&mut rates.ever, now + self.set_back)]
            {
                if all.get(&lane).is_none_or(|(of, _)| *of != (rate, burst)) {
                    all.insert(lane, ((rate, burst), Vec::new()));
                }
                all.get_mut(&lane).unwrap().1.push(Counted { at, room, is_saved, epoch });
            }

            let in_span = rates.ever[&lane]
                .1
                .iter()
                .filter(|counted| now + self.set_back - counted.at <= rate.span_ms);
            let in_span =
                in_span.filter(|counted| !counted.is_saved || counted.epoch == epoch).count();
            assert!(
                in_span <= (rate.count + burst) as usize,
                "{key:?}, {lane:?}: {in_span} deliveries exceed {limits:?}"
            );
        }
    }
}
