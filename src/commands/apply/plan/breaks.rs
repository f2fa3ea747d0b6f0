//! Refuses a new contract that breaks the queue's rule, unless `--force` or `approve_break` allows
//! it, or the file is a rollback.

use qwerq::{SchemaFinding, SchemaVersion};
use qwerq_codegen::config::ApprovalScope;
use qwerq_contracts::compatibility::{Verdict, allow_rollback, is_break, is_stricter_rule};
use qwerq_core::options::Against;

use super::{Change, Planner, Run};

/// Accompanies each suggestion to approve a break.
pub(crate) const BACKLOG_ADVICE: &str = "drain ordered queues before the break, because later \
    messages overtake those that a consumer would misread";

impl Planner<'_> {
    /// Records a mistake if the contract's `change` has a break that is not allowed. `known` is the
    /// contract's number if it is one of the queue's `versions`.
    pub(super) async fn judge_breaks(
        &mut self,
        run: &Run<'_>,
        versions: &[SchemaVersion],
        known: Option<u32>,
        change: &mut Change,
    ) -> Result<(), qwerq::Error> {
        let wanted = self.wanted;
        if wanted.is_rollback && known.is_some() {
            // The rule may allow a change, such as a looser value rule, and forbid its reverse.
            for finding in &mut change.findings {
                (finding.breaks_new_readers, finding.breaks_old_readers) = (false, false);
            }
            return Ok(());
        }

        let queue = &wanted.name;
        let rule = self.options.compatibility;
        let mut counted = change.findings.clone();
        counted.retain(|finding| is_covered_by_rule(finding, versions, rule.against));
        if known.is_some() {
            allow_rollback(&mut counted);
        }
        let Some(breaks) = wanted.breaks(&counted, rule.level) else { return Ok(()) };

        // A stale checkout still contains its old approvals, which must not force a rollback.
        let (scope, stale_version) = match self.plan.rolls_back {
            Some((_, older)) => {
                let may_be_stale = self.needed_approval(run, versions, older).await?;
                (ApprovalScope::SameContract, may_be_stale.then_some(older))
            }
            None => (ApprovalScope::AnyContract, None),
        };
        self.plan.is_break_approved =
            stale_version.is_none() && wanted.approvals.covers(&breaks, scope);
        self.is_forced |= self.plan.is_break_approved;
        if self.plan.is_break_approved {
            self.plan.approved_breaks = counted.iter().filter(|it| is_break(it)).cloned().collect();
        }
        if self.plan.is_break_approved && change.findings.iter().any(is_break) {
            change.notes.push("the file approves this break".to_owned());
        }
        if self.is_forced {
            self.plan.forces_break = counted.iter().any(is_break);
            return Ok(());
        }

        if known.is_some() {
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
        self.plan.mistakes.note(
            &change.place,
            format!("the new contract of `{queue}` breaks {broken}"),
            format!(
                "follow the `instead` suggestion, or use `--force {queue}` if no remaining client \
                 is affected{approval}"
            ),
        );
        Ok(())
    }

    /// Returns whether the file's contract, which is the stored version `number`, broke the version
    /// before it. Returns `true` if that cannot be determined.
    async fn needed_approval(
        &self,
        run: &Run<'_>,
        versions: &[SchemaVersion],
        number: u32,
    ) -> Result<bool, qwerq::Error> {
        let earlier = versions.iter().map(|it| it.version).filter(|version| *version < number);
        let Some(previous) = earlier.max() else { return Ok(false) };
        let stored = run.broker.get(&self.wanted.name, previous).await?;
        let (Some(new), Ok(base)) = (&self.contract, run.compiled.stored_contract(&stored)) else {
            return Ok(true);
        };

        let Ok(verdict) = Verdict::check(&new.candidate(0), &[base.candidate(previous)], &[])
        else {
            return Ok(true);
        };
        Ok(verdict.findings(&[previous], self.options.compatibility).iter().any(is_break))
    }
}

/// Whether the queue's rule asks for the comparison that produced a finding. The broker also
/// compares the versions of its known clients, on which an approval must not depend.
fn is_covered_by_rule(
    finding: &SchemaFinding,
    versions: &[SchemaVersion],
    against: Against,
) -> bool {
    let base = versions.iter().find(|version| version.version == finding.version);
    let active = versions.iter().find(|version| version.active);
    let (Some(base), Some(active)) = (base, active) else { return true };

    // A new field must not reuse a number of a version that was rolled back.
    let may_reuse_number = base.version > active.version && !finding.after.is_empty();
    base.active || !base.retired && (against == Against::All || may_reuse_number)
}
