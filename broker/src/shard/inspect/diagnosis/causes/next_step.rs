//! Adds the queue's STATUS problems and a suggested command to EXPLAIN replies.

use std::collections::BTreeMap;

use qwerq_core::dispatch::{Head, Obstacle, SymptomKind};
use qwerq_core::{QueueId, Seq};
use qwerq_proto::wire;

use crate::metrics::FailingGroup;
use crate::problems::{self, Problem, Surroundings, remedy};
use crate::shard::Fault;
use crate::shard::inspect::Reader;

/// The maximum number of explanations per reply that get the cause of a problem. The others get
/// only the next step for their obstacle.
const CAUSES_MAX: usize = 10;

impl Reader<'_> {
    /// Adds problems and next steps to `explanations`. `heads` has the obstacle of each group, and
    /// `lanes` the lanes of their messages. `is_about_groups` is set if the request named no
    /// message or key.
    pub(in crate::shard) fn add_next_steps(
        &mut self,
        id: QueueId,
        explanations: &mut [wire::Explanation],
        (heads, lanes): (&BTreeMap<String, Head>, &BTreeMap<Seq, String>),
        is_about_groups: bool,
    ) -> Result<(), Fault> {
        let queue = self.view.affected_queue(id);
        let surroundings = Surroundings::of_refusals(&self.view.deps.metrics, &queue.name);
        let name = queue.name.clone();
        let found = problems::check_queue(&self.view.queue_stats(queue, true), None, &surroundings)
            .problems;
        let of_publishers =
            found.iter().find(|problem| is_about_groups && is_of_publishers(**problem));
        let of_publishers =
            of_publishers.map(|problem| self.cause(id, *problem)).transpose()?.flatten();
        let of_sets = found
            .iter()
            .find(|problem| is_about_groups && matches!(problem, Problem::StuckSets(_)));
        let of_sets = of_sets.map(|problem| self.cause(id, *problem)).transpose()?.flatten();
        let mut of_groups = BTreeMap::<String, Vec<Problem>>::new();
        for problem in found {
            if let Problem::Group(group, _) | Problem::AllFailing(FailingGroup { group, .. }) =
                problem
            {
                of_groups
                    .entry(self.view.affected_queue(id).groups()[&group].name.clone())
                    .or_default()
                    .push(problem);
            }
        }

        let mut causes = 0;
        for (at, explanation) in explanations.iter_mut().enumerate() {
            let head = heads
                .get(&explanation.group)
                .filter(|head| head.obstacle.name() == explanation.cause);
            explanation.next = match (head, explanation.cause.as_str()) {
                (Some(head @ Head { seq: Some(seq), obstacle }), _) => {
                    let lane =
                        root(head).0.and_then(|seq| lanes.get(&seq)).map_or("", String::as_str);
                    remedy::of_obstacle(obstacle, &name, &explanation.group, *seq, lane)
                }
                (_, "dead-lettered") => Some(remedy::dead_letters_by_error(&name)),
                (_, "no-group") => Some(remedy::peek(&name)),
                _ => None,
            };
            let of_group = of_groups.get(&explanation.group).map_or(&[][..], Vec::as_slice);

            // A pause or limit that an operator set keeps its own next step, whatever else is wrong
            // with the group.
            let other = |head: &Head| {
                of_group.first().filter(|_| is_about_groups && !is_set_by_operator(root(head).1))
            };
            let problem = head.and_then(|head| {
                of_group.iter().find(|problem| explains(**problem, head)).or_else(|| other(head))
            });
            let mut has_problem = false;
            if let Some(problem) = problem.filter(|_| causes < CAUSES_MAX) {
                causes += 1;
                if let Some(cause) = self.cause(id, *problem)? {
                    add(explanation, &cause, true);
                    has_problem = true;
                }
            }

            if let Some(cause) = &of_publishers {
                if explanation.cause == Obstacle::Idle.name()
                    && cause.kind == Problem::Refused(0).kind()
                {
                    explanation.cause.clone_from(&cause.kind);
                    explanation.text = format!(
                        "group `{}` has settled every message that was accepted",
                        explanation.group
                    );
                }
                if at < CAUSES_MAX {
                    add(explanation, cause, !has_problem);
                }
            }

            if let Some(cause) = of_sets.as_ref().filter(|_| at < CAUSES_MAX) {
                let is_idle = explanation.next.is_none() || explanation.cause == "no-group";
                add(explanation, cause, is_idle && !has_problem && of_publishers.is_none());
            }
        }
        Ok(())
    }
}

fn is_of_publishers(problem: Problem) -> bool {
    matches!(
        problem,
        Problem::Refused(_) | Problem::UnregisteredContract(_) | Problem::InvalidMessages(_)
    )
}

fn is_set_by_operator(obstacle: &Obstacle) -> bool {
    matches!(
        obstacle,
        Obstacle::PausedByOperator { .. } | Obstacle::AtLimit { .. } | Obstacle::OverRate { .. }
    )
}

/// Returns the message that ultimately blocks `head`, and its obstacle.
fn root(head: &Head) -> (Option<Seq>, &Obstacle) {
    match &head.obstacle {
        Obstacle::KeyBlocked { by, because } => (Some(*by), because),
        obstacle => (head.seq, obstacle),
    }
}

/// Whether a group's problem is the reason for an obstacle in that group.
fn explains(problem: Problem, head: &Head) -> bool {
    let (of, obstacle) = root(head);
    let symptom = match problem {
        Problem::Group(_, symptom) => symptom,
        Problem::AllFailing(_) => return matches!(obstacle, Obstacle::BackingOff { .. }),
        _ => return false,
    };
    let are_busy = matches!(
        obstacle,
        Obstacle::NoCredit(_)
            | Obstacle::SilentConsumers(_)
            | Obstacle::LowerPriority { .. }
            | Obstacle::OtherLanes { .. }
    );
    match symptom.kind {
        SymptomKind::NoConsumer { .. } => *obstacle == Obstacle::NoConsumer,
        SymptomKind::Hanging { seq, .. } => of == Some(seq) || are_busy,
        SymptomKind::BlockedKeys { seq, .. }
        | SymptomKind::Failing { seq }
        | SymptomKind::Poison { seq, .. } => of == Some(seq),
        SymptomKind::Late => are_busy,
        SymptomKind::AtLimit => is_set_by_operator(obstacle),
    }
}

/// Appends the description of a problem. If `is_main` is set, the problem also supplies the details
/// and the next step.
fn add(explanation: &mut wire::Explanation, cause: &wire::Trouble, is_main: bool) {
    let stop = if explanation.text.ends_with('.') { "" } else { "." };
    explanation.text =
        format!("{}{stop} {}", explanation.text, qwerq_proto::report_text::sentence(cause));
    if is_main {
        explanation.details.insert("trouble".to_owned(), cause.kind.clone());
        explanation
            .details
            .extend(cause.since_ms.map(|since| ("since_ms".to_owned(), since.to_string())));
        explanation.next = cause.remedies.iter().find(|remedy| remedy.action != "explain").cloned();
    }
}
