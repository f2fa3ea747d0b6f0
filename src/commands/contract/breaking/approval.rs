//! Breaks that qwerq.toml approves with `approve_break`.

use qwerq_codegen::config::CONFIG;

use super::contracts::Snapshot;
use super::{BreakingArgs, Checked, Standing};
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
        if declared.approves_break(&one.queue) {
            one.standing = Standing::Approved;
        } else if let Some(line) = declared.approval_line(&one.queue) {
            hints.push(format!(
                "if the break of {} is intended, add `{line}` to its table",
                one.queue
            ));
        }
    }

    if hints.len() > 1 {
        hints
            .push("a table that needs several takes a list: approve_break = [..., ...]".to_owned());
    }
    Ok(hints)
}
