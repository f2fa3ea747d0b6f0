//! Checks `dead_letter_queue`: the target must exist, form no cycle, and have no conflicting
//! contract.
//!
//! Two contracts *agree* if they have the same message type and share a version, so either queue
//! can be upgraded first.

use std::collections::BTreeSet;

use qwerq_contracts::Fingerprint;
use qwerq_contracts::registry::Registry;
use qwerq_core::options::Mode;
use qwerq_proto::wire::{self, DefinitionPart};
use qwerq_proto::{DEAD_LETTER_RULE, ErrorCode, name};

use crate::{Change, Definition, Linked, Mistake};

const KEY: &str = "dead_letter_queue";

/// The parts of a queue that `dead_letter_queue` depends on.
#[derive(Debug, Clone, Default)]
pub struct Link {
    /// The name of its dead letter queue, or an empty string.
    pub target: String,
    is_stream: bool,
    message_type: Option<String>,
    /// Those of all versions of its contract.
    fingerprints: BTreeSet<Fingerprint>,
}

impl Link {
    /// Describes a queue. `registry` has the earlier versions of its contract.
    #[must_use]
    pub fn of(queue: &Definition, registry: &Registry) -> Link {
        let registered = registry.get(&queue.name).unwrap_or_default();
        let earlier = registered.versions().iter().map(|version| &version.contract);
        let mut fingerprints = BTreeSet::new();
        for contract in earlier.chain(queue.compiled()) {
            fingerprints.extend([*contract.fingerprint(), *contract.sorted_fingerprint()]);
        }
        Link {
            target: queue.options.dead_letter_queue.clone(),
            is_stream: queue.options.mode == Mode::Stream,
            message_type: queue.compiled().map(|contract| contract.message_type().to_owned()),
            fingerprints,
        }
    }

    /// Whether its contract keeps it from taking the dead letters of `source`.
    fn conflicts_with(&self, source: &Link) -> bool {
        let agrees = self.message_type == source.message_type
            && !self.fingerprints.is_disjoint(&source.fingerprints);
        !self.is_stream && self.message_type.is_some() && !agrees
    }
}

pub(super) fn check(change: &Change, linked: &Linked, mistakes: &mut Vec<Mistake>) {
    let queue = &change.after.name;
    let Some(own) = linked.queues.get(queue) else { return };
    if !own.target.is_empty() && own.target != change.before.options.dead_letter_queue {
        mistakes.extend(check_new_target(queue, own, linked).map(|mistake| mistake.key(KEY)));
    } else if change.changes_contract()
        && linked.queues.get(&own.target).is_some_and(|target| target.conflicts_with(own))
    {
        mistakes.push(conflict(change, queue, &own.target).key(KEY));
    }

    if change.changes_contract() {
        for (source, link) in linked.queues.iter() {
            if link.target == *queue && own.conflicts_with(link) {
                mistakes.push(conflict(change, source, queue));
            }
        }
    }
}

fn check_new_target(queue: &str, own: &Link, linked: &Linked) -> Option<Mistake> {
    let target = &own.target;
    let next = |name: &&String| linked.queues.get(*name).map(|link| &link.target);
    let mut chain = std::iter::successors(Some(target), next).take(linked.queues.len() + 1);
    let mistake = |code: ErrorCode, why: &str| {
        let text = format!("`{target}` cannot be the dead letter queue of `{queue}`: {why}");
        Mistake::new(DefinitionPart::Queue, "", code.with(text).detail("field", KEY))
    };
    let invalid = |why: &str| Some(mistake(ErrorCode::InvalidArgument, why));

    match linked.queues.get(target) {
        _ if name::is_dlq(queue) => {
            invalid("a `.dlq` keeps its messages; set the option on the queue that they come from")
        }
        _ if chain.any(|name| name == queue) => {
            invalid("its dead letters would come back to it in a circle; name another queue")
        }
        None => {
            let why =
                format!("there is no such queue; create it with `qwer-q queue create {target}`");
            let mut missing = mistake(ErrorCode::QueueNotFound, &why);
            missing.error = missing.error.detail("queue", target);
            Some(missing.help("declare it with `[[queue]]`"))
        }
        Some(link) if link.is_stream => invalid("it is a stream; name a queue"),
        Some(link) if link.conflicts_with(own) => invalid(&format!(
            "it has a different contract ({}); give both queues the same one, or name a queue \
             without a contract",
            link.message_type.as_deref().unwrap_or_default()
        )),
        Some(_) => None,
    }
}

/// Describes a change of the contract that leaves `source` and `target` with different ones.
fn conflict(change: &Change, source: &str, target: &str) -> Mistake {
    let queue = &change.after.name;
    let remove = format!("qwer-q queue update {source} --dead-letter-queue none");
    if change.after.contract.is_none() {
        let text = format!(
            "the dead letters of `{source}` go to `{target}`, which has a contract; delete that \
             one first, or run `{remove}`"
        );
        let error = ErrorCode::InvalidArgument.with(text).detail("queue", queue);
        return Mistake::new(DefinitionPart::Contract, "", error);
    }

    let finding = wire::SchemaFinding {
        rule: DEAD_LETTER_RULE.to_owned(),
        path: format!("queue {}", if queue == source { target } else { source }),
        before: format!("`{target}` takes the dead letters of `{source}`"),
        after: "the two queues have different contracts".to_owned(),
        breaks_new_readers: true,
        what: "a dead letter queue has no contract, or that of its sources".to_owned(),
        instead: format!(
            "register a contract for `{source}` first and the same one for `{target}`, or remove \
             the option: {remove}"
        ),
        version: change.before.version(),
        ..wire::SchemaFinding::default()
    };
    let what = format!("{}, so it cannot have a different contract", finding.before);
    Mistake::misfit((DefinitionPart::Contract, ""), queue, &what, finding, false)
        .help(format!("declare both queues with the same `message`, or run `{remove}` first"))
}
