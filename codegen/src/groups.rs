//! The declared groups of queues, and the names of their constants.
//!
//! A constant must never stand for another group after a change of the list, because its program
//! would then take that group's messages. So where names would be the same in code, none of them
//! gets the plain one: each gets a suffix that depends on its own name alone.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_sdk_templates::groups::{GroupConstant, GroupConstants};
use sha2::{Digest as _, Sha256};

use crate::{
    diagnostic::{Diagnostic, Diagnostics},
    ir::QueueContract,
    naming,
};

/// The names of the declared groups, by the name of their queue. The queue need not have a
/// contract.
pub type Groups = BTreeMap<String, BTreeSet<String>>;

/// A queue or a group in code.
struct Named<'g> {
    /// As the broker knows it.
    name: &'g str,
    /// In snake case; each language cases it its own way.
    words: String,
}

/// The constants of one queue.
pub(crate) struct QueueGroups<'g> {
    queue: Named<'g>,
    groups: Vec<Named<'g>>,
}

/// Names the constants, in the order of queues and groups. A name that no broker takes is an error,
/// since it becomes part of the code.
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
        let error = Diagnostic::error(format!("{name:?} is not the name of a queue or a group"));
        diagnostics.push(error.help("1 to 251 of A-Z a-z 0-9 . _ -, not starting with . _ or -"));
    }
    let queues: BTreeSet<&String> =
        groups.keys().chain(contracts.iter().map(|contract| &contract.queue)).collect();
    let alike_queues = alike(queues);
    let of_queue = |(queue, groups): (&'g String, &'g BTreeSet<String>)| {
        let (alike_groups, what) = (alike(groups), format!("a group of queue {queue}"));
        let groups =
            groups.iter().map(|group| named(group, &alike_groups, &what, diagnostics)).collect();
        QueueGroups { queue: named(queue, &alike_queues, "a queue", diagnostics), groups }
    };
    groups.iter().filter(|(_, groups)| !groups.is_empty()).map(of_queue).collect()
}

/// What the templates print. The two functions make a language's identifiers of the words of a
/// queue and of a group.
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

/// The letters that more than one of these names has.
fn alike<'n>(names: impl IntoIterator<Item = &'n String>) -> BTreeSet<String> {
    let mut seen = BTreeSet::new();
    names
        .into_iter()
        .map(|name| naming::key(&naming::words(name)))
        .filter(|letters| !seen.insert(letters.clone()))
        .collect()
}

fn named<'g>(
    name: &'g str,
    alike: &BTreeSet<String>,
    what: &str,
    diagnostics: &mut Diagnostics,
) -> Named<'g> {
    let mut words = naming::words(name);
    if alike.contains(&naming::key(&words)) {
        let hash = Sha256::digest(name);
        words = format!("{words}_x{:02x}{:02x}{:02x}", hash[0], hash[1], hash[2]);
        let warning = Diagnostic::warning(format!(
            "{name} is `{words}` in the constants of groups, because {what} has the same letters"
        ));
        diagnostics.push(
            warning.help("choose names that differ in more than their case and `.`, `-` and `_`"),
        );
    }
    Named { name, words }
}
