//! Breaks that qwerq.toml approves with `approve_break`.

use qwerq_codegen::config::{ApprovalScope, CONFIG};

use super::contracts::Snapshot;
use super::{BreakingArgs, Checked, Standing};
use crate::commands::apply::BACKLOG_ADVICE;
use crate::failure::Failure;

/// Marks the approved breaks. For each other break of a declared contract, returns a sentence with
/// the line that would approve it.
pub(super) fn approve(
    args: &BreakingArgs,
    now: &Snapshot,
    checked: &mut [Checked],
) -> Result<Vec<String>, Failure> {
    let mut broken = checked.iter_mut().filter(|one| one.standing == Standing::Breaking).peekable();
    if broken.peek().is_none() {
        return Ok(Vec::new());
    }
    let config = args.from.as_ref().map_or_else(|| args.config.clone(), |dir| dir.join(CONFIG));
    let declared = now.declared(&config)?;

    let mut hints = Vec::new();
    for one in broken {
        let Some((approvals, breaks)) =
            declared.approvals(&one.queue, &one.findings, one.rule.level)
        else {
            continue;
        };
        if approvals.covers(&breaks, ApprovalScope::AnyContract) {
            one.standing = Standing::Approved;
        } else {
            let line = approvals.line_with(&breaks, ApprovalScope::AnyContract);
            hints.push(format!(
                "if the break of {} is intended, set `{line}` in its table",
                one.queue
            ));
        }
    }

    if hints.len() > 1 {
        hints
            .push("a table that needs several takes a list: approve_break = [..., ...]".to_owned());
    }
    if !hints.is_empty() {
        hints.push(BACKLOG_ADVICE.to_owned());
    }
    Ok(hints)
}
