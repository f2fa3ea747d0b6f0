//! Turns changes into journal entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use qwerq_core::controls::{Control, Pause};
use qwerq_core::{Body, GroupId, QueueId, SchemaRecord, State, schedule};

use crate::{Change, Group, owners};

/// Returns the entries of each change. They must be the first ones after `state`, because they
/// assign the next ids of queues and groups. The files of new contracts must be stored already.
#[must_use]
pub fn entries(changes: &[Change], state: &State) -> Vec<Vec<Body>> {
    let (mut next_queue, mut next_group) = state.next_ids();
    let mut all = Vec::new();
    for change in changes {
        let stored = state.queue_named(&change.after.name);
        let queue = stored.map_or(next_queue, |stored| stored.id);
        next_queue.0 += u32::from(stored.is_none());

        let mut group_ids = BTreeMap::new();
        for name in change.after.groups.keys() {
            let known = stored.and_then(|stored| stored.group(name));
            group_ids.insert(name.as_str(), known.map_or(next_group, |group| group.id));
            next_group.0 += u32::from(known.is_none());
        }

        let mut options = change.after.options.clone();
        owners::write(change, stored, &group_ids, &mut options.labels);
        let mut bodies = Vec::new();
        if change.is_new {
            bodies.push(Body::QueueCreated { queue, name: change.after.name.clone(), options });
        } else if options != change.before.options {
            bodies.push(Body::QueueUpdated { queue, options });
        }
        push_contract(change, queue, &mut bodies);
        for (name, group) in group_ids {
            push_group(change, (queue, group), name, &mut bodies);
        }
        // These come last, because a batch is split if many bodies are encoded again.
        push_schedules(change, queue, &mut bodies);
        all.push(bodies);
    }
    all
}

fn push_contract(change: &Change, queue: QueueId, bodies: &mut Vec<Body>) {
    let Some(version) = &change.after.contract else {
        bodies.extend(change.changes_contract().then_some(Body::SchemaDeleted { queue }));
        return;
    };
    let record = || SchemaRecord::clone(&version.record);
    let Some(stored) = &version.stored else {
        bodies.push(Body::SchemaVersion { queue, record: record() });
        return;
    };
    if *stored != version.record {
        bodies.push(Body::SchemaRefreshed { queue, record: record() });
    }
    if change.changes_contract() {
        bodies.push(Body::SchemaActive { queue, version: stored.version });
    }
}

fn push_group(
    change: &Change,
    (queue, group): (QueueId, GroupId),
    name: &str,
    bodies: &mut Vec<Body>,
) {
    let after = &change.after.groups[name];
    let before = change.before.groups.get(name).cloned().unwrap_or_else(|| {
        bodies.push(Body::GroupCreated { queue, group, name: name.to_owned(), floor: after.start });
        Group::default()
    });
    let controlled = |control| Body::Controlled { queue, group: Some(group), control };
    if after.pauses {
        bodies.push(controlled(Control::Pause(Pause::UNTIL_RESUMED)));
    }
    if after.options != before.options {
        bodies.push(controlled(Control::Options(after.options)));
    }
    if after.filter != before.filter {
        bodies.push(Body::FilterSet { queue, group, expression: after.filter.clone() });
    }
}

fn push_schedules(Change { before, after, .. }: &Change, queue: QueueId, bodies: &mut Vec<Body>) {
    let mut push =
        |name: &str, change| bodies.push(Body::Schedule { key: (queue, name.into()), change });
    for name in before.schedules.keys().filter(|name| !after.schedules.contains_key(*name)) {
        push(name, schedule::Change::Delete);
    }
    for (name, new) in &after.schedules {
        let is_same =
            before.schedules.get(name).is_some_and(|old| old.definition == new.definition);
        if !is_same || new.begins.is_some() {
            let definition = Arc::clone(&new.definition);
            push(name, schedule::Change::Set { definition, begins: new.begins });
        }
    }
}
