//! CONTROL: pauses or resumes a queue, group or lane, and changes the option overrides of a lane.
//! `groups/update.rs` handles the changes of a group's definition.
//!
//! This module stores the settings, and dispatch enforces them. `inspect/controls.rs` reports them.

use qwerq_core::controls::{
    Control, Controls, GroupOptions, LANE_EXCEPTIONS_MAX, LaneException, Pause,
};
use qwerq_core::options::Mode;
use qwerq_core::stored::key_hash;
use qwerq_core::{Body, Millis, Queue};
use qwerq_proto::controls::{lane_name, named};
use qwerq_proto::mask::MASK;
use qwerq_proto::queue_option::Scope;
use qwerq_proto::wire::control::Change;
use qwerq_proto::{ErrorCode, LANE_BYTES_MAX, secret, wire};

use crate::change::edit::group_not_found;
use crate::change::own_options;
use crate::session::{Requester, action_of_control};
use crate::shard::admin::Planner;
use crate::shard::admin::committer::Committer;
use crate::shard::audit::definition::own_differences;
use crate::shard::audit::value;
use crate::shard::change::Review;
use crate::shard::connections::reply::Handled;
use crate::shard::inspect::lanes::check_has_lanes;
use crate::shard::lookup::{check_name, queue_of};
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

impl Committer<'_> {
    /// Handles CONTROL.
    pub(in crate::shard) fn control(
        &mut self,
        requester: Requester,
        request: &wire::Control,
        review: &mut Review,
    ) -> Handled<wire::Controlled> {
        // A new group must start after all earlier publishes.
        self.commit()?;
        match &request.change {
            Some(Change::Owner(change)) => return self.change_owner(request, change),
            Some(Change::Declare(declaration)) => {
                return self.declare(requester, request, declaration);
            }
            Some(Change::Update(changes))
                if request.lane.is_none() && !request.group.is_empty() =>
            {
                return self.update_groups(request, changes, review);
            }
            Some(Change::Update(wire::OptionChanges { filter: Some(_), .. })) => {
                let text = "only a group has a filter; name a group and no lane";
                return Err(ErrorCode::InvalidArgument.with(text).into());
            }
            _ if request.create_at.is_some() || !request.others.is_empty() => {
                let text = "`create_at` and `others` belong to the update of a group; name a group \
                    and no lane, and set `update`";
                return Err(ErrorCode::InvalidArgument.with(text).into());
            }
            _ => {}
        }

        if let Some(contract) = self.deps().registry.with_masks(&request.queue) {
            contract.check_has_no_mask(&[], &[request.lane()])?;
        }
        let (request, note) = self.planner().with_stored_lane(request);
        let (change, mut reply) = self.planner().plan_control(&request)?;
        reply.notes.extend(note);
        if let Some((body, record)) = change {
            self.push(body);
            self.push_record(record);
            self.commit()?;
        }
        Ok(reply)
    }
}

/// An entry with its audit record.
type Audited = (Body, wire::AuditRecord);

impl Planner<'_> {
    /// Returns the entry of a request, unless it changes nothing, and its reply.
    fn plan_control(
        &self,
        request: &wire::Control,
    ) -> Result<(Option<Audited>, wire::Controlled), wire::Error> {
        let queue = queue_of(self.view.state, &request.queue)?;
        let group = match request.group.as_str() {
            "" => None,
            name => {
                check_name("group", name)?;
                Some(queue.group(name).ok_or_else(|| group_not_found(&queue.name, name))?.id)
            }
        };
        let lane = request.lane.as_deref();
        let now = self.view.clock.now();
        if let Some(lane) = lane {
            check_lane(queue, lane)?;
        }

        let none = Controls::default();
        let controls = queue.controls(group).unwrap_or(&none);
        let before = Settings::of(controls, lane, now);
        let after = changed(queue, request, before, now)?;
        let mut change = None;
        if after != before {
            let control = self.control_of(controls, request, before, after)?;
            let body = Body::Controlled { queue: queue.id, group, control };
            change = Some((body, self.record_of_control(request, before, after)));
        }
        let pause = self.view.pause_on_wire(&request.group, after.pause);
        Ok((change, wire::Controlled { pause, notes: self.notes(queue, request, before) }))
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
            None => Control::Pause(after.pause),
        })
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
        let mut values = own_differences(before.options, after.options);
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
        Some(Change::Update(_)) if request.lane.is_none() => {
            refused("name a group or a lane; `qwer-q queue update` changes the options of a queue")
        }
        Some(Change::Update(changes)) => {
            let backoff_ms = queue.usual_rules().retry_backoff_ms();
            let options = own_options::changed(Scope::Lane, before.options, changes, backoff_ms)?;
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
