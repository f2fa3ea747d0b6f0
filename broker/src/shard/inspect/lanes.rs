//! LANE_LIST: the largest lanes of a queue, and those with an exception. The core counts them, and
//! the shard reads their names from stored messages. Each request is a job.
//!
//! Requests are served one at a time, so that only one count uses memory. Each job therefore works
//! on the oldest request, which may belong to another job. `admin/queues/control.rs` sets the
//! exceptions.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use qwerq_core::controls::{Controls, GroupOptions, LaneException, OwnLimits};
use qwerq_core::options::Mode;
use qwerq_core::wire_options::own_options_on_wire;
use qwerq_core::{Group, GroupId, LaneCensus, LaneCount, Queue, QueueId, Space};
use qwerq_proto::queue_option::given;
use qwerq_proto::{ErrorCode, Opcode, wire};

use super::{Cursors, Reader, View};
use crate::limits::LISTED_MAX;
use crate::session::Requester;
use crate::shard::Fault;
use crate::shard::connections::reply::{self, Reply};
use crate::shard::jobs::budget::Meter;
use crate::shard::lookup::{group_of, queue_of};
use crate::shard::screen::Screen;

/// The default number of lanes in a reply.
const LISTED_DEFAULT: usize = 20;

/// The lookups that a count makes in one turn, which take about a millisecond.
const LOOK_UPS_PER_TURN: usize = 10_000;

/// The maximum number of waiting requests.
const WAITING_MAX: usize = 256;

/// The requests that are not answered yet, the oldest first. Their jobs own them, so a request ends
/// when its job is dropped.
#[derive(Default)]
pub(in crate::shard) struct LaneLists(VecDeque<Weak<Mutex<Listing>>>);

impl LaneLists {
    fn open(&mut self) -> &mut VecDeque<Weak<Mutex<Listing>>> {
        self.0.retain(|listing| listing.strong_count() > 0);
        &mut self.0
    }
}

/// The job of a LANE_LIST request. Only the shard's thread takes the lock; it is there because a
/// job must be `Send`.
pub(in crate::shard) struct LaneListJob(Arc<Mutex<Listing>>);

impl LaneListJob {
    /// Whether the request has left [`LaneLists`].
    pub(in crate::shard) fn is_answered(&self) -> bool {
        Arc::weak_count(&self.0) == 0
    }
}

/// A LANE_LIST request and its progress.
struct Listing {
    requester: Requester,
    screen: Screen,
    scope: Scope,
    limit: usize,
    stage: Stage,
}

#[derive(Clone, Copy)]
struct Scope {
    queue: QueueId,
    /// `None` for all groups.
    group: Option<GroupId>,
}

enum Stage {
    Queued,
    Counting(Box<LaneCensus>),
    /// The names of these lanes are being read and added to the reply.
    Naming(std::vec::IntoIter<LaneCount>, wire::Lanes),
}

/// Refuses a stream and a dead letter queue.
pub(in crate::shard) fn check_has_lanes(queue: &Queue) -> Result<(), wire::Error> {
    let what = match queue.options.mode {
        Mode::Stream => "a stream",
        Mode::Queue if queue.is_dlq() => "a dead letter queue",
        Mode::Queue => return Ok(()),
    };
    Err(ErrorCode::WrongMode.with(format!(
        "`{}` is {what}, which has no lanes; limit or pause a whole group with `qwer-q group \
         update` or `qwer-q group pause`",
        queue.name
    )))
}

/// Returns the controls that apply to `group`: the queue's, with an empty name, and then the
/// group's own.
fn scopes<'a>(
    queue: &'a Queue,
    group: Option<&'a Group>,
) -> impl Iterator<Item = (&'a str, &'a Controls)> {
    let named =
        std::iter::once(("", None)).chain(group.map(|group| (group.name.as_str(), Some(group.id))));
    named.filter_map(move |(name, id)| Some((name, queue.controls(id)?)))
}

impl Reader<'_> {
    pub(in crate::shard) fn lane_list(
        &self,
        cursors: &mut Cursors,
        requester: Requester,
        request: &wire::LaneList,
    ) -> Result<LaneListJob, wire::Error> {
        let queue = queue_of(self.view.state, &request.queue)?;
        check_has_lanes(queue)?;
        let group = match request.group.as_str() {
            "" => queue.groups().keys().next().copied().filter(|_| queue.groups().len() == 1),
            name => Some(group_of(self.view.state, &request.queue, name)?.1),
        };
        let scope = Scope { queue: queue.id, group };
        let open = cursors.lane_lists.open();
        if open.len() >= WAITING_MAX {
            return Err(ErrorCode::Overloaded
                .with(format!("{WAITING_MAX} lists of lanes are being counted; try again later")));
        }

        let limit = if request.limit == 0 {
            LISTED_DEFAULT
        } else {
            LISTED_MAX.min(request.limit as usize)
        };
        let screen = self.view.screen(requester, &queue.name)?;
        let listing =
            Arc::new(Mutex::new(Listing { requester, screen, scope, limit, stage: Stage::Queued }));
        open.push_back(Arc::downgrade(&listing));
        Ok(LaneListJob(listing))
    }

    /// Advances the oldest listing, and returns its reply once it is complete.
    pub(in crate::shard) fn lane_list_step(
        &mut self,
        cursors: &mut Cursors,
        job: &LaneListJob,
        meter: &mut Meter,
    ) -> Result<Option<Reply>, Fault> {
        let oldest = cursors.lane_lists.open().front().and_then(Weak::upgrade);
        let Some(oldest) = oldest.filter(|_| !job.is_answered()) else { return Ok(None) };

        let mut listing = oldest.lock().unwrap_or_else(PoisonError::into_inner);
        let reply = self.continue_listing(&mut listing, meter)?;
        if reply.is_some() {
            cursors.lane_lists.0.pop_front();
        }
        Ok(reply)
    }

    /// Runs one step of a listing, and returns its reply once it is complete.
    fn continue_listing(
        &mut self,
        listing: &mut Listing,
        meter: &mut Meter,
    ) -> Result<Option<Reply>, Fault> {
        if let Err(error) = self.view.count_lanes(listing) {
            return Ok(Some(reply::error(listing.requester, &error)));
        }
        let requester = listing.requester;
        let scope = listing.scope;
        let Stage::Naming(counts, lanes) = &mut listing.stage else { return Ok(None) };
        for count in counts {
            match self.name_of_lane(scope, &listing.screen, &count, meter)? {
                Some(mut name) => {
                    listing.screen.lane(&mut name);
                    lanes.lanes.push(self.view.lane_on_wire(scope, name, &count));
                }
                None => lanes.total -= 1,
            }
            if meter.should_yield() {
                return Ok(None);
            }
        }
        Ok(Some(reply::frame(requester, Opcode::Lanes, &*lanes)))
    }

    /// Reads the name of a lane. Returns `None` if its sample messages have been removed since the
    /// count, or are damaged.
    fn name_of_lane(
        &mut self,
        scope: Scope,
        screen: &Screen,
        count: &LaneCount,
        meter: &mut Meter,
    ) -> Result<Option<String>, Fault> {
        let (queue, group) = self.view.listed_scope(scope).expect("this step has found them");
        let exception =
            scopes(queue, group).find_map(|(_, controls)| controls.lanes.get(&count.lane));
        let known = exception.map(|exception| exception.name.clone());
        // Only a message tells whether its lane comes from a masked field.
        if count.lane == 0 || (known.is_some() && !screen.has_masks()) {
            return Ok(Some(known.unwrap_or_default()));
        }

        let is_there = |seq: &u64| {
            queue.messages().get(*seq).is_some_and(|facts| facts.properties.lane == count.lane)
        };
        let holder = queue.name.clone();
        for seq in count.samples.into_iter().filter(is_there).collect::<Vec<_>>() {
            let read = |stored: &[u8]| {
                meter.count(stored.len());
                screen.keys(&holder, seq, stored).lane
            };
            if let Some(name) = self.read_message((scope.queue, Space::Live), seq, read)? {
                return Ok(Some(name));
            }
        }
        Ok(known)
    }
}

impl View<'_> {
    /// The queue and the group of a request, which may have been deleted since its last step.
    fn listed_scope(
        &self,
        Scope { queue, group }: Scope,
    ) -> Result<(&Queue, Option<&Group>), wire::Error> {
        let gone = |code: ErrorCode, what: &str| {
            code.with(format!("the {what} was deleted while its lanes were counted"))
        };
        let queue =
            self.state.queue(queue).ok_or_else(|| gone(ErrorCode::QueueNotFound, "queue"))?;
        let group = group.map(|group| {
            queue.groups().get(&group).ok_or_else(|| gone(ErrorCode::GroupNotFound, "group"))
        });
        Ok((queue, group.transpose()?))
    }

    fn count_lanes(&self, listing: &mut Listing) -> Result<(), wire::Error> {
        let (queue, group) = self.listed_scope(listing.scope)?;
        let now = self.clock.now();
        if matches!(listing.stage, Stage::Queued) {
            let exceptions = scopes(queue, group).flat_map(|(_, controls)| &controls.lanes);
            let wanted = exceptions
                .filter(|(_, exception)| exception.is_in_force(now))
                .map(|(lane, _)| *lane);
            listing.stage =
                Stage::Counting(Box::new(LaneCensus::new(queue, listing.limit, wanted.collect())));
        }

        let Stage::Counting(census) = &mut listing.stage else { return Ok(()) };
        let groups = group.map_or_else(|| queue.groups().values().collect(), |group| vec![group]);
        if let Some((counts, total)) = census.step(queue, &groups, self.dispatch, LOOK_UPS_PER_TURN)
        {
            let notes = self.notes_on_lanes(queue, group);
            let group = group.map_or_else(String::new, |group| group.name.clone());
            listing.stage = Stage::Naming(
                counts.into_iter(),
                wire::Lanes { lanes: Vec::new(), total, group, notes },
            );
        }
        Ok(())
    }

    /// Returns notes on pauses of all lanes, and on what the list omits: per-group settings and
    /// delayed messages.
    fn notes_on_lanes(&self, queue: &Queue, group: Option<&Group>) -> Vec<String> {
        let now = self.clock.now();
        let mut notes: Vec<_> = scopes(queue, group)
            .filter_map(|(name, own)| self.pause_note(queue, name, None, own.pause))
            .collect();
        let differs = |own: &Controls| {
            own.options.lane_limits != OwnLimits::default()
                || own.lanes.values().any(|it| it.is_in_force(now))
        };
        let mut others = queue
            .groups()
            .values()
            .filter(|other| group.is_none() && queue.controls(Some(other.id)).is_some_and(differs));
        if let Some(first) = others.next() {
            let name = &first.name;
            let more = others.count();
            let who = if more == 0 {
                format!("group {name} has")
            } else {
                format!("group {name} and {more} more have")
            };
            notes.push(format!(
                "{who} own limits or pauses for lanes; `qwer-q lane list {} -g {name}` shows them",
                queue.name
            ));
        }

        let name = &queue.name;
        let delayed = queue.delayed().count();
        if delayed > 0 && queue.options.lane_max_messages != 0 {
            notes.push(format!(
                "delayed messages ({delayed}) are not in this list, but count toward \
                 --lane-max-messages; `qwer-q peek {name} --delayed` shows them"
            ));
        }
        notes
    }

    fn lane_on_wire(&self, scope: Scope, name: String, count: &LaneCount) -> wire::Lane {
        let (queue, group) = self.listed_scope(scope).expect("this step has found them");
        let exceptions: Vec<(&str, &LaneException)> = scopes(queue, group)
            .filter_map(|(of, controls)| Some((of, controls.lanes.get(&count.lane)?)))
            .collect();
        let on_wire =
            |limits| own_options_on_wire(GroupOptions { limits, ..GroupOptions::default() });
        let own = exceptions.iter().fold(OwnLimits::default(), |own, (_, exception)| OwnLimits {
            max_in_flight: exception.limits.max_in_flight.or(own.max_in_flight),
            rate: exception.limits.rate.or(own.rate),
            burst: exception.limits.burst.or(own.burst),
        });
        let limits = group
            .map_or_else(|| queue.usual_rules(), |group| queue.rules(group))
            .lane_limits(count.lane);
        wire::Lane {
            name,
            waiting: count.waiting,
            in_flight: count.in_flight,
            oldest_age_ms: count.oldest_at.map(|at| self.clock.now().saturating_sub(at)),
            options: Some(on_wire(OwnLimits {
                max_in_flight: Some(limits.max_in_flight),
                rate: Some(limits.rate),
                burst: Some(limits.burst),
            })),
            own_options: given(&on_wire(own))
                .into_iter()
                .map(|(option, _)| option.name.to_owned())
                .collect(),
            pauses: exceptions
                .iter()
                .filter_map(|(of, exception)| self.pause_on_wire(of, exception.pause))
                .collect(),
        }
    }
}
