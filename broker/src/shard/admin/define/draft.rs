//! Reads the parts of a definition that a request concerns, and applies its edit to them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use qwerq_contracts::compatibility::Conversion;
use qwerq_core::schedule::{self, Skip};
use qwerq_core::{Queue, QueueOptions};
use qwerq_definition::rule::Protected;
use qwerq_definition::{
    Change, Definition, Group, Link, Linked, Mistake, ScheduleBody, Sight, Version, owners,
};
use qwerq_proto::wire::{self, DefinitionPart};
use qwerq_proto::{ErrorCode, size};

use crate::calendar::Calendar;
use crate::change::edit::{self, stored_schedule};
use crate::change::review::Case;
use crate::change::version::stored_version;
use crate::limits::{SCHEDULES_BYTES_MAX, SCHEDULES_MAX};
use crate::shard::admin::Planner;
use crate::shard::change::Review;
use crate::shard::inspect::controls::expression_of;
use crate::shard::lookup::{check_new_queue, queue_of, start_of};
use crate::token::Right;

/// A change that is not judged yet.
pub(in crate::shard::admin) struct Draft {
    pub(in crate::shard::admin) change: Change,
    /// The parts of the edit that could not be applied.
    pub(in crate::shard::admin) mistakes: Vec<Mistake>,
    /// Whether the request accepts whatever it breaks, and reports none of it.
    pub(super) is_accepted: bool,
    /// The schedules for which the request has a payload.
    given_bodies: BTreeSet<String>,
}

/// What a request does to the contract of its queue.
pub(in crate::shard::admin) enum ContractChange {
    Keep,
    Activate(Version),
    Delete,
}

impl Planner<'_> {
    /// Drafts an edit. The batch must be empty.
    pub(in crate::shard::admin) fn draft(
        &self,
        edit: &wire::QueueEdit,
        contract: ContractChange,
    ) -> Result<Draft, wire::Error> {
        let stored = if edit.creates {
            check_new_queue(&edit.queue)?;
            None
        } else {
            Some(queue_of(self.view.state, &edit.queue)?)
        };
        let mut before = match stored {
            Some(queue) => self.definition(queue),
            None => Definition::new(&edit.queue, self.view.queue_defaults()),
        };
        if let Some(queue) = stored {
            self.read_named(queue, edit, &mut before);
        }

        let mut change = Change { after: before.clone(), before, is_new: stored.is_none() };
        match contract {
            ContractChange::Keep => {}
            ContractChange::Activate(version) => change.after.contract = Some(version),
            ContractChange::Delete => change.after.contract = None,
        }
        let mut mistakes = edit::apply(&mut change, edit, self.view.clock.wall())?;
        let fitted = self.view.fit_to_format(&mut change.after.options, edit.options.as_ref());
        if let Err(refusal) = fitted {
            let is_size = refusal.details.get("field").is_some_and(|field| field == "max_bytes");
            let key = if is_size { "max_bytes" } else { "dedup_window" };
            mistakes.push(Mistake::new(DefinitionPart::Queue, "", refusal).key(key));
        }
        let sets = || edit.schedules.iter().filter_map(|schedule| schedule.set.as_ref());
        for set in sets() {
            mistakes.extend(self.check_has_no_mask(&edit.queue, set));
            self.place_schedule(stored, &set.name, &mut change.after);
        }
        if let Some(queue) = stored {
            self.read_dependents(queue, &mut change);
            for wire::GroupEdit { group, create_at, .. } in &edit.groups {
                if let Some((group, start)) =
                    change.after.groups.get_mut(group).zip(create_at.as_ref())
                {
                    group.start = start_of(queue, self.view.clock, Some(start));
                }
            }
            if change.after.options.mode != queue.options.mode {
                let refusal = self.check_mode_can_change(queue).err();
                mistakes.extend(
                    refusal.map(|it| Mistake::new(DefinitionPart::Queue, "", it).key("mode")),
                );
            }
        }
        let given_bodies =
            sets().filter(|set| set.payload.is_some()).map(|set| set.name.clone()).collect();
        Ok(Draft { change, mistakes, is_accepted: false, given_bodies })
    }

    /// Returns the definition of a queue without its groups and schedules.
    fn definition(&self, queue: &Queue) -> Definition {
        let registered = self.view.deps.registry.get(&queue.name).unwrap_or_default();
        Definition {
            owner: owners::owner_of(queue).to_owned(),
            contract: queue
                .schemas()
                .active()
                .and_then(|active| stored_version(&registered, active)),
            ..Definition::new(&queue.name, queue.options.clone())
        }
    }

    /// Adds the groups and schedules that an edit names.
    fn read_named(&self, queue: &Queue, edit: &wire::QueueEdit, definition: &mut Definition) {
        let sets_owner = edit.groups.iter().any(|group| group.owner.is_some());
        let owners = if sets_owner { owners::group_owners(queue) } else { BTreeMap::new() };
        for group in edit.groups.iter().filter_map(|named| queue.group(&named.group)) {
            let owner = owners.get(&group.id).copied().unwrap_or_default().to_owned();
            definition
                .groups
                .insert(group.name.clone(), Group { owner, ..settings_of(queue, group) });
        }
        let changed =
            edit.schedules.iter().filter_map(|schedule| Some(&schedule.set.as_ref()?.name));
        for name in changed.chain(&edit.removed_schedules) {
            if let Some(stored) = self.view.state.schedules().get(&(queue.id, name.as_str().into()))
            {
                definition
                    .schedules
                    .insert(name.clone(), stored_schedule(Arc::clone(&stored.definition)));
            }
        }
    }

    /// Adds the filters and schedules that depend on a changed contract or on its rules.
    fn read_dependents(&self, queue: &Queue, change: &mut Change) {
        if change.changes_contract() {
            for group in queue.groups().values().filter(|group| group.filter().is_some()) {
                for definition in [&mut change.before, &mut change.after] {
                    definition
                        .groups
                        .entry(group.name.clone())
                        .or_insert_with(|| settings_of(queue, group));
                }
            }
        }
        if change.rechecks_schedules() {
            for ((_, name), stored) in self.view.state.schedules().of(queue.id, "") {
                if !change.before.schedules.contains_key(&**name) {
                    let schedule = stored_schedule(Arc::clone(&stored.definition));
                    change.before.schedules.insert(name.to_string(), schedule.clone());
                    change.after.schedules.insert(name.to_string(), schedule);
                }
            }
        }
    }

    /// Refuses a message that was read with masks, and is sent back with them.
    fn check_has_no_mask(&self, queue: &str, set: &wire::ScheduleSet) -> Option<Mistake> {
        let contract = self.view.deps.registry.with_masks(queue)?;
        let error =
            contract.check_has_no_mask(set.payload(), &[set.ordering_key(), set.lane()]).err()?;
        Some(Mistake::new(DefinitionPart::Schedule, &qwerq_proto::excerpt(&set.name), error))
    }

    /// Decides where an edited schedule continues. It keeps its next run unless its times change.
    fn place_schedule(&self, queue: Option<&Queue>, name: &str, after: &mut Definition) {
        let Some(new) = after.schedules.get_mut(name) else { return };
        let wall = self.view.clock.wall();
        let stored =
            queue.and_then(|queue| self.view.state.schedules().get(&(queue.id, name.into())));
        new.begins = match stored {
            Some(stored) => {
                let times = Calendar::of(&stored.definition, stored.start).ok();
                stored.restart(&new.definition, times.as_ref(), wall)
            }
            None => Some(Skip { through: wall, dropped: 0 }),
        };
    }

    /// Completes each draft with what its validity depends on.
    pub(super) fn cases(
        &self,
        drafts: Vec<Draft>,
        protected: Option<Protected>,
        review: &Review,
    ) -> Vec<Case> {
        let queues = self.links(&drafts);
        let mut room = self.check_room_for_schedules(&drafts);
        let mut cases = Vec::new();
        for Draft { mut change, mut mistakes, is_accepted, given_bodies } in drafts {
            let stored = self.view.state.queue_named(&change.after.name);
            let sight = self.sight(&change, review);
            if let Some(queue) = stored {
                self.follow_bodies(queue, &mut change, &given_bodies, sight);
            }
            let crowded = room.take_if(|_| !change.after.schedules.is_empty());
            mistakes.extend(crowded.map(|error| Mistake::new(DefinitionPart::Queue, "", error)));
            let linked = self.linked(stored, &change, Arc::clone(&queues), sight);
            let mut case = Case::new(change, linked, protected.filter(|_| !is_accepted));
            case.ruling.mistakes = mistakes;
            cases.push(case);
        }
        cases
    }

    fn linked(
        &self,
        stored: Option<&Queue>,
        change: &Change,
        queues: Arc<BTreeMap<String, Link>>,
        sight: Sight,
    ) -> Linked {
        let mut linked = Linked {
            registry: Arc::clone(&self.view.deps.registry),
            queues,
            dead_letter_filters: BTreeMap::new(),
            filter_bytes: change.after.groups.values().map(|group| group.filter.len()).sum(),
            schema_mode: self.view.deps.config.schema_mode,
            has_messages: stored.is_some_and(|queue| queue.stored_messages() > 0),
            sight,
            active_files: Vec::new(),
            now_ms: self.view.clock.wall(),
        };
        let dead_letters = change
            .changes_contract()
            .then(|| format!("{}{}", change.after.name, qwerq_proto::name::DLQ_SUFFIX));
        if let Some(dead_letters) = dead_letters.and_then(|name| self.view.state.queue_named(&name))
        {
            for group in dead_letters.groups().values().filter(|group| group.filter().is_some()) {
                linked
                    .dead_letter_filters
                    .insert(group.name.clone(), expression_of(Some(group)).to_owned());
            }
        }
        if let Some(queue) = stored.filter(|_| change.sets_filter()) {
            let others = queue
                .groups()
                .values()
                .filter(|group| !change.after.groups.contains_key(&group.name));
            linked.filter_bytes +=
                others.map(|group| expression_of(Some(group)).len()).sum::<usize>();
        }
        if let Some(active) = change.before.contract.as_ref().filter(|_| sight == Sight::Nothing) {
            linked.active_files = self.view.schema_files(&active.record);
        }
        linked
    }

    /// Describes the drafted queues, their sources, and their chains of dead letter queues.
    fn links(&self, drafts: &[Draft]) -> Arc<BTreeMap<String, Link>> {
        let registry = &self.view.deps.registry;
        let mut links = BTreeMap::new();
        let changes = || drafts.iter().map(|draft| &draft.change);
        let relinks = |it: &Change| {
            it.changes_contract()
                || it.before.options.dead_letter_queue != it.after.options.dead_letter_queue
        };
        if !changes().any(relinks) {
            return Arc::default();
        }

        let mut open = Vec::new();
        for change in changes() {
            let queue = &change.after;
            links.insert(queue.name.clone(), Link::after(change, registry));
            open.push(queue.options.dead_letter_queue.as_str());
            if change.changes_contract() {
                open.extend(
                    self.view.state.dead_letter_sources(&queue.name).map(|source| &*source.name),
                );
            }
        }
        while let Some(name) = open.pop() {
            if let Some(queue) =
                self.view.state.queue_named(name).filter(|_| !links.contains_key(name))
            {
                links.insert(name.to_owned(), Link::of(&self.definition(queue), registry));
                open.push(&queue.options.dead_letter_queue);
            }
        }
        Arc::new(links)
    }

    /// Checks the dead letter queue of a queue that is created with `options`, and nothing else.
    pub(in crate::shard::admin) fn check_new_link(
        &self,
        name: &str,
        options: &QueueOptions,
    ) -> Result<(), wire::Error> {
        if options.dead_letter_queue.is_empty() {
            return Ok(());
        }
        let after = Definition::new(name, options.clone());
        let mut before = after.clone();
        before.options.dead_letter_queue.clear();
        let change = Change { before, after, is_new: true };
        let draft = Draft {
            change,
            mistakes: Vec::new(),
            is_accepted: false,
            given_bodies: BTreeSet::new(),
        };
        let mut case = self.cases(vec![draft], None, &Review::default()).remove(0);
        case.validate();
        super::check_mistakes(&case, false)
    }

    /// Decides what the requester may learn about the stored messages of schedules.
    fn sight(&self, change: &Change, review: &Review) -> Sight {
        let queue = &change.after.name;
        let may = |right| self.may(review, right, queue);
        let has_masks = self.view.deps.registry.with_masks(queue).is_some();
        let may_judge =
            may(Right::Contract) || may(Right::Manage) || may(Right::Look) && !has_masks;
        if !may_judge {
            Sight::Nothing
        } else if has_masks || change.after.compiled().is_some_and(|new| new.has_masks()) {
            Sight::Verdicts
        } else {
            Sight::Values
        }
    }

    /// Whether the requester has a permission. A request without a review has the ones it needs.
    pub(super) fn may(&self, review: &Review, right: Right, queue: &str) -> bool {
        review.requester.is_none_or(|requester| {
            self.view.principal(requester).is_ok_and(|it| it.may(right, queue))
        })
    }

    /// Converts the message of each schedule to the new contract, if that would misread its bytes.
    fn follow_bodies(
        &self,
        queue: &Queue,
        change: &mut Change,
        given: &BTreeSet<String>,
        sight: Sight,
    ) {
        let new = change.after.contract.clone().filter(|_| change.changes_contract());
        for (name, schedule) in &mut change.after.schedules {
            if given.contains(name) {
                // Whether it equals the stored one would confirm a guess.
                if sight == Sight::Nothing {
                    schedule.body = ScheduleBody::Given;
                }
            } else if let Some(new) = new.as_ref().filter(|_| sight != Sight::Nothing) {
                let key = (queue.id, name.as_str().into());
                match self.view.conversion_for(
                    queue,
                    &key,
                    &new.compiled.contract,
                    &schedule.definition.message,
                ) {
                    Conversion::Unneeded => {}
                    Conversion::Converted(payload) => {
                        let mut definition = schedule::Definition::clone(&schedule.definition);
                        definition.message.payload = payload.into();
                        schedule.definition = Arc::new(definition);
                        schedule.body = ScheduleBody::Reencoded;
                    }
                    Conversion::Lossy(difference) => {
                        schedule.body = ScheduleBody::Misread(difference)
                    }
                }
            }
        }
    }

    /// Checks the limits on all schedules together. They are all kept in memory, and loaded at
    /// startup.
    fn check_room_for_schedules(&self, drafts: &[Draft]) -> Option<wire::Error> {
        let total = |side: fn(&Change) -> &Definition| {
            let all = drafts.iter().flat_map(|draft| side(&draft.change).schedules.values());
            all.fold((0, 0), |(count, bytes), it| {
                (count + 1, bytes + it.definition.message.bytes())
            })
        };
        let (old_count, old_bytes) = total(|change| &change.before);
        let (new_count, new_bytes) = total(|change| &change.after);
        let stored = self.view.state.schedules();
        let (text, limit) = if new_count > old_count
            && stored.count() + new_count - old_count > SCHEDULES_MAX
        {
            let text = format!(
                "a broker has at most {SCHEDULES_MAX} schedules; delete some, or let one message \
                 start several jobs"
            );
            (text, SCHEDULES_MAX)
        } else if new_bytes > old_bytes
            && stored.bytes() + new_bytes - old_bytes > SCHEDULES_BYTES_MAX
        {
            let text = format!(
                "the messages of all schedules may have {} together; delete some, or make their \
                 messages smaller",
                size::format(SCHEDULES_BYTES_MAX as u64)
            );
            (text, SCHEDULES_BYTES_MAX)
        } else {
            return None;
        };
        Some(ErrorCode::InvalidArgument.with(text).detail("limit", limit))
    }
}

/// Returns the settings of a group, without its owner.
pub(in crate::shard::admin) fn settings_of(queue: &Queue, group: &qwerq_core::Group) -> Group {
    let options =
        queue.controls(Some(group.id)).map(|controls| controls.options).unwrap_or_default();
    let has_filtered = group.filter().is_some_and(|filter| filter.filtered > 0);
    Group {
        options,
        has_filtered,
        filter: expression_of(Some(group)).to_owned(),
        ..Group::default()
    }
}
