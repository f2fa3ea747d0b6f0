//! Validates `dead_letter_queue`. The option links two queues, so it is checked after all queues
//! are planned, and it determines the order of their steps.
//!
//! It changes nothing. The broker has the same rules, and also compares the versions of two
//! contracts.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_codegen::diagnostic::Diagnostic;
use qwerq_core::QueueOptions;
use qwerq_core::options::Mode;
use qwerq_proto::{ErrorCode, queue_option, wire};

use super::plan::{Plan, Run};
use super::registry::Registry;
use super::steps::{Phase, Step};
use super::wanted;
use crate::failure::Failure;

/// The parts of a queue's final state that `dead_letter_queue` depends on.
#[derive(Debug, Clone, Default)]
pub(super) struct Link {
    /// The name of its dead letter queue, or empty if it has none.
    pub(super) target: String,
    pub(super) is_stream: bool,
    /// The contract's message type, or `None` if the queue has no contract.
    pub(super) message_type: Option<String>,
}

impl Link {
    /// Builds the link for a declared queue from its final options.
    pub(super) fn of(
        wanted: &wanted::Queue,
        found: Option<&wire::QueueInfo>,
        options: &QueueOptions,
    ) -> Link {
        let declared =
            wanted.contract.as_ref().map(|contract| contract.value.0.message_type.clone());
        let message_type = declared.or_else(|| Link::found(found?).message_type);
        Link {
            target: options.dead_letter_queue.clone(),
            is_stream: options.mode == Mode::Stream,
            message_type,
        }
    }

    pub(super) fn found(info: &wire::QueueInfo) -> Link {
        let options = info.options.clone().unwrap_or_default();
        Link {
            target: queue_option::dead_letter_queue(&options).unwrap_or_default().to_owned(),
            is_stream: options.mode() == "stream",
            message_type: info.contract.as_ref().map(|contract| contract.message_type.clone()),
        }
    }
}

/// Looks up a queue that the file does not declare. Returns `None` if it does not exist.
async fn look_up(broker: Registry<'_>, name: &str) -> Result<Option<Link>, Failure> {
    match broker {
        Registry::Live(client) => match client.queue_info(name).await {
            Ok(info) => Ok(Some(Link::found(&info))),
            Err(error) if error.code() == Some(ErrorCode::QueueNotFound) => Ok(None),
            Err(error) if error.code() == Some(ErrorCode::Forbidden) => Ok(Some(Link::default())),
            Err(error) => Err(error.into()),
        },
        // Another team may own the queue. `undeclared` warns about it.
        Registry::Offline(_) => Ok(Some(Link::default())),
    }
}

/// Returns a warning for each dead letter queue that `queues` neither declare nor inherit from the
/// earlier revision `base`. Only a broker can tell whether such a queue exists.
pub(super) fn undeclared(base: &[wanted::Queue], queues: &[wanted::Queue]) -> Vec<Diagnostic> {
    let declared = base.iter().chain(queues).map(|queue| queue.name.as_str());
    let known: BTreeSet<&str> = declared.chain(base.iter().filter_map(target_of)).collect();

    let warning = |queue: &wanted::Queue| {
        let target = target_of(queue).filter(|target| !known.contains(target))?;
        let place = queue.place_of("dead_letter_queue").unwrap_or(&queue.place);
        let warning = Diagnostic::warning(format!(
            "`{target}` is not declared here, so `apply` will fail unless the broker has that queue"
        ))
        .help("check the name, or declare the queue with `[[queue]]`");
        Some(Diagnostic { place: Some(place.clone()), ..warning })
    };
    queues.iter().filter_map(warning).collect()
}

/// Returns the dead letter queue that the file sets for a queue.
fn target_of(queue: &wanted::Queue) -> Option<&str> {
    let values = queue.options.iter().filter_map(|(_, given)| given.value.as_ref());
    values.map(|value| value.dead_letter_queue()).find(|target| !target.is_empty())
}

/// Records a mistake for each dead letter queue that the broker would refuse. `plans` has one plan
/// for each of `queues`.
pub(super) async fn check(
    run: &Run<'_>,
    queues: &[wanted::Queue],
    plans: &mut [Plan],
) -> Result<(), Failure> {
    // `None` means that the queue does not exist. If the token may not inspect a queue, the broker
    // checks it later.
    let mut links: BTreeMap<String, Option<Link>> =
        plans.iter().map(|plan| (plan.queue.clone(), Some(plan.link.clone()))).collect();
    let mut unknown: Vec<String> = plans.iter().map(|plan| plan.link.target.clone()).collect();
    while let Some(name) = unknown.pop() {
        if name.is_empty() || links.contains_key(&name) {
            continue;
        }
        let link = look_up(run.broker, &name).await?;
        unknown.extend(link.iter().map(|link| link.target.clone()));
        links.insert(name, link);
    }

    for (wanted, plan) in queues.iter().zip(plans).filter(|(_, plan)| !plan.link.target.is_empty())
    {
        let Link { target, message_type, .. } = &plan.link;
        let is_new = plan.steps.iter().any(|(phase, _)| *phase == Phase::DeadLetters);
        let next = |name: &&String| links.get(*name)?.as_ref().map(|link| &link.target);
        let is_circle = std::iter::successors(Some(target), next)
            .take(links.len())
            .any(|name| *name == plan.queue);
        let (why, help) = match &links[target] {
            None if is_new => ("there is no such queue", "declare it with `[[queue]]`"),
            Some(link) if link.is_stream && is_new => ("it is a stream", "name a queue"),
            _ if is_circle => {
                ("its dead letters would be routed in a circle", "name another queue")
            }
            Some(link)
                if !link.is_stream
                    && link.message_type.is_some()
                    && link.message_type != *message_type =>
            {
                (
                    "it has a different contract",
                    "give both queues the same `message`, or name a queue without a contract",
                )
            }
            _ if is_new && is_forbidden(run, target).await? => {
                ("the token may not publish to it", "use a token with that permission")
            }
            _ => continue,
        };
        let place = wanted.place_of("dead_letter_queue").unwrap_or(&wanted.place);
        plan.mistakes.note(
            place,
            format!("`{target}` cannot be the dead letter queue of `{}`: {why}", plan.queue),
            help,
        );
    }
    Ok(())
}

async fn is_forbidden(run: &Run<'_>, target: &str) -> Result<bool, qwerq::Error> {
    let Some(client) = run.broker.client().filter(|_| !run.is_dry) else { return Ok(false) };
    match client.check_may_publish(target).await {
        Err(error) if error.code() == Some(ErrorCode::Forbidden) => Ok(true),
        other => other.map(|()| false),
    }
}

/// Steps of several queues that do not depend on each other.
pub(super) type Wave<'a> = Vec<(&'a str, &'a [(Phase, Step)])>;

/// Orders the steps of all plans. Links that would block a new contract are removed first. A queue's
/// contract is registered before that of its dead letter queue. Then the dead letter queues are
/// set, starting from the end of each chain, so that no intermediate state has a cycle.
pub(super) fn waves(plans: &[Plan]) -> Vec<Wave<'_>> {
    let targets: BTreeMap<&str, &str> =
        plans.iter().map(|plan| (plan.queue.as_str(), plan.link.target.as_str())).collect();
    let mut unlinking = Wave::new();
    let mut others = BTreeMap::<_, Wave<'_>>::new();
    let mut naming = BTreeMap::<_, Wave<'_>>::new();
    for plan in plans {
        let chain =
            std::iter::successors(Some(plan.queue.as_str()), |name| targets.get(name).copied())
                .take(plans.len() + 1)
                .count();
        let (first, last) = plan
            .steps
            .split_at(plan.steps.partition_point(|(phase, _)| *phase < Phase::DeadLetters));
        let (early, first) =
            first.split_at(first.partition_point(|(phase, _)| *phase <= Phase::Unlink));
        unlinking.push((&plan.queue, early));
        others.entry(chain).or_default().push((&plan.queue, first));
        naming.entry(chain).or_default().push((&plan.queue, last));
    }
    std::iter::once(unlinking)
        .chain(others.into_values().rev())
        .chain(naming.into_values())
        .collect()
}
