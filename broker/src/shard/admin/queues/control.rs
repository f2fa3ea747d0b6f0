//! CONTROL: pauses or resumes a queue, group or lane, and changes option overrides and group
//! filters.
//!
//! This module stores the settings, and dispatch enforces them. `own_options.rs` parses the
//! overrides, and `inspect/controls.rs` reports them.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_core::controls::{
    Control, Controls, GroupOptions, LANE_EXCEPTIONS_MAX, LaneException, OwnLimits, Pause,
};
use qwerq_core::options::Mode;
use qwerq_core::stored::key_hash;
use qwerq_core::{Body, GroupId, Millis, Queue, QueueOptions};
use qwerq_proto::controls::{lane_name, named};
use qwerq_proto::mask::MASK;
use qwerq_proto::queue_option::Scope;
use qwerq_proto::wire::control::Change;
use qwerq_proto::{ErrorCode, LANE_BYTES_MAX, secret, wire};

use super::own_options;
use crate::session::{Requester, action_of_control};
use crate::shard::admin::Planner;
use crate::shard::admin::committer::Committer;
use crate::shard::admin::groups::filter::check_filters_together;
use crate::shard::admin::groups::warnings;
use crate::shard::audit::value;
use crate::shard::connections::reply::Handled;
use crate::shard::inspect::controls::expression_of;
use crate::shard::inspect::lanes::check_has_lanes;
use crate::shard::lookup::{check_name, queue_of, start_of};
use crate::timestamp;

/// The longest pause with an end, in milliseconds: ten years.
const PAUSE_MS_MAX: u64 = 3_650 * 24 * 60 * 60 * 1_000;

/// The maximum number of other pauses that the reply to a resume lists.
const NOTED_PAUSES_MAX: usize = 10;

/// The settings of exactly the queue, group or lane that a request names, without inherited ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Settings {
    pause: Pause,
    options: GroupOptions,
}

impl Settings {
    /// Reads the settings from `controls`. An expired pause is ignored.
    fn of(controls: &Controls, lane: Option<&str>, now: Millis) -> Settings {
        let own = match lane.map(|lane| controls.lanes.get(&key_hash(lane))) {
            None => Settings { pause: controls.pause, options: controls.options },
            Some(None) => Settings::default(),
            Some(Some(lane)) => Settings {
                pause: lane.pause,
                options: GroupOptions { limits: lane.limits, ..GroupOptions::default() },
            },
        };
        Settings { pause: if own.pause.holds(now) { own.pause } else { Pause::default() }, ..own }
    }
}

/// The effect of a valid request on one queue, group or lane.
struct Plan {
    /// The entry that creates its group.
    creation: Option<Body>,
    /// The entries and their audit record, or `None` if nothing changes.
    change: Option<(Vec<Body>, wire::AuditRecord)>,
    reply: wire::Controlled,
}

/// Converts the update of an additional group to a request of its own.
fn request_for(queue: &str, update: &wire::GroupUpdate) -> Result<wire::Control, wire::Error> {
    check_name("group", &update.group)?;
    let change = Some(Change::Update(update.update.clone().unwrap_or_default()));
    let create_at = update.create_at;
    Ok(wire::Control {
        queue: queue.to_owned(),
        group: update.group.clone(),
        change,
        create_at,
        ..wire::Control::default()
    })
}

impl Committer<'_> {
    /// Handles CONTROL.
    pub(in crate::shard) fn control(
        &mut self,
        requester: Requester,
        request: &wire::Control,
    ) -> Handled<wire::Controlled> {
        // A new group must start after all earlier publishes.
        self.commit()?;
        if let Some(Change::Owner(change)) = &request.change {
            return self.change_owner(request, change);
        }
        if let Some(Change::Declare(declaration)) = &request.change {
            return self.declare(requester, request, declaration);
        }

        if let Some(contract) = self.deps().registry.with_masks(&request.queue) {
            contract.check_has_no_mask(&[], &[request.lane()])?;
        }

        let (request, note) = self.planner().with_stored_lane(request);
        let (mut plans, mut notes) =
            self.planner().plan_controls(&request.queue, Some(&request), &request.others)?;
        notes.extend(note);
        let pause = plans[0].reply.pause.take();
        for Plan { creation, change, .. } in plans {
            if let Some(body) = creation {
                self.push_change(body);
            }
            if let Some((bodies, record)) = change {
                for body in bodies {
                    self.push(body);
                }
                self.push_record(record);
            }
        }
        self.commit()?;
        Ok(wire::Controlled { pause, notes })
    }
}

impl Planner<'_> {
    /// Checks the changes of a preview. Returns the queue's new options, if they change, and the
    /// notes.
    pub(in crate::shard) fn check_change(
        &self,
        request: &wire::ChangePreview,
    ) -> Result<(Option<QueueOptions>, Vec<String>), wire::Error> {
        let queue = queue_of(self.view.state, &request.queue)?;
        let options =
            request.options.as_ref().map(|given| self.plan_update(queue, given)).transpose()?;
        Ok((options, self.plan_controls(&request.queue, None, &request.groups)?.1))
    }

    /// Plans a request and the updates of its additional groups. Returns the plans and all their
    /// notes.
    fn plan_controls(
        &self,
        queue: &str,
        first: Option<&wire::Control>,
        others: &[wire::GroupUpdate],
    ) -> Result<(Vec<Plan>, Vec<String>), wire::Error> {
        let others = others
            .iter()
            .map(|update| request_for(queue, update))
            .collect::<Result<Vec<_>, _>>()?;
        let queue = queue_of(self.view.state, queue)?;
        let mut plans = Vec::new();
        let mut notes = Vec::new();
        let mut names = BTreeSet::new();

        // The filter that each changed or new group has afterwards.
        let mut filters = BTreeMap::new();
        let mut created = 0;
        for request in first.into_iter().chain(&others) {
            if !names.insert(&request.group) {
                return Err(ErrorCode::InvalidArgument.with(format!(
                    "the request names the group `{}` twice; name it once",
                    request.group
                )));
            }
            let (group, creation) = self.group_for(queue, request, created)?;
            let filter = self.changed_filter(queue, group, request)?;
            created += u32::from(creation.is_some());
            filters.extend(group.zip(filter.or(creation.as_ref().map(|_| ""))));
            let mut plan = Plan { creation, ..self.plan_control(queue, group, filter, request)? };
            notes.append(&mut plan.reply.notes);
            plans.push(plan);
        }
        check_filters_together(queue, &filters)?;
        Ok((plans, notes))
    }

    fn plan_control(
        &self,
        queue: &Queue,
        group: Option<GroupId>,
        filter: Option<&str>,
        request: &wire::Control,
    ) -> Result<Plan, wire::Error> {
        let lane = request.lane.as_deref();
        let now = self.view.clock.now();
        if let Some(lane) = lane {
            check_lane(queue, lane)?;
        }

        let none = Controls::default();
        let controls = queue.controls(group).unwrap_or(&none);
        let before = Settings::of(controls, lane, now);
        let after = changed(queue, request, before, now)?;
        let mut notes = self.notes(queue, request, before);
        let mut bodies = Vec::new();
        let mut record = self.record_of_control(request, before, after);
        if after != before {
            bodies.push(Body::Controlled {
                queue: queue.id,
                group,
                control: self.control_of(controls, request, before, after)?,
            });
        }

        if let (Some(expression), Some(id)) = (filter, group) {
            bodies.push(Body::FilterSet {
                queue: queue.id,
                group: id,
                expression: expression.to_owned(),
            });
            record.values.push(value(
                "where",
                secret::hidden(expression_of(queue.groups().get(&id))),
                secret::hidden(expression),
            ));
            notes.extend(self.warnings_of_filter(queue, expression));
            notes.extend(warnings::wider_filter(queue, &request.group, expression));
        }
        let sets_options =
            after.options != before.options && after.options != GroupOptions::default();
        if group.is_some() && (sets_options || filter.is_some_and(|filter| !filter.is_empty())) {
            notes.extend(warnings::expiry(queue, &request.group));
        }

        let reply =
            wire::Controlled { pause: self.view.pause_on_wire(&request.group, after.pause), notes };
        Ok(Plan { creation: None, change: (!bodies.is_empty()).then_some((bodies, record)), reply })
    }

    /// The change of the controls that a request makes.
    fn control_of(
        &self,
        controls: &Controls,
        request: &wire::Control,
        before: Settings,
        after: Settings,
    ) -> Result<Control, wire::Error> {
        Ok(match request.lane.as_deref() {
            Some(lane) => {
                if before == Settings::default() {
                    check_room(controls, request, self.view.clock.now())?;
                }
                Control::Lane(LaneException {
                    name: lane.to_owned(),
                    limits: after.options.limits,
                    pause: after.pause,
                })
            }
            None if after.pause != before.pause => Control::Pause(after.pause),
            None => Control::Options(after.options),
        })
    }

    /// Returns the group that a request names, and the entry that creates it if requested.
    /// `earlier` is the number of groups that the batch creates before it.
    fn group_for(
        &self,
        queue: &Queue,
        request: &wire::Control,
        earlier: u32,
    ) -> Result<(Option<GroupId>, Option<Body>), wire::Error> {
        let name = &request.group;
        let of = &queue.name;
        if name.is_empty() && request.create_at.is_none() {
            return Ok((None, None));
        }

        check_name("group", name)?;
        match (queue.group(name), &request.create_at) {
            (Some(group), None) => Ok((Some(group.id), None)),
            (Some(_), Some(_)) => Err(ErrorCode::GroupExists.with(format!(
                "queue `{of}` has a group `{name}` already; `qwer-q group update` \
                    changes its options"
            ))),
            (None, None) => Err(ErrorCode::GroupNotFound
                .with(format!(
                    "queue `{of}` has no group `{name}`; if it has had no consumer yet, run \
                     `qwer-q group create {name} -q {of}` first"
                ))
                .detail("queue", of)),
            (None, Some(start)) => {
                let mut body = self.view.state.create_group(
                    queue.id,
                    name,
                    start_of(queue, self.view.clock, Some(start)),
                );
                let Body::GroupCreated { group, .. } = &mut body else {
                    unreachable!("it creates a group")
                };
                group.0 += earlier;
                Ok((Some(*group), Some(body)))
            }
        }
    }

    fn record_of_control(
        &self,
        request: &wire::Control,
        before: Settings,
        after: Settings,
    ) -> wire::AuditRecord {
        let until = |own: Settings| {
            self.view
                .pause_on_wire("", own.pause)
                .map_or_else(String::new, |pause| timestamp::until(pause.until_ms))
        };
        let mut values = own_options::differences(before.options, after.options);
        values.extend(
            (before.pause != after.pause).then(|| value("paused", until(before), until(after))),
        );
        let is_secret = self.view.plain_screen(&request.queue).has_secret_lanes();
        let lane = request.lane.as_deref().map(|lane| if is_secret { MASK } else { lane });
        let subject = match (lane.map(lane_name), request.group.as_str()) {
            (None, group) => group.to_owned(),
            (Some(lane), "") => secret::hidden(&lane).to_string(),
            (Some(lane), group) => format!("{} of group {group}", secret::hidden(&lane)),
        };
        let action = action_of_control(request).to_owned();
        wire::AuditRecord {
            action,
            queue: request.queue.clone(),
            subject,
            values,
            ..wire::AuditRecord::default()
        }
    }

    /// Returns notes about effects that may surprise the operator.
    fn notes(&self, queue: &Queue, request: &wire::Control, before: Settings) -> Vec<String> {
        match request.change {
            Some(Change::Resume(_)) => self.other_pauses(queue, request),
            Some(Change::Pause(pause)) => {
                let replaced = self
                    .view
                    .pause_on_wire("", before.pause)
                    .filter(|former| former.until_ms.or(pause.for_ms).is_some());
                let replaced = replaced.map(|former| {
                    format!("this replaces its pause {}", timestamp::until(former.until_ms))
                });
                let has_readers = queue.options.mode == Mode::Stream && request.group.is_empty();
                let active = queue.schemas().active();
                let takes_calls = request.group.is_empty()
                    && active.is_some_and(|active| active.reply_type.is_some());
                replaced
                    .into_iter()
                    .chain(
                        takes_calls.then(|| "calls go on; a pause holds only messages".to_owned()),
                    )
                    .chain(has_readers.then(|| "readers without a group go on".to_owned()))
                    .collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns a note for each other pause that still stops some of the deliveries that a request
    /// resumes. Wider pauses come first.
    fn other_pauses(&self, queue: &Queue, request: &wire::Control) -> Vec<String> {
        let lane = request.lane.as_deref();
        let groups = queue
            .groups()
            .values()
            .filter(|group| request.group.is_empty() || request.group == group.name);
        let scopes = std::iter::once(("", None))
            .chain(groups.map(|group| (group.name.as_str(), Some(group.id))));
        let scopes: Vec<_> =
            scopes.filter_map(|(name, id)| Some((name, queue.controls(id)?))).collect();
        let of_all_lanes = scopes.iter().map(|(group, controls)| (*group, None, controls.pause));
        let of_lanes = scopes.iter().flat_map(|(group, controls)| {
            let exceptions = controls
                .lanes
                .values()
                .filter(move |exception| lane.is_none_or(|lane| lane == exception.name));
            exceptions
                .map(move |exception| (*group, Some(exception.name.as_str()), exception.pause))
        });
        let others = of_all_lanes
            .chain(of_lanes)
            .filter(|(group, of_lane, _)| (*group, *of_lane) != (request.group.as_str(), lane));
        let mut notes = others
            .filter_map(|(group, lane, pause)| self.view.pause_note(queue, group, lane, pause));
        let mut first: Vec<_> = notes.by_ref().take(NOTED_PAUSES_MAX).collect();
        first.extend(notes.next().map(|_| {
            "there are more pauses; `qwer-q group list` and `qwer-q lane list` show them".to_owned()
        }));
        first
    }
}

/// Returns the settings after a request.
fn changed(
    queue: &Queue,
    request: &wire::Control,
    before: Settings,
    now: Millis,
) -> Result<Settings, wire::Error> {
    let refused = |text: &str| Err(ErrorCode::InvalidArgument.with(text));
    match &request.change {
        Some(Change::Pause(pause)) => match pause.for_ms {
            None => Ok(Settings { pause: Pause::UNTIL_RESUMED, ..before }),
            Some(ms @ 1..=PAUSE_MS_MAX) => Ok(Settings { pause: Pause(now + ms), ..before }),
            Some(_) => refused(
                "a pause lasts from 1ms to 3650d; leave its length out to pause until somebody \
                 resumes",
            ),
        },
        Some(Change::Resume(true)) => Ok(Settings { pause: Pause::default(), ..before }),
        Some(Change::Update(_)) if request.group.is_empty() && request.lane.is_none() => {
            refused("name a group or a lane; `qwer-q queue update` changes the options of a queue")
        }
        Some(Change::Update(changes)) => {
            let scope = if request.lane.is_some() { Scope::Lane } else { Scope::Group };
            let options = own_options::changed(
                scope,
                before.options,
                changes,
                queue.usual_rules().retry_backoff_ms(),
            )?;
            if options.lane_limits != OwnLimits::default() {
                check_has_lanes(queue)?;
            }
            Ok(Settings { options, ..before })
        }
        Some(Change::Resume(false) | Change::Owner(_) | Change::Declare(_)) | None => {
            refused("no action was specified: set `pause`, `resume` or `update`")
        }
    }
}

fn check_lane(queue: &Queue, lane: &str) -> Result<(), wire::Error> {
    check_has_lanes(queue)?;
    if lane.len() <= LANE_BYTES_MAX {
        return Ok(());
    }
    let bytes = lane.len();
    let queue = &queue.name;
    Err(ErrorCode::InvalidArgument.with(format!(
        "the name of a lane has at most {LANE_BYTES_MAX} bytes, this one {bytes}; `qwer-q lane \
         list {queue}` shows the names"
    )))
}

/// Refuses another lane exception if the limit is reached.
fn check_room(
    controls: &Controls,
    request: &wire::Control,
    now: Millis,
) -> Result<(), wire::Error> {
    if controls.lanes.values().filter(|exception| exception.is_in_force(now)).count()
        < LANE_EXCEPTIONS_MAX
    {
        return Ok(());
    }
    let text = format!(
        "{} has {LANE_EXCEPTIONS_MAX} lanes with an exception or a pause, and cannot have more; \
         remove one with `qwer-q lane resume` or `qwer-q lane update --max-in-flight inherit \
         --rate inherit --burst inherit`, or limit all lanes with --lane-max-in-flight and \
         --lane-rate",
        named(&request.queue, &request.group, None)
    );
    Err(ErrorCode::InvalidArgument.with(text).detail("limit", LANE_EXCEPTIONS_MAX))
}
