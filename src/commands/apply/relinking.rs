//! Plans a new message type for queues that `dead_letter_queue` links, as after a package rename.
//!
//! The broker requires the same type on both queues at all times, so neither could change first.
//! The run therefore removes the link, registers both contracts, and restores it.

use std::collections::BTreeMap;

use qwerq_proto::{ErrorCode, name::DLQ_SUFFIX, wire};

use super::dead_letter_queues::Link;
use super::plan::{Kind, Plan, Run};
use super::steps::{self, Phase, Step};
use super::wanted;
use crate::broker::setup::Found;
use crate::failure::Failure;

/// Adds the steps for each link that would block a new message type. `plans` has one plan for each
/// of `queues`.
pub(super) async fn plan(
    run: &Run<'_>,
    queues: &[wanted::Queue],
    found: &Found,
    plans: &mut [Plan],
) -> Result<(), Failure> {
    let positions: BTreeMap<&str, usize> =
        queues.iter().enumerate().map(|(at, queue)| (queue.name.as_str(), at)).collect();
    let mut retyped = positions.clone();
    retyped.retain(|name, at| {
        let new = &plans[*at].link.message_type;
        let old = found.queues.get(*name).map(|setup| Link::found(&setup.info).message_type);
        new.is_some() && old.is_some_and(|old| old != *new)
    });
    if retyped.is_empty() {
        return Ok(());
    }

    let all = match run.broker.client() {
        Some(client) => client.list_queues().await?,
        // A queue that has left the file may be deleted or unlinked by now.
        None => {
            let declared = queues.iter().filter_map(|queue| found.queues.get(&queue.name));
            declared.map(|setup| setup.info.clone()).collect()
        }
    };
    let links: BTreeMap<&str, Link> =
        all.iter().map(|info| (info.name.as_str(), Link::found(info))).collect();

    for (source, link) in &links {
        let target = link.target.as_str();
        let Some(old_target) = links.get(target).filter(|it| !it.is_stream) else { continue };
        if let Some(&at) = positions.get(source) {
            let is_blocking = match old_target.message_type {
                Some(_) => retyped.contains_key(source) || retyped.contains_key(target),
                None => retyped.contains_key(target) && plans[at].link.target != target,
            };
            if is_blocking {
                relink(run, &queues[at], &mut plans[at]).await?;
            }
        } else if let Some(&at) = retyped.get(target)
            && plans[at].link.message_type != link.message_type
            && let Some(contract) = &queues[at].contract
        {
            plans[at].mistakes.note(
                &contract.place,
                format!(
                    "`{target}` takes the dead letters of `{source}`, so it needs the same type"
                ),
                format!(
                    "declare `{source}` with the same `message`, or run `qwer-q queue update \
                     {source} --dead-letter-queue none` first"
                ),
            );
        }
    }
    Ok(())
}

async fn relink(run: &Run<'_>, wanted: &wanted::Queue, plan: &mut Plan) -> Result<(), Failure> {
    let queue = &wanted.name;
    let target = &plan.link.target;
    plan.steps.push((Phase::Unlink, set_target("none")));
    if !target.is_empty() {
        plan.steps.retain(|(phase, _)| *phase != Phase::DeadLetters);
        plan.steps.push((Phase::DeadLetters, set_target(target)));
        if let Some(change) = plan.changes.iter_mut().rfind(|it| it.kind <= Kind::Contract) {
            change.notes.push(format!(
                "while the message type changes, dead letters go to {queue}{DLQ_SUFFIX} instead of \
                 {target}"
            ));
        }
    }
    plan.steps.sort_by_key(|(phase, _)| *phase);

    let Some(client) = run.broker.client().filter(|_| !run.is_dry && plan.mistakes.is_empty())
    else {
        return Ok(());
    };
    let mut allowed = steps::check_permissions(client, queue, &plan.steps).await;
    if allowed.is_ok() && !target.is_empty() {
        allowed = client.check_may_publish(target).await;
    }
    match allowed {
        Err(error) if error.code() == Some(ErrorCode::Forbidden) => plan.mistakes.note(
            &wanted.place,
            format!(
                "the new message type requires setting the dead letter queue of `{queue}` again"
            ),
            "use a token that may manage the queue, and publish to its dead letter queue",
        ),
        allowed => allowed?,
    }
    Ok(())
}

fn set_target(name: &str) -> Step {
    let dead_letter_queue = Some(name.to_owned());
    Step::UpdateQueue(Box::new(wire::QueueOptions { dead_letter_queue, ..Default::default() }))
}
