//! Refuses a new contract that breaks the queue's rule, unless `--force` or `approve_break` allows
//! it, or the file is a rollback.

use qwerq::SchemaFinding;
use qwerq_codegen::config::ApprovalScope;
use qwerq_contracts::compatibility::{Verdict, allow_rollback, is_break, is_stricter_rule};
use qwerq_core::options::Compatibility;

use super::{Kind, Plan, Run};
use crate::commands::apply::wanted::Queue;

/// Accompanies each suggestion to approve a break.
pub(crate) const BACKLOG_ADVICE: &str = "drain ordered queues before the break, because later \
    messages overtake those that a consumer would misread";

impl Plan {
    /// Adds the broker's `findings` to the change of the contract. Records a mistake if one is a
    /// break that is not allowed.
    pub(super) async fn judge_breaks(
        &mut self,
        run: &Run<'_>,
        wanted: &Queue,
        findings: Vec<SchemaFinding>,
    ) -> Result<(), qwerq::Error> {
        let rule = self.options().compatibility;
        let Some(change) = self.changes.iter_mut().find(|it| it.kind == Kind::Contract) else {
            return Ok(());
        };
        change.findings = findings;
        if wanted.is_rollback && self.is_known_version {
            // The rule may allow a change, such as a looser value rule, and forbid its reverse.
            for finding in &mut change.findings {
                (finding.breaks_new_readers, finding.breaks_old_readers) = (false, false);
            }
            return Ok(());
        }
        let queue = &wanted.name;
        let mut counted = change.findings.clone();
        if self.is_known_version {
            allow_rollback(&mut counted);
        }
        let Some(breaks) = wanted.breaks(&counted, rule.level) else { return Ok(()) };

        // A stale checkout still contains its old approvals, which must not force a rollback.
        let (scope, stale_version) = match self.rolls_back {
            Some((_, older)) => {
                let may_be_stale = needed_approval(run, queue, older, rule).await?;
                (ApprovalScope::SameContract, may_be_stale.then_some(older))
            }
            None => (ApprovalScope::AnyContract, None),
        };
        self.is_break_approved = stale_version.is_none() && wanted.approvals.covers(&breaks, scope);
        if self.is_break_approved {
            self.approved_breaks = counted.iter().filter(|it| is_break(it)).cloned().collect();
        }
        if self.is_break_approved && change.findings.iter().any(is_break) {
            change.notes.push("the file approves this break".to_owned());
        }
        if self.is_break_approved || run.forced.includes(queue) {
            self.forces_break = counted.iter().any(is_break);
            return Ok(());
        }

        if self.is_known_version {
            allow_rollback(&mut change.findings);
        }
        let Some(first) = change.findings.iter().find(|finding| is_break(finding)) else {
            return Ok(());
        };
        let broken = match is_stricter_rule(first) {
            true => "publishers, because the queue enforces its value rules".to_owned(),
            false => format!("the rule {rule}"),
        };
        let approval = match stale_version {
            Some(version) => format!(
                "; `approve_break` does not count, because a stale checkout of version {version} \
                 may have such a line too"
            ),
            None if counted.iter().any(is_break) => format!(
                "; `{}` in the queue's table does the same; {BACKLOG_ADVICE}",
                wanted.approvals.line_with(&breaks, scope)
            ),
            None => String::new(),
        };
        self.mistakes.note(
            &change.place,
            format!("the new contract of `{queue}` breaks {broken}"),
            format!(
                "follow the `instead` suggestion, or use `--force {queue}` if no remaining client \
                 is affected{approval}"
            ),
        );
        Ok(())
    }
}

/// Returns whether the stored version `number` broke the version before it. Returns `true` if that
/// cannot be determined.
async fn needed_approval(
    run: &Run<'_>,
    queue: &str,
    number: u32,
    rule: Compatibility,
) -> Result<bool, qwerq::Error> {
    let versions = run.broker.versions(queue).await?;
    let earlier = versions.iter().map(|it| it.version).filter(|version| *version < number);
    let Some(previous) = earlier.max() else { return Ok(false) };
    let new = run.compiled.stored_contract(&run.broker.get(queue, number).await?);
    let base = run.compiled.stored_contract(&run.broker.get(queue, previous).await?);
    let (Ok(new), Ok(base)) = (new, base) else { return Ok(true) };
    let verdict = Verdict::check(&new.candidate(0), &[base.candidate(previous)], &[]);
    Ok(verdict.ok().is_none_or(|verdict| verdict.findings(&[previous], rule).iter().any(is_break)))
}
