//! The declared groups of queues, and the names of their constants.
//!
//! Adding or removing a group must never make a constant refer to a different group, or a program
//! would consume the wrong messages. So when identifiers collide, each gets a suffix derived only
//! from its own name.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_sdk_templates::groups::{GroupConstant, GroupConstants};
use sha2::{Digest as _, Sha256};

use crate::{
    diagnostic::{Diagnostic, Diagnostics},
    ir::{QueueContract, naming},
};

/// The names of the declared groups, by the name of their queue. The queue need not have a
/// contract.
pub type Groups = BTreeMap<String, BTreeSet<String>>;

/// A queue or a group in code.
struct Named<'g> {
    /// The name on the broker.
    name: &'g str,
    /// The name in snake case, which each language converts to its own convention.
    words: String,
}

/// The constants of one queue.
pub(crate) struct QueueGroups<'g> {
    queue: Named<'g>,
    groups: Vec<Named<'g>>,
}

/// Names the constants, ordered by queue and group. Invalid names are errors, since they would end
/// up in generated code.
pub(crate) fn constants<'g>(
    groups: &'g Groups,
    contracts: &[QueueContract],
    diagnostics: &mut Diagnostics,
) -> Vec<QueueGroups<'g>> {
    for name in groups
        .iter()
        .flat_map(|(queue, groups)| groups.iter().chain([queue]))
        .filter(|name| !qwerq_proto::name::is_valid(name))
    {
        let error = Diagnostic::error(format!("{name:?} is not a valid queue or group name"));
        diagnostics.push(error.help(
            "use 1 to 251 characters from A-Z a-z 0-9 . _ -, starting \
            with a letter or a digit",
        ));
    }

    let queues: BTreeSet<&String> =
        groups.keys().chain(contracts.iter().map(|contract| &contract.queue)).collect();
    let alike_queues = colliding_keys(queues);
    let of_queue = |(queue, groups): (&'g String, &'g BTreeSet<String>)| {
        let alike_groups = colliding_keys(groups);
        let what = format!("a group of queue {queue}");
        let groups =
            groups.iter().map(|group| named(group, &alike_groups, &what, diagnostics)).collect();
        QueueGroups { queue: named(queue, &alike_queues, "a queue", diagnostics), groups }
    };
    groups.iter().filter(|(_, groups)| !groups.is_empty()).map(of_queue).collect()
}

/// Builds the template view. The two functions convert queue and group names to identifiers.
pub(crate) fn view(
    all: &[QueueGroups<'_>],
    of_queue: impl Fn(&str) -> String,
    of_group: impl Fn(&str) -> String,
) -> Vec<GroupConstants> {
    let constant = |group: &Named<'_>| GroupConstant {
        group: group.name.to_owned(),
        identifier: of_group(&group.words),
    };
    let constants = |QueueGroups { queue, groups }: &QueueGroups<'_>| GroupConstants {
        queue: queue.name.to_owned(),
        identifier: of_queue(&queue.words),
        constants: groups.iter().map(constant).collect(),
    };
    all.iter().map(constants).collect()
}

/// Returns the collision keys shared by more than one name.
fn colliding_keys<'n>(names: impl IntoIterator<Item = &'n String>) -> BTreeSet<String> {
    let mut seen = BTreeSet::new();
    names
        .into_iter()
        .map(|name| naming::key(&naming::words(name)))
        .filter(|letters| !seen.insert(letters.clone()))
        .collect()
}

fn named<'g>(
    name: &'g str,
    colliding_keys: &BTreeSet<String>,
    what: &str,
    diagnostics: &mut Diagnostics,
) -> Named<'g> {
    let mut words = naming::words(name);
    if colliding_keys.contains(&naming::key(&words)) {
        let hash = Sha256::digest(name);
        words = format!("{words}_x{}", hex::encode(&hash[..3]));
        let warning = Diagnostic::warning(format!(
            "{name} is `{words}` in the group constants, because it would collide with the name \
             of {what}"
        ));
        diagnostics.push(
            warning.help("choose names that differ in more than their case and `.`, `-` and `_`"),
        );
    }
    Named { name, words }
}
